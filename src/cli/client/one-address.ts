/**
 * Supports commands on a shared listener: one address for the whole cluster. Metadata lists a single broker there, and
 * a load balancer may route each connection to a different node.
 */
import { exitCodes } from '../../base/errors.ts'
import { listNodesApi } from '../../broker/internal/messages.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { apis } from '../../wire/api-keys.ts'
import { CliError } from '../terminal/failure.ts'
import { type BrokerConnection, withBroker } from './broker-connection.ts'

/**
 * With this many connections, a load balancer that picks among nine nodes at random misses a given node less than 1 %
 * of the time.
 */
const connectionsMax = 40
/** Enough connections to reach a second node behind a load balancer. */
const samplesMax = 12
const checkMsMax = 1000

/** Returns the cluster id and the advertised address, or null if the listener is not shared. */
export async function sharingAt(address: Address): Promise<{ clusterId: string | null; advertised: Address } | null> {
  const { brokers, clusterId } = await withBroker(address, broker => broker.ask(apis.metadata, 2, { topics: [] }))
  const advertised = brokers.find(({ nodeId }) => nodeId === sharedBrokerId)
  return advertised === undefined || brokers.length > 1 ? null : { clusterId, advertised }
}

/** Whether the address stands for the whole cluster. A node's own address does not, even on a shared listener. */
export async function isOneAddress(address: Address): Promise<boolean> {
  const { advertised } = (await sharingAt(address)) ?? {}
  if (advertised === undefined) return false
  if (advertised.port === address.port && advertised.host.toLowerCase() === address.host.toLowerCase()) return true
  // The address may be an alias of the load balancer. Check whether it leads to more than one node.
  const met = new Set<number>()
  for (let sample = 0; sample < samplesMax && met.size < 2; sample++) met.add(await withBroker(address, nodeIdOf))
  return met.size > 1
}

/**
 * Detects two misconfigurations that no broker can notice: a load balancer that also routes to another cluster, and a
 * node's advertised address that reaches a different node. An address that does not respond proves nothing, because it
 * may be meant for another network.
 */
export async function checkAddresses(address: Address): Promise<void> {
  const tryAt = <T>(at: Address, task: (broker: BrokerConnection) => Promise<T>) =>
    withBroker(at, task, checkMsMax).catch(() => null)
  const metadataAt = () => tryAt(address, broker => broker.ask(apis.metadata, 2, { topics: [] }))
  const first = await metadataAt()
  if (first === null) return
  for (let sample = 1; sample < samplesMax; sample++) {
    const next = await metadataAt()
    if (next === null) break
    if (next.clusterId === first.clusterId) continue
    const fact = `${addressText(address)} leads to two clusters, ${first.clusterId} and ${next.clusterId}, and clients write to either`
    throw new CliError(
      exitCodes.unhealthy,
      `${fact}; take the wrong broker out of the load balancer, and keep its data`,
    )
  }
  const checks = (first.brokers.length > 1 ? first.brokers : []).map(async broker => {
    const met = (await tryAt(broker, nodeIdOf)) ?? -1
    return met < 0 || met === broker.nodeId
      ? []
      : `node ${broker.nodeId} advertises ${addressText(broker)}, which leads to node ${met}`
  })
  const wrong = (await Promise.all(checks)).flat()
  if (wrong.length > 0)
    throw new CliError(
      exitCodes.unhealthy,
      `${wrong.join('; ')}; consumers cannot work until the proxy or --advertise is corrected`,
    )
}

/**
 * Reconnects through the load balancer until it reaches a node that `isWanted` accepts, and runs `task` on that
 * connection. Returns null if no such node was reached.
 */
export async function withWantedNode<T>(
  address: Address,
  isWanted: (nodeId: number) => boolean,
  task: (broker: BrokerConnection) => Promise<T>,
  waitMsMax?: number,
): Promise<T | null> {
  const attempt = async (broker: BrokerConnection) => (isWanted(await nodeIdOf(broker)) ? task(broker) : null)
  for (let connections = 0; connections < connectionsMax; connections++) {
    const result = await withBroker(address, attempt, waitMsMax)
    if (result !== null) return result
  }
  return null
}

/** Returns the topic's leaders, indexed by partition. Empty if the broker does not report them. */
export async function leadersAt(address: Address, topic: string): Promise<readonly number[]> {
  return (await withBroker(address, broker => broker.ask(listNodesApi, 0, { leadersOf: topic }))).leaders
}

const nodeIdOf = async (broker: BrokerConnection) => (await broker.ask(listNodesApi, 0, {})).nodeId
