/**
 * Listeners that several brokers advertise at one address, as behind a load balancer. A client cannot choose a broker there, and kafkajs loses
 * records when two broker ids have one address. So the clients of such a listener see a single broker (docs/internals/relay.md).
 */
import type { NodeId } from '../base/ids.ts'
import { hasBrokerRole } from './eligibility.ts'
import type { NodeAddress } from './metadata.ts'
import type { NodeRole } from './record-tables.ts'

/** The one broker that the clients of a shared listener see. */
export const sharedBrokerId = 1_000_000_000 as NodeId

/** The name of a node's first Kafka listener, and of its only one unless `listeners` is set. */
const firstListener = 'kafka'

export interface Advertiser {
  readonly nodeId: NodeId
  readonly isUp: boolean
  readonly role?: NodeRole
  readonly addresses: readonly NodeAddress[]
}

export interface SharedListener {
  readonly listener: string
  readonly host: string
  readonly port: number
  /** The brokers that advertise this address. */
  readonly nodeIds: readonly NodeId[]
  /** Live brokers that advertise another one. That is a mistake, or a rolling change that is not finished. */
  readonly others: readonly NodeId[]
}

/** Null unless all brokers with the listener, up or down, advertise one address, or at least two live brokers do. */
export function sharedListener(listener: string, nodes: readonly Advertiser[]): SharedListener | null {
  const brokers = nodes.filter(node => hasBrokerRole(node) && node.addresses.length > 0)
  if (brokers.length < 2) return null
  const advertised = brokers.flatMap(({ nodeId, isUp, addresses }) => {
    const address = addressFor(listener, addresses)
    return address === undefined ? [] : [{ ...address, nodeId, isUp }]
  })
  const groups = [...Map.groupBy(advertised, ({ host, port }) => `${host.toLowerCase()} ${port}`).values()]
  // A broker that is down may have left its address to its successor.
  const sharing = groups.length === 1 ? groups[0] : groups.find(group => group.filter(one => one.isUp).length > 1)
  if (sharing === undefined) return null
  const { host, port } = sharing[0] as NodeAddress
  const others = advertised.filter(one => one.isUp && !sharing.includes(one))
  return { listener, host, port, nodeIds: sharing.map(one => one.nodeId), others: others.map(one => one.nodeId) }
}

export function sharedListeners(nodes: readonly Advertiser[]): SharedListener[] {
  const names = nodes.flatMap(({ addresses }) => {
    const named = addresses.filter(isNamed).map(({ name }) => name)
    return named.length > 0 || addresses.length === 0 ? named : [firstListener]
  })
  return [...new Set(names)].flatMap(name => sharedListener(name, nodes) ?? [])
}

/** A node without named listeners has one for all clients. */
export function addressFor(listener: string, addresses: readonly NodeAddress[]): NodeAddress | undefined {
  const wanted = addresses.some(isNamed) ? listener : firstListener
  return addresses.find(({ name }) => name === wanted)
}

/** Names from `listeners` are in capitals. */
const isNamed = ({ name }: NodeAddress) => name === name.toUpperCase()
