/**
 * The interface between the shared core (`group.ts`) and each of consumer, share and streams groups. `D` holds a kind's
 * data about a member other than its ids, epochs and assignments, mainly its subscription.
 */
import type { Moment } from '../../../engine/api/moment.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { ClassicMembers, Membership } from '../model/membership.ts'
import type { DescribedGroup, OffsetToCommit } from '../model/requests.ts'
import type { Assignment, HeldAssignment } from './assignment.ts'

/**
 * Member epochs with special meanings in a heartbeat. A static member that leaves with `staticLeaveEpoch` keeps its
 * assignment.
 */
export const joinEpoch = 0
export const leaveEpoch = -1
export const staticLeaveEpoch = -2

export interface MemberDetails {
  readonly clientId: string
  readonly clientHost: string
  /** How long the member may take to revoke partitions. Unused in share groups, which never revoke any. */
  readonly rebalanceTimeoutMs: number
  /** Set for a member that uses the classic protocol, which chooses its own session timeout. */
  readonly classic?: { readonly sessionTimeoutMs: number } | null
}

/**
 * `unrevoked`: the member has not yet confirmed giving up `revoking`. `unreleased`: it waits for partitions that other
 * members hold.
 */
export type MemberState = 'stable' | 'unrevoked' | 'unreleased'

/** A member's current assignment and epoch, that is, how far it has been reconciled towards its target assignment. */
export interface Progress {
  readonly epoch: number
  /** The member's epoch before it was given `epoch`. The member sends it again if the response is lost. */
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

/** The behaviour specific to a group kind. Each group has its own instance. */
export interface Protocol<D extends MemberDetails> {
  readonly type: Membership['type']
  /** The memory that this object holds besides the members. It counts towards the node's memory limit for groups. */
  readonly keptBytes?: number
  /** Returns the group's timeouts and limits. Called for every heartbeat. */
  settings(): HeartbeatSettings
  readonly classicMembers?: ClassicMembers

  /**
   * Whether changing a member's details from `former` to `next` requires a new assignment, and so raises the group
   * epoch.
   */
  needsAssignment(former: D, next: D): boolean
  /**
   * Whether a static member that returns holds its former partitions at once, which is the default. Otherwise it gets
   * each when `isFree` allows.
   */
  mayInherit?(former: D, next: D): boolean
  /** Called when a member is added (`former` is null), changed or removed (`next` is null), also during a load. */
  onMember?(former: D | null, next: D | null): void
  /**
   * A hash, as a safe integer, of the assignor's input other than the members, such as topics and their partition
   * counts. The group epoch rises when it changes. Read for every heartbeat, so it should be cached.
   */
  inputHash(group: GroupView<D>): number
  /** Returning false postpones the next assignor run. Waiting members send another heartbeat soon. */
  mayAssign?(group: GroupView<D>, at: Moment): boolean
  /**
   * Computes the target assignments by member id; an omitted member gets no partitions. Also runs once after a
   * coordinator loads the group, when the stored targets may overlap or have gaps. The assignor should be stable: given
   * its own result and the same input, it returns the same result.
   */
  assign(
    group: GroupView<D>,
    at: Moment,
  ): { readonly assignor: string; readonly targets: ReadonlyMap<string, Assignment> }
  /**
   * The part of a member's target that the member still subscribes to. Needed because the next assignor run may be
   * delayed.
   */
  wanted?(details: D, target: Assignment): Assignment
  /**
   * Whether `member` may be given a partition now. `holders` lists the other members that hold a partition or are still
   * giving it up. If this field is null, partitions are never revoked, and a member gets its target immediately.
   */
  readonly isFree:
    | ((member: Member<D>, key: string, index: number, holders: (key: string, index: number) => Member<D>[]) => boolean)
    | null

  /** Throws a `ProtocolError` if a value is too long for its field. */
  encode(record: CoreRecord<D>): KindRecord
  /**
   * Decodes a stored record while the coordinator loads the group. Called for the newest record of each key, never for
   * a tombstone. A record specific to the group kind (`HeartbeatGroup.store`) is applied here, and null is returned. If
   * this throws a `ProtocolError`, the record is skipped.
   */
  decode(record: KindRecord & { readonly value: Buffer }): CoreRecord<D> | null

  /**
   * The key under which an `Assignment` lists the partition of this offset (the topic id, in consumer groups). Null if
   * there is none.
   */
  keyOfOffset(offset: OffsetToCommit): string | null
  isSubscribed(topic: string): boolean
  /** If this returns false, a group with members is in the state NotReady. */
  isReady?(group: GroupView<D>): boolean
  view(group: GroupView<D>): Pick<DescribedGroup, 'protocol' | 'members'>
}

/** The five record types that every group kind stores, each kind in its own format. A null value is a tombstone. */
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
  /** The partitions that the member reports as owned. Null if they are unchanged. */
  readonly owned: Assignment | null
  /** Whether the request has all fields set, as after an error. The assignment is then sent again. */
  readonly isFull: boolean
  /** Whether this heartbeat represents a classic JoinGroup request. */
  readonly isClassic?: boolean
  /**
   * Returns the member's new details, or `former` itself if nothing has changed. `former` is null for a new member.
   * Must have no side effects.
   */
  details(former: D | null): D
  /**
   * Called once the heartbeat is accepted and the member is in the group with its new details, before the assignor
   * runs.
   */
  accepted?(member: Member<D>): void
  /** Builds the response, which is sent once the state that it reports is durable. */
  response(outcome: Outcome<D>): R
}

export interface Outcome<D> {
  /** Null if the member has left. */
  readonly member: Member<D> | null
  readonly epoch: number
  /** Shortened while the member is not yet reconciled or waits for a new target. */
  readonly heartbeatIntervalMs: number
  /** Null if the member already knows its assignment. */
  readonly assignment: HeldAssignment | null
}
