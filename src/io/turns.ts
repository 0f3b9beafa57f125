/**
 * Lets work whose size comes from a client or the metadata yield to the event loop:
 *
 *     const turns = new Turns(clock)
 *     for (const item of items) {
 *       if (turns.isOver()) await turns.next()
 *       serve(item)
 *     }
 *
 * All long jobs of one clock share one short turn, and the event loop serves other requests after each turn, however
 * many jobs wait. Any state may change while a job waits.
 */
import type { Clock } from './clock.ts'

/** A job of at most this many items never waits. An item is a few microseconds of work, such as one partition. */
export const freeItemsMax = 200
/** Ends a turn in a simulation, where computing takes no time. */
export const turnItemsMax = 2_000
/** Ends a turn whose items are slower than expected. */
const turnMsMax = 5
/** The cost of resuming a job, which bounds the number of jobs in one turn. */
const resumeItems = 20

/** Counts the work of one job. */
export class Turns {
  readonly #clock: Clock
  #items = 0
  #queue: TurnQueue | null = null

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Counts `items` of work. Returns true if the job must await `next` before it continues. */
  isOver(items = 1): boolean {
    this.#items += items
    if (this.#items <= freeItemsMax) return false
    this.#queue ??= queueOf(this.#clock)
    return this.#queue.isOverWith(items)
  }

  next(): Promise<void> {
    return nextTurn(this.#clock)
  }
}

/** Always yields to the event loop, and resolves after the jobs that already wait have had their turn. */
export function nextTurn(clock: Clock): Promise<void> {
  return queueOf(clock).wait()
}

/** Like `items.map(convert)`, in turns. `itemsOf` gives the cost of an element that is more than one item of work. */
export async function mapInTurns<T, R>(
  clock: Clock,
  items: Iterable<T>,
  convert: (item: T) => R,
  itemsOf: (item: T) => number = () => 1,
): Promise<R[]> {
  const turns = new Turns(clock)
  const results: R[] = []
  for (const item of items) {
    if (turns.isOver(itemsOf(item))) await turns.next()
    results.push(convert(item))
  }
  return results
}

const queues = new WeakMap<Clock, TurnQueue>()

function queueOf(clock: Clock): TurnQueue {
  let queue = queues.get(clock)
  if (queue === undefined) {
    queue = new TurnQueue(clock)
    queues.set(clock, queue)
  }
  return queue
}

class TurnQueue {
  readonly #clock: Clock
  /** One entry for each waiting job, in order of arrival. */
  readonly #waiting: (() => void)[] = []
  /** Null between turns. */
  #turn: { items: number; readonly endMs: number } | null = null
  #isScheduled = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  isOverWith(items: number): boolean {
    const nowMs = this.#clock.monotonicMs()
    this.#turn ??= { items: 0, endMs: nowMs + turnMsMax }
    this.#turn.items += items
    this.#schedule()
    return this.#turn.items > turnItemsMax || nowMs >= this.#turn.endMs
  }

  wait(): Promise<void> {
    this.#schedule()
    return new Promise(resolve => this.#waiting.push(resolve))
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#clock.setTimer(0, () => void this.#beginTurn())
  }

  async #beginTurn(): Promise<void> {
    this.#turn = null
    // A job that waits again during this turn belongs to the next one.
    for (let left = this.#waiting.length; left > 0 && !this.isOverWith(resumeItems); left--) {
      this.#waiting.shift()?.()
      // The job runs now, so its work is counted before the next one resumes.
      await undefined
    }
    // The timer starts after the work, which leaves other requests several iterations of the event loop.
    this.#isScheduled = false
    if (this.#turn !== null || this.#waiting.length > 0) this.#schedule()
  }
}
