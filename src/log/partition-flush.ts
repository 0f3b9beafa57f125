/**
 * Writes the batches of one partition to its segment files: from the journal when the flusher says so (`flusher.ts`), or past the
 * journal (`straight-runs.ts`). A checkpoint entry follows each write; only then may the journal and the cache let the batches go.
 */
import type { Offset } from '../base/ids.ts'
import { transactionPart } from '../wire/control-batch.ts'
import type { BackgroundPace } from './background-pace.ts'
import type { CachedBatch } from './batches-in-memory.ts'
import { CheckpointNote } from './checkpoint-note.ts'
import type { JournalRun } from './forwarding.ts'
import type { JournalEntry } from './journal.ts'
import type { JournalFile } from './journal-files.ts'
import { lend } from './log-cache.ts'
import type { PartitionLog } from './partition-log.ts'
import { noteBatch, type ProducerTable } from './producers.ts'
import type { SegmentCopy } from './segment-copy.ts'
import { type AbortedRange, abortedBy } from './transactions.ts'

export class PartitionFlush {
  readonly #log: PartitionLog
  /** The copy whose file the flusher is writing. */
  #flushing: SegmentCopy | null = null

  constructor(log: PartitionLog) {
    this.#log = log
  }

  /** Tells the flusher, if there is anything to flush. */
  request(): void {
    if (this.needsFlush) this.#log.store.flusher.add(this)
  }

  // Asked of thousands of partitions in a row: without an iterator each, which costs more than the rest.
  get unflushedBytes(): number {
    let bytes = 0
    for (let i = this.#log.firstUndone(); i < this.#log.copies.length; i++) {
      const copy = this.#log.copies[i] as SegmentCopy
      if (copy.isUnflushed) bytes += copy.unflushedBytes
    }
    return bytes
  }

  /** A sealed copy waits for the rest of its bytes and its seal file. */
  get awaitsSeal(): boolean {
    for (let i = this.#log.firstUndone(); i < this.#log.copies.length; i++) {
      const copy = this.#log.copies[i] as SegmentCopy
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
   * Flushes the next run, in order of offsets, and seals a copy that is complete. Resolves to whether there was anything
   * to do; rejects with what the disk says. One batch may be longer than `bytesMax`: with a `pace` its bytes go in pieces, too.
   */
  async flushNext(bytesMax: number, pace: BackgroundPace | null = null): Promise<boolean> {
    const copy = this.#nextToFlush()
    if (copy === null || this.#log.store.straight.has(copy)) return false
    this.#flushing = copy
    // Counts as a reader, so that the files are not removed under it.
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

  /** Whether the copy's file may be written past the journal: the flusher is not at it, and nothing that somebody counts on is written over. */
  mayGoStraight(copy: SegmentCopy): boolean {
    if (this.#flushing === copy || copy.end !== null) return false
    // What was cut off is alive until the journal says so, and a checkpoint would overtake what waits there to be said.
    if (this.#log.store.statesCopies) {
      const isFree = !copy.mayHaveRest && !this.#log.notesBehindBatches.has(copy.id)
      return this.#log.store.straight.areInCluster && copy.facts.isOnDisk && isFree
    }
    // Producers go from one copy to the next.
    return !copy.facts.isOnDisk && this.#log.firstUnflushed() === copy
  }

  /**
   * Brings batches that the journal does not have to the copy's file, behind all that it lacks before them. They are durable when the journal
   * says how far the file has come.
   */
  async writeStraight(copy: SegmentCopy, batches: readonly CachedBatch[]): Promise<void> {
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

  /** The file has the run, which may yet be cut off; what of it is committed by now is certain, and may leave the memory. */
  #noteHeld(copy: SegmentCopy, run: readonly CachedBatch[], durable: () => void): void {
    copy.batches.noteHeld(run.findLast(batch => !batch.isCut)?.end ?? copy.base)
    this.#noteRun(copy, this.#certainRun(copy), durable)
  }

  /** What the file has, and what is committed by now. */
  #certainRun(copy: SegmentCopy): CachedBatch[] {
    return copy.nextRun(Number.POSITIVE_INFINITY, Math.min(copy.held.end, this.#committedEnd(copy)) as Offset)
  }

  /**
   * Before a stop in order: programs of before look in the journal for all that may yet be cut off. Where batches follow there already, they would
   * take what comes now for lost, and the copy from other nodes.
   */
  giveHeld(only: SegmentCopy | null = null): void {
    for (const copy of only === null ? this.#log.unflushed() : [only]) {
      if (copy.isDropped || copy.held.end === copy.progress.flushedEnd) continue
      this.#noteRun(copy, this.#certainRun(copy))
      const isLast = copy === only || copy.held.end === copy.nextOffset
      for (const batch of isLast ? copy.batches.held() : []) this.#log.store.journal.append(againOf(batch))
    }
  }

  /** The first that has something for its file; it may have to wait until it is known what of it is committed. */
  #nextToFlush(): SegmentCopy | null {
    for (const copy of this.#log.unflushed()) {
      const mayEnd = copy.end !== null && copy.cutsUnderWay === 0
      if (mayEnd || copy.nextRun(1, this.#committedEnd(copy)).length > 0) return copy
    }
    return null
  }

  /** Before anybody knows: a node by itself had committed what was durable. */
  #committedEnd(copy: SegmentCopy): Offset {
    const known = this.#log.options.committedEnd(copy)
    return known ?? (copy.facts.isOnDisk ? copy.base : copy.durableEnd)
  }

  async #flushRun(copy: SegmentCopy, run: readonly CachedBatch[], pace: BackgroundPace | null): Promise<void> {
    await this.#log.files.write(copy, copy.batches.lackingOf(run), pace)
    if (!copy.isDropped) this.#noteRun(copy, run)
  }

  /** The file has a run that stays. `waiting`: so many at its end are not durable before the journal says so. */
  #noteRun(copy: SegmentCopy, run: readonly CachedBatch[], durable = nothing, waiting = 0): void {
    copy.noteFlushed(run)
    const { touched, aborted } = this.#noteProducers(copy, run)
    for (const batch of run.slice(0, run.length - waiting)) {
      batch.unpin()
      this.#log.store.cache.flushed(batch)
    }
    if (copy.isCache) copy.vouchedBytes = copy.progress.flushedBytes
    else this.#log.store.journal.append(new CheckpointNote(copy, touched, { aborted, durable }))
  }

  /** Brings the flushed producers up to a run; returns what the run changed. */
  #noteProducers(copy: SegmentCopy, run: readonly CachedBatch[]) {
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
    // A run alone does not tell where their transactions began.
    for (const producerId of inTransactions) {
      const state = producers?.get(producerId)
      if (state !== undefined) touched.set(producerId, state)
    }
    return { touched: [...touched.values()], aborted }
  }
}

/** The same bytes once more: who wrote them has been told, and the cache may let go of them meanwhile. */
function againOf({ kind, segmentId, base, end, body, cached }: CachedBatch): JournalEntry {
  return { kind, segmentId, base, end, body, placed: nothing, written: nothing, durable: lend(cached.slabs) }
}

function nothing(): void {}
