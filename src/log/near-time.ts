/**
 * Finds the batch border before a time with few bytes read. After a restart the index of an open segment has only the points of its
 * checkpoint, megabytes apart. The headers between them are then walked once, and the index keeps what the walk finds.
 */
import type { Offset, Position } from '../base/ids.ts'
import { batchHeaderBytes, readBatchHeader } from '../wire/record-batch.ts'
import type { PartitionLog } from './partition-log.ts'
import { endOf } from './read.ts'
import { ReadWindow } from './read-window.ts'
import type { SegmentCopy } from './segment-copy.ts'
import type { IndexPoint } from './segment-index.ts'

const windowBytes = 64 * 1024
/** Behind a batch of this size, the next header is read alone. */
const largeBatchBytes = 4 * 1024
const pointBytes = 16 * 1024

/** No batch before the point states a time that late. The caller holds the copy. */
export async function pointNearTime(log: PartitionLog, copy: SegmentCopy, timestampMs: number): Promise<IndexPoint> {
  const start = await copy.pointBeforeTime(timestampMs)
  const point = await walkGap(log, copy, start, timestampMs)
  // A reader that goes backward from there needs points in the gap before.
  if (copy.index !== null && start.position > 0 && point.position - start.position < windowBytes) {
    await walkGap(log, copy, copy.index.atOffset((start.offset - 1) as Offset), Number.POSITIVE_INFINITY)
  }
  return point
}

/** From a point up to the first batch of that time, or to the last before the next point. */
async function walkGap(log: PartitionLog, copy: SegmentCopy, start: IndexPoint, timestampMs: number) {
  let point = start
  const end = Math.min(copy.index?.behind(point.position)?.position ?? copy.bytes, copy.progress.flushedBytes)
  if (copy.index === null || end - point.position <= windowBytes) return point
  const found: IndexPoint[] = []
  await log.store.descriptors.use(copy.logPath, 'read', async file => {
    const [wide, narrow] = [new ReadWindow(file, end, windowBytes), new ReadWindow(file, end, batchHeaderBytes)]
    for (let window = narrow, noted = point.position; ; ) {
      const bytes = await window.load(point.position, batchHeaderBytes)
      const header = bytes === null ? null : readBatchHeader(bytes)
      // A header that does not follow the last one ends the walk, and the length that led to it is not believed.
      if (header?.baseOffset !== point.offset || header.magic !== 2) {
        point = found.at(-1) ?? start
        return
      }
      const position = (point.position + header.bytes) as Position
      // Only committed batches: others may still be truncated.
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
  copy.index?.insert(found)
  return point
}
