/**
 * Caches the timestamp of the first record at or after an offset. Every metrics scrape needs it to compute time lag,
 * and a lookup may read from disk.
 *
 * Bounds: at most `rememberedMax` entries, with the oldest evicted first. The caller's `LookupBudget` limits the
 * lookups.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { Offset } from '../../base/ids.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import { noNextRecord } from '../../engine/partition/next-record-time.ts'

const rememberedMax = 20_000

/** The remaining budget of timestamp lookups, shared by all work done for one request. */
export interface LookupBudget {
  left: number
}

/** A partition's end offset and size, as its leader reports them. */
export type Extent = Pick<PartitionApi, 'highWatermark' | 'storedBytes'>

interface Entry {
  readonly time: number
  readonly end: Offset
  /** The partition's size when the entry was last used. */
  storedBytes: number
}

export class RecordTimestampCache {
  readonly #entries = new BoundedMap<string, Entry>(rememberedMax)

  /**
   * Returns the timestamp in ms since 1970, or `noNextRecord`. Returns null if it is unknown or the lookup budget is
   * used up.
   */
  async of(partition: PartitionApi, offset: Offset, extent: Extent, lookups: LookupBudget): Promise<number | null> {
    const key = keyOf(partition, offset)
    const { highWatermark, storedBytes } = extent
    const known = this.#entries.get(key)
    if (known !== undefined && isCurrent(known, extent)) {
      known.storedBytes = storedBytes
      return known.time
    }
    this.#entries.delete(key)
    if (lookups.left <= 0) return null
    lookups.left--
    const isBehindLeader = partition.highWatermark < highWatermark
    const time = await partition.timeOf(offset)
    if (time === null || (time === noNextRecord && isBehindLeader)) return null
    this.remember(partition, offset, { highWatermark, storedBytes }, time)
    return time
  }

  has(partition: PartitionApi, offset: Offset): boolean {
    return this.#entries.get(keyOf(partition, offset)) !== undefined
  }

  /** Caches a timestamp, which may also come from another node's lookup. */
  remember(partition: PartitionApi, offset: Offset, { highWatermark, storedBytes }: Extent, time: number): void {
    this.#entries.set(keyOf(partition, offset), { time, end: highWatermark, storedBytes })
  }
}

/**
 * Whether a cached timestamp is still valid. A partition that grew may now have a record where none was found. A
 * partition that shrank may have lost the record, for example to compaction.
 */
function isCurrent({ time, end, storedBytes }: Entry, now: Extent): boolean {
  return time === noNextRecord ? now.highWatermark <= end : now.storedBytes >= storedBytes
}

function keyOf({ topicId, index }: PartitionApi, offset: Offset): string {
  return `${topicId}:${index}:${offset}`
}
