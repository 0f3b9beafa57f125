/**
 * Detects shared listeners: those that several brokers advertise at one address, as behind a load balancer. A client
 * cannot choose a broker there, and kafkajs loses records if two broker ids have the same address. So the clients of
 * such a listener see a single broker (docs/internals/relay.md).
 */
import type { NodeId } from '../base/ids.ts'
import { hasBrokerRole } from './eligibility.ts'
import type { NodeAddress } from './state/nodes.ts'
import type { NodeRole } from './state/record-schemas.ts'

/** The id of the single broker that the clients of a shared listener see. */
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
  /** Live brokers that advertise a different address. That is a misconfiguration, or an unfinished rolling change. */
  readonly others: readonly NodeId[]
}

/**
 * Describes the listener if it is shared, and otherwise returns null. It is shared if all brokers that have it, up or
 * down, advertise one address, or if at least two live brokers do.
 */
export function sharedListener(listener: string, nodes: readonly Advertiser[]): SharedListener | null {
  const brokers = nodes.filter(node => hasBrokerRole(node) && node.addresses.length > 0)
  if (brokers.length < 2) return null
  const advertised = brokers.flatMap(({ nodeId, isUp, addresses }) => {
    const address = addressFor(listener, addresses)
    return address === undefined ? [] : [{ ...address, nodeId, isUp }]
  })
  const groups = [...Map.groupBy(advertised, ({ host, port }) => `${host.toLowerCase()} ${port}`).values()]
  // Count only live brokers here, because a broker that is down may have left its address to its replacement.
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

/**
 * The address that a node advertises for this listener. A node without the `listeners` config has one Kafka address,
 * which serves for every listener name.
 */
export function addressFor(listener: string, addresses: readonly NodeAddress[]): NodeAddress | undefined {
  const wanted = addresses.some(isNamed) ? listener : firstListener
  return addresses.find(({ name }) => name === wanted)
}

/** Whether the address comes from the `listeners` config, whose names are in upper case, unlike the built-in ones. */
const isNamed = ({ name }: NodeAddress) => name === name.toUpperCase()
