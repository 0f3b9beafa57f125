/**
 * Records in the identity file that corruption may have destroyed Raft's newest writes (`raft/damage.ts`). The journal
 * cannot keep that knowledge: the next write hides that the corruption was at its end, and its files are reused.
 */
import { type NodeIdentity, saveIdentity, spareTerms } from '../cluster/identity.ts'
import { loadRaft } from '../cluster/raft-storage.ts'
import type { Disk } from '../io/disk.ts'
import type { JournalFindings } from '../log/crash-recovery/journal-findings.ts'
import type { RaftOptions } from '../raft/events.ts'

export const damagedLogText =
  'the journal may have lost the newest changes of the metadata. Until this node has them again from a controller, its vote counts only if all voters are present; check its disk'

/** Saves what the replay of the journal has found, and returns the identity from now on. */
export async function noteDamage(
  disk: Disk,
  identity: NodeIdentity,
  { raft, raftMayLack }: Pick<JournalFindings, 'raft' | 'raftMayLack'>,
): Promise<NodeIdentity> {
  if (!raftMayLack.entries && !raftMayLack.vote) return identity
  const { term } = (await loadRaft(disk, raft, [])).restored.hardState
  const through = raftMayLack.vote ? termLimitOf(identity, term) : term
  const lostEntriesThrough = raftMayLack.entries ? through : identity.lostEntriesThrough
  return saveIdentity(disk, { ...identity, lostVotesThrough: through, lostEntriesThrough })
}

/**
 * The highest term that a node can have written, if its journal shows `term`. Earlier releases keep no limit, so they
 * are assumed to have lost fewer than `spareTerms` elections.
 */
export function termLimitOf({ termLimit, lostVotesThrough }: NodeIdentity, term: number): number {
  const least = Math.max(term, lostVotesThrough + 1)
  return termLimit >= least ? termLimit : least + spareTerms
}

/** Adds the recorded damage to what Raft starts from. */
export function withDamage(restored: RaftOptions['restored'], identity: NodeIdentity): RaftOptions['restored'] {
  const { lostVotesThrough: votesThrough, lostEntriesThrough: entriesThrough } = identity
  return votesThrough < 0 ? restored : { ...restored, damage: { votesThrough, entriesThrough } }
}
