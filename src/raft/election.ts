/**
 * Leader election with pre-vote. When its election timer expires, a member asks whether the others would vote for it.
 * Only then does it raise its term and request real votes.
 *
 * A member that cannot win causes no disruption. A pre-vote changes no state at the receiver, and members in contact
 * with a leader do not even respond. So a partitioned or removed member cannot depose a leader that the others can
 * reach.
 *
 * An election that needs damaged voters (`damage.ts`) may lose committed entries, so learners have a say in it. One
 * with a more complete log refuses the pre-vote and campaigns itself. It steps down once its log is committed.
 */
import type { Term } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { agrees, answerOf, isDamaged, isUnanimousOnly, ownVote } from './damage.ts'
import { entriesBetween, entryBytes, isUpToDate, lastIndex, lastTerm } from './log.ts'
import { isSameMember, isVoter, type Member, type MemberWithRole, membershipEntryOf, tally } from './membership.ts'
import { reconcileFollowers } from './membership-history.ts'
import type { PreVote, PreVoteReply, Vote, VoteReply } from './messages.ts'
import { choosesBackup, compareBackups, noteNoNewer, waitsForBackups } from './newest-backup.ts'
import { appendAsLeader, broadcastAppends } from './replication.ts'
import { becomeFollower, hearsLeader, resetElectionTimer } from './role.ts'
import { membershipOf, type Raft } from './state.ts'
import { type StepContext, send, sendAfterTerm } from './step-context.ts'
import { entryTypes } from './storage.ts'

const nothing = Buffer.alloc(0)

/** For how many election timeouts an election that needs damaged voters waits for a silent learner. */
const learnerWaitsMax = 10

/**
 * Only voters campaign. A new node, a learner and a removed member wait for a leader to contact them. The exception is a
 * learner that was restored from a backup (`newest-backup.ts`).
 *
 * A voter whose removal may not be committed yet also campaigns, without counting its own vote. If only its log has the
 * removal entry, no other member may be able to win, so this voter must become leader and replicate the entry.
 */
export function mayCampaign(raft: Raft): boolean {
  const { index, membership } = raft.memberships.at(-1)!
  if (isVoter(membership, raft.self)) return true
  if (choosesBackup(raft) && membershipEntryOf(membership, raft.self) !== null) return true
  const before = raft.memberships.at(-2)
  return index > raft.commit && before !== undefined && isVoter(before.membership, raft.self)
}

export function onElectionTimeout(context: StepContext): void {
  const { raft } = context
  const isRefused = [...raft.votes.values()].includes(false)
  const lacksOnlyLearners = raft.role === 'preCandidate' && isUnanimousOnly(raft) && !isRefused
  raft.learnerWaits = lacksOnlyLearners ? raft.learnerWaits + 1 : 0
  if (raft.learnerWaits >= learnerWaitsMax) campaign(context, false)
  else if (lacksOnlyLearners) startPreVote(context)
  else preCampaign(context)
}

/** Starts a pre-vote, which tests whether this member could win an election. */
export function preCampaign(context: StepContext): void {
  const { raft } = context
  resetElectionTimer(raft)
  // Forget the leader after the election timeout, even on a member that may not campaign.
  becomeFollower(context, raft.term, null)
  if (mayCampaign(raft)) startPreVote(context)
}

function startPreVote(context: StepContext): void {
  const { raft } = context
  resetElectionTimer(raft)
  becomeFollower(context, raft.term, null)
  raft.role = 'preCandidate'
  raft.votes.set(raft.self.nodeId, ownVote(raft))
  askForPreVotes(context, 'voter')
  if (isDamaged(raft) || choosesBackup(raft)) askForPreVotes(context, 'learner')
  countPreVotes(context)
}

function askForPreVotes(context: StepContext, role: MemberWithRole['role']): void {
  const { raft } = context
  const term = (raft.term + 1) as Term
  const position = { lastIndex: lastIndex(raft.log), lastTerm: lastTerm(raft.log) }
  const flags = {
    ...(isDamaged(raft) && { isDamaged: true as const }),
    ...(choosesBackup(raft) && { choosesBackup: true as const }),
  }
  const request = { from: raft.self, term, ...position, ...flags }
  for (const to of othersOf(raft, role)) send(context, { type: 'preVote', to, ...request })
}

export function onPreVote(context: StepContext, message: PreVote): void {
  const { raft } = context
  if (hearsLeader(raft)) return
  compareBackups(raft, message)
  const isBehind = !isUpToDate(raft.log, message.lastIndex, message.lastTerm)
  const answer = answerOf(raft, message.term > raft.term && !isBehind)
  const term = answer.isGranted ? message.term : raft.term
  sendAfterTerm(context, { type: 'preVoteReply', from: raft.self, to: message.from, term, ...answer })
  if (message.isDamaged && isBehind && raft.role === 'follower' && !mayCampaign(raft)) startPreVote(context)
}

export function onPreVoteReply(context: StepContext, { from, term, isGranted, isConditional }: PreVoteReply): void {
  const { raft } = context
  const isOfVoter = isVoter(membershipOf(raft), from)
  // Only a granted pre-vote names the request's term. A damaged member or a learner may be in any earlier one.
  const isCurrent = isGranted ? term === raft.term + 1 : term === raft.term || isConditional || !isOfVoter
  if (raft.role !== 'preCandidate' || !isCurrent) return
  raft.votes.set(from.nodeId, isConditional ? 'conditional' : isGranted)
  if (isGranted) noteNoNewer(raft, from.nodeId)
  if (isOfVoter && isUnanimousOnly(raft) && !isDamaged(raft)) askForPreVotes(context, 'learner')
  countPreVotes(context)
}

function countPreVotes(context: StepContext): void {
  const { raft } = context
  const outcome = tally(membershipOf(raft), raft.votes)
  if (outcome === 'won' && mayCampaign(raft) && !waitsForBackups(raft)) campaign(context, false)
  else if (isUnanimousOnly(raft) && membershipOf(raft).every(seat => agrees(raft, seat))) campaign(context, false)
  else if (outcome === 'lost') becomeFollower(context, raft.term, null)
}

/**
 * Raises the term and requests votes. The requests are sent, and the member's own vote counts, only once that vote is
 * durable.
 */
export function campaign(context: StepContext, isTransfer: boolean): void {
  const { raft } = context
  invariant(mayCampaign(raft) || isUnanimousOnly(raft), 'only a voter campaigns, unless the voters are damaged')
  raft.learnerWaits = 0
  becomeFollower(context, (raft.term + 1) as Term, null)
  resetElectionTimer(raft)
  raft.role = 'candidate'
  voteFor(raft, raft.self)
  const { self, term } = raft
  const position = { lastIndex: lastIndex(raft.log), lastTerm: lastTerm(raft.log) }
  for (const to of othersOf(raft, 'voter'))
    sendAfterTerm(context, { type: 'vote', from: self, to, term, ...position, isTransfer })
}

export function onVote(context: StepContext, message: Vote): void {
  const { raft } = context
  if (message.term > raft.term) {
    if (hearsLeader(raft) && !message.isTransfer) return
    becomeFollower(context, message.term, null)
  }
  const isGranted =
    message.term === raft.term &&
    isVoteFreeFor(raft, message.from) &&
    isUpToDate(raft.log, message.lastIndex, message.lastTerm)
  if (isGranted) {
    voteFor(raft, message.from)
    resetElectionTimer(raft)
  }
  const answer = answerOf(raft, isGranted)
  sendAfterTerm(context, { type: 'voteReply', from: raft.self, to: message.from, term: raft.term, ...answer })
}

/**
 * Whether this member can still vote for the candidate. A member casts one vote per term, for one node id and disk id.
 * It does not check that it is a voter; the candidate does, because the candidate may know a newer membership.
 */
function isVoteFreeFor(raft: Raft, candidate: Member): boolean {
  if (raft.votedFor === null) return raft.leader === null
  return raft.votedFor === candidate.nodeId && raft.votedDisk === candidate.diskId
}

function voteFor(raft: Raft, { nodeId, diskId }: Member): void {
  raft.votedFor = nodeId
  raft.votedDisk = diskId
}

export function onVoteReply(context: StepContext, { from, isGranted, isConditional }: VoteReply): void {
  if (context.raft.role !== 'candidate') return
  context.raft.votes.set(from.nodeId, isConditional ? 'conditional' : isGranted)
  countVotes(context)
}

/** Called when writes become durable. A candidate counts its own vote only once that vote is durable. */
export function countOwnVote(context: StepContext): void {
  const { raft } = context
  if (raft.role !== 'candidate' || raft.writes.durable < raft.writes.hardStateWrite) return
  raft.votes.set(raft.self.nodeId, ownVote(raft))
  countVotes(context)
}

function countVotes(context: StepContext): void {
  const outcome = tally(membershipOf(context.raft), context.raft.votes)
  if (outcome === 'won' || isUnanimousOnly(context.raft)) becomeLeader(context)
  if (outcome === 'lost') becomeFollower(context, context.raft.term, null)
}

/**
 * The new leader appends a no-op, whose commit also commits the older entries. A leader can advance the commit index
 * only through an entry of its own term.
 */
function becomeLeader(context: StepContext): void {
  const { raft } = context
  const { leading, log } = raft
  invariant(raft.role === 'candidate', 'only a candidate comes to lead')
  raft.role = 'leader'
  raft.leader = raft.self
  raft.votes.clear()
  raft.incoming = null
  raft.expected = null
  raft.electionElapsed = 0
  leading.roundConfirmed = leading.round
  reconcileFollowers(raft)
  for (const entry of entriesBetween(log, raft.commit, lastIndex(log))) leading.uncommittedBytes += entryBytes(entry)
  appendAsLeader(context, entryTypes.noop, nothing)
  broadcastAppends(context)
}

function othersOf(raft: Raft, role: MemberWithRole['role']): Member[] {
  const others = membershipOf(raft).filter(seat => seat.role === role && !isSameMember(seat, raft.self))
  return others.map(({ nodeId, diskId }) => ({ nodeId, diskId }))
}
