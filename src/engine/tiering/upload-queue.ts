/**
 * Selects the sealed segments that need an upload, and those that this node should upload now: in each partition, the
 * oldest that are not fully uploaded.
 */

import type { NodeId, SegmentId } from '../../base/ids.ts'
import {
  isDiskless,
  isGivenUp,
  isUploaded,
  type Partition,
  type PartitionId,
  type Segment,
} from '../../chain/segment.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Topic } from '../api/storage.ts'
import type { DueSegment } from './upload-shares.ts'

export interface Upload {
  readonly topic: string
  readonly partition: PartitionId
  readonly segment: SegmentId
}

/**
 * Whether the topic's segments are uploaded. Internal topics always are, so that a restore brings back the offsets of
 * groups.
 */
export function isTieredTopic({ internal, settings }: Pick<Topic, 'internal' | 'settings'>): boolean {
  return internal || settings.flush === 'store' || (settings.isTiered && !settings.isCopyingOff)
}

/** Concurrent uploads per partition, so that one large partition uploads as fast as many small ones. */
const segmentsAtOnce = 3

function* uploadedPartitions(metadata: Metadata, topics: readonly Topic[]) {
  for (const topic of topics) {
    const record = isTieredTopic(topic) ? metadata.topics.get(topic.id) : undefined
    for (const [index, partition] of (record?.partitions ?? []).entries()) yield { topic, index, partition }
  }
}

/**
 * Caches the segments that need an upload for each partition's metadata object, which is immutable. In a partition with
 * many segments, most were uploaded long ago.
 */
const awaiting = new WeakMap<Partition, readonly Segment[]>()

function awaitingUpload(partition: Partition): readonly Segment[] {
  let segments = awaiting.get(partition)
  if (segments === undefined) {
    segments = partition.chain.filter(segment => mayUpload(partition, segment) && !isDiskless(segment))
    awaiting.set(partition, segments)
  }
  return segments
}

/**
 * The uploads that this node should start. `isReady` returns whether a segment is assigned to this node and can be
 * uploaded now.
 */
export function dueUploads(
  metadata: Metadata,
  topics: readonly Topic[],
  self: NodeId,
  isReady: (partition: PartitionId, segment: SegmentId) => boolean,
): Upload[] {
  const due: Upload[] = []
  for (const { topic, index, partition } of uploadedPartitions(metadata, topics)) {
    const id = { topicId: topic.id, index }
    let count = 0
    for (const segment of awaitingUpload(partition)) {
      if (!isReady(id, segment.id)) continue
      if (!holdersOf(metadata, partition, segment).includes(self)) continue
      due.push({ topic: topic.name, partition: id, segment: segment.id })
      if (++count === segmentsAtOnce) break
    }
  }
  return due
}

/** All segments in the cluster that need an upload, oldest first. */
export function dueSegments(metadata: Metadata, topics: readonly Topic[]): DueSegment[] {
  const due: DueSegment[] = []
  for (const { partition } of uploadedPartitions(metadata, topics)) {
    for (const segment of awaitingUpload(partition)) {
      const bytes = segment.archive.reduce((left, { length }) => left - length, segment.bytes)
      due.push({ id: segment.id, bytes, holders: holdersOf(metadata, partition, segment) })
    }
  }
  return due.sort((a, b) => a.id - b.id)
}

/** Whether the segment is sealed, not yet fully uploaded, and ends above the log start offset. */
export function mayUpload({ logStartOffset }: Pick<Partition, 'logStartOffset'>, segment: Segment): boolean {
  const { state, base, end } = segment
  if (isGivenUp(segment)) return false
  // A diskless segment is uploaded by its writer even below the log start offset. Until then the journal cannot be
  // deleted, because it has the producer state at the segment's end.
  if (isDiskless(segment)) return state === 'sealed' && !isUploaded(segment)
  return state === 'sealed' && end !== null && end > base && end > logStartOffset && !isUploaded(segment)
}

/** Live nodes that have a complete replica of the segment: the partition leader first, then by node id. */
export function holdersOf({ nodes }: Pick<Metadata, 'nodes'>, { chain }: Partition, segment: Segment): NodeId[] {
  const isThere = (nodeId: NodeId) => {
    const replica = segment.replicas.find(replica => replica.nodeId === nodeId)
    const node = nodes.get(nodeId)
    return node?.isUp === true && replica?.diskId === node.diskId
  }
  const last = chain.at(-1)
  const leader = last?.state === 'open' ? last.writer : null
  return (segment.complete ?? []).filter(isThere).sort((a, b) => +(b === leader) - +(a === leader) || a - b)
}
