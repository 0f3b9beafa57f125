/**
 * Handles requests to non-classic groups (consumer, share, streams; see `model/membership.ts`), and changes of a
 * group's type. The classic fields of such a group look as if no member had ever joined.
 *
 * A change of type writes the new type's records and the old type's tombstones, and waits for neither. Whichever of
 * them reach the log, a coordinator that loads it uses the type of the last record that is not a tombstone.
 *
 * A half-written conversion of a group with members would be unsafe, because their partitions would seem unassigned. So
 * a conversion that keeps the members begins with a single write: the stored classic generation, the new type's
 * records, and then the generation's tombstone. A load that finds no tombstone drops the new records. The leading
 * generation record drops the records of any earlier attempt. No member is sent an assignment before that write is
 * durable.
 */
import { invariant } from '../../../base/invariant.ts'
import type { GroupRecord, KindRecord } from '../model/group-record.ts'
import { type Membership, refusal, type Step } from '../model/membership.ts'
import type { GroupEvent } from './events.ts'
import { join } from './join.ts'
import { restore } from './load.ts'
import { forgetPending, removeMember, storedGroup } from './members.ts'
import { hasStoredGeneration } from './offsets.ts'
import { leave } from './sessions.ts'
import { exists, type Group } from './state.ts'
import { failJoin, finishSync, refuseJoin, reportNews, respond, type StepContext, write } from './step-context.ts'

export function stepOf(context: StepContext, membership: Membership): Step {
  return {
    at: context.at,
    respond: (request, response) => respond(context, request, { response }),
    write(records, done) {
      if (context.group.converting === membership) writeConversion(context, membership, records, done)
      else write(context, records, { of: 'membership', membership, done })
    },
    tell: news => reportNews(context, news),
  }
}

function writeConversion(
  context: StepContext,
  membership: Membership,
  ...[records, done]: Parameters<Step['write']>
): void {
  const { group } = context
  const { groupId, stored } = group
  const generation: GroupRecord[] = stored === null ? [] : [{ of: 'group', groupId, value: stored }]
  write(context, [...generation, ...records, { of: 'group', groupId, value: null }], {
    of: 'membership',
    membership,
    done(step, error) {
      if (error === 'NONE') group.converting = null
      done(step, error)
    },
  })
}

export function dispatchToMembership(context: StepContext, asked: Extract<GroupEvent, { do: 'ask' }>): void {
  const { group } = context
  const former = group.membership
  if (former?.type === asked.type) {
    asked.run(former, stepOf(context, former), asked.request)
    return
  }
  const membership = asked.create?.() ?? null
  const problem = membership === null ? whyNotOfKind(group, asked.type) : takeOver(context, membership)
  if (membership === null || problem !== null) {
    respond(context, asked.request, { response: refusal('GROUP_ID_NOT_FOUND', problem) })
    return
  }
  if (former?.isWriting) {
    respond(context, asked.request, { response: refusal('COORDINATOR_NOT_AVAILABLE') })
    return
  }
  const { lastWrite } = group
  if (former === null && membership.classicMembers !== undefined) group.converting = membership
  const inherits = group.state !== 'Empty'
  asked.run(membership, stepOf(context, membership), asked.request)
  if (group.lastWrite === lastWrite && (inherits || !membership.exists)) {
    group.converting = null
    return
  }
  if (former !== null) removeRecords(context, former)
  else if (group.converting !== null) handOverMembers(context)
  else if (hasStoredGeneration(group)) write(context, [{ of: 'group', groupId: group.groupId, value: null }], nothing)
  adopt(group, membership, group.converting !== null)
}

/**
 * Prepares a change of the group's type: copies the classic members, if any, into `membership`, the state of the new
 * type. Returns why the group cannot be converted, or null. Does not change `group` itself.
 */
export function takeOver(context: StepContext, membership: Membership): string | null {
  const { group } = context
  if (!exists(group) || (membership.isConvertible && mayGiveWay(group))) return null
  if (group.membership !== null || membership.classicMembers === undefined) return whyNotOfKind(group, membership.type)
  const { groupId, protocolType, protocol, generation } = group
  const members = [...group.members.values()]
  const problem = membership.classicMembers.inherit(stepOf(context, membership), {
    protocolType,
    protocol,
    generation,
    members,
  })
  return (
    problem &&
    `Group ${groupId} has members of the classic protocol, and cannot become a ${membership.type} group until they have all stopped: ${problem}.`
  )
}

/**
 * Removes the members from the classic state after the group has changed type. Their pending requests get
 * REBALANCE_IN_PROGRESS, so they rejoin the converted group.
 */
function handOverMembers(context: StepContext): void {
  const { group } = context
  for (const member of [...group.members.values()]) {
    failJoin(context, member, member.memberId, 'REBALANCE_IN_PROGRESS')
    finishSync(context, member, 'REBALANCE_IN_PROGRESS')
    removeMember(group, member)
  }
  group.state = 'Empty'
  group.joinTimer = null
  group.syncEndMs = null
  group.assigning = false
}

export function whyNotOfKind(group: Group, type: Membership['type']): string {
  return exists(group) ? `Group ${group.groupId} is not a ${type} group.` : `Group ${group.groupId} not found.`
}

/** JoinGroup for a non-classic group. It turns an empty consumer or streams group into a classic one. */
export function joinOtherKind(
  context: StepContext,
  former: Membership,
  asked: Extract<GroupEvent, { do: 'join' }>,
): void {
  const { group } = context
  if (former.hasMembers && former.classicMembers !== undefined) {
    const { memberId, instanceId, clientId, sessionTimeoutMs } = asked.join
    if (sessionTimeoutMs < group.settings.sessionMinMs || sessionTimeoutMs > group.settings.sessionMaxMs)
      refuseJoin(context, asked.request, memberId, 'INVALID_SESSION_TIMEOUT')
    else
      former.classicMembers.join(
        stepOf(context, former),
        asked.request,
        asked.join,
        `${instanceId ?? clientId}-${asked.uuid}`,
      )
    return
  }
  if (!mayGiveWay(group) || former.isWriting) {
    const error = mayGiveWay(group) ? 'COORDINATOR_NOT_AVAILABLE' : 'INCONSISTENT_GROUP_PROTOCOL'
    refuseJoin(context, asked.request, asked.join.memberId, error)
    return
  }
  const empty = { ...storedGroup(group), protocolType: former.protocolType, stateSinceMs: context.at.nowMs }
  join(context, asked.request, asked.join, asked.uuid)
  if (group.members.size === 0 && group.pending.size === 0) return
  group.membership = null
  // Store an empty classic generation. Otherwise, after a crash, the group would load as a simple (offsets-only) group,
  // and its offsets would expire by their commit time.
  write(context, [{ of: 'group', groupId: group.groupId, value: empty }], nothing)
  removeRecords(context, former)
}

export function leaveOtherKind(
  context: StepContext,
  membership: Membership,
  asked: Extract<GroupEvent, { do: 'leave' }>,
): void {
  if (membership.leave === undefined) leave(context, asked.request, asked.leave)
  else membership.leave(stepOf(context, membership), asked.leave, (step, left) => step.respond(asked.request, left))
}

/** Applies a non-classic group's record during a load. */
export function applyKindRecord(group: Group, record: KindRecord, type: string, create: () => Membership): void {
  if (group.membership?.type !== type) {
    if (record.value === null) return
    const membership = create()
    adopt(group, membership, membership.classicMembers !== undefined && Boolean(group.stored?.members.length))
  }
  invariant(group.membership !== null, 'the group is of the kind of the record')
  group.membership.apply(record)
  if (!group.membership.exists) group.membership = null
}

/**
 * Finishes the load of a non-classic group. If a classic generation is still stored, the conversion was interrupted,
 * and the classic group is restored.
 */
export function loadOtherKind(context: StepContext, membership: Membership): void {
  if (context.group.stored === null) {
    membership.loaded(stepOf(context, membership))
  } else {
    context.group.membership = null
    restore(context)
  }
}

function mayGiveWay({ membership, state }: Group): boolean {
  return membership === null ? state === 'Empty' : membership.isConvertible && !membership.hasMembers
}

function removeRecords(context: StepContext, former: Membership): void {
  const tombstones = former.tombstones()
  if (tombstones.length > 0) write(context, tombstones, nothing)
}

/**
 * Switches the group to the non-classic type of `membership`, and clears its classic state. With `isUnconfirmed`, the
 * stored classic generation is kept until its tombstone is durable.
 */
function adopt(group: Group, membership: Membership, isUnconfirmed: boolean): void {
  for (const memberId of group.pending.keys()) forgetPending(group, memberId)
  group.membership = membership
  if (!isUnconfirmed) group.stored = null
  group.protocolType = null
  group.protocol = null
  group.subscribed = null
  group.generation = 0
}

const nothing = { of: 'nothing' } as const
