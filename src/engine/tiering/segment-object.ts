/**
 * Builds an object from the replicas of a segment. Batches are read from the segment file in pieces and verified as for
 * a consumer, directly into the buffers that are sent to the store. Corruption on this disk is thus detected while
 * other replicas may still have the records. A diskless segment's file is only a cache, so its batches come from
 * the log cache while that has them.
 *
 * Records that are missing or corrupt on this node are read from other replicas. Records that no replica has become a
 * hole.
 */

import type { BufferPool } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset, Position } from '../../base/ids.ts'
import { type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import type { PartitionId, Segment } from '../../chain/segment.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import { toProducers } from '../../log/producers/producer-schema.ts'
import type { ProducerState } from '../../log/producers/producers.ts'
import { openAmong, type SegmentTransactions } from '../../log/producers/transactions.ts'
import { batchesFrom } from '../../log/reading/batch-lookup.ts'
import type { FileRead, SegmentRead } from '../../log/reading/read.ts'
import { toAborted } from '../../log/segments/checkpoint.ts'
import type { SealBody } from '../../log/segments/seal-file.ts'
import type { BatchBoundary } from '../../log/segments/segment-index.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { ByteRateLimiter } from '../../objects/byte-rate-limiter.ts'
import type { KnownAtEnd, PartitionObjectWriter } from '../../objects/object-format.ts'
import { UploadMemory } from '../../objects/upload-memory.ts'
import { batchCrcMatches, batchHeaderBytes, readBatchHeader } from '../../wire/record-batch.ts'
import { otherReplicas } from '../api/segment-place.ts'
import type { TieringDeps } from './deps.ts'

/**
 * Limits of one read from the segment file. Processing one read blocks the event loop for about half a millisecond.
 * With small batches, the cost depends on their number.
 */
const pieceBytesMax = 2 << 20
const pieceBytesMin = 64 * 1024
const pieceBatchesMax = 2000
/** How many times its own size a segment may hold of the log cache's buffers, which it shares with other partitions. */
const heldTimesMax = 2

export interface ObjectSource {
  readonly partition: PartitionId
  readonly log: PartitionLog
  /** This node's replica, or null if it has none. */
  readonly replica: SegmentReplica | null
  readonly segment: Segment
  readonly from: Offset
  readonly to: Offset
  /** When the next segment was opened. */
  readonly endedMs: number
}

/**
 * The state that a replacement object takes from the old object's directory (its index of contents), because the
 * batches do not provide it.
 */
export interface PreviousDirectoryState extends KnownAtEnd {
  readonly timesSettled: boolean
  /**
   * The transactions of the whole segment. Null if the replaced object does not list them, or may not list all of them.
   */
  readonly transactions: SegmentTransactions | null
}

export interface OffsetRange {
  readonly from: Offset
  readonly to: Offset
}

export class SegmentObjectBuilder {
  readonly writer: PartitionObjectWriter
  /** Offset ranges that this upload found corrupt or missing, and that no other replica supplied. */
  readonly lost: OffsetRange[] = []
  /** True if records are missing locally and none of the nodes that should have them responded. */
  isUnanswered = false
  /** True if the batches contain a transaction that the seal file, or the replaced object's directory, lacks. */
  isContradicted = false
  readonly #deps: TieringDeps
  readonly #source: ObjectSource
  readonly #pool: BufferPool
  readonly #held: (() => void)[] = []
  readonly #cached: UploadMemory
  /** The size of the next read, adapted to the sizes of the batches read so far. */
  #pieceBytes = pieceBytesMin

  constructor(deps: TieringDeps, source: ObjectSource, pool: BufferPool, writer: PartitionObjectWriter) {
    this.#deps = deps
    this.#source = source
    this.#pool = pool
    this.#cached = new UploadMemory(pool, Math.min(source.segment.bytes * heldTimesMax, deps.settings.objectBytes))
    this.writer = writer
  }

  /** Adds batches up to the source's end, or until the object reaches its size limit. */
  async fill(pace: ByteRateLimiter): Promise<void> {
    const { writer } = this
    const { log, replica, to: end } = this.#source
    /** The offset and file position at which the last read ended, which saves the next read an index lookup. */
    let border: BatchBoundary | null = null
    while (writer.end < end) {
      const isFirst = writer.bytes === 0
      const room = this.#deps.settings.objectBytes - writer.bytes
      if (room <= 0 && !isFirst) return
      if (replica === null) {
        const before = writer.bytes
        await this.#pass()
        await pace.take(writer.bytes - before)
        continue
      }
      const request = { from: writer.end, limit: end, bytesMax: Math.min(this.#pieceBytes, room), minOne: isFirst }
      const isInMemory = replica.isCache && request.from >= replica.cachedFrom
      const read: FileRead = await (isInMemory
        ? log.readReplica(replica, request, end)
        : log.readFileOf(replica, request, this.#pool, border))
      border = null
      if (read.error !== 'NONE') await this.#pass()
      else if (read.records.length > 0 && isInMemory) {
        await this.#addCached(read)
        await pace.take(read.records.length)
      } else if (read.records.length > 0) {
        const piece = this.#keep(read)
        await this.#add(piece)
        if (read.position !== undefined)
          border = { offset: writer.end, position: (read.position + piece.length) as Position }
        await pace.take(piece.length)
      } else if (request.bytesMax < room) {
        // The next batch is larger than the read size, so retry with a larger read.
        this.#pieceBytes = isInMemory ? 2 * this.#pieceBytes : room
      } else if (isFirst) throw new TidelogError('CORRUPT', `there is nothing at offset ${request.from}`)
      else return
    }
  }

  /**
   * Writes the object's directory (its index of contents), with the state of all producers if the segment ends in this
   * object. `before` is the state from the object that this one replaces.
   */
  async finish(before: PreviousDirectoryState | null = null) {
    const { replica, segment, to } = this.#source
    const { writer } = this
    const endsSegment = writer.end === segment.end
    // An unreadable seal file must not prevent the upload of the records.
    const seal = replica === null ? null : await replica.seal().catch(() => null)
    const sealed = seal?.body.knowsProducers === true ? seal.body : null
    const stated = before?.transactions ?? (sealed === null ? null : statedIn(sealed))
    const isRight = stated !== null && writer.scan.agreesWith(stated, endsSegment)
    this.isContradicted = stated !== null && !isRight
    // Without the lists of aborted and open transactions, consumers would see aborted records. If the lists cannot be
    // derived from the batches either, the upload has to wait.
    const transactions = isRight ? stated : writer.scan.found
    if (transactions === null) throw new TidelogError('CORRUPT', 'the outcome of one of its transactions is not known')
    const timesSettled = before?.timesSettled ?? seal?.body.timesSettled ?? false
    if (!isRight) return writer.finish(null, timesSettled, transactions)
    if (before?.transactions != null && writer.end === to) return writer.finish(before, timesSettled, transactions)
    const known = endsSegment && sealed !== null ? { producers: this.#inTime(sealed.producers), isAll: true } : null
    return writer.finish(known, timesSettled, transactions)
  }

  /**
   * Returns the buffers to the pool for the next object. Do not call it while a request that uses them may still be in
   * flight.
   */
  release(): void {
    for (const release of this.#held.splice(0)) release()
    this.#cached.release()
  }

  /**
   * Clamps each producer's `seenAtMs` to the time during which the segment was open. A restore asks the coordinators
   * for the outcome of a transaction that was open at the segment's end. It identifies the transaction by this time, so
   * the time must lie within the transaction. The recorded time may be too late, because producers are recorded when
   * their batches reach the segment file. For producers inherited from the previous segment it comes from the
   * replication core's clock, which may be up to a tick behind, so the time may fall within the previous transaction.
   */
  #inTime(producers: Parameters<typeof toProducers>[0]): ProducerState[] {
    const { endedMs, segment } = this.#source
    return toProducers(producers).map(state => {
      const seenAtMs = Math.min(Math.max(state.seenAtMs, segment.createdAtMs), endedMs)
      return { ...state, seenAtMs }
    })
  }

  /**
   * Keeps the records in the buffer that they were read into. Copies them if much of that buffer would be held unused.
   */
  #keep({ records, release }: Pick<SegmentRead, 'records' | 'release'>): Buffer {
    const [first] = records.chunks
    if (first?.length === records.length && release !== undefined && records.length >= first.buffer.byteLength * 0.75) {
      this.#held.push(release)
      return first
    }
    const buffer = this.#pool.take(records.length)
    this.#held.push(() => buffer.release())
    let at = 0
    for (const chunk of records.chunks) at += chunk.copy(buffer.bytes, at)
    release?.()
    return buffer.bytes.subarray(0, at)
  }

  /** Adds batches to the object, and yields to the event loop if there are very many. */
  async #add(batches: Buffer): Promise<void> {
    const seenAtMs = this.#seenAtMs
    let from = 0
    let count = 0
    let countAll = 0
    for (let at = 0; at < batches.length; ) {
      at += readBatchHeader(batches, at).bytes
      countAll++
      if (++count < pieceBatchesMax && at < batches.length) continue
      this.writer.add(batches.subarray(from, at), seenAtMs)
      from = at
      count = 0
      if (at < batches.length) await this.#deps.lifetime.sleep(0)
    }
    this.#adaptPieces(batches.length / countAll)
  }

  /** A read from memory waits for nothing, so this yields to the event loop. */
  async #addCached({ records, release }: SegmentRead): Promise<void> {
    const chunks = this.#cached.keep(records.chunks)
    release?.()
    this.#adaptPieces(records.length / this.writer.addChunks(chunks, this.#seenAtMs))
    await this.#deps.lifetime.sleep(0)
  }

  get #seenAtMs(): number {
    return Math.min(this.#deps.clock.nowMs(), this.#source.endedMs)
  }

  #adaptPieces(batchBytes: number): void {
    const wanted = Math.floor(batchBytes) * pieceBatchesMax
    this.#pieceBytes = Math.min(Math.max(wanted, pieceBytesMin), pieceBytesMax)
  }

  /** Handles offsets that this disk cannot supply: reads them from another replica, or else leaves a hole. */
  async #pass(): Promise<void> {
    const { replica, log, to: end } = this.#source
    const from = this.writer.end
    const elsewhere = await this.#fromOthers(from)
    if (elsewhere !== null) {
      await this.#add(elsewhere)
      return
    }
    if (replica === null) {
      this.lost.push({ from, to: end })
      this.writer.skip(end)
      return
    }
    const known = replica.holes.find(hole => hole.from <= from && from < hole.to)
    if (known !== undefined) {
      this.writer.skip(Math.min(known.to, end) as Offset)
      return
    }
    let to = end
    for await (const { header, bytes } of batchesFrom(log, replica, from)) {
      if (bytes === null || header.baseOffset <= from) continue
      to = Math.min(header.baseOffset, end) as Offset
      break
    }
    this.lost.push({ from, to })
    this.writer.skip(to)
  }

  async #fromOthers(from: Offset): Promise<Buffer | null> {
    const { partition, segment, to } = this.#source
    const { node, others } = this.#deps
    const holders = otherReplicas(node(), segment)
    if (holders.length === 0) return null
    const request = { from, bytesMax: pieceBytesMax, minOne: true }
    const read = await this.#deps.lifetime.within(
      async () => (await others()?.read(partition, holders, request)) ?? null,
    )
    if (read === null) this.isUnanswered = true
    const length = read === null ? 0 : soundBytes(read.records, { from, to }, segment)
    return read === null || length === 0 ? null : this.#keep({ records: sliceRope(read.records, 0, length) })
  }
}

function statedIn({ aborted, producers }: SealBody): SegmentTransactions {
  return { aborted: toAborted(aborted), open: openAmong(toProducers(producers)) }
}

/**
 * Returns the length of the prefix of `records` that consists of valid, consecutive batches of the segment from offset
 * `from` up to `to`.
 */
function soundBytes(records: Rope, { from, to }: OffsetRange, { leaderEpoch }: Segment): number {
  const bytes = Buffer.concat(records.chunks as Buffer[])
  let at = 0
  let next: number = from
  while (at + batchHeaderBytes <= bytes.length) {
    const header = readBatchHeader(bytes, at)
    const after = header.baseOffset + header.lastOffsetDelta + 1
    const isNext = header.baseOffset === next && header.leaderEpoch === leaderEpoch && after <= to
    if (!isNext || header.bytes < batchHeaderBytes || at + header.bytes > bytes.length) break
    if (!batchCrcMatches(ropeOf(bytes.subarray(at, at + header.bytes)), header)) break
    next = after
    at += header.bytes
  }
  return at
}
