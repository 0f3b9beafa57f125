/**
 * When one connection between two nodes sends a sign of life, and when its silence means that the peer is gone. Pure: all times are given.
 *
 *     in use   `alive` after `aliveMs` without a frame; the peer may be silent for `silentMsMax`
 *     idle     no message in either direction for `idleAfterMs`: `idle` at once, and then after `idleMs` without a frame
 *
 * A node applies the long limit only when the peer has sent `idle`, and only until it sends a message itself. The peer receives that message
 * later than it was sent, so it sends `alive` for at least as long as the sender expects it, however long either of them stalls.
 */

export interface KeepAliveTiming {
  readonly aliveMs: number
  readonly silentMsMax: number
  /** Infinity for a peer that does not know `idle`. */
  readonly idleAfterMs: number
  readonly idleMs: number
}

/** Of the connection, by the monotonic clock. */
export interface Traffic {
  /** The last bytes, also of a frame that is not complete. */
  readonly heardAtMs: number
  readonly spokeAtMs: number
  /** This node does not read: it cannot know what waits, nor whether the peer is silent. */
  readonly isPaused: boolean
}

/** `routine`: a message that idle nodes exchange, too. It shows that the peer lives, and leaves the connection idle. */
export type FrameUse = 'message' | 'routine' | 'alive' | 'idle'

export class KeepAlive {
  readonly #timing: KeepAliveTiming
  #sentMs: number
  #receivedMs: number
  /** When the last frame that was no message was complete. */
  #signMs: number
  /** When this node began to expect signs of life at the short interval. */
  #expectsSinceMs: number
  #isPeerIdle = false
  #hasSaidIdle = false

  constructor(timing: KeepAliveTiming, nowMs: number) {
    this.#timing = timing
    this.#sentMs = nowMs
    this.#receivedMs = nowMs
    this.#signMs = nowMs
    this.#expectsSinceMs = nowMs
  }

  sentMessage(nowMs: number): void {
    if (!this.#expects(nowMs)) this.#expectsSinceMs = nowMs
    this.#sentMs = nowMs
    this.#hasSaidIdle = false
  }

  received(use: FrameUse, atMs: number): void {
    if (use === 'message') this.#receivedMs = atMs
    else this.#signMs = atMs
    if (use !== 'routine') this.#isPeerIdle = use === 'idle'
  }

  /** To be asked every `aliveMs`; the caller sends what it returns. */
  due({ heardAtMs, spokeAtMs, isPaused }: Traffic, nowMs: number): 'alive' | 'idle' | null {
    const { aliveMs, idleAfterMs, idleMs } = this.#timing
    // The sender of a large frame expects signs of life before its last byte is here.
    if (isPaused) this.#receivedMs = nowMs
    else if (heardAtMs > this.#signMs) this.#receivedMs = Math.max(this.#receivedMs, heardAtMs)
    const isIdle = nowMs - Math.max(this.#sentMs, this.#receivedMs) >= idleAfterMs
    const pauseMs = !isIdle ? aliveMs : this.#hasSaidIdle ? idleMs : 0
    if (nowMs - spokeAtMs < pauseMs) return null
    this.#hasSaidIdle = isIdle
    return isIdle ? 'idle' : 'alive'
  }

  /** Whether the peer will soon be free to fall silent, unless it is sent a message. */
  needsWaking(nowMs: number): boolean {
    return nowMs - this.#sentMs >= this.#timing.idleAfterMs / 2
  }

  /** The limit that the peer's silence has passed; null while it has not. */
  passedLimitMs({ heardAtMs, isPaused }: Traffic, nowMs: number): number | null {
    const { silentMsMax, idleMs } = this.#timing
    if (isPaused) return null
    if (nowMs - heardAtMs >= idleMs + silentMsMax) return this.#isPeerIdle ? idleMs + silentMsMax : silentMsMax
    const silentMs = nowMs - Math.max(heardAtMs, this.#expectsSinceMs)
    return this.#expects(nowMs) && silentMs >= silentMsMax ? silentMsMax : null
  }

  #expects(nowMs: number): boolean {
    return !this.#isPeerIdle || nowMs - this.#sentMs < this.#timing.idleAfterMs
  }
}

/** Every pair of nodes compares clocks for as long as it is connected. */
export const isRoutine = ({ type }: { readonly type: string }): boolean => type === 'askTime' || type === 'time'

export type PeerKeepAlive = Omit<KeepAliveTiming, 'idleAfterMs'>

export const keepAliveTiming: PeerKeepAlive = { aliveMs: 250, silentMsMax: 1_500, idleMs: 5_000 }

/** `control` shows that an idle peer lives. The other connections only have to stay in the tables of firewalls. */
const otherChannelsFactor = 12

/** `version`: of the protocol between the two nodes; release c701309 speaks 0. */
export function timingOf(
  { aliveMs, silentMsMax, idleMs }: PeerKeepAlive,
  channel: string,
  version: number,
): KeepAliveTiming {
  return {
    aliveMs,
    silentMsMax,
    idleAfterMs: version < 1 ? Number.POSITIVE_INFINITY : idleMs,
    idleMs: channel === 'control' ? idleMs : otherChannelsFactor * idleMs,
  }
}
