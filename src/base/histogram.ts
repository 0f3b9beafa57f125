/**
 * A histogram with fixed bucket bounds. It is cheap enough for the hot path and sufficient to estimate percentiles
 * later. Recording allocates nothing.
 */
import { invariant } from './invariant.ts'

/** Bucket bounds for latencies, from 0.1 ms to 10 s. */
export const latencyBoundsMs: readonly number[] = [
  0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000,
]

export class Histogram {
  /** Upper bounds of the buckets, ascending and inclusive. */
  readonly bounds: readonly number[]
  /** One count per bound, plus a last one for values above the highest bound. */
  readonly counts: number[]
  sum = 0
  count = 0

  constructor(bounds: readonly number[]) {
    invariant(
      bounds.every((bound, i) => i === 0 || bound > (bounds[i - 1] as number)),
      'bounds rise',
    )
    this.bounds = bounds
    this.counts = Array.from({ length: bounds.length + 1 }, () => 0)
  }

  record(value: number): void {
    let place = 0
    while (place < this.bounds.length && value > (this.bounds[place] as number)) place++
    this.counts[place] = (this.counts[place] as number) + 1
    this.sum += value
    this.count++
  }
}
