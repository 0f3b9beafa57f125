/**
 * The metadata of a cluster whose disks are lost, made from its newest copy in the store and from what was uploaded after that. What
 * the archive has of a partition without a gap is what comes back of it:
 *
 *     keptOf ──► takeIn … takeIn ──► restoredMetadata
 *
 * Nothing is given twice (`cluster/lives.ts`), nor are the incarnations in objects' names. So what an old node still uploads, or what a
 * restore that was given up left, never passes for something of this life.
 */
import { type DiskId, type NodeId, noTopicId, type Offset } from '../base/ids.ts'
import {
  type ArchivedRange,
  archivedBytes,
  archivedEnd,
  isArchived,
  isInJournal,
  type Partition,
  type PartitionId,
  type Segment,
  writtenAs,
} from '../chain/segment.ts'
import { folderOfObjects, forgottenObjects, hasObjects } from '../cluster/archived-segments.ts'
import { archives } from '../cluster/commands.ts'
import { leaderEpochInLife, leastLeaderEpoch, skippedBetween } from '../cluster/lives.ts'
import { Metadata, type Topic } from '../cluster/metadata.ts'
import type { ObjectRef } from './keys.ts'
import { type ObjectPart, rangeOf } from './object-format.ts'

/** What the archive has of a partition, from its oldest segment on. */
export interface Kept {
  /** All ended, the last one where the archive ends. */
  readonly chain: readonly Segment[]
  /** The next offset. */
  readonly end: Offset
  /** What the copy of the metadata has from `end` on; of the first the archive has no more. */
  readonly rest: readonly Segment[]
  readonly logStartOffset: Offset
}

/** By the copy of the metadata alone. */
export function keptOf({ chain, logStartOffset }: Partition): Kept {
  return goOn({ chain: [], end: chain[0]?.base ?? logStartOffset, rest: chain, logStartOffset })
}

/** Of a partition whose journal is still to be taken over: all its segments, of which the last may have no end yet. */
export function keptForTakeover({ chain, logStartOffset }: Partition): Kept {
  const kept = chain.filter(({ state }) => state !== 'deleting').map(withoutCopies)
  const last = kept.at(-1) as Segment
  return { chain: kept, end: last.end ?? last.base, rest: [], logStartOffset }
}

/** As far as the copy knows the archive. */
function goOn({ chain, end: from, rest, logStartOffset }: Kept): Kept {
  const kept = [...chain]
  let end = from
  for (const [i, segment] of rest.entries()) {
    if (segment.end !== null && (segment.state === 'deleting' || segment.end <= logStartOffset)) {
      end = segment.end
      continue
    }
    const isWhole = isArchived(segment)
    end = archivedEnd(segment)
    if (end > segment.base) kept.push(isWhole ? withoutCopies(segment) : cutAt(segment, end))
    if (!isWhole) return { chain: kept, end, rest: rest.slice(i), logStartOffset }
  }
  return { chain: kept, end, rest: [], logStartOffset }
}

export interface Upload {
  readonly object: ObjectRef
  readonly part: ObjectPart
}

/**
 * With an object that was uploaded after the copy. Null where it does not go on at the end, or is of a segment that was over by then:
 * an old node may have put it after another restore. `firstNewId`: segments from there on are younger than the copy.
 */
export function takeIn(kept: Kept, { object, part }: Upload, firstNewId: number, nowMs: number): Kept | null {
  const { chain, end, rest } = kept
  const [next] = rest
  if (part.base !== end || part.end <= end) return null
  const range = rangeOf(object, part)
  const last = chain.at(-1)
  if (next?.id === part.segmentId) {
    if (next.end !== null && part.end > next.end) return null
    const isBegun = last?.id === next.id
    const grown = grownBy(isBegun ? last : { ...cutAt(next, end), maxTimestamp: -1 }, part, range)
    const before = isBegun ? chain.slice(0, -1) : chain
    if (part.end < (next.end ?? Number.POSITIVE_INFINITY)) return { ...kept, chain: [...before, grown], end: part.end }
    const whole = { ...withoutCopies(next), archive: grown.archive }
    return goOn({ ...kept, chain: [...before, whole], end: part.end, rest: rest.slice(1) })
  }
  // The copy knows of other records there; and of two lives that wrote there the later one counts.
  if (
    (next !== undefined && next.end !== null) ||
    part.segmentId < Math.max(firstNewId, last === undefined ? 0 : writtenAs(last))
  )
    return null
  const isOfLast = last?.id === part.segmentId
  const segment = grownBy(isOfLast ? last : newSegment(part, nowMs), part, range)
  return { ...kept, chain: [...(isOfLast ? chain.slice(0, -1) : chain), segment], end: part.end, rest: [] }
}

function withoutCopies(segment: Segment): Segment {
  return { ...segment, replicas: [], complete: [] }
}

function cutAt(segment: Segment, end: Offset): Segment {
  const bytes = archivedBytes(segment)
  // Readers go by it to leave out the empty batches.
  const sealReason = segment.sealReason === 'compaction' ? 'compaction' : 'recovery'
  return { ...withoutCopies(segment), state: 'sealed', end, bytes, checksum: 0, sealReason }
}

/** The checksum of several parts together is not known; only copies on nodes are compared with it. */
function grownBy(segment: Segment, part: ObjectPart, range: ArchivedRange): Segment {
  return {
    ...segment,
    end: part.end,
    bytes: segment.bytes + range.length,
    maxTimestamp: Math.max(segment.maxTimestamp, part.maxTimestamp),
    checksum: segment.archive.length === 0 ? part.checksum : 0,
    archive: [...segment.archive, range],
  }
}

function newSegment({ segmentId, base, leaderEpoch }: ObjectPart, nowMs: number): Segment {
  return {
    id: segmentId,
    base,
    end: base,
    state: 'sealed',
    writer: 0 as NodeId,
    writerIncarnation: 0,
    writeEpoch: 0,
    recoveryEpoch: null,
    leaderEpoch,
    replicas: [],
    complete: [],
    ackQuorum: 1,
    bytes: 0,
    maxTimestamp: -1,
    checksum: 0,
    archive: [],
    createdAtMs: nowMs,
    sealReason: 'recovery',
  }
}

export interface RestoreOptions {
  readonly era: number
  readonly nowMs: number
  /** The only node that there is. */
  readonly nodeId: NodeId
  readonly diskId: DiskId
  /** Of topics that are not deleted. */
  readonly kept: (id: PartitionId) => Kept
  /** What was readable when the copy was made: the offset behind it. */
  readonly highWatermark: (id: PartitionId) => number
}

/** In records, over all partitions. */
export interface TopicLoss {
  readonly name: string
  readonly restored: number
  readonly missing: number
}

export interface RestoredMetadata {
  readonly metadata: Metadata
  /** Of the node, before its next start. */
  readonly incarnation: number
  readonly topics: readonly TopicLoss[]
}

/** Of a node before its next start. */
export const restoredIncarnation = (copy: Metadata, nodeId: NodeId, era: number): number =>
  copy.recordedIncarnation(nodeId) + skippedBetween(copy.era, era)

/** No node but this one, and no copy on any: other nodes come anew, with empty disks. */
export function restoredMetadata(copy: Metadata, options: RestoreOptions): RestoredMetadata {
  const { era, nowMs, nodeId, diskId, kept, highWatermark } = options
  const epochIn = (newest: number) => leaderEpochInLife(newest, copy.era, era, leastLeaderEpoch(era, nowMs))
  const skipped = skippedBetween(copy.era, era)
  const metadata = new Metadata()
  metadata.featureLevel = Math.max(copy.featureLevel, archives)
  metadata.applied = copy.applied + 1
  metadata.nextSegmentId = copy.nextSegmentId + skipped
  metadata.nextProducerId = copy.nextProducerId + skipped
  metadata.restoredFrom = metadata.nextSegmentId
  metadata.storeUrl = copy.storeUrl
  metadata.era = era
  metadata.security.putAll(copy.security)
  metadata.brokerConfigs = copy.brokerConfigs
  for (const [groupId, record] of copy.groupConfigs.records) metadata.groupConfigs.put(groupId, record)
  // None is open. The records of those that are taken in keep the shared objects that ranges lie in.
  for (const [id, journal] of copy.journals.records) metadata.journals.records.set(id, journal)
  for (const lost of copy.lostDisks) metadata.lostDisks.add(lost)
  metadata.retiredDisks = copy.retiredDisks
  for (const id of copy.departedNodes) if (id !== nodeId) metadata.departedNodes.add(id)
  const former = [...copy.removedNodes, ...[...copy.nodes].map(([id, node]) => [id, node.incarnation] as const)]
  for (const [id, last] of former) metadata.removedNodes.set(id, last + skipped)
  const incarnation = restoredIncarnation(copy, nodeId, era)
  metadata.removedNodes.delete(nodeId)
  metadata.nodes.set(nodeId, { ...unseen, diskId, incarnation, featureLevel: metadata.featureLevel })
  for (const [key, applied] of copy.condemned) metadata.condemn(key, applied)
  const topics = [...copy.topics.values()].flatMap(topic => {
    const ids = topic.partitions.map((_, index) => ({ topicId: topic.id, index }))
    if (topic.isDeleting) {
      for (const [i, id] of ids.entries())
        if (hasObjects(topic.partitions[i] as Partition)) metadata.condemn(folderOfObjects(id), metadata.applied)
      return []
    }
    const partitions = topic.partitions.map((partition, i) =>
      restoredPartition(partition, kept(ids[i] as PartitionId), epochIn),
    )
    for (const [i, id] of ids.entries()) {
      const forgotten = forgottenObjects(id, topic.partitions[i] as Partition, partitions[i] as Partition)
      for (const key of forgotten) metadata.condemn(key, metadata.applied)
    }
    const restored: Topic = { ...topic, version: topic.version + 1, partitions }
    metadata.putTopic(restored)
    return [lossOf(restored, index => highWatermark({ topicId: topic.id, index }))]
  })
  return { metadata, incarnation, topics }
}

const unseen = {
  state: 'active',
  isUp: false,
  rack: '',
  addresses: [],
  wasClean: false,
  registeredBy: noTopicId,
} as const

/** Its next segment begins at the end, with a leader epoch that nobody has seen: the controller opens it. */
function restoredPartition(
  partition: Partition,
  { chain, logStartOffset }: Kept,
  epochIn: (newest: number) => Partition['leaderEpoch'],
): Partition {
  const epochs = [partition.leaderEpoch, ...chain.map(segment => segment.leaderEpoch)]
  return {
    ...partition,
    version: partition.version + 1,
    nextEpoch: partition.nextEpoch + 1,
    leaderEpoch: epochIn(Math.max(...epochs)),
    logStartOffset,
    chain: chain.filter(segment => segment.end === null || segment.end > logStartOffset),
    assignment: [],
    movedFrom: [],
  }
}

function lossOf({ name, partitions }: Topic, highWatermark: (index: number) => number): TopicLoss {
  let [restored, missing] = [0, 0]
  for (const [index, partition] of partitions.entries()) {
    if (partition.chain.some(isInJournal)) {
      restored += Math.max(0, highWatermark(index) - partition.logStartOffset)
      continue
    }
    const end = endOf(partition)
    const holes = partition.chain.flatMap(({ archive }) => archive.filter(range => range.length === 0))
    const lost = holes.reduce((sum, range) => sum + range.end - range.base, 0)
    restored += end - partition.logStartOffset - lost
    missing += Math.max(0, highWatermark(index) - end) + lost
  }
  return { name, restored, missing }
}

const endOf = ({ chain, logStartOffset }: Partition): number => Math.max(chain.at(-1)?.end ?? 0, logStartOffset)

/** Where a partition ended when it was restored, or where it begins when that is gone by now; null where nothing was. */
export function restoredEnd({ restoredFrom, topics }: Metadata, id: PartitionId): Offset | null {
  const partition = restoredFrom === 0 ? undefined : topics.get(id.topicId)?.partitions[id.index]
  if (partition === undefined) return null
  const younger = partition.chain.find(segment => writtenAs(segment) >= restoredFrom)
  // Nothing is missing of a partition that waits for a takeover, wherever that finds its end.
  if (younger === undefined && partition.chain.at(-1)?.end === null) return Number.MAX_SAFE_INTEGER as Offset
  return younger?.base ?? (endOf(partition) as Offset)
}
