/** Reads of one partition: from this node's replica, from another node's, or from the object store. */
import { systemCode, TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { emptyRope, type Rope } from '../../base/rope.ts'
import { segmentAt } from '../../chain/segment.ts'
import { isLinked } from '../../config/topic-link.ts'
import type { SegmentRead } from '../../log/reading/read.ts'
import type { ReadOutcome, ReadRequest } from '../api/storage.ts'
import { readPastEmpty, readWithRecords, watchedForReplacement } from '../compaction/compacted-reads.ts'
import { isInGap, readAfterGap } from './gaps.ts'
import { nextRecordTime, type Readable } from './next-record-time.ts'
import { type ReadFailure, readRemote } from './remote-reads.ts'
import type { PartitionState } from './state.ts'

/**
 * Up to this many offsets at the end of a partition may all be transaction markers. For a consumer this close to the
 * end, finding the exact time lag is worth a request to the object store.
 */
const markersAtEndMax = 4

export class PartitionReads {
  readonly #state: PartitionState

  constructor(state: PartitionState) {
    this.#state = state
  }

  read(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome {
    const { record, deps } = this.#state
    const readOnce = (one: ReadRequest) => this.#readOnce(one)
    const outcome = this.#hidesGaps(request)
      ? readPastEmpty(record, request, readOnce)
      : readWithRecords(record, request, readOnce)
    // Only `read_committed` fetches set `to`.
    if (request.to === undefined || !deps.settings().compacts) return outcome
    return watchedForReplacement(outcome, request.from, record, () => this.#state.record)
  }

  /** Whether the read must skip the empty batches that fill offset gaps in a linked topic. */
  #hidesGaps({ from, isOfReplica, keepsEmpty }: ReadRequest): boolean {
    const settings = this.#state.deps.settings()
    if (settings.link === undefined || isOfReplica === true || keepsEmpty === true) return false
    return isLinked(settings) || from < this.#state.copiedEnd
  }

  #readOnce(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome {
    if (this.#state.isClosed) return this.#outcome('UNKNOWN_TOPIC_OR_PARTITION')
    const limit = this.#state.node.partitions.readLimit(this.#state.id, request.from)
    switch (limit.kind) {
      case 'gone':
        return request.isOfReplica === true ? this.#readForRepair(request) : this.#outcome('OFFSET_OUT_OF_RANGE')
      case 'unknown':
        return this.#outcome('UNKNOWN_TOPIC_OR_PARTITION')
      case 'wait':
        return this.#outcome(this.#errorAtEnd(request.from))
      case 'elsewhere':
      case 'archived':
        if ((request.to ?? Number.POSITIVE_INFINITY) <= request.from) return this.#outcome('NONE')
        if (request.isOfReplica === true) return this.#readForRepair(request)
        return this.#readGap(request) ?? this.#readRemote(request, 'no replica')
      case 'here':
        return this.#readLocal(limit.segment, request, Math.min(limit.end, request.to ?? limit.end) as Offset)
    }
  }

  /** Reads on after a gap: a range of lost offsets that an operator has given up. Null if the offset is in no gap. */
  #readGap(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome | null {
    const record = this.#state.record
    const segment = record === null ? null : segmentAt(record, request.from)
    if (record === null || segment === null) return null
    if (!isInGap(segment, request.from)) return null
    return readAfterGap({ record, segment }, request, one => this.read(one), this.#outcome('NONE'))
  }

  async #readRemote(request: ReadRequest, own: ReadFailure | 'no replica'): Promise<ReadOutcome> {
    const { error, records, ...more } = await readRemote(this.#state, request, own)
    if (request.isLookup !== true) this.#state.traffic.bytesOut += records.length
    this.#state.log.logManager.reads.remoteBytes += records.length
    return { ...this.#outcome(this.#state.isClosed ? 'UNKNOWN_TOPIC_OR_PARTITION' : error, records), ...more }
  }

  /**
   * Serves another node the batches that clients cannot read here: the valid batches of a damaged or incomplete
   * replica, and those below the log start offset. That node needs them to repair its replica of the segment.
   */
  #readForRepair(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome {
    const { node, deps, record } = this.#state
    const segment = segmentAt(record ?? { chain: [] }, request.from)
    if (segment?.state !== 'sealed') return this.#outcome('KAFKA_STORAGE_ERROR')
    const replica = deps.replicas.find(segment.id)?.replica
    if (replica === undefined || request.from >= replica.nextOffset) return this.#outcome('REPLICA_NOT_AVAILABLE')
    // If a replica is marked as damaged but misses no data, its batches are each valid but together do not match the
    // segment's checksum. None of them can be trusted.
    const hasLost = replica.holes.length > 0 || replica.progress.suspect
    if (!hasLost && node.chain?.segments.get(replica.id)?.standing === 'damaged')
      return this.#outcome('CORRUPT_MESSAGE')
    return this.#readLocal(replica.id, request, Math.min(replica.nextOffset, segment.end as Offset) as Offset)
  }

  /**
   * The result of a read at or beyond the end of the readable records. A follower may not know the latest high
   * watermark, so it never reports OFFSET_OUT_OF_RANGE.
   */
  #errorAtEnd(from: Offset): ReadOutcome['error'] {
    if (from <= this.#state.highWatermark) return 'NONE'
    return this.#state.isReady ? 'OFFSET_OUT_OF_RANGE' : 'OFFSET_NOT_AVAILABLE'
  }

  #readLocal(id: number, request: ReadRequest, end: Offset): Promise<ReadOutcome> | ReadOutcome {
    const segment = this.#state.log.replicas.findLast(one => one.id === id)
    if (segment === undefined) return this.#outcome('KAFKA_STORAGE_ERROR')
    if (end <= request.from) return this.#outcome('NONE')
    try {
      const read = this.#state.log.readReplica(segment, request, end)
      if (!(read instanceof Promise)) return this.#finishLocalRead(request, read, true)
      return read.then(
        done =>
          done.error === 'NONE'
            ? this.#finishLocalRead(request, done, false)
            : this.#afterFailedRead(request, 'corrupt'),
        error => this.#afterFailedRead(request, readFailureOf(error)),
      )
    } catch (error) {
      return this.#afterFailedRead(request, readFailureOf(error))
    }
  }

  /**
   * Falls back to other replicas or the object store after a failed local read. If another node sent the request, it
   * gets the error instead and tries the other sources itself.
   */
  #afterFailedRead(request: ReadRequest, miss: ReadFailure): Promise<ReadOutcome> | ReadOutcome {
    // A read that failed because the partition was deleted is not a disk error.
    if (this.#state.isClosed) return this.#outcome('UNKNOWN_TOPIC_OR_PARTITION')
    return request.isOfReplica === true ? this.#outcome(errorsForPeers[miss]) : this.#readRemote(request, miss)
  }

  #finishLocalRead(request: ReadRequest, { error, records, release }: SegmentRead, isFromMemory: boolean): ReadOutcome {
    const { reads } = this.#state.log.logManager
    const bytes = records.length
    if (request.isLookup !== true) this.#state.traffic.bytesOut += bytes
    if (isFromMemory) {
      reads.hits++
      reads.hitBytes += bytes
    } else {
      reads.misses++
      reads.missBytes += bytes
    }
    const outcome = this.#outcome(error, records)
    return release === undefined ? outcome : { ...outcome, release }
  }

  #outcome(error: ReadOutcome['error'], records: Rope = emptyRope): ReadOutcome {
    return {
      error,
      records,
      highWatermark: this.#state.highWatermark,
      logStartOffset: this.#state.logStartOffset,
    }
  }

  /**
   * Returns the timestamp of the next record that a consumer at `offset` would receive (`nextRecordTime`). Null if the
   * record cannot be read.
   */
  async timeOf(offset: Offset, partition: Readable): Promise<number | null> {
    const { tieredReads, node, id, logStartOffset, highWatermark } = this.#state
    if (this.#state.isClosed || offset < logStartOffset || offset >= highWatermark) return null
    // Consumer lag is requested constantly and object store requests cost money, so the segment's creation time
    // approximates the record's timestamp.
    const isOnlyInStore = tieredReads?.covers(offset) === true && node.partitions.readLimit(id, offset).kind !== 'here'
    if (isOnlyInStore && highWatermark - offset > markersAtEndMax)
      return segmentAt(this.#state.record ?? { chain: [] }, offset)?.createdAtMs ?? null
    try {
      return await nextRecordTime(partition, offset)
    } catch (error) {
      if (error instanceof InvariantViolation) throw error
      return null
    }
  }
}

const errorsForPeers = {
  corrupt: 'CORRUPT_MESSAGE',
  absent: 'REPLICA_NOT_AVAILABLE',
  unavailable: 'KAFKA_STORAGE_ERROR',
} as const

function readFailureOf(error: unknown): ReadFailure {
  if (error instanceof InvariantViolation) throw error
  if (error instanceof TidelogError && error.code === 'CORRUPT') return 'corrupt'
  return systemCode(error) === 'ENOENT' ? 'absent' : 'unavailable'
}
