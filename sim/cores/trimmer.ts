/** A client that moves the log start of a partition now and then, as retention or DeleteRecords do. */
import type { Prng } from '../../src/base/prng.ts'
import type { Workload } from './workload.ts'

export class Trimmer {
  readonly #workload: Workload
  readonly #prng: Prng
  readonly #pauseMs: number
  readonly #trim = () => this.#once()

  constructor(workload: Workload, prng: Prng, pauseMs: number) {
    this.#workload = workload
    this.#prng = prng
    this.#pauseMs = pauseMs
    this.#sleep()
  }

  #once(): void {
    const { gateway } = this.#workload
    if (this.#workload.isStopping) return
    const partition = this.#prng.between(0, gateway.partitions)
    const seen = this.#workload.seenOf(partition)
    // Usually deletes up to half of the records seen, and occasionally all of them.
    const share = this.#prng.chance(0.1) ? 1 : this.#prng.float() * 0.5
    const offset = seen.logStart + Math.floor((seen.highWatermark - seen.logStart) * share)
    if (offset > seen.logStart) trim(this.#workload, partition, offset)
    this.#sleep()
  }

  #sleep(): void {
    this.#workload.gateway.after(this.#pauseMs * 2 * this.#prng.float(), this.#trim)
  }
}

/** Sends one request to advance the log start offset. The history records whether it succeeded. */
export function trim(workload: Workload, partition: number, offset: number, onDone: () => void = () => {}): void {
  const { gateway, history } = workload
  workload.count('trims')
  history.note({ type: 'trim', atMs: gateway.nowMs, partition, offset })
  workload.seenOf(partition).logStart = offset
  gateway.advanceStart(partition, offset, isDone => {
    if (!isDone) return
    history.note({ type: 'trimmed', atMs: gateway.nowMs, partition, offset })
    onDone()
  })
}
