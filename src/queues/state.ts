/**
 * The durable state of a queue: a frontier (the first offset not yet read), and the unfinished offsets below it with
 * their delivery state. Every other offset below the frontier is finished. The group coordinator maintains this state
 * by applying the partition leader's changes. The leader has its own instance, which also includes the changes not yet
 * written.
 */
import { TidelogError } from '../base/errors.ts'
import { DeliveryStates, defaultDeliveryState } from './details.ts'
import { none, OffsetSet, pageSize } from './offset-set.ts'
import type { DeliveryState, QueueRestart, QueueStateChange, QueueSummary, QueueTotals, Range } from './types.ts'

/** A change that adds more unfinished offsets than this does not fit the stored state, and is rejected as corrupt. */
const addedMax = 2 ** 32

export class QueueState {
  frontier: number
  totals: QueueTotals = { dead: 0, expired: 0 }
  /** The queue's creation and offset resets, oldest first. `apply` never alters this list. */
  restarts: readonly QueueRestart[] = []
  readonly unfinished = new OffsetSet()
  /** Delivery counts, due times and dead-letter marks. Only unfinished offsets have them. */
  readonly details = new DeliveryStates()

  /**
   * Creates an empty state that begins at offset `frontier`. An offset reset replaces the old state with such a new
   * one.
   */
  constructor(frontier = 0) {
    this.frontier = frontier
  }

  /** The first unfinished offset, or the first unread offset if none is unfinished. */
  get startOffset(): number {
    return Math.min(this.unfinished.next(0), this.frontier)
  }

  get unfinishedCount(): number {
    return this.unfinished.size
  }

  get memoryBytes(): number {
    return this.unfinished.memoryBytes + this.details.memoryBytes
  }

  pageNumbers(): number[] {
    return this.unfinished.pages.map(page => page.number)
  }

  finish(from: number, to: number): void {
    this.unfinished.delete(from, to)
    this.details.clear(from, to)
  }

  assign(from: number, to: number, details: DeliveryState): void {
    this.unfinished.add(from, to)
    this.details.set(from, to, details)
  }

  apply(change: QueueStateChange): void {
    const passed = uncovered({ from: this.frontier, to: change.frontier }, change.finished)
    if (countOf(passed) + countOf(change.assigned) > addedMax)
      throw new TidelogError('CORRUPT', `a queue change to offset ${change.frontier} does not fit the stored state`)
    for (const { from, to } of passed) this.unfinished.add(from, to)
    for (const { from, to } of change.finished) this.finish(from, to)
    for (const assignment of change.assigned) this.assign(assignment.from, assignment.to, assignment)
    this.frontier = Math.max(this.frontier, change.frontier)
    this.totals = latest(this.totals, change.totals)
  }

  /**
   * Truncates the state to the partition's end offset, because after a restore new records reuse the offsets beyond it.
   * Returns whether the state changed.
   */
  cutBack(endOffset: number): boolean {
    if (this.frontier <= endOffset) return false
    this.finish(endOffset, this.frontier)
    this.frontier = endOffset
    return true
  }

  /**
   * Returns the change that makes finished offsets unfinished again with a delivery count of 0. Offsets that are not
   * finished are ignored.
   */
  retryChange(offsets: Iterable<number>): QueueStateChange {
    const assigned = [...new Set(offsets)]
      .filter(at => Number.isSafeInteger(at) && at >= 0 && at < this.frontier && !this.unfinished.has(at))
      .sort((a, b) => a - b)
      .map(at => ({ from: at, to: at + 1, ...defaultDeliveryState }))
    return { frontier: this.frontier, finished: [], assigned, totals: this.totals }
  }

  /** A summary from the stored state alone, without the partition leader. Locked and blocked records count as ready. */
  summary(endOffset: number, nowMs: number, logStartOffset = 0): QueueSummary {
    const frontier = Math.max(this.frontier, logStartOffset)
    let ready = Math.max(endOffset - frontier, 0)
    let delayed = 0
    let expired = this.totals.expired + frontier - this.frontier
    let oldestOffset: number | null = null
    for (const page of this.unfinished.pages) {
      const base = page.number * pageSize
      const from = Math.min(Math.max(base, logStartOffset), base + pageSize)
      const waiting = this.details.countWaiting(page.number, from, nowMs)
      let deleted = 0
      for (const run of this.#runs(base, from)) if (run.dead === null) deleted += run.to - run.from
      const readyHere = page.size - deleted - waiting.delayed - waiting.dead
      if (readyHere > 0) oldestOffset ??= this.#firstReady(from, nowMs)
      ready += readyHere
      delayed += waiting.delayed
      expired += deleted
    }
    const deadLettersPending = this.details.deadCount
    return {
      ready,
      locked: 0,
      delayed,
      blocked: 0,
      deadLettersPending,
      dead: this.totals.dead,
      expired,
      lag: ready + delayed + deadLettersPending,
      startOffset: Math.min(this.unfinished.next(logStartOffset), frontier),
      frontier,
      oldestOffset: oldestOffset ?? (frontier < endOffset ? frontier : null),
    }
  }

  #firstReady(from: number, nowMs: number): number | null {
    for (const run of this.#runs(from, none)) if (run.dead === null && run.dueMs <= nowMs) return run.from
    return null
  }

  *#runs(from: number, to: number): Generator<Range & DeliveryState> {
    for (const range of this.unfinished.ranges(from, to)) yield* this.details.runs(range.from, range.to)
  }
}

/**
 * Merges two versions of a queue's counters. `dead` takes the later value instead of the maximum, because retrying a
 * dead letter lowers it.
 */
export function latest(earlier: QueueTotals, later: QueueTotals): QueueTotals {
  return { dead: later.dead, expired: Math.max(earlier.expired, later.expired) }
}

export function countOf(ranges: readonly Range[]): number {
  return ranges.reduce((sum, range) => sum + range.to - range.from, 0)
}

/** The parts of `range` that are outside all of `covers`, which must be in ascending order. */
export function uncovered(range: Range, covers: readonly Range[]): Range[] {
  const parts: Range[] = []
  let from = range.from
  for (const cover of covers) {
    if (cover.from >= range.to) break
    if (cover.from > from) parts.push({ from, to: cover.from })
    from = Math.max(from, cover.to)
  }
  if (from < range.to) parts.push({ from, to: range.to })
  return parts
}
