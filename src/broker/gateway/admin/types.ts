/** What `/api/v1` says of topics, groups and queues, and the changes that it takes. Null always means that a figure is not known. */

export interface Lag {
  /** Records that a group has not committed, without those deleted from the log's start; of a queue, its unfinished jobs. */
  readonly lag: number | null
  /** The age of the oldest of them. */
  readonly lagSeconds: number | null
}

export type GroupKind = 'classic' | 'consumer' | 'share' | 'streams'

export interface GroupLag extends Lag {
  readonly id: string
  readonly type: GroupKind
  readonly state: string
  /** Null if the coordinator did not respond in time. `topics` is empty then. */
  readonly members: number | null
  readonly topics: readonly (Lag & { readonly topic: string })[]
  /** Null unless the group is a queue. */
  readonly jobs: JobCounts | null
}

export interface GroupSummaries {
  readonly groups: readonly (GroupLag & { readonly topicCount: number })[]
  /** How many match the filter, on all pages. */
  readonly total: number
  /** False if groups may be missing, because a coordinator did not respond. */
  readonly complete: boolean
}

export interface TopicSize {
  readonly name: string
  readonly id: string
  readonly internal: boolean
  readonly partitions: number
  readonly replicationFactor: number
  readonly compacted: boolean
  readonly diskless: boolean
  readonly tiered: boolean
  readonly records: number | null
  /** Of one replica, on disks or in the object store. */
  readonly bytes: number | null
  /** Partitions whose leader is missing or did not respond. */
  readonly unavailable: number
}

export interface TopicSummary extends TopicSize, Lag {
  readonly recordsInPerSecond: number | null
  readonly bytesInPerSecond: number | null
  readonly bytesOutPerSecond: number | null
  readonly lastWriteMs: number | null
  /** The first few, by lag. The topic's own lag is that of the first. */
  readonly groups: readonly (Lag & { readonly id: string })[]
  readonly groupCount: number
}

export interface TopicSummaries {
  readonly topics: readonly TopicSummary[]
  /** How many match the filter, on all pages. */
  readonly total: number
  /** False if groups may be missing from the rows. */
  readonly groupsComplete: boolean
  readonly mayCreate: boolean
  /** Whether the cluster has an object store, which diskless topics need. */
  readonly hasStore: boolean
}

export interface TopicDetails extends TopicSummary {
  readonly groupsComplete: boolean
  /** What the caller's ACLs allow. */
  readonly may: Readonly<Record<'produce' | 'addPartitions' | 'delete', boolean>>
  /** False for a topic that is only compacted, and for internal ones. */
  readonly trimmable: boolean
}

export interface PartitionSummary {
  readonly partition: number
  readonly leader: number | null
  readonly replicas: readonly number[]
  readonly inSyncReplicas: readonly number[]
  readonly start: number | null
  readonly end: number | null
  readonly bytes: number | null
}

export interface PartitionSummaries {
  readonly partitions: readonly PartitionSummary[]
  /** Null for a diskless topic. */
  readonly replicationFactor: number | null
  readonly total: number
}

export interface ShownConfig {
  readonly name: string
  readonly value: string | null
  /** `cluster` and `node` are dynamic broker configs; `broker` is what the node was started with. */
  readonly source: 'topic' | 'node' | 'cluster' | 'broker' | 'default'
  /** The value that holds while the topic has none of its own. */
  readonly inherited: string | null
  readonly type: 'boolean' | 'short' | 'int' | 'long' | 'double' | 'string' | 'list'
  /** The allowed values, or of a list the allowed items. Null if there is no such list. */
  readonly oneOf: readonly string[] | null
  readonly readOnly: boolean
  readonly help: string
}

export interface TopicConfigs {
  readonly id: string
  readonly configs: readonly ShownConfig[]
  /** Whether the caller's ACLs allow changes. */
  readonly editable: boolean
}

/** Both are the topic's own value, and null where it has none. The change is refused unless `from` is still true. */
export interface ConfigChange {
  readonly name: string
  readonly from: string | null
  readonly to: string | null
}

export type Target =
  | { readonly to: 'earliest' | 'latest' }
  /** A time in ms since 1970, an offset, or a number of records. */
  | { readonly to: 'time' | 'offset' | 'shift'; readonly value: number }

/** The records of a partition below `before` are to be deleted. */
export interface Cut {
  readonly partition: number
  readonly before: number
}

export interface TrimPreview {
  readonly id: string
  readonly partitions: readonly (Cut & { readonly start: number; readonly end: number })[]
}

export interface Move {
  readonly topic: string
  readonly topicId: string
  readonly partition: number
  /** Null where the group has no position. The move is refused unless this is still true. */
  readonly from: number | null
  readonly to: number
}

export interface ResetPreview {
  readonly moves: readonly (Move & { readonly start: number; readonly end: number })[]
  /** A reset is refused unless this is 0. */
  readonly members: number
}

export interface JobCounts {
  readonly ready: number | null
  readonly locked: number | null
  readonly delayed: number | null
  readonly blocked: number | null
  readonly dead: number | null
  readonly expired: number | null
  readonly deadLettersWaiting: number | null
}

export interface Position extends Lag {
  readonly partition: number
  readonly start: number | null
  readonly end: number | null
  /** The committed offset; of a queue, the lowest unfinished one. Null where there is none, or it is not known. */
  readonly offset: number | null
  /** Null unless the group is a queue. */
  readonly jobs: JobCounts | null
}

export interface TopicPositions extends Lag {
  readonly topic: string
  readonly positions: readonly Position[]
  readonly jobs: JobCounts | null
  /** Why counts are missing, or why dead letters cannot be written. */
  readonly problem: string | null
}

export interface Member {
  readonly id: string
  readonly instanceId: string | null
  readonly clientId: string
  readonly clientHost: string
  /** Null for a protocol other than that of consumers. */
  readonly assignment: readonly { readonly topic: string; readonly partitions: readonly number[] }[] | null
}

export interface GroupDetails extends Lag {
  readonly id: string
  readonly type: GroupKind
  readonly state: string
  readonly protocol: string
  readonly members: readonly Member[]
  readonly topics: readonly TopicPositions[]
  readonly jobs: JobCounts | null
  /** Positions that there was no room for. */
  readonly leftOut: number
  readonly deadLetterTopic: string | null
  /** What the caller's ACLs allow. `read` is needed to reset the group, and to retry dead jobs. */
  readonly may: Readonly<Record<'read' | 'delete', boolean>>
}

/** The first bytes of a key or value: as text, or as hex digits if they are not UTF-8. */
export interface Excerpt {
  readonly text: string
  readonly encoding: 'utf8' | 'hex'
  /** Of the whole. */
  readonly bytes: number
  readonly truncated: boolean
}

export interface DeadJob {
  /** Where the job itself is. */
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly diedAtMs: number
  readonly deliveries: number | null
  readonly reason: string
  readonly key: Excerpt | null
  readonly value: Excerpt | null
  /** Where its letter is in the dead-letter topic. */
  readonly letter: { readonly partition: number; readonly offset: number }
}

export interface DeadJobs {
  readonly deadLetterTopic: string
  readonly jobs: readonly DeadJob[]
  /** What to give as `after` for more; null at the end. A page may be empty and still have one. */
  readonly next: string | null
}
