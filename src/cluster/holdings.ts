/** What the cluster would lack without one node: what a drain waits for, and what is lost if the node's disk is. */
import type { NodeId, Offset } from '../base/ids.ts'
import {
  archivedEnd,
  fenceQuorumOf,
  isArchived,
  isGivenUp,
  isInJournal,
  isStored,
  type Partition,
  type PartitionId,
  type Replica,
  type Segment,
} from '../chain/segment.ts'
import { mayStore } from './eligibility.ts'
import type { Metadata } from './metadata.ts'

type Nodes = Metadata['nodes']

/** A sealed segment that needs more replicas on other nodes. */
export interface Pending {
  readonly topic: string
  readonly partition: PartitionId
  readonly segment: Segment
  /** Nodes that stay and have all of it. */
  readonly holders: readonly NodeId[]
  readonly wanted: number
}

export interface Holdings {
  /** Open segments that the node writes. */
  readonly writes: number
  /** Open segments that it writes or has a replica of. */
  readonly open: readonly { readonly topic: string; readonly partition: PartitionId; readonly segment: Segment }[]
  readonly pending: readonly Pending[]
  /** Sealed segments of topics with `tidelog.flush=store` whose records are only in the node's journal. */
  readonly inJournal: number
  readonly bytesToCopy: number
  /** Of its segments that the object store has whole. */
  readonly bytesInStore: number
}

/** The segments that keep a node from being removed. */
export const neededCount = ({ open, pending, inJournal }: Holdings): number => open.length + pending.length + inJournal

const exists = (nodes: Nodes, { nodeId, diskId }: Replica) => nodes.get(nodeId)?.diskId === diskId

/** Nodes other than `without` whose present disks have all of a sealed segment. */
export function otherHolders(nodes: Nodes, { replicas, complete }: Segment, without: NodeId): NodeId[] {
  return replicas
    .filter(replica => replica.nodeId !== without && complete?.includes(replica.nodeId) && exists(nodes, replica))
    .map(({ nodeId }) => nodeId)
}

/** Goes through all segments. An incomplete replica counts too: it may be all that is left. */
export function holdingsOf({ topics, nodes }: Metadata, nodeId: NodeId): Holdings {
  const open: Holdings['open'][number][] = []
  const pending: Pending[] = []
  let [writes, inJournal, bytesToCopy, bytesInStore] = [0, 0, 0, 0]
  for (const { id: topicId, name: topic, isDeleting, partitions } of topics.values()) {
    for (const [index, { chain, config }] of isDeleting ? [] : partitions.entries()) {
      const partition = { topicId, index }
      for (const segment of chain) {
        const own = segment.replicas.find(replica => replica.nodeId === nodeId)
        if (segment.end === null) {
          if (segment.writer === nodeId) writes++
          if (segment.writer === nodeId || own !== undefined) open.push({ topic, partition, segment })
        } else if (segment.writer === nodeId && isInJournal(segment)) inJournal++
        if (segment.state !== 'sealed' || own === undefined || !exists(nodes, own)) continue
        if (isArchived(segment) || isStored(segment)) {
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
  if (isStored(segment)) return false
  const existing = segment.replicas.filter(replica => exists(nodes, replica))
  if (!existing.some(replica => replica.nodeId === nodeId)) return false
  if (segment.end === null) return existing.length - 1 < fenceQuorumOf(segment)
  if (segment.state !== 'sealed' || isArchived(segment) || isGivenUp(segment)) return false
  return otherHolders(nodes, segment, nodeId).length === 0
}

/** Neighbouring segments are one range. */
export function soleRanges({ topics, nodes }: Metadata, nodeId: NodeId): SoleRange[] {
  const rangesOf = (topic: string, partition: number, { chain }: Partition) => {
    const ranges: SoleRange[] = []
    for (const segment of chain) {
      if (!dependsOn(nodes, segment, nodeId)) continue
      const [before, base] = [ranges.at(-1), archivedEnd(segment)]
      if (before?.end === base) before.end = segment.end
      else ranges.push({ topic, partition, base, end: segment.end })
    }
    return ranges
  }
  return [...topics.values()].flatMap(({ name, isDeleting, partitions }) =>
    isDeleting ? [] : partitions.flatMap((one, index) => rangesOf(name, index, one)),
  )
}
