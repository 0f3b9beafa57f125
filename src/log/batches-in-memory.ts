/**
 * The newest batches of one segment replica, in memory, and how far each has come on its way to the segment file:
 *
 *     flushed (the cache may evict them) │ held (in the file, may still be truncated) │ lacking (only in the journal, or on their way there)
 */
import type { Offset, Position } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { Rope } from '../base/rope.ts'
import type { BatchHeader } from '../wire/record-batch.ts'
import type { JournalEntry } from './journal.ts'
import type { JournalFile } from './journal-files.ts'
import { entryKinds } from './journal-format.ts'
import type { CachedBytes, Evictable } from './log-cache.ts'

import type { SegmentCopy } from './segment-copy.ts'

/** Told when a batch is written, and when it is synced. */
export interface BatchOwner {
  /** Batches are acknowledged before their sync. */
  readonly isRelaxed: boolean
  /** Batches are what consumer groups promise. */
  readonly hasCommits: boolean
  batchWritten(batch: CachedBatch): void
  batchDurable(batch: CachedBatch): void
}

/** A batch in memory. It is its own journal entry. */
export class CachedBatch implements JournalEntry, Evictable {
  readonly kind = entryKinds.batch
  readonly owner: BatchOwner
  readonly copy: SegmentCopy
  readonly header: BatchHeader
  readonly base: Offset
  readonly end: Offset
  readonly position: Position
  readonly cached: CachedBytes
  /** The journal file that must be kept until the segment file has the batch. */
  file: JournalFile | null = null
  /** The number of the chain core's write that it is; 0 for none. */
  write = 0
  /** It was given up before it was durable. */
  isCut = false
  mayWait = false
  readonly isCommit: boolean

  constructor(owner: BatchOwner, copy: SegmentCopy, header: BatchHeader, base: Offset, cached: CachedBytes) {
    this.owner = owner
    this.copy = copy
    this.header = header
    this.base = base
    this.end = (base + header.lastOffsetDelta + 1) as Offset
    this.position = copy.bytes
    this.cached = cached
    this.isCommit = copy.goesWithCommits(owner.hasCommits)
  }

  get body(): Rope {
    return this.cached.rope
  }

  get segmentId(): number {
    return this.copy.id
  }

  get isEager(): boolean {
    return this.owner.isRelaxed
  }

  placed(file: JournalFile): void {
    this.file = file
    file.pins++
  }

  /** The journal is no longer needed for this batch. */
  unpin(): void {
    if (this.file !== null) this.file.pins--
    this.file = null
  }

  written(): void {
    this.owner.batchWritten(this)
  }

  durable(): void {
    this.owner.batchDurable(this)
  }

  evict(): void {
    this.copy.batches.evicted(this)
  }
}

export class BatchesInMemory {
  /** Nothing is left where evicted ones were: their memory would stay with them. */
  #batches: (CachedBatch | undefined)[] = []
  #batchesFrom = 0
  /** How many of the batches in memory are in the file. */
  #flushedCount = 0
  /** So many of those behind them are there, too, synced, and may yet be cut off. */
  #heldCount = 0

  get oldest(): CachedBatch | undefined {
    return this.#batches[this.#batchesFrom]
  }

  get lastHeld(): CachedBatch | undefined {
    return this.#heldCount === 0 ? undefined : this.#batches[this.#firstLacking - 1]
  }

  held(): readonly CachedBatch[] {
    return this.#batches.slice(this.#firstLacking - this.#heldCount, this.#firstLacking) as CachedBatch[]
  }

  get #firstLacking(): number {
    return this.#batchesFrom + this.#flushedCount + this.#heldCount
  }

  push(batch: CachedBatch): void {
    this.#batches.push(batch)
  }

  /** Batches in memory from the one that holds `offset` (or the first after it) on. Only valid from the oldest one on. */
  *from(offset: Offset): IterableIterator<CachedBatch> {
    let low = this.#batchesFrom
    let high = this.#batches.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#batches[middle] as CachedBatch).end <= offset) low = middle + 1
      else high = middle
    }
    for (let i = low; i < this.#batches.length; i++) yield this.#batches[i] as CachedBatch
  }

  /** Batches in memory that the file lacks, durable or not. */
  *unflushed(): IterableIterator<CachedBatch> {
    for (let i = this.#batchesFrom + this.#flushedCount; i < this.#batches.length; i++) {
      yield this.#batches[i] as CachedBatch
    }
  }

  /** Of `run`, which begins with the first unflushed batch, what is yet to be written. */
  lackingOf(run: readonly CachedBatch[]): readonly CachedBatch[] {
    return this.#heldCount === 0 ? run : run.slice(this.#heldCount)
  }

  /** The file has everything below `end`, synced, and the journal is to say so. */
  noteHeld(end: Offset): void {
    let at = this.#firstLacking
    for (; at < this.#batches.length; at++) {
      const batch = this.#batches[at] as CachedBatch
      if (batch.end > end) break
      batch.unpin()
    }
    this.#heldCount = at - this.#batchesFrom - this.#flushedCount
  }

  /** Batches below `end` that the file lacks, oldest first; at least one if there is any, then up to `bytesMax`. */
  nextRun(bytesMax: number, end: Offset): CachedBatch[] {
    const run: CachedBatch[] = []
    let bytes = 0
    for (let i = this.#batchesFrom + this.#flushedCount; i < this.#batches.length; i++) {
      const batch = this.#batches[i] as CachedBatch
      bytes += batch.body.length
      if (batch.end > end || (run.length > 0 && bytes > bytesMax)) break
      run.push(batch)
    }
    return run
  }

  /** The oldest `count` unflushed batches are in the file for good. */
  noteFlushed(count: number): void {
    this.#flushedCount += count
    this.#heldCount = Math.max(0, this.#heldCount - count)
  }

  /** Removes and returns the unflushed batches from `end` on. */
  cut(end: Offset): CachedBatch[] {
    const firstUnflushed = this.#batchesFrom + this.#flushedCount
    let from = this.#batches.length
    while (from > firstUnflushed && (this.#batches[from - 1] as CachedBatch).base >= end) from--
    this.#heldCount = Math.min(this.#heldCount, from - firstUnflushed)
    return this.#batches.splice(from) as CachedBatch[]
  }

  /** The oldest batch that only the journal has. */
  get oldestInJournal(): CachedBatch | null {
    const batch = this.#batches[this.#firstLacking]
    return batch === undefined || batch.file === null ? null : batch
  }

  /** How many batches the file lacks, durable or not. */
  get lackingCount(): number {
    return this.#batches.length - this.#firstLacking
  }

  inJournal(): CachedBatch[] {
    return this.#batches.slice(this.#firstLacking).filter(batch => batch?.file != null) as CachedBatch[]
  }

  /** The cache lets the oldest batch go. */
  evicted(batch: CachedBatch): void {
    invariant(
      this.#batches[this.#batchesFrom] === batch && this.#flushedCount > 0,
      'the oldest flushed batch goes first',
    )
    this.#batches[this.#batchesFrom++] = undefined
    this.#flushedCount--
    if (this.#batchesFrom > 256 && this.#batchesFrom * 2 > this.#batches.length) {
      this.#batches = this.#batches.slice(this.#batchesFrom)
      this.#batchesFrom = 0
    }
  }

  /** Batches in memory that were never flushed, of a copy that is given up. Afterwards it has none of those. */
  dropUnflushed(): CachedBatch[] {
    this.#heldCount = 0
    return this.#batches.splice(this.#batchesFrom + this.#flushedCount) as CachedBatch[]
  }
}
