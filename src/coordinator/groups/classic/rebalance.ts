/**
 * The phases of a rebalance, in order. It starts, waits until all members have joined or the timeout expires, creates
 * the next generation, and waits for every member's SyncGroup and the leader's assignment. Any member that joins or
 * leaves starts the next rebalance.
 */
import { invariant } from '../../../base/invariant.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { ClassicState } from '../model/requests.ts'
import { allJoined, assignTo, dismiss, noAssignment, rebalanceTimeoutMs, selectProtocol, topicsOf } from './members.ts'
import type { Group, JoinTimer } from './state.ts'
import { finishSync, reportNews, respondWithGeneration, type StepContext, takeJoin, touch } from './step-context.ts'

/**
 * The minimum delay before checking again whether a member has joined, so that rebalance timeouts of zero do not cause
 * a busy loop.
 */
const postponeMinMs = 1_000

/** Called when a member joins, leaves or changes its protocols. Starts a rebalance, or advances the one in progress. */
export function rebalance(turn: StepContext): void {
  if (turn.group.state === 'PreparingRebalance') completeIfAllJoined(turn)
  else prepare(turn)
}

function prepare(turn: StepContext): void {
  const { group, at } = turn
  const initial = group.state === 'Empty'
  if (group.state === 'CompletingRebalance') resetAssignments(turn, 'REBALANCE_IN_PROGRESS')
  forgetSync(group)
  transition(turn, 'PreparingRebalance')
  group.newMemberCame = false
  if (initial) {
    group.joinTimer = initialTimer(group, at.monotonicMs)
    return
  }
  if (allJoined(group)) completeJoin(turn)
  else group.joinTimer = { endMs: at.monotonicMs + rebalanceTimeoutMs(group), initial: null }
}

/** The first rebalance waits for more members, because a group's consumers usually start together. */
function initialTimer(group: Group, nowMs: number): JoinTimer {
  const delayMs = group.settings.initialRebalanceDelayMs
  const remainingMs = Math.max(rebalanceTimeoutMs(group) - delayMs, 0)
  return { endMs: nowMs + delayMs, initial: { delayMs, remainingMs } }
}

/** An initial rebalance waits out its delay even if all known members have joined. */
export function completeIfAllJoined(turn: StepContext): void {
  const { group } = turn
  if (group.state !== 'PreparingRebalance' || group.stateBefore === 'Empty') return
  if (allJoined(group)) completeJoin(turn)
}

/**
 * Called when an awaited member has timed out. If all others have joined, the rebalance completes, even an initial one.
 */
export function completeWithoutMissing(turn: StepContext): void {
  if (turn.group.state === 'PreparingRebalance' && allJoined(turn.group)) completeJoin(turn)
}

/**
 * The join timeout has expired. The join phase completes, unless this is an initial rebalance that a new member has
 * extended.
 */
export function onJoinTimer(turn: StepContext): void {
  const { group, at } = turn
  const timer = nextInitialTimer(group, at.monotonicMs)
  group.newMemberCame = false
  if (timer === null) completeJoin(turn)
  else group.joinTimer = timer
}

function nextInitialTimer(group: Group, nowMs: number): JoinTimer | null {
  const former = group.joinTimer?.initial ?? null
  if (former === null || !group.newMemberCame) return null
  const delayMs = Math.min(group.settings.initialRebalanceDelayMs, former.remainingMs)
  if (delayMs === 0) return null
  const remainingMs = Math.max(former.remainingMs - former.delayMs, 0)
  return { endMs: nowMs + delayMs, initial: { delayMs, remainingMs } }
}

/**
 * Creates the next generation from the members that have joined. Dynamic members that have not rejoined are removed.
 * Static members stay until their session expires, because they may just be restarting. If only such members are left,
 * there is no leader yet, and the rebalance keeps waiting.
 */
function completeJoin(turn: StepContext): void {
  const { group, at } = turn
  group.joinTimer = null
  for (const member of [...group.members.values()])
    if (member.joining === null && member.instanceId === null) dismiss(turn, member, 'join timeout')
  if (group.members.size === 0) {
    becomeEmpty(turn)
  } else if (electJoinedLeader(group)) {
    nextGeneration(turn)
  } else {
    const delayMs = Math.max(rebalanceTimeoutMs(group), postponeMinMs)
    group.joinTimer = { endMs: at.monotonicMs + delayMs, initial: null }
  }
}

/**
 * The leader must be a member that has joined: the current leader if it has, otherwise the first that has. Returns
 * false if none has.
 */
function electJoinedLeader(group: Group): boolean {
  if (group.leader !== null && group.members.get(group.leader)?.joining !== null) return true
  for (const member of group.members.values()) {
    if (member.joining === null) continue
    group.leader = member.memberId
    return true
  }
  return false
}

function nextGeneration(turn: StepContext): void {
  const { group, at } = turn
  group.generation += 1
  group.protocol = selectProtocol(group)
  group.subscribed = topicsOf(group)
  transition(turn, 'CompletingRebalance')
  forgetSync(group)
  for (const member of group.members.values()) {
    const request = takeJoin(turn, member)
    if (request !== null) respondWithGeneration(turn, request, member)
    touch(turn, member)
    member.isNew = false
    group.unsynced.add(member.memberId)
  }
  group.syncEndMs = at.monotonicMs + rebalanceTimeoutMs(group)
  tellRebalanced(turn)
}

function becomeEmpty(turn: StepContext): void {
  const { group } = turn
  group.generation += 1
  group.protocol = null
  group.leader = null
  group.subscribed = topicsOf(group)
  transition(turn, 'Empty')
  forgetSync(group)
  turn.emptied = true
  tellRebalanced(turn)
}

function tellRebalanced(turn: StepContext): void {
  const { generation, members, protocol } = turn.group
  reportNews(turn, { of: 'rebalanced', generation, members: members.size, protocol })
}

/** Removes the members that joined but did not send SyncGroup in time. */
export function onSyncTimer(turn: StepContext): void {
  const { group } = turn
  invariant(group.unsynced.size > 0, 'time runs while somebody has not asked')
  for (const memberId of [...group.unsynced]) {
    const member = group.members.get(memberId)
    if (member !== undefined) dismiss(turn, member, 'sync timeout')
  }
  rebalance(turn)
}

/** Records that a member has sent SyncGroup. */
export function noteSync(group: Group, memberId: string): void {
  group.unsynced.delete(memberId)
  if (group.unsynced.size === 0) group.syncEndMs = null
}

function forgetSync(group: Group): void {
  group.unsynced.clear()
  group.syncEndMs = null
  group.assigning = false
}

/** The leader's assignment is durable and takes effect. Every member with a pending SyncGroup gets its assignment. */
export function stabilize(turn: StepContext, assignments: ReadonlyMap<string, Buffer>): void {
  const { group } = turn
  group.assigning = false
  for (const member of group.members.values()) {
    assignTo(group, member, assignments.get(member.memberId) ?? noAssignment)
    // Restart the session: it may have expired while the SyncGroup was pending, which does not remove the member.
    if (finishSync(turn, member, 'NONE')) touch(turn, member)
  }
  transition(turn, 'Stable')
}

/** Abandons the generation's assignment. Pending SyncGroup requests get `error`, and their members must rejoin. */
export function resetAssignments(turn: StepContext, error: KafkaErrorName): void {
  for (const member of turn.group.members.values()) {
    assignTo(turn.group, member, noAssignment)
    if (finishSync(turn, member, error)) touch(turn, member)
  }
}

function transition(turn: StepContext, state: ClassicState): void {
  const { group, at } = turn
  group.stateBefore = group.state
  group.state = state
  group.stateSinceMs = at.nowMs
}
