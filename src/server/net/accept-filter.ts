/**
 * Rejects connections before a socket object is created for them. Node checks a server's block list right after
 * accepting a connection, and simply closes a blocked one. A connection flood therefore costs a fraction of what its
 * sockets would.
 */
import { BlockList, type SocketAddress } from 'node:net'
import { plainHost } from '../../platform/sockets/address.ts'

export class AcceptFilter extends BlockList {
  readonly #isClosedTo: (address: string) => boolean

  /** `isClosedTo` is called once for each new connection, and returns true to reject it. */
  constructor(isClosedTo: (address: string) => boolean) {
    super()
    this.#isClosedTo = isClosedTo
  }

  override check(address: string | SocketAddress): boolean {
    return this.#isClosedTo(plainHost(typeof address === 'string' ? address : address.address))
  }
}
