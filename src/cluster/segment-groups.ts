/**
 * The sealed segments of a partition, grouped by the disks that hold them. When a node fails, the replicas of all partitions are counted
 * anew while clients wait; by groups that does not take longer for long chains.
 */
import { isArchived, isGivenUp, isStored, type Partition, type Replica, type Segment } from '../chain/segment.ts'

export interface SegmentGroup {
  /** Stands for all of them. */
  readonly first: Segment
  /** All of them are below the log start. */
  readonly isExpired: boolean
  bytes: number
}

export interface SegmentGroups {
  /** In the order of their first segments. */
  readonly groups: readonly SegmentGroup[]
  /** The time of day by which all of them were sealed. */
  readonly sealedToMs: number
}

/** With more, looking for a segment's group costs more than it saves. */
const groupsMax = 16
/** So does remembering the groups of a shorter chain. */
const chainMin = 4

const known = new WeakMap<Partition, SegmentGroups | null>()

export const needsReplicas = (segment: Segment): boolean =>
  segment.state === 'sealed' && !isArchived(segment) && !isGivenUp(segment) && !isStored(segment)

/** Of the segments that need replicas. Null where grouping does not pay. */
export function groupsOf(record: Partition): SegmentGroups | null {
  if (record.chain.length < chainMin) return null
  let groups = known.get(record)
  if (groups === undefined) {
    groups = group(record)
    known.set(record, groups)
  }
  return groups
}

function group({ chain, logStartOffset }: Partition): SegmentGroups | null {
  const groups: SegmentGroup[] = []
  let sealedToMs = Number.NEGATIVE_INFINITY
  for (let at = 0; at < chain.length; at++) {
    const segment = chain[at] as Segment
    if (!needsReplicas(segment)) continue
    const sealedAtMs = chain[at + 1]?.createdAtMs ?? 0
    sealedToMs = Math.max(sealedToMs, sealedAtMs)
    const isExpired = (segment.end as number) <= logStartOffset
    const same = groups.findLast(one => one.isExpired === isExpired && haveSameReplicas(one.first, segment))
    if (same !== undefined) same.bytes += segment.bytes
    else if (groups.push({ first: segment, isExpired, bytes: segment.bytes }) > groupsMax) return null
  }
  return { groups, sealedToMs }
}

export function haveSameReplicas(a: Segment, b: Segment): boolean {
  if (a.replicas.length !== b.replicas.length) return false
  for (let at = 0; at < a.replicas.length; at++) {
    const { nodeId, diskId } = a.replicas[at] as Replica
    if (b.replicas[at]?.nodeId !== nodeId || b.replicas[at]?.diskId !== diskId) return false
    if (a.complete?.includes(nodeId) !== b.complete?.includes(nodeId)) return false
  }
  return true
}
