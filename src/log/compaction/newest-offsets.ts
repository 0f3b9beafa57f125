/**
 * Which of the offsets that the first pass went through are the newest of their keys, a bit for each. With it the second pass needs no key of
 * these again, and does not look into a batch of which nothing stays.
 */
export class NewestOffsets {
  readonly #from: number
  readonly #to: number
  readonly #bits: Int32Array

  /** Of `[from, to)`, which are fewer than 2^32. */
  constructor(from: number, to: number) {
    this.#from = from
    this.#to = to
    this.#bits = new Int32Array(NewestOffsets.bytesFor(to - from) / 4)
  }

  static bytesFor(offsets: number): number {
    return Math.ceil(offsets / 32) * 4
  }

  /** `distance`: behind the first offset. */
  add(distance: number): void {
    const word = distance >>> 5
    this.#bits[word] = (this.#bits[word] as number) | (1 << (distance & 31))
  }

  /** Whether it knows of all in `[from, to)`. */
  covers(from: number, to: number): boolean {
    return from >= this.#from && to <= this.#to
  }

  has(offset: number): boolean {
    const distance = offset - this.#from
    return (((this.#bits[distance >>> 5] as number) >>> (distance & 31)) & 1) === 1
  }

  /** The last one in `[from, to)`; -1 where there is none. */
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
