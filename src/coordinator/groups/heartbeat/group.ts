/**
 * A group whose members are managed by heartbeats alone: the core of consumer, share and streams groups (KIP-848).
 *
 *     members or topics change → the group epoch rises → the assignor computes targets → each member is reconciled with its target
 *
 * A member's assignment changes only in its own heartbeats. Heartbeats that need new targets while a write is in flight
 * wait for that write and then share one run of the assignor.
 */
import { invariant } from '../../../base/invariant.ts'
import type { MemberRemovalReason } from '../../../engine/api/events.ts'
import { waitingIntervalMs } from '../../../wire/groups/heartbeat-interval.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import type { KindRecord } from '../model/group-record.ts'
import { isRefused, type Membership, type Pending, type Refused, refusal, type Step } from '../model/membership.ts'
import type { CommitRequest, FetchOffsetsRequest, GroupState, LeaveRequest, LeaveResult } from '../model/requests.ts'
import { commitError, epochRefusal, fetchError, findMember, joinRefusal } from './admission.ts'
import { eachPartition, has, isSame, nothing } from './assignment.ts'
import {
  type GroupView,
  type Heartbeat,
  joinEpoch,
  leaveEpoch,
  type Member,
  type MemberDetails,
  type Protocol,
  staticLeaveEpoch,
} from './protocol.ts'
import { reconcile } from './reconcile.ts'
import { type LiveMember, MemberRoster, unassigned } from './roster.ts'
import { GroupStateWriter } from './writer.ts'

/**
 * The size limit of a member's record in `__consumer_offsets`. It is well below the maximum batch size, because a
 * record that the log refuses would block the whole group.
 */
const memberRecordBytesMax = 512 * 1024
/** Timeouts are checked at most this often: a check visits every member. */
const timeoutCheckMs = 100

interface PendingHeartbeat<D> {
  readonly request: Pending<unknown>
  readonly beat: Heartbeat<D, unknown>
}

export class HeartbeatGroup<D extends MemberDetails, P extends Protocol<D> = Protocol<D>>
  implements Membership, GroupView<D>
{
  readonly groupId: string
  readonly protocol: P
  readonly isConvertible = true
  readonly #writer = new GroupStateWriter((step, error) => this.#written(step, error))
  readonly #roster: MemberRoster<D>
  /** Heartbeats that wait for the next run of the assignor. */
  readonly #undecided = new Map<LiveMember<D>, PendingHeartbeat<D>>()
  /**
   * A lower bound on the earliest member timeout. It need not be exact, so a heartbeat does not have to scan the
   * members.
   */
  #timeoutsCheckMs = Number.POSITIVE_INFINITY
  #assignedAtMs = Number.NEGATIVE_INFINITY
  /**
   * Whether the target assignments were loaded from the log and not recomputed since. They may then mix the results of
   * several assignor runs.
   */
  #hasLoadedTargets = false

  constructor(groupId: string, protocol: P) {
    this.groupId = groupId
    this.protocol = protocol
    this.#roster = new MemberRoster(protocol, this.#writer)
  }

  get type(): Membership['type'] {
    return this.protocol.type
  }

  get protocolType(): string {
    return this.protocol.type
  }

  get epoch(): number {
    return this.#roster.epoch
  }

  get targetEpoch(): number {
    return this.#roster.targetEpoch
  }

  get members(): ReadonlyMap<string, Member<D>> {
    return this.#roster.members
  }

  get state(): GroupState {
    if (!this.hasMembers) return 'Empty'
    if (this.protocol.isReady?.(this) === false) return 'NotReady'
    if (this.epoch > this.targetEpoch) return 'Assigning'
    const isThere = ({ current }: Member<D>) => current.state === 'stable' && current.epoch === this.targetEpoch
    return [...this.members.values()].every(isThere) ? 'Stable' : 'Reconciling'
  }

  get hasMembers(): boolean {
    return this.members.size > 0
  }

  get exists(): boolean {
    return this.#writer.hasRecords || this.#writer.isBehind
  }

  get isWriting(): boolean {
    return this.#writer.isBehind
  }

  get mayExpire(): boolean {
    return !this.hasMembers && !this.isWriting
  }

  get keptBytes(): number {
    return this.#roster.keptBytes + (this.protocol.keptBytes ?? 0)
  }

  get classicMembers(): Membership['classicMembers'] {
    return this.protocol.classicMembers
  }

  heartbeat<R>(step: Step, request: Pending<R>, beat: Heartbeat<D, R>): void {
    const epochBefore = this.epoch
    const member = beat.epoch === joinEpoch ? this.#join(step, beat) : this.#recognize(beat)
    if (isRefused(member)) {
      step.respond(request, member)
      return
    }
    this.#refuseUndecided(step, member, refusal('COORDINATOR_NOT_AVAILABLE', 'The member has sent a newer heartbeat.'))
    this.#renewSession(step, member)
    beat.accepted?.(member)
    if (beat.epoch < joinEpoch) {
      this.#leave(step, member, { request, beat })
    } else {
      this.#followInput(this.epoch > epochBefore)
      if (this.#writer.isUnderWay && this.#isAssignmentDue(step)) this.#undecided.set(member, { request, beat })
      else this.#decide(step, member, { request, beat })
    }
    this.#writer.flush(step)
  }

  /**
   * Raises the group epoch for a reason specific to the group kind. Outside `heartbeat` and its callbacks, the caller
   * must then call `flush`.
   */
  raiseEpoch(): void {
    this.#roster.raiseEpoch()
  }

  /**
   * Writes a record specific to the group kind together with the group's next changes. The record is rewritten and
   * deleted with the group.
   */
  store(record: KindRecord): void {
    this.#writer.change({ place: 'own', record }, null)
  }

  flush(step: Step): void {
    this.#writer.flush(step)
  }

  /**
   * Initializes a new group with existing members at `epoch`. They are written with the next change. Returns false if a
   * member's record is too large.
   */
  inherit(step: Step, epoch: number, members: readonly Member<D>[]): boolean {
    const roster = this.#roster
    if (members.some(each => roster.measure(each.memberId, each.instanceId, each.details) > memberRecordBytesMax))
      return false
    roster.epoch = epoch
    roster.targetsComputed(step.at.nowMs)
    for (const member of members) this.#renewSession(step, roster.add(member))
    roster.raiseEpoch()
    return true
  }

  find(memberId: string, instanceId: string | null): Member<D> | Refused {
    return findMember(this.#roster, { memberId, instanceId, epoch: leaveEpoch, owned: null })
  }

  /**
   * Renews a classic member's session. A classic Heartbeat or SyncGroup does not list owned partitions, so it cannot
   * advance the reconciliation. Returns true if the member must rejoin to advance it.
   */
  keepAlive(step: Step, memberId: string): boolean {
    const member = this.#live(memberId)
    this.#renewSession(step, member)
    this.#followInput()
    if (!this.#writer.isUnderWay && this.#isAssignmentDue(step)) this.#assign(step)
    this.#writer.flush(step)
    const { current, target } = member
    if (current.epoch !== this.targetEpoch || current.state === 'unrevoked') return true
    const isAvailable = ([key, index]: readonly [string, number]) =>
      has(current.assigned, key, index) || this.#isFree(member, key, index)
    return current.state === 'unreleased' && [...eachPartition(target)].every(isAvailable)
  }

  /**
   * Sets the request (JoinGroup or SyncGroup) that a classic member must send next. The member is removed unless this
   * is called again with a different `request` within its rebalance timeout.
   */
  expect({ at }: Step, memberId: string, request: 'join' | 'sync' | null): void {
    const member = this.#live(memberId)
    // Each classic Heartbeat during a rebalance requests the JoinGroup again. Keep the first deadline.
    if (request === 'join' && member.expected?.request === 'join') return
    member.expected = request && { request, endMs: at.monotonicMs + member.details.rebalanceTimeoutMs }
    this.#timeoutsCheckMs = Math.min(this.#timeoutsCheckMs, nextTimeoutMs(member))
  }

  /** Responds when the member's records are durable. */
  respondTo<R>(step: Step, memberId: string, request: Pending<R>, response: R): void {
    this.#writer.afterChangesOf(step, memberId, (later, error) =>
      later.respond(request, error === 'NONE' ? response : refusal(error)),
    )
    this.#writer.flush(step)
  }

  leave(step: Step, asked: LeaveRequest, done: (step: Step, answer: LeaveResult) => void): void {
    let lastRemoved = ''
    const members = asked.members.map(({ memberId, instanceId }) => {
      // An operator names a static member by its instance id alone.
      const id = memberId || (this.#roster.statics.get(instanceId ?? '')?.memberId ?? '')
      const member = findMember(this.#roster, { memberId: id, instanceId, epoch: leaveEpoch, owned: null })
      if (isRefused(member)) return { memberId, instanceId, error: member.error }
      this.#remove(step, member, 'left')
      lastRemoved = id
      return { memberId, instanceId, error: 'NONE' as const }
    })
    this.#writer.afterChangesOf(step, lastRemoved, (later, error) =>
      done(later, { error, members: error === 'NONE' ? members : [] }),
    )
    this.#writer.flush(step)
  }

  dismissMembers(step: Step): void {
    for (const member of [...this.#roster.members.values()]) this.#remove(step, member, 'left')
    this.#writer.flush(step)
  }

  apply(record: KindRecord): void {
    this.#writer.apply(record)
  }

  /** Restarts all session timeouts, because members could not reach a coordinator before the load finished. */
  loaded(step: Step): void {
    const roster = this.#roster
    roster.load(this.#writer.records().flatMap(record => this.#decode(record) ?? []))
    for (const member of roster.members.values()) {
      this.#renewSession(step, member)
      this.#watchRevocation(step, member)
    }
    this.#hasLoadedTargets = this.hasMembers
    if (!this.hasMembers && this.exists && roster.epoch > roster.targetEpoch) roster.targetsComputed(step.at.nowMs)
    this.#writer.flush(step)
  }

  records(): readonly KindRecord[] {
    return this.#writer.records()
  }

  /**
   * Returns tombstones for all the group's records. Called only while no write is in flight. The epoch records are
   * deleted last, so a partly deleted group still has them.
   */
  tombstones(): readonly KindRecord[] {
    return this.records()
      .map(record => ({ ...record, value: null }))
      .reverse()
  }

  nextDeadlineMs(): number | null {
    const next = Math.min(this.#timeoutsCheckMs, this.#writer.retryAtMs ?? Number.POSITIVE_INFINITY)
    return next === Number.POSITIVE_INFINITY ? null : next
  }

  time(step: Step): void {
    const nowMs = step.at.monotonicMs
    if (this.#timeoutsCheckMs <= nowMs) {
      let nextMs = Number.POSITIVE_INFINITY
      for (const member of [...this.#roster.members.values()]) {
        if (member.sessionEndMs <= nowMs) this.#remove(step, member, 'session timeout')
        else if (member.revocationEndMs <= nowMs) this.#remove(step, member, 'revocation timeout')
        else if (member.expected !== null && member.expected.endMs <= nowMs)
          this.#remove(step, member, `${member.expected.request} timeout`)
        else nextMs = Math.min(nextMs, nextTimeoutMs(member))
      }
      this.#timeoutsCheckMs = Math.max(nextMs, nowMs + timeoutCheckMs)
    }
    this.#writer.flush(step)
  }

  close(step: Step, error: KafkaErrorName): void {
    this.#writer.refuse(step, error)
    for (const member of this.#undecided.keys()) this.#refuseUndecided(step, member, refusal(error))
  }

  commitError(asked: CommitRequest): KafkaErrorName {
    return commitError(this.#roster, this.protocol, asked)
  }

  fetchError(asked: Pick<FetchOffsetsRequest, 'memberId' | 'memberEpoch'>): KafkaErrorName {
    return fetchError(this.#roster, asked)
  }

  isSubscribed(topic: string): boolean {
    return this.hasMembers && this.protocol.isSubscribed(topic)
  }

  /** As in a classic group, offset retention restarts when the last member leaves. */
  retainedSinceMs(commitMs: number): number {
    return this.hasMembers ? commitMs : Math.max(commitMs, this.#roster.targetMs)
  }

  view(): ReturnType<Membership['view']> {
    return this.protocol.view(this)
  }

  #live(memberId: string): LiveMember<D> {
    const member = this.#roster.members.get(memberId)
    invariant(member !== undefined, 'the member was found in this step')
    return member
  }

  /**
   * Handles a heartbeat with epoch 0 (a join). The member may already be known, if it was fenced or the response to its
   * join was lost.
   */
  #join(step: Step, beat: Heartbeat<D, unknown>): LiveMember<D> | Refused {
    const roster = this.#roster
    const { memberId, instanceId } = beat
    const refused = joinRefusal(roster, beat, this.protocol.settings().sizeMax)
    if (refused !== null) return refused
    const known = roster.members.get(memberId)
    if (known?.instanceId === instanceId && known.current.epoch !== staticLeaveEpoch) return this.#update(known, beat)
    const details = beat.details(null)
    if (roster.measure(memberId, instanceId, details) > memberRecordBytesMax) return tooLarge

    const former = instanceId === null ? undefined : roster.statics.get(instanceId)
    if (known !== undefined && known !== former) this.#remove(step, known, 'replaced')
    if (former !== undefined) {
      roster.remove(former)
      step.tell({ of: 'gone', member: nameOf(former), why: 'replaced', reason: null })
    }
    const inherits = former !== undefined && this.protocol.mayInherit?.(former.details, details) !== false
    const current = { ...unassigned, assigned: inherits ? former.current.assigned : nothing }
    const member = roster.add({ memberId, instanceId, details, target: former?.target ?? nothing, current })
    if (former === undefined || this.protocol.needsAssignment(former.details, details)) this.#raiseEpochFor(member)
    step.tell({ of: 'joined', member: nameOf(member) })
    return member
  }

  #recognize(beat: Heartbeat<D, unknown>): LiveMember<D> | Refused {
    const member = findMember(this.#roster, beat)
    if (isRefused(member) || beat.epoch < joinEpoch) return member
    return epochRefusal(member.current, beat, this.protocol.isFree !== null) ?? this.#update(member, beat)
  }

  #update(member: LiveMember<D>, beat: Heartbeat<D, unknown>): LiveMember<D> | Refused {
    const former = member.details
    const details = beat.details(former)
    if (details === former) return member
    if (this.#roster.measure(member.memberId, member.instanceId, details) > memberRecordBytesMax) return tooLarge
    this.#roster.setDetails(member, details)
    if (!details.classic) member.expected = null
    if (this.protocol.needsAssignment(former, details)) this.#raiseEpochFor(member)
    return member
  }

  #raiseEpochFor(member: LiveMember<D>): void {
    this.#roster.inputHash = this.protocol.inputHash(this)
    this.#roster.raiseEpoch()
    member.awaitedEpoch = this.epoch
  }

  /** With `isRaised`, this step has raised the epoch already, and no assignment has been computed for it. */
  #followInput(isRaised = false): void {
    const inputHash = this.protocol.inputHash(this)
    if (inputHash === this.#roster.inputHash) return
    this.#roster.inputHash = inputHash
    if (isRaised) this.#roster.writeEpoch()
    else this.#roster.raiseEpoch()
  }

  #leave(step: Step, member: LiveMember<D>, { request, beat }: PendingHeartbeat<D>): void {
    if (beat.epoch === staticLeaveEpoch && member.instanceId !== null) {
      this.#roster.setCurrent(member, { ...member.current, epoch: beat.epoch, state: 'stable', revoking: nothing })
      this.#watchRevocation(step, member)
    } else {
      this.#remove(step, member, 'left')
    }
    const response = beat.response({ member: null, epoch: beat.epoch, heartbeatIntervalMs: 0, assignment: null })
    this.respondTo(step, member.memberId, request, response)
  }

  #remove(step: Step, member: LiveMember<D>, why: MemberRemovalReason): void {
    const roster = this.#roster
    this.#refuseUndecided(step, member, refusal('UNKNOWN_MEMBER_ID', 'The member was removed from the group.'))
    roster.remove(member)
    roster.raiseEpoch()
    step.tell({ of: 'gone', member: nameOf(member), why, reason: null })
    if (this.hasMembers) return
    roster.targetsComputed(step.at.nowMs)
    this.#assignedAtMs = Number.NEGATIVE_INFINITY
  }

  #refuseUndecided(step: Step, member: LiveMember<D>, refused: Refused): void {
    const asked = this.#undecided.get(member)
    this.#undecided.delete(member)
    if (asked !== undefined) step.respond(asked.request, refused)
  }

  #written(step: Step, error: KafkaErrorName): void {
    if (error !== 'NONE') this.close(step, error)
    const undecided = [...this.#undecided]
    this.#undecided.clear()
    for (const [member, asked] of undecided) this.#decide(step, member, asked)
  }

  #decide(step: Step, member: LiveMember<D>, { request, beat }: PendingHeartbeat<D>): void {
    if (this.#isAssignmentDue(step)) this.#assign(step)
    this.#reconcile(step, member, beat)
    const { epoch, state, assigned } = member.current
    const { heartbeatIntervalMs } = this.protocol.settings()
    const waits = state !== 'stable' || member.awaitedEpoch > this.targetEpoch
    const isKnown = member.told !== null && isSame(member.told, assigned)
    const mayHaveMissedIt = beat.isFull || beat.epoch === joinEpoch || beat.epoch === member.current.previousEpoch
    const response = beat.response({
      member,
      epoch,
      heartbeatIntervalMs: waits ? Math.min(waitingIntervalMs, heartbeatIntervalMs) : heartbeatIntervalMs,
      assignment: isKnown && !mayHaveMissedIt ? null : assigned,
    })
    this.#writer.afterChangesOf(step, member.memberId, (later, error) => {
      if (error === 'NONE') member.told = assigned
      later.respond(request, error === 'NONE' ? response : refusal(error))
    })
  }

  #isAssignmentDue({ at }: Step): boolean {
    if (this.epoch === this.targetEpoch && !this.#hasLoadedTargets) return false
    if (at.monotonicMs < this.#assignedAtMs + this.protocol.settings().assignmentIntervalMs) return false
    return this.protocol.mayAssign?.(this, at) ?? true
  }

  #assign(step: Step): void {
    const roster = this.#roster
    const { assignor, targets } = this.protocol.assign(this, step.at)
    const targetOf = ({ memberId }: Member<D>) => targets.get(memberId) ?? nothing
    const changed = [...roster.members.values()].filter(member => !isSame(member.target, targetOf(member)))
    this.#hasLoadedTargets = false
    if (this.epoch === this.targetEpoch) {
      if (changed.length === 0) return
      roster.raiseEpoch()
    }
    for (const member of changed) roster.setTarget(member, targetOf(member))
    roster.targetsComputed(step.at.nowMs)
    // A run without anything to assign must not delay the first useful one by the assignment interval.
    if (changed.length > 0 || this.protocol.isReady?.(this) !== false) this.#assignedAtMs = step.at.monotonicMs
    step.tell({ of: 'rebalanced', generation: this.epoch, members: this.members.size, protocol: assignor })
  }

  #reconcile(step: Step, member: LiveMember<D>, beat: Heartbeat<D, unknown>): void {
    const { protocol, targetEpoch } = this
    const { current, details } = member
    if (current.state === 'stable' && current.epoch === targetEpoch && !member.isChanged) return
    member.isChanged = false
    const next = reconcile(current, {
      target: protocol.wanted?.(details, member.target) ?? member.target,
      targetEpoch,
      knownEpoch: beat.epoch,
      owned: protocol.isFree === null || beat.epoch === joinEpoch ? nothing : beat.owned,
      isFree: (key, index) => this.#isFree(member, key, index),
    })
    if (next === current) return
    this.#roster.setCurrent(member, next)
    this.#watchRevocation(step, member)
  }

  #isFree(member: LiveMember<D>, key: string, index: number): boolean {
    const others = (key: string, index: number) => this.#roster.holders.of(key, index).filter(each => each !== member)
    return this.protocol.isFree?.(member, key, index, others) ?? true
  }

  #renewSession({ at }: Step, member: LiveMember<D>): void {
    member.sessionEndMs = at.monotonicMs + (member.details.classic ?? this.protocol.settings()).sessionTimeoutMs
    this.#timeoutsCheckMs = Math.min(this.#timeoutsCheckMs, member.sessionEndMs)
  }

  #watchRevocation({ at }: Step, member: LiveMember<D>): void {
    const isRevoking = member.current.state === 'unrevoked'
    member.revocationEndMs = isRevoking ? at.monotonicMs + member.details.rebalanceTimeoutMs : Number.POSITIVE_INFINITY
    this.#timeoutsCheckMs = Math.min(this.#timeoutsCheckMs, member.revocationEndMs)
  }

  #decode({ value, ...record }: KindRecord) {
    try {
      return value === null ? null : this.protocol.decode({ ...record, value })
    } catch (error) {
      if (error instanceof ProtocolError) return null
      throw error
    }
  }
}

const tooLarge = refusal(
  'INVALID_REQUEST',
  `A member's ids and subscription may take ${memberRecordBytesMax} bytes together, and each id 32767.`,
)

function nextTimeoutMs({ sessionEndMs, revocationEndMs, expected }: LiveMember<unknown>): number {
  return Math.min(sessionEndMs, revocationEndMs, expected?.endMs ?? Number.POSITIVE_INFINITY)
}

function nameOf({ memberId, instanceId, details: { clientId, clientHost } }: Member<MemberDetails>) {
  return { memberId, instanceId, clientId, clientHost }
}
