/** The nodes as a client sees them: the brokers that are up, each at the address of the listener by which the client came. */
import type { NodeId } from '../../base/ids.ts'
import { hasBrokerRole } from '../../cluster/eligibility.ts'
import { hostSeen } from '../../cluster/metadata.ts'
import type { ClusterNode } from '../../engine/api/storage.ts'
import type { RequestContext } from './context.ts'

export interface NodeEndpoint {
  readonly nodeId: NodeId
  readonly host: string
  readonly port: number
  readonly rack: string | null
}

type Asker = Pick<RequestContext, 'parts' | 'connection'>

export function nodesSeenBy(asker: Asker): readonly NodeEndpoint[] {
  return asker.parts.storage
    .nodes()
    .flatMap(node => (node.isUp && hasBrokerRole(node) ? (endpointOf(node, asker) ?? []) : []))
}

/** One of those; null where the client could not reach it. */
export function nodeSeenBy(asker: Asker, nodeId: NodeId): NodeEndpoint | null {
  const node = asker.parts.storage.nodes().find(each => each.nodeId === nodeId)
  return node?.isUp === true ? endpointOf(node, asker) : null
}

/**
 * The controller as clients are told it. They send requests there, so it must be a broker: one stands in for a storage node that leads the
 * metadata quorum. Every node accepts those requests.
 */
export function controllerSeenBy({ parts: { storage } }: Pick<Asker, 'parts'>): NodeId {
  const { leaderId } = storage.quorum()
  const nodes = storage.nodes()
  if (nodes.find(({ nodeId }) => nodeId === leaderId)?.role !== 'storage') return leaderId
  return nodes.find(node => node.isUp && hasBrokerRole(node))?.nodeId ?? (-1 as NodeId)
}

/** Null for a node that has no such listener. */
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

/**
 * Listeners with names of their own have them in capitals. A node without any has one for all clients, which is known as `kafka`; so is
 * the first one of every other node.
 */
function addressFor(
  listener: string,
  addresses: ClusterNode['addresses'],
): ClusterNode['addresses'][number] | undefined {
  const named = addresses.filter(({ name }) => name === name.toUpperCase())
  return addresses.find(({ name }) => name === (named.length === 0 ? 'kafka' : listener))
}

function hostAndPort({ host, port }: { readonly host: string; readonly port: number }) {
  return { host, port }
}
