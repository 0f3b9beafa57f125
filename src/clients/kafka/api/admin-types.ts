/** The public types of `ping()` and the administration. */

export interface CallOptions {
  /** Replaces the connection's. */
  readonly timeoutMs?: number | undefined
  /** Rejects the call with `CANCELLED`. A request that has been sent may still take effect. */
  readonly signal?: AbortSignal | undefined
}

export interface Administration {
  /** Resolves when a broker has accepted the login and responded. It keeps trying until `timeoutMs`. */
  ping(options?: CallOptions): Promise<void>
  /** Resolves when each partition has a leader. Rejects with `ALREADY_EXISTS`, unless `ifNotExists` is set. */
  createTopic(name: string, options?: CreateTopicOptions): Promise<void>
  /** Rejects with `NOT_FOUND`, unless `ifExists` is set. */
  deleteTopic(name: string, options?: DeleteTopicOptions): Promise<void>
  /** The sorted names of the topics that the user may describe, without Kafka's internal ones. */
  listTopics(options?: CallOptions): Promise<string[]>
  /** How far a group's committed offsets are behind, whether or not a member is running. */
  lag(group: string, options?: CallOptions): Promise<GroupLag>
}

export interface CreateTopicOptions extends CallOptions {
  /** Both default to the broker's settings. */
  readonly partitions?: number
  readonly replicationFactor?: number
  readonly configs?: Readonly<Record<string, string | number | boolean>>
  readonly ifNotExists?: boolean
}

export interface DeleteTopicOptions extends CallOptions {
  readonly ifExists?: boolean
}

/** An offset is null if the partition's leader does not tell it. */
export interface PartitionOffsets {
  readonly partition: number
  /** Where the partition begins. It equals `latest` if the partition is empty. */
  readonly earliest: number | null
  /** The offset after the last confirmed record. */
  readonly latest: number | null
}

export interface GroupLag {
  /** Null if the lag of any partition is, or if the group has no offsets. */
  readonly total: number | null
  /** The number of consumers. One that has died counts until its session ends. */
  readonly members: number
  /** All partitions of the topics in which the group has an offset. */
  readonly partitions: readonly PartitionLag[]
}

export interface PartitionLag extends PartitionOffsets {
  readonly topic: string
  readonly committed: number | null
  /** `latest` minus `committed`. Null if that is unknown, except for an empty partition without an offset. */
  readonly lag: number | null
}
