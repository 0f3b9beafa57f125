/** Tracks whether a recurring event has happened recently. */
import { monotonicMs } from '../real-time.ts'

/** For this long after a synced write, another synced write is expected soon. */
export const nextWriteMs = 100

export class RecentActivity {
  readonly #goneMs: number
  #atMs = Number.NEGATIVE_INFINITY

  /** `areAny` becomes false `goneMs` after the last `note`. */
  constructor(goneMs: number) {
    this.#goneMs = goneMs
  }

  note(): void {
    this.#atMs = monotonicMs()
  }

  get areAny(): boolean {
    return monotonicMs() - this.#atMs < this.#goneMs
  }
}
