/**
 * The handlers that still run although their outcome no longer counts, as after a rebalance. Each keeps its slot and
 * its key until it returns, or its late write could overwrite those of later records. They outlast assignments.
 */
import type { Timer } from '../../../io/clock.ts'
import { KafkaError } from '../api/errors.ts'
import { placeText, type Reporter } from '../core/failures.ts'
import { isThenable } from '../core/waits.ts'
import type { RunningAttempt } from './attempt.ts'
import type { PartitionWork, Task } from './partition-work.ts'

interface LateHandlersDeps {
  readonly reporter: Reporter
  readonly order: 'partition' | 'key'
  /** A handler is given up this long after its start. */
  readonly limitMs: number
  /** Nothing waits for a handler once this has aborted, so none is reported. */
  readonly stopping: AbortSignal
}

/** A handler that heeds its signal returns before the first report. */
const reportMs = { first: 1000, next: 30_000 }

export class LateHandlers {
  /** Called when one has returned, or is given up. */
  onRelease: (() => void) | null = null
  readonly #deps: LateHandlersDeps
  readonly #timers = new Map<RunningAttempt, Timer>()
  #isClosed = false

  constructor(deps: LateHandlersDeps) {
    this.#deps = deps
  }

  get size(): number {
    return this.#timers.size
  }

  /** Does nothing if the attempt has not reached its handler. */
  add(attempt: RunningAttempt): void {
    if (this.#isClosed || !attempt.isDecoded || !isThenable(attempt.result)) return
    const release = () => this.#release(attempt)
    this.#watch(attempt, reportMs.first)
    Promise.resolve(attempt.result).then(release, release)
  }

  /** Whether the task is ordered behind one of them. */
  holds({ cursor: { topic, partition } }: PartitionWork, { key }: Task): boolean {
    if (this.size === 0 || (this.#deps.order === 'key' && key === null)) return false
    return this.#timers
      .keys()
      .some(
        ({ work: { cursor }, task }) => task.key === key && cursor.partition === partition && cursor.topic === topic,
      )
  }

  close(): void {
    this.#isClosed = true
    for (const timer of this.#timers.values()) timer.cancel()
    this.#timers.clear()
  }

  #watch(attempt: RunningAttempt, waitMs: number): void {
    const { reporter, limitMs, stopping } = this.#deps
    const { clock } = reporter.host
    const leftMs = attempt.startedMs + limitMs - clock.monotonicMs()
    const report = () => {
      const { place } = attempt
      const problem = `The handler for ${placeText(place)} still runs, although its signal has aborted.`
      const advice =
        'It keeps its slot, and the records behind it wait. Pass the signal to its calls, or set timeoutMs.'
      this.#watch(attempt, reportMs.next)
      if (!stopping.aborted) reporter.report(new KafkaError('TIMED_OUT', `${problem} ${advice}`, place), place)
    }
    const timer =
      leftMs > waitMs ? clock.setTimer(waitMs, report) : clock.setTimer(leftMs, () => this.#release(attempt))
    this.#timers.set(attempt, timer)
  }

  #release(attempt: RunningAttempt): void {
    this.#timers.get(attempt)?.cancel()
    if (this.#timers.delete(attempt)) this.onRelease?.()
  }
}
