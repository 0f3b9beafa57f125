/**
 * Groups a partition's sealed segments by the disks that hold them. When a node fails, the replicas of all partitions
 * are recounted for the ISR while clients wait. Counting by groups makes that time independent of the number of
 * segments.
 */
import { isDiskless, isGivenUp, isUploaded, type Partition, type Replica, type Segment } from '../chain/segment.ts'

export interface SegmentGroup {
  /** The first segment of the group, which represents all of them. */
  readonly first: Segment
  /** Whether the group's segments are below the log start offset. */
  readonly isExpired: boolean
  bytes: number
}

export interface SegmentGroups {
  /** In the order of their first segments. */
  readonly groups: readonly SegmentGroup[]
  /** The wall-clock time at which the last of the segments was sealed. */
  readonly sealedToMs: number
}

/**
 * The limit on distinct replica sets per partition. With more, searching for a segment's group costs more than grouping
 * saves.
 */
const groupsMax = 16
/** With fewer segments than this, caching a partition's segment groups costs more than it saves. */
const chainMin = 4

const known = new WeakMap<Partition, SegmentGroups | null>()

export const needsReplicas = (segment: Segment): boolean =>
  segment.state === 'sealed' && !isUploaded(segment) && !isGivenUp(segment) && !isDiskless(segment)

/**
 * Groups a partition's sealed segments that need replicas by their replica sets. Returns null if there are too few
 * segments or too many groups.
 */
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
