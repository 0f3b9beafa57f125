/** What the journal needs to know about an entry, and how it reports the entry's progress. */
import type { Rope } from '../../base/rope.ts'
import type { JournalFile } from './journal-files.ts'
import type { EntryKind } from './journal-format.ts'

/** An entry to be written. The journal calls back in order: `placed`, then `written`, then `durable`. */
export interface JournalEntry {
  readonly kind: EntryKind
  readonly segmentId: number
  readonly base: number
  readonly end: number
  readonly body: Rope
  /** True if the entry is acknowledged as soon as it is written, before the sync. */
  readonly isEager?: boolean
  /** For entries other than batches: this entry must not overtake batches that were queued before it. */
  readonly isBehindBatches?: boolean
  /**
   * For batches: this one holds offset commits of consumer groups. It is written before other batches, and may use a
   * share of the journal file that is reserved for a full disk.
   */
  readonly isCommit?: boolean
  /** For batches: a busy journal may wait for more batches before it writes this one (`group-commit-policy.ts`). */
  readonly mayWait?: boolean
  /**
   * For batches: the journal already has this one and is rewriting it. It is written before all entries except Raft's.
   */
  readonly isForwarded?: boolean
  /** Called when the entry's file is known. An entry that needs the file to be kept pins it now. */
  placed(file: JournalFile): void
  /** The group is written, not yet synced. */
  written(): void
  /** The group is synced. */
  durable(): void
}
