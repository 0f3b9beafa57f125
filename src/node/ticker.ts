/**
 * A node's timer. It ticks often while something may need attention (`busy`). Otherwise a cluster node ticks once per
 * Raft heartbeat interval (`resting`), and a standalone broker ticks rarely (`asleep`).
 */
import type { Clock, Timer } from '../io/clock.ts'
import type { NodeSettings } from './ports.ts'

const sleepMs = 500
/** The node keeps ticking often for this long after an event. */
const settledMs = 1000

export type Pace = 'busy' | 'resting' | 'asleep'

type TickerSettings = Pick<NodeSettings, 'tickMs' | 'raftTickMs'> & {
  readonly raft: Pick<NodeSettings['raft'], 'heartbeatTicks'>
}

export interface TickerPorts {
  /** `lateMs` is how long after its time the timer fired. */
  tick(nowMs: number, raftTicks: number, lateMs: number): void
  /** The slowest tick rate that is sufficient now. */
  pace(): Pace
  /**
   * Whether a busy node may tick less often, because the commit offsets that a tick would send can wait or travel with
   * appends. Defaults to false.
   */
  isPaced?(): boolean
  /** The factor on timeouts. Above 1 the node is short of time, and skips the ticks that Raft does not need. */
  slowdown?(): number
}

export class Ticker {
  readonly #clock: Clock
  readonly #settings: TickerSettings
  readonly #ports: TickerPorts
  #timer: Timer | null = null
  /** The tick rate for which the current timer was set. */
  #pace: Pace = 'busy'
  #stirredMs = 0
  #raftTickedMs = Number.NEGATIVE_INFINITY
  #isStopped = false
  #dueMs = 0

  constructor(clock: Clock, settings: TickerSettings, ports: TickerPorts) {
    this.#clock = clock
    this.#settings = settings
    this.#ports = ports
  }

  get isResting(): boolean {
    return this.#pace === 'resting'
  }

  start(): void {
    const nowMs = this.#clock.monotonicMs()
    this.#dueMs = nowMs + this.#set(nowMs - this.#stirredMs > settledMs ? this.#ports.pace() : 'busy')
  }

  /** Switches to frequent ticks for a while, because some work has begun that may need attention. */
  stir(): void {
    this.#stirredMs = this.#clock.monotonicMs()
    this.hurry()
  }

  /** Brings the next tick forward. */
  hurry(): void {
    // During a tick no timer is set, and the pace is chosen after it.
    if (this.#pace === 'busy' || this.#timer === null) return
    this.#timer.cancel()
    this.#dueMs = Math.min(this.#dueMs, this.#clock.monotonicMs() + this.#set('busy'))
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  /** Returns the timer's delay. */
  #set(pace: Pace): number {
    if (this.#isStopped) return 0
    const { tickMs } = this.#settings
    const delayMs = pace === 'asleep' ? sleepMs : pace === 'busy' ? this.#busyMs() : Math.max(this.#restMs(), tickMs)
    this.#pace = pace
    this.#timer = this.#clock.setTimer(delayMs, () => this.#tick())
    return delayMs
  }

  #busyMs(): number {
    const { tickMs, raftTickMs } = this.#settings
    if ((this.#ports.slowdown?.() ?? 1) > 1) return Math.max(tickMs, raftTickMs)
    return this.#ports.isPaced?.() === true ? Math.max(tickMs, raftTickMs / 2) : tickMs
  }

  #restMs(): number {
    const wholeMs = this.#settings.raft.heartbeatTicks * this.#settings.raftTickMs
    return Math.min(Math.ceil(this.#raftTickedMs + wholeMs - this.#clock.monotonicMs()), wholeMs)
  }

  #tick(): void {
    const { raftTickMs, raft } = this.#settings
    const nowMs = this.#clock.monotonicMs()
    // Count the Raft ticks that have passed. An idle node counts a full heartbeat interval, because the timer may fire
    // slightly early. Never count more, because a node that stalled must not mistake that time for the leader's
    // silence.
    const passed = this.isResting ? raft.heartbeatTicks : Math.floor((nowMs - this.#raftTickedMs) / raftTickMs)
    const raftTicks = Math.min(passed, raft.heartbeatTicks)
    if (raftTicks !== 0) this.#raftTickedMs = nowMs
    this.#timer = null
    this.#ports.tick(nowMs, raftTicks, nowMs - this.#dueMs)
    this.start()
  }
}
