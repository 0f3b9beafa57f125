/** Names what makes a cluster slow. These are notes, so that a node's quiet time holds up no rolling restart. */
import type { NodeId } from '../../base/ids.ts'
import { badPaths, nodesWith, peersWith, type Symptom } from '../../cluster/control/sickness.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { ClusterConditions } from '../../node/conditions/conditions.ts'
import { type ClusterNote, nodesText } from '../../wire/internal/cluster-findings.ts'

const sorted = (nodeIds: Iterable<NodeId>) => [...nodeIds].sort((a, b) => a - b)

export function slownessNotes(
  { all: { symptoms }, sick }: Pick<ClusterConditions, 'all' | 'sick'>,
  { nodes, leaseLength: { newMs: leaseMs } }: Metadata,
): ClusterNote[] {
  const notes: ClusterNote[] = []
  const say = (message: string) => notes.push({ code: 'NODE_SLOW', message })
  const stalling = nodesWith(symptoms, 'cpu')
  for (const nodeId of sorted(stalling))
    say(`node ${nodeId} keeps stalling: it lacks CPU time, or its machine swaps or pauses`)
  for (const nodeId of sorted(nodesWith(symptoms, 'disk'))) say(`the disk of node ${nodeId} is slow`)
  for (const nodeId of sorted(peersWith(symptoms, 'crashes')))
    say(`node ${nodeId} keeps crashing: check its log and its memory limit`)
  const overloaded = nodesWith(symptoms, 'load')
  for (const nodeId of sorted(overloaded))
    say(`the clients of node ${nodeId} fill its network link: spread their load over more partitions, or set a quota`)
  // Lag of a node that is down is not blamed on a path: the node renews no lease, so it cannot report a slow disk.
  const isExplained = ({ nodeId, peerId }: Symptom) =>
    nodes.get(peerId)?.isUp === false || overloaded.has(nodeId) || overloaded.has(peerId)
  const known = symptoms.filter(symptom => symptom.kind !== 'lag' || !isExplained(symptom))
  const paths = badPaths(known.filter(({ nodeId, peerId }) => !stalling.has(nodeId) && !stalling.has(peerId)))
  // Each path is named once, with the end that has more bad paths.
  for (const [nodeId, peers] of [...paths].sort((a, b) => b[1].size - a[1].size || a[0] - b[0])) {
    for (const peerId of peers) paths.get(peerId)?.delete(nodeId)
    if (peers.size === 0) continue
    const path = `the link between node ${nodeId} and ${nodesText(sorted(peers))}`
    say(
      `${path} is slow or keeps breaking: check for crashes and pauses of these nodes, packet loss, the bandwidth and the MTU`,
    )
  }
  if (leaseMs > 0) {
    say(`leases last ${Math.round(leaseMs / 1000)} s while their renewals are late`)
  }
  for (const nodeId of sorted(sick)) {
    const message = `node ${nodeId} was slow or kept failing: other nodes lead where they can, until it has been well for a while`
    notes.push({ code: 'NODE_NOT_LEADING', message })
  }
  for (const nodeId of sorted(nodesWith(symptoms, 'dns'))) {
    const message = `the name of node ${nodeId} does not resolve to it yet: other nodes lead where they can`
    notes.push({ code: 'NODE_NOT_LEADING', message })
  }
  return notes
}
