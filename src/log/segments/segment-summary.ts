/**
 * Computes a replica's size, highest timestamp and checksum up to an offset. The metadata records this summary when the
 * segment is sealed, and replicas are verified against it.
 */
import { crc32c } from '../../base/crc32c.ts'
import type { Offset, Position } from '../../base/ids.ts'
import { peekRope } from '../../base/rope.ts'
import { batchUnsummedBytes } from '../../wire/record-batch.ts'
import type { FileDescriptorCache } from './descriptors.ts'
import { endOf } from './scan.ts'
import type { SegmentReplica } from './segment-replica.ts'
import { walkFile } from './walk-file.ts'

export interface SegmentSummary {
  readonly bytes: number
  readonly maxTimestamp: number
  /** CRC-32C over the first 21 bytes of each batch in order; these hold the batch's own checksum. */
  readonly checksum: number
}

/**
 * Computes the summary without reading the file. Returns null if the flushed end is beyond `end`, or if the file's
 * checksum is not loaded.
 */
export function segmentSummary(replica: SegmentReplica, end: Offset): SegmentSummary | null {
  const { progress } = replica
  if (end === replica.base) return { bytes: 0, maxTimestamp: -1, checksum: 0 }
  if (progress.flushedEnd > end || !replica.isSummedUp) return null
  let {
    flushedBytes: bytes,
    maxTimestamp,
    checksum,
  } = progress as { flushedBytes: number; maxTimestamp: number; checksum: number }
  for (const batch of replica.batches.unflushed()) {
    if (batch.base >= end) break
    bytes += batch.body.length
    maxTimestamp = Math.max(maxTimestamp, batch.header.maxTimestamp)
    checksum = crc32c(peekRope(batch.body, 0, batchUnsummedBytes), checksum)
  }
  return { bytes, maxTimestamp, checksum }
}

/**
 * Computes the summary by reading the file, for an `end` within it. Returns null if a batch up to `end` is unreadable.
 */
export async function summaryOfFile(
  replica: SegmentReplica,
  descriptors: FileDescriptorCache,
  end: Offset,
): Promise<SegmentSummary | null> {
  let sum = { bytes: 0, maxTimestamp: -1, checksum: 0 }
  let at = replica.base
  const range = { from: 0 as Position, fromOffset: replica.base, to: replica.progress.flushedBytes, isChecked: true }
  await walkFile(replica, descriptors, range, ({ header, position }, bytes) => {
    if (bytes === null || position !== sum.bytes || endOf(header) > end) return false
    at = endOf(header)
    sum = {
      bytes: sum.bytes + bytes.length,
      maxTimestamp: Math.max(sum.maxTimestamp, header.maxTimestamp),
      checksum: crc32c(peekRope(bytes, 0, batchUnsummedBytes), sum.checksum),
    }
    return at < end
  })
  return at === end ? sum : null
}
