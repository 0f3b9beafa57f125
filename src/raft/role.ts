/** Transitions to the follower role. The transitions to candidate and leader are in `election.ts`. */
import type { Term } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { Member } from './membership.ts'
import type { Raft } from './state.ts'
import { refuseRead, type StepContext } from './step-context.ts'

/** Becomes a follower in `term`. `leader` is null if it is not known yet. A newer term clears the vote. */
export function becomeFollower(context: StepContext, term: Term, leader: Member | null): void {
  const { raft } = context
  invariant(term >= raft.term, 'a term never goes back')
  if (term > raft.term) {
    raft.term = term
    raft.votedFor = null
    raft.votedDisk = null
    raft.expected = null
  }
  const wasLeader = raft.role === 'leader'
  raft.role = 'follower'
  raft.leader = leader
  raft.votes.clear()
  if (wasLeader) stopLeading(context)
}

/**
 * Refuses the pending reads and clears the leader's state. Accepted proposals keep waiting, because they may still be
 * committed.
 */
function stopLeading(context: StepContext): void {
  const { raft } = context
  const { leading } = raft
  resetElectionTimer(raft)
  for (const { token } of leading.reads) refuseRead(context, token, 'notLeader')
  leading.reads.length = 0
  leading.followers.clear()
  leading.transfer = null
  leading.heartbeatElapsed = 0
  leading.uncommittedBytes = 0
}

/** Restarts the election timer with the latest random timeout. */
export function resetElectionTimer(raft: Raft): void {
  raft.electionElapsed = 0
  raft.electionTimeout = raft.electionDraw
}

/**
 * Whether a leader was heard within the minimum election timeout, so that no election should start. True for the leader
 * itself while it has a quorum.
 */
export function hearsLeader(raft: Raft): boolean {
  return raft.leader !== null && raft.electionElapsed < raft.electionTicksMin
}
