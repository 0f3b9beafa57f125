/**
 * A ring buffer with one node's traffic and consumer lag of the last hour, in slots of ten seconds. Slots are numbered
 * by wall-clock time, so that the slots of different nodes can be summed. Values are kept per topic and group, because
 * a user may see only what the ACLs allow.
 *
 * Bounds: a slot stores the `topicsMax` busiest topics and the `lagsMax` largest lags individually. The rest count only
 * towards the total. Zeros are not stored.
 */
import type { TopicId } from '../../base/ids.ts'
import type { Traffic } from '../../engine/api/storage.ts'

export const slotMs = 10_000
export const slotCount = 360
export const topicsMax = 1_000
export const lagsMax = 500

export const noTraffic: Traffic = { recordsIn: 0, bytesIn: 0, bytesOut: 0 }

export interface TopicRates extends Traffic {
  readonly topicId: TopicId
}

export interface GroupLag {
  readonly groupId: string
  readonly topicId: TopicId
  readonly records: number
}

/** The topics and groups to sum. Null selects all, including deleted ones and those beyond the per-slot limits. */
export interface Selection {
  readonly topics: ReadonlySet<TopicId> | null
  readonly groups: ReadonlySet<string> | null
}

/** Rates per second, and lag in records. NaN where the value is not known. */
export interface Point extends Traffic {
  readonly lag: number
}

export class RateSample {
  readonly #topicIds: readonly TopicId[]
  /** Three values per topic: records in, bytes in, bytes out. */
  readonly #values: Float32Array
  readonly #total: Traffic
  readonly #hasRest: boolean

  constructor(rates: readonly TopicRates[]) {
    this.#hasRest = rates.length > topicsMax
    const kept = this.#hasRest ? largest(rates, topicsMax, one => one.bytesIn + one.bytesOut) : rates
    this.#topicIds = kept.map(({ topicId }) => topicId)
    this.#values = Float32Array.from(kept.flatMap(one => [one.recordsIn, one.bytesIn, one.bytesOut]))
    this.#total = sumTraffic(rates)
  }

  sum(topics: Selection['topics']): Traffic {
    if (topics === null) return this.#total
    const found = this.#topicIds.flatMap((id, i) => {
      if (!topics.has(id)) return []
      const [recordsIn = 0, bytesIn = 0, bytesOut = 0] = this.#values.subarray(3 * i, 3 * i + 3)
      return { recordsIn, bytesIn, bytesOut }
    })
    return this.#hasRest && found.length < topics.size ? unknownPoint : sumTraffic(found)
  }
}

export class LagSample {
  readonly groupIds: readonly string[]
  readonly #topicIds: readonly TopicId[]
  readonly #values: Float64Array
  readonly #total: number
  readonly #hasRest: boolean

  constructor(lags: readonly GroupLag[]) {
    this.#hasRest = lags.length > lagsMax
    const kept = this.#hasRest ? largest(lags, lagsMax, ({ records }) => records) : lags
    this.groupIds = kept.map(({ groupId }) => groupId)
    this.#topicIds = kept.map(({ topicId }) => topicId)
    this.#values = Float64Array.from(kept, ({ records }) => records)
    this.#total = lags.reduce((sum, { records }) => sum + records, 0)
  }

  sum({ topics, groups }: Selection): number {
    if (topics === null && groups === null) return this.#total
    if (this.#hasRest) return Number.NaN
    const isSelected = (i: number) =>
      (topics?.has(this.#topicIds[i] as TopicId) ?? true) && (groups?.has(this.groupIds[i] as string) ?? true)
    return this.#values.reduce((sum, records, i) => (isSelected(i) ? sum + records : sum), 0)
  }
}

interface Slot {
  readonly number: number
  readonly rates: RateSample
  /** Null if the lag could not be measured. */
  lag: LagSample | null
}

export class MetricsHistoryBuffer {
  readonly #slots = new Map<number, Slot>()

  /** Stores the traffic rates of time slot `number`. Returns the slot, so that the caller can fill in its lag later. */
  add(number: number, rates: RateSample): Pick<Slot, 'lag'> {
    const slot = { number, rates, lag: null }
    this.#slots.set(number % slotCount, slot)
    return slot
  }

  /** Returns the rates and lag of each of the `slotCount` time slots that start at slot number `first`. */
  points(first: number, selection: Selection): Point[] {
    return Array.from({ length: slotCount }, (_, i) => {
      const slot = this.#slots.get((first + i) % slotCount)
      if (slot?.number !== first + i) return unknownPoint
      return { ...slot.rates.sum(selection.topics), lag: slot.lag?.sum(selection) ?? Number.NaN }
    })
  }

  /** Returns the groups that had lag in any slot. */
  groupIds(): string[] {
    const samples = new Set(Array.from(this.#slots.values(), ({ lag }) => lag))
    return [...new Set([...samples].flatMap(lag => lag?.groupIds ?? []))]
  }
}

const unknownPoint: Point = { recordsIn: Number.NaN, bytesIn: Number.NaN, bytesOut: Number.NaN, lag: Number.NaN }

export function sumTraffic(all: Iterable<Traffic>): Traffic {
  const sum = { ...noTraffic }
  for (const { recordsIn, bytesIn, bytesOut } of all) {
    sum.recordsIn += recordsIn
    sum.bytesIn += bytesIn
    sum.bytesOut += bytesOut
  }
  return sum
}

function largest<T>(items: readonly T[], count: number, sizeOf: (item: T) => number): T[] {
  return items.toSorted((a, b) => sizeOf(b) - sizeOf(a)).slice(0, count)
}
