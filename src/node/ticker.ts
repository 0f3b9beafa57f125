/**
 * A node's timer. It ticks often while work waits for a tick (`busy`), and once per Raft tick while only timeouts do
 * (`watching`). Otherwise a cluster node ticks once per Raft heartbeat interval (`resting`), and a standalone broker
 * ticks rarely (`asleep`).
 */
import { hasRacks } from '../cluster/metadata.ts'
import type { Clock, Timer } from '../io/clock.ts'
import type { NodeSettings } from './ports.ts'
import type { NodeView } from './view.ts'

const sleepMs = 500
/** The node keeps ticking often for this long after an event. */
const settledMs = 1000

export type Pace = 'busy' | 'watching' | 'resting' | 'asleep'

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
  #lateAtMs = Number.NEGATIVE_INFINITY
  #setMs = 0
  #dueMs = 0

  constructor(clock: Clock, settings: TickerSettings, ports: TickerPorts) {
    this.#clock = clock
    this.#settings = settings
    this.#ports = ports
  }

  get isResting(): boolean {
    return this.#pace === 'resting'
  }

  get isWatching(): boolean {
    return this.#pace === 'watching'
  }

  start(): void {
    const nowMs = this.#clock.monotonicMs()
    const pace = nowMs - this.#stirredMs > settledMs ? this.#ports.pace() : 'busy'
    // Only frequent ticks measure how long a node stalls (`conditions/`).
    const isStalling = pace === 'watching' && nowMs - this.#lateAtMs <= settledMs
    this.#dueMs = nowMs + this.#set(isStalling ? 'busy' : pace, nowMs)
  }

  /** Switches to frequent ticks for a while, because some work has begun that may need attention. */
  stir(): void {
    this.#stirredMs = this.#clock.monotonicMs()
    this.hurry()
  }

  /** Brings the next tick forward. */
  hurry(pace: 'busy' | 'watching' = 'busy'): void {
    // During a tick no timer is set, and the pace is chosen after it.
    if (this.#pace === 'busy' || this.#pace === pace || this.#timer === null) return
    this.#timer.cancel()
    const nowMs = this.#clock.monotonicMs()
    this.#dueMs = Math.min(this.#dueMs, nowMs + this.#set(pace, nowMs))
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  /** Returns the timer's delay. */
  #set(pace: Pace, nowMs: number): number {
    if (this.#isStopped) return 0
    const delayMs = this.#delayMs(pace, nowMs)
    this.#pace = pace
    this.#setMs = nowMs
    this.#timer = this.#clock.setTimer(delayMs, () => this.#tick())
    return delayMs
  }

  #delayMs(pace: Pace, nowMs: number): number {
    if (pace === 'asleep') return sleepMs
    if (pace === 'busy') {
      const busyMs = this.#busyMs()
      // A hurried node ticks when it would have, had it been busy instead of watching.
      return this.isWatching && this.#timer !== null ? busyMs - (Math.floor(nowMs - this.#setMs) % busyMs) : busyMs
    }
    const { tickMs, raftTickMs, raft } = this.#settings
    const wholeMs = (pace === 'resting' ? raft.heartbeatTicks : 1) * raftTickMs
    return Math.max(Math.min(Math.ceil(this.#raftTickedMs + wholeMs - nowMs), wholeMs), tickMs)
  }

  #busyMs(): number {
    const { tickMs, raftTickMs } = this.#settings
    if ((this.#ports.slowdown?.() ?? 1) > 1) return Math.max(tickMs, raftTickMs)
    return this.#ports.isPaced?.() === true ? Math.max(tickMs, raftTickMs / 2) : tickMs
  }

  #tick(): void {
    const { raftTickMs, raft } = this.#settings
    const nowMs = this.#clock.monotonicMs()
    // Count the Raft ticks that have passed. Those that the timer was set for always count, because it may fire
    // slightly early. Never count more than a heartbeat interval, because a node that stalled must not mistake that
    // time for the leader's silence.
    const awaited = this.isResting ? raft.heartbeatTicks : this.isWatching ? 1 : 0
    const passed = Math.max(Math.floor((nowMs - this.#raftTickedMs) / raftTickMs), awaited)
    const raftTicks = Math.min(passed, raft.heartbeatTicks)
    if (raftTicks !== 0) this.#raftTickedMs = nowMs
    const lateMs = nowMs - this.#dueMs
    if (lateMs > raftTickMs / 2) this.#lateAtMs = nowMs
    this.#timer = null
    this.#ports.tick(nowMs, raftTicks, lateMs)
    this.start()
  }
}

interface NodeParts {
  readonly raft: { readonly isAlone: boolean }
  readonly chain: { readonly pace: Pace }
  readonly leases: { expiresBy(atMs: number): boolean }
  readonly peers: { readonly lost: ReadonlySet<unknown> }
}

/** The slowest tick rate that is sufficient while no request waits for the metadata. */
export function paceOf(node: NodeView, { raft, chain, leases, peers }: NodeParts): Pace {
  if (!node.isRegistered) return 'busy'
  if (raft.isAlone && node.others.length === 0) return 'asleep'
  const { pace } = chain
  if (pace !== 'watching') return pace
  // No step of a failover waits for a rare tick.
  const nextMs = node.ports.clock.monotonicMs() + node.settings.raftTickMs
  return peers.lost.size > 0 || leases.expiresBy(nextMs) ? 'busy' : pace
}

/** Without racks no consumer reads from a follower, so none waits for the commit offsets that a tick sends. */
export const isPaced = ({ ports: { storage }, metadata }: NodeView): boolean =>
  storage.isPaced === true || (storage.isLoaded === true && !hasRacks(metadata.nodes))
