/**
 * What consumer, share and streams groups each give to the core that they share (`group.ts`), and what they get from it. `D` is what a
 * kind knows of a member besides its ids, epochs and assignments: mostly its subscription.
 */
import type { Moment } from '../../../engine/api/deadline.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { ClassicMembers, Membership } from '../model/membership.ts'
import type { DescribedGroup, OffsetToCommit } from '../model/requests.ts'
import type { Assignment, HeldAssignment } from './assignment.ts'

/** Member epochs with a meaning of their own. A static member that leaves with `staticLeaveEpoch` keeps its assignment. */
export const joinEpoch = 0
export const leaveEpoch = -1
export const staticLeaveEpoch = -2

export interface MemberDetails {
  readonly clientId: string
  readonly clientHost: string
  /** How long the member may take to give up partitions. Unused where nothing is revoked. */
  readonly rebalanceTimeoutMs: number
  /** Of a member that uses the classic protocol, which chooses its own session timeout. */
  readonly classic?: { readonly sessionTimeoutMs: number } | null
}

/** `unrevoked`: it has yet to confirm giving up `revoking`. `unreleased`: it waits for partitions that others hold. */
export type MemberState = 'stable' | 'unrevoked' | 'unreleased'

/** How far a member has come towards its target. */
export interface Progress {
  readonly epoch: number
  /** The epoch that the member knew when it was given `epoch`; it comes again if the response is lost. */
  readonly previousEpoch: number
  readonly state: MemberState
  readonly assigned: HeldAssignment
  readonly revoking: HeldAssignment
}

export interface Member<D> {
  readonly memberId: string
  readonly instanceId: string | null
  readonly details: D
  readonly target: Assignment
  readonly current: Progress
}

export interface GroupView<D> {
  readonly groupId: string
  /** Rises whenever the input of the assignor changes. A new group has 1, so its first member gets 2. */
  readonly epoch: number
  /** The group epoch for which the members' targets were computed. */
  readonly targetEpoch: number
  readonly members: ReadonlyMap<string, Member<D>>
}

export interface HeartbeatSettings {
  readonly sessionTimeoutMs: number
  readonly heartbeatIntervalMs: number
  /** The least time between two runs of the assignor. It does not delay the first member of an empty group. */
  readonly assignmentIntervalMs: number
  readonly sizeMax: number
}

/** One object for each group. */
export interface Protocol<D extends MemberDetails> {
  readonly type: Membership['type']
  /** The memory that it holds besides the members, for the node's bound on groups. */
  readonly keptBytes?: number
  /** Read for every heartbeat. */
  settings(): HeartbeatSettings
  readonly classicMembers?: ClassicMembers

  /** Whether this change of a member raises the group epoch. */
  needsAssignment(former: D, next: D): boolean
  /** A member came (`former` is null), changed or went (`next` is null); also during a load. */
  onMember?(former: D | null, next: D | null): void
  /**
   * A safe integer that stands for the assignor's input besides the members, such as topics and their partition counts. The group epoch
   * rises when it changes. Read for every heartbeat, so it should be cached.
   */
  inputHash(group: GroupView<D>): number
  /** False holds the next run back; the members that wait ask again soon. */
  mayAssign?(group: GroupView<D>, at: Moment): boolean
  /**
   * The targets by member id; a member that is left out gets nothing. It is also run once after each load, when the former targets may
   * overlap or have gaps. Given its own result and the same input, it should return that again.
   */
  assign(
    group: GroupView<D>,
    at: Moment,
  ): { readonly assignor: string; readonly targets: ReadonlyMap<string, Assignment> }
  /** The part of its target that a member still subscribes to; the next run of the assignor may be some time away. */
  wanted?(details: D, target: Assignment): Assignment
  /**
   * Whether `member` may be given a partition now. `holders` lists the other members that have one or are still giving it up. Null in
   * place of the function: nothing is revoked, and a member has its target at once.
   */
  readonly isFree:
    | ((member: Member<D>, key: string, index: number, holders: (key: string, index: number) => Member<D>[]) => boolean)
    | null

  /** Throws a `ProtocolError` where something is too long for its field. */
  encode(record: CoreRecord<D>): KindRecord
  /**
   * Called during a load for the newest record of each key, never for a tombstone. Null for a record of the kind's own
   * (`HeartbeatGroup.store`), which it takes over here. A record for which it throws a `ProtocolError` is skipped.
   */
  decode(record: KindRecord & { readonly value: Buffer }): CoreRecord<D> | null

  /** The key under which the partition of a committed offset is assigned; null if there is none. */
  keyOfOffset(offset: OffsetToCommit): string | null
  isSubscribed(topic: string): boolean
  /** False gives a group with members the state NotReady. */
  isReady?(group: GroupView<D>): boolean
  view(group: GroupView<D>): Pick<DescribedGroup, 'protocol' | 'members'>
}

/** The five records that each of the kinds has in a format of its own. A null value is a tombstone. */
export type CoreRecord<D> =
  | { readonly of: 'epoch'; readonly value: { readonly epoch: number; readonly inputHash: number } | null }
  | { readonly of: 'targetEpoch'; readonly value: { readonly epoch: number; readonly timestampMs: number } | null }
  | {
      readonly of: 'member'
      readonly memberId: string
      readonly value: { readonly instanceId: string | null; readonly details: D } | null
    }
  | { readonly of: 'target'; readonly memberId: string; readonly value: Assignment | null }
  | { readonly of: 'current'; readonly memberId: string; readonly value: Progress | null }

/** A heartbeat whose form has been validated. */
export interface Heartbeat<D, R> {
  /** Never empty. */
  readonly memberId: string
  readonly epoch: number
  readonly instanceId: string | null
  /** What the member says it has; null: the same as before. */
  readonly owned: Assignment | null
  /** It has all fields, as after an error: the assignment is sent again. */
  readonly isFull: boolean
  /** It stands for a JoinGroup request. */
  readonly isClassic?: boolean
  /** `former` is null for a new member. Returns `former` itself if nothing has changed. It must change nothing. */
  details(former: D | null): D
  /** The heartbeat is valid, and the member is in the group with its new details. The assignor has not run yet. */
  accepted?(member: Member<D>): void
  /** Builds the response, which is sent once what it says is durable. */
  response(outcome: Outcome<D>): R
}

export interface Outcome<D> {
  /** Null when it has left. */
  readonly member: Member<D> | null
  readonly epoch: number
  /** Short while the member waits for something. */
  readonly heartbeatIntervalMs: number
  /** Null: the member knows it. */
  readonly assignment: HeldAssignment | null
}
