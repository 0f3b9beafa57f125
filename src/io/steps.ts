/**
 * Splits work that grows with the size of the metadata into steps, so that the event loop serves clients, heartbeats
 * and leases in between. This is the form of `turns.ts` for code that has no clock, or that also runs synchronously.
 */
import type { Clock } from './clock.ts'
import { nextTurn, turnItemsMax } from './turns.ts'

/** A generator that yields wherever the event loop may run other work. */
export type Steps<T> = Generator<void, T, void>

/** Runs the steps, and yields to the event loop between them. Work with only one step completes synchronously. */
export async function runSteps<T>(clock: Clock, steps: Steps<T>): Promise<T> {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
    await nextTurn(clock)
  }
}

/** Counts processed items, such as segments and partitions, to decide when a step ends. */
export class WorkSliceCounter {
  #items = 0

  /** Adds `items` to the current step. Returns true if that fills the step, and then starts the next one. */
  isFullWith(items: number): boolean {
    this.#items += items
    if (this.#items < turnItemsMax) return false
    this.#items = 0
    return true
  }
}
