/**
 * Where another node is dialled, and how long its handshake may take.
 *
 * A node that has moved announces its new address in each handshake, and the metadata records it. That address replaces the known one
 * only when the known one fails and the node answers at the new one: `--peers` may name a proxy or a NAT in front of the node.
 */
import { type Address, addressText } from '../../platform/sockets/address.ts'

export class Route {
  #address: Address
  /** What the node called itself when it last answered at `address`. */
  #alias: string | null = null
  #announced: Address | null = null
  #recorded: Address | null = null
  readonly #firstWaitMs: number
  readonly #waitMsMax: number
  #waitMs: number

  constructor({ host, port }: Address, firstWaitMs: number, waitMsMax: number) {
    this.#address = { host, port }
    this.#firstWaitMs = Math.min(firstWaitMs, waitMsMax)
    this.#waitMsMax = waitMsMax
    this.#waitMs = this.#firstWaitMs
  }

  get address(): Address {
    return this.#address
  }

  /** To be tried when the node is not at `address`. */
  get alternatives(): readonly Address[] {
    const all = [this.#announced, this.#recorded].filter(address => address !== null)
    const unknown = all.filter(address => !this.#isKnown(address))
    return [...new Map(unknown.map(address => [addressText(address), address])).values()]
  }

  get waitMs(): number {
    return this.#waitMs
  }

  /** What the node calls itself now, as it has told this node or another. */
  announce({ host, port }: Address): void {
    this.#announced = this.#isKnown({ host, port }) ? null : { host, port }
  }

  /** What the metadata has. */
  record({ host, port }: Address): void {
    this.#recorded = { host, port }
  }

  /** `own`: what the node calls itself. */
  answered(at: Address, own: Address | null, tookMs: number): void {
    this.#address = at
    this.#alias = own === null ? null : addressText(own)
    if (this.#announced !== null) this.announce(this.#announced)
    this.#waitMs = Math.min(Math.max(this.#firstWaitMs, 3 * tookMs), this.#waitMsMax)
  }

  /** A handshake was given up after `waitedMs`. */
  timedOut(waitedMs: number): void {
    this.#waitMs = Math.min(Math.max(this.#waitMs, 2 * waitedMs), this.#waitMsMax)
  }

  #isKnown(address: Address): boolean {
    return [this.#alias, addressText(this.#address)].includes(addressText(address))
  }
}
