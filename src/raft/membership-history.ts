/**
 * The history of memberships in the log. The latest one is in effect, whether or not it is committed. Truncating its
 * entry undoes it.
 */
import type { LogIndex } from '../base/ids.ts'
import { lastIndex } from './log.ts'
import { isSameMember, type Membership } from './membership.ts'
import { freshProgress } from './progress.ts'
import { membershipOf, type Raft } from './state.ts'

/** Records the membership in the entry at `index`, which takes effect at once. */
export function noteMembership(raft: Raft, index: LogIndex, membership: Membership): void {
  raft.memberships.push({ index, membership })
  if (raft.role === 'leader') reconcileFollowers(raft)
}

/**
 * Drops the memberships at or after `from` when the log is truncated. The oldest membership always stays: it is
 * committed, or is the initial one.
 */
export function forgetMemberships(raft: Raft, from: LogIndex): void {
  while (raft.memberships.length > 1 && raft.memberships.at(-1)!.index >= from) raft.memberships.pop()
}

/** Replaces the whole history with the membership of a snapshot. */
export function restartMemberships(raft: Raft, index: LogIndex, membership: Membership): void {
  raft.memberships.length = 0
  raft.memberships.push({ index, membership })
}

/** The membership in effect right after `index`. Memberships from before the last snapshot are not known. */
export function membershipAfter(raft: Raft, index: LogIndex): Membership {
  return raft.memberships.findLast(at => at.index <= index)!.membership
}

/** Drops the memberships that are no longer in effect at `index`, up to which the log has been compacted. */
export function compactMemberships(raft: Raft, index: LogIndex): void {
  while (raft.memberships.length > 1 && raft.memberships[1]!.index <= index) raft.memberships.shift()
}

/**
 * Makes the leader track the progress of exactly the other members. A node with a different disk id is a different
 * member, and starts with no known progress.
 */
export function reconcileFollowers(raft: Raft): void {
  const { followers } = raft.leading
  const others = membershipOf(raft).filter(seat => !isSameMember(seat, raft.self))
  for (const [nodeId, { member }] of followers) {
    if (!others.some(other => isSameMember(other, member))) followers.delete(nodeId)
  }
  for (const { nodeId, diskId } of others) {
    if (followers.has(nodeId)) continue
    followers.set(nodeId, freshProgress({ nodeId, diskId }, (lastIndex(raft.log) + 1) as LogIndex))
  }
}
