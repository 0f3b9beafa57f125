/**
 * Manages this node's cache copies of diskless segments. Sealed ones are uploaded, and uploaded ones are evicted when
 * they are old or space is needed.
 */
import { isInDisklessJournal, isUploaded } from '../../chain/segment.ts'
import type { DisklessJournalSegment } from '../../cluster/diskless-journals.ts'
import { proposeOrNull } from '../tiering/deps.ts'
import type { Upload } from '../tiering/upload-queue.ts'
import type { DisklessDeps } from './deps.ts'

/**
 * The age at which a cache copy is evicted. Low-traffic partitions never fill the cache, and each copy costs two files.
 */
const keptMs = 3_600_000
const releasesMax = 64
/** How many of the largest open segments are rolled at each check while the disk is short of space. */
const rollsMax = 8

export function dueUploads({ node, replicas }: DisklessDeps, segments: readonly DisklessJournalSegment[]): Upload[] {
  const { topics } = node().metadata
  return segments.flatMap(({ partition, segment }) => {
    if (topics.get(partition.topicId)?.isDeleting !== false) return []
    const isDue =
      segment.state === 'sealed' &&
      isInDisklessJournal(segment) &&
      replicas.find(segment.id)?.replica.isFlushed === true
    return isDue ? { topic: topics.get(partition.topicId)?.name ?? '', partition, segment: segment.id } : []
  })
}

export const cachedBytes = ({ replicas }: DisklessDeps, { segment }: DisklessJournalSegment): number =>
  replicas.find(segment.id)?.replica.bytes ?? 0

/**
 * Evicts the cache copies that are due. `segments` are those of this node's journal, oldest first. Resolves to whether
 * more are due.
 */
export async function evict(deps: DisklessDeps, segments: readonly DisklessJournalSegment[]): Promise<boolean> {
  const { node, nodeId, settings, clock, replicas: copies } = deps
  const isShort = node().freeSpaceOf(nodeId) !== 'lasting'
  let bytes = segments.reduce((sum, one) => sum + cachedBytes(deps, one), 0)
  const due: DisklessJournalSegment[] = []
  for (const one of segments) {
    const { id, state, replicas, createdAtMs } = one.segment
    if (state !== 'sealed' || replicas.length === 0 || !isUploaded(one.segment)) continue
    const isUseless = copies.find(id)?.replica.progress.suspect !== false || clock.nowMs() - createdAtMs > keptMs
    if (!isShort && !isUseless && bytes <= settings.cacheBytes) continue
    bytes -= cachedBytes(deps, one)
    due.push(one)
  }
  if (isShort) rollLargest(deps, segments)
  // A command applies to one version of the partition's metadata, so only one is sent for each partition at a time.
  const first = [...Map.groupBy(due, ({ partition }) => node().metadata.partition(partition))].slice(0, releasesMax)
  const releases = first.map(([record, [one]]) => {
    if (record === null || one === undefined) return null
    const about = { topicId: one.partition.topicId, partition: one.partition.index, version: record.version }
    return proposeOrNull(deps, { do: 'releaseCopies', ...about, segment: one.segment.id })
  })
  const outcomes = await Promise.all(releases)
  return due.length > first.length && outcomes.some(outcome => outcome?.ok === true)
}

function rollLargest(deps: DisklessDeps, segments: readonly DisklessJournalSegment[]): void {
  const open = segments.filter(one => one.segment.state === 'open' && cachedBytes(deps, one) >= rolledBytesMin)
  open.sort((a, b) => cachedBytes(deps, b) - cachedBytes(deps, a))
  for (const { partition } of open.slice(0, rollsMax)) deps.node().partitions.roll(partition, 'size')
}

/** Rolling a smaller segment frees too little space to justify an object and a metadata entry. */
const rolledBytesMin = 1 << 20
