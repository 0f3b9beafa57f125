/**
 * A set of offsets, in pages of 16,384. A page is stored as a list of runs (consecutive offsets) while that is smaller
 * than a bitmap. The cost of an operation depends on the number of pages and runs, never on the number of offsets. Only
 * `add` visits pages that do not exist yet.
 */
import type { Range } from './types.ts'

export const pageSize = 16_384
export const pageOf = (offset: number): number => Math.floor(offset / pageSize)

/** What `next` returns when there is no further offset. */
export const none = Number.POSITIVE_INFINITY

const bitmapBytes = pageSize / 8
const edgesMax = bitmapBytes / 8
const pageOverheadBytes = 200

export class OffsetSet {
  /** In ascending order. No page is empty. */
  readonly #pages: OffsetPage[] = []
  #size = 0
  #memoryBytes = 0

  get size(): number {
    return this.#size
  }

  get memoryBytes(): number {
    return this.#memoryBytes
  }

  /** The page number and the offset count of each non-empty page. */
  get pages(): readonly { readonly number: number; readonly size: number }[] {
    return this.#pages
  }

  has(offset: number): boolean {
    return this.nextAbsent(offset, offset + 1) > offset
  }

  /** The first offset of the set at or after `from`. */
  next(from: number): number {
    for (let at = this.#indexOf(pageOf(from)); at < this.#pages.length; at++) {
      const page = this.#pages[at] as OffsetPage
      const base = page.number * pageSize
      const index = page.seek(Math.max(from - base, 0), pageSize, true)
      if (index < pageSize) return base + index
    }
    return none
  }

  /** Returns the first offset at or after `from` that is not in the set, capped at `to`. */
  nextAbsent(from: number, to: number): number {
    let offset = from
    for (let at = this.#indexOf(pageOf(from)); offset < to; at++) {
      const page = this.#pages[at]
      if (page?.number !== pageOf(offset)) break
      const base = page.number * pageSize
      offset = base + page.seek(offset - base, Math.min(to - base, pageSize), false)
      if (offset < base + pageSize) break
    }
    return Math.min(offset, to)
  }

  /**
   * Yields the set's runs of consecutive offsets, clipped to the given range. The caller may change the set during the
   * iteration.
   */
  *ranges(from: number, to: number): Generator<Range> {
    for (let start = this.next(from); start < to; ) {
      const end = this.nextAbsent(start, to)
      yield { from: start, to: end }
      start = end < to ? this.next(end) : to
    }
  }

  add(from: number, to: number): void {
    if (from >= to) return
    for (let number = pageOf(from), at = this.#indexOf(number); number * pageSize < to; number++, at++) {
      if (this.#pages[at]?.number !== number) this.#pages.splice(at, 0, new OffsetPage(number))
      this.#assign(this.#pages[at] as OffsetPage, from, to, true)
    }
  }

  /** Adds all offsets of `other`. Pages that this set lacks are cloned whole. */
  addAll(other: OffsetSet): void {
    for (const page of other.#pages) {
      const at = this.#indexOf(page.number)
      if (this.#pages[at]?.number === page.number) {
        const base = page.number * pageSize
        for (const { from, to } of other.ranges(base, base + pageSize)) this.add(from, to)
        continue
      }
      this.#pages.splice(at, 0, page.clone())
      this.#size += page.size
      this.#memoryBytes += page.memoryBytes
    }
  }

  delete(from: number, to: number): void {
    if (from >= to) return
    const first = this.#indexOf(pageOf(from))
    let kept = first
    let at = first
    for (let page = this.#pages[at]; page !== undefined && page.number * pageSize < to; page = this.#pages[++at]) {
      this.#assign(page, from, to, false)
      if (page.size > 0) this.#pages[kept++] = page
    }
    if (kept < at) this.#pages.splice(kept, at - kept)
  }

  #assign(page: OffsetPage, from: number, to: number, present: boolean): void {
    const base = page.number * pageSize
    this.#size -= page.size
    this.#memoryBytes -= page.memoryBytes
    page.assign(Math.max(from - base, 0), Math.min(to - base, pageSize), present)
    this.#size += page.size
    this.#memoryBytes += page.memoryBytes
  }

  /** The position of the first page whose number is at least `number`. */
  #indexOf(number: number): number {
    let low = 0
    for (let high = this.#pages.length; low < high; ) {
      const middle = (low + high) >>> 1
      if ((this.#pages[middle] as OffsetPage).number < number) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** The position of the first of `length` ascending values that is at least `value`. */
export function lowerBound(values: ArrayLike<number>, length: number, value: number): number {
  let low = 0
  for (let high = length; low < high; ) {
    const middle = (low + high) >>> 1
    if ((values[middle] as number) < value) low = middle + 1
    else high = middle
  }
  return low
}

class OffsetPage {
  readonly number: number
  size = 0
  /** The start and end of each range of consecutive offsets, ascending. Unused while the page is stored as a bitmap. */
  #edges: number[] = []
  #bitmap: Int32Array | null = null

  constructor(number: number) {
    this.number = number
  }

  get memoryBytes(): number {
    if (this.size === 0) return 0
    return pageOverheadBytes + (this.#bitmap === null ? this.#edges.length * 8 : bitmapBytes)
  }

  clone(): OffsetPage {
    const page = new OffsetPage(this.number)
    page.size = this.size
    page.#edges = this.#edges.slice()
    page.#bitmap = this.#bitmap?.slice() ?? null
    return page
  }

  /**
   * Returns the first index at or after `from` that is in the set (if `present`) or not in it (otherwise), capped at
   * `to`.
   */
  seek(from: number, to: number, present: boolean): number {
    const bitmap = this.#bitmap
    if (bitmap === null) {
      const passed = lowerBound(this.#edges, this.#edges.length, from + 1)
      return Math.min((passed % 2 === 1) === present ? from : (this.#edges[passed] ?? to), to)
    }
    for (let word = from >>> 5, mask = -1 << (from & 31); word * 32 < to; word++, mask = -1) {
      const bits = (present ? (bitmap[word] as number) : ~(bitmap[word] as number)) & mask
      if (bits !== 0) return Math.min(word * 32 + 31 - Math.clz32(bits & -bits), to)
    }
    return to
  }

  assign(from: number, to: number, present: boolean): void {
    if (this.#bitmap === null) {
      this.#assignRun(from, to, present)
      if (this.#edges.length > edgesMax) this.#toBitmap()
    } else {
      this.size += assignBits(this.#bitmap, from, to, present)
      // The threshold is well below `edgesMax`, so that a page does not flip back and forth between bitmap and range
      // list.
      if (Math.min(this.size, pageSize - this.size) <= edgesMax / 8) this.#toRuns()
    }
  }

  #assignRun(from: number, to: number, present: boolean): void {
    const edges = this.#edges
    const first = lowerBound(edges, edges.length, from)
    const last = lowerBound(edges, edges.length, to + 1)
    for (let at = first - (first % 2); at < last; at += 2)
      this.size -= Math.min(edges[at + 1] as number, to) - Math.max(edges[at] as number, from)
    if (present) this.size += to - from
    // An odd position in `edges` means inside a stored range. `from` and `to` each become an edge if the neighbouring
    // offset outside `[from, to)` is not already in the state `present`.
    const added: number[] = []
    if ((first % 2 === 1) !== present) added.push(from)
    if ((last % 2 === 1) !== present) added.push(to)
    edges.splice(first, last - first, ...added)
  }

  #toBitmap(): void {
    const bitmap = new Int32Array(pageSize / 32)
    for (let at = 0; at < this.#edges.length; at += 2)
      assignBits(bitmap, this.#edges[at] as number, this.#edges[at + 1] as number, true)
    this.#bitmap = bitmap
    this.#edges = []
  }

  #toRuns(): void {
    for (let from = this.seek(0, pageSize, true); from < pageSize; ) {
      const to = this.seek(from, pageSize, false)
      this.#edges.push(from, to)
      from = this.seek(to, pageSize, true)
    }
    this.#bitmap = null
  }
}

/** Sets or clears a range of bits. Returns the change in the number of set bits. */
function assignBits(bitmap: Int32Array, from: number, to: number, present: boolean): number {
  let changed = 0
  for (let word = from >>> 5; word * 32 < to; word++) {
    const mask = (-1 << Math.max(from - word * 32, 0)) & (-1 >>> Math.max(word * 32 + 32 - to, 0))
    const before = bitmap[word] as number
    const after = present ? before | mask : before & ~mask
    bitmap[word] = after
    changed += bitCount(before ^ after)
  }
  return present ? changed : -changed
}

function bitCount(word: number): number {
  const pairs = word - ((word >>> 1) & 0x5555_5555)
  const nibbles = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333)
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24
}
