/**
 * JoinGroup. A new dynamic member is first given its member id, so that a client that loses the response and retries
 * does not become two members (KIP-394). A static member is identified by its instance id and replaces its previous
 * incarnation, without a rebalance if possible (KIP-345).
 */
import { unreachable } from '../../../base/invariant.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { JoinRequest } from '../model/requests.ts'
import type { RequestNumber } from './events.ts'
import {
  dismiss,
  forgetPending,
  hasSameProtocols,
  isSupported,
  memberError,
  memberOf,
  putMember,
  putPending,
  replaceMember,
  selectProtocol,
  storedGroup,
  topicsOf,
  updateMember,
  whyTooLarge,
} from './members.ts'
import { completeIfAllJoined, rebalance } from './rebalance.ts'
import type { AfterWrite, Group, Member } from './state.ts'
import {
  awaitJoin,
  emptyJoinAnswer,
  endSessionAt,
  membersForLeader,
  nameOf,
  refuseJoin,
  reportNews,
  respond,
  respondWithGeneration,
  type StepContext,
  takeJoin,
  touch,
  write,
} from './step-context.ts'

export function join(context: StepContext, request: RequestNumber, asked: JoinRequest, uuid: string): void {
  const { group } = context
  const { memberId } = asked
  const { sessionMinMs, sessionMaxMs } = group.settings
  const tooLarge = whyTooLarge(group, asked)
  if (asked.sessionTimeoutMs < sessionMinMs || asked.sessionTimeoutMs > sessionMaxMs) {
    refuseJoin(context, request, memberId, 'INVALID_SESSION_TIMEOUT')
  } else if (!hasRoomFor(group, memberId)) {
    turnAway(context, memberId)
    refuseJoin(context, request, '', 'GROUP_MAX_SIZE_REACHED')
  } else if (tooLarge !== null) {
    reportNews(context, { of: 'refused', what: 'member', why: tooLarge })
    refuseJoin(context, request, memberId, 'GROUP_MAX_SIZE_REACHED')
  } else if (!isSupported(group, asked)) {
    refuseJoin(context, request, memberId, 'INCONSISTENT_GROUP_PROTOCOL')
  } else if (memberId === '') {
    joinAsNew(context, request, asked, uuid)
  } else if (group.pending.has(memberId) && asked.instanceId === null) {
    addMember(context, request, asked, memberId)
  } else {
    joinAsKnown(context, request, asked)
  }
}

/**
 * Whether `group.max.size` lets the member join. During a rebalance only the members that have rejoined count. So if
 * the limit was lowered below the group's size, the members that rejoin last are dropped.
 */
function hasRoomFor(group: Group, memberId: string): boolean {
  const { membersMax } = group.settings
  const member = group.members.get(memberId)
  switch (group.state) {
    case 'Empty':
    case 'Dead':
      return true
    case 'PreparingRebalance':
      return (member !== undefined && member.joining !== null) || group.joiningCount < membersMax
    case 'CompletingRebalance':
    case 'Stable':
      return member !== undefined || group.members.size < membersMax
    default:
      return unreachable(group.state)
  }
}

function turnAway(context: StepContext, memberId: string): void {
  const { group } = context
  const member = group.members.get(memberId)
  if (member === undefined && !group.pending.has(memberId)) return
  if (member !== undefined) dismiss(context, member, 'group full')
  forgetPending(group, memberId)
  completeIfAllJoined(context)
}

function joinAsNew(context: StepContext, request: RequestNumber, asked: JoinRequest, uuid: string): void {
  const { instanceId } = asked
  const memberId = `${instanceId ?? asked.clientId}-${uuid}`
  if (instanceId !== null) {
    const former = context.group.members.get(context.group.statics.get(instanceId) ?? '')
    if (former === undefined) addMember(context, request, asked, memberId)
    else replaceStatic(context, request, asked, former, memberId)
  } else if (asked.requiresKnownMember) {
    expectMember(context, memberId, asked.sessionTimeoutMs)
    refuseJoin(context, request, memberId, 'MEMBER_ID_REQUIRED')
  } else {
    addMember(context, request, asked, memberId)
  }
}

/** Registers a pending member id, which stays valid for the member's session timeout. */
function expectMember(context: StepContext, memberId: string, sessionMs: number): void {
  const { group, at } = context
  makeRoomForId(group, memberId)
  const endMs = at.monotonicMs + sessionMs
  putPending(group, memberId, endMs)
  group.sessionsCheckMs = Math.min(group.sessionsCheckMs, endMs)
}

function makeRoomForId(group: Group, memberId: string): void {
  const { pendingMembersMax, pendingBytesMax } = group.settings
  for (const oldest of group.pending.keys()) {
    if (group.pending.size < pendingMembersMax && group.pendingBytes + memberId.length <= pendingBytesMax) return
    forgetPending(group, oldest)
  }
}

function addMember(context: StepContext, request: RequestNumber, asked: JoinRequest, memberId: string): void {
  const { group, at } = context
  const member = memberOf(asked, memberId)
  member.isNew = true
  if (group.state === 'PreparingRebalance' && group.stateBefore === 'Empty') group.newMemberCame = true
  putMember(group, member, asked.protocolType)
  reportNews(context, { of: 'joined', member: nameOf(member) })
  awaitJoin(context, member, request)
  // A new member cannot heartbeat while its JoinGroup is pending, so a separate timeout replaces its session timeout.
  // Some timeout is needed, because the client may have given up and joined again under another id.
  endSessionAt(group, member, at.monotonicMs + group.settings.newMemberJoinMaxMs)
  rebalance(context)
}

function joinAsKnown(context: StepContext, request: RequestNumber, asked: JoinRequest): void {
  const { group } = context
  const { memberId } = asked
  const error = memberError(group, asked)
  const member = group.members.get(memberId)
  if (error !== 'NONE' || member === undefined)
    refuseJoin(context, request, memberId, error === 'NONE' ? 'UNKNOWN_MEMBER_ID' : error)
  else if (isInGenerationAlready(group, member, asked)) respondWithGeneration(context, request, member)
  else joinAgain(context, request, asked, member)
}

/**
 * A member that rejoins with unchanged protocols has missed the response, and gets the current generation again. The
 * exception is a stable group's leader, whose join starts a rebalance: its assignment may depend on changes that no
 * member's metadata shows, such as a topic's partition count.
 */
function isInGenerationAlready(group: Group, member: Member, asked: JoinRequest): boolean {
  if (!hasSameProtocols(member, asked.protocols)) return false
  if (group.state === 'Stable') return group.leader !== member.memberId
  return group.state === 'CompletingRebalance'
}

function joinAgain(context: StepContext, request: RequestNumber, asked: JoinRequest, member: Member): void {
  updateMember(context.group, member, asked)
  awaitJoin(context, member, request)
  rebalance(context)
}

function replaceStatic(
  context: StepContext,
  request: RequestNumber,
  asked: JoinRequest,
  former: Member,
  memberId: string,
): void {
  const { group } = context
  const formerLeader = group.leader
  const member: Member = {
    ...memberOf(asked, memberId),
    clientId: former.clientId,
    clientHost: former.clientHost,
    assignment: former.assignment,
  }
  replaceMember(context, former, member)
  reportNews(context, { of: 'gone', member: nameOf(former), why: 'replaced', reason: null })
  reportNews(context, { of: 'joined', member: nameOf(member) })
  awaitJoin(context, member, request)
  if (group.state !== 'Stable' || group.protocol !== selectProtocol(group)) {
    rebalance(context)
    return
  }
  group.subscribed = topicsOf(group)
  write(context, [{ of: 'group', groupId: group.groupId, value: storedGroup(group) }], {
    of: 'staticMember',
    memberId,
    request,
    skipsAssignment: asked.supportsSkippingAssignment,
    former,
    formerLeader,
  })
}

/**
 * Responds to a static member's JoinGroup once its new member id is durable. If a rebalance began meanwhile, the member
 * counts as joined, and gets its response from that rebalance instead.
 */
export function staticMemberStored(context: StepContext, then: StaticMemberWrite): void {
  const { group } = context
  const member = group.members.get(then.memberId)
  if (!isStillHeld(group, then) || member === undefined) return
  takeJoin(context, member)
  touch(context, member)
  const isLeader = group.leader === then.memberId
  respond(context, then.request, {
    ...emptyJoinAnswer,
    generation: group.generation,
    protocolType: group.protocolType,
    protocol: group.protocol,
    memberId: then.memberId,
    // If the JoinGroup version has no `skipAssignment`, report the former leader id. A restarted leader then does not
    // see itself as leader, and does not compute a needless assignment (KIP-814).
    leader: (then.skipsAssignment ? group.leader : then.formerLeader) ?? '',
    skipAssignment: then.skipsAssignment && isLeader,
    members: then.skipsAssignment && isLeader ? membersForLeader(group) : [],
  })
}

/**
 * Called if a static member's new member id could not be written. The member reverts to its previous id, which is the
 * one in the log.
 */
export function staticMemberFailed(context: StepContext, then: StaticMemberWrite, error: KafkaErrorName) {
  const { group } = context
  const member = group.members.get(then.memberId)
  if (!isStillHeld(group, then) || member === undefined) return
  takeJoin(context, member)
  refuseJoin(context, then.request, '', error)
  replaceMember(context, member, then.former)
  group.subscribed = topicsOf(group)
  touch(context, then.former)
}

/**
 * Whether the static member's JoinGroup is still pending and the group is still stable. Any completed rebalance would
 * have responded to that request.
 */
function isStillHeld(group: Group, then: StaticMemberWrite): boolean {
  return group.state === 'Stable' && group.members.get(then.memberId)?.joining === then.request
}

type StaticMemberWrite = Extract<AfterWrite, { of: 'staticMember' }>
