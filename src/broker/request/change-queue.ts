/**
 * Paces the admin requests that change many topics or configs. Each item is a metadata command of its own. If a node
 * proposed thousands at once, it would apply them in one stall, and failovers would wait behind them.
 *
 * Connections take turns, item by item. The items of one connection start in the order of its requests.
 */

import { isUndecided } from '../../base/faults.ts'
import type { Clock } from '../../io/clock.ts'
import { Turns } from '../../io/turns.ts'
import { within } from '../../io/waits.ts'

/** The limit on concurrent changes. The metadata remembers 1,024 outcomes; beyond that, commands are proposed again. */
const changesInFlightMax = 64
/** A change of this many partitions counts as one more change. */
const partitionsPerChange = 8
/** The cost of validating and proposing one change, in the items of `Turns`. */
const itemsPerChange = 2

/** Whether a request has more items than can be in flight at once. */
export const isMany = (items: readonly unknown[]) => items.length > changesInFlightMax

export interface Changes<T, R> {
  readonly items: readonly T[]
  /** The time limit for starting an item. An item that has started runs to completion. */
  readonly waitMs: number
  /** Set if the client does not wait for the result. Items then start even after `waitMs`, until one times out. */
  readonly outlastsWait?: boolean
  partitionsOf(item: T): number
  /** Validates and makes one change. A result that needs no command is returned synchronously. */
  change(item: T): R | Promise<R>
  /** The result of an item whose outcome is not known in time. `cause` is the reason that a command failed with. */
  timedOut(item: T, cause: string | undefined): R
}

export class AdminChangeQueue {
  readonly #clock: Clock
  #inFlight = 0
  #isResuming = false
  /** At most one entry for each connection. */
  readonly #waiting: (() => void)[] = []
  /** For each connection, resolves when its latest request has started all its items. */
  readonly #started = new WeakMap<object, Promise<void>>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns one result for each item. Starts synchronously if the queue has capacity. */
  async run<T, R extends object>(connection: object, changes: Changes<T, R>): Promise<R[]> {
    const { items, waitMs } = changes
    const results: R[] = []
    const running: Promise<void>[] = []
    const failed = Promise.withResolvers<never>()
    const started = Promise.withResolvers<void>()
    const earlier = this.#started.get(connection)
    this.#started.set(connection, started.promise)
    let isOver = false
    let hasFailed = false
    let cause: string | undefined

    const finish = async (index: number, work: Promise<R>, weight: number) => {
      this.#inFlight += weight
      try {
        results[index] = await work
      } catch (error) {
        hasFailed = true
        if (isUndecided(error)) cause = error.message
        else failed.reject(error)
      }
      this.#inFlight -= weight
      void this.#resume()
    }
    const startAll = async () => {
      const turns = new Turns(this.#clock)
      try {
        if (earlier !== undefined) await earlier
        for (const [index, item] of items.entries()) {
          if (turns.isOver(itemsPerChange)) await turns.next()
          if (this.#isFull || this.#waiting.length > 0) await new Promise<void>(resolve => this.#waiting.push(resolve))
          if (isOver && (hasFailed || changes.outlastsWait !== true)) break
          const weight = 1 + Math.floor(Math.max(changes.partitionsOf(item), 0) / partitionsPerChange)
          const result = changes.change(item)
          if (result instanceof Promise) running.push(finish(index, result, weight))
          else results[index] = result
        }
      } finally {
        if (this.#started.get(connection) === started.promise) this.#started.delete(connection)
        started.resolve()
      }
      return Promise.all(running)
    }

    try {
      await within(this.#clock, waitMs, Promise.race([startAll(), failed.promise]))
    } finally {
      isOver = true
    }
    return items.map((item, index) => results[index] ?? changes.timedOut(item, cause))
  }

  get #isFull(): boolean {
    return this.#inFlight >= changesInFlightMax
  }

  async #resume(): Promise<void> {
    if (this.#isResuming) return
    this.#isResuming = true
    while (!this.#isFull && this.#waiting.length > 0) {
      this.#waiting.shift()?.()
      // Yield, so that the resumed request starts its item and is counted before the next request resumes.
      await undefined
    }
    this.#isResuming = false
  }
}
