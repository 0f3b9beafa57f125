/** The OpenAPI description of the routes that a node has without the console: health, metrics, topics, groups, nodes and queues. */
import {
  anything,
  array,
  boolean,
  either,
  integer,
  map,
  named,
  nextPage,
  nullable,
  number,
  object,
  oneOf,
  string,
  tuple,
} from '../../../base/json-schema.ts'
import { groupMembers } from '../../../broker/gateway/admin/types.ts'
import { acknowledgementTypes } from '../../../broker/queues/api.ts'
import { cluster, doors } from '../cluster/types.ts'
import { bytes, type Operations, pageQuery } from '../openapi/operation.ts'

const nodeIds = array(integer())
const unknownCount = nullable(integer())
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

const queueCounts = {
  ready: unknownCount,
  locked: unknownCount,
  delayed: unknownCount,
  blocked: unknownCount,
  dead: unknownCount,
  expired: unknownCount,
  oldestAgeMs: nullable(number()),
  deadLettersWaiting: unknownCount,
  deadLetterProblem: nullable(string()),
}

const queue = object({
  topic: string(),
  ...queueCounts,
  partitions: array(
    object({
      partition: integer(),
      startOffset: unknownCount,
      ...queueCounts,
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
      object({
        topic: string(),
        partition: integer(),
        offset: integer(),
        metadata: nullable(string()),
        end: integer(),
        lag: integer(),
        lagSeconds: nullable(number('The age of the first unread record.')),
      }),
    ),
    lag: unknownCount,
    lagSeconds: nullable(number()),
    leftOut: integer('The number of offsets omitted.'),
  },
  { queues: array(queue, 'Of a share group.') },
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
})
const needsCluster = 'Needs Describe on the cluster.'

export const nodeOperations: Operations = {
  'GET /': {
    id: 'listPaths',
    summary: 'List the main paths',
    description: 'Needs no authentication. A browser gets the console.',
    response: object({ paths: array(string()) }),
  },
  'GET /livez': { id: 'checkAlive', summary: 'Whether the process responds', response: health },
  'GET /readyz': healthCheck('checkReady', 'Whether the node serves clients'),
  'GET /readyz/replicas': healthCheck('checkReplicas', 'Whether a rolling restart can continue'),
  'GET /metrics': {
    id: 'getMetrics',
    summary: 'Prometheus metrics',
    description: needsCluster,
    content: { 'text/plain': string() },
  },
  'GET /api/v1/openapi.json': {
    id: 'getOpenApi',
    summary: 'This description',
    description: 'Needs no authentication.',
    response: map(anything()),
  },
  'GET /api/v1/node': { id: 'describeNode', summary: 'The responding node', description: needsCluster, response: node },
  'GET /api/v1/cluster': {
    id: 'describeCluster',
    summary: "The cluster's nodes, health and under-replicated partitions",
    description: needsCluster,
    response: cluster,
  },
}

export const listingOperations: Operations = {
  'GET /api/v1/topics': {
    id: 'listTopics',
    summary: 'List the topics that the client may describe',
    query: pageQuery,
    response: object({
      topics: array(object({ ...topicHead, partitions: integer(), records: integer(), bytes: integer() })),
      next: nextPage,
    }),
  },
  'GET /api/v1/topics/:name': {
    id: 'describeTopic',
    summary: "A topic's configs, and a page of its partitions",
    query: pageQuery,
    response: object(
      {
        ...topicHead,
        partitions: array(
          object({
            partition: integer(),
            leader: integer(),
            leaderEpoch: integer(),
            replicas: nodeIds,
            inSyncReplicas: nodeIds,
            start: integer('The first readable offset.'),
            end: integer('The offset after the last record.'),
            bytes: integer(),
          }),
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
  },
  'GET /api/v1/topics/:name/segments': {
    id: 'listSegments',
    summary: 'The newest 1000 segments of each partition on the page',
    query: pageQuery,
    response: object({
      name: string(),
      partitions: array(object({ partition: integer(), leftOut: integer(), segments: array(segment) })),
      next: nextPage,
    }),
  },
  'GET /api/v1/groups': {
    id: 'listGroups',
    summary: 'List the groups that the client may describe',
    query: pageQuery,
    response: object({ groups: array(object(groupHead)), next: nextPage }),
  },
  'GET /api/v1/groups/:name': {
    id: 'describeGroup',
    summary: "A group's members, offsets and lag, or the counts of its queues",
    response: group,
  },
}

const optionalCount = nullable(integer())
const header = tuple(string(), bytes)
const place = object({ partition: integer(), offset: integer() })
const results = array(
  object({ code: string('`OK`, or an error code.') }, { lockMs: integer(), message: string(), hint: string() }),
  'One for each acknowledgement.',
)
const needsRead = 'Needs Read on the group and on the topic.'
const seeQueues = 'docs/queues.md lists the ACLs that it needs.'

export const queueOperations: Operations = {
  'POST /api/v1/topics/:name/records': {
    id: 'produce',
    summary: 'Produce records',
    description: 'Needs Write on the topic. Responds when all records are durable.',
    body: object({
      records: array(
        object(
          { value: bytes },
          {
            key: bytes,
            headers: nullable(either(map(bytes), array(header))),
            partition: optionalCount,
            timestampMs: optionalCount,
            delayMs: optionalCount,
          },
        ),
      ),
    }),
    response: object({ records: array(place) }),
    refusalFields: { records: array(nullable(place), 'Null for each record that is not known to be written.') },
  },
  'POST /api/v1/groups/:name/take': {
    id: 'take',
    summary: 'Take and lock records of a queue',
    description: needsRead,
    body: object(
      { topic: string() },
      { max: optionalCount, waitMs: nullable(integer('At most 30 seconds are waited.')) },
    ),
    response: object({
      records: array(
        object({
          receipt: string(),
          partition: integer(),
          offset: integer(),
          deliveryCount: integer(),
          lockMs: integer(),
          timestampMs: integer(),
          key: bytes,
          value: bytes,
          headers: array(header),
        }),
      ),
    }),
  },
  'POST /api/v1/groups/:name/acknowledge': {
    id: 'acknowledge',
    summary: 'Accept, release, reject or renew taken records',
    description: needsRead,
    body: object({
      topic: string(),
      acknowledgements: array(
        object({ receipt: string(), type: oneOf(acknowledgementTypes) }, { delayMs: optionalCount }),
      ),
    }),
    response: object({ results }),
    refusalFields: { results },
  },
  'POST /api/v1/groups/:name/setup': {
    id: 'setUpQueue',
    summary: "Create a queue's topics, and store its settings",
    description: seeQueues,
    body: object(
      { topic: string() },
      {
        partitions: optionalCount,
        attempts: optionalCount,
        backoffMs: optionalCount,
        backoffMsMax: optionalCount,
        lockMs: optionalCount,
        order: nullable(string()),
        isolation: nullable(string()),
        deadLetters: nullable(string('The name of the dead-letter topic.')),
      },
    ),
    response: object({}),
  },
  'POST /api/v1/groups/:name/info': {
    id: 'countQueue',
    summary: "Count a queue's records",
    description: seeQueues,
    body: object({ topic: string() }),
    response: object({ ...queueCounts, hasBegun: boolean('False until a worker has asked for a record.') }),
  },
  'POST /api/v1/groups/:name/retry': {
    id: 'retryDeadLetters',
    summary: "Put a queue's dead letters back",
    description: seeQueues,
    body: object({}),
    response: object({ retried: integer(), skipped: integer() }),
  },
}
