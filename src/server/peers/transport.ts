/**
 * Creates the sockets between nodes, in plaintext or with TLS (`tls-transport.ts`). Callers see only streams, and need
 * not know which is used.
 */
import type { Socket } from 'node:net'
import type { Address } from '../../platform/sockets/address.ts'
import { connectWithSharedReads, withSharedReads } from '../../platform/sockets/shared-reads.ts'

/** Called before each read. Returns the buffer to read into, or null if any buffer will do. */
export type ReadBufferSource = () => Buffer | null

export interface DialledAddress extends Address {
  /** The host is an IP address of an unknown node, which its certificate need not name. */
  readonly isOfAnyNode?: boolean
}

export interface PeerTransport {
  connect(address: DialledAddress, room: ReadBufferSource): Socket
  /**
   * Checks an accepted, paused connection. Calls `go` if it may proceed, and closes it otherwise. If omitted, every
   * connection proceeds at once.
   */
  admit?(accepted: Socket, go: (socket: Socket) => void): void
  /** Whether the node on this connection may claim the address that it announces. If omitted, it always may. */
  vouchesFor?(admitted: Socket, announced: Address | null): boolean
  /** Wraps an admitted socket for reading. */
  accept(accepted: Socket, room: ReadBufferSource): Socket
}

/**
 * The first byte of a TLS handshake. No peer frame starts with it, because that frame would be hundreds of megabytes
 * long.
 */
export const tlsHandshakeByte = 0x16

export const plainTransport: PeerTransport = {
  connect: connectWithSharedReads,
  accept: (accepted, room) => withSharedReads(accepted, { allowHalfOpen: false, room }),
}
