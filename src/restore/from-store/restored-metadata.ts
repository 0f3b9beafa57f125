/**
 * Rebuilds the metadata of a cluster whose disks are lost, from its newest snapshot in the store and from the objects
 * uploaded after that. Of each partition, the contiguous range that the store has is restored:
 *
 *     keptOf ──► takeIn … takeIn ──► restoredMetadata
 *
 * No id or epoch is ever reused (`cluster/generations.ts`), nor are the incarnations in object names. So objects that an old
 * node still uploads, or that an abandoned restore left, are never mistaken for objects of the new cluster generation.
 */

import { floorLevel } from '../../base/feature-levels.ts'
import { type DiskId, type NodeId, noTopicId, type Offset } from '../../base/ids.ts'
import { withCut } from '../../chain/cuts.ts'
import {
  isGivenUp,
  isInDisklessJournal,
  isUploaded,
  type Partition,
  type PartitionId,
  type Segment,
  type UploadedRange,
  unsealed,
  uploadedBytes,
  uploadedEnd,
  writtenAs,
} from '../../chain/segment.ts'
import { offsetsTopicName } from '../../cluster/commands.ts'
import { leaderEpochInGeneration, leastLeaderEpoch, skippedBetween } from '../../cluster/generations.ts'
import { Metadata } from '../../cluster/metadata.ts'
import type { Topic } from '../../cluster/state/topics.ts'
import { folderOfObjects, forgottenObjects, hasObjects } from '../../cluster/uploaded-segments.ts'
import type { ObjectRef } from '../../objects/keys.ts'
import { type ObjectPart, rangeOf } from '../../objects/object-format.ts'

/** What the store has of a partition, from its oldest segment on. */
export interface Kept {
  /** The restorable segments, all sealed. The last one ends where the uploaded records end. */
  readonly chain: readonly Segment[]
  /** The offset after the last restorable record. */
  readonly end: Offset
  /** The segments that the metadata snapshot lists from `end` on. The first of them is not uploaded beyond `end`. */
  readonly rest: readonly Segment[]
  readonly logStartOffset: Offset
}

/** What the store has of a partition according to the metadata snapshot alone. */
export function keptOf({ chain, logStartOffset }: Partition): Kept {
  return goOn({ chain: [], end: chain[0]?.base ?? logStartOffset, rest: chain, logStartOffset })
}

/** For a partition whose journal is still to be taken over: keeps all its segments. The last may still be open. */
export function keptForTakeover({ chain, logStartOffset }: Partition): Kept {
  const kept = chain.filter(({ state }) => state !== 'deleting').map(withoutCopies)
  const last = kept.at(-1) as Segment
  return { chain: kept, end: last.end ?? last.base, rest: [], logStartOffset }
}

/** Extends a partition's restorable range over the segments that the metadata snapshot records as uploaded. */
function goOn({ chain, end: from, rest, logStartOffset }: Kept): Kept {
  const kept = [...chain]
  let end = from
  for (const [i, segment] of rest.entries()) {
    if (segment.end !== null && (segment.state === 'deleting' || segment.end <= logStartOffset)) {
      end = segment.end
      continue
    }
    // Consumers go on after offsets that an operator gave up, so these must not become a hole at which they stop.
    if (isGivenUp(segment)) {
      kept.push(segment)
      end = segment.end as Offset
      continue
    }
    const isWhole = isUploaded(segment)
    end = uploadedEnd(segment)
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
 * Extends a partition's restorable range with an object that was uploaded after the metadata snapshot. Returns null if
 * the object does not begin at the range's end, or belongs to a segment that had ended by then; a node of the old
 * cluster may have uploaded it after another restore. Segments with an id of `firstNewId` or higher are newer than the
 * snapshot.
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
  // Reject the object if the snapshot has other records at these offsets. If two cluster generations wrote there, the
  // later one wins.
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
  const bytes = uploadedBytes(segment)
  // Keep the seal reason `compaction`, because readers use it to skip the empty batches of a compacted segment.
  const sealReason = segment.sealReason === 'compaction' ? 'compaction' : 'recovery'
  return { ...withoutCopies(segment), state: 'sealed', end, bytes, checksum: 0, sealReason }
}

/**
 * Extends a segment by one uploaded object. A segment of several objects gets an unknown checksum (0), since the
 * checksum is only used to verify replicas on disks.
 */
function grownBy(segment: Segment, part: ObjectPart, range: UploadedRange): Segment {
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
  /** The only node of the restored cluster. */
  readonly nodeId: NodeId
  readonly diskId: DiskId
  /** Called only for topics that are not deleted. */
  readonly kept: (id: PartitionId) => Kept
  /** The partition's high watermark when the snapshot was taken. */
  readonly highWatermark: (id: PartitionId) => number
  /** True if the store has every acknowledged record, as at the restart of a stateless cluster. */
  readonly isLossless?: boolean
}

/** Record counts of one topic, over all its partitions. */
export interface TopicLoss {
  readonly name: string
  readonly restored: number
  /** Counted up to the high watermarks in the metadata snapshot, which may be old. So this is a lower bound. */
  readonly missing: number
  /** True if the store had each record before it was acknowledged. */
  readonly isDiskless?: true
  /** True if the store has none of the topic's records, or the topic has stopped its uploads. */
  readonly lacksUploads?: true
}

export interface RestoredMetadata {
  readonly metadata: Metadata
  /** The node's incarnation before its next start. */
  readonly incarnation: number
  readonly topics: readonly TopicLoss[]
}

/** The incarnation that a restored node has before its next start. */
export const restoredIncarnation = (snapshot: Metadata, nodeId: NodeId, era: number): number =>
  snapshot.recordedIncarnation(nodeId) + skippedBetween(snapshot.era, era)

/** Builds metadata with only this node and no replicas on disk. Other nodes join anew, with empty disks. */
export function restoredMetadata(snapshot: Metadata, options: RestoreOptions): RestoredMetadata {
  const { era, nowMs, nodeId, diskId, kept, highWatermark, isLossless = false } = options
  const epochIn = (newest: number) => leaderEpochInGeneration(newest, snapshot.era, era, leastLeaderEpoch(era, nowMs))
  const skipped = skippedBetween(snapshot.era, era)
  const metadata = new Metadata()
  const needsCuts = !isLossless && snapshot.byName.has(offsetsTopicName)
  metadata.featureLevel = Math.max(snapshot.featureLevel, floorLevel)
  metadata.applied = snapshot.applied + 1
  metadata.nextSegmentId = snapshot.nextSegmentId + skipped
  metadata.nextProducerId = snapshot.nextProducerId + skipped
  metadata.restoredFrom = metadata.nextSegmentId
  metadata.storeUrl = snapshot.storeUrl
  metadata.era = era
  metadata.security.putAll(snapshot.security)
  metadata.brokerConfigs = snapshot.brokerConfigs
  metadata.leaseLength = snapshot.leaseLength
  metadata.registry.load(snapshot.registry.save())
  for (const [groupId, record] of snapshot.groupConfigs.records) metadata.groupConfigs.put(groupId, record)
  for (const [id, table] of snapshot.tables.records) metadata.tables.put(id, table)
  // No journal is open. Keep the metadata of the journals that were taken over: it prevents the deletion of their
  // shared objects, which segments still reference.
  for (const [id, journal] of snapshot.journals.records) metadata.journals.records.set(id, journal)
  for (const lost of snapshot.lostDisks) metadata.lostDisks.add(lost)
  metadata.retiredDisks = snapshot.retiredDisks
  for (const id of snapshot.departedNodes) if (id !== nodeId) metadata.departedNodes.add(id)
  const former = [...snapshot.removedNodes, ...[...snapshot.nodes].map(([id, node]) => [id, node.incarnation] as const)]
  for (const [id, last] of former) metadata.removedNodes.set(id, last + skipped)
  const incarnation = restoredIncarnation(snapshot, nodeId, era)
  metadata.removedNodes.delete(nodeId)
  metadata.nodes.set(nodeId, { ...unseen, diskId, incarnation, featureLevel: metadata.featureLevel })
  for (const [key, applied] of snapshot.condemned) metadata.condemn(key, applied)
  const topics = [...snapshot.topics.values()].flatMap(topic => {
    const ids = topic.partitions.map((_, index) => ({ topicId: topic.id, index }))
    if (topic.isDeleting) {
      for (const [i, id] of ids.entries())
        if (hasObjects(topic.partitions[i] as Partition)) metadata.condemn(folderOfObjects(id), metadata.applied)
      return []
    }
    const partitions = topic.partitions.map((partition, i) => {
      const one = restoredPartition(partition, kept(ids[i] as PartitionId), epochIn)
      // The takeover of a journal records its own cut, if it has one.
      return needsCuts && unsealed(one) === null ? withCut(one, metadata) : one
    })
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

/**
 * Builds a restored partition's metadata. The controller then opens the next segment at the restored end, with a leader
 * epoch that no client has seen.
 */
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

function lossOf(
  { name, configs, replication, partitions }: Topic,
  highWatermark: (index: number) => number,
): TopicLoss {
  let restored = 0
  let missing = 0
  for (const [index, partition] of partitions.entries()) {
    if (partition.chain.some(isInDisklessJournal)) {
      restored += Math.max(0, highWatermark(index) - partition.logStartOffset)
      continue
    }
    const end = endOf(partition)
    const holes = partition.chain.flatMap(({ archive }) => archive.filter(range => range.length === 0))
    const lost = holes.reduce((sum, range) => sum + range.end - range.base, 0)
    restored += end - partition.logStartOffset - lost
    missing += Math.max(0, highWatermark(index) - end) + lost
  }
  const isOff = configs.get('remote.log.copy.disable')?.toLowerCase() === 'true'
  const lacksUploads = isOff || partitions.every(({ chain }) => chain.length === 0)
  if (replication.flush === 'store') return { name, restored, missing, isDiskless: true }
  return { name, restored, missing, ...(lacksUploads && { lacksUploads }) }
}

const endOf = ({ chain, logStartOffset }: Partition): number => Math.max(chain.at(-1)?.end ?? 0, logStartOffset)

/**
 * The offset at which a partition ended when it was restored, or its first offset if that part has been deleted since.
 * Null if the partition was not restored.
 */
export function restoredEnd({ restoredFrom, topics }: Metadata, id: PartitionId): Offset | null {
  const partition = restoredFrom === 0 ? undefined : topics.get(id.topicId)?.partitions[id.index]
  if (partition === undefined) return null
  const younger = partition.chain.find(segment => writtenAs(segment) >= restoredFrom)
  // A partition whose journal is still to be taken over has lost nothing, wherever that journal turns out to end.
  if (younger === undefined && partition.chain.at(-1)?.end === null) return Number.MAX_SAFE_INTEGER as Offset
  return younger?.base ?? (endOf(partition) as Offset)
}
