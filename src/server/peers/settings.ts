/** The addresses, the secret and the timeouts of the connections between nodes. */
import type { NodeId } from '../../base/ids.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { keepAliveTiming } from '../../wire/keep-alive.ts'
import type { Secret } from '../../wire/peer-handshake.ts'
import type { PeerAddress } from '../../wire/peer-join.ts'

export interface PeerSettings {
  readonly nodeId: NodeId
  readonly listen: Address
  /** The address at which other nodes reach this one. It is announced in each handshake. */
  readonly address?: Address | undefined
  /** The other nodes of `--peers`. */
  readonly peers: readonly PeerAddress[]
  /** The addresses of `--join`. They are contacted while no node is connected. */
  readonly contacts?: readonly Address[] | undefined
  /** The shared secret that a peer needs to connect. If null, any process that reaches the port may connect. */
  readonly secret: Secret | null
}

export interface PeerTiming {
  /** The keepalive interval of a connection without other traffic. */
  readonly aliveMs: number
  /** A peer that is silent for this long is presumed dead. */
  readonly silentMsMax: number
  /** A connection without messages for this long counts as idle, and then carries only one keepalive in that time. */
  readonly idleMs: number
  /** The initial timeout of an outgoing handshake. It doubles each time that it expires. */
  readonly greetingMs: number
  /** The maximum timeout of an outgoing handshake, and the fixed timeout of an incoming one. */
  readonly greetingMsMax: number
  /** An unreachable node is logged only after this long, because nodes may start one after another. */
  readonly absentMsMax: number
  /**
   * If all other nodes refuse this node's connections for longer than this, this node concludes that it does not belong
   * to their cluster.
   */
  readonly refusedMsMax: number
}

export const defaultTiming: PeerTiming = {
  ...keepAliveTiming,
  greetingMs: 2_000,
  greetingMsMax: 20_000,
  absentMsMax: 3_000,
  refusedMsMax: 5_000,
}
