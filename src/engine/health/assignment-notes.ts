/**
 * Reports uneven explicit assignments, such as after a node has joined, because the balancer never moves an assigned
 * partition. Unassigned partitions are not counted: they could even out the totals while one busy topic stays on the
 * old nodes.
 */
import type { NodeId } from '../../base/ids.ts'
import { isUneven } from '../../cluster/control/balance-plan.ts'
import { hasBrokerRole, hasStorageRole } from '../../cluster/eligibility.ts'
import { type ClusterNote, namesText } from '../../wire/internal/cluster-findings.ts'
import type { ClusterNode, Topic } from '../api/storage.ts'

/** `nodes` are the nodes that are not leaving the cluster. */
export function assignmentNotes(
  nodes: readonly ClusterNode[],
  topics: readonly Topic[],
  namesMax: number,
): ClusterNote[] {
  const countsOf = (some: readonly ClusterNode[]) => new Map(some.map(({ nodeId }) => [nodeId, 0]))
  const leaders = countsOf(nodes.filter(hasBrokerRole))
  const replicas = countsOf(nodes.filter(hasStorageRole))
  const names = new Set<string>()
  for (const { name, partitions, settings } of topics) {
    for (const { assignment } of partitions) {
      if (assignment.length === 0) continue
      names.add(name)
      count(leaders, assignment[0] as NodeId)
      if (settings.flush !== 'store') for (const nodeId of assignment) count(replicas, nodeId)
    }
  }
  const uneven = unevenText(replicas, 'replicas') ?? unevenText(leaders, 'preferred leaders')
  if (uneven === null) return []
  const have = names.size === 1 ? '1 topic has' : `${names.size} topics have`
  const which = namesText([...names].slice(0, namesMax), names.size)
  const remedy = 'tidelog topic config NAME --unassign lets the cluster balance a topic'
  return [
    {
      code: 'UNEVEN_ASSIGNMENTS',
      message: `${have} assignments that keep the load uneven${which}: ${uneven}; ${remedy}`,
    },
  ]
}

function count(counts: Map<NodeId, number>, nodeId: NodeId): void {
  const before = counts.get(nodeId)
  if (before !== undefined) counts.set(nodeId, before + 1)
}

function unevenText(counts: ReadonlyMap<NodeId, number>, what: string): string | null {
  if (!isUneven([...counts.values()])) return null
  const sorted = [...counts].sort(([, a], [, b]) => b - a)
  const [fullest, most] = sorted[0] as [NodeId, number]
  const [emptiest, least] = sorted.at(-1) as [NodeId, number]
  return `node ${fullest} has ${most} of their ${what}, and node ${emptiest} has ${least}`
}
