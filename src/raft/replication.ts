/**
 * Log replication at the leader. It sends entries to all followers in parallel with its own write, collects the acks,
 * and commits entries that are durable on a majority.
 */
import type { LogIndex } from '../base/ids.ts'
import type { Proposal, Token } from './events.ts'
import { entriesBetween, entriesFrom, entryBytes, lastIndex, lastPossibleMatch, termAt } from './log.ts'
import {
  applyMembershipChange,
  encodeMembership,
  isVoter,
  type Membership,
  type MembershipChange,
  reachedByMajority,
} from './membership.ts'
import { noteMembership } from './membership-history.ts'
import type { AppendAck, AppendReject, HeartbeatAck } from './messages.ts'
import { acknowledged, appendSent, heartbeatAcknowledged, isPaused, type Progress, rejected } from './progress.ts'
import { admitReads, confirmRounds, hasCommittedInTerm } from './reads.ts'
import { becomeFollower } from './role.ts'
import { resendChunk, startTransfer } from './snapshot-sender.ts'
import { membershipOf, type Raft } from './state.ts'
import { appendEntry, refuse, type StepContext, send } from './step-context.ts'
import { entryTypes, type RaftEntry } from './storage.ts'
import { handOver } from './transfer.ts'

export function onPropose(context: StepContext, proposals: readonly Proposal[]) {
  for (const proposal of proposals) appendCommand(context, proposal)
  if (context.appended.length > 0) broadcastAppends(context)
}

function appendCommand(context: StepContext, { token, data }: Proposal) {
  const { raft } = context
  const { leading, settings } = raft
  if (raft.role !== 'leader') return refuse(context, token, 'notLeader')
  if (leading.transfer !== null) return refuse(context, token, 'transferring')
  if (leading.uncommittedBytes >= settings.uncommittedBytesMax) return refuse(context, token, 'overloaded')
  accept(context, token, appendAsLeader(context, entryTypes.command, data))
}

/**
 * Allows one membership change at a time, and only once the leader has committed an entry of its term. This ensures
 * that old and new majorities always share a voter.
 */
export function onChangeMembership(context: StepContext, token: Token, change: MembershipChange) {
  const { raft } = context
  if (raft.role !== 'leader') return refuse(context, token, 'notLeader')
  if (raft.leading.transfer !== null) return refuse(context, token, 'transferring')
  if (!hasCommittedInTerm(raft)) return refuse(context, token, 'notReady')
  if (raft.memberships.at(-1)!.index > raft.commit) return refuse(context, token, 'changePending')
  const membership = applyMembershipChange(membershipOf(raft), change)
  if (membership === null) return refuse(context, token, 'impossible')
  if (change.kind === 'promote' && !isCaughtUp(raft, change)) return refuse(context, token, 'notCaughtUp')
  noteMembership(raft, (lastIndex(raft.log) + 1) as LogIndex, membership)
  accept(context, token, appendAsLeader(context, entryTypes.membership, encodeMembership(membership)))
  broadcastAppends(context)
}

/**
 * A learner is promoted only if it has all committed entries. Otherwise it would stall the commits that need it as a
 * voter.
 */
function isCaughtUp(raft: Raft, { member }: MembershipChange): boolean {
  const progress = raft.leading.followers.get(member.nodeId)
  return progress !== undefined && progress.match >= raft.commit
}

function accept(context: StepContext, token: Token, index: LogIndex): void {
  context.raft.proposals.set(index, token)
  context.effects.push({ do: 'accepted', token, index, term: context.raft.term })
}

export function appendAsLeader(context: StepContext, type: RaftEntry['type'], data: Buffer): LogIndex {
  const { raft } = context
  const entry: RaftEntry = { term: raft.term, index: (lastIndex(raft.log) + 1) as LogIndex, type, data }
  appendEntry(context, entry)
  raft.leading.uncommittedBytes += entryBytes(entry)
  return entry.index
}

export function broadcastAppends(context: StepContext): void {
  for (const progress of context.raft.leading.followers.values()) sendAppends(context, progress)
}

/** Sends the entries that the follower lacks, as far as flow control allows. Returns whether anything was sent. */
function sendAppends(context: StepContext, progress: Progress): boolean {
  const { log, settings } = context.raft
  let isSent = false
  while (!isPaused(progress, settings) && progress.next <= lastIndex(log)) {
    if (progress.next <= log.beforeIndex) {
      startTransfer(context, progress)
      return true
    }
    sendAppend(context, progress, entriesFrom(log, progress.next, settings.appendBytesMax))
    isSent = true
  }
  return isSent
}

function sendAppend(context: StepContext, progress: Progress, entries: readonly RaftEntry[]): void {
  const { raft } = context
  const previousIndex = (progress.next - 1) as LogIndex
  const previousTerm = termAt(raft.log, previousIndex)!
  const { self: from, term, commit } = raft
  send(context, { type: 'append', from, to: progress.member, term, previousIndex, previousTerm, entries, commit })
  progress.toldCommit = commit
  let bytes = 0
  for (const entry of entries) bytes += entryBytes(entry)
  appendSent(progress, (previousIndex + entries.length) as LogIndex, entries.length, bytes, raft.leading.round)
}

/**
 * Sends pending entries, or else an empty append with the new commit index. A follower at its in-flight limit learns
 * the commit index with a later append.
 */
function tellCommit(context: StepContext, progress: Progress): void {
  if (sendAppends(context, progress) || isPaused(progress, context.raft.settings)) return
  if (progress.toldCommit < context.raft.commit) sendEmptyAppend(context, progress)
}

/** Sends pending entries, or else an empty append that checks whether the follower has the earlier ones. */
function sendOrAsk(context: StepContext, progress: Progress): void {
  if (!sendAppends(context, progress)) sendEmptyAppend(context, progress)
}

/**
 * An empty append carries the commit index and checks whether the follower has the entries sent so far. It does not
 * count towards the in-flight window.
 */
function sendEmptyAppend(context: StepContext, progress: Progress): void {
  if (progress.state === 'snapshot' || (progress.state === 'probe' && progress.isProbeSent)) return
  // The appends in flight may have been lost, and their entries compacted since. An append cannot refer to a compacted
  // previous entry, so send a snapshot.
  if (progress.next <= context.raft.log.beforeIndex) startTransfer(context, progress)
  else sendAppend(context, progress, [])
}

export function onAppendAck(context: StepContext, progress: Progress, { index }: AppendAck): void {
  const { raft } = context
  if (index > lastIndex(raft.log)) return
  const isNew = acknowledged(progress, index)
  const isCommitted = isNew && advanceCommit(context)
  if (raft.role !== 'leader') return
  if (!isCommitted) tellCommit(context, progress)
  if (isNew && raft.leading.transfer?.to === progress.member.nodeId) handOver(context)
}

export function onAppendReject(context: StepContext, progress: Progress, message: AppendReject): void {
  const { log } = context.raft
  const { previousIndex, hintIndex, hintTerm } = message
  if (previousIndex > lastIndex(log)) return
  const agreed = lastPossibleMatch(log, hintIndex, hintTerm)
  if (rejected(progress, previousIndex, agreed, context.raft.leading.round)) sendOrAsk(context, progress)
}

export function onHeartbeatAck(context: StepContext, progress: Progress, { round }: HeartbeatAck): void {
  const { raft } = context
  if (round > raft.leading.round) return
  heartbeatAcknowledged(progress, round)
  if (progress.state === 'snapshot') resendChunk(context, progress, round)
  else if (progress.match < lastIndex(raft.log)) sendOrAsk(context, progress)
  confirmRounds(context)
}

/**
 * Commits the entries that are durable on a majority of the voters. The leader's own entries also count only once they
 * are durable.
 *
 * Only an entry of the leader's own term is committed by counting replicas. An older entry could be on a majority and
 * still be overwritten by a leader that lacks it. It is committed together with the first later entry of the current
 * term.
 */
export function advanceCommit(context: StepContext): boolean {
  const { raft } = context
  if (raft.role !== 'leader') return false
  const reached = reachedByMajority(membershipOf(raft), ({ nodeId }) => durableAt(raft, nodeId)) as LogIndex
  if (reached <= raft.commit || termAt(raft.log, reached) !== raft.term) return false
  for (const entry of entriesBetween(raft.log, raft.commit, reached)) raft.leading.uncommittedBytes -= entryBytes(entry)
  raft.commit = reached
  for (const progress of raft.leading.followers.values()) tellCommit(context, progress)
  admitReads(context)
  stepDownWhenRemoved(context)
  return true
}

function durableAt(raft: Raft, nodeId: Membership[number]['nodeId']): number {
  return nodeId === raft.self.nodeId ? raft.log.durable : (raft.leading.followers.get(nodeId)?.match ?? 0)
}

/**
 * A leader that removes itself keeps leading, without counting itself, until the removal is committed. Then it steps
 * down.
 */
function stepDownWhenRemoved(context: StepContext): void {
  const { raft } = context
  if (isVoter(membershipOf(raft), raft.self) || raft.memberships.at(-1)!.index > raft.commit) return
  becomeFollower(context, raft.term, null)
}
