/**
 * A sorted set of rows of three whole numbers that differ by 2^53 at most, in chunks of typed arrays.
 * In a chunk, a column of equal values takes no memory, and one of close values takes 4 bytes a row.
 */
import { lowerBound } from './offset-set.ts'

export type Row = readonly [number, number, number]

const chunkRowsMax = 512
const chunkOverheadBytes = 300
const arrayOverheadBytes = 200

export const compareRows = (x: Row, y: Row): number => x[0] - y[0] || x[1] - y[1] || x[2] - y[2]

export class SortedRows {
  /** Ascending. None is empty. */
  readonly #chunks: Chunk[] = []
  /** The first number of each chunk's first row. A search then touches few chunks. */
  readonly #firsts: number[] = []
  #size = 0
  #memoryBytes = 0

  get size(): number {
    return this.#size
  }

  get memoryBytes(): number {
    return this.#memoryBytes
  }

  /** The row at `place` among those that begin with `first`, or null if they are fewer. */
  at(first: number, place = 0): Row | null {
    let index = this.#chunkBefore(first)
    let chunk = this.#chunks[index]
    let at = (chunk?.a.seek(first, chunk.length) ?? 0) + place
    for (; chunk !== undefined && at >= chunk.length; chunk = this.#chunks[++index]) at -= chunk.length
    return chunk?.a.at(at) === first ? chunk.row(at) : null
  }

  /** The last row that begins with `first`. */
  last(first: number): Row | null {
    const chunk = this.#chunks[this.#chunkBefore(first + 1)]
    const at = (chunk?.a.seek(first + 1, chunk.length) ?? 0) - 1
    return at >= 0 && chunk?.a.at(at) === first ? chunk.row(at) : null
  }

  add(a: number, b: number, c: number): void {
    const index = this.#chunkOf(a, b, c)
    const chunk = this.#chunks[index]
    const at = chunk?.seek(a, b, c) ?? 0
    if (chunk !== undefined && at < chunk.length && chunk.compare(at, a, b, c) === 0) return
    this.#size++
    // Start a new chunk instead of splitting the last one, so that rows that arrive in order leave full chunks.
    if (chunk === undefined || (at === chunkRowsMax && index === this.#chunks.length - 1)) {
      this.#replace(this.#chunks.length, 0, [[a], [b], [c]])
    } else if (!chunk.insert(at, a, b, c)) {
      const columns = chunk.columns()
      for (const [column, value] of [a, b, c].entries()) columns[column]!.splice(at, 0, value)
      this.#replace(index, 1, columns)
    } else if (at === 0) this.#firsts[index] = a
  }

  /** Returns whether the row was there. */
  delete(a: number, b: number, c: number): boolean {
    const index = this.#chunkOf(a, b, c)
    const chunk = this.#chunks[index]
    const at = chunk?.seek(a, b, c) ?? 0
    if (chunk === undefined || at === chunk.length || chunk.compare(at, a, b, c) !== 0) return false
    this.#size--
    chunk.remove(at)
    if (at === 0) this.#firsts[index] = chunk.a.at(0)
    const former = this.#chunks[index - 1]
    const isSparse = chunk.length === 0 || chunk.length * 3 + 16 < chunk.capacity
    if (former !== undefined && former.length + chunk.length <= chunkRowsMax / 4)
      this.#replace(index - 1, 2, chunk.columns(former.columns()))
    else if (isSparse) this.#replace(index, 1, chunk.columns())
    return true
  }

  /** The last chunk that begins with a lower number, or else the first. */
  #chunkBefore(first: number): number {
    return Math.max(lowerBound(this.#firsts, this.#firsts.length, first) - 1, 0)
  }

  /** The last chunk that begins at or before the row, or else the first. */
  #chunkOf(a: number, b: number, c: number): number {
    let low = 0
    for (let high = this.#chunks.length - 1; low < high; ) {
      const middle = (low + high + 1) >>> 1
      const order = (this.#firsts[middle] as number) - a || (this.#chunks[middle] as Chunk).compare(0, a, b, c)
      if (order <= 0) low = middle
      else high = middle - 1
    }
    return low
  }

  #replace(index: number, count: number, columns: Columns): void {
    const { length } = columns[0]
    const cuts = length > chunkRowsMax ? [0, length >>> 1, length] : length > 0 ? [0, length] : []
    const added = cuts.slice(1).map((to, at) => new Chunk(columns, cuts[at] as number, to))
    for (const chunk of this.#chunks.splice(index, count, ...added)) this.#memoryBytes -= chunk.memoryBytes
    this.#firsts.splice(index, count, ...added.map(chunk => chunk.a.at(0)))
    for (const chunk of added) this.#memoryBytes += chunk.memoryBytes
  }
}

type Columns = readonly [number[], number[], number[]]

class Chunk {
  length: number
  readonly capacity: number
  readonly a: Column
  readonly b: Column
  readonly c: Column

  constructor([a, b, c]: Columns, from: number, to: number) {
    this.length = to - from
    this.capacity = Math.min(Math.ceil(this.length * 1.5) + 6, chunkRowsMax)
    this.a = new Column(a.slice(from, to), this.capacity)
    this.b = new Column(b.slice(from, to), this.capacity)
    this.c = new Column(c.slice(from, to), this.capacity)
  }

  get memoryBytes(): number {
    return chunkOverheadBytes + this.a.memoryBytes + this.b.memoryBytes + this.c.memoryBytes
  }

  row(at: number): Row {
    return [this.a.at(at), this.b.at(at), this.c.at(at)]
  }

  compare(at: number, a: number, b: number, c: number): number {
    return this.a.at(at) - a || this.b.at(at) - b || this.c.at(at) - c
  }

  /** The position of the first row that is not less than the given one. */
  seek(a: number, b: number, c: number): number {
    let low = this.a.seek(a, this.length)
    if (low === this.length || this.compare(low, a, b, c) >= 0) return low
    for (let high = this.length; low < high; ) {
      const middle = (low + high) >>> 1
      if (this.compare(middle, a, b, c) < 0) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Returns false, and changes nothing, if the row needs more capacity or a wider column. */
  insert(at: number, a: number, b: number, c: number): boolean {
    if (this.length === this.capacity || !(this.a.fits(a) && this.b.fits(b) && this.c.fits(c))) return false
    this.a.insert(at, this.length, a)
    this.b.insert(at, this.length, b)
    this.c.insert(at, this.length++, c)
    return true
  }

  remove(at: number): void {
    this.a.remove(at, this.length)
    this.b.remove(at, this.length)
    this.c.remove(at, this.length--)
  }

  columns(before: Columns = [[], [], []]): Columns {
    for (let at = 0; at < this.length; at++) {
      before[0].push(this.a.at(at))
      before[1].push(this.b.at(at))
      before[2].push(this.c.at(at))
    }
    return before
  }
}

/** Stores each value as its difference from the first one. */
class Column {
  readonly #base: number
  readonly #differenceMax: number
  readonly #differences: Int32Array | Float64Array | null

  constructor(values: readonly number[], capacity: number) {
    const base = values[0] as number
    let widest = 0
    for (const value of values) widest = Math.max(widest, Math.abs(value - base))
    const isNarrow = widest < 2 ** 31
    const differences = widest === 0 ? null : isNarrow ? new Int32Array(capacity) : new Float64Array(capacity)
    for (let at = 0; differences !== null && at < values.length; at++) differences[at] = (values[at] as number) - base
    this.#base = base
    this.#differenceMax = widest === 0 ? 0 : isNarrow ? 2 ** 31 - 1 : Number.POSITIVE_INFINITY
    this.#differences = differences
  }

  get memoryBytes(): number {
    return this.#differences === null ? 0 : arrayOverheadBytes + this.#differences.byteLength
  }

  at(at: number): number {
    return this.#differences === null ? this.#base : this.#base + (this.#differences[at] as number)
  }

  /** The position of the first value that is not less, in an ascending column. */
  seek(value: number, length: number): number {
    const differences = this.#differences
    const wanted = value - this.#base
    if (differences === null) return wanted > 0 ? length : 0
    let low = 0
    // Unlike `lowerBound`, this loop sees only two kinds of array, which keeps it fast.
    for (let high = length; low < high; ) {
      const middle = (low + high) >>> 1
      if ((differences[middle] as number) < wanted) low = middle + 1
      else high = middle
    }
    return low
  }

  fits(value: number): boolean {
    return Math.abs(value - this.#base) <= this.#differenceMax
  }

  insert(at: number, length: number, value: number): void {
    if (this.#differences === null) return
    if (at < length) this.#differences.copyWithin(at + 1, at, length)
    this.#differences[at] = value - this.#base
  }

  remove(at: number, length: number): void {
    this.#differences?.copyWithin(at, at + 1, length)
  }
}
