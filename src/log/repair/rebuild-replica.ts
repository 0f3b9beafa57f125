/**
 * Rebuilds the files of a corrupt replica of a sealed segment, from its own valid batches and from batches of other replicas. The new
 * file is written beside the old one, and replaces it only when it is complete and matches the segment's checksum. So a replica never
 * loses a batch that it still has, and a crash at any point leaves the old file or the new one.
 */
import { crc32c } from '../../base/crc32c.ts'
import { systemCode, TidelogError } from '../../base/errors.ts'
import type { Offset, Position } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { transactionPart } from '../../wire/control-batch.ts'
import {
  type BatchHeader,
  batchCrcMatches,
  batchHeaderBytes,
  batchUnsummedBytes,
  readBatchHeader,
} from '../../wire/record-batch.ts'
import { backgroundIoOf, pieceBytes } from '../disk/background-throttle.ts'
import { topicsFolder } from '../disk/paths.ts'
import { syncFolder } from '../disk/whole-file.ts'
import type { PartitionLog } from '../partition-log.ts'
import { byProducerId, noteBatch, type ProducerState, type ProducerStates } from '../producers/producers.ts'
import { type AbortedRange, abortedBy } from '../producers/transactions.ts'
import { fromAborted } from '../segments/checkpoint.ts'
import { endOf } from '../segments/scan.ts'
import { type SealBody, writeSealFile } from '../segments/seal-file.ts'
import { SegmentIndex } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

/** A sealed segment as the metadata records it. */
export interface SealedFacts {
  readonly base: Offset
  readonly end: Offset
  readonly leaderEpoch: number
  /** The segment's checksum; 0 if unknown. */
  readonly checksum: number
}

export interface RebuildOptions {
  readonly segment: SealedFacts
  /**
   * State that the records alone do not provide: the body of a valid seal file of any replica, or else the producer
   * state at the segment's base.
   */
  readonly known: { readonly seal: SealBody } | { readonly producersAtBase: readonly ProducerState[] }
  /** If false, all batches are fetched, and none is taken from the corrupt replica's own file. */
  readonly usesOwn: boolean
  /** Fetches batches from offset `from` on, from another replica or the object store. Rejects if no source has them. */
  readonly fetch: (from: Offset) => Promise<Buffer>
  /** Awaited after each piece of the new file is written. Throws to cancel the rebuild. */
  readonly afterPiece: (bytes: number) => Promise<void>
}

/** The disk space that a rebuild must leave free for the journal, while both the old and the new segment file exist. */
const freeBytesMin = 64 << 20

/**
 * Returns false, and changes nothing, if the batches do not match the segment's checksum. The caller must keep the
 * replica's files from being deleted.
 */
export async function rebuildReplica(
  log: PartitionLog,
  replica: SegmentReplica,
  how: RebuildOptions,
): Promise<boolean> {
  const { descriptors, io } = log.logManager
  const { segment, known } = how
  const temporary = `${replica.logPath}.tmp`
  const discard = async () => {
    await descriptors.forget(temporary)
    await io.disk.remove(temporary)
  }
  if ((await io.disk.space()).freeBytes < replica.bytes + freeBytesMin)
    throw new TidelogError('DISK_FULL', 'the disk has no space for a new segment file')
  refuseDuringBackup(log, replica)
  await log.logManager.sealFiller.cancel(replica)
  await io.disk.makeDirectory(log.folder)
  await syncFolder(io.disk, topicsFolder)
  const sum = new SegmentChecksummer(segment)
  const draft = new SealFileBuilder(segment, log.options.indexIntervalBytes(), known, io.clock.nowMs())
  try {
    await discard()
    while (sum.end < segment.end) {
      const position = sum.bytes
      const own = how.usesOwn ? await readOwn(log, replica, sum) : null
      const piece = sum.take(own ?? (await how.fetch(sum.end)), (header, batch, at) => draft.note(header, batch, at))
      await backgroundIoOf(log.logManager).take(() => descriptors.writeSynced(temporary, [piece], position))
      await how.afterPiece(piece.length)
    }
    const checksum = segment.checksum !== 0 || !('seal' in known) ? segment.checksum : known.seal.checksum
    if (checksum !== 0 && sum.checksum !== checksum) {
      await discard()
      return false
    }
    await descriptors.forget(temporary)
    await descriptors.replace(replica.logPath, () => {
      refuseDuringBackup(log, replica)
      return io.disk.rename(temporary, replica.logPath)
    })
  } catch (error) {
    if (!(error instanceof TidelogError && error.code === 'DISK_FAILED')) await discard().catch(() => {})
    throw error
  }
  // Make the rename durable first: the new seal file lists no lost offsets, so it must never describe the old, corrupt
  // file.
  await syncFolder(io.disk, log.folder)
  const summary = { ...draft.summary(), segmentId: replica.id, bytes: sum.bytes, checksum: sum.checksum }
  await descriptors.replace(replica.sealPath, () =>
    writeSealFile(io.disk, replica.sealPath, summary, draft.index.points),
  )
  return true
}

/** Throws during a backup, which has recorded the files' sizes; a new seal file may have a different size. */
function refuseDuringBackup({ logManager }: PartitionLog, { logPath, sealPath }: SegmentReplica): void {
  if ([logPath, sealPath].some(path => logManager.io.disk.isKept?.(path) === true))
    throw new TidelogError('OVERLOADED', 'a backup is reading the segment')
}

/**
 * Reads the next valid batches from the corrupt replica's own file. Returns null if there is none at the next offset.
 */
async function readOwn(
  log: PartitionLog,
  replica: SegmentReplica,
  { end, bytes }: SegmentChecksummer,
): Promise<Buffer | null> {
  // All replicas have the same bytes at the same positions, so the position is known even right after a corrupt header.
  const border = replica.holes.length === 0 ? { offset: end, position: bytes as Position } : null
  if (border !== null && bytes >= replica.progress.flushedBytes) return null
  return readValid(log, replica, end, border)
}

/** Reads one piece from a file that may be corrupt or missing. Returns null if there is no valid batch at `from`. */
export async function readValid(
  log: PartitionLog,
  replica: SegmentReplica,
  from: Offset,
  border: Parameters<PartitionLog['readFileOf']>[3] = null,
): Promise<Buffer | null> {
  const request = { from, limit: replica.nextOffset, bytesMax: pieceBytes, minOne: true }
  try {
    const read = await log.readFileOf(replica, request, log.logManager.readBuffers, border)
    const records = Buffer.from(flattenRope(read.records))
    read.release?.()
    return records.length === 0 ? null : records
  } catch (error) {
    const code = error instanceof TidelogError ? error.code : systemCode(error)
    if (code === 'CORRUPT' || code === 'ENOENT' || code === 'EIO') return null
    throw error
  }
}

/**
 * Verifies a segment's batches in order from its base offset (checksum, offset and leader epoch), and accumulates the
 * segment's checksum.
 */
export class SegmentChecksummer {
  end: Offset
  bytes = 0
  /** The segment checksum, as seal files and the metadata record it. */
  checksum = 0
  readonly #segment: SealedFacts

  constructor(segment: SealedFacts) {
    this.#segment = segment
    this.end = segment.base
  }

  /** Returns the valid batches at the start of `piece`. Throws if there is none. */
  take(piece: Buffer, visit?: (header: BatchHeader, batch: Buffer, position: Position) => void): Buffer {
    let at = 0
    while (at + batchHeaderBytes <= piece.length) {
      const header = readBatchHeader(piece, at)
      const batch = piece.subarray(at, at + header.bytes)
      const isInPlace = header.baseOffset === this.end && header.leaderEpoch === this.#segment.leaderEpoch
      const isWhole = header.bytes >= batchHeaderBytes && batch.length === header.bytes
      if (!isInPlace || !isWhole || endOf(header) > this.#segment.end || !batchCrcMatches(ropeOf(batch), header)) break
      visit?.(header, batch, this.bytes as Position)
      this.end = endOf(header)
      this.bytes += batch.length
      this.checksum = crc32c(batch.subarray(0, batchUnsummedBytes), this.checksum)
      at += batch.length
    }
    if (at === 0) throw new TidelogError('CORRUPT', `the batch received for offset ${this.end} is not the segment's`)
    return piece.subarray(0, at)
  }
}

/** Collects the contents of the new seal file. */
class SealFileBuilder {
  readonly index: SegmentIndex
  readonly #segment: SealedFacts
  readonly #known: RebuildOptions['known']
  readonly #nowMs: number
  /** Null if an existing seal file supplies the producer state. */
  readonly #producers: ProducerStates | null
  readonly #aborted: AbortedRange[] = []
  #records = 0
  #maxTimestamp = -1
  #maxTimestampBase = -1

  constructor(segment: SealedFacts, indexIntervalBytes: number, known: RebuildOptions['known'], nowMs: number) {
    this.index = new SegmentIndex(segment.base, indexIntervalBytes)
    this.#segment = segment
    this.#known = known
    this.#nowMs = nowMs
    this.#producers = 'seal' in known ? null : byProducerId(known.producersAtBase)
  }

  note(header: BatchHeader, batch: Buffer, position: Position): void {
    const { baseOffset: base, producerId, maxTimestamp } = header
    this.index.note({ offset: base, position, maxTimestampBefore: this.#maxTimestamp })
    this.#records += header.recordCount
    if (maxTimestamp > this.#maxTimestamp) {
      this.#maxTimestamp = maxTimestamp
      this.#maxTimestampBase = base
    }
    if (this.#producers === null) return
    const part = transactionPart(header, ropeOf(batch))
    const aborted = abortedBy(this.#producers, { producerId, base, part })
    if (aborted !== null) this.#aborted.push(aborted)
    noteBatch(this.#producers, header, base, endOf(header), this.#nowMs, part)
  }

  summary() {
    const known = this.#known
    if ('seal' in known) return known.seal
    const { base, end, leaderEpoch } = this.#segment
    return {
      base,
      end,
      leaderEpoch,
      records: this.#records,
      holes: [],
      timesSettled: false,
      maxTimestamp: this.#maxTimestamp,
      maxTimestampBase: this.#maxTimestampBase,
      producersAtBase: known.producersAtBase,
      producers: [...(this.#producers?.values() ?? [])],
      aborted: fromAborted(this.#aborted),
    }
  }
}
