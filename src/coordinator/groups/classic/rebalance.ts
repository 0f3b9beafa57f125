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
 * If no member has rejoined by the rebalance timeout, the group waits at least this long before it checks again, so
 * that a timeout of zero does not cause a busy loop.
 */
const postponeMinMs = 1_000

/** Called when a member joins, leaves or changes its protocols. Starts a rebalance, or advances the one in progress. */
export function rebalance(context: StepContext): void {
  if (context.group.state === 'PreparingRebalance') completeIfAllJoined(context)
  else prepare(context)
}

function prepare(context: StepContext): void {
  const { group, at } = context
  const initial = group.state === 'Empty'
  if (group.state === 'CompletingRebalance') resetAssignments(context, 'REBALANCE_IN_PROGRESS')
  forgetSync(group)
  transition(context, 'PreparingRebalance')
  group.newMemberCame = false
  if (initial) {
    group.joinTimer = initialTimer(group, at.monotonicMs)
    return
  }
  if (allJoined(group)) completeJoin(context)
  else group.joinTimer = { endMs: at.monotonicMs + rebalanceTimeoutMs(group), initial: null }
}

/** The first rebalance waits for more members, because a group's consumers usually start together. */
function initialTimer(group: Group, nowMs: number): JoinTimer {
  const delayMs = group.settings.initialRebalanceDelayMs
  const remainingMs = Math.max(rebalanceTimeoutMs(group) - delayMs, 0)
  return { endMs: nowMs + delayMs, initial: { delayMs, remainingMs } }
}

/**
 * Completes the join phase if all members have joined. The first rebalance of an empty group is not completed here: it
 * waits out `group.initial.rebalance.delay.ms`.
 */
export function completeIfAllJoined(context: StepContext): void {
  const { group } = context
  if (group.state !== 'PreparingRebalance' || group.stateBefore === 'Empty') return
  if (allJoined(group)) completeJoin(context)
}

/**
 * Called when a member that the rebalance was waiting for has timed out. If all others have joined, the join phase
 * completes, even during the initial rebalance delay.
 */
export function completeWithoutMissing(context: StepContext): void {
  if (context.group.state === 'PreparingRebalance' && allJoined(context.group)) completeJoin(context)
}

/**
 * Called when the join phase's timer expires. Completes the phase, unless a new member joined during the initial
 * rebalance delay, which extends that delay.
 */
export function onJoinTimer(context: StepContext): void {
  const { group, at } = context
  const timer = nextInitialTimer(group, at.monotonicMs)
  group.newMemberCame = false
  if (timer === null) completeJoin(context)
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
function completeJoin(context: StepContext): void {
  const { group, at } = context
  group.joinTimer = null
  for (const member of [...group.members.values()])
    if (member.joining === null && member.instanceId === null) dismiss(context, member, 'join timeout')
  if (group.members.size === 0) {
    becomeEmpty(context)
  } else if (electJoinedLeader(group)) {
    nextGeneration(context)
  } else {
    const delayMs = Math.max(rebalanceTimeoutMs(group), postponeMinMs)
    group.joinTimer = { endMs: at.monotonicMs + delayMs, initial: null }
  }
}

/**
 * Keeps the group leader if it has rejoined, and otherwise elects the first member that has. Returns false if no member
 * has rejoined.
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

function nextGeneration(context: StepContext): void {
  const { group, at } = context
  group.generation += 1
  group.protocol = selectProtocol(group)
  group.subscribed = topicsOf(group)
  transition(context, 'CompletingRebalance')
  forgetSync(group)
  for (const member of group.members.values()) {
    const request = takeJoin(context, member)
    if (request !== null) respondWithGeneration(context, request, member)
    touch(context, member)
    member.isNew = false
    group.unsynced.add(member.memberId)
  }
  group.syncEndMs = at.monotonicMs + rebalanceTimeoutMs(group)
  tellRebalanced(context)
}

function becomeEmpty(context: StepContext): void {
  const { group } = context
  group.generation += 1
  group.protocol = null
  group.leader = null
  group.subscribed = topicsOf(group)
  transition(context, 'Empty')
  forgetSync(group)
  context.emptied = true
  tellRebalanced(context)
}

function tellRebalanced(context: StepContext): void {
  const { generation, members, protocol } = context.group
  reportNews(context, { of: 'rebalanced', generation, members: members.size, protocol })
}

/** Removes the members that joined but did not send SyncGroup in time. */
export function onSyncTimer(context: StepContext): void {
  const { group } = context
  invariant(group.unsynced.size > 0, 'the sync timeout runs only while a member has not sent SyncGroup')
  for (const memberId of [...group.unsynced]) {
    const member = group.members.get(memberId)
    if (member !== undefined) dismiss(context, member, 'sync timeout')
  }
  rebalance(context)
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
export function stabilize(context: StepContext, assignments: ReadonlyMap<string, Buffer>): void {
  const { group } = context
  group.assigning = false
  for (const member of group.members.values()) {
    assignTo(group, member, assignments.get(member.memberId) ?? noAssignment)
    // Restart the session timeout. It may have passed while the SyncGroup was pending, because a member with a pending
    // request is not expired.
    if (finishSync(context, member, 'NONE')) touch(context, member)
  }
  transition(context, 'Stable')
}

/** Abandons the generation's assignment. Pending SyncGroup requests get `error`, and their members must rejoin. */
export function resetAssignments(context: StepContext, error: KafkaErrorName): void {
  for (const member of context.group.members.values()) {
    assignTo(context.group, member, noAssignment)
    if (finishSync(context, member, error)) touch(context, member)
  }
}

function transition(context: StepContext, state: ClassicState): void {
  const { group, at } = context
  group.stateBefore = group.state
  group.state = state
  group.stateSinceMs = at.nowMs
}
