/**
 * The health, metrics, topic, group and node routes. Like the queue routes, they are served even if the console is off.
 */
import {
  anything,
  array,
  boolean,
  integer,
  map,
  named,
  nextPage,
  nullable,
  number,
  object,
  oneOf,
  type Schema,
  string,
  type TypeOf,
} from '../../../base/json-schema.ts'
import { accessRules, type OpenRule } from '../../../broker/access/api-permissions.ts'
import { groupMembers } from '../../../services/gateway/admin/types.ts'
import { queueCounts } from '../../../wire/queue-operations.ts'
import * as api from '../api.ts'
import { cluster, doors } from '../cluster/types.ts'
import { pageQuery } from '../paging.ts'
import { type Routes, read } from '../route.ts'

const nodeIds = array(integer())
const unknownCount = nullable(integer())
const unknownFlag = (fields: string) => ({
  unknown: boolean(`True if a partition's leader is missing or did not respond: ${fields} may then be far too low.`),
})
const reasons = array(
  object({ code: string() }, { message: string('Left out for clients that have not authenticated.') }),
)
const health = named(
  'Health',
  object({ status: oneOf(['alive', 'ready', 'not ready']) }, { reasons, warnings: reasons }),
)
const topicHead = {
  name: string(),
  id: string('The Kafka topic ID.'),
  internal: boolean(),
  replicationFactor: integer(),
}
const groupHead = {
  id: string(),
  type: oneOf(['classic', 'consumer', 'share', 'streams']),
  state: string("Kafka's group state."),
  protocolType: string(),
}
const segment = object({
  id: integer(),
  base: integer(),
  end: nullable(integer('Null until the segment is sealed.')),
  bytes: integer(),
  state: oneOf(['open', 'sealing', 'sealed', 'deleting']),
  writer: integer('The node that wrote the segment.'),
  epoch: integer(),
  maxTimestamp: nullable(integer()),
  createdAtMs: number(),
  sealReason: nullable(string()),
  place: oneOf(['disk', 'store', 'both']),
  copies: array(integer(), 'The nodes that have a replica.'),
})

const counts = Object.fromEntries(
  Object.entries(queueCounts).map(([name, count]) => [name, nullable<unknown>(count)]),
) as { [Name in keyof typeof queueCounts]: Schema<TypeOf<(typeof queueCounts)[Name]> | null> }

const queue = object({
  topic: string(),
  ...counts,
  partitions: array(
    object({
      partition: integer(),
      startOffset: unknownCount,
      ...counts,
      badDelayHeaders: unknownCount,
      problem: nullable(string("Why the partition's counts are null.")),
    }),
  ),
})

const group = object(
  {
    ...groupHead,
    protocol: string(),
    members: groupMembers,
    offsets: array(
      object(
        {
          topic: string(),
          partition: integer(),
          offset: integer(),
          metadata: nullable(string()),
          end: integer(),
          lag: integer(),
          lagSeconds: nullable(number('The age of the first unread record.')),
        },
        unknownFlag('`end` and `lag`'),
      ),
    ),
    lag: unknownCount,
    lagSeconds: nullable(number()),
    leftOut: integer('The number of offsets omitted.'),
  },
  {
    queues: array(queue, 'Of a share group.'),
    withoutCommit: array(
      object({ topic: string(), partition: integer(), records: unknownCount }),
      'Only if partitions of its topics have records, but no committed offset. `lag` leaves them out.',
    ),
  },
)

const node = object({
  id: integer(),
  clusterId: string(),
  version: string(),
  startedAtMs: number(),
  uptimeSeconds: number(),
  doors,
  topics: integer(),
  partitions: integer(),
  connections: map(integer()),
  disk: object({ storedBytes: integer() }, { path: string(), totalBytes: integer(), freeBytes: integer() }),
  journal: object({
    bytes: integer(),
    bytesMax: integer(),
    files: integer(),
    groups: integer(),
    entries: integer(),
    stalled: boolean(),
  }),
  cache: object({
    bytes: integer(),
    bytesMax: integer(),
    unflushedBytes: integer(),
    hitBytes: integer(),
    missBytes: integer(),
  }),
})

const healthCheck = (id: string, summary: string) => ({
  id,
  summary,
  description: 'Needs no authentication.',
  response: health,
  otherResponses: { 503: health },
  isHealthCheck: true as const,
})
const needsCluster = 'Needs Describe on the cluster.'

const onlySeen: OpenRule = { open: 'each topic and group is told to who may describe it' }

export const listingRoutes: Routes = {
  'GET /api/v1/topics': read({
    id: 'listTopics',
    summary: 'List the topics that the client may describe',
    query: pageQuery,
    response: object({
      topics: array(
        object(
          { ...topicHead, partitions: integer(), records: integer(), bytes: integer() },
          unknownFlag('`records` and `bytes`'),
        ),
      ),
      next: nextPage,
    }),
    rule: onlySeen,
    run: api.listTopics,
  }),
  'GET /api/v1/topics/:name': read({
    id: 'describeTopic',
    summary: "A topic's configs, and a page of its partitions",
    query: pageQuery,
    response: object(
      {
        ...topicHead,
        partitions: array(
          object(
            {
              partition: integer(),
              leader: integer(),
              leaderEpoch: integer(),
              replicas: nodeIds,
              inSyncReplicas: nodeIds,
              start: integer('The first readable offset.'),
              end: integer('The offset after the last record.'),
              bytes: integer(),
            },
            unknownFlag('`end` and `bytes`'),
          ),
        ),
        next: nextPage,
      },
      {
        configs: map(
          object({ value: nullable(string()), source: oneOf(['topic', 'broker', 'default']) }),
          'Left out for a user without DescribeConfigs on the topic.',
        ),
      },
    ),
    rule: onlySeen,
    run: api.describeTopic,
  }),
  'GET /api/v1/topics/:name/segments': read({
    id: 'listSegments',
    summary: 'The newest 1000 segments of each partition on the page',
    query: pageQuery,
    response: object({
      name: string(),
      partitions: array(
        object(
          { partition: integer(), leftOut: integer(), segments: array(segment) },
          unknownFlag("the open segment's `bytes` and `maxTimestamp`"),
        ),
      ),
      next: nextPage,
    }),
    rule: onlySeen,
    run: api.describeSegments,
  }),
  'GET /api/v1/groups': read({
    id: 'listGroups',
    summary: 'List the groups that the client may describe',
    query: pageQuery,
    response: object({ groups: array(object(groupHead)), next: nextPage }),
    rule: onlySeen,
    run: api.listGroups,
  }),
  'GET /api/v1/groups/:name': read({
    id: 'describeGroup',
    summary: "A group's members, offsets and lag, or the counts of its queues",
    response: group,
    rule: onlySeen,
    run: api.describeGroup,
  }),
}

const mainPaths = [
  ...['/livez', '/readyz', '/readyz/replicas', '/metrics'],
  ...Object.keys(listingRoutes).map(key => key.slice('GET '.length)),
  ...['/api/v1/node', '/api/v1/cluster'],
]

/** The node's own routes. `openApi` is passed in because it describes all routes, including these. */
export const nodeRoutes = (openApi: () => Promise<Readonly<Record<string, unknown>>>): Routes => ({
  'GET /': {
    id: 'listPaths',
    summary: 'List the main paths',
    description: 'Needs no authentication. A browser gets the console.',
    response: object({ paths: array(string()) }),
    rule: { open: 'it says what can be asked' },
    fixed: { paths: mainPaths },
  },
  'GET /livez': { id: 'checkAlive', summary: 'Whether the process responds', response: health, isHealthCheck: true },
  'GET /readyz': healthCheck('checkReady', 'Whether the node serves clients'),
  'GET /readyz/replicas': healthCheck('checkReplicas', 'Whether a rolling restart can continue'),
  'GET /metrics': read({
    id: 'getMetrics',
    summary: 'Prometheus metrics',
    description: `${needsCluster} A tenant's user gets the series of the tenant, and of its topics and groups.`,
    content: { 'text/plain': string() },
    rule: accessRules.describeLogDirs,
    servesTenants: true,
    run: (_, { metrics }) => metrics(),
  }),
  'GET /api/v1/openapi.json': read({
    id: 'getOpenApi',
    summary: 'This description',
    description: 'Needs no authentication.',
    response: map(anything()),
    rule: { open: 'it is the same for every node' },
    isPublic: true,
    run: openApi,
  }),
  'GET /api/v1/node': read({
    id: 'describeNode',
    summary: 'The responding node',
    description: needsCluster,
    response: node,
    rule: accessRules.describeLogDirs,
    run: api.describeNode,
  }),
  'GET /api/v1/cluster': read({
    id: 'describeCluster',
    summary: "The cluster's nodes, health and under-replicated partitions",
    description: needsCluster,
    response: cluster,
    rule: accessRules.describeLogDirs,
    run: api.describeCluster,
  }),
})
