/**
 * Gives handshakes between nodes priority over the TLS handshakes of clients. A node without its peers can serve no
 * client, so clients keep reconnecting. On a machine that is short of CPU, their handshakes would then starve those of
 * the peers.
 *
 * Clients are throttled, never stopped, and only while a peer handshake is in progress and the event loop is busy.
 */

import type { Clock } from '../../io/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { loopActiveMs } from '../../platform/real-time.ts'

/**
 * While client handshakes are throttled, they start at least this far apart. The pause is longer if the event loop
 * lags.
 */
const pauseMs = 100
const pauseMsMax = 1_000
/** The event loop utilization above which it counts as busy. */
const busyShare = 0.8
/**
 * Client handshakes stay throttled for this long after a handshake between nodes, because two nodes need several
 * handshakes in sequence.
 */
const lingerMs = 500

export class PeerHandshakePriority {
  readonly #clock: Clock
  readonly #workedMs: () => number
  /** Queued client handshakes. The listeners' connection limits bound their number. */
  readonly #waiting = new Set<() => void>()
  #peers = 0
  #endedMs = Number.NEGATIVE_INFINITY
  #measured: { readonly atMs: number; readonly workedMs: number }
  #wasBusy = false
  #isSlowed = false
  #isPaused = false

  /** `workedMs` returns the total time that the event loop has been busy. */
  constructor(clock: Clock, workedMs: () => number) {
    this.#clock = clock
    this.#workedMs = workedMs
    this.#measured = { atMs: clock.monotonicMs(), workedMs: workedMs() }
  }

  /**
   * Records the start of a peer handshake. The caller calls the returned function when it ends, and may do so more than
   * once.
   */
  peer(): () => void {
    let isOver = false
    // If the last handshake between nodes ended long ago, do not carry over the client throttling that it caused.
    if (this.#peers === 0 && this.#clock.monotonicMs() - this.#endedMs >= lingerMs) this.#isSlowed = false
    this.#peers++
    return () => {
      if (isOver) return
      isOver = true
      this.#peers--
      this.#endedMs = this.#clock.monotonicMs()
    }
  }

  /**
   * Queues a client's TLS handshake, and calls `begin` when it may start, possibly at once. The returned function
   * removes the handshake from the queue.
   */
  client(begin: () => void): () => void {
    this.#waiting.add(begin)
    if (!this.#isPaused) this.#next()
    return () => this.#waiting.delete(begin)
  }

  /**
   * Starts at most one handshake per event loop iteration, which matches the rate at which Node accepts connections.
   */
  #next(): void {
    const clock = this.#clock
    const isBusy = this.#isBusy()
    const lingers = clock.monotonicMs() - this.#endedMs < lingerMs
    // Once throttled, clients stay throttled until the peers are done, because the pauses themselves make the event
    // loop look idle.
    this.#isSlowed = this.#peers > 0 ? isBusy || this.#isSlowed : lingers && this.#isSlowed
    const [begin] = this.#waiting
    this.#isPaused = this.#waiting.size > (this.#isSlowed ? 0 : 1)
    if (begin === undefined) return
    this.#waiting.delete(begin)
    if (this.#isSlowed) this.#pause()
    else if (this.#isPaused) clock.setTimer(0, () => this.#next())
    begin()
  }

  /**
   * Waits before the next client handshake. The timer's lateness shows how much CPU the previous one took. The pause is
   * extended by four times that lateness, to leave the CPU to handshakes between nodes.
   */
  #pause(): void {
    const clock = this.#clock
    const dueMs = clock.monotonicMs() + pauseMs
    clock.setTimer(pauseMs, () =>
      clock.setTimer(Math.min(4 * (clock.monotonicMs() - dueMs), pauseMsMax), () => this.#next()),
    )
  }

  #isBusy(): boolean {
    const atMs = this.#clock.monotonicMs()
    const passedMs = atMs - this.#measured.atMs
    if (passedMs < pauseMs) return this.#wasBusy
    const workedMs = this.#workedMs()
    this.#wasBusy = workedMs - this.#measured.workedMs > busyShare * passedMs
    this.#measured = { atMs, workedMs }
    return this.#wasBusy
  }
}

/** One instance for the process, because there is one event loop. */
export const peersFirst = new PeerHandshakePriority(nodeClock, loopActiveMs)
