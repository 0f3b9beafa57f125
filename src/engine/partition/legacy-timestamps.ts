/**
 * Determines the true timestamps of segments written by release 0.1.0. That release trusted the maximum timestamp in a
 * batch's header, which some clients compute without their newest records. So the segment, its index and the headers
 * may state a lower maximum than the records have. The records are scanned, once per process, before the segment is
 * deleted by age or a timestamp lookup relies on it.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { type Rope, sliceRope } from '../../base/rope.ts'
import { type Compute, decompressedBytesMax, isUnreadableHere } from '../../io/compute.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import { batchesFrom } from '../../log/reading/batch-lookup.ts'
import { endOf } from '../../log/segments/scan.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import { type BatchHeader, batchHeaderBytes, codecOfBatch, logAppendTimeBit } from '../../wire/record-batch.ts'
import { timesOfRecords } from '../../wire/record-times.ts'

/** The distance between the entries of the sparse index that a scan builds. */
const placeBytes = 1 << 20

interface Place {
  readonly offset: Offset
  /** The highest timestamp of all records before this offset; -1 if there are none. */
  readonly maxTimestampBefore: number
}

/** The result of scanning a segment's records. */
export interface TimestampScan {
  readonly maxTimestamp: number
  /** The segment's end offset at the time of the scan. Later batches have reliable headers. */
  readonly end: Offset
  readonly places: readonly Place[]
}

export class LegacySegmentTimestamps {
  readonly #log: PartitionLog
  readonly #compute: Compute
  readonly #asking = new Map<SegmentId, Promise<TimestampScan>>()
  readonly #asked = new Map<SegmentId, TimestampScan>()
  #isClosed = false

  constructor(log: PartitionLog, compute: Compute) {
    this.#log = log
    this.#compute = compute
  }

  /** Aborts the scans in progress and prevents new ones. */
  close(): void {
    this.#isClosed = true
  }

  /**
   * Scans the segment's records if their timestamps may exceed its stated maximum, and returns whether a scan ran. The
   * caller must pin the segment with `holding`.
   */
  async settle(segment: SegmentReplica): Promise<boolean> {
    if (!(await this.#isDoubtful(segment))) return false
    await this.ask(segment)
    return true
  }

  async #isDoubtful(segment: SegmentReplica): Promise<boolean> {
    if (this.#asked.has(segment.id)) return false
    // For a sealed segment, the seal file says whether its timestamps are reliable. If that file is lost, they count as
    // unreliable.
    if (!segment.isSummedUp) await segment.seal().catch(() => null)
    return !segment.progress.timesSettled
  }

  /** The segment's maximum timestamp from the metadata, corrected by a scan if there was one. */
  maxTimestampOf({ id, maxTimestamp }: Pick<SegmentReplica, 'id' | 'maxTimestamp'>): number {
    return Math.max(this.#asked.get(id)?.maxTimestamp ?? -1, maxTimestamp)
  }

  asked(segment: SegmentReplica): TimestampScan | null {
    return this.#asked.get(segment.id) ?? null
  }

  /**
   * When the next segment was opened, or the current time for the open segment. No record of the segment was written
   * later.
   */
  sealedAtMs(segment: SegmentReplica): number {
    const next = segment.end === null ? null : this.#log.replicaAt(segment.end)
    // The time is unknown if this node lacks the next segment, or found it on disk before its metadata listed it.
    const isKnown = next !== null && next.base === segment.end && next.createdAtMs > 0
    return isKnown ? next.createdAtMs : this.#log.logManager.io.clock.nowMs()
  }

  /** Scans the whole segment for its records' true timestamps. Concurrent callers share one scan. */
  async ask(segment: SegmentReplica): Promise<TimestampScan> {
    let asking = this.#asking.get(segment.id)
    if (asking === undefined) {
      asking = this.#ask(segment).finally(() => this.#asking.delete(segment.id))
      this.#asking.set(segment.id, asking)
    }
    const asked = await asking
    this.#asked.set(segment.id, asked)
    return asked
  }

  async #ask(segment: SegmentReplica): Promise<TimestampScan> {
    const places: Place[] = [{ offset: segment.base, maxTimestampBefore: -1 }]
    const sealedAtMs = this.sealedAtMs(segment)
    let maxTimestamp = -1
    let end = segment.base
    let bytesSince = 0
    for await (const { header, bytes } of batchesFrom(this.#log, segment, segment.base)) {
      if (this.#isClosed) throw new TidelogError('OVERLOADED', 'the partition was closed meanwhile')
      if (bytesSince >= placeBytes) {
        places.push({ offset: header.baseOffset, maxTimestampBefore: maxTimestamp })
        bytesSince = 0
      }
      // An unreadable batch is assumed to have the latest possible timestamp.
      maxTimestamp = Math.max(maxTimestamp, (await this.#maxIn(header, bytes)) ?? sealedAtMs)
      bytesSince += header.bytes
      end = endOf(header)
    }
    return { maxTimestamp, end, places }
  }

  async #maxIn(header: BatchHeader, bytes: Rope | null): Promise<number | null> {
    if (bytes === null) return null
    if (header.attributes & logAppendTimeBit) return header.maxTimestamp
    const codec = codecOfBatch(header)
    if (codec === null) return null
    if (codec === 'none') return timesOfRecords(header, bytes, batchHeaderBytes)?.max ?? null
    try {
      const records = sliceRope(bytes, batchHeaderBytes, bytes.length)
      return (await this.#compute.timesOf(codec, records, header, decompressedBytesMax))?.max ?? null
    } catch (error) {
      if (isUnreadableHere(error)) return null
      throw error
    }
  }
}
