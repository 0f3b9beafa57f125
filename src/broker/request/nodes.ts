/** The nodes as a client sees them: the brokers that are up, each at the address of the listener by which the client came. A shared listener shows one. */
import type { NodeId } from '../../base/ids.ts'
import { forwarding } from '../../cluster/commands.ts'
import { hasBrokerRole } from '../../cluster/eligibility.ts'
import { hostSeen } from '../../cluster/metadata.ts'
import { addressFor, type SharedListener, sharedBrokerId, sharedListener } from '../../cluster/shared-address.ts'
import type { ClusterNode, PartitionStore, Storage } from '../../engine/api/storage.ts'
import { isOfClient, type RequestContext } from './context.ts'

export interface NodeEndpoint {
  readonly nodeId: NodeId
  readonly host: string
  readonly port: number
  readonly rack: string | null
}

type Asker = Pick<RequestContext, 'parts' | 'connection'>

/** By list of nodes, which stays the same object until a node changes, and by listener. Every request asks. */
const sharings = new WeakMap<readonly ClusterNode[], Map<string, SharedListener | null>>()

/** Null unless the client came by a listener that several brokers advertise at one address. */
export function sharedListenerOf({ parts, connection }: Asker): SharedListener | null {
  if (parts.relaying == null || !isOfClient(connection)) return null
  const nodes = parts.storage.nodes()
  const known = sharings.get(nodes)?.get(connection.listener)
  if (known !== undefined) return known
  const shared = sharedListener(connection.listener, nodes)
  sharings.set(nodes, (sharings.get(nodes) ?? new Map()).set(connection.listener, shared))
  return shared
}

/** The only broker of a shared listener; null on any other. */
export function sharedBrokerOf(asker: Asker): NodeEndpoint | null {
  const shared = sharedListenerOf(asker)
  if (shared === null) return null
  const { storage } = asker.parts
  // While the brokers disagree, one with an address of its own keeps its clients.
  const own = shared.others.includes(storage.nodeId) ? storage.nodes().find(one => one.nodeId === storage.nodeId) : null
  const address = addressFor(shared.listener, own?.addresses ?? []) ?? { ...shared, name: shared.listener }
  const host = hostSeen(address, asker.connection.advertised.host)
  return { nodeId: sharedBrokerId, host, port: address.port, rack: null }
}

/** Nodes of earlier releases do not. */
export function takesForwarded(storage: Storage, nodeId: NodeId): boolean {
  return storage.nodes().some(node => node.nodeId === nodeId && node.isUp && (node.featureLevel ?? 0) >= forwarding)
}

/** Whether this node can relay requests for the partition to another one. */
export function isLedElsewhere(storage: Storage, { leader }: PartitionStore): boolean {
  return leader !== storage.nodeId && takesForwarded(storage, leader)
}

export function nodesSeenBy(asker: Asker): readonly NodeEndpoint[] {
  const shared = sharedBrokerOf(asker)
  if (shared !== null) return [shared]
  return asker.parts.storage
    .nodes()
    .flatMap(node => (node.isUp && hasBrokerRole(node) ? (endpointOf(node, asker) ?? []) : []))
}

/** One of those; null where the client could not reach it. */
export function nodeSeenBy(asker: Asker, nodeId: NodeId): NodeEndpoint | null {
  const node = asker.parts.storage.nodes().find(each => each.nodeId === nodeId)
  return node?.isUp === true ? (sharedBrokerOf(asker) ?? endpointOf(node, asker)) : null
}

/**
 * The controller as clients are told it. They send requests there, so it must be a broker: one stands in for a storage node that leads the
 * metadata quorum. Every node accepts those requests.
 */
export function controllerSeenBy(asker: Asker): NodeId {
  if (sharedListenerOf(asker) !== null) return sharedBrokerId
  const { storage } = asker.parts
  const { leaderId } = storage.quorum()
  const nodes = storage.nodes()
  if (nodes.find(({ nodeId }) => nodeId === leaderId)?.role !== 'storage') return leaderId
  return nodes.find(node => node.isUp && hasBrokerRole(node))?.nodeId ?? (-1 as NodeId)
}

/** With its real id, also on a shared listener. Null for a node that has no such listener. */
export function endpointOf(
  { nodeId, rack: registered, addresses }: ClusterNode,
  { parts, connection }: Asker,
): NodeEndpoint | null {
  const isSelf = nodeId === parts.storage.nodeId
  const rack = registered ?? (isSelf ? parts.configs.settings.rack : null)
  if (addresses.length === 0) return isSelf ? { nodeId, ...hostAndPort(connection.advertised), rack } : null
  const address = addressFor(connection.listener, addresses)
  if (address === undefined) return null
  return { nodeId, host: hostSeen(address, connection.advertised.host), port: address.port, rack }
}

function hostAndPort({ host, port }: { readonly host: string; readonly port: number }) {
  return { host, port }
}
