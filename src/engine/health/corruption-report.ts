/**
 * Reports corrupt replicas for health and `tidelog cluster give-up`. Only the node that holds a corrupt replica knows
 * of it; the metadata may still count it as intact.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import { needsNoReplica } from '../../chain/segment.ts'
import type { Node } from '../../node/node.ts'
import { type ClusterProblem, namesText, nodesText } from '../../wire/internal/cluster-findings.ts'
import type { CorruptionReport, CorruptReplica, CorruptSegment } from '../api/services.ts'

/** Null for a node that did not respond. */
export type ReplicasByNode = ReadonlyMap<NodeId, readonly CorruptReplica[] | null>

/** Merges the nodes' lists, omitting segments that have been deleted or given up since the nodes reported them. */
export function reportOf(node: Node, byNode: ReplicasByNode): CorruptionReport {
  const segments = new Map<number, CorruptSegment>()
  const nodeIds = [...byNode.keys()].sort((a, b) => a - b)
  for (const nodeId of nodeIds) {
    for (const { topicId, index, segment: id, unreadable } of byNode.get(nodeId) ?? []) {
      const topic = node.metadata.topics.get(topicId)
      const segment = node.partitions.segmentRecord({ topicId, index }, id)
      const logStart = topic?.partitions[index]?.logStartOffset ?? 0
      if (topic === undefined || topic.isDeleting || segment === null) continue
      if (segment.state === 'deleting' || needsNoReplica(segment)) continue
      const one = segments.get(id) ?? { topic: topic.name, partition: index, segment, nodes: [], unreadable: null }
      segments.set(id, one)
      one.nodes.push(nodeId)
      if (unreadable >= logStart) one.unreadable = Math.min(one.unreadable ?? unreadable, unreadable) as Offset
    }
  }
  return { segments: [...segments.values()], silent: nodeIds.filter(nodeId => byNode.get(nodeId) === null) }
}

/** Describes the corrupt replicas as health problems. The messages name topics only if `mayName` is true. */
export function corruptionProblems({ segments, silent }: CorruptionReport, mayName: boolean): ClusterProblem[] {
  const problems: ClusterProblem[] = []
  const listed = (some: readonly CorruptSegment[], text: (one: CorruptSegment) => string) =>
    namesText(mayName ? some.slice(0, 3).map(text) : [], some.length)
  const count = ({ length }: readonly CorruptSegment[]) => (length === 1 ? '1 segment has' : `${length} segments have`)
  const lost = segments.filter(({ unreadable }) => unreadable !== null)
  if (lost[0] !== undefined) {
    const todo = mayName ? remedyOf(lost[0]) : 'Run tidelog cluster health to see what can be done'
    const message = `${count(lost)} records that are corrupt in every replica${listed(lost, unreadableText)}: consumers stop there, and waiting does not help. ${todo}`
    problems.push({ code: 'RECORDS_CORRUPT', message })
  }
  const others = segments.filter(({ unreadable }) => unreadable === null)
  if (others.length > 0) {
    const where = listed(
      others,
      one => `${one.topic}-${one.partition} at offset ${one.segment.base} on ${nodesText(one.nodes)}`,
    )
    const message = `${count(others)} a corrupt replica that is not repaired yet${where}: if this lasts, the log of that node says why`
    problems.push({ code: 'REPLICA_CORRUPT', message })
  }
  if (silent.length > 0) {
    problems.push({
      code: 'NODE_UNREACHABLE',
      message: `${nodesText(silent)} did not respond to the check for corrupt replicas`,
    })
  }
  return problems
}

function unreadableText({ topic, partition, unreadable, segment: { end } }: CorruptSegment): string {
  const more =
    end === null ? ' and perhaps later ones' : end - 1 === unreadable ? '' : ` and perhaps more up to ${end - 1}`
  return `${topic}-${partition} offset ${unreadable}${more}`
}

function remedyOf({ topic, partition, segment, nodes }: CorruptSegment): string {
  const first = segment.end === null ? `restart ${nodesText(nodes)} to seal the segment, and then ` : ''
  return `Move them past these offsets, or ${first}drop the segment: tidelog cluster give-up --topic ${topic} --partition ${partition}`
}
