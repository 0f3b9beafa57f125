/**
 * The keep-alive logic of one connection between two nodes: when to send a keep-alive frame, and when silence means
 * that the peer is gone. It is pure: the caller passes in all times.
 *
 * - In use: a node sends `alive` after `aliveMs` without a frame. The peer may be silent for `silentMsMax`.
 * - Idle, after `idleAfterMs` without a message in either direction: a node sends `idle` at once, and again after each
 *   `idleMs` without a frame.
 *
 * A node applies the longer idle timeout only after the peer has sent `idle`. Sending a message restores the short
 * timeout for `idleAfterMs`. The peer starts its own `idleAfterMs` later, when it receives the message. So the peer
 * sends `alive` for at least as long as the sender expects it, however long either node stalls.
 */

export interface KeepAliveTiming {
  readonly aliveMs: number
  readonly silentMsMax: number
  /**
   * The time without a message after which the connection is idle. Infinity if the peer's protocol version lacks the
   * `idle` frame.
   */
  readonly idleAfterMs: number
  readonly idleMs: number
}

/** The connection's latest activity, by the monotonic clock. */
export interface Traffic {
  /** When bytes were last received, including those of an incomplete frame. */
  readonly heardAtMs: number
  readonly spokeAtMs: number
  /** Whether this node has paused reading. It then cannot know whether data is waiting or the peer is silent. */
  readonly isPaused: boolean
}

/**
 * The kind of a frame. `routine` is a message that idle nodes exchange too: it shows that the peer is alive, but leaves
 * the connection idle.
 */
export type FrameUse = 'message' | 'routine' | 'alive' | 'idle'

export class KeepAlive {
  readonly #timing: KeepAliveTiming
  #sentMs: number
  #receivedMs: number
  /** When the last `alive`, `idle` or `routine` frame was completely received. */
  #signMs: number
  /** When this node began to expect keep-alives at the short interval. */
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

  /** Returns the keep-alive frame that the caller must send now, or null. Call it every `aliveMs`. */
  due({ heardAtMs, spokeAtMs, isPaused }: Traffic, nowMs: number): 'alive' | 'idle' | null {
    const { aliveMs, idleAfterMs, idleMs } = this.#timing
    // Treat paused reading or a partly received frame like a received message, so that the connection does not go idle.
    // The sender of a large frame expects keep-alives before its last byte arrives.
    if (isPaused) this.#receivedMs = nowMs
    else if (heardAtMs > this.#signMs) this.#receivedMs = Math.max(this.#receivedMs, heardAtMs)
    const isIdle = nowMs - Math.max(this.#sentMs, this.#receivedMs) >= idleAfterMs
    const pauseMs = !isIdle ? aliveMs : this.#hasSaidIdle ? idleMs : 0
    if (nowMs - spokeAtMs < pauseMs) return null
    this.#hasSaidIdle = isIdle
    return isIdle ? 'idle' : 'alive'
  }

  /** Whether the peer may soon slow its keep-alives to the idle interval, unless this node sends it a message. */
  needsWaking(nowMs: number): boolean {
    return nowMs - this.#sentMs >= this.#timing.idleAfterMs / 2
  }

  /** Returns the timeout that the peer's silence has exceeded, or null if it has not timed out. */
  passedLimitMs({ heardAtMs, isPaused }: Traffic, nowMs: number, slowdown = 1): number | null {
    const { idleMs } = this.#timing
    const silentMsMax = this.#timing.silentMsMax * slowdown
    if (isPaused) return null
    if (nowMs - heardAtMs >= idleMs + silentMsMax) return this.#isPeerIdle ? idleMs + silentMsMax : silentMsMax
    const silentMs = nowMs - Math.max(heardAtMs, this.#expectsSinceMs)
    return this.#expects(nowMs) && silentMs >= silentMsMax ? silentMsMax : null
  }

  #expects(nowMs: number): boolean {
    return !this.#isPeerIdle || nowMs - this.#sentMs < this.#timing.idleAfterMs
  }
}

/**
 * Whether a message leaves its connection idle. That is true of clock comparisons, which all connected nodes exchange
 * constantly.
 */
export const isRoutine = ({ type }: { readonly type: string }): boolean => type === 'askTime' || type === 'time'

export type PeerKeepAlive = Omit<KeepAliveTiming, 'idleAfterMs'>

export const keepAliveTiming: PeerKeepAlive = { aliveMs: 250, silentMsMax: 1_500, idleMs: 5_000 }

/**
 * The data and call connections between two nodes send `idle` keep-alives this many times less often than the `control`
 * connection. `control` shows that an idle peer is alive; the others only need to stay in firewalls' connection tables.
 */
const otherChannelsFactor = 12

/** Returns the keep-alive timing of one connection. */
export function timingOf({ aliveMs, silentMsMax, idleMs }: PeerKeepAlive, channel: string): KeepAliveTiming {
  return {
    aliveMs,
    silentMsMax,
    idleAfterMs: idleMs,
    idleMs: channel === 'control' ? idleMs : otherChannelsFactor * idleMs,
  }
}
