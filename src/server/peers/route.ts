/**
 * The address at which another node is dialled, and the timeout for its handshake.
 *
 * A node that has moved announces its new address in each handshake, and the metadata stores that address. This node
 * switches to it only if the old address fails and the new one works. An announced address may differ without a move,
 * because `--peers` may name a proxy or a NAT in front of the node.
 */
import { type Address, addressText } from '../../platform/sockets/address.ts'

export class PeerRoute {
  /** Where the node was when this one learned of it. */
  readonly firstAddress: Address
  #address: Address
  /**
   * The address that the other node announced as its own when it last responded at `address`. The two differ behind a
   * proxy or a NAT.
   */
  #alias: string | null = null
  #announced: Address | null = null
  #recorded: Address | null = null
  readonly #firstWaitMs: number
  readonly #waitMsMax: number
  #waitMs: number

  constructor({ host, port }: Address, firstWaitMs: number, waitMsMax: number) {
    this.firstAddress = { host, port }
    this.#address = this.firstAddress
    this.#firstWaitMs = Math.min(firstWaitMs, waitMsMax)
    this.#waitMsMax = waitMsMax
    this.#waitMs = this.#firstWaitMs
  }

  get address(): Address {
    return this.#address
  }

  /** The addresses to try if the node is not at `address`. */
  get alternatives(): readonly Address[] {
    const all = [this.#announced, this.#recorded].filter(address => address !== null)
    const unknown = all.filter(address => !this.#isKnown(address))
    return [...new Map(unknown.map(address => [addressText(address), address])).values()]
  }

  get waitMs(): number {
    return this.#waitMs
  }

  /** Records the address that the node now announces, whether to this node or to another. */
  announce({ host, port }: Address): void {
    this.#announced = this.#isKnown({ host, port }) ? null : { host, port }
  }

  /** Remembers the address that the cluster metadata has for the node. */
  record({ host, port }: Address): void {
    this.#recorded = { host, port }
  }

  /** Records a successful handshake at `at`. `own` is the address that the node announced. */
  answered(at: Address, own: Address | null, tookMs: number): void {
    this.#address = at
    this.#alias = own === null ? null : addressText(own)
    if (this.#announced !== null) this.announce(this.#announced)
    this.#waitMs = Math.min(Math.max(this.#firstWaitMs, 3 * tookMs), this.#waitMsMax)
  }

  /** Records that a handshake timed out after `waitedMs`. */
  timedOut(waitedMs: number): void {
    this.#waitMs = Math.min(Math.max(this.#waitMs, 2 * waitedMs), this.#waitMsMax)
  }

  #isKnown(address: Address): boolean {
    return [this.#alias, addressText(this.#address)].includes(addressText(address))
  }
}
