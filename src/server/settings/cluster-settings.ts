/**
 * Derives a node's cluster from its settings. The nodes that create the cluster all get the same list (`--peers
 * 1@a:9093,2@b:9093`) and their own node id. A later node gets an address to contact (`--join a:9093`). Settings that
 * cannot work, such as a list without this node or an address that the others could never reach, are reported before
 * anything is opened.
 */

import { isUtf8 } from 'node:buffer'
import { hostname } from 'node:os'
import { encodingOf } from '../../base/byte-order-mark.ts'
import type { NodeId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { maskedItem } from '../../base/secrets.ts'
import { decodeText, splitLines, unreadable } from '../../base/text-file.ts'
import { machineEntry, peerListener, sameHost } from '../../cluster/metadata.ts'
import type { NodeAddress } from '../../cluster/state/nodes.ts'
import { type Address, addressText, isLoopback, parseAddress } from '../../platform/sockets/address.ts'
import { anyNode, type PeerAddress } from '../../wire/peer-join.ts'
import type { Findings, GivenSetting } from './given-setting.ts'

/** A node of the cluster, and where the others reach it. */
export interface PeerNode {
  readonly nodeId: NodeId
  readonly address: Address
}

export interface ClusterSettings {
  /**
   * `anyNode` if the id comes from the data directory or is assigned by the cluster. Never `anyNode` with `--peers`.
   */
  readonly nodeId: NodeId
  /** The founding nodes, including this one, sorted by id. Without `--peers`, only this node. */
  readonly nodes: readonly PeerNode[]
  /** The addresses of `--join`. If they are set, this node never creates a new cluster. */
  readonly join?: readonly Address[]
  /** A name that resolves to all nodes, with their inter-node port. */
  readonly service?: Address
  /** Where this node listens for the others. */
  readonly listen: Address
  /** The secret shared by all nodes. If null, any process that reaches the peer port is accepted. */
  readonly secret: Buffer | null
  /**
   * True if the cluster's nodes are the `--shards` processes of one machine, so that inter-node traffic never leaves
   * that machine.
   */
  readonly isOneMachine?: true
}

/** The parsed settings that concern the cluster. */
export interface GivenCluster {
  readonly nodeId: NodeId | null
  readonly nodes: readonly PeerNode[]
  readonly host: string
  /** The port for Kafka clients. */
  readonly port: number
  readonly peerHost: string | null
  readonly peerPort: number | null
  readonly peerAdvertise: Address | null
  /** The host advertised to clients, or null if none is configured. */
  readonly advertisedHost: string | null
  readonly secret: Buffer | null
}

/** The secret must be hard to guess, because it grants full read and write access. */
export const secretBytesMin = 16

/**
 * The secret in a file, without surrounding whitespace. Null if it is too short. Text counts as it would be in UTF-8
 * with Unix line ends, so that an editor cannot change it.
 */
export function secretIn(file: Uint8Array): Buffer | null {
  const bytes = Buffer.from(file)
  // Random bytes may begin with a zero, which `decodeText` refuses.
  if (encodingOf(bytes) === 'utf-8' && !isUtf8(bytes)) return trimmed(bytes)
  const text = decodeText(bytes)
  return (text.includes(unreadable) ? null : trimmed(Buffer.from(splitLines(text).join('\n')))) ?? trimmed(bytes)
}

function trimmed(bytes: Buffer): Buffer | null {
  const secret = Buffer.from(bytes.toString('latin1').trim(), 'latin1')
  return secret.length >= secretBytesMin ? secret : null
}

/**
 * Returns the cluster settings. Returns null for a standalone node that other nodes cannot join, or after adding an
 * error to `findings`.
 */
export function readCluster(
  { peers, join }: { readonly peers: GivenSetting | undefined; readonly join: GivenSetting | undefined },
  given: Omit<GivenCluster, 'nodes'>,
  { errors, warnings }: Findings,
): ClusterSettings | null {
  let cluster: ClusterSettings | string
  if (join !== undefined) {
    const contacts = parseJoin(join.text)
    if (typeof contacts === 'string') cluster = `${join.place} ${contacts}.`
    else if (peers === undefined || peers.isKafkas) cluster = clusterWithoutPeers(given, contacts)
    else if (given.nodeId !== null) cluster = foundOrJoin(peers, contacts, given)
    else {
      const todo = 'leave out one of them, or set --node-id'
      cluster = `${peers.place} founds a cluster, and ${join.place} joins one that runs; ${todo}.`
    }
  } else if (peers !== undefined) {
    const nodes = parsePeers(peers.text)
    cluster = typeof nodes === 'string' ? `${peers.place} ${nodes}.` : clusterOf({ ...given, nodes })
    if (typeof cluster === 'string' && peers.isKafkas) {
      warnings.push(`${peers.place} is not used, and this node is standalone: ${cluster}`)
      return null
    }
  } else if (given.peerPort !== null && given.secret !== null) cluster = clusterWithoutPeers(given, null)
  else {
    const { peerHost, peerPort, peerAdvertise, secret } = given
    const names = {
      'peer-host': peerHost,
      'peer-port': peerPort,
      'peer-advertise': peerAdvertise,
      'cluster-secret-file': secret,
    }
    for (const [name, value] of Object.entries(names)) {
      if (value !== null)
        warnings.push(
          `${name} has no effect: this node is standalone, and other nodes can join it only with both peer-port and cluster-secret-file`,
        )
    }
    return null
  }
  if (typeof cluster !== 'string') return cluster
  errors.push(cluster)
  return null
}

/**
 * With both `--peers` and `--join`, the nodes that `--peers` names create the cluster and all others join it. This lets
 * the pods of a StatefulSet share their settings.
 */
function foundOrJoin(
  peers: GivenSetting,
  contacts: readonly Address[],
  given: Omit<GivenCluster, 'nodes'>,
): ClusterSettings | string {
  const nodes = parsePeers(peers.text)
  if (typeof nodes === 'string') return `${peers.place} ${nodes}.`
  const isFounder = nodes.some(({ nodeId }) => nodeId === given.nodeId)
  return isFounder ? clusterOf({ ...given, nodes }) : clusterWithoutPeers(given, contacts)
}

/**
 * Parses a comma-separated list of `ID@HOST:PORT`. For an invalid list, returns an error text to append to the
 * setting's name.
 */
export function parsePeers(text: string): readonly PeerNode[] | string {
  const nodes: PeerNode[] = []
  for (const item of text.split(',').map(part => part.trim())) {
    const [, id, where = ''] = /^([^@]*)@(.*)$/.exec(item) ?? []
    const nodeId = id === undefined ? null : parseNodeId(id)
    const address = parseAddress(where)
    if (nodeId === null || address === null) {
      const shown = maskedItem(item, text.replaceAll(/(^|,)\s*\d+@/g, '$1'))
      return `has '${shown}', which must have the form ID@HOST:PORT, as in 2@b.example:9093`
    }
    if (isEveryAddress(address.host))
      return `has ${item}, which other nodes cannot connect to; use the address of that machine`
    const same = nodes.find(other => other.nodeId === nodeId)
    if (same !== undefined) return `has node ${nodeId} twice; give each node an id of its own`
    const there = nodes.find(other => addressText(other.address) === addressText(address))
    if (there !== undefined) {
      return `has nodes ${there.nodeId} and ${nodeId} both at ${where}; give each a port of its own`
    }
    nodes.push({ nodeId, address })
  }
  return nodes.sort((a, b) => a.nodeId - b.nodeId)
}

/**
 * Parses a comma-separated list of `HOST:PORT`. For an invalid list, returns an error text to append to the setting's
 * name.
 */
export function parseJoin(text: string): readonly Address[] | string {
  const addresses: Address[] = []
  for (const item of text.split(',').map(part => part.trim())) {
    const address = item.includes('@') ? null : parseAddress(item)
    if (address === null)
      return `has '${maskedItem(item, text)}', which must have the form HOST:PORT, as in a.example:9093`
    if (isEveryAddress(address.host))
      return `has ${item}, which cannot be connected to; use the address of that machine`
    addresses.push(address)
  }
  return addresses
}

/** Parses a broker id as Kafka accepts it: a non-negative int32. Returns null otherwise. */
export function parseNodeId(text: string): NodeId | null {
  const id = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN
  return id < 2 ** 31 ? (id as NodeId) : null
}

/** Returns the cluster settings of a node with `--peers`, or an error message. */
export function clusterOf(given: GivenCluster): ClusterSettings | string {
  const { nodeId, host, port, peerHost, peerPort, peerAdvertise, secret } = given
  const nodes = given.nodes.map(node =>
    node.nodeId === nodeId ? { nodeId, address: peerAdvertise ?? node.address } : node,
  )
  const ids = nodes.map(node => node.nodeId).join(', ')
  if (nodeId === null) return `--peers names the nodes ${ids}; set --node-id to the id of this node.`
  const own = nodes.find(node => node.nodeId === nodeId)
  if (own === undefined)
    return `--node-id ${nodeId} is not among the nodes of --peers (${ids}); add it there, or correct it.`
  const others = nodes.filter(node => node !== own)
  const isElsewhere = others.some(({ address }) => !isLoopback(address.host))
  const listen = { host: peerHost ?? host, port: peerPort ?? own.address.port }
  if (isElsewhere && isLoopback(own.address.host)) {
    return `the other nodes of --peers cannot reach this one at ${addressText(own.address)}; use a host name or address that they can reach.`
  }
  if (isElsewhere && [host, listen.host].some(isLoopback)) {
    const option = isLoopback(host) ? `--host ${host}` : `--peer-host ${listen.host}`
    return `${option} is reachable only from this machine, but --peers has other machines; listen on an address that they can reach, as with --host 0.0.0.0 --insecure-listen, or name nodes on this machine as localhost.`
  }
  if (listen.port === port) {
    return `port ${port} is the Kafka client port, but --peers uses it as the inter-node port; choose another for --peers, such as 9093.`
  }
  return { nodeId, nodes, listen, secret }
}

const peerPortDefault = 9093

/**
 * Returns the cluster settings of a node without `--peers`, or an error message. The node joins at the `join`
 * addresses. If `join` is null, it is a standalone node that others may join.
 */
export function clusterWithoutPeers(
  given: Omit<GivenCluster, 'nodes'>,
  join: readonly Address[] | null,
): ClusterSettings | string {
  const { host, port, peerHost, peerPort, peerAdvertise, advertisedHost, secret } = given
  const listen = { host: peerHost ?? host, port: peerPort ?? peerAdvertise?.port ?? peerPortDefault }
  const ownHost = [peerHost, advertisedHost, host].find(name => name !== null && !isEveryAddress(name)) ?? hostname()
  // If the inter-node listener is bound to loopback, other nodes must use that address, whatever this node advertises
  // to clients.
  const address = peerAdvertise ?? (isLoopback(listen.host) ? listen : { host: ownHost, port: listen.port })
  if (join?.some(contact => !isLoopback(contact.host)) === true && [host, listen.host].some(isLoopback)) {
    const option = isLoopback(host) ? `--host ${host}` : `--peer-host ${listen.host}`
    return `${option} is reachable only from this machine, but --join names another machine; listen on an address that the other nodes can reach, as with --host 0.0.0.0.`
  }
  if (listen.port === port)
    return `port ${port} is both the Kafka client port and the inter-node port; choose another --peer-port.`
  const nodeId = given.nodeId ?? anyNode
  return { nodeId, nodes: [{ nodeId, address }], listen, secret, ...(join !== null && { join }) }
}

/** The other nodes of `--peers`. */
export function foundersOf({ nodeId, nodes }: ClusterSettings): PeerAddress[] {
  return nodes.filter(node => node.nodeId !== nodeId).map(node => ({ nodeId: node.nodeId, ...node.address }))
}

/** Where the other nodes reach this one. */
export function ownAddress({ nodeId, nodes }: ClusterSettings): Address {
  const own = nodes.find(node => node.nodeId === nodeId)
  invariant(own !== undefined, 'a node is among those of its cluster')
  return own.address
}

/**
 * The advertised listeners that this node registers with the cluster. The host is the one from `--advertise`, or else
 * this node's inter-node host. With `--shards`, each client is sent the host through which it reached the machine.
 */
export function registeredAddresses(
  cluster: ClusterSettings,
  advertise: Address | null,
  kafka: { addresses(ownHost: string): readonly NodeAddress[] },
  listeners: Readonly<Record<string, { readonly port: number } | null>>,
  machine?: string,
): readonly NodeAddress[] {
  const host = advertise?.host ?? (cluster.isOneMachine ? sameHost : ownAddress(cluster).host)
  const others = Object.entries(listeners).flatMap(([name, listener]) =>
    listener === null ? [] : [{ name, host, port: listener.port }],
  )
  // Also register the inter-node address. Several nodes may advertise the same client address, and then only the
  // inter-node address shows which of them share a machine (`machineOf`).
  const own = ownAddress(cluster)
  const peer = cluster.isOneMachine || own.host === host ? [] : [{ name: peerListener, ...own }]
  return [...kafka.addresses(host), ...others, ...peer, ...(machine === undefined ? [] : [machineEntry(machine)])]
}

export function isEveryAddress(host: string): boolean {
  return host === '0.0.0.0' || /^[0:]+$/.test(host)
}
