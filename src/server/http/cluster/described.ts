/** The OpenAPI description of the routes in `routes.ts`. */
import { chainEventKinds } from '../../../broker/activity/chain-events.ts'
import { nodeEventKinds } from '../../../broker/activity/node-events.ts'
import { finding, nextPage, type Operations, pageQuery } from '../openapi/operation.ts'
import {
  array,
  boolean,
  either,
  integer,
  named,
  nullable,
  number,
  object,
  oneOf,
  type Schema,
  string,
} from '../openapi/schema.ts'
import { chainBounds } from './chain.ts'
import { costliestMax } from './store-cost.ts'
import { eventsOfKindMax } from './timeline.ts'
import type {
  Chain,
  ChainSegment,
  DrainChange,
  DrainPreview,
  Health,
  History,
  Listeners,
  Nodes,
  StoreCost,
  Timeline,
} from './types.ts'

const findings = array(finding)
const rates = named(
  'Rates',
  object({ recordsIn: number(), bytesIn: number(), bytesOut: number() }),
  'Per second, over the last 10 to 20 seconds.',
)

const health: Schema<Health> = object({
  status: oneOf(['healthy', 'degraded', 'failing']),
  scope: oneOf(['cluster', 'topics'], 'Without DESCRIBE on the cluster, the report covers only the caller’s topics.'),
  problems: findings,
  notes: findings,
  nodes: nullable(object({ total: integer(), up: integer() })),
  topics: integer('Without internal topics.'),
  partitions: integer('Of those topics.'),
})

const series = (what: string) => array(nullable(number()), `${what}; null where it is not known.`)

const history: Schema<History> = object({
  fromMs: integer('The start of the first step.'),
  stepMs: integer(),
  recordsIn: series('Records produced per second'),
  bytesIn: series('Bytes produced per second'),
  bytesOut: series('Bytes fetched per second'),
  lag: series('Records that consumer groups have not committed yet'),
  missing: array(
    object({ node: integer(), fromMs: integer(), toMs: integer() }),
    'Times whose values lack the part of a node.',
  ),
  current: nullable(rates),
})

const listeners: Schema<Listeners> = object({
  command: string('`bin/tidelog` for a checkout, else `tidelog`.'),
  createsTopics: boolean('Whether a producer’s first record creates its topic.'),
  listeners: array(
    object({
      name: string(),
      host: nullable(string('Null if the listener accepts every name of its machine.')),
      port: integer(),
      tls: boolean(),
      clientCertificate: boolean('Whether a client must present one.'),
      mechanisms: array(string(), 'Empty if clients do not use SASL.'),
    }),
  ),
  otherNodes: array(
    object({ id: integer(), http: string() }),
    'Their HTTP addresses. Empty without DESCRIBE on the cluster.',
  ),
})

const segment: Schema<ChainSegment> = object({
  id: integer(),
  base: integer(),
  end: nullable(integer('Null until the segment is sealed.')),
  bytes: nullable(integer('Null if the writer does not respond and this node has no replica.')),
  state: oneOf(['open', 'sealing', 'sealed', 'deleting']),
  writer: integer(),
  epoch: integer(),
  createdAtMs: integer(),
  sealReason: nullable(string()),
  place: oneOf(['disk', 'both', 'store']),
  replicas: array(integer(), 'The nodes that have it; of a sealed segment, all of it.'),
})

const chain: Schema<Chain> = object({
  nodes: array(
    object({
      id: integer(),
      up: boolean(),
      state: oneOf(['active', 'draining', 'lost']),
      writes: integer('How many of the selected partitions it writes.'),
    }),
  ),
  total: integer('The selected partitions on all pages.'),
  partitions: array(
    object({
      topic: string(),
      partition: integer(),
      leader: nullable(integer()),
      start: integer(),
      end: nullable(integer('Null if no leader has responded.')),
      replicationFactor: integer(),
      inSyncReplicas: array(integer()),
      older: object({ segments: integer(), bytes: integer() }),
      segments: array(segment, 'The newest ones, oldest first. `older` sums up the others.'),
    }),
  ),
  skipped: integer('The partitions on earlier pages.'),
  previous: nullable(string('The `after` of the previous page. Null on the first page.')),
  next: nextPage,
})

const timeline: Schema<Timeline> = object({
  events: array(
    either(
      object({ kind: oneOf(nodeEventKinds), atMs: integer(), node: integer() }),
      object({
        kind: oneOf(chainEventKinds),
        atMs: integer(),
        from: nullable(integer('The writer of the sealed segments.')),
        to: array(integer(), 'The writers of the next segments.'),
        segments: integer(),
        topics: array(string(), 'The first three.'),
        topicCount: integer(),
      }),
    ),
    `The newest first, and at most ${eventsOfKindMax} of each kind.`,
  ),
})

const nodes: Schema<Nodes> = object({
  stateless: boolean(),
  nodes: array(
    object({
      id: integer(),
      facts: nullable(
        object({
          version: string(),
          uptimeSeconds: integer(),
          memoryBytes: integer(),
          disk: object({ totalBytes: number(), freeBytes: number(), storedBytes: integer(), full: boolean() }),
          rates,
        }),
      ),
    }),
    '`facts` is null for a node that does not respond, or runs release c701309.',
  ),
})

const requests = object({ count: number(), dollars: number() })

const storeCost: Schema<StoreCost> = object({
  cost: nullable(
    object({
      measuredSeconds: integer(
        'Requests are projected from each node’s count of the last 15 minutes at most. This is the shortest of those times.',
      ),
      uncountedNodes: array(integer()),
      dollars: number(),
      storage: object({ bytes: integer(), dollars: number() }),
      put: requests,
      get: requests,
      list: requests,
      topics: array(
        object({ name: string(), bytes: integer(), dollars: number() }),
        `The ${costliestMax} that cost most.`,
      ),
    }),
  ),
})

const drainPreview: Schema<DrainPreview> = object({ refusal: nullable(string('Why a drain would be refused now.')) })
const drainChange: Schema<DrainChange> = object({ node: integer(), state: string(), changed: boolean() })

const ownTopics = 'Covers the topics and groups that the caller may describe.'
const topic = string('Only this topic. By default, all but the internal ones.')
const describesCluster = 'Needs DESCRIBE on the cluster.'

export const clusterOperations: Operations = {
  'GET /api/v1/health': { id: 'getHealth', summary: 'Health in words', description: ownTopics, response: health },
  'GET /api/v1/history': {
    id: 'getHistory',
    summary: 'Rates and lag of the last hour',
    description: ownTopics,
    query: { topic },
    response: history,
  },
  'GET /api/v1/chain': {
    id: 'getChain',
    summary: 'Partitions with their newest segments',
    description: `${ownTopics} A page has at most ${chainBounds.pageSegmentsMax} segments.`,
    query: {
      topic,
      match: string('Only topics whose name contains this, in any case.'),
      partition: integer('Only partitions with this number.'),
      limit: { ...pageQuery.limit, maximum: chainBounds.limitMax, default: chainBounds.limit },
      segments: {
        ...integer('Of each partition.'),
        minimum: 1,
        maximum: chainBounds.segmentsMax,
        default: chainBounds.segments,
      },
      after: pageQuery.after,
    },
    response: chain,
  },
  'GET /api/v1/timeline': {
    id: 'getTimeline',
    summary: 'Rolls, failovers and changes of nodes',
    description: `${ownTopics} Events of nodes need DESCRIBE on the cluster.`,
    query: { topic },
    response: timeline,
  },
  'GET /api/v1/listeners': {
    id: 'getListeners',
    summary: 'How Kafka clients connect to this node',
    response: listeners,
  },
  'GET /api/v1/cluster/nodes': {
    id: 'getNodeFacts',
    summary: 'Disk, memory and rates of each node',
    description: describesCluster,
    response: nodes,
  },
  'GET /api/v1/cluster/store-cost': {
    id: 'getStoreCost',
    summary: 'What the object store costs in 30 days',
    description: `${describesCluster} \`cost\` is null without an object store.`,
    response: storeCost,
  },
  'GET /api/v1/cluster/nodes/:id/drain': {
    id: 'previewDrain',
    summary: 'Whether a node can be drained',
    description: 'Needs ALTER on the cluster.',
    response: drainPreview,
  },
  'PUT /api/v1/cluster/nodes/:id/drain': {
    id: 'drainNode',
    summary: 'Begin to drain a node',
    description: 'Needs ALTER on the cluster. `drains` of `/api/v1/cluster` has the progress.',
    body: object({}),
    response: drainChange,
  },
  'DELETE /api/v1/cluster/nodes/:id/drain': {
    id: 'undrainNode',
    summary: 'Cancel the drain of a node',
    description: 'Needs ALTER on the cluster.',
    body: object({}),
    response: drainChange,
  },
}
