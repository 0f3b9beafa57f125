/**
 * Compares the objects that the metadata's segments reference with the objects in the store. It lists one folder at a
 * time, and reads no records.
 */
import { forEachConcurrently } from '../base/concurrently.ts'
import {
  isDiskless,
  type PartitionId,
  partitionKey,
  type Segment,
  segmentAt,
  type UploadedRange,
} from '../chain/segment.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { isShared } from '../cluster/uploaded-segments.ts'
import { type ObjectEntry, type ObjectStore, pagesOf } from '../io/object-store.ts'
import { type ClusterId, partitionObjectKey } from './keys.ts'
import { orNull } from './lost.ts'

type Reader = Pick<ObjectStore, 'list' | 'get'>

export interface ReferencedRange {
  readonly key: string
  readonly topic: string
  readonly partition: PartitionId
  readonly range: UploadedRange
}

const listsMax = 16

/**
 * Calls `onRange` for each uploaded range in the metadata, with its object's listing entry, or null if the store does
 * not list the object. Later changes of `metadata` have no effect.
 */
export async function takeInventory(
  store: Reader,
  clusterId: ClusterId,
  metadata: Metadata,
  onRange: (named: ReferencedRange, entry: ObjectEntry | null) => void | Promise<void>,
  partitions: readonly PartitionId[] = metadata.allPartitions(),
): Promise<void> {
  const topics = new Map(metadata.topics)
  const sharedFolders = new Map<string, Promise<Listing>>()
  await forEachConcurrently(listsMax, partitions, async partition => {
    const { name: topic = '', isDeleting = true, partitions = [] } = topics.get(partition.topicId) ?? {}
    const { chain = [] } = isDeleting ? {} : (partitions[partition.index] ?? {})
    const ownFolder = new Map<string, Promise<Listing>>()
    for (const range of chain.flatMap(({ state, archive }) => (state === 'deleting' ? [] : archive))) {
      const key = partitionObjectKey({ clusterId, partition, base: range.base, object: range.object })
      const folder = key.slice(0, key.lastIndexOf('/') + 1)
      const known = isShared(range) ? sharedFolders : ownFolder
      if (!known.has(folder)) known.set(folder, listFolder(store, folder))
      await onRange({ key, topic, partition, range }, (await known.get(folder))?.get(key) ?? null)
    }
  })
}

type Listing = ReadonlyMap<string, ObjectEntry>

export async function listFolder(store: Pick<ObjectStore, 'list'>, folder: string): Promise<Listing> {
  const found = new Map<string, ObjectEntry>()
  for await (const { entries } of pagesOf(store, folder)) for (const entry of entries) found.set(entry.key, entry)
  return found
}

/**
 * The ranges whose objects are missing. Filter the result with `isNeeded`, because a running cluster may have deleted
 * them meanwhile.
 */
export async function missingRanges(
  store: Reader,
  clusterId: ClusterId,
  metadata: Metadata,
  partitions?: readonly PartitionId[],
): Promise<ReferencedRange[]> {
  const missing: ReferencedRange[] = []
  const check = async (named: ReferencedRange, entry: ObjectEntry | null) => {
    // Confirm with a GET, because a listing may be stale.
    if (entry === null && (await orNull(store.get(named.key, { last: 1 }))) === null) missing.push(named)
  }
  await takeInventory(store, clusterId, metadata, check, partitions)
  return missing.sort((a, b) => (a.key < b.key ? -1 : 1))
}

/**
 * Returns the segment of an uploaded range if consumers may still fetch its records. A range without bytes stands for
 * lost offsets, and has none to fetch.
 */
export function segmentToRead(metadata: Metadata, { partition, range }: ReferencedRange): Segment | undefined {
  const { chain = [], logStartOffset = 0 } = metadata.partition(partition) ?? {}
  if (range.end <= logStartOffset || range.length === 0) return undefined
  const segment = segmentAt({ chain }, range.base)
  return segment?.archive.some(({ object, base }) => object === range.object && base === range.base)
    ? segment
    : undefined
}

/** For a running cluster: whether consumers may still fetch the range's records and no replica could serve them. */
export function isNeeded(metadata: Metadata, named: ReferencedRange): boolean {
  const segment = segmentToRead(metadata, named)
  return segment !== undefined && (isDiskless(segment) || (segment.complete ?? []).length === 0)
}

/** The ranges of each partition, oldest first. */
export const byPartition = (ranges: readonly ReferencedRange[]): ReferencedRange[][] => [
  ...Map.groupBy(
    ranges.toSorted((a, b) => a.range.base - b.range.base),
    ({ partition }) => partitionKey(partition),
  ).values(),
]

export const rangeText = ({ topic, partition, range }: ReferencedRange): string =>
  `offsets ${range.base} to ${range.end - 1} of ${topic}-${partition.index}`

const namedMax = 100

/** Formats the missing objects for the broker log. */
export function missingLines(missing: readonly ReferencedRange[]): string[] {
  const lines = missing.slice(0, namedMax).map(one => `the object ${one.key} is missing, with ${rangeText(one)}`)
  return missing.length > namedMax ? [...lines, `${missing.length - namedMax} more objects are missing`] : lines
}

export const missingAdvice = (isStateless: boolean): string =>
  isStateless
    ? 'put the objects back, or continue without their segments: stop all nodes, and start them once with empty data directories and --accept-data-loss'
    : 'put the objects back, or list what is lost with tidelog cluster give-up, and continue without it by adding --accept-data-loss'
