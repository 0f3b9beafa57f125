/**
 * The newest batches of one segment replica, in memory, ordered by their progress toward the segment file:
 *
 *     flushed (the cache may evict them) │ held (in the file, may still be truncated) │ lacking (only in the journal, or being written to it)
 */
import type { Offset, Position } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type { Rope } from '../../base/rope.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import type { JournalEntry } from '../journal/journal-entry.ts'
import type { JournalFile } from '../journal/journal-files.ts'
import { entryKinds } from '../journal/journal-format.ts'
import type { CachedBytes, Evictable } from './log-cache.ts'

/** What a batch needs of its replica. The replica's own type is a parameter, because the replica holds its batches. */
export interface BatchReplica {
  readonly id: number
  readonly bytes: Position
  readonly batches: { evicted(batch: Evictable): void }
  goesWithCommits(hasCommits: boolean): boolean
}

/** Receives a notification when a batch is written to the journal, and another when it is synced. */
export interface BatchOwner<Replica extends BatchReplica> {
  /** True if batches are acknowledged before they are synced. */
  readonly isRelaxed: boolean
  /** True if the batches hold the offset commits of consumer groups. */
  readonly hasCommits: boolean
  batchWritten(batch: CachedBatch<Replica>): void
  batchDurable(batch: CachedBatch<Replica>): void
}

/** A batch in the log cache. The same object serves as its journal entry. */
export class CachedBatch<Replica extends BatchReplica> implements JournalEntry, Evictable {
  readonly kind = entryKinds.batch
  readonly owner: BatchOwner<Replica>
  readonly replica: Replica
  readonly header: BatchHeader
  readonly base: Offset
  readonly end: Offset
  readonly position: Position
  readonly cached: CachedBytes
  /** The journal file that must be kept until the segment file has the batch. */
  file: JournalFile | null = null
  /** The sequence number that the replication core gave to this write; 0 if it has none. */
  write = 0
  /** True if the batch was discarded before it became durable. */
  isCut = false
  mayWait = false
  readonly isCommit: boolean

  constructor(owner: BatchOwner<Replica>, replica: Replica, header: BatchHeader, base: Offset, cached: CachedBytes) {
    this.owner = owner
    this.replica = replica
    this.header = header
    this.base = base
    this.end = (base + header.lastOffsetDelta + 1) as Offset
    this.position = replica.bytes
    this.cached = cached
    this.isCommit = replica.goesWithCommits(owner.hasCommits)
  }

  get body(): Rope {
    return this.cached.rope
  }

  get segmentId(): number {
    return this.replica.id
  }

  get isEager(): boolean {
    return this.owner.isRelaxed
  }

  placed(file: JournalFile): void {
    this.file = file
    file.pins++
  }

  /** Releases the journal file, which this batch no longer needs. */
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
    this.replica.batches.evicted(this)
  }
}

export class BatchesInMemory<Replica extends BatchReplica> {
  /** Slots of evicted batches are set to undefined, because a reference would keep their memory alive. */
  #batches: (CachedBatch<Replica> | undefined)[] = []
  #batchesFrom = 0
  /** How many of the batches in memory are flushed to the segment file. */
  #flushedCount = 0
  /** How many batches after the flushed ones are also in the file and synced, but may still be truncated. */
  #heldCount = 0
  /** The furthest position in the file at which held batches have ended. A truncation does not lower it. */
  heldBytesMax = 0

  get oldest(): CachedBatch<Replica> | undefined {
    return this.#batches[this.#batchesFrom]
  }

  get lastHeld(): CachedBatch<Replica> | undefined {
    return this.#heldCount === 0 ? undefined : this.#batches[this.#firstLacking - 1]
  }

  get #firstLacking(): number {
    return this.#batchesFrom + this.#flushedCount + this.#heldCount
  }

  push(batch: CachedBatch<Replica>): void {
    this.#batches.push(batch)
  }

  /**
   * Yields the batches in memory, starting with the one that contains `offset`, or the first one after it. Valid only
   * for offsets from the oldest batch in memory on.
   */
  *from(offset: Offset): IterableIterator<CachedBatch<Replica>> {
    let low = this.#batchesFrom
    let high = this.#batches.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#batches[middle] as CachedBatch<Replica>).end <= offset) low = middle + 1
      else high = middle
    }
    for (let i = low; i < this.#batches.length; i++) yield this.#batches[i] as CachedBatch<Replica>
  }

  /** Yields the batches in memory that are not flushed yet, durable or not. */
  *unflushed(): IterableIterator<CachedBatch<Replica>> {
    for (let i = this.#batchesFrom + this.#flushedCount; i < this.#batches.length; i++) {
      yield this.#batches[i] as CachedBatch<Replica>
    }
  }

  /**
   * Returns the batches of `run` that still have to be written to the file. `run` must begin with the first unflushed
   * batch.
   */
  lackingOf(run: readonly CachedBatch<Replica>[]): readonly CachedBatch<Replica>[] {
    return this.#heldCount === 0 ? run : run.slice(this.#heldCount)
  }

  /**
   * Marks all batches below `end` as held: they are synced in the segment file, but may still be truncated. A journal
   * entry will record that.
   */
  noteHeld(end: Offset): void {
    let at = this.#firstLacking
    for (; at < this.#batches.length; at++) {
      const batch = this.#batches[at] as CachedBatch<Replica>
      if (batch.end > end) break
      batch.unpin()
      this.heldBytesMax = Math.max(this.heldBytesMax, batch.position + batch.body.length)
    }
    this.#heldCount = at - this.#batchesFrom - this.#flushedCount
  }

  /**
   * Returns the oldest unflushed batches below `end`, up to `bytesMax` in total. The first batch is included even if it
   * exceeds that limit.
   */
  nextRun(bytesMax: number, end: Offset): CachedBatch<Replica>[] {
    const run: CachedBatch<Replica>[] = []
    let bytes = 0
    for (let i = this.#batchesFrom + this.#flushedCount; i < this.#batches.length; i++) {
      const batch = this.#batches[i] as CachedBatch<Replica>
      bytes += batch.body.length
      if (batch.end > end || (run.length > 0 && bytes > bytesMax)) break
      run.push(batch)
    }
    return run
  }

  /** Marks the oldest `count` unflushed batches as flushed. They can no longer be truncated. */
  noteFlushed(count: number): void {
    this.#flushedCount += count
    this.#heldCount = Math.max(0, this.#heldCount - count)
  }

  /** Removes and returns the unflushed batches from `end` on. */
  cut(end: Offset): CachedBatch<Replica>[] {
    const firstUnflushed = this.#batchesFrom + this.#flushedCount
    let from = this.#batches.length
    while (from > firstUnflushed && (this.#batches[from - 1] as CachedBatch<Replica>).base >= end) from--
    this.#heldCount = Math.min(this.#heldCount, from - firstUnflushed)
    return this.#batches.splice(from) as CachedBatch<Replica>[]
  }

  /** The oldest batch that only the journal has. */
  get oldestInJournal(): CachedBatch<Replica> | null {
    const batch = this.#batches[this.#firstLacking]
    return batch === undefined || batch.file === null ? null : batch
  }

  /** How many batches in memory are not in the segment file yet, durable or not. */
  get lackingCount(): number {
    return this.#batches.length - this.#firstLacking
  }

  inJournal(): CachedBatch<Replica>[] {
    return this.#batches.slice(this.#firstLacking).filter(batch => batch?.file != null) as CachedBatch<Replica>[]
  }

  /** Called when the log cache evicts the oldest batch. */
  evicted(batch: Evictable): void {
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

  /** Removes and returns all unflushed batches, when the replica is dropped. */
  dropUnflushed(): CachedBatch<Replica>[] {
    this.#heldCount = 0
    return this.#batches.splice(this.#batchesFrom + this.#flushedCount) as CachedBatch<Replica>[]
  }
}
