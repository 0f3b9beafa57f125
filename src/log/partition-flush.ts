/**
 * Writes the batches of one partition to its segment files: after the journal when the flusher picks it (`flusher.ts`),
 * or bypassing the journal (`straight-runs.ts`). A checkpoint entry follows each write. Only then may the journal and
 * the cache release the batches.
 */
import type { Offset } from '../base/ids.ts'
import { transactionPart } from '../wire/control-batch.ts'
import type { BackgroundWriteThrottle } from './background-pace.ts'
import type { CachedBatch } from './batches-in-memory.ts'
import { CheckpointJournalEntry } from './checkpoint-note.ts'
import type { JournalRun } from './forwarding.ts'
import type { JournalEntry } from './journal.ts'
import type { JournalFile } from './journal-files.ts'
import { lend } from './log-cache.ts'
import type { PartitionLog } from './partition-log.ts'
import { noteBatch, type ProducerTable } from './producers.ts'
import type { SegmentReplica } from './segment-copy.ts'
import { type AbortedRange, abortedBy } from './transactions.ts'

export class PartitionFlush {
  readonly #log: PartitionLog
  /** The replica whose file the flusher is writing. */
  #flushing: SegmentReplica | null = null

  constructor(log: PartitionLog) {
    this.#log = log
  }

  /** Notifies the flusher if there is anything to flush. */
  request(): void {
    if (this.needsFlush) this.#log.store.flusher.add(this)
  }

  // Called for thousands of partitions in a row, so it avoids an iterator, which would cost more than the rest of the
  // work.
  get unflushedBytes(): number {
    let bytes = 0
    for (let i = this.#log.firstUndone(); i < this.#log.copies.length; i++) {
      const copy = this.#log.copies[i] as SegmentReplica
      if (copy.isUnflushed) bytes += copy.unflushedBytes
    }
    return bytes
  }

  /** Whether a sealed replica is waiting for its last batches to be flushed and its seal file to be written. */
  get awaitsSeal(): boolean {
    for (let i = this.#log.firstUndone(); i < this.#log.copies.length; i++) {
      const copy = this.#log.copies[i] as SegmentReplica
      if (copy.end !== null && copy.isUnflushed) return true
    }
    return false
  }

  get needsFlush(): boolean {
    return this.awaitsSeal || this.unflushedBytes > 0
  }

  /** The oldest journal file that this partition needs. */
  oldestJournalFile(): JournalFile | null {
    let oldest: JournalFile | null = null
    for (const copy of this.#log.unflushed()) {
      const file = copy.batches.oldestInJournal?.file ?? null
      if (file !== null && (oldest === null || file.seq < oldest.seq)) oldest = file
    }
    return oldest
  }

  *runsInJournal(): IterableIterator<JournalRun> {
    for (const copy of this.#log.unflushed()) {
      const first = copy.batches.oldestInJournal
      if (first === null || first.file === null) continue
      const bytes = copy.durableBytes - first.position
      const isStuck = copy.facts.isOnDisk && first.end > this.#committedEnd(copy)
      yield {
        oldest: first.file,
        bytes,
        count: copy.batches.lackingCount,
        isStuck,
        entries: () => copy.batches.inJournal(),
      }
    }
  }

  /**
   * Flushes the next run in offset order, and writes the seal file of a complete replica. Resolves to whether there was
   * anything to do, and rejects with the disk's error. A single batch may exceed `bytesMax`; with `pace`, it is written
   * in pieces too.
   */
  async flushNext(bytesMax: number, pace: BackgroundWriteThrottle | null = null): Promise<boolean> {
    const copy = this.#nextToFlush()
    if (copy === null || this.#log.store.straight.has(copy)) return false
    this.#flushing = copy
    // Register as a reader, so that the files are not removed during the flush.
    copy.beginRead()
    try {
      if (!copy.hasFile && this.#log.hasDroppedFiles) await this.#log.removeFormer(copy)
      const holds = copy.held.end > copy.progress.flushedEnd
      const run = holds ? this.#certainRun(copy) : copy.nextRun(bytesMax, this.#committedEnd(copy))
      if (run.length > 0) await this.#flushRun(copy, run, pace)
      else if (copy.unflushedBytes === 0 && copy.progress.flushedEnd < copy.durableEnd) copy.skipToDurable()
      const isComplete = copy.end !== null && copy.progress.flushedEnd === copy.end
      const mustSeal = isComplete && !copy.isDropped && copy.cutsUnderWay === 0
      if (mustSeal) await this.#log.files.seal(copy)
      return run.length > 0 || mustSeal
    } finally {
      this.#flushing = null
      copy.endRead()
    }
  }

  /**
   * Whether batches may bypass the journal and go directly to this replica's file. The flusher must not be writing the
   * file, and no bytes that are still needed may be overwritten.
   */
  mayGoStraight(copy: SegmentReplica): boolean {
    if (this.#flushing === copy || copy.end !== null) return false
    // Truncated batches are still valid until the truncation is durable in the journal. Also, a checkpoint would
    // overtake entries about this replica that are still queued.
    if (this.#log.store.statesCopies) {
      const isFree = !copy.mayHaveRest && !this.#log.notesBehindBatches.has(copy.id)
      return this.#log.store.straight.areInCluster && copy.facts.isOnDisk && isFree
    }
    // Only the first unflushed replica qualifies, because producer state is carried from one replica to the next.
    return !copy.facts.isOnDisk && this.#log.firstUnflushed() === copy
  }

  /**
   * Writes batches that bypass the journal to the replica's file, after any earlier batches that the file lacks. They
   * are durable once the journal has a checkpoint with the file's new end.
   */
  async writeStraight(copy: SegmentReplica, batches: readonly CachedBatch[]): Promise<void> {
    const end = batches.at(-1)?.end ?? copy.base
    await copy.holding(async () => {
      if (!copy.hasFile && this.#log.hasDroppedFiles) await this.#log.removeFormer(copy)
      const run = [...copy.batches.unflushed()].filter(batch => batch.end <= end)
      copy.mayHaveRest = true
      await this.#log.files.write(copy, copy.batches.lackingOf(run), null)
      const isCertain = !copy.facts.isOnDisk
      const durable = () => {
        for (const batch of batches) {
          batch.durable()
          if (isCertain && !copy.isDropped) this.#log.store.cache.flushed(batch)
        }
        this.#log.store.straight.runDurable()
      }
      if (copy.isDropped) durable()
      else if (isCertain) this.#noteRun(copy, run, durable, batches.length)
      else this.#noteHeld(copy, run, durable)
      copy.mayHaveRest = run.some(batch => batch.isCut)
    })
  }

  /**
   * Records that the file has the run, which may still be truncated. The part that is committed by now counts as
   * flushed and may be evicted.
   */
  #noteHeld(copy: SegmentReplica, run: readonly CachedBatch[], durable: () => void): void {
    copy.batches.noteHeld(run.findLast(batch => !batch.isCut)?.end ?? copy.base)
    this.#noteRun(copy, this.#certainRun(copy), durable)
  }

  /** The unflushed batches that the file already has and that are committed by now. */
  #certainRun(copy: SegmentReplica): CachedBatch[] {
    return copy.nextRun(Number.POSITIVE_INFINITY, Math.min(copy.held.end, this.#committedEnd(copy)) as Offset)
  }

  /**
   * Writes held batches (those in the file that may still be truncated) to the journal before a graceful shutdown,
   * because older releases expect all such batches there. It is skipped if later batches are already in the journal: an
   * older release would then consider the rewritten ones lost, and fetch the replica from other nodes.
   */
  giveHeld(only: SegmentReplica | null = null): void {
    for (const copy of only === null ? this.#log.unflushed() : [only]) {
      if (copy.isDropped || copy.held.end === copy.progress.flushedEnd) continue
      this.#noteRun(copy, this.#certainRun(copy))
      const isLast = copy === only || copy.held.end === copy.nextOffset
      for (const batch of isLast ? copy.batches.held() : []) this.#log.store.journal.append(againOf(batch))
    }
  }

  /**
   * The first replica that has committed batches to flush or a seal file to write. Other replicas may have to wait
   * until their committed end is known.
   */
  #nextToFlush(): SegmentReplica | null {
    for (const copy of this.#log.unflushed()) {
      const mayEnd = copy.end !== null && copy.cutsUnderWay === 0
      if (mayEnd || copy.nextRun(1, this.#committedEnd(copy)).length > 0) return copy
    }
    return null
  }

  /**
   * While the chain core has not reported the committed end, assume that a standalone broker had committed everything
   * durable, and a cluster node nothing.
   */
  #committedEnd(copy: SegmentReplica): Offset {
    const known = this.#log.options.committedEnd(copy)
    return known ?? (copy.facts.isOnDisk ? copy.base : copy.durableEnd)
  }

  async #flushRun(
    copy: SegmentReplica,
    run: readonly CachedBatch[],
    pace: BackgroundWriteThrottle | null,
  ): Promise<void> {
    await this.#log.files.write(copy, copy.batches.lackingOf(run), pace)
    if (!copy.isDropped) this.#noteRun(copy, run)
  }

  /**
   * Records that the file has a run that is final. The last `waiting` batches of the run become durable only with the
   * checkpoint entry.
   */
  #noteRun(copy: SegmentReplica, run: readonly CachedBatch[], durable = nothing, waiting = 0): void {
    copy.noteFlushed(run)
    const { touched, aborted } = this.#noteProducers(copy, run)
    for (const batch of run.slice(0, run.length - waiting)) {
      batch.unpin()
      this.#log.store.cache.flushed(batch)
    }
    if (copy.isCache) copy.vouchedBytes = copy.progress.flushedBytes
    else this.#log.store.journal.append(new CheckpointJournalEntry(copy, touched, { aborted, durable }))
  }

  /**
   * Applies a flushed run to the replica's producer state. Returns the producers that it changed and the transactions
   * that it aborted.
   */
  #noteProducers(copy: SegmentReplica, run: readonly CachedBatch[]) {
    const touched: ProducerTable = new Map()
    const inTransactions = new Set<number>()
    const aborted: AbortedRange[] = []
    const { producers } = copy
    const nowMs = this.#log.store.io.clock.nowMs()
    for (const { header, base, end, body } of run) {
      const part = transactionPart(header, body)
      if (part !== null) {
        const { producerId } = header
        inTransactions.add(producerId)
        const range = abortedBy(producers, { producerId, base, part })
        if (range !== null) aborted.push(range)
      }
      if (producers !== null) noteBatch(producers, header, base, end, nowMs, part)
      noteBatch(touched, header, base, end, nowMs, part)
    }
    copy.aborted.push(...aborted)
    // Use the full state for transactional producers, because the run alone does not show where their transactions
    // began.
    for (const producerId of inTransactions) {
      const state = producers?.get(producerId)
      if (state !== undefined) touched.set(producerId, state)
    }
    return { touched: [...touched.values()], aborted }
  }
}

/**
 * A journal entry that writes a batch again. It acknowledges nothing, because the batch is durable already. It holds
 * the bytes, because the cache may release them meanwhile.
 */
function againOf({ kind, segmentId, base, end, body, cached }: CachedBatch): JournalEntry {
  return { kind, segmentId, base, end, body, placed: nothing, written: nothing, durable: lend(cached.slabs) }
}

function nothing(): void {}
