/**
 * Disaster recovery for Raft. A group that continues without its former majority, or from backups, breaks Raft's
 * guarantee that committed entries are never lost. It first skips to the next generation (a large block of terms), so
 * that no entry or message of the abandoned history can be mistaken for one of the new history:
 *
 *     takeOver    one survivor makes itself the only voter, and commits its whole log
 *     restored    each member restored from a backup skips independently; the newest log is elected (`newest-backup.ts`)
 *     forget      a restored member whose committed entries differ from the leader's drops its log and starts as a new member
 */
import { crc32c } from '../base/crc32c.ts'
import type { LogIndex, Term } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { campaign } from './election.ts'
import type { RaftEvent } from './events.ts'
import { dropProposals } from './follower.ts'
import { lastIndex, lastTerm, replace, termAt } from './log.ts'
import { encodeMembership, isVoter } from './membership.ts'
import { noteMembership, restartMemberships } from './membership-history.ts'
import type { Message } from './messages.ts'
import { awaitBackups } from './newest-backup.ts'
import { becomeFollower } from './role.ts'
import type { Raft } from './state.ts'
import { appendEntry, type StepContext, saveSnapshot } from './step-context.ts'
import { entryTypes } from './storage.ts'

/**
 * The terms in one disaster recovery generation: more than the elections that any cluster will hold. Kafka's
 * DescribeQuorum reports the term as an int32, which allows 214 generations.
 */
const termsPerGeneration = 10_000_000

export const generationOf = (term: number): number => Math.floor(term / termsPerGeneration)

const firstTermAfter = (term: number) => ((generationOf(term) + 1) * termsPerGeneration) as Term

/**
 * Continues the cluster from this member after the majority is lost. The recovery command is appended before the new
 * membership: a crash may preserve only the first entry, and the new membership must not take effect without the
 * command.
 */
export function onTakeOver(
  context: StepContext,
  { command, membership }: Extract<RaftEvent, { type: 'takeOver' }>,
): void {
  const { raft } = context
  invariant(isVoter(membership, raft.self), 'a member that takes over is a voter')
  becomeFollower(context, firstTermAfter(raft.term), null)
  const next = () => ({ term: raft.term, index: (lastIndex(raft.log) + 1) as LogIndex })
  appendEntry(context, { ...next(), type: entryTypes.command, data: command })
  appendEntry(context, { ...next(), type: entryTypes.membership, data: encodeMembership(membership) })
  noteMembership(raft, lastIndex(raft.log), membership)
  campaign(context, false)
}

/** Starts a new generation after a restore from backup. */
export function onRestored(context: StepContext, event: Extract<RaftEvent, { type: 'restored' }>): void {
  const { raft } = context
  const term = firstTermAfter(lastTerm(raft.log))
  becomeFollower(context, Math.max(raft.term, term) as Term, null)
  awaitBackups(raft, term, event.waitTicks, event.nodeIds)
}

/**
 * Discards the log and the membership, but keeps the term and the vote. `data` is the state machine's initial state.
 */
export function onForget(context: StepContext, data: Buffer): void {
  const { raft } = context
  const index = 0 as LogIndex
  const term = 0 as Term
  becomeFollower(context, raft.term, null)
  replace(raft.log, index, term)
  restartMemberships(raft, index, [])
  dropProposals(context, index)
  raft.commit = raft.handedOut = raft.applied = index
  raft.checksums.length = 0
  raft.expected = null
  saveSnapshot(context, { index, term, membership: [], data, checksum: crc32c(data) }, true)
}

/**
 * Whether the message has a term from before the last disaster recovery. Such a message gets no response, because its
 * sender would learn the new term and could win an election with a higher one.
 */
export function isOfAbandonedHistory(raft: Raft, { term }: Message): boolean {
  return generationOf(term) < generationOf(lastTerm(raft.log))
}

/**
 * Whether a leader elected after a disaster recovery has a different entry at an index that this member has committed.
 */
export function contradictsCommitted(raft: Raft, message: Message): boolean {
  if (message.term < raft.term || (message.type !== 'append' && message.type !== 'snapshotChunk')) return false
  const { log, commit } = raft
  if (generationOf(message.term) <= generationOf(termAt(log, commit) ?? 0)) return false
  const differs = ({ index, term }: { readonly index: LogIndex; readonly term: Term }) => {
    if (index > commit) return false
    const own = termAt(log, index)
    // Terms never decrease along a log, so a compacted entry cannot have had a term above `beforeTerm`.
    return own === null ? term > log.beforeTerm : term !== own
  }
  if (message.type === 'snapshotChunk') return differs({ index: message.index, term: message.indexTerm })
  return differs({ index: message.previousIndex, term: message.previousTerm }) || message.entries.some(differs)
}
