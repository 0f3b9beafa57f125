/** The responses of the routes for the overview, the chain and the cluster. The console imports them, so this file imports nothing. */

export interface Rates {
  readonly recordsIn: number
  readonly bytesIn: number
  readonly bytesOut: number
}

export interface Finding {
  readonly code: string
  readonly message: string
}

export type HealthStatus = 'healthy' | 'degraded' | 'failing'

export interface PartitionCounts {
  readonly total: number
  readonly underReplicated: number
  readonly withoutLeader: number
  readonly tooFewInSync: number
}

export interface Health {
  readonly status: HealthStatus
  /** `topics`: the caller may not describe the cluster, and this is about the caller's topics alone. */
  readonly scope: 'cluster' | 'topics'
  readonly problems: readonly Finding[]
  readonly notes: readonly Finding[]
  readonly nodes: { readonly total: number; readonly up: number } | null
  /** Internal topics are not counted in these two. */
  readonly topics: number
  readonly partitions: number
}

export type Series = readonly (number | null)[]

export interface History {
  readonly fromMs: number
  readonly stepMs: number
  readonly recordsIn: Series
  readonly bytesIn: Series
  readonly bytesOut: Series
  readonly lag: Series
  readonly missing: readonly { readonly node: number; readonly fromMs: number; readonly toMs: number }[]
  readonly current: Rates | null
}

export interface ClientListener {
  readonly name: string
  /** Null: any name of this machine. */
  readonly host: string | null
  readonly port: number
  readonly tls: boolean
  readonly clientCertificate: boolean
  /** Empty where clients do not use SASL. */
  readonly mechanisms: readonly string[]
}

export interface Listeners {
  /** How to call the command line of this installation. */
  readonly command: string
  readonly createsTopics: boolean
  readonly listeners: readonly ClientListener[]
  /** With their HTTP addresses. Empty for a caller who may not describe the cluster. */
  readonly otherNodes: readonly { readonly id: number; readonly http: string }[]
}

export interface ChainSegment {
  readonly id: number
  readonly base: number
  readonly end: number | null
  /** Null for an unsealed segment whose size this node cannot find out. */
  readonly bytes: number | null
  readonly state: 'open' | 'sealing' | 'sealed' | 'deleting'
  readonly writer: number
  readonly epoch: number
  readonly createdAtMs: number
  readonly sealReason: string | null
  readonly place: 'disk' | 'both' | 'store'
  readonly replicas: readonly number[]
}

export interface ChainPartition {
  readonly topic: string
  readonly partition: number
  readonly leader: number | null
  readonly start: number
  readonly end: number | null
  readonly replicationFactor: number
  readonly inSyncReplicas: readonly number[]
  readonly older: { readonly segments: number; readonly bytes: number }
  readonly segments: readonly ChainSegment[]
}

export type NodeState = 'active' | 'draining' | 'lost'

export interface ChainNode {
  readonly id: number
  readonly up: boolean
  readonly state: NodeState
  /** Of the selected partitions, on all pages. */
  readonly writes: number
}

export interface Chain {
  readonly nodes: readonly ChainNode[]
  readonly total: number
  /** Of those, on the pages before this one. */
  readonly skipped: number
  readonly partitions: readonly ChainPartition[]
  /** The `after` of the previous page; empty for the first page. */
  readonly previous: string | null
  readonly next: string | null
}

export interface NodeEvent {
  readonly kind:
    | 'joined'
    | 'started'
    | 'returned'
    | 'down'
    | 'controller'
    | 'draining'
    | 'undrained'
    | 'lost'
    | 'removed'
  readonly atMs: number
  readonly node: number
}

export interface SealEvent {
  readonly kind: 'failover' | 'recovery' | 'handover' | 'replicas' | 'roll'
  readonly atMs: number
  readonly from: number | null
  readonly to: readonly number[]
  readonly segments: number
  /** The first three of `topicCount`. */
  readonly topics: readonly string[]
  readonly topicCount: number
}

export type TimelineEvent = NodeEvent | SealEvent

export interface Timeline {
  readonly events: readonly TimelineEvent[]
}

export interface NodeFacts {
  readonly version: string
  readonly uptimeSeconds: number
  readonly memoryBytes: number
  readonly disk: {
    readonly totalBytes: number
    readonly freeBytes: number
    readonly storedBytes: number
    readonly full: boolean
  }
  readonly rates: Rates
}

export interface Nodes {
  readonly stateless: boolean
  readonly nodes: readonly { readonly id: number; readonly facts: NodeFacts | null }[]
}

interface Priced {
  readonly dollars: number
}

export interface StoreCost {
  /** Null without an object store. */
  readonly cost: {
    /** The shortest time over which a node has counted its requests. */
    readonly measuredSeconds: number
    readonly uncountedNodes: readonly number[]
    readonly dollars: number
    readonly storage: Priced & { readonly bytes: number }
    readonly put: Priced & { readonly count: number }
    readonly get: Priced & { readonly count: number }
    readonly list: Priced & { readonly count: number }
    readonly topics: readonly (Priced & { readonly name: string; readonly bytes: number })[]
  } | null
}

export interface DrainPreview {
  /** Why a drain would be refused now. */
  readonly refusal: string | null
}

export interface DrainChange {
  readonly node: number
  readonly state: string
  readonly changed: boolean
}

/** As much of `/api/v1/cluster` as the console reads. */
export interface Cluster {
  readonly clusterId: string
  readonly status: HealthStatus
  readonly controller: number | null
  readonly node: number
  readonly nodes: readonly ClusterNode[]
  readonly partitions: PartitionCounts
  readonly missingBytes: number
  readonly problems: readonly Finding[]
  readonly notes: readonly Finding[]
  readonly drains: readonly Drain[]
  readonly affected: readonly AffectedPartition[]
}

export interface ClusterNode {
  readonly id: number
  readonly up: boolean
  readonly state: NodeState
  readonly controller: boolean
  readonly voter: boolean
  readonly rack: string | null
  readonly roles: readonly string[]
  readonly doors: { readonly kafka?: string | null; readonly http?: string | null }
  readonly leads: number
  readonly copies: number
  readonly behind: number
  readonly behindBytes: number
}

export interface Drain {
  readonly node: number
  readonly state: 'draining' | 'lost'
  readonly leads: number
  readonly openSegments: number
  readonly segmentsToCopy: number
  readonly bytesToCopy: number
  readonly obstacles: readonly (Finding & { readonly topics: readonly string[] })[]
  readonly removable: boolean
}

export interface AffectedPartition {
  readonly topic: string
  readonly partition: number
  readonly leader: number | null
  readonly replicas: readonly number[]
  readonly inSyncReplicas: readonly number[]
  readonly missingBytes: number
  readonly why: string
}
