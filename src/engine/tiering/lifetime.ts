/**
 * How long the archive works. A store may take a minute to answer, and nobody who stops a node waits for that: what is awaited here is
 * given up at the end, with `CLOSED`. Whoever touches the disk does so outside, and is waited for.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'

export class Lifetime {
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

  /** For health: a sentence for each recurring task whose last run failed unexpectedly. */
  get failures(): readonly string[] {
    return [...this.#failures.values()]
  }

  /** Notes how a run of a recurring task ends. A `TidelogError` is an operating error, such as the store's, and health has other words for those. */
  watch(name: string, run: Promise<void>): Promise<void> {
    run.then(
      () => this.#failures.delete(name),
      error => error instanceof TidelogError || this.#failures.set(name, `the task "${name}" fails: ${String(error)}`),
    )
    return run
  }

  /** What `task` comes to, or `CLOSED` as soon as the end is there. */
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

  /** For long work in steps: throws `CLOSED` after the end. */
  check(): void {
    if (this.#isOver) throw closed()
  }

  end(): void {
    this.#isOver = true
    for (const reject of this.#waiting) reject(closed())
    this.#waiting.clear()
  }
}

export function isClosed(error: unknown): boolean {
  return error instanceof TidelogError && error.code === 'CLOSED'
}

function closed(): TidelogError {
  return new TidelogError('CLOSED', 'tiered storage is closed')
}
