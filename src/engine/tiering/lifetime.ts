/**
 * Ties background work, such as tiered storage, to the running time of its service. An object store may take a minute
 * to respond, and a shutdown must not wait for that. So anything awaited through this class rejects with `CLOSED` once
 * `end` is called. Disk operations are awaited directly instead, and a shutdown waits for them.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'

export class ServiceLifetime {
  readonly #clock: Clock
  readonly #waiting = new Set<(error: TidelogError) => void>()
  readonly #failures = new Map<string, string>()
  #isOver = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isOver(): boolean {
    return this.#isOver
  }

  /** For the health report: an error message for each recurring task whose last run failed unexpectedly. */
  get failures(): readonly string[] {
    return [...this.#failures.values()]
  }

  /**
   * Records the outcome of one run of a recurring task. A `TidelogError` is an operational error, such as a store
   * failure, which health reports separately.
   */
  watch(name: string, run: Promise<void>): Promise<void> {
    run.then(
      () => this.#failures.delete(name),
      error => error instanceof TidelogError || this.#failures.set(name, `the task "${name}" fails: ${String(error)}`),
    )
    return run
  }

  /** Returns the result of `task`, or rejects with `CLOSED` as soon as `end` is called. */
  within<T>(task: () => Promise<T>): Promise<T> {
    if (this.#isOver) return Promise.reject(closed())
    return new Promise((resolve, reject) => {
      this.#waiting.add(reject)
      const end = () => this.#waiting.delete(reject)
      task().then(
        value => {
          end()
          resolve(value)
        },
        error => {
          end()
          reject(error)
        },
      )
    })
  }

  sleep(delayMs: number): Promise<void> {
    if (this.#isOver) return Promise.reject(closed())
    return new Promise((resolve, reject) => {
      const end = (error: TidelogError) => {
        timer.cancel()
        reject(error)
      }
      const timer = this.#clock.setTimer(delayMs, () => {
        this.#waiting.delete(end)
        resolve()
      })
      this.#waiting.add(end)
    })
  }

  /** Throws `CLOSED` once `end` has been called. For long work that runs in steps. */
  check(): void {
    if (this.#isOver) throw closed()
  }

  end(): void {
    this.#isOver = true
    for (const reject of this.#waiting) reject(closed())
    this.#waiting.clear()
  }
}

function closed(): TidelogError {
  return new TidelogError('CLOSED', 'tiered storage is closed')
}
