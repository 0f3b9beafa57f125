/**
 * Scans one partition step by step, in either direction. Each step reads a bounded number of bytes, and a worker thread
 * filters their records.
 *
 * A log can only be read forward. A backward step therefore estimates how many offsets fit its byte budget, starts that
 * far back, and corrects the estimate from the result.
 */

import type { Done, Refused } from '../../../engine/api/refusals.ts'
import { isSearch, type ScanJob, type Scanned } from '../../../io/record-scan.ts'
import { ScanSchemas } from './scan-schemas.ts'
import { type BatchSource, joined, readStored, type StoredBatches } from './stored-batches.ts'

export interface OffsetRange {
  readonly start: number
  /** Exclusive. */
  readonly end: number
  /** The partition's size, used to estimate the average record size. */
  readonly bytes: number
}

export type ScanStep = Pick<ScanJob, 'filter' | 'output' | 'recordsMax' | 'bytesMax'>

export const stepBytesMin = 16 * 1024
export const stepBytesMax = 1 << 20

export class PartitionScan {
  readonly #source: BatchSource
  readonly #schemas: ScanSchemas
  readonly #isBackward: boolean
  readonly #end: number
  #start: number
  #position: number
  /** Bytes to read per scan step. The value grows after each step that scans all the records that it read. */
  #stepBytes: number
  #offsetsPerByte: number

  /** `position` lies between two offsets: a scan forward begins with the record at it, a scan backward with the one before. */
  constructor(source: BatchSource, range: OffsetRange, position: number, isBackward: boolean, stepBytes: number) {
    this.#source = source
    this.#schemas = new ScanSchemas(source.gateway)
    this.#isBackward = isBackward
    this.#start = range.start
    this.#end = range.end
    this.#position = isBackward ? Math.min(position, range.end) : Math.max(position, range.start)
    this.#stepBytes = Math.ceil(Math.min(Math.max(stepBytes, stepBytesMin), stepBytesMax))
    this.#offsetsPerByte = (range.end - range.start) / Math.max(range.bytes, 1)
  }

  get position(): number {
    return this.#position
  }

  get isDone(): boolean {
    return this.#isBackward ? this.#position <= this.#start : this.#position >= this.#end
  }

  /**
   * Reads and filters the next range of records. Every step without an error advances the position.
   * INVALID_REGULAR_EXPRESSION means that the search pattern fails for every partition.
   */
  async step(step: ScanStep): Promise<Done<{ readonly scanned: Scanned | null }>> {
    const read = await (this.#isBackward ? this.#readBackward() : this.#readForward())
    if (read.error === 'OFFSET_OUT_OF_RANGE') return this.#followTrim(read)
    if (read.error !== 'NONE') return read
    const { bytes: batches, transactions, base: from, end: to } = read
    const isBackward = this.#isBackward
    const schemas = this.#schemas.known
    const done = await this.#source.gateway.scanRecords({
      ...step,
      batches,
      transactions,
      from,
      to,
      isBackward,
      schemas,
    })
    if (done.error !== 'NONE') return done
    const { scanned } = done
    if ('refusal' in scanned) {
      // A search that went on without decoding would miss records, and not say so.
      if (!isSearch(step.filter) && this.#schemas.giveUp(scanned.refusal)) return this.step(step)
      return { error: 'INVALID_REGULAR_EXPRESSION', message: scanned.refusal }
    }
    if (scanned.unknownIds.length > 0) {
      const added = await this.#schemas.add(scanned.unknownIds)
      if (added.error !== 'NONE') return added
      if (added.isChanged) return this.step(step)
    }
    this.#position = scanned.reached
    if (scanned.reached === (isBackward ? from : to)) this.#stepBytes = Math.min(this.#stepBytes * 4, stepBytesMax)
    return { error: 'NONE', scanned }
  }

  /** In the result of this method and of `#readBackward`, `base` and `end` delimit the offsets to scan. */
  async #readForward(): Promise<Done<StoredBatches>> {
    const read = await readStored(this.#source, this.#position, this.#stepBytes)
    return read.error === 'NONE' ? { ...read, base: this.#position, end: Math.min(read.end, this.#end) } : read
  }

  async #readBackward(): Promise<Done<StoredBatches>> {
    const to = this.#position
    const stepBytes = this.#stepBytes
    const bytesMax = Math.ceil(stepBytes * 1.5)
    const backBy = (offsets: number) => Math.max(to - Math.max(Math.floor(offsets), 1), this.#start)
    let from = backBy(stepBytes * this.#offsetsPerByte)
    let reads: StoredBatches[] = []
    let bytes = 0
    // A read stops at the end of a segment, so it may take several reads to reach `to`.
    for (let at = from; at < to; ) {
      const expectedBytes = Math.ceil(((to - at) / this.#offsetsPerByte) * 1.05) + stepBytesMin
      const read = await readStored(this.#source, at, Math.min(expectedBytes, bytesMax))
      if (read.error !== 'NONE') return read
      // Compaction replaced the batches between two reads, so the reads overlap. Keep only the newer one.
      if (reads.length > 0 && read.base < at) {
        from = at
        reads = []
        bytes = 0
      }
      reads.push(read)
      bytes += read.bytes.length
      at = read.end
      if (at >= to || bytes < bytesMax) continue
      // The records are larger than estimated, so start again closer to `to`.
      from = Math.max(at, backBy((stepBytes * (at - from)) / bytes))
      at = from
      reads = []
      bytes = 0
    }
    const first = reads[0] as StoredBatches
    const last = reads.at(-1) as StoredBatches
    const base = Math.max(Math.min(first.base, from), this.#start)
    // If compaction left no records in this range, make the next step go back much further.
    const isEmpty = first.base >= to
    this.#offsetsPerByte = isEmpty ? (8 * (to - base)) / stepBytes : (last.end - base) / bytes
    const transactions = new Map(reads.flatMap(read => [...read.transactions]))
    const all = reads.length === 1 ? first.bytes : joined(reads.map(read => read.bytes))
    return { error: 'NONE', bytes: all, base, end: to, transactions }
  }

  /**
   * Handles OFFSET_OUT_OF_RANGE: if retention or a trim has advanced the log start offset, the scan adopts the new
   * start.
   */
  async #followTrim(refused: Refused): Promise<Done<{ readonly scanned: null }>> {
    const { gateway, topic, partition } = this.#source
    const found = await gateway.offsetAt(topic, partition, 'earliest')
    if (found.error !== 'NONE') return found
    if (found.offset === null || found.offset <= this.#start) return refused
    this.#start = found.offset
    if (!this.#isBackward) this.#position = Math.max(this.#position, this.#start)
    return { error: 'NONE', scanned: null }
  }
}
