/** Computes which data depends on one node: what a drain must wait for, and what would be lost with the node's disk. */
import type { NodeId, Offset } from '../base/ids.ts'
import {
  fenceQuorumOf,
  isDiskless,
  isGivenUp,
  isInDisklessJournal,
  isUploaded,
  type Partition,
  type PartitionId,
  type Replica,
  type Segment,
  uploadedEnd,
} from '../chain/segment.ts'
import type { DisklessJournalSegment } from './diskless-journals.ts'
import { mayStore } from './eligibility.ts'
import type { MetadataState } from './metadata-state.ts'

type Nodes = MetadataState['nodes']

/** A sealed segment that needs more replicas on other nodes. */
export interface Pending {
  readonly topic: string
  readonly partition: PartitionId
  readonly segment: Segment
  /** The other active storage nodes that have a complete replica. */
  readonly holders: readonly NodeId[]
  readonly wanted: number
}

export interface Holdings {
  /** The number of open segments that the node writes. */
  readonly writes: number
  /** The open segments that the node writes or has a replica of. */
  readonly open: readonly { readonly topic: string; readonly partition: PartitionId; readonly segment: Segment }[]
  readonly pending: readonly Pending[]
  /** The number of sealed diskless segments (`tidelog.flush=store`) whose records are only in the node's journal. */
  readonly inJournal: number
  readonly bytesToCopy: number
  /** The total size of the node's segments that are fully in the object store, and so need not be copied. */
  readonly bytesInStore: number
}

/** The number of segments that keep a node from being removed. */
export const neededCount = ({ open, pending, inJournal }: Holdings): number => open.length + pending.length + inJournal

const exists = (nodes: Nodes, { nodeId, diskId }: Replica) => nodes.get(nodeId)?.diskId === diskId

/** The nodes other than `without` whose current disks have a complete replica of a sealed segment. */
export function otherHolders(nodes: Nodes, { replicas, complete }: Segment, without: NodeId): NodeId[] {
  return replicas
    .filter(replica => replica.nodeId !== without && complete?.includes(replica.nodeId) && exists(nodes, replica))
    .map(({ nodeId }) => nodeId)
}

/**
 * Scans all segments for those that still depend on the node. Its incomplete replicas count too, because one may be all
 * that is left of a segment.
 */
export function holdingsOf({ topics, nodes }: MetadataState, nodeId: NodeId): Holdings {
  const open: Holdings['open'][number][] = []
  const pending: Pending[] = []
  let writes = 0
  let inJournal = 0
  let bytesToCopy = 0
  let bytesInStore = 0
  for (const { id: topicId, name: topic, isDeleting, partitions } of topics.values()) {
    for (const [index, { chain, config }] of isDeleting ? [] : partitions.entries()) {
      const partition = { topicId, index }
      for (const segment of chain) {
        const own = segment.replicas.find(replica => replica.nodeId === nodeId)
        if (segment.end === null) {
          if (segment.writer === nodeId) writes++
          if (segment.writer === nodeId || own !== undefined) open.push({ topic, partition, segment })
        } else if (segment.writer === nodeId && isInDisklessJournal(segment)) inJournal++
        if (segment.state !== 'sealed' || own === undefined || !exists(nodes, own)) continue
        if (isUploaded(segment) || isDiskless(segment)) {
          bytesInStore += segment.bytes
          continue
        }
        const holders = otherHolders(nodes, segment, nodeId).filter(other => mayStore(nodes.get(other)))
        if (holders.length >= config.replicas) continue
        pending.push({ topic, partition, segment, holders, wanted: config.replicas })
        bytesToCopy += segment.bytes
      }
    }
  }
  return { writes, open, pending, inJournal, bytesToCopy, bytesInStore }
}

/** Offsets that may exist on one node only. `end` is null for an open segment. */
export interface SoleRange {
  readonly topic: string
  readonly partition: number
  readonly base: Offset
  end: Offset | null
}

/** Whether acknowledged records of the segment may be on no disk but this node's. */
export function dependsOn(nodes: Nodes, segment: Segment, nodeId: NodeId): boolean {
  if (isDiskless(segment)) return false
  const existing = segment.replicas.filter(replica => exists(nodes, replica))
  if (!existing.some(replica => replica.nodeId === nodeId)) return false
  if (segment.end === null) return existing.length - 1 < fenceQuorumOf(segment)
  if (segment.state !== 'sealed' || isUploaded(segment) || isGivenUp(segment)) return false
  return otherHolders(nodes, segment, nodeId).length === 0
}

/** The offset ranges that may exist only on this node. Adjacent segments are merged into one range. */
export function soleRanges({ topics, nodes }: MetadataState, nodeId: NodeId): SoleRange[] {
  const rangesOf = (topic: string, partition: number, { chain }: Partition) => {
    const ranges: SoleRange[] = []
    for (const segment of chain) {
      if (!dependsOn(nodes, segment, nodeId)) continue
      const before = ranges.at(-1)
      const base = uploadedEnd(segment)
      if (before?.end === base) before.end = segment.end
      else ranges.push({ topic, partition, base, end: segment.end })
    }
    return ranges
  }
  return [...topics.values()].flatMap(({ name, isDeleting, partitions }) =>
    isDeleting ? [] : partitions.flatMap((one, index) => rangesOf(name, index, one)),
  )
}

/**
 * The segments whose records are only in a journal, so that a takeover must recover them. Excludes topics that are being
 * deleted, because the writer may have discarded their records.
 */
export const pendingSegments = (metadata: MetadataState, id: number): DisklessJournalSegment[] =>
  metadata.journals
    .segmentsOf(id)
    .filter(({ partition }) => metadata.partition(partition) !== null)
    .filter(({ segment }) => isInDisklessJournal(segment))
