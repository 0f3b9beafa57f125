/**
 * Writes the batches of one partition to its segment files: after the journal when the flusher picks it (`flusher.ts`),
 * or bypassing the journal (`journal-bypass.ts`). A checkpoint entry follows each write. Only then may the journal and
 * the cache release the batches.
 */

import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { transactionPart } from '../../wire/control-batch.ts'
import type { BackgroundWriteThrottle } from '../disk/background-throttle.ts'
import type { DiskFullTracker } from '../disk/disk-full-tracker.ts'
import type { LogIo } from '../disk/log-io.ts'
import type { Journal } from '../journal/journal.ts'
import type { JournalFile } from '../journal/journal-files.ts'
import { noteBatch, type ProducerStates } from '../producers/producers.ts'
import { type AbortedRange, abortedBy } from '../producers/transactions.ts'
import type { LogCache } from '../segments/log-cache.ts'
import type { BatchInMemory, SegmentReplica } from '../segments/segment-replica.ts'
import { CheckpointJournalEntry } from './checkpoint-entry.ts'
import type { JournalRun } from './forwarding.ts'
import type { JournalBypass } from './journal-bypass.ts'
import type { PartitionFiles } from './partition-files.ts'

/** What a partition's flush needs of the log manager. */
export interface FlushHost {
  readonly io: LogIo
  readonly room: DiskFullTracker
  readonly journal: Journal
  readonly cache: LogCache
  readonly straight: JournalBypass
  readonly flusher: { readonly isPressed: boolean; add(flush: PartitionFlusher): void }
  readonly recordsReplicas: boolean
}

/** What the flush needs of its partition's log. `log/partition-log.ts` describes the members. */
export interface FlushedLog {
  readonly logManager: FlushHost
  readonly options: { readonly committedEnd: (replica: SegmentReplica) => Offset | null }
  readonly files: PartitionFiles
  readonly replicas: readonly SegmentReplica[]
  readonly notesBehindBatches: ReadonlyMap<SegmentId, number>
  readonly hasDroppedFiles: boolean
  unflushed(): Iterable<SegmentReplica>
  firstUndone(): number
  firstUnflushed(): SegmentReplica | null
  removeFormer(replica: SegmentReplica): Promise<void>
}

export class PartitionFlusher {
  readonly #log: FlushedLog
  /** The replica whose file the flusher is writing. */
  #flushing: SegmentReplica | null = null

  constructor(log: FlushedLog) {
    this.#log = log
  }

  /** Notifies the flusher if there is anything to flush. */
  request(): void {
    if (this.needsFlush) this.#log.logManager.flusher.add(this)
  }

  // The bytes that are in the journal but not yet in segment files. Called for thousands of partitions in a row, so it
  // avoids an iterator, which would cost more than the rest of the work.
  get unflushedBytes(): number {
    let bytes = 0
    for (let i = this.#log.firstUndone(); i < this.#log.replicas.length; i++) {
      const replica = this.#log.replicas[i] as SegmentReplica
      if (replica.isUnflushed) bytes += replica.unflushedBytes
    }
    return bytes
  }

  /** Whether a sealed replica is waiting for its last batches to be flushed and its seal file to be written. */
  get awaitsSeal(): boolean {
    for (let i = this.#log.firstUndone(); i < this.#log.replicas.length; i++) {
      const replica = this.#log.replicas[i] as SegmentReplica
      if (replica.end !== null && replica.isUnflushed) return true
    }
    return false
  }

  /** Whether the oldest replica with work left is a cache copy. */
  get isCacheNext(): boolean {
    return this.#log.firstUnflushed()?.isCache === true
  }

  get needsFlush(): boolean {
    return this.awaitsSeal || this.unflushedBytes > 0
  }

  /** The oldest journal file that this partition needs. */
  oldestJournalFile(): JournalFile | null {
    let oldest: JournalFile | null = null
    for (const replica of this.#log.unflushed()) {
      const file = replica.batches.oldestInJournal?.file ?? null
      if (file !== null && (oldest === null || file.seq < oldest.seq)) oldest = file
    }
    return oldest
  }

  *runsInJournal(): IterableIterator<JournalRun> {
    for (const replica of this.#log.unflushed()) {
      const first = replica.batches.oldestInJournal
      if (first === null || first.file === null) continue
      const bytes = replica.durableBytes - first.position
      const isStuck = replica.facts.isOnDisk && first.end > this.#committedEnd(replica)
      yield {
        oldest: first.file,
        bytes,
        count: replica.batches.lackingCount,
        isStuck,
        entries: () => replica.batches.inJournal(),
      }
    }
  }

  /**
   * Flushes the next batches in offset order, and writes the seal file of a complete replica. Resolves to whether there
   * was anything to do, and rejects with the disk's error. A single batch may exceed `bytesMax`; with `pace`, such a
   * batch is written in pieces too.
   */
  async flushNext(bytesMax: number, pace: BackgroundWriteThrottle | null = null): Promise<boolean> {
    const replica = this.#nextToFlush()
    if (replica === null || this.#log.logManager.straight.has(replica)) return false
    if (this.#log.logManager.room.isRefused('reserve'))
      throw new TidelogError('DISK_FULL', 'the remaining space is reserved for the journal')
    this.#flushing = replica
    // Register as a reader, so that the files are not removed during the flush.
    replica.beginRead()
    try {
      if (!replica.hasFile && this.#log.hasDroppedFiles) await this.#log.removeFormer(replica)
      const holds = replica.held.end > replica.progress.flushedEnd
      const run = holds ? this.#certainRun(replica) : replica.nextRun(bytesMax, this.#committedEnd(replica))
      if (run.length > 0) await this.#flushRun(replica, run, pace)
      else if (replica.unflushedBytes === 0 && replica.progress.flushedEnd < replica.durableEnd) replica.skipToDurable()
      const isComplete = replica.end !== null && replica.progress.flushedEnd === replica.end
      const mustSeal = isComplete && !replica.isDropped && replica.cutsUnderWay === 0
      if (mustSeal) await this.#log.files.seal(replica)
      return run.length > 0 || mustSeal
    } finally {
      this.#flushing = null
      replica.endRead()
    }
  }

  /**
   * Whether batches may bypass the journal and go directly to this replica's file. The flusher must not be writing the
   * file, and no bytes that are still needed may be overwritten.
   */
  mayGoStraight(replica: SegmentReplica): boolean {
    if (this.#flushing === replica || replica.end !== null) return false
    // Truncated batches in the file must not be overwritten until the truncation is durable in the journal. Also, a
    // direct write's checkpoint would overtake queued journal entries about this replica.
    if (this.#log.logManager.recordsReplicas) {
      const isFree = !replica.mayHaveRest && !this.#log.notesBehindBatches.has(replica.id)
      return this.#log.logManager.straight.areInCluster && replica.facts.isOnDisk && isFree
    }
    // Only the first unflushed replica qualifies, because producer state is carried from one replica to the next.
    return !replica.facts.isOnDisk && this.#log.firstUnflushed() === replica
  }

  /**
   * Writes batches that bypass the journal to the replica's file, after any earlier batches that the file lacks. They
   * are durable once the journal has a checkpoint with the file's new end.
   */
  async writeStraight(replica: SegmentReplica, batches: readonly BatchInMemory[]): Promise<void> {
    const end = batches.at(-1)?.end ?? replica.base
    await replica.holding(async () => {
      if (!replica.hasFile && this.#log.hasDroppedFiles) await this.#log.removeFormer(replica)
      const run = [...replica.batches.unflushed()].filter(batch => batch.end <= end)
      replica.mayHaveRest = true
      await this.#log.files.write(replica, replica.batches.lackingOf(run), null)
      const isCertain = !replica.facts.isOnDisk
      const durable = () => {
        for (const batch of batches) {
          batch.durable()
          if (isCertain && !replica.isDropped) this.#log.logManager.cache.flushed(batch)
        }
        this.#log.logManager.straight.runDurable()
      }
      if (replica.isDropped) durable()
      else if (isCertain) this.#noteRun(replica, run, durable, batches.length)
      else this.#noteHeld(replica, run, durable)
      replica.mayHaveRest = run.some(batch => batch.isCut)
    })
  }

  /**
   * Records that the segment file has these batches, although they may still be truncated. Those that are committed by
   * now count as flushed and may be evicted.
   */
  #noteHeld(replica: SegmentReplica, run: readonly BatchInMemory[], durable: () => void): void {
    replica.batches.noteHeld(run.findLast(batch => !batch.isCut)?.end ?? replica.base)
    this.#noteRun(replica, this.#certainRun(replica), durable)
  }

  /** The batches that bypassed the journal and have since been committed, but do not count as flushed yet. */
  #certainRun(replica: SegmentReplica): BatchInMemory[] {
    return replica.nextRun(Number.POSITIVE_INFINITY, Math.min(replica.held.end, this.#committedEnd(replica)) as Offset)
  }

  /**
   * The first replica that has committed batches to flush or a seal file to write. Other replicas may have to wait
   * until their committed end is known.
   */
  #nextToFlush(): SegmentReplica | null {
    for (const replica of this.#log.unflushed()) {
      const mayEnd = replica.end !== null && replica.cutsUnderWay === 0
      if (mayEnd || replica.nextRun(1, this.#committedEnd(replica)).length > 0) return replica
    }
    return null
  }

  /**
   * The offset below which the replica is committed. Until the core in `chain/` reports it, assume that a standalone
   * broker had committed everything durable, and a cluster node nothing.
   */
  #committedEnd(replica: SegmentReplica): Offset {
    const known = this.#log.options.committedEnd(replica)
    return known ?? (replica.facts.isOnDisk ? replica.base : replica.durableEnd)
  }

  async #flushRun(
    replica: SegmentReplica,
    run: readonly BatchInMemory[],
    pace: BackgroundWriteThrottle | null,
  ): Promise<void> {
    await this.#log.files.write(replica, replica.batches.lackingOf(run), pace)
    if (!replica.isDropped) this.#noteRun(replica, run)
  }

  /**
   * Records that the segment file has these committed batches, and journals a checkpoint. The last `waiting` batches
   * bypassed the journal, and become durable only with that checkpoint.
   */
  #noteRun(replica: SegmentReplica, run: readonly BatchInMemory[], durable = nothing, waiting = 0): void {
    replica.noteFlushed(run)
    const { touched, aborted } = this.#noteProducers(replica, run)
    for (const batch of run.slice(0, run.length - waiting)) {
      batch.unpin()
      this.#log.logManager.cache.flushed(batch)
    }
    if (replica.isCache) {
      replica.vouchedBytes = replica.progress.flushedBytes
      return
    }
    const { journal, flusher } = this.#log.logManager
    const checkpoint = new CheckpointJournalEntry(replica, touched, { aborted, durable })
    if (durable === nothing && !flusher.isPressed) journal.ride(checkpoint)
    else journal.append(checkpoint)
  }

  /**
   * Applies flushed batches to the replica's producer state. Returns the producers that they changed and the
   * transactions that they aborted.
   */
  #noteProducers(replica: SegmentReplica, run: readonly BatchInMemory[]) {
    const touched: ProducerStates = new Map()
    const inTransactions = new Set<number>()
    const aborted: AbortedRange[] = []
    const { producers } = replica
    const nowMs = this.#log.logManager.io.clock.nowMs()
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
    replica.noteAborted(aborted)
    // Use the full state for transactional producers, because these batches alone do not show where their transactions
    // began.
    for (const producerId of inTransactions) {
      const state = producers?.get(producerId)
      if (state !== undefined) touched.set(producerId, state)
    }
    return { touched: [...touched.values()], aborted }
  }
}

function nothing(): void {}
