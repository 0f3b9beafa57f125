/**
 * The interface that each non-classic group type (consumer, share, streams) implements for the coordinator. A group
 * consists of its committed offsets and a `Membership`: the members and other state of its type. A group without a
 * `Membership` is classic. A new type implements `GroupKind` and is listed in `coordinator/groups/kinds.ts`.
 *
 *     create → apply … apply → loaded → (requests, time, apply) … → close
 *
 * A `Membership` is a pure state machine: it changes only its own state, and all other effects go through the `Step`
 * that it is given.
 */
import type { Offset, TopicId } from '../../../base/ids.ts'
import type { BrokerConfigs } from '../../../config/configs.ts'
import type { GroupNews } from '../../../engine/api/events.ts'
import type { Moment } from '../../../engine/api/moment.ts'
import type { Storage } from '../../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { KindRecord } from './group-record.ts'
import type {
  ClassicHeartbeatResult,
  CommitRequest,
  DescribedGroup,
  FetchOffsetsRequest,
  GroupProtocol,
  GroupState,
  GroupType,
  HeartbeatRequest,
  JoinRequest,
  JoinResult,
  LeaveRequest,
  LeaveResult,
  SyncRequest,
  SyncResult,
} from './requests.ts'

export interface GroupKind<M extends Membership = Membership> {
  readonly type: Exclude<GroupType, 'classic'>
  /**
   * The int16 record types with which this kind's record keys start. The group id follows, as a string with an int16
   * length.
   */
  readonly recordTypes: readonly number[]
  create(groupId: string, deps: KindDeps): M
  /**
   * Adjusts a record written before the cluster was restored, because it may refer to offsets that the restore lost.
   * `endOf` returns a partition's end offset at the restore, or null if the partition lost nothing.
   */
  setBack?(record: KindRecord, endOf: (topicId: TopicId, partition: number) => Offset | null): KindRecord
}

/** Read-only access to topics, group configs and the broker's settings. */
export interface KindDeps {
  readonly storage: Storage
  readonly configs: BrokerConfigs
}

/** The facts about a group's members that offset commits, deletion and expiry depend on. */
interface OffsetRules {
  readonly hasMembers: boolean
  /** The error that fails the whole commit, or NONE. `asked.producer` is set for a transactional commit. */
  commitError(asked: CommitRequest): KafkaErrorName
  /** Offsets of a subscribed topic neither expire nor can be deleted. */
  isSubscribed(topic: string): boolean
  /**
   * The wall clock time from which an offset's retention period counts. Null if the offset does not expire at present.
   */
  retainedSinceMs(commitMs: number): number | null
  /** Whether the group is deleted once it has no offsets. */
  readonly mayExpire: boolean
}

export interface Membership extends OffsetRules {
  readonly type: GroupKind['type']
  /** For ListGroups. */
  readonly protocolType: string
  readonly state: GroupState
  /**
   * Whether the group has any state of this type to keep. False until a request or a replayed record creates some, and
   * again once tombstones have deleted all of it.
   */
  readonly exists: boolean
  /**
   * True while the group has a write in flight or changes still to be written. Meanwhile it can neither be deleted nor
   * change its type.
   */
  readonly isWriting: boolean
  /**
   * Whether an empty group can be converted between this kind and another convertible kind. A conversion keeps the
   * offsets.
   */
  readonly isConvertible: boolean
  /**
   * False if the group must stay in memory as it is, even without members and writes. Otherwise the coordinator may
   * keep only its `records`, and load them again when the group is used.
   */
  readonly isPackable?: boolean
  /** The group's queues. A packed group has these in its summary, so that a sweep need not unpack it. */
  watchedQueues?(): WatchedQueue[]
  /** The memory that the members use. Read after every step, so it must be cheap. */
  readonly keptBytes: number
  /**
   * If omitted, this kind supports no members of the classic protocol, and only an empty classic group can be converted
   * to it.
   */
  readonly classicMembers?: ClassicMembers | undefined

  /**
   * Applies a durable record, in log order: during a load, and before the `done` callback of each write. Never throws.
   */
  apply(record: KindRecord): void
  /** Called once the whole log has been applied. */
  loaded(step: Step): void
  /**
   * Returns all the group's durable records, for when `__consumer_offsets` is shortened by rewriting its live state.
   */
  records(): readonly KindRecord[]
  /**
   * Tombstones for every key that is in the log or being written. Used when the group is deleted, expires or changes
   * its kind.
   */
  tombstones(): readonly KindRecord[]

  /**
   * When `time` must be called next, by the monotonic clock, or null if there is no deadline. Read after every step.
   */
  nextDeadlineMs(): number | null
  time(step: Step): void
  topicsDeleted?(step: Step): void
  /** Handles LeaveGroup, with which operators remove members. If omitted, every member in such a request is unknown. */
  leave?(step: Step, asked: LeaveRequest, done: (step: Step, answer: LeaveResult) => void): void
  /** Removes every member, as if it had left. */
  dismissMembers?(step: Step): void
  /** Responds to every waiting request. No write's `done` callback is called afterwards. */
  close(step: Step, error: KafkaErrorName): void

  /** The error of OffsetFetch, or NONE. */
  fetchError(asked: Pick<FetchOffsetsRequest, 'memberId' | 'memberEpoch'>): KafkaErrorName
  /** The members for `/api/v1`, with assignments in the classic consumer protocol's format. */
  view(): Pick<DescribedGroup, 'protocol' | 'members'>
}

/**
 * The optional part of a non-classic group type that converts a classic group with live members, and then serves
 * members that use the classic protocol.
 */
export interface ClassicMembers {
  /**
   * Adopts the members of the classic group that is being converted. The converted group's first write then includes
   * them. Returns the reason if that is impossible, or null on success.
   */
  inherit(step: Step, group: ClassicGeneration): string | null
  /** `newMemberId` is assigned if the member has no id yet. */
  join(step: Step, request: Pending<JoinResult>, asked: JoinRequest, newMemberId: string): void
  sync(step: Step, request: Pending<SyncResult>, asked: SyncRequest): void
  heartbeat(step: Step, asked: HeartbeatRequest): ClassicHeartbeatResult
  /** The group as DescribeGroups shows it; null while it has no classic member. */
  describe(): Pick<DescribedGroup, 'state' | 'protocol' | 'members'> | null
}

export interface ClassicGeneration {
  readonly protocolType: string | null
  readonly protocol: string | null
  readonly generation: number
  readonly members: readonly {
    readonly memberId: string
    readonly instanceId: string | null
    readonly clientId: string
    readonly clientHost: string
    readonly sessionMs: number
    readonly rebalanceMs: number
    readonly protocols: readonly GroupProtocol[]
    readonly assignment: Buffer
    /** Whether the member has never been part of a generation. */
    readonly isNew: boolean
  }[]
}

/**
 * Collects the responses, writes and events that a group's state machine produces during one call, and is valid only
 * during that call. The coordinator performs them in order afterwards.
 */
export interface Step {
  readonly at: Moment
  /** Must be called exactly once for each request, in this step or a later one. */
  respond<R>(request: Pending<R>, response: R | Refused): void
  /**
   * Appends records to `__consumer_offsets` after all earlier writes of the group. The `done` callbacks run in that
   * order, with NONE or an error for clients. A large write may be split, a later write may succeed after an earlier
   * one failed, and a new coordinator may find any part of a failed write in the log.
   */
  write(records: readonly KindRecord[], done: (step: Step, error: KafkaErrorName) => void): void
  tell(news: GroupNews): void
}

/** A request that waits for a response of type `R`. */
export type Pending<R> = number & { readonly response?: R }

export interface Refused {
  readonly error: Exclude<KafkaErrorName, 'NONE'>
  readonly message: string | null
}

export function refusal(error: KafkaErrorName, message: string | null = null): Refused {
  return { error: error as Refused['error'], message }
}

export function isRefused(response: object): response is Refused {
  return 'error' in response && 'message' in response && response.error !== 'NONE'
}

/**
 * A request to a group of a specific kind. Fails with GROUP_ID_NOT_FOUND if the group does not exist or is of another
 * kind.
 */
export interface KindRequest<M extends Membership, R> {
  readonly groupId: string
  /**
   * Whether the request may create the group or convert it to this type. That happens only if `run` leaves state to
   * keep (`Membership.exists`).
   */
  readonly creates: boolean
  /** The approximate memory that the request adds, checked against the node's limit for members. Defaults to 0. */
  readonly bytes?: number
  run(membership: M, step: Step, request: Pending<R>): void
}

export interface WatchedQueue {
  readonly topicId: TopicId
  readonly partition: number
  /** The queue needs its leader once the log start offset is above this. -1 if it has dead letters to write. */
  readonly idleThrough: number
}
