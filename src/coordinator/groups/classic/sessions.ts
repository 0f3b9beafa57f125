/** Member liveness: heartbeats, session expiry and LeaveGroup. Whenever a member goes, the group rebalances. */
import { unreachable } from '../../../base/invariant.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { HeartbeatRequest, LeaveRequest } from '../model/requests.ts'
import type { RequestNumber } from './events.ts'
import { dismiss, forgetPending, memberError } from './members.ts'
import { completeIfAllJoined, completeWithoutMissing, rebalance } from './rebalance.ts'
import type { Group, Member } from './state.ts'
import { respond, type StepContext, touch } from './step-context.ts'

export function heartbeat(context: StepContext, request: RequestNumber, asked: HeartbeatRequest): void {
  respond(context, request, { error: beat(context, asked) })
}

function beat(context: StepContext, asked: HeartbeatRequest): KafkaErrorName {
  const { group } = context
  const error = memberError(group, asked)
  const member = group.members.get(asked.memberId)
  if (error !== 'NONE' || member === undefined) return error
  if (asked.generation !== group.generation) return 'ILLEGAL_GENERATION'
  touch(context, member)
  return group.state === 'PreparingRebalance' ? 'REBALANCE_IN_PROGRESS' : 'NONE'
}

/** Removes members whose sessions have expired, and pending member ids that no client rejoined with in time. */
export function endSessions(context: StepContext): void {
  const { group, at } = context
  const nowMs = at.monotonicMs
  for (const [memberId, endMs] of [...group.pending])
    if (endMs <= nowMs && forgetPending(group, memberId)) completeWithoutMissing(context)
  const ended = [...group.members.values()].filter(member => member.sessionEndMs <= nowMs)
  for (const member of ended) endSession(context, member)
  group.sessionsCheckMs = firstSessionEndMs(group)
}

function endSession(context: StepContext, member: Member): void {
  const { group, at } = context
  // While handling another member's expiry, the group may have removed this member, or started a new generation and so
  // restarted its session.
  if (group.members.get(member.memberId) !== member) return
  if (member.sessionEndMs > at.monotonicMs) return
  // A member with a pending request counts as alive, and its session restarts with the response. That does not apply to
  // a new member, whose client may be gone.
  if (!member.isNew && (member.joining !== null || member.syncing !== null)) {
    member.sessionEndMs = Number.POSITIVE_INFINITY
    return
  }
  dismiss(context, member, 'session timeout')
  goOnWithout(context)
}

function goOnWithout(context: StepContext): void {
  const { state } = context.group
  if (state === 'Stable' || state === 'CompletingRebalance') rebalance(context)
  else completeWithoutMissing(context)
}

function firstSessionEndMs(group: Group): number {
  let first = Number.POSITIVE_INFINITY
  for (const endMs of group.pending.values()) first = Math.min(first, endMs)
  for (const { sessionEndMs } of group.members.values()) first = Math.min(first, sessionEndMs)
  return first
}

/** LeaveGroup. Each listed member gets its own result, and a single rebalance covers all of them. */
export function leave(context: StepContext, request: RequestNumber, asked: LeaveRequest): void {
  const members = asked.members.map(({ memberId, instanceId, reason }) => ({
    memberId,
    instanceId,
    error: removeOne(context, memberId, instanceId, reason),
  }))
  context.leave = { request, answer: { error: 'NONE', members } }
  if (members.some(({ error }) => error === 'NONE')) goOnAfterLeave(context)
}

/**
 * Removes one member that a LeaveGroup request lists. An operator may identify a static member by its instance id
 * alone.
 */
function removeOne(
  context: StepContext,
  memberId: string,
  instanceId: string | null,
  reason: string | null,
): KafkaErrorName {
  const { group } = context
  if (memberId === '') {
    const member = group.members.get(group.statics.get(instanceId ?? '') ?? '')
    if (instanceId === null || member === undefined) return 'UNKNOWN_MEMBER_ID'
    dismiss(context, member, 'left', reason)
    return 'NONE'
  }
  if (forgetPending(group, memberId)) return 'NONE'
  const error = memberError(group, { memberId, instanceId })
  const member = group.members.get(memberId)
  if (error === 'NONE' && member !== undefined) dismiss(context, member, 'left', reason)
  return error
}

function goOnAfterLeave(context: StepContext): void {
  const { state } = context.group
  switch (state) {
    case 'Stable':
    case 'CompletingRebalance':
      rebalance(context)
      return
    case 'PreparingRebalance':
      completeIfAllJoined(context)
      return
    case 'Empty':
    case 'Dead':
      return
    default:
      unreachable(state)
  }
}
