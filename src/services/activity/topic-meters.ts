/**
 * Converts the partitions' traffic counters to rates per topic. Internal topics are left out of the history, but have
 * current rates.
 */
import type { TopicId } from '../../base/ids.ts'
import type { Topic, Traffic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { noTraffic, sumTraffic, type TopicRates } from './ring.ts'

/** A topic's traffic counters at the last sample, and at the sample before that. */
interface Meter {
  last: Traffic
  before: Traffic
  /** The topic's latest count of appended records, and when this node first observed it. */
  written: { readonly records: number; readonly atMs: number } | null
}

export class TopicRateMeters {
  readonly #clock: Clock
  /** Meters of the topics that have had traffic. */
  #meters = new Map<TopicId, Meter>()
  #lastMs: number
  #beforeMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#lastMs = clock.monotonicMs()
    this.#beforeMs = this.#lastMs
  }

  /** Returns the rates since the last sample, for the topics that had traffic. */
  sample(topics: readonly Topic[]): TopicRates[] {
    const elapsedMs = this.#clock.monotonicMs() - this.#lastMs
    const meters = new Map<TopicId, Meter>()
    const rates: TopicRates[] = []
    for (const topic of topics) {
      const counted = countersOf(topic)
      if (counted.bytesIn + counted.bytesOut === 0) continue
      const meter = this.#meterOf(topic, counted)
      meter.before = meter.last
      meter.last = counted
      meters.set(topic.id, meter)
      const rate = ratesOf(meter.before, counted, elapsedMs)
      if (!topic.internal && rate.bytesIn + rate.bytesOut > 0) rates.push({ topicId: topic.id, ...rate })
    }
    this.#meters = meters
    this.skip()
    return rates
  }

  /** A cheap substitute for `sample`, valid when no counter has changed since the second-to-last sample. */
  skip(): void {
    this.#beforeMs = this.#lastMs
    this.#lastMs = this.#clock.monotonicMs()
  }

  /** Returns the topic's rates since the second-to-last sample, that is, over the last 10 to 20 seconds. */
  current(topic: Topic): Traffic {
    const before = this.#meters.get(topic.id)?.before ?? noTraffic
    return ratesOf(before, countersOf(topic), this.#clock.monotonicMs() - this.#beforeMs)
  }

  /**
   * Returns the time of this node's last append to the topic, up to one sampling interval late. Null if there was no
   * append since the node started.
   */
  writtenAtMs(topic: Topic): number | null {
    const counted = countersOf(topic)
    return counted.recordsIn === 0 ? null : (this.#meterOf(topic, counted).written?.atMs ?? null)
  }

  #meterOf({ id }: Topic, { recordsIn }: Traffic): Meter {
    const meter = this.#meters.get(id) ?? { last: noTraffic, before: noTraffic, written: null }
    this.#meters.set(id, meter)
    if (recordsIn > (meter.written?.records ?? 0)) meter.written = { records: recordsIn, atMs: this.#clock.nowMs() }
    return meter
  }
}

const countersOf = ({ partitions }: Topic) => sumTraffic(partitions.map(({ traffic }) => traffic))

function ratesOf(from: Traffic, to: Traffic, elapsedMs: number): Traffic {
  // Average over at least one second, so that a single batch just after startup does not show as a huge rate.
  const seconds = Math.max(elapsedMs / 1000, 1)
  return {
    recordsIn: (to.recordsIn - from.recordsIn) / seconds,
    bytesIn: (to.bytesIn - from.bytesIn) / seconds,
    bytesOut: (to.bytesOut - from.bytesOut) / seconds,
  }
}
