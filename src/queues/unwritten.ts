/**
 * Tracks the queue state that the partition leader has not yet written to the coordinator, and builds the changes that
 * write it.
 *
 * A *version* covers all updates up to the moment when its first change is built. It is written as one or more changes
 * of bounded size, in offset order. Each change reads the current state, so an offset that was updated many times is
 * written once. A change never moves the frontier past an offset without including that offset's details.
 */
import { invariant } from '../base/invariant.ts'
import { isPlain } from './details.ts'
import { OffsetSet, pageSize } from './offset-set.ts'
import type { QueueState } from './state.ts'
import type { Assignment, Change, Range } from './types.ts'

/** Bounds of one change: its size, and the work to make and apply it. */
const rangesMax = 4096
const rowsMax = 32_768

export class UnwrittenChanges {
  readonly #state: QueueState
  /**
   * Offsets that changed since the last version began. Offsets at or above `#frontier` need no entry, because the next
   * version covers them when it advances the frontier.
   */
  #changed = new OffsetSet()
  #isChanged = false
  /** The frontier of the last version that began. */
  #frontier: number
  #begunVersion = 0
  #durableVersion = 0
  /** What remains of the version that is being written: these offsets, then all from `#sentFrontier` to `#frontier`. */
  #remaining = new OffsetSet()
  #sentFrontier: number
  #unconfirmed: Change | null = null
  #isInFlight = false

  constructor(state: QueueState) {
    this.#state = state
    this.#frontier = state.frontier
    this.#sentFrontier = state.frontier
  }

  /** The version that includes everything so far. */
  get version(): number {
    return this.#begunVersion + (this.#isChanged ? 1 : 0)
  }

  get durableVersion(): number {
    return this.#durableVersion
  }

  get hasChange(): boolean {
    return !this.#isInFlight && this.version > this.#durableVersion
  }

  get memoryBytes(): number {
    return this.#changed.memoryBytes + this.#remaining.memoryBytes
  }

  note(from: number, to: number): void {
    this.#isChanged = true
    this.#changed.add(from, Math.min(to, this.#frontier))
  }

  next(): Change | null {
    if (!this.hasChange) return null
    this.#isInFlight = true
    // A failed write may still have been applied. Resending the same change is correct either way.
    this.#unconfirmed ??= this.#make()
    return this.#unconfirmed
  }

  /** Returns the change that is now durable. */
  written(): Change {
    const change = this.#unconfirmed
    invariant(this.#isInFlight && change !== null, 'only a change in flight is written')
    this.#isInFlight = false
    this.#unconfirmed = null
    if (this.#remaining.size === 0 && this.#sentFrontier === this.#frontier) this.#durableVersion = this.#begunVersion
    return change
  }

  failed(): void {
    this.#isInFlight = false
  }

  #make(): Change {
    if (this.#begunVersion === this.#durableVersion) this.#beginVersion()
    const deps: Deps = { finished: [], assigned: [], rows: 0 }
    let reached = 0
    for (const { from, to } of this.#remaining.ranges(0, this.#sentFrontier)) {
      reached = this.#describe(deps, from, to, true)
      if (reached < to) break
    }
    this.#remaining.delete(0, reached)
    if (this.#remaining.size === 0) this.#sentFrontier = this.#describe(deps, this.#sentFrontier, this.#frontier, false)
    const { finished, assigned } = deps
    return { frontier: this.#sentFrontier, finished, assigned, totals: this.#state.totals }
  }

  #beginVersion(): void {
    const empty = this.#remaining
    this.#remaining = this.#changed
    this.#changed = empty
    this.#isChanged = false
    this.#frontier = this.#state.frontier
    this.#begunVersion++
  }

  /**
   * Adds the state of a range to a change, until the change reaches its size limits. Returns the offset that it
   * reached.
   */
  #describe(deps: Deps, from: number, to: number, withPlain: boolean): number {
    const { unfinished, details } = this.#state
    let at = from
    while (at < to && deps.finished.length + deps.assigned.length < rangesMax && deps.rows < rowsMax) {
      const next = Math.min(unfinished.next(at), to)
      if (next > at) {
        deps.finished.push({ from: at, to: next })
        at = next
        continue
      }
      const run = details.runAt(at, unfinished.nextAbsent(at, Math.min(to, at + pageSize)))
      if (withPlain || !isPlain(run)) {
        deps.assigned.push(run)
        deps.rows += run.to - run.from
      }
      at = run.to
    }
    return at
  }
}

interface Deps {
  readonly finished: Range[]
  readonly assigned: Assignment[]
  rows: number
}
