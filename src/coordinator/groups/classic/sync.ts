/**
 * SyncGroup: a barrier that opens when the leader's assignment is durable. A member that syncs later, while the group
 * is stable, gets its assignment at once.
 */
import { unreachable } from '../../../base/invariant.ts'
import { ownCopy } from '../../../base/own-copy.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { SyncRequest } from '../model/requests.ts'
import type { RequestNumber } from './events.ts'
import { exceededLimit, memberError, noAssignment, storedGroup } from './members.ts'
import { noteSync, rebalance, resetAssignments, stabilize } from './rebalance.ts'
import type { AfterWrite, Group, Member } from './state.ts'
import { finishSync, reportNews, respondToSync, type StepContext, touch, write } from './step-context.ts'

export function sync(context: StepContext, request: RequestNumber, asked: SyncRequest): void {
  const { group } = context
  const error = syncError(group, asked)
  const member = group.members.get(asked.memberId)
  if (error !== 'NONE' || member === undefined) {
    respondToSync(context, request, error === 'NONE' ? 'UNKNOWN_MEMBER_ID' : error, null)
    return
  }
  noteSync(group, member.memberId)
  if (group.state === 'Stable') {
    touch(context, member)
    respondToSync(context, request, 'NONE', member)
  } else {
    finishSync(context, member, 'REBALANCE_IN_PROGRESS')
    member.syncing = request
    if (group.leader === member.memberId && !group.assigning) assign(context, asked)
  }
}

function syncError(group: Group, asked: SyncRequest): KafkaErrorName {
  const error = memberError(group, asked)
  if (error !== 'NONE') return error
  if (asked.generation !== group.generation) return 'ILLEGAL_GENERATION'
  const sameType = asked.protocolType === null || asked.protocolType === group.protocolType
  const sameName = asked.protocol === null || group.protocol === null || asked.protocol === group.protocol
  if (!sameType || !sameName) return 'INCONSISTENT_GROUP_PROTOCOL'
  switch (group.state) {
    case 'Empty':
    case 'Dead':
      return 'UNKNOWN_MEMBER_ID'
    case 'PreparingRebalance':
      return 'REBALANCE_IN_PROGRESS'
    case 'CompletingRebalance':
    case 'Stable':
      return 'NONE'
    default:
      return unreachable(group.state)
  }
}

/**
 * Writes the leader's assignment. Members that it leaves out get an empty assignment, and entries for unknown members
 * are ignored.
 */
function assign(context: StepContext, asked: SyncRequest): void {
  const { group } = context
  const given = new Map<string, Buffer>()
  for (const { memberId, assignment } of asked.assignments)
    if (group.members.has(memberId)) given.set(memberId, assignment)
  const tooLarge = whyTooLarge(group, given)
  if (tooLarge !== null) {
    giveUpGeneration(context, 'GROUP_MAX_SIZE_REACHED', tooLarge)
    return
  }
  const assignments = new Map(Array.from(given, ([memberId, bytes]) => [memberId, ownCopy(bytes)]))
  group.assigning = true
  const assignmentOf = (member: Member) => assignments.get(member.memberId) ?? noAssignment
  const value = storedGroup(group, assignmentOf)
  write(context, [{ of: 'group', groupId: group.groupId, value }], {
    of: 'assignment',
    generation: group.generation,
    assignments,
  })
}

function whyTooLarge(group: Group, assignments: ReadonlyMap<string, Buffer>): string | null {
  let largest = 0
  let bytes = group.memberBytes
  for (const [memberId, { length }] of assignments) {
    largest = Math.max(largest, length)
    bytes += length - (group.members.get(memberId)?.assignment.length ?? 0)
  }
  return exceededLimit(group, largest, bytes)
}

type AssignmentWrite = Extract<AfterWrite, { of: 'assignment' }>

/**
 * Called when the leader's assignment is durable, and makes the group stable. If another rebalance began meanwhile, the
 * assignment belongs to an old generation and is ignored.
 */
export function assignmentStored(context: StepContext, then: AssignmentWrite): void {
  if (isAwaited(context.group, then)) stabilize(context, then.assignments)
}

export function assignmentFailed(context: StepContext, then: AssignmentWrite, error: KafkaErrorName): void {
  if (isAwaited(context.group, then)) giveUpGeneration(context, error, `it could not be stored (${error})`)
}

/**
 * Abandons the generation without an assignment. Pending SyncGroup requests get `error`, and all members must rejoin.
 */
function giveUpGeneration(context: StepContext, error: KafkaErrorName, why: string): void {
  reportNews(context, { of: 'refused', what: 'assignment', why })
  resetAssignments(context, error)
  rebalance(context)
}

function isAwaited(group: Group, then: AssignmentWrite): boolean {
  return group.state === 'CompletingRebalance' && group.generation === then.generation
}
