/**
 * The rules for a member whose disk has lost some of its newest writes to corruption
 * (decision 150).
 *
 * It may have forgotten a vote, so it skips every term that it may have been in. That also deposes a leader that still
 * counts on what it had acknowledged.
 *
 * It may have forgotten committed entries, so its log says too little about a candidate's. Its vote is then
 * conditional: it counts only if every voter grants one, which makes the winner's log the most complete that is left.
 * That ends with the first entry of a later term, because its leader had every entry that was committed before.
 */
import type { Term } from '../base/ids.ts'
import type { Damage } from './events.ts'
import { lastTerm } from './log.ts'
import { type Member, tally, votersOf } from './membership.ts'
import { membershipOf, type Raft } from './state.ts'
import type { HardState } from './storage.ts'

/** The term and vote with which a member starts. */
export function skipForgottenTerms(hardState: HardState, damage: Damage | undefined): HardState {
  if (damage === undefined || hardState.term > damage.votesThrough) return hardState
  return { term: (damage.votesThrough + 1) as Term, votedFor: null }
}

/** Whether this member may lack entries that it has acknowledged. */
export const isDamaged = (raft: Raft): boolean => lastTerm(raft.log) <= raft.damagedThrough

/** How a vote that this member grants counts. */
export const ownVote = (raft: Raft) => (isDamaged(raft) ? 'conditional' : true)

/** The fields of a response to a candidate. */
export function answerOf(raft: Raft, isWilling: boolean): { isGranted: boolean; isConditional?: true } {
  return isWilling && isDamaged(raft) ? { isGranted: false, isConditional: true } : { isGranted: isWilling }
}

/** Whether the voters who are not damaged are too few to elect this member, but every voter agrees. */
export function isUnanimousOnly(raft: Raft): boolean {
  const membership = membershipOf(raft)
  const voters = votersOf(membership)
  return tally(membership, raft.votes) !== 'won' && voters.length > 0 && voters.every(seat => agrees(raft, seat))
}

export const agrees = ({ votes }: Raft, { nodeId }: Member): boolean => (votes.get(nodeId) ?? false) !== false
