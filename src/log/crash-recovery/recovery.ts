/**
 * Crash recovery of one partition's log. Sealed replicas with a seal file are accepted as they are. Any other replica's
 * file is truncated to its checkpoint, and the journal supplies the batches that follow. Only unsealed tails are read.
 *
 * Durable records that cannot be found are never skipped silently. They become a hole, for which readers get an error.
 * If the extent of the loss is unknown, the partition refuses appends until an operator accepts the loss.
 */

import { crc32c } from '../../base/crc32c.ts'
import { isTransient } from '../../base/errors.ts'
import type { LeaderEpoch, Offset, Position, TopicId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { peekRope, type Rope } from '../../base/rope.ts'
import { transactionPart } from '../../wire/control-batch.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  batchUnsummedBytes,
  hasExactTime,
  readBatchHeader,
  readBatchHeaderOfRope,
} from '../../wire/record-batch.ts'
import { areTimesSettled } from '../../wire/record-times.ts'
import type { LogIo } from '../disk/log-io.ts'
import { folderOfPartition, segmentPath } from '../disk/paths.ts'
import { syncFolder, syncFolderIfThere } from '../disk/whole-file.ts'
import type { PartitionFlusher } from '../flushing/partition-flush.ts'
import { toProducers } from '../producers/producer-schema.ts'
import {
  byProducerId,
  mergeProducer,
  noteBatch,
  type ProducerState,
  type ProducerStates,
  putProducer,
} from '../producers/producers.ts'
import { type AbortedRange, abortedBy } from '../producers/transactions.ts'
import { type BatchOwner, CachedBatch } from '../segments/batches-in-memory.ts'
import type { Held, Progress } from '../segments/checkpoint.ts'
import type { FileDescriptorCache } from '../segments/descriptors.ts'
import type { LogCache } from '../segments/log-cache.ts'
import { endOf } from '../segments/scan.ts'
import { type BatchInMemory, type ReplicaRecord, SegmentReplica } from '../segments/segment-replica.ts'
import { type BatchInFile, readBatchAt, walkFile } from '../segments/walk-file.ts'
import type { DroppedReplica, FoundBatch, FoundSegment } from './found-segment.ts'
import type { JournalFindings } from './journal-findings.ts'
import { producersAtEndOf } from './producer-replay.ts'

/**
 * Above this cache pressure, recovery flushes before it loads more from the journal, so that a start needs no more
 * memory than normal operation.
 */
const loadPressureMax = 0.9
const flushBytes = 8 << 20
/** How long recovery skips flushing after it has found the disk full. */
const fullRetryMs = 250

/** The flush progress of an empty segment file. */
const emptyFile = {
  flushedBytes: 0 as Position,
  checksum: 0,
  maxTimestamp: -1,
  maxTimestampBase: -1 as Offset,
  records: 0,
}

export interface RecordAtStart extends ReplicaRecord {
  /** On a cluster node: whether the segment has no other replica. Expensive. */
  readonly isSole?: () => boolean
}

/**
 * What recovery needs of the log manager, which has replayed the journal. `log/log-manager.ts` describes the members.
 */
export interface CrashRecoveryHost {
  readonly io: LogIo
  readonly settings: { readonly acceptDataLoss: boolean }
  readonly hooks: { readonly report: (event: { event: 'damage'; what: string }) => void }
  readonly descriptors: FileDescriptorCache
  readonly cache: LogCache
  readonly straight: { readonly areInCluster: boolean }
  readonly recordsReplicas: boolean
  readonly isJournalDamaged: boolean
  readonly endsWithFiles: boolean
  readonly findings: JournalFindings
  whenRoom<T>(task: () => Promise<T>): Promise<T>
}

export interface CrashRecoveryOptions {
  readonly logManager: CrashRecoveryHost
  readonly topicId: TopicId
  readonly index: number
  readonly indexIntervalBytes: () => number
}

/** The partition's log, into which recovery loads the journal's batches. */
export interface RecoveringLog extends BatchOwner<SegmentReplica> {
  readonly replicas: readonly SegmentReplica[]
  readonly flush: PartitionFlusher
  saveProgress(replica: SegmentReplica): Promise<void>
}

export interface RecoveredPartition {
  readonly replicas: SegmentReplica[]
  /** Loads the batches that only the journal has into memory. */
  load(log: RecoveringLog): Promise<void>
}

export async function recoverLog(
  options: CrashRecoveryOptions,
  records: readonly ReplicaRecord[],
  logStartOffset: Offset,
  names: ReadonlySet<string>,
): Promise<RecoveredPartition> {
  return new CrashRecovery(options, records, logStartOffset).run(names)
}

/** The producer state as of the end of the replica's file. Null if this node never received it. */
function producersOfReplica({ facts, producersInTable }: FoundSegment): ProducerStates | null {
  const known = producersInTable ?? facts?.producersAtBase ?? null
  return known === null ? null : byProducerId(known)
}

class CrashRecovery {
  readonly #options: CrashRecoveryOptions
  readonly #records: readonly RecordAtStart[]
  readonly #logStartOffset: Offset
  readonly #folder: string
  readonly #logManager: CrashRecoveryHost
  readonly #replicas: SegmentReplica[] = []
  readonly #found = new Map<SegmentReplica, FoundSegment>()
  readonly #salvaged: SegmentReplica[] = []
  readonly #flushedProducers: ProducerStates = new Map()
  /** Aborted transactions whose markers were found in batches that no checkpoint covers. */
  readonly #aborted: AbortedRange[] = []
  /** Whether `#flushedProducers` still lacks batches of the replicas that were taken so far. */
  #hasBatchesToLoad = false
  #fullUntilMs = Number.NEGATIVE_INFINITY

  constructor(options: CrashRecoveryOptions, records: readonly ReplicaRecord[], logStartOffset: Offset) {
    this.#logStartOffset = logStartOffset
    this.#options = options
    this.#records = records
    this.#logManager = options.logManager
    this.#folder = folderOfPartition(options.topicId, options.index)
  }

  /** `names` lists the files in the partition's folder. */
  async run(names: ReadonlySet<string>): Promise<RecoveredPartition> {
    // A crash may have left the seal file of a dropped replica. It does not apply to a new replica of the same segment.
    const hasSeal = (record: ReplicaRecord) =>
      record.end !== null && names.has(this.#name(record, 'seal')) && !this.#logManager.findings.hasFormer(record.id)
    const flushedCount = this.#records.findLastIndex(hasSeal) + 1
    // A standalone broker flushes its segments in order, so all before the last seal file are complete. A cluster node
    // flushes its replicas in any order, and its metadata snapshot may show a segment as open that was replaced long ago.
    const isFlushed = (record: ReplicaRecord, i: number) =>
      hasSeal(record) || (i < flushedCount && record.end !== null && !record.facts.isOnDisk)
    const sealed = this.#records.filter(isFlushed).map(record => this.#takeFlushed(record, names))
    // The journal entries of a sealed segment may be freed now. Sync the folder first, because a killed process may
    // have left the seal file's name unsynced.
    if (sealed.some(wasInJournal => wasInJournal))
      await this.#logManager.whenRoom(() => syncFolder(this.#logManager.io.disk, this.#folder))
    await this.#takeProducersOfSeal(this.#records.some(record => record.end === null && !record.facts.isOnDisk))
    for (const [i, record] of this.#records.entries())
      if (!isFlushed(record, i)) await this.#takeUnflushed(record, names)
    // Mark the open replicas that may have lost their tail. Do so before anything is flushed, because new checkpoints
    // must record that mark too.
    for (const replica of this.#replicas) if (replica.end === null) replica.suspect(this.#isSuspect(replica))
    return {
      replicas: this.#replicas.sort((a, b) => a.base - b.base || a.id - b.id),
      load: log => this.#load(log),
    }
  }

  #name(record: ReplicaRecord, ending: string): string {
    return `${segmentPath('', record).slice(1)}.${ending}`
  }

  #path(record: ReplicaRecord): string {
    return segmentPath(this.#folder, record)
  }

  /** Adds a fully flushed replica. Returns whether the journal still had entries of it. */
  #takeFlushed(record: ReplicaRecord, names: ReadonlySet<string>): boolean {
    const wasInJournal = this.#logManager.findings.discardFound(record.id)
    const { descriptors } = this.#logManager
    const replica = SegmentReplica.flushed({ record, path: this.#path(record), descriptors, seal: null })
    this.#replicas.push(replica)
    if (record.state === 'deleting' || record.end === null) return wasInJournal
    if (!names.has(this.#name(record, 'log'))) this.#hole(replica, record.end, record.base)
    else if (!names.has(this.#name(record, 'seal'))) {
      this.#report(`${replica.sealPath} is missing; its index is rebuilt when needed`)
    }
    return wasInJournal
  }

  /**
   * Loads the producer state at the end of the last sealed replica from its seal file. If the file lacks it and
   * `areNeeded` is set (a standalone broker continues from that state), the state is rebuilt from the records.
   */
  async #takeProducersOfSeal(areNeeded: boolean): Promise<void> {
    const last = this.#replicas.at(-1)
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
      const { descriptors, io } = this.#logManager
      const replicaAt = (offset: Offset) => this.#replicas.findLast(({ base }) => base <= offset) ?? null
      const log = { descriptors, logStartOffset: this.#logStartOffset, replicaAt, nowMs: io.clock.nowMs() }
      producers = await producersAtEndOf(log, last)
      if (producers === null) why ??= `${last.sealPath} has no producer state`
    }
    for (const state of producers ?? []) putProducer(this.#flushedProducers, state)
    if (why === null) return
    const outcome = 'retries of producers that wrote before it may be stored twice'
    this.#report(`${why}; ${producers === null ? outcome : 'the producer state was rebuilt from the records'}`)
  }

  async #takeUnflushed(record: ReplicaRecord, names: ReadonlySet<string>): Promise<void> {
    const found = this.#logManager.findings.takeFound(record.id)
    const { isOnDisk } = record.facts
    if (found.dropped !== null) await this.#removeFormer(record, found.dropped)
    const hasFile = names.has(this.#name(record, 'log')) && found.dropped === null
    const replica = new SegmentReplica({
      record,
      producers: isOnDisk ? producersOfReplica(found) : this.#isNew(record, found) ? null : this.#flushedProducers,
      path: this.#path(record),
      descriptors: this.#logManager.descriptors,
      indexIntervalBytes: this.#options.indexIntervalBytes(),
      aborted: found.aborted,
      ...(found.progress === null ? {} : { progress: found.progress, points: found.points }),
    })
    // Only a partition's first row in the checkpoint table is sure to list its producers. Once its file has batches, it
    // replaces the seal file's state, which is outdated for the producers that have written and expired since.
    const isReplaced = this.#found.size === 0 && found.producersInTable !== null && replica.progress.flushedBytes > 0
    if (!isOnDisk && isReplaced) this.#flushedProducers.clear()
    if (!isOnDisk) for (const state of found.producersInTable ?? []) putProducer(this.#flushedProducers, state)
    const { producers } = replica
    if (producers !== null) for (const state of found.producersSince) mergeProducer(producers, state)
    if (record.state === 'deleting' && !hasFile) {
      await this.#takeRemoved(replica, found)
      return
    }
    // The file may have leftover bytes of batches that bypassed the journal and were truncated or never checkpointed.
    // They are removed now without a sync, so a power loss may bring them back.
    replica.mayHaveRest = hasFile && isOnDisk && (found.held !== null || this.#logManager.straight.areInCluster)
    if (!hasFile || (found.held?.end ?? 0) <= replica.progress.flushedEnd) found.held = null
    replica.hasFile = hasFile && (replica.progress.flushedBytes > 0 || found.held !== null)
    const isNamed = names.has(this.#name(record, 'log')) || names.has(this.#name(record, 'seal'))
    replica.isBlank = isOnDisk && record.end === null && !isNamed && found.batches.length === 0
    if (replica.hasFile && replica.leaderEpoch < 0)
      replica.leaderEpoch = await epochOf(replica, this.#logManager.descriptors)
    const salvaged = await this.#checkFile(replica, hasFile, found)
    if (salvaged !== null) {
      replica.leaveBudgets()
      this.#salvaged.push(salvaged)
      found.held = null
    }
    const taken = salvaged ?? replica
    this.#hasBatchesToLoad ||= found.batches.length > 0 || found.held !== null
    const isComplete = taken.end !== null && taken.progress.flushedBytes > 0 && !this.#hasBatchesToLoad
    // If its seal file is missing, later segments may have been flushed. Their state must not become this one's.
    if (isComplete && taken.producers === this.#flushedProducers)
      taken.producers = byProducerId(this.#flushedProducers.values())
    this.#replicas.push(taken)
    this.#found.set(taken, found)
  }

  /**
   * Whether this disk has nothing of the segment or of earlier ones, so that only the object store can know the
   * producer state.
   */
  #isNew({ base }: ReplicaRecord, { progress, batches, producersInTable }: FoundSegment): boolean {
    // The checkpoint table has a row for the segment even while it waits for the producer state from the object store.
    const isUntold = (progress?.flushedEnd ?? base) === base && batches.length === 0 && producersInTable === null
    return isUntold && base > 0 && this.#replicas.length === 0
  }

  /** Removes the files of a replica of this segment that was dropped before the current one was opened. */
  async #removeFormer(record: ReplicaRecord, { file }: DroppedReplica): Promise<void> {
    const { disk } = this.#logManager.io
    for (const ending of ['log', 'seal']) await disk.remove(`${this.#path(record)}.${ending}`)
    await syncFolderIfThere(disk, this.#folder)
    file.pins--
  }

  /**
   * Handles a segment that is being deleted and has no file. Its batches in the journal are read only to update the
   * producer state.
   */
  async #takeRemoved(replica: SegmentReplica, found: FoundSegment): Promise<void> {
    for (const batch of found.batches) {
      const bytes = await this.#logManager.findings.readFound(batch)
      const header = readBatchHeaderOfRope(bytes)
      if (header !== null) this.#noteFlushed(header, batch, bytes)
      batch.file.pins--
    }
    replica.isDropped = true
    replica.leaveBudgets()
    this.#replicas.push(replica)
  }

  #noteFlushed(header: BatchHeader, { base, end }: Pick<FoundBatch, 'base' | 'end'>, bytes: Rope): void {
    const nowMs = this.#logManager.io.clock.nowMs()
    const part = transactionPart(header, bytes)
    const aborted = abortedBy(this.#flushedProducers, { producerId: header.producerId, base, part })
    if (aborted !== null) this.#aborted.push(aborted)
    noteBatch(this.#flushedProducers, header, base, end, nowMs, part)
  }

  /**
   * Truncates the file to what checkpoints cover. Later bytes are either in the journal, or were being written when the
   * process ended and were never acknowledged. If data is missing (corrupt journal, lost seal file) or the file is too
   * short, returns a new replica with the file's valid batches instead. Otherwise returns null.
   */
  async #checkFile(replica: SegmentReplica, hasFile: boolean, found: FoundSegment): Promise<SegmentReplica | null> {
    const { flushedBytes, flushedEnd } = replica.progress
    const nothing = { ...replica.progress, ...emptyFile, flushedEnd: replica.base }
    if (!hasFile) return flushedBytes > 0 ? this.#salvage(replica, nothing, false) : null
    const { descriptors } = this.#logManager
    const size = await descriptors.use(replica.logPath, 'read', file => file.size())
    if (size < flushedBytes) return this.#salvage(replica, await this.#sound(replica, nothing, size), true)
    if (size > flushedBytes && !replica.facts.isOnDisk && this.#isMissed(replica, found, size)) {
      const kept = await this.#sound(replica, replica.progress, size)
      if (kept.flushedEnd > flushedEnd) {
        // The bytes beyond the checkpoint may never have been synced.
        await descriptors.changeSynced(replica.logPath, async () => {})
        return this.#salvage(replica, kept, true)
      }
    }
    if (size <= flushedBytes) replica.mayHaveRest = false
    const keptBytes = Math.max(flushedBytes, found.held?.bytes ?? 0)
    if (size > keptBytes) await descriptors.use(replica.logPath, 'read', file => file.truncate(keptBytes))
    return null
  }

  /** Whether a file of `size` bytes may hold the only remaining copy of batches beyond its checkpoint. */
  #isMissed(
    { progress: { flushedEnd, flushedBytes }, end }: SegmentReplica,
    found: FoundSegment,
    size: number,
  ): boolean {
    if (end !== null && flushedEnd >= end) return false
    const isInDisklessJournal = found.batches.some(batch => batch.base === flushedEnd)
    if (!this.#logManager.isJournalDamaged && found.lost.length === 0) return end !== null && !isInDisklessJournal
    let bytes = flushedBytes as number
    for (const { length } of found.batches) bytes += length
    return size > bytes || !isInDisklessJournal
  }

  /**
   * Builds a replica from the valid part of a damaged file. Checkpointed offsets beyond that part are recorded as lost
   * (a hole).
   */
  #salvage(replica: SegmentReplica, kept: Progress, hasFile: boolean): SegmentReplica {
    const { progress } = replica
    // Report nothing below the log start offset, because those records were being deleted.
    if ((replica.end ?? progress.flushedEnd) > this.#logStartOffset) this.#reportSalvage(replica, kept)
    const salvaged = new SegmentReplica({
      record: { ...replica, state: replica.end === null ? 'open' : 'sealed', bytes: 0, maxTimestamp: -1 },
      producers: replica.producers,
      path: replica.logPath.slice(0, -'.log'.length),
      descriptors: this.#logManager.descriptors,
      indexIntervalBytes: this.#options.indexIntervalBytes(),
      progress: kept,
      aborted: [
        ...replica.aborted.filter(({ lastOffset }) => lastOffset < kept.flushedEnd),
        ...this.#aborted.filter(({ lastOffset }) => lastOffset >= progress.flushedEnd && lastOffset < kept.flushedEnd),
      ],
      points: replica.index?.points.filter(point => point.position < kept.flushedBytes) ?? [],
    })
    salvaged.hasFile = hasFile
    if (kept.flushedEnd < progress.flushedEnd) {
      salvaged.noteHole({ from: kept.flushedEnd, to: progress.flushedEnd })
      salvaged.skipToDurable()
    }
    return salvaged
  }

  #reportSalvage({ logPath, progress }: SegmentReplica, kept: Progress): void {
    this.#report(
      kept.flushedEnd < progress.flushedEnd
        ? `${logPath} is shorter than what was synced: offsets ${kept.flushedEnd} to ${progress.flushedEnd - 1} are lost`
        : `the contents of ${logPath} from offset ${progress.flushedEnd} on are recorded nowhere else: the valid records are kept, up to offset ${kept.flushedEnd - 1}`,
    )
  }

  /**
   * Verifies a file of `size` bytes from the end of `known` on, and returns the progress up to its last valid batch.
   */
  async #sound(replica: SegmentReplica, known: Progress, size: number): Promise<Progress> {
    const { descriptors } = this.#logManager
    const range = { from: known.flushedBytes, fromOffset: known.flushedEnd, to: size as Position, isChecked: true }
    let kept = known
    await walkFile(replica, descriptors, range, (one, bytes) => {
      // The file may also have batches beyond the sealed end, which belong to the next segment.
      if (replica.end !== null && endOf(one.header) > replica.end) return false
      if (bytes === null || one.position !== kept.flushedBytes) return false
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
        hasExactTimes: kept.hasExactTimes && hasExactTime(one.header),
      }
      return true
    })
    return kept
  }

  async #load(log: RecoveringLog): Promise<void> {
    // Checkpoint salvaged files before writing to them, so that an old checkpoint of a longer file is not applied to
    // the new contents.
    for (const replica of this.#salvaged) await log.saveProgress(replica)
    for (const [replica, found] of this.#found) {
      if (found.held !== null) await this.#loadHeld(log, replica, found.held)
      const lost = [...found.lost]
      for (const batch of found.batches) {
        while (lost[0] !== undefined && lost[0].base <= batch.base) this.#lack(replica, lost.shift()?.end)
        if (!this.#isNeeded(replica, batch)) continue
        // Await only on a cache miss, because there may be hundreds of thousands of batches.
        this.#loadBatch(
          log,
          replica,
          batch,
          this.#logManager.findings.keptFound(batch) ?? (await this.#logManager.findings.readFound(batch)),
        )
        if (this.#logManager.cache.pressure > loadPressureMax) await this.#makeRoom(log)
      }
      for (const { end } of lost) this.#lack(replica, end)
      if (!this.#logManager.endsWithFiles) this.#lack(replica, found.knownEnd)
      this.#lack(replica, replica.end)
    }
    this.#partProducers(log)
    for (const replica of log.replicas) if (!replica.isFlushed) replica.trackTransactions()
    const open = log.replicas.at(-1)
    if (open === undefined || open.end !== null) return
    if (!open.facts.isOnDisk && open.nextOffset < this.#logStartOffset) this.#hole(open, this.#logStartOffset)
    // A replica that is not the only one is repaired from the others, and must not count before that.
    const isSole = () => !open.facts.isOnDisk || this.#records.find(({ id }) => id === open.id)?.isSole?.() === true
    if (open.progress.suspect && isSole()) await this.#judge(log, open)
  }

  /**
   * Gives each replica its own producer state. Until now, all replicas of a standalone broker shared one state, which
   * flushes during recovery advanced in log order.
   */
  #partProducers(log: RecoveringLog): void {
    const state = this.#flushedProducers
    const nowMs = this.#logManager.io.clock.nowMs()
    for (const replica of log.replicas) {
      if (replica.producers !== state) continue
      replica.producers = byProducerId(state.values())
      const isAtBase = replica.progress.flushedEnd === replica.base
      if (isAtBase) replica.facts = { ...replica.facts, producersAtBase: [...state.values()] }
      for (const { header, base, end, body } of replica.batches.unflushed())
        noteBatch(state, header, base, end, nowMs, transactionPart(header, body))
    }
  }

  /**
   * Loads the batches beyond the flushed end that bypassed the journal and are in the segment file. If one is corrupt,
   * the journal may still have it.
   */
  async #loadHeld(log: RecoveringLog, replica: SegmentReplica, held: Held): Promise<void> {
    const { flushedEnd, flushedBytes } = replica.progress
    const { descriptors } = this.#logManager
    const found: BatchInFile[] = []
    const range = { from: flushedBytes, fromOffset: flushedEnd, to: held.bytes }
    const heldEnd = Math.min(held.end, replica.end ?? held.end)
    await walkFile(replica, descriptors, range, one => {
      if (endOf(one.header) > heldEnd) return false
      found.push(one)
      return true
    })
    for (const one of found) {
      const bytes = one.position === replica.bytes ? await readBatchAt(replica, descriptors, one) : null
      if (bytes === null) break
      this.#take(
        replica,
        new CachedBatch(log, replica, one.header, one.header.baseOffset, this.#logManager.cache.admit(bytes)),
      )
      replica.batches.noteHeld(replica.nextOffset)
      await this.#makeRoom(log)
    }
  }

  /** Whether the replica needs this batch from the journal. If not, the batch's journal file is unpinned. */
  #isNeeded(replica: SegmentReplica, batch: FoundBatch): boolean {
    // Batches that were uncommitted when the segment was sealed moved to the next segment.
    const isBehindEnd = replica.end !== null && batch.base >= replica.end
    if (batch.end > replica.nextOffset && !isBehindEnd) return true
    batch.file.pins--
    return false
  }

  #loadBatch(log: RecoveringLog, replica: SegmentReplica, batch: FoundBatch, bytes: Rope): void {
    if (batch.base > replica.nextOffset) this.#hole(replica, batch.base)
    const header = readBatchHeaderOfRope(bytes)
    invariant(header !== null && header.baseOffset === batch.base, 'the journal was checked when it was read')
    // Without a checkpoint, the tidelog release that appended the batch is unknown. Old releases did not verify the
    // header's maximum timestamp, so check it here.
    if (this.#found.get(replica)?.progress === null && !areTimesSettled(header, bytes)) replica.doubtTimes()
    const cached = new CachedBatch(log, replica, header, batch.base, this.#logManager.cache.admit(bytes))
    // The replay has already pinned the journal file for this batch.
    cached.file = batch.file
    this.#take(replica, cached)
  }

  #take(replica: SegmentReplica, batch: BatchInMemory): void {
    replica.add(batch)
    replica.settle(batch)
    replica.noteReadable(batch)
  }

  /**
   * Records the missing offsets below `to` as lost (a hole): they once existed, and later batches keep their offsets.
   * Offsets beyond the replica's sealed end were not committed, so they are not lost.
   */
  #lack(replica: SegmentReplica, to: Offset | null = null): void {
    const end = Math.min(to ?? 0, replica.end ?? Number.POSITIVE_INFINITY) as Offset
    if (end > replica.nextOffset) this.#hole(replica, end)
  }

  /**
   * Flushes to free cache memory. On a full disk, the remaining batches are loaded anyway, which takes at most the
   * journal's size in memory. The node then starts and serves reads, but accepts no appends until the flusher has free
   * space. The node must start, because only a running node can delete old data.
   */
  async #makeRoom(log: RecoveringLog): Promise<void> {
    const { cache, io } = this.#logManager
    if (cache.pressure <= loadPressureMax || io.clock.monotonicMs() < this.#fullUntilMs) return
    try {
      while (cache.pressure > loadPressureMax && (await log.flush.flushNext(flushBytes)));
    } catch (error) {
      if (!isTransient(error)) throw error
      this.#fullUntilMs = io.clock.monotonicMs() + fullRetryMs
    }
  }

  #hole(replica: SegmentReplica, to: Offset, from = replica.nextOffset): void {
    // A loss below the log start offset is not reported, because those records were due for deletion.
    if (to > this.#logStartOffset) {
      const unless = this.#logManager.recordsReplicas ? ' unless another replica has them' : ''
      this.#report(
        `offsets ${from} to ${to - 1} of ${replica.logPath} are lost; reads there return CORRUPT_MESSAGE${unless}`,
      )
    }
    replica.noteHole({ from, to })
  }

  /** Whether an open replica may have lost a tail of unknown length. */
  #isSuspect(active: SegmentReplica): boolean {
    const missedDamage = (this.#found.get(active)?.damageSeen ?? 0) < this.#logManager.findings.damage
    return active.progress.suspect || missedDamage
  }

  /**
   * Reports a partition that may have lost its newest records. If the operator accepts the loss, that is checkpointed,
   * so the next start does not need `--accept-data-loss` again.
   */
  async #judge(log: RecoveringLog, active: SegmentReplica): Promise<void> {
    const accepted = this.#logManager.settings.acceptDataLoss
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
    this.#logManager.hooks.report({ event: 'damage', what })
  }
}

/**
 * Reads the leader epoch from the file's first batch. The metadata may not have it: batches may arrive before the
 * metadata of their segment, and after a restart the metadata may be behind again.
 */
function epochOf(replica: SegmentReplica, descriptors: FileDescriptorCache): Promise<LeaderEpoch> {
  return descriptors.use(replica.logPath, 'read', async file => {
    const bytes = Buffer.alloc(batchHeaderBytes)
    await file.read(bytes, 0)
    const { magic, leaderEpoch } = readBatchHeader(bytes)
    return (magic === 2 ? leaderEpoch : replica.leaderEpoch) as LeaderEpoch
  })
}
