/**
 * Decides which followers may serve a partition's consumers (KIP-392). The leader checks how far each follower has
 * replicated, and a follower checks that it is still connected. Safety depends on neither check, because every node
 * serves only records that it knows to be committed.
 */

import type { NodeId, Offset } from '../../base/ids.ts'
import { isReplica } from '../../chain/segment.ts'
import { mayWrite } from '../../cluster/eligibility.ts'
import type { Node } from '../../node/node.ts'
import type { PartitionState } from './state.ts'

/** The followers that have everything below `from`, as the leader knows them. Empty on any other node. */
export function readReplicasOf({ node, last }: PartitionState, from: Offset): NodeId[] {
  const writer = last === null ? undefined : node.chain?.writers.get(last.id)
  return (writer?.replicas ?? [])
    .filter(({ nodeId, state, durableEnd }) => nodeId !== node.peer.nodeId && state === 'live' && durableEnd >= from)
    .map(({ nodeId }) => nodeId)
    .filter(nodeId => takesConsumers(node, nodeId))
}

/** Whether this node is a follower of the open segment and would learn of new records and of a roll. */
export function isReadReplica({ node, last, leader }: PartitionState): boolean {
  const { peer, chain } = node
  if (last === null || chain === null || leader === peer.nodeId || !isReplica(last, peer)) return false
  const isSound = (chain.segments.get(last.id)?.standing ?? 'clean') === 'clean'
  return isSound && node.isLeased && node.isLive(leader) && takesConsumers(node, peer.nodeId)
}

/**
 * Whether consumers may fetch from this node as a follower. Excludes nodes that may not lead, because they are
 * draining or not advertised to clients.
 */
function takesConsumers(node: Node, nodeId: NodeId): boolean {
  const record = node.metadata.nodes.get(nodeId)
  return record !== undefined && mayWrite(record) && node.isStaying(nodeId)
}
