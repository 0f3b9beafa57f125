/**
 * A classic group's members and the protocols that they support. The counts of pending joins and of each protocol's
 * supporters are updated as members join, change and leave, so that the cost of a join does not grow with the number of
 * members.
 */
import { invariant } from '../../../base/invariant.ts'
import { ownCopy } from '../../../base/own-copy.ts'
import type { MemberRemovalReason } from '../../../engine/api/events.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { StoredGroup } from '../model/group-record.ts'
import type { GroupProtocol, JoinRequest } from '../model/requests.ts'
import { consumerProtocol } from './expiry.ts'
import { metadataOf } from './queries.ts'
import type { Group, Member } from './state.ts'
import { failJoin, finishSync, nameOf, reportNews, type StepContext } from './step-context.ts'
import { subscribedTopics } from './subscription.ts'

export const noAssignment = Buffer.alloc(0)

/** Copies the protocol metadata, because the request's buffers are views into a socket chunk. */
export function memberOf(join: JoinRequest, memberId: string): Member {
  return {
    memberId,
    instanceId: join.instanceId,
    clientId: join.clientId,
    clientHost: join.clientHost,
    sessionMs: join.sessionTimeoutMs,
    rebalanceMs: join.rebalanceTimeoutMs,
    protocols: ownProtocols(join.protocols),
    assignment: noAssignment,
    isNew: false,
    joining: null,
    syncing: null,
    sessionEndMs: Number.POSITIVE_INFINITY,
  }
}

function ownProtocols(protocols: readonly GroupProtocol[]): GroupProtocol[] {
  const byName = new Map<string, GroupProtocol>()
  for (const { name, metadata } of protocols)
    if (!byName.has(name)) byName.set(name, { name, metadata: ownCopy(metadata) })
  return [...byName.values()]
}

/** Adds a member, which must not have pending requests yet. */
export function putMember(group: Group, member: Member, protocolType: string): void {
  invariant(!group.members.has(member.memberId), 'a member is put into its group once')
  invariant(member.joining === null && member.syncing === null, 'nothing of it waits yet')
  if (group.members.size === 0) group.protocolType = protocolType
  invariant(group.protocolType === protocolType, 'members of a group are of one protocol type')
  group.members.set(member.memberId, member)
  if (member.instanceId !== null) group.statics.set(member.instanceId, member.memberId)
  group.leader ??= member.memberId
  forgetPending(group, member.memberId)
  count(group, member, 1)
}

/** Removes a member, and fails its pending JoinGroup and SyncGroup with UNKNOWN_MEMBER_ID. */
export function dismiss(
  context: StepContext,
  member: Member,
  why: MemberRemovalReason,
  reason: string | null = null,
): void {
  reportNews(context, { of: 'gone', member: nameOf(member), why, reason })
  failJoin(context, member, '', 'UNKNOWN_MEMBER_ID')
  finishSync(context, member, 'UNKNOWN_MEMBER_ID')
  removeMember(context.group, member)
}

export function removeMember(group: Group, member: Member): void {
  const { memberId, instanceId } = member
  invariant(group.members.get(memberId) === member, 'who is removed is a member')
  group.members.delete(memberId)
  group.unsynced.delete(memberId)
  count(group, member, -1)
  if (instanceId !== null) group.statics.delete(instanceId)
  if (group.leader === memberId) group.leader = group.members.keys().next().value ?? null
}

/**
 * Replaces a static member with its new incarnation, which has a new member id. The new member inherits the group
 * leadership, and must send SyncGroup if the former had yet to. The former member's pending requests get
 * FENCED_INSTANCE_ID: if two clients use one instance id, the newer one wins.
 */
export function replaceMember(context: StepContext, former: Member, member: Member): void {
  const { group } = context
  const wasLeader = group.leader === former.memberId
  const wasUnsynced = group.unsynced.has(former.memberId)
  failJoin(context, former, former.memberId, 'FENCED_INSTANCE_ID')
  finishSync(context, former, 'FENCED_INSTANCE_ID')
  removeMember(group, former)
  putMember(group, member, group.protocolType ?? '')
  if (wasLeader) group.leader = member.memberId
  if (wasUnsynced) group.unsynced.add(member.memberId)
}

/** Updates a rejoining member's protocols and timeouts. */
export function updateMember(group: Group, member: Member, join: JoinRequest): void {
  count(group, member, -1)
  member.protocols = ownProtocols(join.protocols)
  member.sessionMs = join.sessionTimeoutMs
  member.rebalanceMs = join.rebalanceTimeoutMs
  count(group, member, 1)
}

export function assignTo(group: Group, member: Member, assignment: Buffer): void {
  group.memberBytes += assignment.length - member.assignment.length
  member.assignment = assignment
}

/** Registers a pending member id that is valid until `endMs`. */
export function putPending(group: Group, memberId: string, endMs: number): void {
  invariant(!group.pending.has(memberId), 'an id is given out once')
  group.pendingBytes += memberId.length
  group.pending.set(memberId, endMs)
}

/** Removes a pending member id. Returns false if it was not pending. */
export function forgetPending(group: Group, memberId: string): boolean {
  const wasThere = group.pending.delete(memberId)
  if (wasThere) group.pendingBytes -= memberId.length
  return wasThere
}

/** The size limit that the JoinGroup's ids and protocol metadata exceed, or null. */
export function whyTooLarge(group: Group, join: JoinRequest): string | null {
  const bytes = bytesOf(join)
  const formerId = join.memberId === '' ? group.statics.get(join.instanceId ?? '') : join.memberId
  const former = group.members.get(formerId ?? '')
  const freed = former === undefined ? 0 : bytesOf(former)
  return exceededLimit(group, bytes, group.memberBytes - freed + bytes)
}

/** Names the limit, for the log, if a member or its whole group would be too large. */
export function exceededLimit({ settings }: Group, memberBytes: number, groupBytes: number): string | null {
  const check = (what: string, bytes: number, bytesMax: number) =>
    bytes > bytesMax ? `${what} would take ${bytes} bytes, and the limit is ${bytesMax}` : null
  return (
    check('one member', memberBytes, settings.memberBytesMax) ??
    check("the group's subscriptions and assignments", groupBytes, settings.groupBytesMax)
  )
}

/** The size of a member's ids and protocol metadata, without its assignment. */
function bytesOf(member: Pick<Member, 'memberId' | 'instanceId' | 'clientId' | 'clientHost' | 'protocols'>): number {
  const { memberId, instanceId, clientId, clientHost } = member
  const names = memberId.length + (instanceId?.length ?? 0) + clientId.length + clientHost.length
  return member.protocols.reduce((sum, { name, metadata }) => sum + name.length + metadata.length, names)
}

function count(group: Group, member: Member, by: 1 | -1): void {
  group.memberBytes += by * (bytesOf(member) + member.assignment.length)
  for (const { name } of member.protocols) {
    const supporters = (group.supporters.get(name) ?? 0) + by
    if (supporters === 0) group.supporters.delete(name)
    else group.supporters.set(name, supporters)
  }
}

/** Validates a request's member id. It must belong to a member, and a given instance id must map to that member id. */
export function memberError(
  group: Group,
  { memberId, instanceId }: { readonly memberId: string; readonly instanceId: string | null },
): KafkaErrorName {
  if (instanceId !== null) {
    const holder = group.statics.get(instanceId)
    if (holder === undefined) return 'UNKNOWN_MEMBER_ID'
    if (holder !== memberId) return 'FENCED_INSTANCE_ID'
  }
  return group.members.has(memberId) ? 'NONE' : 'UNKNOWN_MEMBER_ID'
}

/**
 * Whether the joining member's protocols are compatible with the group. In a non-empty group, one of them must be
 * supported by all members.
 */
export function isSupported(group: Group, join: JoinRequest): boolean {
  if (group.state === 'Empty') return join.protocolType !== '' && join.protocols.length > 0
  return (
    group.protocolType === join.protocolType &&
    join.protocols.some(({ name }) => (group.supporters.get(name) ?? 0) === group.members.size)
  )
}

/** Whether the protocols and their metadata equal those that the member sent before. */
export function hasSameProtocols(member: Member, protocols: readonly GroupProtocol[]): boolean {
  return (
    member.protocols.length === protocols.length &&
    member.protocols.every((own, i) => {
      const other = protocols[i]!
      return own.name === other.name && Buffer.compare(own.metadata, other.metadata) === 0
    })
  )
}

/**
 * Each member votes for the first of its protocols that all members support. The protocol with the most votes wins, and
 * a tie goes to the one voted for first.
 */
export function selectProtocol(group: Group): string {
  const votes = new Map<string, number>()
  for (const member of group.members.values()) {
    const choice = member.protocols.find(({ name }) => group.supporters.get(name) === group.members.size)
    invariant(choice !== undefined, 'who joins can do something that all can do')
    votes.set(choice.name, (votes.get(choice.name) ?? 0) + 1)
  }
  const [winner] = [...votes].reduce((best, next) => (next[1] > best[1] ? next : best))
  return winner
}

/** The topics that the members subscribe to under the group's protocol. Null if that cannot be determined. */
export function topicsOf(group: Group): Set<string> | null {
  if (group.protocolType !== consumerProtocol) return null
  const { protocol } = group
  return subscribedTopics(Array.from(group.members.values(), member => metadataOf(member, protocol)))
}

/** The largest rebalance timeout of any member. */
export function rebalanceTimeoutMs(group: Group): number {
  let longest = 0
  for (const { rebalanceMs } of group.members.values()) longest = Math.max(longest, rebalanceMs)
  return longest
}

export function allJoined(group: Group): boolean {
  return group.joiningCount === group.members.size && group.pending.size === 0
}

/** The group's record for the log, with the assignments that `assignmentOf` returns. */
export function storedGroup(
  group: Group,
  assignmentOf: (member: Member) => Buffer = member => member.assignment,
): StoredGroup {
  return {
    protocolType: group.protocolType ?? '',
    generation: group.generation,
    protocol: group.protocol,
    leader: group.leader,
    stateSinceMs: group.stateSinceMs,
    members: Array.from(group.members.values(), member => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      rebalanceTimeoutMs: member.rebalanceMs,
      sessionTimeoutMs: member.sessionMs,
      subscription: metadataOf(member, group.protocol),
      assignment: assignmentOf(member),
    })),
  }
}
