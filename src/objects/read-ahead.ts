/**
 * Sizes the read-ahead from the object store. Reads carry no reader id, so a reader is recognized by offset: a read
 * that begins where an earlier one ended continues it. A reader's first GET fetches one block, and each further one
 * twice as much, up to 8 MiB. All readers share half of the cache evenly.
 */
import type { Offset } from '../base/ids.ts'
import { type PartitionId, partitionKey } from '../chain/segment.ts'
import type { Clock } from '../io/clock.ts'

export interface Reader {
  /** The size of the next GET; 0 for one block. */
  windowBytes: number
  /** True while the reader is prefetching the next object's directory. */
  isReadingOn: boolean
}

const windowBytesMin = 1 << 20
const windowBytesMax = 8 << 20
/** A reader that has been idle for this long is forgotten. */
const readerMs = 60_000
const readersMax = 1000

export class ObjectReadAheadPolicy {
  readonly #clock: Clock
  readonly #sharedBytes: number
  /** The sequential readers, keyed by the partition and offset of their next read. The longest idle comes first. */
  readonly #readers = new Map<string, { readonly reader: Reader; readonly movedMs: number }>()

  constructor(clock: Clock, cacheBytes: number) {
    this.#clock = clock
    this.#sharedBytes = cacheBytes / 2
  }

  /**
   * Returns the reader whose last read ended at `from`. Null if there is none, because the consumer is starting or has
   * jumped.
   */
  at(partition: PartitionId, from: Offset): Reader | null {
    return this.#readers.get(placeOf(partition, from))?.reader ?? null
  }

  begin(): Reader {
    return { windowBytes: 0, isReadingOn: false }
  }

  moved(partition: PartitionId, reader: Reader, from: Offset, to: Offset): void {
    const place = placeOf(partition, to)
    const other = this.#readers.get(place)?.reader
    if (this.at(partition, from) === reader) this.#readers.delete(placeOf(partition, from))
    // Two readers that continue from the same offset are merged.
    const ahead = other !== undefined && other.windowBytes > reader.windowBytes ? other : reader
    const movedMs = this.#clock.monotonicMs()
    this.#readers.delete(place)
    this.#readers.set(place, { reader: ahead, movedMs })
    for (const [oldest, idle] of this.#readers) {
      if (this.#readers.size <= readersMax && movedMs - idle.movedMs < readerMs) break
      this.#readers.delete(oldest)
    }
  }

  /** The size of this reader's next GET. A GET fetches at least one block regardless. */
  windowOf({ windowBytes }: Reader): number {
    return Math.min(windowBytes, windowBytesMax, this.#share)
  }

  /**
   * Whether the next read-ahead GET is due, given `aheadBytes` cached or in flight. It is due when half of a GET's size
   * is left. If the reader's share of the cache allows, it is due at one and a half times that size, so that a reader
   * that is faster than the store has two GETs in flight.
   */
  isDue(reader: Reader, aheadBytes: number): boolean {
    const windowBytes = this.windowOf(reader)
    return (
      aheadBytes * 2 <= windowBytes || (aheadBytes * 2 <= windowBytes * 3 && aheadBytes + windowBytes <= this.#share)
    )
  }

  get #share(): number {
    return this.#sharedBytes / Math.max(this.#readers.size, 1)
  }

  /** Doubles the reader's read-ahead size after a GET was started for it. */
  grow(reader: Reader): void {
    reader.windowBytes = Math.min(Math.max(reader.windowBytes * 2, windowBytesMin), windowBytesMax)
  }
}

const placeOf = (partition: PartitionId, offset: Offset): string => `${partitionKey(partition)}@${offset}`
