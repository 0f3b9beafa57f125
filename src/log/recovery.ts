/**
 * From what the disk holds to a partition's log that serves: sealed copies with a seal file are taken as they are; for the rest,
 * the file is cut to its checkpoint and the journal supplies what comes after. Only unsealed tails are looked at.
 *
 * What was durable and cannot be found is never passed over in silence: it becomes a hole, which readers are told of, or,
 * where nobody can say how much is missing, the partition takes no appends until an operator accepts the loss.
 */

import { crc32c } from '../base/crc32c.ts'
import { isPassing } from '../base/errors.ts'
import type { LeaderEpoch, Offset, Position } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { peekRope, type Rope } from '../base/rope.ts'
import { transactionPart } from '../wire/control-batch.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  batchUnsummedBytes,
  readBatchHeader,
  readBatchHeaderOfRope,
} from '../wire/record-batch.ts'
import { areTimesSettled } from '../wire/record-times.ts'
import { CachedBatch } from './batches-in-memory.ts'
import type { Held, Progress } from './checkpoint.ts'
import type { Descriptors } from './descriptors.ts'
import type { DroppedCopy, FoundBatch, FoundSegment } from './found-segment.ts'
import type { LogStore } from './log-store.ts'
import type { PartitionLog, PartitionLogOptions } from './partition-log.ts'
import { folderOfPartition, segmentPath } from './paths.ts'
import { toProducers } from './producer-table.ts'
import { mergeProducer, noteBatch, type ProducerState, type ProducerTable, putProducer, tableOf } from './producers.ts'
import { endOf, type Found, readBatchAt, walkFile } from './read.ts'
import { producersAtEndOf } from './replay.ts'
import { type CopyRecord, SegmentCopy } from './segment-copy.ts'
import { type AbortedRange, abortedBy } from './transactions.ts'
import { syncFile, syncFolder, syncFolderIfThere } from './whole-file.ts'

/** Loading what the journal has goes hand in hand with flushing, so that a start needs no more memory than running does. */
const loadPressureMax = 0.9
const flushBytes = 8 << 20
/** How long a disk that was full is not asked again. */
const fullRetryMs = 250

/** The progress of an empty file. */
const emptyFile = {
  flushedBytes: 0 as Position,
  checksum: 0,
  maxTimestamp: -1,
  maxTimestampBase: -1 as Offset,
  records: 0,
}

export interface RecoveredPartition {
  readonly copies: SegmentCopy[]
  /** Takes the batches that only the journal has into memory. */
  load(log: PartitionLog): Promise<void>
}

export async function recoverPartition(
  options: PartitionLogOptions,
  records: readonly CopyRecord[],
  logStartOffset: Offset,
  names: ReadonlySet<string>,
): Promise<RecoveredPartition> {
  return new Recovery(options, records, logStartOffset).run(names)
}

/** As of what the file holds; null where nobody said them here. */
function producersOfCopy({ facts, producersInTable }: FoundSegment): ProducerTable | null {
  const known = producersInTable ?? facts?.producersAtBase ?? null
  return known === null ? null : tableOf(known)
}

class Recovery {
  readonly #options: PartitionLogOptions
  readonly #records: readonly CopyRecord[]
  readonly #logStartOffset: Offset
  readonly #folder: string
  readonly #store: LogStore
  readonly #copies: SegmentCopy[] = []
  readonly #found = new Map<SegmentCopy, FoundSegment>()
  readonly #salvaged: SegmentCopy[] = []
  readonly #flushedProducers: ProducerTable = new Map()
  /** Transactions whose abort markers were found where no checkpoint tells of them. */
  readonly #aborted: AbortedRange[] = []
  #fullUntilMs = Number.NEGATIVE_INFINITY

  constructor(options: PartitionLogOptions, records: readonly CopyRecord[], logStartOffset: Offset) {
    this.#logStartOffset = logStartOffset
    this.#options = options
    this.#records = records
    this.#store = options.store
    this.#folder = folderOfPartition(options.topicId, options.index)
  }

  /** `names`: of the files in the partition's folder. */
  async run(names: ReadonlySet<string>): Promise<RecoveredPartition> {
    // The seal of a copy that was given up is not that of the one that has come back: a crash may have left it.
    const hasSeal = (record: CopyRecord) =>
      record.end !== null && names.has(this.#name(record, 'seal')) && !this.#store.hasFormer(record.id)
    const flushedCount = this.#records.findLastIndex(hasSeal) + 1
    // Segments were flushed in order; copies of replicated ones are not.
    const isFlushed = (record: CopyRecord, i: number) => hasSeal(record) || (i < flushedCount && !record.facts.isOnDisk)
    const sealed = this.#records.filter(isFlushed).map(record => this.#takeFlushed(record, names))
    // What the journal still has of a sealed segment may go now. A killed process may have left its seal's name unsynced.
    if (sealed.some(wasInJournal => wasInJournal))
      await this.#store.whenRoom(() => syncFolder(this.#store.io.disk, this.#folder))
    await this.#takeProducersOfSeal(this.#records.some(record => record.end === null && !record.facts.isOnDisk))
    for (const [i, record] of this.#records.entries())
      if (!isFlushed(record, i)) await this.#takeUnflushed(record, names)
    // Before anything is flushed: checkpoints that are written meanwhile must say so, too.
    for (const copy of this.#copies) if (copy.end === null) copy.suspect(this.#isSuspect(copy))
    return {
      copies: this.#copies.sort((a, b) => a.base - b.base || a.id - b.id),
      load: log => this.#load(log),
    }
  }

  #name(record: CopyRecord, ending: string): string {
    return `${segmentPath('', record).slice(1)}.${ending}`
  }

  #path(record: CopyRecord): string {
    return segmentPath(this.#folder, record)
  }

  /** Returns whether the journal had something of it. */
  #takeFlushed(record: CopyRecord, names: ReadonlySet<string>): boolean {
    const wasInJournal = this.#store.discardFound(record.id)
    const { descriptors } = this.#store
    const copy = SegmentCopy.flushed({ record, path: this.#path(record), descriptors, seal: null })
    this.#copies.push(copy)
    if (record.state === 'deleting' || record.end === null) return wasInJournal
    if (!names.has(this.#name(record, 'log'))) this.#hole(copy, record.end, record.base)
    else if (!names.has(this.#name(record, 'seal'))) {
      this.#report(`${copy.sealPath} is missing; its index is rebuilt when needed`)
    }
    return wasInJournal
  }

  /** Producers as of the last sealed copy. `areNeeded`: a standalone node goes on with them, so they are worked out if need be. */
  async #takeProducersOfSeal(areNeeded: boolean): Promise<void> {
    const last = this.#copies.at(-1)
    if (last === undefined) return
    let why: string | null = null
    let producers: readonly ProducerState[] | null = null
    try {
      const { body } = await last.seal()
      if (body.knowsProducers) producers = toProducers(body.producers)
    } catch (error) {
      why = error instanceof Error ? error.message : String(error)
    }
    if (producers === null && areNeeded) {
      const { descriptors, io } = this.#store
      const copyAt = (offset: Offset) => this.#copies.findLast(({ base }) => base <= offset) ?? null
      const log = { descriptors, logStartOffset: this.#logStartOffset, copyAt, nowMs: io.clock.nowMs() }
      producers = await producersAtEndOf(log, last)
      if (producers === null) why ??= `${last.sealPath} has no producer state`
    }
    for (const state of producers ?? []) putProducer(this.#flushedProducers, state)
    if (why === null) return
    const outcome = 'retries of producers that wrote before it may be stored twice'
    this.#report(`${why}; ${producers === null ? outcome : 'the producer state was rebuilt from the records'}`)
  }

  async #takeUnflushed(record: CopyRecord, names: ReadonlySet<string>): Promise<void> {
    const found = this.#store.takeFound(record.id)
    const { isOnDisk } = record.facts
    if (found.dropped !== null) await this.#removeFormer(record, found.dropped)
    const hasFile = names.has(this.#name(record, 'log')) && found.dropped === null
    const copy = new SegmentCopy({
      record,
      producers: isOnDisk ? producersOfCopy(found) : this.#isNew(record, found) ? null : this.#flushedProducers,
      path: this.#path(record),
      descriptors: this.#store.descriptors,
      indexIntervalBytes: this.#options.indexIntervalBytes(),
      aborted: found.aborted,
      ...(found.progress === null ? {} : { progress: found.progress, points: found.points }),
    })
    // A row that is not the partition's first has no producers of its own: what is known already stays.
    if (!isOnDisk) for (const state of found.producersInTable ?? []) putProducer(this.#flushedProducers, state)
    const { producers } = copy
    if (producers !== null) for (const state of found.producersSince) mergeProducer(producers, state)
    if (record.state === 'deleting' && !hasFile) {
      await this.#takeRemoved(copy, found)
      return
    }
    // What went straight to the file may have been cut off, or never been told of. It is cut now without a sync: a power loss may bring it back.
    copy.mayHaveRest = hasFile && isOnDisk && (found.held !== null || this.#store.straight.areInCluster)
    if (!hasFile || (found.held?.end ?? 0) <= copy.progress.flushedEnd) found.held = null
    copy.hasFile = hasFile && (copy.progress.flushedBytes > 0 || found.held !== null)
    if (copy.hasFile && copy.leaderEpoch < 0) copy.leaderEpoch = await epochOf(copy, this.#store.descriptors)
    const salvaged = await this.#checkFile(copy, hasFile, found)
    if (salvaged !== null) {
      this.#salvaged.push(salvaged)
      found.held = null
    }
    this.#copies.push(salvaged ?? copy)
    this.#found.set(salvaged ?? copy, found)
  }

  /** Nothing is here of it, or of what was before it: only an archive may know who wrote that. */
  #isNew({ base }: CopyRecord, { progress, batches, producersInTable }: FoundSegment): boolean {
    // A checkpoint table has a row for it even while it waits for the archive.
    const isUntold = (progress?.flushedEnd ?? base) === base && batches.length === 0 && producersInTable === null
    return isUntold && base > 0 && this.#copies.length === 0
  }

  /** Files of a copy that was given up before this one began. */
  async #removeFormer(record: CopyRecord, { file }: DroppedCopy): Promise<void> {
    const { disk } = this.#store.io
    for (const ending of ['log', 'seal']) await disk.remove(`${this.#path(record)}.${ending}`)
    await syncFolderIfThere(disk, this.#folder)
    file.pins--
  }

  /** Its removal had begun, or it never had a file: of what the journal has of it only the producers matter. */
  async #takeRemoved(copy: SegmentCopy, found: FoundSegment): Promise<void> {
    for (const batch of found.batches) {
      const bytes = await this.#store.readFound(batch)
      const header = readBatchHeaderOfRope(bytes)
      if (header !== null) this.#noteFlushed(header, batch, bytes)
      batch.file.pins--
    }
    copy.isDropped = true
    this.#copies.push(copy)
  }

  #noteFlushed(header: BatchHeader, { base, end }: Pick<FoundBatch, 'base' | 'end'>, bytes: Rope): void {
    const nowMs = this.#store.io.clock.nowMs()
    const part = transactionPart(header, bytes)
    const aborted = abortedBy(this.#flushedProducers, { producerId: header.producerId, base, part })
    if (aborted !== null) this.#aborted.push(aborted)
    noteBatch(this.#flushedProducers, header, base, end, nowMs, part)
  }

  /**
   * Cuts what no checkpoint vouches for: the journal has it, or it was on its way to the file when the process ended, and nobody was
   * told that it is durable. Where something is missing (the journal was damaged, a seal file is lost), or where the file is too short,
   * returns a copy of what is sound in the file instead.
   */
  async #checkFile(copy: SegmentCopy, hasFile: boolean, found: FoundSegment): Promise<SegmentCopy | null> {
    const { flushedBytes, flushedEnd } = copy.progress
    const nothing = { ...copy.progress, ...emptyFile, flushedEnd: copy.base }
    if (!hasFile) return flushedBytes > 0 ? this.#salvage(copy, nothing, false) : null
    const { descriptors } = this.#store
    const size = await descriptors.use(copy.logPath, 'read', file => file.size())
    if (size < flushedBytes) return this.#salvage(copy, await this.#sound(copy, nothing, size), true)
    if (size > flushedBytes && !copy.facts.isOnDisk && this.#isMissed(copy, found, size)) {
      const kept = await this.#sound(copy, copy.progress, size)
      if (kept.flushedEnd > flushedEnd) {
        // Perhaps nobody has synced it.
        await descriptors.use(copy.logPath, 'create', file => syncFile(file, copy.logPath))
        return this.#salvage(copy, kept, true)
      }
    }
    if (size <= flushedBytes) copy.mayHaveRest = false
    const keptBytes = Math.max(flushedBytes, found.held?.bytes ?? 0)
    if (size > keptBytes) await descriptors.use(copy.logPath, 'read', file => file.truncate(keptBytes))
    return null
  }

  /** Whether a file of `size` bytes may be all that is left of something behind its checkpoint. */
  #isMissed({ progress: { flushedEnd, flushedBytes }, end }: SegmentCopy, found: FoundSegment, size: number): boolean {
    if (end !== null && flushedEnd >= end) return false
    const isInJournal = found.batches.some(batch => batch.base === flushedEnd)
    if (!this.#store.isJournalDamaged && found.lost.length === 0) return end !== null && !isInJournal
    let bytes = flushedBytes as number
    for (const { length } of found.batches) bytes += length
    return size > bytes || !isInJournal
  }

  /** The copy with what was kept of its file; what its checkpoint says beyond that is a hole. */
  #salvage(copy: SegmentCopy, kept: Progress, hasFile: boolean): SegmentCopy {
    const { progress } = copy
    // What lies below the log start was being removed.
    if ((copy.end ?? progress.flushedEnd) > this.#logStartOffset) this.#reportSalvage(copy, kept)
    const salvaged = new SegmentCopy({
      record: { ...copy, state: copy.end === null ? 'open' : 'sealed', bytes: 0, maxTimestamp: -1 },
      producers: copy.producers,
      path: copy.logPath.slice(0, -'.log'.length),
      descriptors: this.#store.descriptors,
      indexIntervalBytes: this.#options.indexIntervalBytes(),
      progress: kept,
      aborted: [
        ...copy.aborted.filter(({ lastOffset }) => lastOffset < kept.flushedEnd),
        ...this.#aborted.filter(({ lastOffset }) => lastOffset >= progress.flushedEnd && lastOffset < kept.flushedEnd),
      ],
      points: copy.index?.points.filter(point => point.position < kept.flushedBytes) ?? [],
    })
    salvaged.hasFile = hasFile
    if (kept.flushedEnd < progress.flushedEnd) {
      salvaged.noteHole({ from: kept.flushedEnd, to: progress.flushedEnd })
      salvaged.skipToDurable()
    }
    return salvaged
  }

  #reportSalvage({ logPath, progress }: SegmentCopy, kept: Progress): void {
    this.#report(
      kept.flushedEnd < progress.flushedEnd
        ? `${logPath} is shorter than what was synced: offsets ${kept.flushedEnd} to ${progress.flushedEnd - 1} are lost`
        : `the contents of ${logPath} from offset ${progress.flushedEnd} on are recorded nowhere else: the valid records are kept, up to offset ${kept.flushedEnd - 1}`,
    )
  }

  /** How far a file of `size` bytes is sound, from where `known` ends. */
  async #sound(copy: SegmentCopy, known: Progress, size: number): Promise<Progress> {
    const { descriptors } = this.#store
    const found: Found[] = []
    const range = { from: known.flushedBytes, fromOffset: known.flushedEnd, to: size as Position }
    await walkFile(copy, descriptors, range, one => {
      // What was to go on in the next segment may have been on its way here.
      if (copy.end !== null && endOf(one.header) > copy.end) return false
      found.push(one)
      return true
    })
    let kept = known
    for (const one of found) {
      const bytes = one.position === kept.flushedBytes ? await readBatchAt(copy, descriptors, one) : null
      if (bytes === null) break
      this.#noteFlushed(one.header, { base: one.header.baseOffset, end: endOf(one.header) }, bytes)
      const isNewest = one.header.maxTimestamp > kept.maxTimestamp
      kept = {
        ...kept,
        flushedEnd: endOf(one.header),
        flushedBytes: (one.position + one.header.bytes) as Position,
        checksum: crc32c(peekRope(bytes, 0, batchUnsummedBytes), kept.checksum),
        maxTimestamp: isNewest ? one.header.maxTimestamp : kept.maxTimestamp,
        maxTimestampBase: isNewest ? one.header.baseOffset : kept.maxTimestampBase,
        records: kept.records + one.header.recordCount,
      }
    }
    return kept
  }

  async #load(log: PartitionLog): Promise<void> {
    // Before the file is written on: a checkpoint of a longer file must not pass for one of this.
    for (const copy of this.#salvaged) await log.saveProgress(copy)
    for (const [copy, found] of this.#found) {
      if (found.held !== null) await this.#loadHeld(log, copy, found.held)
      const lost = [...found.lost]
      for (const batch of found.batches) {
        while (lost[0] !== undefined && lost[0].base <= batch.base) this.#lack(copy, lost.shift()?.end)
        if (!this.#isNeeded(copy, batch)) continue
        // Waits only where it must: there may be hundreds of thousands.
        this.#loadBatch(log, copy, batch, this.#store.keptFound(batch) ?? (await this.#store.readFound(batch)))
        if (this.#store.cache.pressure > loadPressureMax) await this.#makeRoom(log)
      }
      for (const { end } of lost) this.#lack(copy, end)
      if (!this.#store.endsWithFiles) this.#lack(copy, found.knownEnd)
      this.#lack(copy, copy.end)
    }
    this.#partProducers(log)
    for (const copy of log.copies) if (!copy.isFlushed) copy.trackTransactions()
    const open = log.copies.at(-1)
    if (open === undefined || open.end !== null || open.facts.isOnDisk) return
    if (open.nextOffset < this.#logStartOffset) this.#hole(open, this.#logStartOffset)
    await this.#judge(log, open)
  }

  /**
   * While what was found is flushed, one state goes through all copies of a node by itself, in the order of the log. From here on
   * each has its own.
   */
  #partProducers(log: PartitionLog): void {
    const state = this.#flushedProducers
    const nowMs = this.#store.io.clock.nowMs()
    for (const copy of log.copies) {
      if (copy.producers !== state) continue
      copy.producers = tableOf(state.values())
      const isAtBase = copy.progress.flushedEnd === copy.base
      if (isAtBase) copy.facts = { ...copy.facts, producersAtBase: [...state.values()] }
      for (const { header, base, end, body } of copy.batches.unflushed())
        noteBatch(state, header, base, end, nowMs, transactionPart(header, body))
    }
  }

  /** What the file has instead of the journal, behind what is certain. Where it is not as it was written the journal may still have it. */
  async #loadHeld(log: PartitionLog, copy: SegmentCopy, held: Held): Promise<void> {
    const { flushedEnd, flushedBytes } = copy.progress
    const { descriptors } = this.#store
    const found: Found[] = []
    const range = { from: flushedBytes, fromOffset: flushedEnd, to: held.bytes }
    const heldEnd = Math.min(held.end, copy.end ?? held.end)
    await walkFile(copy, descriptors, range, one => {
      if (endOf(one.header) > heldEnd) return false
      found.push(one)
      return true
    })
    for (const one of found) {
      const bytes = one.position === copy.bytes ? await readBatchAt(copy, descriptors, one) : null
      if (bytes === null) break
      this.#take(copy, new CachedBatch(log, copy, one.header, one.header.baseOffset, this.#store.cache.admit(bytes)))
      copy.batches.noteHeld(copy.nextOffset)
      await this.#makeRoom(log)
    }
  }

  /** What is not is let go. */
  #isNeeded(copy: SegmentCopy, batch: FoundBatch): boolean {
    // What was not committed when the segment was sealed went on into the next one.
    const isBehindEnd = copy.end !== null && batch.base >= copy.end
    if (batch.end > copy.nextOffset && !isBehindEnd) return true
    batch.file.pins--
    return false
  }

  #loadBatch(log: PartitionLog, copy: SegmentCopy, batch: FoundBatch, bytes: Rope): void {
    if (batch.base > copy.nextOffset) this.#hole(copy, batch.base)
    const header = readBatchHeaderOfRope(bytes)
    invariant(header !== null && header.baseOffset === batch.base, 'the journal was checked when it was read')
    // No checkpoint says which release gave it its place.
    if (this.#found.get(copy)?.progress === null && !areTimesSettled(header, bytes)) copy.doubtTimes()
    const cached = new CachedBatch(log, copy, header, batch.base, this.#store.cache.admit(bytes))
    // Replay has pinned the file for it.
    cached.file = batch.file
    this.#take(copy, cached)
  }

  #take(copy: SegmentCopy, batch: CachedBatch): void {
    copy.add(batch)
    copy.settle(batch)
    copy.noteReadable(batch)
  }

  /** All below `to` was there once, and what follows keeps its offsets. What lay behind the copy's end was not committed when it was sealed. */
  #lack(copy: SegmentCopy, to: Offset | null = null): void {
    const end = Math.min(to ?? 0, copy.end ?? Number.POSITIVE_INFINITY) as Offset
    if (end > copy.nextOffset) this.#hole(copy, end)
  }

  /**
   * On a full disk the rest comes into memory all the same, at most as much as the journal holds: the node starts, serves what it has, and takes
   * nothing new before the flusher has had room. Only a node that runs can delete what is old.
   */
  async #makeRoom(log: PartitionLog): Promise<void> {
    const { cache, io } = this.#store
    if (cache.pressure <= loadPressureMax || io.clock.monotonicMs() < this.#fullUntilMs) return
    try {
      while (cache.pressure > loadPressureMax && (await log.flush.flushNext(flushBytes)));
    } catch (error) {
      if (!isPassing(error)) throw error
      this.#fullUntilMs = io.clock.monotonicMs() + fullRetryMs
    }
  }

  #hole(copy: SegmentCopy, to: Offset, from = copy.nextOffset): void {
    // Below the log start nobody misses it: it was to be deleted.
    if (to > this.#logStartOffset) {
      const unless = this.#store.statesCopies ? ' unless another replica has them' : ''
      this.#report(
        `offsets ${from} to ${to - 1} of ${copy.logPath} are lost; reads there return CORRUPT_MESSAGE${unless}`,
      )
    }
    copy.noteHole({ from, to })
  }

  /** Whether an open copy may have lost a tail that nobody can measure. */
  #isSuspect(active: SegmentCopy): boolean {
    const missedDamage = (this.#found.get(active)?.damageSeen ?? 0) < this.#store.damage
    return active.progress.suspect || missedDamage
  }

  /** Reports a suspect partition. That its loss was accepted is remembered: the next start needs no telling. */
  async #judge(log: PartitionLog, active: SegmentCopy): Promise<void> {
    if (!active.progress.suspect) return
    const accepted = this.#store.settings.acceptDataLoss
    if (accepted) {
      active.suspect(false)
      await log.saveProgress(active)
    }
    this.#report(
      accepted
        ? `${active.logPath} may have lost records from offset ${active.nextOffset} on; the loss was accepted, writes continue there`
        : `${active.logPath} may have lost records from offset ${active.nextOffset} on; it takes no appends until a start with --accept-data-loss`,
    )
  }

  #report(what: string): void {
    this.#store.hooks.report({ event: 'damage', what })
  }
}

/** Batches may come before the metadata that tells of their segment, which may be behind again by now: they say the epoch themselves. */
function epochOf(copy: SegmentCopy, descriptors: Descriptors): Promise<LeaderEpoch> {
  return descriptors.use(copy.logPath, 'read', async file => {
    const bytes = Buffer.alloc(batchHeaderBytes)
    await file.read(bytes, 0)
    const { magic, leaderEpoch } = readBatchHeader(bytes)
    return (magic === 2 ? leaderEpoch : copy.leaderEpoch) as LeaderEpoch
  })
}
