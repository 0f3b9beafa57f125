/**
 * The timer of a node. It ticks often while something may need attention. Otherwise a member of a cluster rests until Raft's next tick,
 * and a standalone node sleeps.
 */
import type { Clock, Timer } from '../io/clock.ts'
import type { NodeSettings } from './ports.ts'

const sleepMs = 500
/** So long after something happened it still ticks often. */
const settledMs = 1000

export type Pace = 'busy' | 'resting' | 'asleep'

export interface TickerPorts {
  tick(nowMs: number, isRaftDue: boolean): void
  /** The slowest that will do now. */
  pace(): Pace
}

export class Ticker {
  readonly #clock: Clock
  readonly #settings: Pick<NodeSettings, 'tickMs' | 'raftTickMs'>
  readonly #ports: TickerPorts
  #timer: Timer | null = null
  /** Of the timer that is set. */
  #pace: Pace = 'busy'
  #stirredMs = 0
  #raftDueMs = Number.NEGATIVE_INFINITY
  #isStopped = false

  constructor(clock: Clock, settings: Pick<NodeSettings, 'tickMs' | 'raftTickMs'>, ports: TickerPorts) {
    this.#clock = clock
    this.#settings = settings
    this.#ports = ports
  }

  get isResting(): boolean {
    return this.#pace === 'resting'
  }

  start(): void {
    this.#set(this.#clock.monotonicMs() - this.#stirredMs > settledMs ? this.#ports.pace() : 'busy')
  }

  /** Something has begun that may need attention for a while. */
  stir(): void {
    this.#stirredMs = this.#clock.monotonicMs()
    this.hurry()
  }

  /** The next tick comes soon. */
  hurry(): void {
    if (this.#pace === 'busy') return
    this.#timer?.cancel()
    this.#set('busy')
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #set(pace: Pace): void {
    if (this.#isStopped) return
    const { tickMs, raftTickMs } = this.#settings
    const restMs = () => Math.min(Math.ceil(this.#raftDueMs - this.#clock.monotonicMs()), raftTickMs)
    const delayMs = pace === 'asleep' ? sleepMs : pace === 'busy' ? tickMs : Math.max(restMs(), tickMs)
    this.#pace = pace
    this.#timer = this.#clock.setTimer(delayMs, () => this.#tick())
  }

  #tick(): void {
    const nowMs = this.#clock.monotonicMs()
    // A timer may fire a little early.
    const isRaftDue = this.isResting || nowMs >= this.#raftDueMs
    if (isRaftDue) this.#raftDueMs = nowMs + this.#settings.raftTickMs
    // No timer is set now, and so nobody sets a second one.
    this.#pace = 'busy'
    this.#ports.tick(nowMs, isRaftDue)
    this.start()
  }
}
