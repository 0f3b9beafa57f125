/** Decides whether what the simulated year measures levels off. */

/** Steady growth from nothing doubles the peak. */
const growthMax = 1.3
const noise = 8

export class Levels {
  /** The highest value of each measure, in the first and in the second half of the time. */
  readonly peaks = new Map<string, [first: number, second: number]>()
  readonly #lows = new Map<string, [first: number, second: number]>()

  note(name: string, isSecondHalf: boolean, value: number): void {
    const peaks = this.peaks.get(name) ?? [0, 0]
    const half = isSecondHalf ? 1 : 0
    peaks[half] = Math.max(peaks[half], value)
    this.peaks.set(name, peaks)
    const lows = this.#lows.get(name) ?? [isSecondHalf ? 0 : value, Number.POSITIVE_INFINITY]
    lows[half] = Math.min(lows[half], value)
    this.#lows.set(name, lows)
  }

  /** Notes the 90th percentile of each half, as both its peak and its low. */
  noteWithoutOutliers(name: string, halves: readonly [first: number[], second: number[]]): void {
    for (const [half, values] of halves.entries())
      this.note(name, half === 1, values.toSorted((a, b) => a - b)[Math.floor(0.9 * values.length)] ?? 0)
  }

  /**
   * A measure grows if both its peak and its low rise, because many fill up and are emptied in turns. One in `bounds`
   * may grow up to its bound, and so may the tables within it.
   */
  growing(bounds: Readonly<Record<string, number>>) {
    return [...this.peaks].filter(([name, peaks]) => {
      const bound = bounds[name.split('.', 2).join('.')]
      return bound === undefined ? rises(peaks) && rises(this.#lows.get(name) ?? peaks) : peaks[1] > bound
    })
  }
}

const rises = ([first, second]: readonly [number, number]) => second > first * growthMax + noise
