/**
 * Measures the traffic of the partitions that this node writes, for the balancer. Also keeps the controller's latest
 * balance status.
 */
import type { Chain } from '../chain/core.ts'
import {
  type BalanceStatus,
  type BusyPartition,
  busiestMax,
  type LoadReport,
  reportMs,
  type Throughput,
} from '../cluster/control/load-reports.ts'
import type { NodeView } from './view.ts'

/** The time constant of the moving average: traffic that is this old has about a third of the weight of the newest. */
const memoryMs = 10_000
/** A balance status older than this is ignored: the controller is gone, or runs the previous release. */
const statusLifetimeMs = 5000

/** Exponentially decaying sums. Bytes divided by seconds is a valid rate from the first second on. */
interface Meter {
  sample: number
  countedIn: number
  countedOut: number
  bytesIn: number
  bytesOut: number
  seconds: number
  fromZones?: Map<string, { counted: number; bytes: number }>
}

/**
 * The partition's leader should move to a zone only if producers there send this share of its bytes, measured over at
 * least `mainSecondsMin`.
 */
const mainShare = 0.6
const mainSecondsMin = 5

function mainZone(meter: Meter, counters: ReadonlyMap<string, number>, kept: number): string {
  meter.fromZones ??= new Map()
  let main = ''
  for (const [zone, counted] of counters) {
    const before = meter.fromZones.get(zone) ?? { counted, bytes: 0 }
    const bytes = before.bytes * kept + counted - before.counted
    meter.fromZones.set(zone, { counted, bytes })
    if (bytes > mainShare * meter.bytesIn && meter.seconds >= mainSecondsMin) main = zone
  }
  return main
}

type Metered = Pick<NodeView, 'ports' | 'isAlone'> & { readonly chain: Chain | null }

export class PartitionTrafficMeter {
  readonly #node: Metered
  /** Keyed by the partition's counters, so that a meter is garbage-collected with its partition. */
  readonly #meters = new WeakMap<Throughput, Meter>()
  #sample = 0
  #sampledMs: number | null = null
  #told: { readonly status: BalanceStatus; readonly atMs: number } | null = null

  constructor(node: Metered) {
    this.#node = node
  }

  /** The controller's balance status, at most a few seconds old. Null if there is no recent one. */
  get status(): BalanceStatus | null {
    const told = this.#told
    return told !== null && this.#node.ports.clock.monotonicMs() - told.atMs < statusLifetimeMs ? told.status : null
  }

  told(status: BalanceStatus): void {
    const { clock, hooks } = this.#node.ports
    this.#told = { status, atMs: clock.monotonicMs() }
    hooks.onBalance?.(status)
  }

  /** Returns this node's load report for the controller, or null if none is due. */
  report(nowMs: number): LoadReport | null {
    const before = this.#sampledMs
    if (this.#node.isAlone || (before !== null && nowMs >= before && nowMs - before < reportMs)) return null
    this.#sampledMs = nowMs
    const report = this.#measure(Math.max(nowMs - (before ?? nowMs), 0))
    return before === null ? null : report
  }

  #measure(elapsedMs: number): LoadReport {
    const { chain, ports } = this.#node
    const sample = ++this.#sample
    const kept = Math.exp(-elapsedMs / memoryMs)
    const busy: BusyPartition[] = []
    let bytesIn = 0
    let bytesOut = 0
    for (const { partition, phase } of chain?.writers.values() ?? []) {
      const counters = phase === 'stopped' ? undefined : ports.trafficOf?.(partition)
      if (counters === undefined) continue
      const meter = this.#meters.get(counters)
      if (meter?.sample === sample) continue
      if (meter?.sample !== sample - 1) {
        const counted = { countedIn: counters.bytesIn, countedOut: counters.bytesOut }
        this.#meters.set(counters, { sample, ...counted, bytesIn: 0, bytesOut: 0, seconds: 0 })
        continue
      }
      meter.sample = sample
      meter.bytesIn = meter.bytesIn * kept + counters.bytesIn - meter.countedIn
      meter.bytesOut = meter.bytesOut * kept + counters.bytesOut - meter.countedOut
      meter.seconds = meter.seconds * kept + elapsedMs / 1000
      meter.countedIn = counters.bytesIn
      meter.countedOut = counters.bytesOut
      if (meter.seconds === 0) continue
      const rateIn = Math.round(meter.bytesIn / meter.seconds)
      const rateOut = Math.round(meter.bytesOut / meter.seconds)
      bytesIn += rateIn
      bytesOut += rateOut
      const zone = counters.fromZones == null ? '' : mainZone(meter, counters.fromZones, kept)
      if (rateIn + rateOut > 0) busy.push({ partition, bytes: rateIn + rateOut, zone })
    }
    return { bytesIn, bytesOut, busiest: busy.sort((a, b) => b.bytes - a.bytes).slice(0, busiestMax) }
  }
}
