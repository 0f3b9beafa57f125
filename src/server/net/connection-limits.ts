/**
 * Limits on how much memory one client can make the broker hold, and for how long. `connection.ts` describes what
 * happens at each limit.
 */
import type { FrameLimits } from '../../wire/frame.ts'
import type { RequestBudget } from './request-budget.ts'

/**
 * The size class of a request's response. A connection may have many `small` ones pending, but only one `large`. A
 * `held` request may wait minutes for other clients, as JoinGroup does, and the component that holds it bounds its
 * memory.
 */
export type ResponseSize = 'small' | 'medium' | 'large' | 'held'

export interface ConnectionLimits {
  readonly frameBytesMin: number
  readonly frameBytesMax: number
  /** The most requests whose response has not been sent yet, for each size class. */
  readonly pendingMax: Readonly<Record<ResponseSize, number>>
  /** The limit on the bytes of requests in flight. A single larger request runs alone. */
  readonly inFlightBytesMax: number
  /** The limit on the bytes of finished responses that wait for the response to an earlier request. */
  readonly heldResponseBytesMax: number
  /** How long the first request may take to arrive, counted from its first byte. It is enforced up to a second late. */
  readonly firstRequestMsMax: number
  /** How long a partly received frame may stall. */
  readonly frameStallMsMax: number
  /** The minimum rate at which a frame must arrive, with `frameStallMsMax` as a grace period. */
  readonly frameBytesPerSecondMin: number
  /** How long a client may take to authenticate, if it has to. */
  readonly loginMsMax: number
  /** The idle timeout, or -1 for none. */
  readonly idleMsMax: number
  /** How long a client may read nothing of its response while response memory is short. */
  readonly unreadResponseMsMax: number
  /** How long a closing connection may take to send the responses to its earlier requests. */
  readonly closingMsMax: number
}

export const defaultLimits: ConnectionLimits = {
  frameBytesMin: 8,
  frameBytesMax: 100 * 1024 * 1024,
  pendingMax: { small: 256, medium: 2, large: 1, held: 2 },
  inFlightBytesMax: 32 * 1024 * 1024,
  heldResponseBytesMax: 1024 * 1024,
  firstRequestMsMax: 9_000,
  frameStallMsMax: 30_000,
  frameBytesPerSecondMin: 64 * 1024,
  loginMsMax: 10_000,
  idleMsMax: 600_000,
  unreadResponseMsMax: 30_000,
  closingMsMax: 500,
}

/** The maximum request size before authentication. It allows for tokens, which can have several thousand bytes. */
export const unauthenticatedFrameBytesMax = 64 * 1024

/**
 * Frame size limits that are evaluated for each frame, because a client may send larger ones once it has authenticated.
 */
export class AuthDependentFrameLimits implements FrameLimits {
  readonly #client: { readonly isUnauthenticated: boolean }
  readonly #limits: ConnectionLimits
  readonly #budget: RequestBudget

  constructor(client: { readonly isUnauthenticated: boolean }, limits: ConnectionLimits, budget: RequestBudget) {
    this.#client = client
    this.#limits = limits
    this.#budget = budget
  }

  /** Whether memory may be reserved in advance. Half of the budget is kept for bytes that have already arrived. */
  get mayReserve(): boolean {
    return !this.#client.isUnauthenticated && this.#budget.usedBytes < this.#budget.bytesMax / 2
  }

  /** A SASL token may be shorter than any request. */
  get bytesMin(): number {
    return this.#client.isUnauthenticated ? 0 : this.#limits.frameBytesMin
  }

  get bytesMax(): number {
    const { frameBytesMax } = this.#limits
    return this.#client.isUnauthenticated ? Math.min(unauthenticatedFrameBytesMax, frameBytesMax) : frameBytesMax
  }
}
