/**
 * What a kind of group gives the coordinator. A group is its committed offsets and a membership of one kind; a group that no other
 * kind has taken is classic. A new kind implements `GroupKind` and is listed in `coordinator/groups/kinds.ts`.
 *
 *     create → apply … apply → loaded → (requests, time, apply) … → close
 *
 * A membership is a pure core: it changes its own state, and everything else goes through the `Step` that it is given.
 */
import type { Offset, TopicId } from '../../../base/ids.ts'
import type { BrokerConfigs } from '../../../config/configs.ts'
import type { Moment } from '../../../engine/api/deadline.ts'
import type { GroupNews } from '../../../engine/api/events.ts'
import type { Storage } from '../../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { KindRecord } from './group-record.ts'
import type {
  CommitRequest,
  DescribedGroup,
  FetchOffsetsRequest,
  GroupProtocol,
  GroupState,
  GroupType,
  HeartbeatAnswer,
  HeartbeatRequest,
  JoinAnswer,
  JoinRequest,
  LeaveAnswer,
  LeaveRequest,
  SyncAnswer,
  SyncRequest,
} from './requests.ts'

export interface GroupKind<M extends Membership = Membership> {
  readonly type: Exclude<GroupType, 'classic'>
  /** The int16 values that the keys of its records begin with. The group id follows, as a string with an int16 length. */
  readonly recordTypes: readonly number[]
  create(groupId: string, parts: KindParts): M
  /** What a record from before a restore means now. `endOf` is where a partition ended; null if it lost nothing. */
  setBack?(record: KindRecord, endOf: (topicId: TopicId, partition: number) => Offset | null): KindRecord
}

/** For reading only: topics, group configs and the broker's settings. */
export interface KindParts {
  readonly storage: Storage
  readonly configs: BrokerConfigs
}

/** What the offsets of a group need to know of its members. */
interface OffsetRules {
  readonly hasMembers: boolean
  /** The error of a whole commit (`asked.producer`: in a transaction), or NONE. */
  commitError(asked: CommitRequest): KafkaErrorName
  /** Offsets of a subscribed topic neither expire nor can be deleted. */
  isSubscribed(topic: string): boolean
  /** From when the retention of an offset counts, by the wall clock; null: it does not. */
  retainedSinceMs(commitMs: number): number | null
  /** Whether the group ends once it has no offsets. */
  readonly mayExpire: boolean
}

export interface Membership extends OffsetRules {
  readonly type: GroupKind['type']
  /** For ListGroups. */
  readonly protocolType: string
  readonly state: GroupState
  /** False until a request or a record has given it something to keep, and when tombstones have taken all of it. */
  readonly exists: boolean
  /** It may still write without being asked, so the group can neither end nor change its kind at the moment. */
  readonly isWriting: boolean
  /** Without members, it may take the place of another such kind or give way to one. The offsets stay. */
  readonly isConvertible: boolean
  /** What its members hold in memory. Read after every step, so it must be cheap. */
  readonly keptBytes: number
  /** Left out: it has no members of the classic protocol, and takes over only an empty classic group. */
  readonly classicMembers?: ClassicMembers | undefined

  /** Takes over a durable record, in the order of the log: during a load, and before `done` of each write. Never throws. */
  apply(record: KindRecord): void
  /** The whole log has been applied. */
  loaded(step: Step): void
  /** Everything that is durable, for a rewrite of the log. */
  records(): readonly KindRecord[]
  /** For every key that is in the log or on its way there: the group is deleted, expires or changes its kind. */
  tombstones(): readonly KindRecord[]

  /** When `time` has something to do next, by the monotonic clock; null: never. Read after every step. */
  nextDeadlineMs(): number | null
  time(step: Step): void
  topicDeleted?(step: Step, topic: string, topicId: TopicId): void
  /** LeaveGroup, with which operators remove members. Left out: it knows none of them. */
  leave?(step: Step, asked: LeaveRequest, done: (step: Step, answer: LeaveAnswer) => void): void
  /** Removes every member, as if it had left. */
  dismissMembers?(step: Step): void
  /** Responds to every request that waits. No `done` of a write is called afterwards. */
  close(step: Step, error: KafkaErrorName): void

  /** The error of OffsetFetch, or NONE. */
  fetchError(asked: Pick<FetchOffsetsRequest, 'memberId' | 'memberEpoch'>): KafkaErrorName
  /** The members for `/api/v1`, with assignments in the classic consumer protocol's format. */
  view(): Pick<DescribedGroup, 'protocol' | 'members'>
}

/** How a membership takes over a classic group with members, and serves members of the classic protocol. */
export interface ClassicMembers {
  /** Called on a new membership, whose first write then has these members. Returns why it cannot take them, or null. */
  inherit(step: Step, group: ClassicGeneration): string | null
  /** `newMemberId` is for a member that has none yet. */
  join(step: Step, request: Pending<JoinAnswer>, asked: JoinRequest, newMemberId: string): void
  sync(step: Step, request: Pending<SyncAnswer>, asked: SyncRequest): void
  heartbeat(step: Step, asked: HeartbeatRequest): HeartbeatAnswer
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
    /** It has never been in a generation. */
    readonly isNew: boolean
  }[]
}

/** Valid during one call only. The coordinator performs what is asked of it in order, after the call. */
export interface Step {
  readonly at: Moment
  /** Exactly once for each request, in this step or a later one. */
  respond<R>(request: Pending<R>, response: R | Refused): void
  /**
   * Appends records behind all earlier writes of the group; `done` is called in that order, with NONE or an error for clients. A large
   * write may be split, a later write may succeed where an earlier one failed, and a load may find any part of a failed one.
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

/** A request to a group of one kind. A group of another kind, or none, is GROUP_ID_NOT_FOUND. */
export interface KindRequest<M extends Membership, R> {
  readonly groupId: string
  /** It may begin the group, or convert one. That happens only if the new membership `exists` after `run`. */
  readonly creates: boolean
  /** About how much memory it adds, for the node's bound on members; left out: none. */
  readonly bytes?: number
  run(membership: M, step: Step, request: Pending<R>): void
}
