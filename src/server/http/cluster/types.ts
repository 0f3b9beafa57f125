/**
 * The response schemas of the console's overview, segment chain and cluster routes. The console imports the types, so
 * this file imports nothing that needs Node.
 */
import {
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
  type TypeOf,
} from '../../../base/json-schema.ts'

/**
 * The most timeline events of each kind. The limit is per kind so that frequent segment rolls do not push out a
 * failover.
 */
export const eventsOfKindMax = 30
export const costliestMax = 10

export type Finding = TypeOf<typeof finding>
const finding = named('Finding', object({ code: string('docs/http.md lists the codes.'), message: string() }))
const findings = array(finding)

export type Rates = TypeOf<typeof rates>
const rates = named(
  'Rates',
  object({ recordsIn: number(), bytesIn: number(), bytesOut: number() }),
  'Per second, over the last 10 to 20 seconds.',
)

export type HealthStatus = TypeOf<typeof healthStatus>
const healthStatus = oneOf(['healthy', 'degraded', 'failing'])
const nodeState = oneOf(['active', 'draining', 'lost'])

export type Health = TypeOf<typeof health>
export const health = object({
  status: healthStatus,
  scope: oneOf(['cluster', 'topics'], 'Without DESCRIBE on the cluster, the report covers only the caller’s topics.'),
  problems: findings,
  notes: findings,
  nodes: nullable(object({ total: integer(), up: integer() })),
  topics: integer('Without internal topics.'),
  partitions: integer('Of those topics.'),
})

export type Series = TypeOf<ReturnType<typeof series>>
const series = (what: string) => array(nullable(number()), `${what}; null where it is not known.`)

export type History = TypeOf<typeof history>
export const history = object({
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

export type Listeners = TypeOf<typeof listeners>
export type ClientListener = Listeners['listeners'][number]
export const listeners = object({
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
  peer: nullable(string('The inter-node address, for `--join`. Null without one, or without DESCRIBE on the cluster.')),
  isCurrent: boolean('False while the node has no contact with a controller, so that all its reports may be outdated.'),
})

export type ChainSegment = TypeOf<typeof segment>
const segment = object({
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

export type Chain = TypeOf<typeof chain>
export type ChainNode = Chain['nodes'][number]
export type ChainPartition = Chain['partitions'][number]
export const chain = object({
  nodes: array(
    object({
      id: integer(),
      up: boolean(),
      state: nodeState,
      removable: boolean('Whether its drain is done.'),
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

export type Timeline = TypeOf<typeof timeline>
export type TimelineEvent = Timeline['events'][number]
export const timeline = object({
  events: array(
    either(
      object({
        kind: oneOf([
          'joined',
          'started',
          'down',
          'controller',
          'draining',
          'undrained',
          'lost',
          'removed',
          'returned',
        ]),
        atMs: integer(),
        node: integer(),
      }),
      object({
        kind: oneOf(['failover', 'recovery', 'handover', 'replicas', 'roll']),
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

export type Nodes = TypeOf<typeof nodes>
export type NodeFacts = NonNullable<Nodes['nodes'][number]['facts']>
export const nodes = object({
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
    '`facts` is null for a node that does not respond.',
  ),
})

const requests = object({ count: number(), dollars: number() })

export type StoreCost = TypeOf<typeof storeCost>
export const storeCost = object({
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

export type DrainPreview = TypeOf<typeof drainPreview>
export const drainPreview = object({ refusal: nullable(string('Why a drain would be refused now.')) })

export type DrainChange = TypeOf<typeof drainChange>
export const drainChange = object({ node: integer(), state: string(), changed: boolean() })

export const doors = map(nullable(string()), 'The address of each listener, or null if it is disabled.')

const tolerance = object({ nodes: integer(), machines: integer(), racks: nullable(integer()) })

export type Cluster = TypeOf<typeof cluster>
export type ClusterNode = Cluster['nodes'][number]
export type Drain = Cluster['drains'][number]
export type AffectedPartition = Cluster['affected'][number]
export const cluster = object({
  clusterId: string(),
  status: healthStatus,
  controller: nullable(integer()),
  node: integer('The responding node.'),
  featureLevel: integer('A release that does not support this level cannot run in the cluster.'),
  nodes: array(
    object({
      id: integer(),
      up: boolean(),
      state: nodeState,
      controller: boolean(),
      voter: boolean(),
      rack: nullable(string()),
      roles: array(oneOf(['broker', 'storage'])),
      doors,
      leads: integer(),
      copies: integer(),
      behind: integer(),
      behindBytes: integer(),
      load: nullable(object({ bytesInPerSecond: number(), bytesOutPerSecond: number() })),
    }),
  ),
  partitions: object({
    total: integer(),
    underReplicated: integer(),
    withoutLeader: integer(),
    tooFewInSync: integer(),
  }),
  missingBytes: integer(),
  survives: object({ metadata: tolerance, records: nullable(tolerance) }),
  problems: findings,
  notes: findings,
  drains: array(
    object({
      node: integer(),
      state: nodeState,
      leads: integer(),
      openSegments: integer(),
      segmentsToCopy: integer(),
      bytesToCopy: integer(),
      bytesInStore: integer(),
      obstacles: array(object({ code: string(), message: string(), topics: array(string()) })),
      removable: boolean(),
    }),
  ),
  moves: array(object({ topic: string(), partition: integer(), from: integer(), to: integer() })),
  lost: array(
    object({ topic: string(), partition: integer(), start: integer(), end: nullable(integer()), bytes: integer() }),
  ),
  affected: array(
    object({
      topic: string(),
      partition: integer(),
      leader: nullable(integer()),
      replicas: array(integer()),
      inSyncReplicas: array(integer()),
      missingBytes: integer(),
      unreadable: boolean('Whether some or all of its records cannot be read. Such partitions come first.'),
      why: string(),
    }),
  ),
})
