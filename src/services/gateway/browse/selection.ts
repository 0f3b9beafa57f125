/** The records of a topic that a client asks to browse, and the resulting start position in each partition. */
import { forEachConcurrently } from '../../../base/concurrently.ts'
import type { Done, Refused } from '../../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../../engine/api/storage.ts'
import type { RecordFilter } from '../../../io/record-scan.ts'
import type { Gateway } from '../gateway.ts'
import type { PartitionView } from '../leader-offsets.ts'
import { decodeCursor } from './cursor.ts'
import { type OffsetRange, PartitionScan, stepBytesMin } from './partition-scan.ts'
import type { BatchSource } from './stored-batches.ts'

export interface Selection {
  readonly topic: string
  /** Partition indexes in ascending order; null for all. */
  readonly partitions: readonly number[] | null
  readonly isNewestFirst: boolean
  /**
   * Where to start; a record at that offset or time is included. Null starts at the end for newest first, and otherwise
   * at the beginning.
   */
  readonly from: { readonly cursor: string } | { readonly offset: number } | { readonly timeMs: number } | null
  readonly filter: RecordFilter
}

export interface PartitionPosition {
  readonly source: BatchSource
  readonly view: PartitionView
  range: OffsetRange
  position: number
  /**
   * Why the partition cannot be read now, or null. If set, `range` and `position` come from this node and may be stale.
   */
  problem: Refused | null
}

/** Maximum number of concurrent reads per request. */
export const readsAtOnce = 4
/**
 * Maximum number of concurrent offset range lookups. They read no records, but wait for seconds if the leader is down.
 */
const lookupsAtOnce = 1_000
const seekStepsMax = 8

export async function placesOf(
  gateway: Gateway,
  selection: Selection,
  partitionsMax: number,
  signal: AbortSignal,
): Promise<Done<{ readonly topic: Topic; readonly places: readonly PartitionPosition[] }>> {
  const known = await gateway.find(selection.topic)
  const found = known.error === 'NONE' ? gateway.readable(selection.topic) : known
  if (found.error !== 'NONE') return found
  const { topic } = found
  const count = topic.partitions.length
  const missing = selection.partitions?.find(index => index >= count)
  if (missing !== undefined)
    return invalid(`The topic ${topic.name} has no partition ${missing}; its last is ${count - 1}.`)
  const partitions = selection.partitions?.map(index => topic.partitions[index] as PartitionApi) ?? topic.partitions
  if (partitions.length > partitionsMax) {
    return invalid(
      `One request reads ${partitionsMax} partitions at most. Select some, as in partitions=0-${partitionsMax - 1}.`,
    )
  }
  const { from, isNewestFirst } = selection
  const positions = from !== null && 'cursor' in from ? decodeCursor(topic, from.cursor) : null
  if (typeof positions === 'string') return invalid(positions)
  // A topic can only gain partitions. A cursor from before the topic grew is still valid, and starts at the beginning
  // of the new partitions.
  const fits =
    selection.partitions === null ? (positions?.length ?? 0) <= count : positions?.length === partitions.length
  if (positions !== null && !fits) return invalid('The cursor is of other partitions.')

  const places = await rangesOf(gateway, topic, partitions, signal)
  const { sinceMs } = selection.filter
  if (sinceMs !== undefined) await forEachConcurrently(readsAtOnce, places, place => skipOlder(place, sinceMs))
  for (const [i, place] of places.entries()) {
    const { start, end } = place.range
    if (positions !== null) place.position = positions[i] ?? start
    else if (from !== null && 'offset' in from) place.position = Math.min(from.offset + (isNewestFirst ? 1 : 0), end)
    else place.position = isNewestFirst ? end : start
  }
  if (from !== null && 'timeMs' in from) {
    await forEachConcurrently(readsAtOnce, places, async place => {
      if (place.problem !== null || signal.aborted) return
      const sought = await seek(place, from.timeMs + (isNewestFirst ? 1 : 0))
      if (sought.error === 'NONE') place.position = Math.min(sought.offset ?? place.range.end, place.range.end)
      else place.problem = sought
    })
  }
  return { error: 'NONE', topic, places }
}

const invalid = (message: string): Refused => ({ error: 'INVALID_REQUEST', message })

async function rangesOf(gateway: Gateway, topic: Topic, partitions: readonly PartitionApi[], signal: AbortSignal) {
  const places = (await gateway.views(partitions)).map((view): PartitionPosition => {
    const source = { gateway, topic: topic.name, partition: view.index, signal }
    const range = { start: view.logStartOffset, end: view.highWatermark, bytes: view.storedBytes }
    return { source, view, range, position: range.start, problem: null }
  })
  await forEachConcurrently(Math.min(lookupsAtOnce, places.length), places.entries(), async ([i, place]) => {
    const partition = partitions[i] as PartitionApi
    // Nothing more is needed if another node's leader supplied the view, or if this node leads. Otherwise the leader
    // did not respond, so request the offset range again.
    if (place.view !== partition || gateway.marksHere(topic, partition) !== null) return
    const marks = await gateway.marks(topic, partition)
    if (marks.error !== 'NONE') place.problem = marks
    else place.range = { ...place.range, start: marks.logStartOffset, end: marks.highWatermark }
  })
  return places
}

/**
 * Lets the range begin with the first record at or after `sinceMs`. Its end cannot be narrowed likewise, because the index
 * has only the highest timestamps, and any later record may have an old one.
 */
async function skipOlder(place: PartitionPosition, sinceMs: number): Promise<void> {
  if (place.problem !== null || place.source.signal.aborted) return
  const { start, end, bytes } = place.range
  const sought = await seek(place, sinceMs)
  if (sought.error !== 'NONE') place.problem = sought
  else {
    const first = Math.min(sought.offset ?? end, end)
    place.range = { start: first, end, bytes: (bytes * (end - first)) / Math.max(end - start, 1) }
  }
}

/**
 * Returns the offset of the first record at or after `sinceMs`. The segment index gets within a batch or two of that
 * record, and a scan does the rest. ListOffsets is only the fallback, because it is slower: it reads five seconds'
 * worth of the log to allow for batch headers that understate their timestamps.
 */
async function seek(
  { source, range }: PartitionPosition,
  sinceMs: number,
): Promise<Done<{ readonly offset: number | null }>> {
  const { gateway, topic, partition } = source
  if (range.start >= range.end) return { error: 'NONE', offset: null }
  const near = await gateway.offsetAt(topic, partition, { nearMs: sinceMs })
  if (near.error !== 'NONE' || near.offset === null) return near
  const scan = new PartitionScan(source, range, near.offset, false, stepBytesMin)
  const filter = { search: null, hidesAborted: false, sinceMs }
  for (let steps = 0; !scan.isDone; steps++) {
    if (steps === seekStepsMax) return gateway.offsetAt(topic, partition, sinceMs)
    const done = await scan.step({ filter, output: { as: 'previews', fieldBytesMax: 0 }, recordsMax: 1, bytesMax: 1 })
    if (done.error !== 'NONE') return done
    const [entry] = done.scanned?.entries ?? []
    if (entry !== undefined) return { error: 'NONE', offset: entry.offset }
  }
  return { error: 'NONE', offset: null }
}
