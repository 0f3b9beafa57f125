/**
 * Assigns uploads to nodes, as a pure function. A segment stays with the node to which it is already assigned. An
 * unassigned segment goes to the node that has a complete replica and the fewest bytes to upload. A change of partition
 * leader or controller therefore causes no second upload.
 */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { UploadReport } from '../api/services.ts'

export interface DueSegment {
  readonly id: SegmentId
  /** Bytes of the segment that are not uploaded yet. */
  readonly bytes: number
  /** Live nodes with a complete replica. Among equally loaded nodes, the first is chosen. */
  readonly holders: readonly NodeId[]
}

/** The most segments assigned to one node. Further segments wait for a later round. */
export const ordersMax = 4096

/**
 * Returns the complete assignments of each node that has reported. `due` is sorted most urgent first. `unknown` lists
 * nodes that may have assignments but have not reported them; a segment that such a node could be uploading is not
 * assigned to another.
 */
export function shareUploads(
  due: readonly DueSegment[],
  reports: ReadonlyMap<NodeId, UploadReport>,
  unknown: ReadonlySet<NodeId>,
): Map<NodeId, SegmentId[]> {
  const shares = [...reports].map(([nodeId, report]) => ({ nodeId, report, segments: [] as SegmentId[], bytes: 0 }))
  type Share = (typeof shares)[number]
  const byNode = new Map(shares.map(share => [share.nodeId, share]))
  const ableFor = ({ id, holders }: DueSegment) =>
    holders
      .flatMap(nodeId => byNode.get(nodeId) ?? [])
      .filter(({ report, segments }) => !report.postponed.has(id) && segments.length < ordersMax)
  const give = (share: Share, { id, bytes }: DueSegment) => {
    share.segments.push(id)
    share.bytes += bytes
  }
  const unordered = due.filter(segment => {
    const share = ableFor(segment).find(({ report }) => report.ordered.has(segment.id))
    if (share !== undefined) give(share, segment)
    return share === undefined
  })
  for (const segment of unordered) {
    if (segment.holders.some(nodeId => unknown.has(nodeId))) continue
    const [least] = ableFor(segment).sort((a, b) => a.bytes - b.bytes)
    if (least !== undefined) give(least, segment)
  }
  return new Map(shares.map(({ nodeId, segments }) => [nodeId, segments]))
}
