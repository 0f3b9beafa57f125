/**
 * The state of a group, as plain data, for Kafka's classic group protocol. Members join until all are present or the
 * timeout expires (PreparingRebalance). The leader then sends the assignment (CompletingRebalance), which holds
 * (Stable) until a member joins, leaves or changes its protocols. The broker never parses assignments, and parses
 * subscriptions only for their topics.
 *
 * The durable fields, `stored` and `offsets`, change only when a write completes or a record is read from the log. The
 * rest exists only in this coordinator's memory. A new coordinator starts from the stored generation, and members of
 * another generation rejoin.
 */

import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { ProducerIdentity } from '../../state/state-log-deps.ts'
import type { CommittedOffset, GroupRecord, StoredGroup } from '../model/group-record.ts'
import type { Membership, Step } from '../model/membership.ts'
import type { ClassicState, FallenOffset, GroupProtocol, LeaveResult } from '../model/requests.ts'
import type { RequestNumber } from './events.ts'

/** The settings of classic groups. Comments give the names of the corresponding Kafka configs. */
export interface GroupSettings {
  /** `group.min.session.timeout.ms` and `group.max.session.timeout.ms`. */
  readonly sessionMinMs: number
  readonly sessionMaxMs: number
  /** `group.max.size`. */
  readonly membersMax: number
  /** The size limit for one member's ids and protocol metadata together. It also limits the member's assignment. */
  readonly memberBytesMax: number
  /** The size limit for the ids, metadata and assignments of all members together. */
  readonly groupBytesMax: number
  /** `group.initial.rebalance.delay.ms`: how long an empty group waits for more members after the first has joined. */
  readonly initialRebalanceDelayMs: number
  /** `offsets.retention.minutes`. */
  readonly offsetsRetentionMs: number
  /** Whether the offsets for a topic never expire, as the cursors of an embedded log. */
  readonly keepsOffsetsOf?: (topic: string) => boolean
  /** `offset.metadata.max.bytes`, counted in UTF-16 code units as in Kafka. */
  readonly offsetMetadataMax: number
  /**
   * How long a new member's first JoinGroup may stay pending. The member has no session yet that could show whether it
   * is alive. Kafka uses 5 minutes.
   */
  readonly newMemberJoinMaxMs: number
  /**
   * The limit on pending member ids, which were issued with MEMBER_ID_REQUIRED and not used yet. Beyond it, the oldest
   * id is dropped.
   */
  readonly pendingMembersMax: number
  /** The limit on the total length of the pending member ids. */
  readonly pendingBytesMax: number
}

export const groupDefaults: GroupSettings = {
  sessionMinMs: 6_000,
  sessionMaxMs: 1_800_000,
  membersMax: 2_147_483_647,
  memberBytesMax: 1_048_576,
  groupBytesMax: 67_108_864,
  initialRebalanceDelayMs: 0,
  offsetsRetentionMs: 10_080 * 60_000,
  offsetMetadataMax: 4_096,
  newMemberJoinMaxMs: 300_000,
  pendingMembersMax: 50_000,
  pendingBytesMax: 4_194_304,
}

export interface Member {
  readonly memberId: string
  readonly instanceId: string | null
  readonly clientId: string
  readonly clientHost: string
  sessionMs: number
  rebalanceMs: number
  /** In order of preference, without duplicate names. After a load, only the group's selected protocol is known. */
  protocols: readonly GroupProtocol[]
  assignment: Buffer
  /** Whether the member's first JoinGroup is still waiting for its response. */
  isNew: boolean
  /** The member's pending JoinGroup and SyncGroup requests, at most one of each. */
  joining: RequestNumber | null
  syncing: RequestNumber | null
  /** The monotonic time at which the member's session expires unless it is renewed. */
  sessionEndMs: number
}

/** The deadline of the PreparingRebalance state. */
export interface JoinTimer {
  readonly endMs: number
  /** Set for an empty group's first rebalance, which is extended while new members keep joining. */
  readonly initial: { readonly delayMs: number; readonly remainingMs: number } | null
}

/** A write in flight, and the action to take when it completes. */
export interface PendingWrite {
  readonly records: readonly GroupRecord[]
  /**
   * The transactional producer of this write, which then takes effect only when the transaction commits. If null, the
   * write takes effect as soon as it is durable.
   */
  readonly producer: ProducerIdentity | null
  readonly then: AfterWrite
  /** Null while the write is in flight. */
  outcome: KafkaErrorName | null
}

export type AfterWrite =
  | { readonly of: 'nothing' }
  | { readonly of: 'membership'; readonly membership: Membership; readonly done: Parameters<Step['write']>[1] }
  /** The write deletes expired offsets. */
  | { readonly of: 'expiry' }
  | { readonly of: 'fallBack'; readonly offsets: readonly FallenOffset[] }
  /** `errors` has NONE for each partition whose offset is in the write. */
  | {
      readonly of: 'commit'
      readonly request: RequestNumber
      readonly errors: readonly KafkaErrorName[]
    }
  | {
      readonly of: 'assignment'
      readonly generation: number
      readonly assignments: ReadonlyMap<string, Buffer>
    }
  /** A static member rejoined under a new member id while the group was stable. */
  | {
      readonly of: 'staticMember'
      readonly memberId: string
      readonly request: RequestNumber
      readonly skipsAssignment: boolean
      /** The member as it was under its previous id. It is restored if the write fails. */
      readonly former: Member
      readonly formerLeader: string | null
    }
  | { readonly of: 'leave'; readonly request: RequestNumber; readonly answer: LeaveResult }
  /** The write deletes the group. `request` is null if the group expired. */
  | { readonly of: 'delete'; readonly request: RequestNumber | null }
  | {
      readonly of: 'deleteOffsets'
      readonly request: RequestNumber
      readonly errors: readonly KafkaErrorName[]
    }

export type Offsets = Map<string, Map<number, CommittedOffset>>

/**
 * The offsets of one producer's open transaction. Only the transaction's marker removes them. Deletion and expiry do
 * not affect them.
 */
export interface StagedOffsets {
  producerEpoch: number
  readonly offsets: Offsets
}

export interface Group {
  readonly groupId: string
  settings: GroupSettings
  /**
   * The state of a consumer, share or streams group. Null for a classic group. If set, `state` is Empty, or Dead while
   * the group is being deleted.
   */
  membership: Membership | null
  /**
   * While a classic group converts to another type: the new type's state, until its first write is durable
   * (`other-kinds.ts`).
   */
  converting: Membership | null
  state: ClassicState
  /** The state before `state`. A rebalance that starts from Empty is an initial one. */
  stateBefore: ClassicState
  /**
   * The wall-clock time at which the group entered `state`. -1 if it was loaded from an old record without that time.
   */
  stateSinceMs: number
  /**
   * Null if no member ever joined: a simple group, which only stores offsets. The value stays after the members leave.
   */
  protocolType: string | null
  protocol: string | null
  generation: number
  leader: string | null
  readonly members: Map<string, Member>
  /** The member ids of static members by instance id. */
  readonly statics: Map<string, string>
  /** The member ids that were issued to new members that have not rejoined with them yet, each with its deadline. */
  readonly pending: Map<string, number>
  /** The bytes kept for members (limited by `groupBytesMax`) and for pending ids (limited by `pendingBytesMax`). */
  memberBytes: number
  pendingBytes: number
  /** The number of members with a pending JoinGroup. */
  joiningCount: number
  /** The number of members that support each protocol. */
  readonly supporters: Map<string, number>
  /** The members of this generation that have not sent SyncGroup yet. */
  readonly unsynced: Set<string>
  /**
   * The topics that members subscribe to. Null if unknown, because the protocol type is not `consumer` or a
   * subscription is unreadable.
   */
  subscribed: ReadonlySet<string> | null
  joinTimer: JoinTimer | null
  /** The deadline for SyncGroup. Members that have not sent it by then are removed. */
  syncEndMs: number | null
  /** Whether the leader's assignment for this generation is being written. A second assignment is ignored meanwhile. */
  assigning: boolean
  /** Whether a new member has joined since the initial rebalance was last extended. */
  newMemberCame: boolean
  /**
   * A lower bound on the earliest session expiry, so that a heartbeat need not recompute it. Infinity if there is no
   * session.
   */
  sessionsCheckMs: number
  closed: KafkaErrorName | null

  stored: StoredGroup | null
  readonly offsets: Offsets
  /** The staged transactional offsets, by producer id. */
  readonly staged: Map<number, StagedOffsets>
  /** The writes in flight by write number, oldest first. */
  readonly writes: Map<number, PendingWrite>
  lastWrite: number
}

/** Creates an empty group without members or offsets. */
export function newGroup(groupId: string, settings: GroupSettings, nowMs: number): Group {
  return {
    groupId,
    settings,
    membership: null,
    converting: null,
    state: 'Empty',
    stateBefore: 'Dead',
    stateSinceMs: nowMs,
    protocolType: null,
    protocol: null,
    generation: 0,
    leader: null,
    members: new Map(),
    statics: new Map(),
    pending: new Map(),
    memberBytes: 0,
    pendingBytes: 0,
    joiningCount: 0,
    supporters: new Map(),
    unsynced: new Set(),
    subscribed: null,
    joinTimer: null,
    syncEndMs: null,
    assigning: false,
    newMemberCame: false,
    sessionsCheckMs: Number.POSITIVE_INFINITY,
    closed: null,
    stored: null,
    offsets: new Map(),
    staged: new Map(),
    writes: new Map(),
    lastWrite: 0,
  }
}

/**
 * The estimated memory overhead of a group, a member and a pending member id, beyond their own data. With many small
 * groups or members, this overhead dominates.
 */
const groupOverheadBytes = 4_096
const memberOverheadBytes = 2_048
const idOverheadBytes = 256

/** Estimates the memory that the group uses for its members and pending members. */
export function keptBytes({ groupId, members, memberBytes, pending, pendingBytes, membership }: Group): number {
  if (membership !== null) return membership.keptBytes
  if (members.size === 0 && pending.size === 0) return 0
  const overhead = groupOverheadBytes + members.size * memberOverheadBytes + pending.size * idOverheadBytes
  return overhead + groupId.length + memberBytes + pendingBytes
}

/** Whether the group has any state to keep. If not, it never existed or has been deleted. */
export function exists(group: Group): boolean {
  return (
    group.membership !== null ||
    group.members.size > 0 ||
    group.pending.size > 0 ||
    group.stored !== null ||
    group.offsets.size > 0 ||
    group.staged.size > 0 ||
    group.writes.size > 0 ||
    (group.state !== 'Empty' && group.state !== 'Dead')
  )
}
