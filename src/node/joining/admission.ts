/** Handles a node's request to join the cluster. All checks run before a node id is assigned. */

import { isUndecided } from '../../base/faults.ts'
import type { DiskId, NodeId, TopicId } from '../../base/ids.ts'
import { whyNoId } from '../../cluster/peer-records.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { anyNode, type JoinResponse, type PeerAddress } from '../../wire/peer-join.ts'
import type { Node } from '../node.ts'

export interface Admitter {
  readonly node: Node
  readonly clusterId: TopicId
  /** The addresses of all nodes, including this one. */
  readonly known: () => readonly PeerAddress[]
}

export interface JoinRequest {
  readonly diskId: DiskId
  /** The requested node id, or `anyNode` for a new one. */
  readonly wanted: NodeId
  /** The joining node's inter-node address. Omitted if it sent none. */
  readonly address?: Omit<PeerAddress, 'nodeId'> | null
  /**
   * Connects to the address that the joining node sent. Resolves with null on success, or with the reason why it is
   * unreachable.
   */
  readonly dialBack: () => Promise<string | null>
}

export async function admit(admitter: Admitter, request: JoinRequest): Promise<JoinResponse> {
  try {
    return await decide(admitter, request)
  } catch (error) {
    if (isUndecided(error) || admitter.node.isOver) return { is: 'wait', why: (error as Error).message }
    throw error
  }
}

async function decide({ node, clusterId, known }: Admitter, request: JoinRequest): Promise<JoinResponse> {
  const { diskId } = request
  if (!node.isRegistered || node.awaitsNewGeneration || !(node.isAlone || (await node.catchUp()))) {
    return { is: 'wait', why: `node ${node.peer.nodeId} has no contact with a controller` }
  }
  const wanted = request.wanted === anyNode ? formerNodeAt(node, request) : request.wanted
  const refusal = whyNoId(node.metadata, diskId, wanted)
  if (refusal?.error === 'EXISTS') return idInUse(node, wanted)
  if (refusal !== null) return { is: 'refused', why: refusal.message }
  const unreachable = await request.dialBack()
  if (unreachable !== null) return { is: 'unreachable', why: unreachable }
  const outcome = await node.propose({ do: 'takeNodeId', diskId, wanted, known: withReservedId(node, known()) })
  // On `wait` the joining node retries. If the cause persists, the checks above report it then.
  if (!outcome.ok) return { is: outcome.error === 'INVALID' ? 'refused' : 'wait', why: outcome.message }
  const nodeId = outcome.value as NodeId
  const nodes = known().filter(other => other.nodeId !== nodeId)
  return { is: 'admitted', clusterId, nodeId, nodes, storeUrl: node.metadata.storeUrl }
}

/**
 * Finds the id of an absent node with the same address, so that a machine that returns with an empty disk keeps its id.
 * Returns `anyNode` if there is none.
 */
function formerNodeAt({ metadata, connectedPeers, peer }: Node, { address, diskId }: JoinRequest): NodeId {
  const running = [peer, ...connectedPeers].map(({ nodeId }) => nodeId)
  const records = [...metadata.peers]
  // This disk has joined before, and the `takeNodeId` command gives it the same node id again.
  if (records.some(([, record]) => record.diskId === diskId)) return anyNode
  const isThere = ([nodeId, { host, port }]: (typeof records)[number]) =>
    host === address?.host && port === address.port && metadata.nodes.has(nodeId) && !running.includes(nodeId)
  return records.find(isThere)?.[0] ?? anyNode
}

/**
 * `sharedBrokerId` is reserved once the highest node id is this close to it, because other nodes may be joining
 * concurrently, each taking the next id.
 */
const joiningMax = 100

/**
 * Prevents a new node from getting `sharedBrokerId`, by adding that id to the known nodes: a new node's id is above all
 * known ones. The `takeNodeId` command cannot skip the id itself, because every release must apply it with the same
 * result.
 */
function withReservedId({ metadata }: Node, known: readonly PeerAddress[]): readonly PeerAddress[] {
  const used = [...metadata.nodes.keys(), ...metadata.removedNodes.keys(), ...metadata.peers.keys()]
  const gap = sharedBrokerId - Math.max(...used, ...known.map(({ nodeId }) => nodeId))
  return gap > 0 && gap <= joiningMax ? [...known, { nodeId: sharedBrokerId, host: '', port: 0 }] : known
}

/**
 * The response to a join that requests an id in use. A node that has just died counts as up until its lease expires, so
 * its replacement is told to wait.
 */
function idInUse(node: Node, nodeId: NodeId): JoinResponse {
  const isRunning = [node.peer, ...node.connectedPeers].some(peer => peer.nodeId === nodeId)
  return isRunning ? runningNode(nodeId) : { is: 'wait', why: `node ${nodeId} still counts as up` }
}

export function runningNode(nodeId: NodeId): JoinResponse {
  return {
    is: 'refused',
    why: `node ${nodeId} is running; stop it before it is replaced, or leave out --node-id to add a node`,
  }
}
