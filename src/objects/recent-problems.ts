/**
 * Remembers for a minute which objects or blocks were found missing or corrupt. After that they are checked again. If
 * there are very many, the oldest are dropped first.
 */
import type { Clock } from '../io/clock.ts'

const believedMs = 60_000
const keptMax = 1000

export class RecentStoreProblems<Finding> {
  readonly #clock: Clock
  readonly #found = new Map<string, { readonly finding: Finding; readonly foundMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get(name: string): Finding | undefined {
    const known = this.#found.get(name)
    return known !== undefined && this.#clock.monotonicMs() - known.foundMs < believedMs ? known.finding : undefined
  }

  note(name: string, finding: Finding): void {
    this.#found.delete(name)
    this.#found.set(name, { finding, foundMs: this.#clock.monotonicMs() })
    const [oldest] = this.#found.keys()
    if (this.#found.size > keptMax && oldest !== undefined) this.#found.delete(oldest)
  }
}
