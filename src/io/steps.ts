/** Work that grows with the metadata is cut into steps, so that clients, heartbeats and leases are served in between. */
import { type Clock, sleep } from './clock.ts'

/** Yields where the event loop may take a turn. */
export type Steps<T> = Generator<void, T, void>

/** Work of a single step is done before this returns. */
export async function inTurns<T>(clock: Clock, steps: Steps<T>): Promise<T> {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
    await sleep(clock, 0)
  }
}

/** A few milliseconds of work. A count, and no time, so that a simulation takes the same steps on every machine. */
const itemsMax = 2_000

/** Counts items, such as segments and partitions. */
export class StepMeter {
  #items = 0

  /** Whether the step is full with these items; the next one then begins. */
  isFullWith(items: number): boolean {
    this.#items += items
    if (this.#items < itemsMax) return false
    this.#items = 0
    return true
  }
}
