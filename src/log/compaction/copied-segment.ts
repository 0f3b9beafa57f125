/** Writes the files of a new segment from finished batches. It verifies and indexes them on the way. */
import { TidelogError } from '../../base/errors.ts'
import type { PartitionLog } from '../partition-log.ts'
import { SegmentChecksummer } from '../repair/rebuild-replica.ts'
import { encodeSealFile, type SealBody } from '../segments/seal-file.ts'
import { SegmentIndex } from '../segments/segment-index.ts'
import { type NewSegment, NewSegmentFile } from './new-segment.ts'

export class CopiedSegment {
  readonly segment: NewSegment
  readonly #file: NewSegmentFile
  readonly #sum: SegmentChecksummer
  readonly #index: SegmentIndex
  #maxTimestampBefore = -1
  #records = 0

  constructor(log: PartitionLog, segment: NewSegment, indexIntervalBytes: number) {
    this.segment = segment
    this.#file = new NewSegmentFile(log.logManager, log.folder, segment)
    this.#sum = new SegmentChecksummer({ ...segment, checksum: 0 })
    this.#index = new SegmentIndex(segment.base, indexIntervalBytes)
  }

  /** Appends whole batches that continue where the previous ones ended. The caller must not reuse the buffer. */
  add(batches: Buffer): Promise<void> {
    this.#sum.take(batches, (header, _batch, position) => {
      this.#index.note({ offset: header.baseOffset, position, maxTimestampBefore: this.#maxTimestampBefore })
      this.#maxTimestampBefore = Math.max(this.#maxTimestampBefore, header.maxTimestamp)
      this.#records += header.recordCount
    })
    return this.#file.add(batches)
  }

  /** Makes both files durable. `inherited` has what the seal file takes over from the old segments. */
  async finish(inherited: SealBody): Promise<{ readonly bytes: number; readonly checksum: number }> {
    const { bytes, checksum, end } = this.#sum
    if (end !== this.segment.end) throw new TidelogError('CORRUPT', `the batch at offset ${end} is corrupt`)
    const summary = { ...inherited, segmentId: this.segment.id, bytes, checksum, records: this.#records }
    await this.#file.finish(Buffer.concat(encodeSealFile(summary, this.#index.points)))
    return { bytes, checksum }
  }

  /** Waits until no write is in flight, and ignores its errors. */
  settle(): Promise<void> {
    return this.#file.settle()
  }
}
