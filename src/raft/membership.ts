/**
 * The membership of the Raft group. It changes one member at a time, so any majority of the old members shares a voter
 * with any majority of the new ones. A change takes effect when it is appended to the log, before it commits, and is
 * undone if its entry is truncated.
 *
 * A member is identified by node id and disk id. A node that lost its disk has forgotten its votes and acks. With a new
 * disk it is therefore a different member, outside the group until it is added.
 */
import type { DiskId, NodeId } from '../base/ids.ts'
import { array, int8, int32, message, string, struct } from '../wire/messages/schema.ts'
import { decodeRecord, encodeRecord, onDisk } from '../wire/on-disk.ts'
import { ProtocolError } from '../wire/protocol-error.ts'

export interface Member {
  readonly nodeId: NodeId
  readonly diskId: DiskId
}

/**
 * A member and its role. A learner receives the log but does not count towards any majority. It can become a voter once
 * it has caught up.
 */
export interface MemberWithRole extends Member {
  readonly role: 'voter' | 'learner'
}

/** Sorted by node id, with each node at most once. */
export type Membership = readonly MemberWithRole[]

export type MembershipChange =
  | { readonly kind: 'addLearner'; readonly member: Member }
  | { readonly kind: 'promote'; readonly member: Member }
  | { readonly kind: 'demote'; readonly member: Member }
  | { readonly kind: 'remove'; readonly member: Member }

export function isSameMember(a: Member, b: Member): boolean {
  return a.nodeId === b.nodeId && a.diskId === b.diskId
}

/** Returns the member's entry in the membership, or null if none has both its node id and its disk id. */
export function membershipEntryOf(membership: Membership, member: Member): MemberWithRole | null {
  return membership.find(seat => isSameMember(seat, member)) ?? null
}

export function isVoter(membership: Membership, member: Member): boolean {
  return membershipEntryOf(membership, member)?.role === 'voter'
}

export const votersOf = (membership: Membership): Membership => membership.filter(({ role }) => role === 'voter')

/** The number of voters that form a majority. */
export function majorityOf(membership: Membership): number {
  let voters = 0
  for (const seat of membership) if (seat.role === 'voter') voters++
  return Math.floor(voters / 2) + 1
}

/**
 * The highest value that a majority of the voters has reached, or 0 if there are no voters. The leader uses it to
 * compute the commit index from match indexes, and the latest heartbeat round that a quorum has acknowledged.
 */
export function reachedByMajority(membership: Membership, reachedBy: (voter: MemberWithRole) => number): number {
  const reached: number[] = []
  for (const seat of membership) if (seat.role === 'voter') reached.push(reachedBy(seat))
  if (reached.length === 0) return 0
  reached.sort((a, b) => b - a)
  return reached[majorityOf(membership) - 1]!
}

/** The outcome of an election, given the votes so far. A conditional vote (`damage.ts`) counts for neither side. */
export function tally(
  membership: Membership,
  votes: ReadonlyMap<NodeId, boolean | 'conditional'>,
): 'won' | 'lost' | 'open' {
  let granted = 0
  let refused = 0
  let voters = 0
  for (const { role, nodeId } of membership) {
    if (role !== 'voter') continue
    voters++
    const vote = votes.get(nodeId)
    if (vote === true) granted++
    if (vote === false) refused++
  }
  const majority = majorityOf(membership)
  if (granted >= majority) return 'won'
  return refused > voters - majority ? 'lost' : 'open'
}

/** Returns the membership after a change, or null if the change is invalid. */
export function applyMembershipChange(membership: Membership, { kind, member }: MembershipChange): Membership | null {
  const seat = membershipEntryOf(membership, member)
  switch (kind) {
    case 'addLearner': {
      if (membership.some(other => other.nodeId === member.nodeId)) return null
      const learner: MemberWithRole = { nodeId: member.nodeId, diskId: member.diskId, role: 'learner' }
      return [...membership, learner].sort((a, b) => a.nodeId - b.nodeId)
    }
    case 'promote':
      if (seat?.role !== 'learner') return null
      return membership.map(other => (other === seat ? { ...seat, role: 'voter' } : other))
    case 'demote': {
      if (seat?.role !== 'voter' || majorityOf(membership) === 1) return null
      return membership.map(other => (other === seat ? { ...seat, role: 'learner' } : other))
    }
    case 'remove': {
      const left = membership.filter(other => other !== seat)
      return seat !== null && left.some(other => other.role === 'voter') ? left : null
    }
  }
}

const membershipSchema = message({
  name: 'RaftMembership',
  ...onDisk,
  versions: [0, 0],
  /** `role` is 0 for a learner and 1 for a voter. */
  body: { seats: array(struct({ nodeId: int32, diskId: string, role: int8 })) },
})

export function encodeMembership(membership: Membership): Buffer {
  const seats = membership.map(({ nodeId, diskId, role }) => ({ nodeId, diskId, role: role === 'voter' ? 1 : 0 }))
  return encodeRecord(membershipSchema, { seats })
}

/** Throws `ProtocolError` for malformed input. */
export function decodeMembership(body: Buffer): Membership {
  const { seats } = decodeRecord(membershipSchema, body)
  const membership = seats.map(({ nodeId, diskId, role }): MemberWithRole => {
    if (role !== 0 && role !== 1) throw new ProtocolError('a member is a learner or a voter')
    return { nodeId: nodeId as NodeId, diskId: diskId as DiskId, role: role === 1 ? 'voter' : 'learner' }
  })
  if (!isOrdered(membership)) throw new ProtocolError('members are ordered by node, each node once')
  return membership
}

/** Whether the membership is sorted by node id, without duplicates. */
export function isOrdered(membership: Membership): boolean {
  return membership.every((seat, i) => i === 0 || membership[i - 1]!.nodeId < seat.nodeId)
}
