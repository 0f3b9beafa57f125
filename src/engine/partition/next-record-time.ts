/**
 * Finds the timestamp of the next record that a consumer would receive. Offsets without such a record are skipped:
 * transaction markers, aborted records, and records that compaction or an operator removed. Most clients commit the
 * offset after the last record that they received, so a consumer that has read everything is often positioned just
 * before a marker.
 */
import type { Offset } from '../../base/ids.ts'
import { endOf } from '../../log/segments/scan.ts'
import {
  type BatchHeader,
  controlBit,
  logAppendTimeBit,
  readBatchHeaderOfRope,
  saturated,
  transactionalBit,
} from '../../wire/record-batch.ts'
import type { PartitionApi } from '../api/storage.ts'

/** The value that `nextRecordTime` returns if the next record has not been written yet. */
export const noNextRecord = Number.POSITIVE_INFINITY

/**
 * The search for a consumer's next record skips at most this many batches, then returns the current batch's timestamp.
 * The next record is not older than that.
 */
const skippedMax = 64

export type Readable = Pick<PartitionApi, 'read' | 'highWatermark' | 'isReady' | 'mayHaveAborted' | 'abortedIn'>

/** Returns the base timestamp of the next record's batch; null if that cannot be read or has no timestamp. */
export async function nextRecordTime(partition: Readable, offset: Offset): Promise<number | null> {
  let from = offset
  for (let skipped = 0; from < partition.highWatermark; skipped++) {
    const { error, records, release, isLate } = await partition.read({
      from,
      bytesMax: 1,
      minOne: true,
      isLookup: true,
    })
    const header = records.length > 0 ? readBatchHeaderOfRope(records) : null
    release?.()
    if (error !== 'NONE') return null
    if (header === null) return isLate === true || !partition.isReady ? null : noNextRecord
    if (skipped === skippedMax || (await hasRecordsToRead(partition, header))) {
      const time = header.attributes & logAppendTimeBit ? header.maxTimestamp : header.baseTimestamp
      return time < 0 ? null : saturated(time)
    }
    from = endOf(header)
  }
  return noNextRecord
}

async function hasRecordsToRead(partition: Readable, header: BatchHeader): Promise<boolean> {
  const { attributes, baseOffset, recordCount } = header
  if (recordCount === 0 || attributes & controlBit) return false
  if (!(attributes & transactionalBit) || !partition.mayHaveAborted(baseOffset)) return true
  const aborted = await partition.abortedIn(baseOffset, endOf(header))
  return !aborted.some(({ producerId }) => producerId === header.producerId)
}
