/**
 * A bitmap over the offsets that compaction's first pass has read, with a bit set for the newest record of each key.
 * With it, the second pass needs no key lookups for these offsets, and does not decode batches of which nothing
 * survives.
 */
export class NewestOffsetBitmap {
  readonly #from: number
  readonly #to: number
  readonly #bits: Int32Array

  /** Covers `[from, to)`, which must be fewer than 2^32 offsets. */
  constructor(from: number, to: number) {
    this.#from = from
    this.#to = to
    this.#bits = new Int32Array(NewestOffsetBitmap.bytesFor(to - from) / 4)
  }

  static bytesFor(offsets: number): number {
    return Math.ceil(offsets / 32) * 4
  }

  /** Sets the bit of the offset `from + distance`. */
  add(distance: number): void {
    const word = distance >>> 5
    this.#bits[word] = (this.#bits[word] as number) | (1 << (distance & 31))
  }

  /** Whether the bitmap covers all of `[from, to)`. */
  covers(from: number, to: number): boolean {
    return from >= this.#from && to <= this.#to
  }

  has(offset: number): boolean {
    const distance = offset - this.#from
    return (((this.#bits[distance >>> 5] as number) >>> (distance & 31)) & 1) === 1
  }

  /** Returns the highest offset in `[from, to)` whose bit is set, or -1 if there is none. */
  lastIn(from: number, to: number): number {
    for (let offset = to - 1; offset >= from; ) {
      const distance = offset - this.#from
      const upTo = (this.#bits[distance >>> 5] as number) << (31 - (distance & 31))
      if (upTo !== 0) return offset - Math.clz32(upTo) >= from ? offset - Math.clz32(upTo) : -1
      offset -= (distance & 31) + 1
    }
    return -1
  }
}
