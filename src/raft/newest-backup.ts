/**
 * The first election after a restore from backups, which the newest log should win. Any node may have that log, also a
 * learner, or a node that joined after the other backups.
 *
 * So learners campaign too, and for a limited time no member does so before all nodes have shown that their logs are no
 * newer than its own. A learner still needs a majority of the voters, and steps down once its log is committed. These
 * rules change only who campaigns and when, so they cannot give a term two leaders.
 */
import type { NodeId, Term } from '../base/ids.ts'
import { lastIndex, lastTerm } from './log.ts'
import type { PreVote } from './messages.ts'
import { membershipOf, type Raft } from './state.ts'

/** `nodeIds` are the nodes that may have been restored too, whether or not this log knows them. */
export function awaitBackups(raft: Raft, term: Term, ticks: number, nodeIds: readonly NodeId[]): void {
  const all = new Set([...membershipOf(raft).map(({ nodeId }) => nodeId), ...nodeIds])
  all.delete(raft.self.nodeId)
  raft.backups = { term, periodTicks: ticks, ticksLeft: ticks, awaited: [...all], newer: [] }
}

/**
 * Whether this member was restored and has no entry of the new generation yet. Hearing from a leader is not enough: a
 * learner may step down before it has replaced this member's outdated membership.
 */
export const choosesBackup = ({ backups, log }: Raft): boolean => backups !== null && lastTerm(log) < backups.term

export function waitsForBackups(raft: Raft): boolean {
  return choosesBackup(raft) && raft.backups!.ticksLeft > 0 && raft.backups!.awaited.length > 0
}

export function tickBackups({ backups }: Raft): void {
  if (backups !== null && backups.ticksLeft > 0) backups.ticksLeft--
}

/** Time for another member to campaign twice. */
const campaignTicks = (raft: Raft) => 4 * raft.electionTicksMin

export function noteNoNewer(raft: Raft, nodeId: NodeId): void {
  const { backups } = raft
  if (backups === null || !backups.awaited.includes(nodeId)) return
  backups.awaited = backups.awaited.filter(other => other !== nodeId)
  // This node may complete the majority that a newer log has lacked so far.
  if (backups.newer.length > 0) backups.ticksLeft = Math.max(backups.ticksLeft, campaignTicks(raft))
}

/** Compares this member's log with that of a pre-candidate. */
export function compareBackups(raft: Raft, request: PreVote): void {
  const { backups, log } = raft
  if (backups === null || !choosesBackup(raft)) return
  const { nodeId } = request.from
  const isNewer = (request.lastTerm - lastTerm(log) || request.lastIndex - lastIndex(log)) > 0
  if (!isNewer) noteNoNewer(raft, nodeId)
  else if (!backups.newer.includes(nodeId)) {
    // The sender may have started later, and wait for a missing node. Outlast that wait, but only once, because it
    // may be unable to win.
    backups.newer.push(nodeId)
    backups.awaited.push(nodeId)
    backups.ticksLeft = backups.periodTicks + campaignTicks(raft)
  }
}
