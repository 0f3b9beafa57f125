/**
 * The nodes as a client sees them: the live brokers, each with its address for the listener that the client connected
 * to. A shared listener shows a single broker.
 */

import type { NodeId } from '../../base/ids.ts'
import { hasBrokerRole } from '../../cluster/eligibility.ts'
import { hostSeen } from '../../cluster/metadata.ts'
import { addressFor, type SharedListener, sharedBrokerId, sharedListener } from '../../cluster/shared-address.ts'
import type { ClusterNode, PartitionApi, Storage } from '../../engine/api/storage.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { isOfClient, type RequestContext } from './context.ts'

export interface NodeEndpoint {
  readonly nodeId: NodeId
  readonly host: string
  readonly port: number
  readonly rack: string | null
}

type Asker = Pick<RequestContext, 'deps' | 'connection'>

/**
 * Cache for `sharedListenerOf`, which every request calls. It is keyed by the node list, which stays the same object
 * until a node changes, and then by listener.
 */
const sharings = new WeakMap<readonly ClusterNode[], Map<string, SharedListener | null>>()

/** Returns the client's listener if several brokers advertise it at one address, otherwise null. */
export function sharedListenerOf({ deps, connection }: Asker): SharedListener | null {
  if (deps.relaying == null || !isOfClient(connection)) return null
  const nodes = deps.storage.nodes()
  const known = sharings.get(nodes)?.get(connection.listener)
  if (known !== undefined) return known
  const shared = sharedListener(connection.listener, nodes)
  sharings.set(nodes, (sharings.get(nodes) ?? new Map()).set(connection.listener, shared))
  return shared
}

/** Returns the single virtual broker of a shared listener, or null on any other listener. */
export function sharedBrokerOf(asker: Asker): NodeEndpoint | null {
  const shared = sharedListenerOf(asker)
  if (shared === null) return null
  const { storage } = asker.deps
  // While a cluster is being switched to one shared address, a broker that does not advertise that address yet reports
  // its old one, so that its clients stay connected.
  const own = shared.others.includes(storage.nodeId) ? storage.nodes().find(one => one.nodeId === storage.nodeId) : null
  const address = addressFor(shared.listener, own?.addresses ?? []) ?? { ...shared, name: shared.listener }
  const host = hostSeen(address, asker.connection.advertised.host)
  return { nodeId: sharedBrokerId, host, port: address.port, rack: null }
}

/** Whether the node is up, so that requests can be forwarded to it. */
export function takesForwarded(storage: Storage, nodeId: NodeId): boolean {
  return storage.nodes().some(node => node.nodeId === nodeId && node.isUp)
}

/** Whether another node leads the partition and accepts forwarded requests. */
export function hasRemoteLeader(storage: Storage, { leader }: PartitionApi): boolean {
  return leader !== storage.nodeId && takesForwarded(storage, leader)
}

/**
 * Call before naming leaders or coordinators. A node with a hung disk cannot apply metadata changes, and loses its lease
 * at the first one. The connection is then closed, because after an error code clients would ask the same node again.
 */
export function closeIfStale({ deps: { storage }, connection }: Asker): void {
  if (!storage.isLeased && isOfClient(connection) && storage.health.hungDisks.length > 0)
    throw new ProtocolError('a hung disk has cut off this node from the metadata, so the client should ask another one')
}

export function nodesSeenBy(asker: Asker): readonly NodeEndpoint[] {
  const shared = sharedBrokerOf(asker)
  if (shared !== null) return [shared]
  return asker.deps.storage
    .nodes()
    .flatMap(node => (node.isUp && hasBrokerRole(node) ? (endpointOf(node, asker) ?? []) : []))
}

/** Returns a node's endpoint as this client sees it, or null if the client cannot reach the node. */
export function nodeSeenBy(asker: Asker, nodeId: NodeId): NodeEndpoint | null {
  const node = asker.deps.storage.nodes().find(each => each.nodeId === nodeId)
  return node?.isUp === true ? (sharedBrokerOf(asker) ?? endpointOf(node, asker)) : null
}

/**
 * Returns the controller id to report to clients. They send requests to it, so it must be a broker: if a storage node
 * leads the metadata quorum, a live broker is reported instead. Every node accepts controller requests.
 */
export function controllerSeenBy(asker: Asker): NodeId {
  if (sharedListenerOf(asker) !== null) return sharedBrokerId
  const { storage } = asker.deps
  const { leaderId } = storage.quorum()
  const nodes = storage.nodes()
  if (nodes.find(({ nodeId }) => nodeId === leaderId)?.role !== 'storage') return leaderId
  return nodes.find(node => node.isUp && hasBrokerRole(node))?.nodeId ?? (-1 as NodeId)
}

/**
 * Returns a node's endpoint with its real id, even on a shared listener. Null if the node lacks the client's listener.
 */
export function endpointOf(
  { nodeId, rack: registered, addresses }: ClusterNode,
  { deps, connection }: Asker,
): NodeEndpoint | null {
  const isSelf = nodeId === deps.storage.nodeId
  const rack = registered ?? (isSelf ? deps.configs.settings.rack : null)
  if (addresses.length === 0) return isSelf ? { nodeId, ...hostAndPort(connection.advertised), rack } : null
  const address = addressFor(connection.listener, addresses)
  if (address === undefined) return null
  return { nodeId, host: hostSeen(address, connection.advertised.host), port: address.port, rack }
}

function hostAndPort({ host, port }: { readonly host: string; readonly port: number }) {
  return { host, port }
}
