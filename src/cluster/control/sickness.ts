/**
 * Decides from the nodes' reports which nodes are sick, and should not lead (decision 112). Both ends of a bad link
 * blame each other, so a node is sick if it has more bad links than its peers have.
 */
import type { NodeId } from '../../base/ids.ts'

/** What a node has observed recently. A kind that a later release adds is ignored. */
export interface Symptom {
  /**
   * Of `nodeId` itself: its process stalls (`cpu`), its writes are slow (`disk`), a default lease keeps ending
   * before it is renewed (`lease`), or its name does not lead to it yet (`dns`). Of `peerId`, which may be the same
   * node: it keeps lagging behind another replica (`lag`), or its connection keeps breaking (`breaks`), or would
   * with the base timeout (`silences`), or it counts as up but has no connection (`cut`).
   */
  readonly kind: 'cpu' | 'disk' | 'lease' | 'dns' | 'lag' | 'breaks' | 'silences' | 'cut'
  readonly nodeId: NodeId
  readonly peerId: NodeId
}

export const nodesWith = (symptoms: readonly Symptom[], ...kinds: Symptom['kind'][]): Set<NodeId> =>
  new Set(symptoms.filter(({ kind }) => kinds.includes(kind)).map(({ nodeId }) => nodeId))

/** A cut counts if both ends report it, which shows that both run. A name that does not resolve yet explains it. */
function cutLinks(symptoms: readonly Symptom[]): Set<Symptom> {
  const unresolved = nodesWith(symptoms, 'dns')
  const cuts = symptoms.filter(({ kind, nodeId }) => kind === 'cut' && !unresolved.has(nodeId))
  const reported = new Set(cuts.map(({ nodeId, peerId }) => `${nodeId} ${peerId}`))
  return new Set(cuts.filter(({ nodeId, peerId }) => reported.has(`${peerId} ${nodeId}`)))
}

/** For each node, the peers to which it has a bad link. A slow disk explains a lag, and a stall explains a silence. */
export function badLinks(symptoms: readonly Symptom[]): Map<NodeId, Set<NodeId>> {
  const slowDisks = nodesWith(symptoms, 'disk')
  const stalling = nodesWith(symptoms, 'cpu')
  const links = new Map<NodeId, Set<NodeId>>()
  const cuts = cutLinks(symptoms)
  for (const symptom of symptoms) {
    const { kind, nodeId, peerId } = symptom
    const lags = kind === 'lag' && peerId !== nodeId && !slowDisks.has(peerId)
    const isSilent = kind === 'silences' && !stalling.has(nodeId) && !stalling.has(peerId)
    if (kind !== 'breaks' && !lags && !isSilent && !cuts.has(symptom)) continue
    links.set(nodeId, (links.get(nodeId) ?? new Set<NodeId>()).add(peerId))
    links.set(peerId, (links.get(peerId) ?? new Set<NodeId>()).add(nodeId))
  }
  return links
}

/** The nodes that are worse than the others. Null if most of the `count` nodes are slow, so that no move would help. */
export function sickNodes(symptoms: readonly Symptom[], count: number): Set<NodeId> | null {
  const slowDisks = nodesWith(symptoms, 'disk')
  const sick = new Set(symptoms.flatMap(({ kind, peerId }) => (kind === 'lag' && slowDisks.has(peerId) ? peerId : [])))
  const links = badLinks(symptoms)
  for (const [nodeId, peers] of links) {
    if ([...peers].filter(peerId => (links.get(peerId)?.size ?? 0) < peers.size).length >= 2) sick.add(nodeId)
  }
  // Queues and transactions need every leader to reach every coordinator, so one end of a cut link must hand over.
  for (const { nodeId, peerId } of cutLinks(symptoms)) if (nodeId > peerId && !sick.has(peerId)) sick.add(nodeId)
  return 2 * new Set([...sick, ...nodesWith(symptoms, 'cpu', 'disk')]).size > count ? null : sick
}

/** Leaves out the sick nodes, unless no other is left: a sick leader is better than none. */
export function withoutSick<Node>(nodes: readonly Node[], isSick: (node: Node) => boolean): readonly Node[] {
  const well = nodes.filter(node => !isSick(node))
  return well.length > 0 ? well : nodes
}
