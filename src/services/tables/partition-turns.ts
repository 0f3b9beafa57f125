/**
 * Decides in which order a table reads its partitions. They advance together by the timestamps of their batches, so
 * that each file of a table that catches up covers a short time, and a query for one day skips the others.
 *
 * A round takes the batches up to a horizon, a little after the earliest batch that is left. No partition starves:
 * each is read only up to where it ended when the pass began, and some commits ignore the timestamps.
 */
import type { Clock } from '../../io/clock.ts'
import type { PartitionSource, Read, ReadBatch } from './partition-reader.ts'

interface Turn {
  /** The offset to reach. */
  target: number
  /** No later than the timestamp of the next batch. */
  nextMs: number
  /** The size of the next read. It follows what the horizon lets the partition add. */
  bytesMax: number
  /** Since when its reads are empty, as while the leader fetches old records from the object store. */
  lateSinceMs: number | null
}

const readBytes = { min: 64 << 10, max: 1 << 20 }
/** A round spans this time, or an eighth of what the commit spans already, so that sparse partitions need few rounds. */
const roundMsMin = 600_000
/** How long the others wait for a partition whose reads are empty. */
const lateMsMax = 5_000
/** How often a commit serves the partitions that have waited longest, whatever their timestamps. */
const untimedEveryMs = 300_000

export class PartitionTurns {
  readonly #clock: Clock
  /** The partitions that remain to be read. The one that was read last is last. */
  readonly #turns = new Map<PartitionSource, Turn>()
  #horizonMs = Number.NEGATIVE_INFINITY
  #untimedMs: number

  constructor(clock: Clock, sources: readonly PartitionSource[]) {
    this.#clock = clock
    this.#untimedMs = clock.monotonicMs()
    const first = { target: Number.POSITIVE_INFINITY, nextMs: Number.NEGATIVE_INFINITY, lateSinceMs: null }
    for (const source of sources) this.#turns.set(source, { ...first, bytesMax: readBytes.min })
  }

  get isDone(): boolean {
    return this.#turns.size === 0
  }

  /** Yields the reads of one commit. After each, call `advance` or `drop`. */
  *reads(): Generator<{ readonly source: PartitionSource; readonly bytesMax: number }> {
    const isUntimed = this.#clock.monotonicMs() - this.#untimedMs >= untimedEveryMs
    if (isUntimed) this.#untimedMs = this.#clock.monotonicMs()
    for (let firstMs = Number.POSITIVE_INFINITY; !this.isDone; ) {
      const earliestMs = this.#earliestMs()
      if (earliestMs >= 0) firstMs = Math.min(firstMs, earliestMs)
      const spanMs = earliestMs > firstMs ? (earliestMs - firstMs) / 8 : 0
      const isFree = isUntimed || this.#turns.size === 1
      this.#horizonMs = isFree ? Number.POSITIVE_INFINITY : earliestMs + Math.max(roundMsMin, spanMs)
      for (const [source, { nextMs, bytesMax }] of [...this.#turns])
        if (nextMs <= this.#horizonMs) yield { source, bytesMax: isFree ? readBytes.max : bytesMax }
    }
  }

  /** The first batches of a read, up to the horizon. */
  due({ batches }: Read): readonly ReadBatch[] {
    const end = batches.findIndex(({ bytes, timestampMs }) => bytes !== null && timestampMs > this.#horizonMs)
    return end < 0 ? batches : batches.slice(0, end)
  }

  /** Notes that the table has taken `read` up to `offset`. Returns whether the read was empty too early. */
  advance(source: PartitionSource, { batches, end }: Read, offset: number): boolean {
    const turn = this.#turns.get(source)!
    this.#turns.delete(source)
    turn.target = Math.min(turn.target, end)
    if (offset >= turn.target) return false
    this.#turns.set(source, turn)
    turn.lateSinceMs = batches.length > 0 ? null : (turn.lateSinceMs ?? this.#clock.monotonicMs())
    if (batches.length === 0) return true
    const taken = batches.filter(({ after }) => after.offset <= offset)
    const next = batches.slice(taken.length).find(({ bytes }) => bytes !== null)
    turn.nextMs = (next ?? taken.findLast(({ bytes }) => bytes !== null))?.timestampMs ?? turn.nextMs
    const takenBytes = taken.reduce((sum, { bytes }) => sum + (bytes?.length ?? 0), 0)
    const wanted = next === undefined ? 4 * turn.bytesMax : 2 * takenBytes
    turn.bytesMax = Math.min(Math.max(wanted, readBytes.min), readBytes.max)
    return false
  }

  /** Gives up a partition that cannot be read. */
  drop(source: PartitionSource): void {
    this.#turns.delete(source)
  }

  #earliestMs(): number {
    const waitsSinceMs = this.#clock.monotonicMs() - lateMsMax
    let earliestMs = Number.POSITIVE_INFINITY
    for (const { nextMs, lateSinceMs } of this.#turns.values())
      if (lateSinceMs === null || lateSinceMs > waitsSinceMs) earliestMs = Math.min(earliestMs, nextMs)
    return earliestMs
  }
}
