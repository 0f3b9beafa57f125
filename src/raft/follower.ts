/**
 * Log replication at the follower. It appends the leader's entries, truncates entries that the leader does not have,
 * and acknowledges entries once they are durable.
 */
import type { LogIndex } from '../base/ids.ts'
import { onLeadersChecksum } from './divergence.ts'
import { hasEntry, lastIndex, lastPossibleMatch, termAt } from './log.ts'
import { decodeMembership, isSameMember } from './membership.ts'
import { forgetMemberships, noteMembership } from './membership-history.ts'
import type { Append, Heartbeat, SnapshotChunk, TimeoutNow } from './messages.ts'
import { becomeFollower, resetElectionTimer } from './role.ts'
import type { Raft } from './state.ts'
import { appendEntry, type StepContext, sendAfterLog, sendAfterTerm, truncateLog } from './step-context.ts'
import { entryTypes, type RaftEntry } from './storage.ts'

/**
 * Accepts the sender of a leader's message as the current leader. Returns false for a stale leader, and sends it the
 * newer term. That reply also lets this member rejoin if its term ran ahead: the others ignore its vote requests while
 * they hear from their leader.
 *
 * The sender need not be in the local membership: a new learner knows no members, and a lagging log lacks the newest
 * ones.
 */
export function acceptLeader(context: StepContext, message: Append | Heartbeat | SnapshotChunk | TimeoutNow): boolean {
  const { raft } = context
  const { from, term } = message
  if (term < raft.term) {
    sendAfterTerm(context, { type: 'heartbeatAck', from: raft.self, to: from, term: raft.term, round: 0 })
    return false
  }
  const isOther = raft.leader !== null && !isSameMember(raft.leader, from)
  if (term === raft.term && isOther) return false
  becomeFollower(context, term, from)
  resetElectionTimer(raft)
  return true
}

export function onAppend(context: StepContext, message: Append) {
  const { raft } = context
  const { previousIndex, previousTerm, entries } = message
  const last = (previousIndex + entries.length) as LogIndex
  // Committed entries are known to match the leader's, so skip the check for them. The append may reach back into the
  // compacted part of this log.
  if (last <= raft.commit) return acknowledge(context, message, raft.commit)
  if (previousIndex >= raft.commit && !hasEntry(raft.log, previousIndex, previousTerm)) return reject(context, message)
  const first = entries.findIndex(({ index, term }) => index > raft.commit && !hasEntry(raft.log, index, term))
  if (first >= 0) takeEntries(context, first === 0 ? entries : entries.slice(first))
  advanceTo(raft, Math.min(message.commit, last) as LogIndex)
  acknowledge(context, message, last)
}

/**
 * Appends entries, the first of which is not in the log. Any local entries from its index on conflict with the
 * leader's, and are truncated.
 */
function takeEntries(context: StepContext, entries: readonly RaftEntry[]): void {
  const { raft } = context
  const from = entries[0]!.index
  if (from <= lastIndex(raft.log)) {
    truncateLog(context, from)
    forgetMemberships(raft, from)
    dropProposals(context, from)
  }
  for (const entry of entries) {
    appendEntry(context, entry)
    if (entry.type === entryTypes.membership) noteMembership(raft, entry.index, decodeMembership(entry.data))
  }
}

/** Reports local proposals at or after `from` as dropped, because their entries will not be applied here. */
export function dropProposals(context: StepContext, from: LogIndex): void {
  for (const [index, token] of context.raft.proposals) {
    if (index < from) continue
    context.raft.proposals.delete(index)
    context.effects.push({ do: 'dropped', token })
  }
}

export function advanceTo(raft: Raft, commit: LogIndex): void {
  if (commit > raft.commit) raft.commit = commit
}

/** Acknowledges that this log matches the leader's up to `index`. The ack is sent once those entries are durable. */
export function acknowledge(context: StepContext, { from: to, term }: Append | SnapshotChunk, index: LogIndex): void {
  sendAfterLog(context, { type: 'appendAck', from: context.raft.self, to, term, index })
}

function reject(context: StepContext, { from: to, term, previousIndex, previousTerm }: Append): void {
  const { raft } = context
  const hintIndex = lastPossibleMatch(raft.log, previousIndex, previousTerm)
  const hintTerm = termAt(raft.log, hintIndex)!
  sendAfterTerm(context, { type: 'appendReject', from: raft.self, to, term, previousIndex, hintIndex, hintTerm })
}

export function onHeartbeat(context: StepContext, { from: to, term, commit, round, applied }: Heartbeat): void {
  const { raft } = context
  if (commit <= lastIndex(raft.log)) advanceTo(raft, commit)
  if (applied !== null) onLeadersChecksum(context, applied)
  sendAfterTerm(context, { type: 'heartbeatAck', from: raft.self, to, term, round })
}
