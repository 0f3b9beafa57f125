/**
 * Tracks the queue state that the partition leader has not yet written to the group coordinator, and builds the
 * `QueueStateChange`s to write.
 *
 * Updates are grouped into numbered *versions*. A version covers all updates made before its write begins, and is
 * written as one or more changes of bounded size, in offset order. Each change reads the current state, so an offset
 * that was updated many times is written once. A change never moves the frontier (the first unread offset) past an
 * offset without including that offset's delivery state.
 */
import { invariant } from '../base/invariant.ts'
import { isDefaultState } from './details.ts'
import { OffsetSet, pageSize } from './offset-set.ts'
import type { QueueState } from './state.ts'
import type { DeliveryStateRange, QueueStateChange, Range } from './types.ts'

/**
 * The most offset ranges, and offsets with delivery state, in one change. This bounds its size and the work to build
 * and apply it.
 */
const rangesMax = 4096
const rowsMax = 32_768

export class UnwrittenQueueChanges {
  readonly #state: QueueState
  /**
   * Offsets that changed since the latest version's write began. Offsets at or above `#frontier` need no entry, because
   * the next version covers them when it advances the frontier.
   */
  #changed = new OffsetSet()
  #isChanged = false
  /** The queue's first unread offset at the time when the latest version's write began. */
  #frontier: number
  #begunVersion = 0
  #durableVersion = 0
  /**
   * The changed offsets still to be written for the current version. The offsets from `#sentFrontier` to `#frontier`
   * follow them.
   */
  #remaining = new OffsetSet()
  #sentFrontier: number
  #unconfirmed: QueueStateChange | null = null
  #isInFlight = false

  constructor(state: QueueState) {
    this.#state = state
    this.#frontier = state.frontier
    this.#sentFrontier = state.frontier
  }

  /** The state version that includes all updates so far. */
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

  next(): QueueStateChange | null {
    if (!this.hasChange) return null
    this.#isInFlight = true
    // A failed write may still have been applied. Resending the same change is correct either way.
    this.#unconfirmed ??= this.#buildChange()
    return this.#unconfirmed
  }

  /** Marks the change in flight as durable, and returns it. */
  written(): QueueStateChange {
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

  #buildChange(): QueueStateChange {
    if (this.#begunVersion === this.#durableVersion) this.#beginVersion()
    const draft: ChangeDraft = { finished: [], assigned: [], rows: 0 }
    let reached = 0
    for (const { from, to } of this.#remaining.ranges(0, this.#sentFrontier)) {
      reached = this.#addRange(draft, from, to, true)
      if (reached < to) break
    }
    this.#remaining.delete(0, reached)
    if (this.#remaining.size === 0)
      this.#sentFrontier = this.#addRange(draft, this.#sentFrontier, this.#frontier, false)
    const { finished, assigned } = draft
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
   * Adds the state of an offset range to the change being built, up to the change's size limits. Returns the first
   * offset not added.
   */
  #addRange(draft: ChangeDraft, from: number, to: number, includesDefaults: boolean): number {
    const { unfinished, details } = this.#state
    let at = from
    while (at < to && draft.finished.length + draft.assigned.length < rangesMax && draft.rows < rowsMax) {
      const next = Math.min(unfinished.next(at), to)
      if (next > at) {
        draft.finished.push({ from: at, to: next })
        at = next
        continue
      }
      const run = details.runAt(at, unfinished.nextAbsent(at, Math.min(to, at + pageSize)))
      if (includesDefaults || !isDefaultState(run)) {
        draft.assigned.push(run)
        draft.rows += run.to - run.from
      }
      at = run.to
    }
    return at
  }
}

interface ChangeDraft {
  readonly finished: Range[]
  readonly assigned: DeliveryStateRange[]
  rows: number
}
