/**
 * Reads one partition's records that are in the object store but not on this node's disk. A slow store is not an error:
 * the fetch returns without these records, and the next fetch gets them.
 */

import type { Offset } from '../../base/ids.ts'
import { emptyRope } from '../../base/rope.ts'
import { type PartitionId, type Segment, segmentAt, uploadedEnd } from '../../chain/segment.ts'
import type { Clock } from '../../io/clock.ts'
import type { SegmentTransactions } from '../../log/producers/transactions.ts'
import type { Node } from '../../node/node.ts'
import type { ObjectReader, TieredBatch, TieredSegments } from '../../objects/object-reader.ts'
import type { ReadOutcome, ReadRequest } from '../api/storage.ts'

export interface TieredReadsDeps {
  readonly clock: Clock
  readonly node: () => Node
  readonly reader: ObjectReader
  /** `remote.fetch.max.wait.ms`. */
  readonly fetchWaitMs: () => number
}

export type TieredReadOutcome = Pick<ReadOutcome, 'error' | 'records' | 'release' | 'isLate'>

/**
 * How long an offset lookup by timestamp waits for the store. The wait is long because clients repeat fetches, but not
 * such lookups.
 */
const lookupWaitMs = 10_000

export class TieredReads {
  readonly #id: PartitionId
  readonly #deps: TieredReadsDeps

  constructor(id: PartitionId, deps: TieredReadsDeps) {
    this.#id = id
    this.#deps = deps
  }

  /** Whether the store has the record at an offset. */
  covers(offset: Offset): boolean {
    const segment = this.#segmentAt(offset)
    return segment !== null && offset < uploadedEnd(segment)
  }

  async read(request: ReadRequest): Promise<TieredReadOutcome> {
    const { clock, reader, fetchWaitMs } = this.#deps
    const { from, bytesMax, minOne, budget } = request
    const waitMs = budget?.beginRead(clock.monotonicMs(), fetchWaitMs()) ?? fetchWaitMs()
    const read = await reader.read(this.#id, this.#segmentsFor(from), { from, bytesMax, minOne, waitMs, budget })
    switch (read.kind) {
      case 'records':
        return { error: 'NONE', records: read.records, release: read.release }
      case 'late':
        return { error: 'NONE', records: emptyRope, isLate: true }
      case 'unavailable':
        return { error: 'KAFKA_STORAGE_ERROR', records: emptyRope }
      case 'damaged':
        return { error: 'CORRUPT_MESSAGE', records: emptyRope }
    }
  }

  /**
   * Yields the batches in `[from, to)` that may contain a timestamp of `sinceMs` or later. Rejects with OVERLOADED if
   * the store does not deliver them.
   */
  batches(from: Offset, to: Offset, sinceMs: number): AsyncGenerator<TieredBatch> {
    const wanted = { from, to, sinceMs, waitMs: lookupWaitMs }
    return this.#deps.reader.batches(this.#id, this.#segmentsFor(from), wanted)
  }

  /**
   * Returns the transactions of the uploaded range that contains `offset`, and that range's `end`. `known` is null if
   * the object is corrupt. Rejects with OVERLOADED if the store does not respond in time.
   */
  transactionsAt(offset: Offset): Promise<{ readonly known: SegmentTransactions | null; readonly end: Offset }> {
    return this.#deps.reader.transactionsAt(this.#id, this.#segmentsFor(offset), offset, lookupWaitMs)
  }

  /**
   * Returns the segment lookup for a read that starts at `from`. It leaves out later segments that this node has on
   * disk, so that they are not prefetched from the store.
   */
  #segmentsFor(from: Offset): TieredSegments {
    const wanted = this.#segmentAt(from)?.id
    return offset => {
      const segment = this.#segmentAt(offset)
      if (segment === null || segment.id === wanted) return segment
      return this.#deps.node().partitions.readLimit(this.#id, offset).kind === 'here' ? null : segment
    }
  }

  #segmentAt(offset: Offset): Segment | null {
    const record = this.#deps.node().metadata.partition(this.#id)
    return record === null ? null : segmentAt(record, offset)
  }
}
