/**
 * Stores the per-offset delivery state ("details") of a queue: delivery count, due time and dead-letter mark. Offsets
 * are grouped in pages. Only an offset with non-default state uses memory: a row of 12 bytes in the typed arrays of its
 * page. A heap orders the pages by their earliest due time.
 */
import { lowerBound, none, pageOf, pageSize } from './offset-set.ts'
import { type Timed, TimeHeap } from './time-heap.ts'
import type { DeliveryState, DeliveryStateRange, Range } from './types.ts'

export const defaultDeliveryState: DeliveryState = { deliveryCount: 0, dueMs: 0, dead: null }

export const isDefaultState = (details: DeliveryState): boolean => details.dueMs === 0 && flagsOf(details) === 0

/** The latest due time, in the year 10889. Later times are clamped to it. */
export const dueMsMax = 2 ** 48
/**
 * A marker stored instead of a delivery count: a newer job has superseded the locked record, which is finished when its
 * lock ends.
 */
export const supersededCount = 0x3fff
/**
 * The same marker for a locked record that was cancelled. Its worker is notified, and its job id still refers to it.
 */
export const cancelledCount = supersededCount - 1
export const deliveryCountMax = cancelledCount - 1

const causes = [null, 'rejected', 'deliveryLimit'] as const
export const flagsMax = supersededCount * 4 + causes.length - 1

/** Packs the delivery count and the dead-letter mark into 16 bits. */
export const flagsOf = (details: DeliveryState): number => details.deliveryCount * 4 + causes.indexOf(details.dead)

export function assignmentOf(from: number, to: number, flags: number, dueMs: number): DeliveryStateRange {
  return { from, to, deliveryCount: flags >>> 2, dueMs, dead: causes[flags & 3] ?? null }
}

export type RunVisitor = (from: number, to: number, flags: number, dueMs: number) => void

const rowBytes = 12
const pageOverheadBytes = 800

export class DeliveryStates {
  readonly #pages = new Map<number, DeliveryStatePage>()
  readonly #byDueTime = new TimeHeap<DeliveryStatePage>()
  #memoryBytes = 0
  #timedCount = 0
  #deadCount = 0

  get memoryBytes(): number {
    return this.#memoryBytes
  }

  /** The number of offsets that have a due time, whether or not it has passed. */
  get timedCount(): number {
    return this.#timedCount
  }

  get deadCount(): number {
    return this.#deadCount
  }

  /** No offset is due before this time. */
  get earliestDueMs(): number {
    return this.#byDueTime.first?.timeMs ?? none
  }

  /**
   * Returns the longest offset range with the same delivery state that starts at `from` and ends no later than `to`.
   * The range never crosses a page boundary.
   */
  runAt(from: number, to: number): DeliveryStateRange {
    const number = pageOf(from)
    const base = number * pageSize
    const end = Math.min(to - base, pageSize)
    return this.#pages.get(number)?.runAt(from - base, end) ?? assignmentOf(from, base + end, 0, 0)
  }

  /**
   * Splits an offset range into subranges with the same delivery state. The caller may change the map during the
   * iteration.
   */
  *runs(from: number, to: number): Generator<DeliveryStateRange> {
    for (let at = from; at < to; ) {
      const run = this.runAt(at, to)
      yield run
      at = run.to
    }
  }

  /**
   * Visits each offset range of a page that has non-default delivery state, in order. Unlike `runs`, it allocates no
   * object per range.
   */
  eachRun(number: number, visit: RunVisitor): void {
    this.#pages.get(number)?.eachRun(visit)
  }

  /**
   * Loads the delivery state of a page that has none yet. `read` must add offset ranges in ascending order, about
   * `rows` offsets in all.
   */
  fill(number: number, rows: number, read: (add: RunVisitor) => void): void {
    const page = new DeliveryStatePage(number * pageSize, Math.min(Math.max(rows, 4), pageSize))
    let earliestMs = none
    read((from, to, flags, dueMs) => {
      page.append(from - page.base, to - page.base, flags, dueMs)
      if (dueMs > 0 && dueMs < earliestMs) earliestMs = dueMs
    })
    if (page.usedCount === 0) return
    this.#pages.set(number, page)
    if (earliestMs !== none) this.#byDueTime.set(page, earliestMs)
    this.#account(page, 1)
  }

  *deadRanges(): Generator<Range> {
    for (const { base, deadCount } of this.#pages.values())
      if (deadCount > 0) for (const run of this.runs(base, base + pageSize)) if (run.dead !== null) yield run
  }

  set(from: number, to: number, details: DeliveryState): void {
    if (isDefaultState(details)) {
      this.clear(from, to)
      return
    }
    for (let number = pageOf(from); number * pageSize < to; number++) {
      const page = this.#pages.get(number) ?? new DeliveryStatePage(number * pageSize)
      this.#pages.set(number, page)
      this.#account(page, -1)
      page.set(Math.max(from - page.base, 0), Math.min(to - page.base, pageSize), flagsOf(details), details.dueMs)
      if (details.dueMs > 0 && details.dueMs < page.timeMs) this.#byDueTime.set(page, details.dueMs)
      this.#account(page, 1)
    }
  }

  clear(from: number, to: number): void {
    // If the range spans more page numbers than there are pages, iterate over the existing pages instead.
    if (pageOf(to - 1) - pageOf(from) >= this.#pages.size)
      for (const page of this.#pages.values()) this.#clear(page, from, to)
    else
      for (let number = pageOf(from); number * pageSize < to; number++) this.#clear(this.#pages.get(number), from, to)
  }

  /** Clears the due times that have passed in the page with the earliest due time. Returns the affected offsets. */
  takeDue(nowMs: number): Range[] {
    const page = this.#byDueTime.first
    if (page === undefined) return []
    this.#account(page, -1)
    const { due, earliestMs } = page.takeDue(nowMs)
    this.#byDueTime.set(page, earliestMs)
    this.#shrink(page)
    return due
  }

  /**
   * Counts a page's delayed offsets (at or above `from`, and due after `nowMs`) and all its offsets that have a
   * dead-letter mark.
   */
  countWaiting(number: number, from: number, nowMs: number): { delayed: number; dead: number } {
    return this.#pages.get(number)?.countWaiting(from, nowMs) ?? { delayed: 0, dead: 0 }
  }

  #clear(page: DeliveryStatePage | undefined, from: number, to: number): void {
    if (page === undefined || page.base >= to || page.base + pageSize <= from) return
    this.#account(page, -1)
    page.clear(from - page.base, to - page.base)
    this.#shrink(page)
  }

  #shrink(page: DeliveryStatePage): void {
    if (page.timedCount === 0) {
      this.#byDueTime.delete(page)
      page.timeMs = none
    }
    if (page.usedCount === 0) this.#pages.delete(pageOf(page.base))
    else page.compact()
    this.#account(page, 1)
  }

  #account(page: DeliveryStatePage, sign: 1 | -1): void {
    if (page.usedCount > 0) this.#memoryBytes += sign * (pageOverheadBytes + page.capacity * rowBytes)
    this.#timedCount += sign * page.timedCount
    this.#deadCount += sign * page.deadCount
  }
}

/**
 * The delivery state of one page of offsets: one row per offset, in ascending order. A cleared row stays as zeros until
 * `compact`, so clearing moves no rows.
 */
class DeliveryStatePage implements Timed {
  readonly base: number
  /** A lower bound on the page's earliest due time. */
  timeMs = none
  heapIndex = -1
  usedCount = 0
  timedCount = 0
  deadCount = 0
  #length = 0
  #indexes: Uint16Array
  #flags: Uint16Array
  #dueMs: Float64Array

  constructor(base: number, capacity = 4) {
    this.base = base
    this.#indexes = new Uint16Array(capacity)
    this.#flags = new Uint16Array(capacity)
    this.#dueMs = new Float64Array(capacity)
  }

  get capacity(): number {
    return this.#indexes.length
  }

  runAt(from: number, to: number): DeliveryStateRange {
    let row = this.#rowOf(from)
    const flags = this.#flags[row] as number
    const dueMs = this.#dueMs[row] as number
    if (row < this.#length && this.#indexes[row] === from && this.#isUsed(row)) {
      let end = from + 1
      for (row++; end < to && row < this.#length; row++, end++)
        if (this.#indexes[row] !== end || this.#flags[row] !== flags || this.#dueMs[row] !== dueMs) break
      return assignmentOf(this.base + from, this.base + end, flags, dueMs)
    }
    while (row < this.#length && (this.#indexes[row] as number) < to && !this.#isUsed(row)) row++
    const end = row < this.#length ? Math.min(this.#indexes[row] as number, to) : to
    return assignmentOf(this.base + from, this.base + end, 0, 0)
  }

  eachRun(visit: RunVisitor): void {
    const indexes = this.#indexes
    const flags = this.#flags
    const dueMs = this.#dueMs
    for (let row = 0, end = 1; row < this.#length; row = end++) {
      if (!this.#isUsed(row)) continue
      const first = indexes[row] as number
      for (; end < this.#length; end++)
        if (indexes[end] !== first + end - row || flags[end] !== flags[row] || dueMs[end] !== dueMs[row]) break
      visit(this.base + first, this.base + first + end - row, flags[row] as number, dueMs[row] as number)
    }
  }

  /** Adds rows for a range that must lie above all existing rows. */
  append(from: number, to: number, flags: number, dueMs: number): void {
    const first = this.#length
    if (first + to - from > this.capacity) this.#resize(first + to - from)
    this.#length += to - from
    this.#write(first, from, to, flags, dueMs)
  }

  set(from: number, to: number, flags: number, dueMs: number): void {
    const first = this.#rowOf(from)
    const last = this.#rowOf(to)
    for (let row = first; row < last; row++) this.#count(row, -1)
    const added = to - from - (last - first)
    if (this.#length + added > this.capacity) this.#resize(this.#length + added)
    if (added > 0 && last < this.#length)
      for (const column of [this.#indexes, this.#flags, this.#dueMs])
        column.copyWithin(last + added, last, this.#length)
    this.#length += added
    this.#write(first, from, to, flags, dueMs)
  }

  #write(first: number, from: number, to: number, flags: number, dueMs: number): void {
    for (let row = first, index = from; index < to; row++, index++) {
      this.#indexes[row] = index
      this.#flags[row] = flags
      this.#dueMs[row] = dueMs
      this.#count(row, 1)
    }
  }

  clear(from: number, to: number): void {
    for (let row = this.#rowOf(from); row < this.#length && (this.#indexes[row] as number) < to; row++) {
      this.#count(row, -1)
      this.#flags[row] = 0
      this.#dueMs[row] = 0
    }
  }

  takeDue(nowMs: number): { due: Range[]; earliestMs: number } {
    const due: { from: number; to: number }[] = []
    let earliestMs = none
    for (let row = 0; row < this.#length; row++) {
      const dueMs = this.#dueMs[row] as number
      if (dueMs === 0) continue
      if (dueMs > nowMs) {
        if (dueMs < earliestMs) earliestMs = dueMs
        continue
      }
      this.#count(row, -1)
      this.#dueMs[row] = 0
      this.#count(row, 1)
      const offset = this.base + (this.#indexes[row] as number)
      const last = due.at(-1)
      if (last?.to === offset) last.to++
      else due.push({ from: offset, to: offset + 1 })
    }
    return { due, earliestMs }
  }

  countWaiting(from: number, nowMs: number): { delayed: number; dead: number } {
    if (from <= this.base && nowMs < this.timeMs) return { delayed: this.timedCount, dead: this.deadCount }
    let delayed = 0
    for (let row = this.#rowOf(from - this.base); row < this.#length; row++)
      if ((this.#dueMs[row] as number) > nowMs) delayed++
    return { delayed, dead: this.deadCount }
  }

  /** Shrinks the arrays once three quarters of their capacity are unused. */
  compact(): void {
    if (this.capacity <= 16 || this.usedCount * 4 > this.capacity) return
    let kept = 0
    for (let row = 0; row < this.#length; row++) {
      if (!this.#isUsed(row)) continue
      this.#indexes[kept] = this.#indexes[row] as number
      this.#flags[kept] = this.#flags[row] as number
      this.#dueMs[kept++] = this.#dueMs[row] as number
    }
    this.#length = kept
    this.#resize(kept)
  }

  #rowOf(index: number): number {
    return lowerBound(this.#indexes, this.#length, index)
  }

  #isUsed(row: number): boolean {
    return this.#flags[row] !== 0 || this.#dueMs[row] !== 0
  }

  #count(row: number, sign: 1 | -1): void {
    if (this.#isUsed(row)) this.usedCount += sign
    if (this.#dueMs[row] !== 0) this.timedCount += sign
    if (((this.#flags[row] as number) & 3) !== 0) this.deadCount += sign
  }

  #resize(rows: number): void {
    const capacity = Math.min(Math.ceil(rows * 1.5), pageSize)
    const moved = <T extends Uint16Array | Float64Array>(old: T, column: T): T => {
      column.set(old.subarray(0, this.#length))
      return column
    }
    this.#indexes = moved(this.#indexes, new Uint16Array(capacity))
    this.#flags = moved(this.#flags, new Uint16Array(capacity))
    this.#dueMs = moved(this.#dueMs, new Float64Array(capacity))
  }
}
