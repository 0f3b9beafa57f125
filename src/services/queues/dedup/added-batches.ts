/** Reads the batches of a partition that may have been added once, from a time on. */

import { TidelogError } from '../../../base/errors.ts'
import type { Offset } from '../../../base/ids.ts'
import { IndexedRecordBatch } from '../../../broker/queues/queue-batch.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import type { Compute } from '../../../io/compute.ts'
import type { Range } from '../../../queues/types.ts'
import { type BatchHeader, batchHeaderBytes, readBatchHeader } from '../../../wire/record-batch.ts'

export interface BatchSearch {
  readonly partition: PartitionApi
  readonly clock: Clock
  readonly compute: Compute
  /** The search fails as soon as this is false. */
  readonly isCurrent: () => boolean
}

const readBytes = 256 << 10
const stallMsMax = 10_000
const againMs = 5

/**
 * Yields at least the batches at or after `from` whose timestamp is at least `sinceMs`. It first waits until everything
 * that has an offset is committed or dropped, because an append that failed may be committed all the same. Throws
 * OVERLOADED if any of that cannot be read: what a leader has not seen may be the first copy.
 */
export async function* addedBatches(
  search: BatchSearch,
  sinceMs: number,
  from = 0,
): AsyncGenerator<IndexedRecordBatch> {
  const { partition } = search
  const pause = pauseOf(search)
  const appended = partition.logEndOffset
  while (partition.highWatermark < Math.min(appended, partition.logEndOffset)) await pause('they are not committed')
  const end = partition.highWatermark
  const start = Math.max(from, (await partition.offsetNearTime(Math.max(sinceMs, 0))) ?? end)
  yield* batchesIn(search, { from: start, to: end }, header => header.producerId < 0 && header.maxTimestamp >= sinceMs)
}

/** Yields the wanted batches of a committed range, and maybe later ones. Each read begins where `nextWanted` says. */
export async function* batchesIn(
  search: BatchSearch,
  { from, to: end }: Range,
  isWanted: (header: BatchHeader) => boolean,
  nextWanted = (offset: number) => offset,
): AsyncGenerator<IndexedRecordBatch> {
  const { partition, compute } = search
  const pause = pauseOf(search)
  for (let next = from; ; ) {
    next = nextWanted(Math.max(next, partition.logStartOffset))
    if (next >= end) return
    const before = next
    const { error, records, release } = await partition.read({
      from: next as Offset,
      bytesMax: readBytes,
      minOne: true,
      isLookup: true,
    })
    // Copy the bytes, because the log reuses its memory.
    const bytes = Buffer.concat(records.chunks, records.length)
    release?.()
    for (let at = 0; at + batchHeaderBytes <= bytes.length; ) {
      const header = readBatchHeader(bytes, at)
      const batch = new IndexedRecordBatch(header, bytes.subarray(at, at + header.bytes))
      at += header.bytes
      next = Math.max(next, batch.end)
      if (!isWanted(header)) continue
      if (!batch.isDecompressed) await batch.decompress(compute)
      yield batch
    }
    if (next < end)
      await pause(next > before ? null : `offset ${next} gives ${error === 'NONE' ? 'no records' : error}`)
  }
}

/** Returns a function that lets other work run. `stall` says why the search has not moved since the last call. */
function pauseOf({ clock, isCurrent }: BatchSearch) {
  let movedMs = clock.monotonicMs()
  return async (stall: string | null) => {
    if (stall === null) movedMs = clock.monotonicMs()
    else if (clock.monotonicMs() - movedMs > stallMsMax) throw unreadable(stall)
    await sleep(clock, stall === null ? 0 : againMs)
    if (!isCurrent()) throw unreadable('the leader has changed')
  }
}

const unreadable = (why: string) =>
  new TidelogError('OVERLOADED', `The leader cannot search its recent records for an earlier copy: ${why}; try again.`)
