/** Health findings about listeners that several brokers advertise at one address. */

import type { NodeId } from '../../base/ids.ts'
import { type SharedListener, sharedBrokerId, sharedListeners } from '../../cluster/shared-address.ts'
import type { Node } from '../../cluster/state/nodes.ts'
import {
  type ClusterNote,
  type ClusterProblem,
  type Findings,
  nodesText,
} from '../../wire/internal/cluster-findings.ts'

type Registered = Pick<Node, 'isUp' | 'state' | 'role' | 'addresses'>

export function sharingFindings(registered: ReadonlyMap<NodeId, Registered>): Findings {
  const nodes = [...registered].map(([nodeId, node]) => ({ ...node, nodeId })).sort((a, b) => a.nodeId - b.nodeId)
  const shared = sharedListeners(nodes)
  const messages = shared.flatMap(listener => [
    ...(listener.others.length > 0 ? [partialText(listener)] : []),
    ...(registered.has(sharedBrokerId) ? [reservedIdText(listener)] : []),
  ])
  return {
    problems: messages.map((message): ClusterProblem => ({ code: 'ADDRESS_CONFLICT', message })),
    notes: shared.map((listener): ClusterNote => ({ code: 'ONE_ADDRESS', message: noteText(listener) })),
  }
}

const listenerText = ({ listener }: SharedListener) =>
  listener === 'kafka' ? 'the Kafka listener' : `the listener ${listener}`

const addressText = ({ host, port }: SharedListener) => `${host.includes(':') ? `[${host}]` : host}:${port}`

const sharedText = (shared: SharedListener) => `${listenerText(shared)} is shared at ${addressText(shared)}`

/** The message names no nodes, so that it stays the same and is not logged again when a node joins. */
const noteText = (shared: SharedListener) =>
  `${sharedText(shared)}: its clients see one broker, ${sharedBrokerId}; Kafka's share consumers are not served there, but tidelog/queue is`

function partialText(shared: SharedListener): string {
  const { nodeIds, others } = shared
  const fact = `${nodesText(nodeIds)} advertise ${listenerText(shared)} at ${addressText(shared)}, and ${nodesText(others)} at another address`
  return `${fact}: give all brokers the same advertised address, or each its own, and restart the changed ones one at a time`
}

function reservedIdText(shared: SharedListener): string {
  const fact = `${sharedText(shared)}, and node ${sharedBrokerId} has the id that its clients see for the whole cluster`
  return `${fact}: add a node with another id, then run tidelog cluster drain ${sharedBrokerId} --wait and tidelog cluster remove ${sharedBrokerId}`
}
