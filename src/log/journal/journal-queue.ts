/**
 * The queue of entries that wait to be written to the journal. It has five ranks, each in FIFO order, and lower ranks
 * are written first:
 *
 * - the metadata's Raft log;
 * - forwarded batches, which later entries about their replicas must not overtake;
 * - checkpoints and all other entries that are not batches;
 * - the offset commits of consumer groups;
 * - all other batches.
 *
 * An entry that must follow batches has the rank of those batches.
 */

import type { JournalEntry } from './journal-entry.ts'
import { entryHeaderBytes, entryKinds, groupHeaderBytes } from './journal-format.ts'

export const ranks = { raft: 0, forwarded: 1, vital: 2, commits: 3, batches: 4 } as const
export type Rank = (typeof ranks)[keyof typeof ranks]

export function rankOf(entry: JournalEntry): Rank {
  if (entry.kind === entryKinds.raftEntry || entry.kind === entryKinds.raftState) return ranks.raft
  if (entry.isForwarded === true) return ranks.forwarded
  if (entry.kind !== entryKinds.batch && entry.isBehindBatches !== true) return ranks.vital
  return entry.isCommit === true ? ranks.commits : ranks.batches
}

export class JournalQueue {
  readonly #ranks = Object.values(ranks).map(() => new Fifo())

  get length(): number {
    return this.#ranks.reduce((sum, { length }) => sum + length, 0)
  }

  push(entry: JournalEntry): void {
    this.#of(rankOf(entry)).push(entry)
  }

  clear(): void {
    for (const fifo of this.#ranks) fifo.clear()
  }

  /** Returns the next entry to write among the priority ranks up to `last`, or null if there is none. */
  first(last: Rank): JournalEntry | null {
    for (let rank = 0; rank <= last; rank++) {
      const { first } = this.#of(rank as Rank)
      if (first !== null) return first
    }
    return null
  }

  /**
   * Dequeues as many whole entries of the priority ranks up to `last` as fit in a group of `bytesMax`. `first` is the
   * entry for which file space was reserved. It is always included, whatever has been queued since, because no other
   * entry is known to fit.
   */
  gather(first: JournalEntry | null, bytesMax: number, last: Rank): JournalEntry[] {
    const entries: JournalEntry[] = []
    let bytes = groupHeaderBytes
    const take = (entry: JournalEntry) => {
      bytes += entryHeaderBytes + entry.body.length
      if (entry !== first && bytes > bytesMax) return false
      this.#of(rankOf(entry)).shift()
      entries.push(entry)
      return true
    }
    if (first !== null) take(first)
    for (let next = this.first(last); next !== null && take(next); ) next = this.first(last)
    return entries
  }

  #of(rank: Rank): Fifo {
    return this.#ranks[rank] as Fifo
  }
}

class Fifo {
  /** Slots of taken entries are set to undefined, because a reference would keep their bytes alive. */
  #entries: (JournalEntry | undefined)[] = []
  #from = 0

  get length(): number {
    return this.#entries.length - this.#from
  }

  get first(): JournalEntry | null {
    return this.#entries[this.#from] ?? null
  }

  push(entry: JournalEntry): void {
    this.#entries.push(entry)
  }

  shift(): void {
    this.#entries[this.#from++] = undefined
    if (this.#from === this.#entries.length) this.clear()
    else if (this.#from > 4096) {
      this.#entries = this.#entries.slice(this.#from)
      this.#from = 0
    }
  }

  clear(): void {
    this.#entries = []
    this.#from = 0
  }
}
