/**
 * A group whose membership is of another kind (`model/membership.ts`): its requests, and changes of kind. The classic state of such a
 * group is that of a group that nobody has joined.
 *
 * A change of kind writes the new kind's records and the old kind's tombstones, and waits for neither. Whichever of them reach the log,
 * a load takes the kind of the last record that is no tombstone.
 */
import { invariant } from '../../../base/invariant.ts'
import type { KindRecord } from '../model/group-record.ts'
import { type Membership, refusal, type Step } from '../model/membership.ts'
import type { GroupEvent } from './events.ts'
import { join } from './join.ts'
import { forgetPending, storedGroup } from './members.ts'
import { hasStoredGeneration } from './offsets.ts'
import { leave } from './sessions.ts'
import { exists, type Group } from './state.ts'
import { answer, refuseJoin, type Turn, tell, write } from './step-context.ts'

export function stepOf(turn: Turn, membership: Membership): Step {
  return {
    at: turn.at,
    respond: (request, response) => answer(turn, request, { response }),
    write: (records, done) => write(turn, records, { of: 'membership', membership, done }),
    tell: news => tell(turn, news),
  }
}

export function askMembership(turn: Turn, asked: Extract<GroupEvent, { do: 'ask' }>): void {
  const { group } = turn
  const former = group.membership
  if (former?.type === asked.type) {
    asked.run(former, stepOf(turn, former), asked.request)
    return
  }
  const membership = asked.create?.() ?? null
  if (membership === null || (exists(group) && !(membership.isConvertible && mayGiveWay(group)))) {
    answer(turn, asked.request, { response: refusal('GROUP_ID_NOT_FOUND', whyNotOfKind(group, asked.type)) })
    return
  }
  if (former?.isWriting) {
    answer(turn, asked.request, { response: refusal('COORDINATOR_NOT_AVAILABLE') })
    return
  }
  const { lastWrite } = group
  asked.run(membership, stepOf(turn, membership), asked.request)
  if (!membership.exists && group.lastWrite === lastWrite) return
  if (former !== null) removeRecords(turn, former)
  else if (hasStoredGeneration(group)) write(turn, [{ of: 'group', groupId: group.groupId, value: null }], nothing)
  adopt(group, membership)
}

export function whyNotOfKind(group: Group, type: Membership['type']): string {
  const { groupId, membership, members } = group
  if (!exists(group)) return `Group ${groupId} not found.`
  const why = `Group ${groupId} is not a ${type} group.`
  if (type !== 'consumer' || membership !== null || members.size === 0) return why
  return `${why} It has members of the classic protocol, and can change its protocol only when they have all stopped.`
}

/** JoinGroup makes an empty consumer or streams group a classic one. */
export function joinOtherKind(turn: Turn, former: Membership, asked: Extract<GroupEvent, { do: 'join' }>): void {
  const { group } = turn
  if (!mayGiveWay(group) || former.isWriting) {
    const error = mayGiveWay(group) ? 'COORDINATOR_NOT_AVAILABLE' : 'INCONSISTENT_GROUP_PROTOCOL'
    refuseJoin(turn, asked.request, asked.join.memberId, error)
    return
  }
  const empty = { ...storedGroup(group), protocolType: former.protocolType, stateSinceMs: turn.at.nowMs }
  join(turn, asked.request, asked.join, asked.uuid)
  if (group.members.size === 0 && group.pending.size === 0) return
  group.membership = null
  // Without a record the group would be a simple one after a crash, whose offsets expire by the time of their commit.
  write(turn, [{ of: 'group', groupId: group.groupId, value: empty }], nothing)
  removeRecords(turn, former)
}

export function leaveOtherKind(turn: Turn, membership: Membership, asked: Extract<GroupEvent, { do: 'leave' }>): void {
  if (membership.leave === undefined) leave(turn, asked.request, asked.leave)
  else membership.leave(stepOf(turn, membership), asked.leave, (step, left) => step.respond(asked.request, left))
}

/** During a load. */
export function applyKindRecord(group: Group, record: KindRecord, type: string, create: () => Membership): void {
  if (group.membership?.type !== type) {
    if (record.value === null) return
    adopt(group, create())
  }
  invariant(group.membership !== null, 'the group is of the kind of the record')
  group.membership.apply(record)
  if (!group.membership.exists) group.membership = null
}

function mayGiveWay({ membership, state }: Group): boolean {
  return membership === null ? state === 'Empty' : membership.isConvertible && !membership.hasMembers
}

function removeRecords(turn: Turn, former: Membership): void {
  const tombstones = former.tombstones()
  if (tombstones.length > 0) write(turn, tombstones, nothing)
}

function adopt(group: Group, membership: Membership): void {
  for (const memberId of group.pending.keys()) forgetPending(group, memberId)
  group.membership = membership
  group.stored = null
  group.protocolType = null
  group.protocol = null
  group.subscribed = null
  group.generation = 0
}

const nothing = { of: 'nothing' } as const
