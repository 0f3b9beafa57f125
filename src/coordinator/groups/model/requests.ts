/**
 * Group requests and responses, independent of the protocol version. The handlers convert them from and to the wire
 * format, the group's core (`coordinator/groups/classic/group.ts`) decides the response, and the coordinator
 * (`coordinator/groups/coordinator.ts`) stores the state.
 */

import type { TopicId } from '../../../base/ids.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { ProducerIdentity } from '../../state/state-log-deps.ts'
import type { CommittedOffset } from './group-record.ts'

/** A protocol that a client supports, such as an assignor, with the client's opaque subscription metadata for it. */
export interface GroupProtocol {
  readonly name: string
  readonly metadata: Buffer
}

export interface JoinRequest {
  readonly groupId: string
  /** Empty on the first join. */
  readonly memberId: string
  /** `group.instance.id` of a static member. */
  readonly instanceId: string | null
  readonly clientId: string
  readonly clientHost: string
  readonly sessionTimeoutMs: number
  readonly rebalanceTimeoutMs: number
  readonly protocolType: string
  /** In order of preference. */
  readonly protocols: readonly GroupProtocol[]
  /**
   * From version 4, a new dynamic member first gets its id with MEMBER_ID_REQUIRED and then joins again with that id
   * (KIP-394).
   */
  readonly requiresKnownMember: boolean
  /** From version 9, a static leader that rejoins may be told to skip the assignment (KIP-814). */
  readonly supportsSkippingAssignment: boolean
  readonly reason: string | null
}

export interface JoinResult {
  readonly error: KafkaErrorName
  readonly generation: number
  readonly protocolType: string | null
  readonly protocol: string | null
  readonly leader: string
  readonly skipAssignment: boolean
  readonly memberId: string
  /** For the leader only. */
  readonly members: readonly {
    readonly memberId: string
    readonly instanceId: string | null
    readonly metadata: Buffer
  }[]
}

export interface SyncRequest {
  readonly groupId: string
  readonly generation: number
  readonly memberId: string
  readonly instanceId: string | null
  /** Null before version 5. */
  readonly protocolType: string | null
  readonly protocol: string | null
  /** From the leader only. */
  readonly assignments: readonly { readonly memberId: string; readonly assignment: Buffer }[]
}

export interface SyncResult {
  readonly error: KafkaErrorName
  readonly protocolType: string | null
  readonly protocol: string | null
  readonly assignment: Buffer
}

export interface HeartbeatRequest {
  readonly groupId: string
  readonly generation: number
  readonly memberId: string
  readonly instanceId: string | null
}

export interface ClassicHeartbeatResult {
  readonly error: KafkaErrorName
}

export interface LeaveRequest {
  readonly groupId: string
  /**
   * Members are identified by member id or, if that is empty, by instance id. Before version 3 there is exactly one,
   * and its error is the error of the whole request.
   */
  readonly members: readonly {
    readonly memberId: string
    readonly instanceId: string | null
    readonly reason: string | null
  }[]
}

export interface LeaveResult {
  readonly error: KafkaErrorName
  readonly members: readonly {
    readonly memberId: string
    readonly instanceId: string | null
    readonly error: KafkaErrorName
  }[]
}

export interface CommitRequest {
  readonly groupId: string
  /** -1, with an empty member id, for a client that is not a group member. */
  readonly generation: number
  readonly memberId: string
  readonly instanceId: string | null
  /** Only partitions that exist; the handler reports errors for the others. */
  readonly offsets: readonly OffsetToCommit[]
  /** In versions 2 to 4, a retention time that overrides the broker's. -1 to use the broker's. */
  readonly retentionMs: number
  /**
   * If set, the offsets are staged and take effect when this producer's transaction commits. Otherwise they take effect
   * immediately.
   */
  readonly producer?: ProducerIdentity
  /** True for OffsetCommit before version 9, which members of consumer and streams groups may not use. */
  readonly predatesMemberEpochs?: boolean
}

export type StageRequest = CommitRequest & { readonly producer: ProducerIdentity }

export interface OffsetToCommit extends TopicPartition {
  readonly topicId: TopicId
  readonly offset: number
  /** -1 if the client sent none. */
  readonly leaderEpoch: number
  readonly metadata: string
  /** True if a link commits it. */
  readonly isCopied?: boolean
  /** Set by the coordinator. */
  readonly cutEpoch?: number
}

/** A committed offset that was beyond a cut of its partition, and the `value` that replaces it. */
export interface FallenOffset extends TopicPartition {
  readonly from: number
  readonly value: CommittedOffset
}

export interface TopicPartition {
  readonly topic: string
  readonly partition: number
}

export interface OffsetCommitResult {
  /** One error for each offset, in request order. */
  readonly errors: readonly KafkaErrorName[]
}

export interface FetchOffsetsRequest {
  readonly groupId: string
  /** From version 9, a member sends its id and epoch. Other clients have null and -1. */
  readonly memberId: string | null
  readonly memberEpoch: number
  /** Null for all partitions for which the group has offsets. */
  readonly partitions: readonly TopicPartition[] | null
  /**
   * If true, an offset that an open transaction may change fails with UNSTABLE_OFFSET_COMMIT (KIP-447). Otherwise the
   * committed offset is returned.
   */
  readonly requireStable?: boolean
}

export interface FetchOffsetsResult {
  readonly error: KafkaErrorName
  /** A partition without a commit has offset -1, epoch -1 and empty metadata, and no error. */
  readonly partitions: readonly (TopicPartition & {
    readonly offset: number
    readonly leaderEpoch: number
    readonly metadata: string
    /** The time of the commit, if a link made it. */
    readonly copiedMs?: number
    readonly error: KafkaErrorName
  })[]
}

/** The names that Kafka's tools print. */
export type GroupState = ClassicState | 'Assigning' | 'Reconciling' | 'NotReady'
export type ClassicState = 'Empty' | 'PreparingRebalance' | 'CompletingRebalance' | 'Stable' | 'Dead'

/** As in ListGroups. */
export type GroupType = 'classic' | 'consumer' | 'share' | 'streams'

export interface DescribedGroup {
  /** Left out for a classic group. */
  readonly type?: GroupType
  readonly error: KafkaErrorName
  readonly message: string | null
  readonly groupId: string
  readonly state: GroupState
  readonly protocolType: string
  /** Empty unless the group is stable. */
  readonly protocol: string
  readonly members: readonly {
    readonly memberId: string
    readonly instanceId: string | null
    readonly clientId: string
    readonly clientHost: string
    readonly metadata: Buffer
    readonly assignment: Buffer
    /** A static member that has left, and keeps its assignment until its session ends. A classic one leaves silently. */
    readonly isStopped?: boolean
  }[]
}

export interface ListedGroup {
  readonly groupId: string
  readonly type: GroupType
  readonly protocolType: string
  readonly state: GroupState
}

export interface DeleteOffsetsResult {
  readonly error: KafkaErrorName
  /** One error for each partition, in request order. Empty if the whole request failed. */
  readonly partitions: readonly KafkaErrorName[]
  /** The number of offsets deleted. */
  readonly offsets?: number
}
