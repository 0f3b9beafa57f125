/**
 * Visits many entries of a shard, a few at a time. A visit unpacks its entry until its write has ended, so visiting all
 * at once would need the memory that packing saves, and fill the log's queue for clients.
 */

import type { Clock } from '../../io/clock.ts'
import { nextTurn } from '../../io/turns.ts'
import type { WriteCallback } from './state-log.ts'

const visitsAtOnce = 32

export interface PacedSweepsDeps {
  readonly clock: Clock
  readonly log: { write(records: readonly never[], done: WriteCallback): void }
  readonly isClosed: () => boolean
  readonly fail: (error: unknown) => void
}

export class PacedSweeps {
  readonly #deps: PacedSweepsDeps
  readonly #sweeps: { readonly names: readonly string[]; readonly visit: (name: string) => void }[] = []

  constructor(deps: PacedSweepsDeps) {
    this.#deps = deps
  }

  get isBusy(): boolean {
    return this.#sweeps.length > 0
  }

  /** Starts at once, unless another sweep runs. An entry may have changed or gone by the time of its visit. */
  add(names: readonly string[], visit: (name: string) => void): void {
    if (names.length > 0 && this.#sweeps.push({ names, visit }) === 1) this.#run().catch(this.#deps.fail)
  }

  async #run(): Promise<void> {
    const { clock, log, isClosed } = this.#deps
    let visits = 0
    for (let sweep = this.#sweeps[0]; sweep !== undefined; sweep = this.#sweeps[0]) {
      for (const name of sweep.names) {
        if (++visits % visitsAtOnce === 0) {
          // A write without records ends with the writes before it. Refused writes end without leaving the event loop.
          await new Promise(resolve => log.write([], resolve))
          await nextTurn(clock)
        }
        if (isClosed()) return
        sweep.visit(name)
      }
      this.#sweeps.shift()
    }
  }
}
