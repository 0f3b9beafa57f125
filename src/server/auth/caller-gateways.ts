/**
 * Caches a `Gateway` (produce and fetch as function calls) for each recent client. A gateway holds the client's cached
 * ACL results and its round-robin position among partitions.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import type { Broker } from '../../broker/broker.ts'
import type { Gateway } from '../../broker/gateway/gateway.ts'
import type { Caller } from './caller.ts'

const callersMax = 1_000

export class PerClientGatewayCache {
  #broker: Broker | null = null
  #byCaller = new BoundedMap<string, Gateway>(callersMax)

  of(broker: Broker, { principal, clientHost, alias }: Caller): Gateway {
    if (this.#broker !== broker) this.#byCaller = new BoundedMap(callersMax)
    this.#broker = broker
    const key = JSON.stringify([clientHost, principal, alias])
    const gateway = this.#byCaller.get(key) ?? broker.gateway(principal, clientHost, alias)
    this.#byCaller.set(key, gateway)
    return gateway
  }
}
