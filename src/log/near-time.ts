/**
 * Finds the batch boundary before a timestamp while reading few bytes. After a restart, the index of an open segment
 * has only the points from its checkpoint, which are megabytes apart. The batch headers between them are then scanned
 * once, and the points found are added to the index.
 */
import type { Offset, Position } from '../base/ids.ts'
import { batchHeaderBytes, readBatchHeader } from '../wire/record-batch.ts'
import type { PartitionLog } from './partition-log.ts'
import { endOf } from './read.ts'
import { BufferedFileReader } from './read-window.ts'
import type { IndexPoint } from './segment-index.ts'
import type { SegmentReplica } from './segment-replica.ts'

const windowBytes = 64 * 1024
/** After a batch of this size or more, the scan reads only the next header instead of `windowBytes`. */
const largeBatchBytes = 4 * 1024
const pointBytes = 16 * 1024

/**
 * Returns an index point such that no earlier batch has a timestamp of `timestampMs` or later. The caller must keep the
 * replica's files from being deleted.
 */
export async function pointNearTime(
  log: PartitionLog,
  replica: SegmentReplica,
  timestampMs: number,
): Promise<IndexPoint> {
  const start = await replica.pointBeforeTime(timestampMs)
  const point = await walkGap(log, replica, start, timestampMs)
  // A reader that goes backward from here also needs index points before `start`, so index that range too.
  if (replica.index !== null && start.position > 0 && point.position - start.position < windowBytes) {
    await walkGap(log, replica, replica.index.atOffset((start.offset - 1) as Offset), Number.POSITIVE_INFINITY)
  }
  return point
}

/**
 * Scans from `start` to the first batch that reaches `timestampMs`, or to the last batch before the next index point.
 */
async function walkGap(log: PartitionLog, replica: SegmentReplica, start: IndexPoint, timestampMs: number) {
  let point = start
  const end = Math.min(replica.index?.behind(point.position)?.position ?? replica.bytes, replica.progress.flushedBytes)
  if (replica.index === null || end - point.position <= windowBytes) return point
  const found: IndexPoint[] = []
  await log.store.descriptors.use(replica.logPath, 'read', async file => {
    const [wide, narrow] = [
      new BufferedFileReader(file, end, windowBytes),
      new BufferedFileReader(file, end, batchHeaderBytes),
    ]
    for (let window = narrow, noted = point.position; ; ) {
      const bytes = await window.load(point.position, batchHeaderBytes)
      const header = bytes === null ? null : readBatchHeader(bytes)
      // A header that does not continue the previous batch ends the scan. The batch length that led to it is not
      // trusted.
      if (header?.baseOffset !== point.offset || header.magic !== 2) {
        point = found.at(-1) ?? start
        return
      }
      const position = (point.position + header.bytes) as Position
      // Index only committed batches, because others may still be truncated.
      const isInside = header.bytes >= batchHeaderBytes && position < end && endOf(header) < log.highWatermark
      const isLast = header.maxTimestamp >= timestampMs || !isInside
      if (point.position - noted >= (isLast ? 1 : pointBytes)) {
        found.push(point)
        noted = point.position
      }
      if (isLast) return
      const maxTimestampBefore = Math.max(point.maxTimestampBefore, header.maxTimestamp)
      point = { offset: endOf(header), position, maxTimestampBefore }
      window = header.bytes >= largeBatchBytes && wide.loadedFrom(position) < batchHeaderBytes ? narrow : wide
    }
  })
  replica.index?.insert(found)
  return point
}
