/**
 * The deliverable offsets of a queue, in the order of delivery: by priority, and then by offset. Priorities are not in
 * the stored state, so a new leader reads the priorities of the unfinished records from the log again.
 */
import { none, OffsetSet } from './offset-set.ts'
import type { Range } from './types.ts'

interface PriorityLevel {
  readonly priority: number
  readonly unfinished: OffsetSet
  readonly ready: OffsetSet
}

export class ReadyOffsets {
  /** The ready offsets of all priorities. Only this class may change the set. */
  readonly all = new OffsetSet()
  /** Unfinished offsets whose priority has not been read from the log yet. They have priority 0 meanwhile. */
  readonly unranked = new OffsetSet()
  /**
   * The priority levels, highest first. Empty while priorities are off; otherwise each unfinished offset is in exactly
   * one.
   */
  #levels: PriorityLevel[] = []
  /** The level that is tried first, because successive calls are mostly about the same record or level. */
  #lastUsed: PriorityLevel | undefined

  get hasPriorities(): boolean {
    return this.#levels.length > 0
  }

  get memoryBytes(): number {
    let bytes = this.all.memoryBytes + this.unranked.memoryBytes
    for (const { unfinished, ready } of this.#levels) bytes += unfinished.memoryBytes + ready.memoryBytes
    return bytes
  }

  usePriorities(isOn: boolean, unfinished: OffsetSet): void {
    if (isOn === this.hasPriorities) return
    this.#levels = []
    this.#lastUsed = undefined
    this.unranked.delete(0, none)
    if (!isOn) return
    this.unranked.addAll(unfinished)
    this.#level(0).unfinished.addAll(unfinished)
    this.#level(0).ready.addAll(this.all)
  }

  /** Registers offsets that have become unfinished. `priority` is null if their records have not been read. */
  enter(from: number, to: number, priority: number | null): void {
    if (!this.hasPriorities) return
    this.#lastUsed = this.#level(priority ?? 0)
    this.#lastUsed.unfinished.add(from, to)
    if (priority === null) this.unranked.add(from, to)
  }

  /** Sets the priority of an offset, if it is unranked. */
  rank(offset: number, priority: number): void {
    if (!this.unranked.has(offset)) return
    this.unranked.delete(offset, offset + 1)
    if (priority === 0) return
    const normal = this.#level(0)
    const level = this.#level(priority)
    normal.unfinished.delete(offset, offset + 1)
    normal.ready.delete(offset, offset + 1)
    level.unfinished.add(offset, offset + 1)
    if (this.all.has(offset)) level.ready.add(offset, offset + 1)
  }

  add(from: number, to: number): void {
    this.all.add(from, to)
    for (const { unfinished, ready } of this.#levelsOf(from, to))
      for (const range of unfinished.ranges(from, to)) ready.add(range.from, range.to)
  }

  delete(from: number, to: number): void {
    this.all.delete(from, to)
    for (const { ready } of this.#levelsOf(from, to)) ready.delete(from, to)
  }

  finish(from: number, to: number): void {
    this.delete(from, to)
    if (!this.hasPriorities) return
    this.unranked.delete(from, to)
    for (const { unfinished } of this.#levelsOf(from, to)) unfinished.delete(from, to)
  }

  /** The next `countMax` offsets to deliver. */
  first(countMax: number): Range[] {
    const ranges: Range[] = []
    let left = countMax
    for (const set of this.hasPriorities ? this.#levels.map(({ ready }) => ready) : [this.all]) {
      for (let from = set.next(0); left > 0 && from !== none; ) {
        const to = set.nextAbsent(from, from + left)
        ranges.push({ from, to })
        left -= to - from
        from = set.next(to)
      }
    }
    return ranges
  }

  /** The levels that may have offsets of the range. */
  #levelsOf(from: number, to: number): readonly PriorityLevel[] {
    if (to !== from + 1 || this.#levels.length <= 1) return this.#levels
    if (this.#lastUsed?.unfinished.has(from) !== true)
      this.#lastUsed = this.#levels.find(({ unfinished }) => unfinished.has(from))
    return this.#lastUsed === undefined ? [] : [this.#lastUsed]
  }

  #level(priority: number): PriorityLevel {
    for (const level of this.#levels) if (level.priority === priority) return level
    const level = { priority, unfinished: new OffsetSet(), ready: new OffsetSet() }
    this.#levels = [...this.#levels, level].sort((a, b) => b.priority - a.priority)
    return level
  }
}
