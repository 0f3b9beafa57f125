/**
 * When a node restarts, retries the addresses in `--join` for as long as no other node is connected, because all stored
 * addresses may be out of date. Reaching one node is enough, because that node supplies the addresses of the others.
 */
import type { Clock } from '../../io/clock.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import { factsOf, type HandshakeResult } from './handshake.ts'
import { Reconnector } from './reconnector.ts'

export interface JoinAddressRetryDeps {
  readonly clock: Clock
  readonly self: () => NodeFacts
  readonly isCutOff: () => boolean
  readonly ask: (contact: Address) => Promise<HandshakeResult>
  /** Called when a node of this cluster has authenticated at the `--join` address `contact`. */
  readonly onFound: (peer: NodeFacts, contact: Address) => void
  /** Called with an error message each time a node of a different cluster responds at a `--join` address. */
  readonly onForeign: (sentence: string) => void
}

export function contactReconnector(contacts: readonly Address[], deps: JoinAddressRetryDeps): Reconnector {
  return new Reconnector(deps.clock, deps.isCutOff, async () => {
    for (const contact of contacts) {
      if (!deps.isCutOff()) return
      const greeting = await deps.ask(contact)
      if (greeting.is === 'agreed') greeting.stream.destroy()
      const peer = factsOf(greeting)
      if (peer?.clusterId == null) continue
      if (peer.clusterId !== deps.self().clusterId) deps.onForeign(otherCluster(peer, contact))
      else if (greeting.is === 'agreed') deps.onFound(peer, contact)
    }
  })
}

export function otherCluster({ nodeId }: NodeFacts, contact: Address): string {
  return `this data directory belongs to another cluster than node ${nodeId} at ${addressText(contact)}; correct --join, or give this node a new --data-dir and keep the old one`
}
