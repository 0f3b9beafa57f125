/**
 * Detects a disk that neither completes nor fails its operations. It only observes the node's own operations, so an idle
 * node runs no timer and does not wake its disk. No operation is aborted or repeated.
 */

import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'

const checkMs = 1000
/**
 * The disk counts as hung after this many checks without progress. Checks are counted instead of time, so that a pause
 * of the whole process does not count against the disk.
 */
const silentChecksMax = 10

export class HangDetector {
  readonly #lifetime: ServiceLifetime
  readonly #onChange: (isHung: boolean) => void
  /** Oldest first. */
  readonly #inFlight = new Set<object>()
  /** The oldest operation at the last check. Undefined if the disk has made progress since. */
  #suspect: object | undefined
  #silentChecks = 0

  constructor(clock: Clock, onChange: (isHung: boolean) => void) {
    this.#lifetime = new ServiceLifetime(clock)
    this.#onChange = onChange
  }

  get isHung(): boolean {
    return this.#silentChecks >= silentChecksMax
  }

  /** Tracks an operation. Returns the same promise, so that the detector does not delay the caller. */
  watch<T>(operation: Promise<T>, isSync = false): Promise<T> {
    this.begin(operation)
    const end = () => this.end(operation, isSync)
    operation.then(end, end)
    return operation
  }

  begin(operation: object): void {
    this.#inFlight.add(operation)
    this.#checkLater()
  }

  /**
   * Records that an operation has ended. Only a sync or the suspect operation counts as progress, because the page
   * cache may have served the others.
   */
  end(operation: object, isSync: boolean): void {
    this.#inFlight.delete(operation)
    if (!isSync && operation !== this.#suspect) return
    const wasHung = this.isHung
    this.#suspect = undefined
    this.#silentChecks = 0
    if (wasHung) this.#onChange(false)
  }

  stop(): void {
    this.#lifetime.end()
  }

  #checkLater(): void {
    this.#lifetime.schedule(checkMs, () => this.#check())
  }

  #check(): void {
    const [oldest] = this.#inFlight
    if (oldest === undefined) return
    this.#suspect = oldest
    if (++this.#silentChecks === silentChecksMax) this.#onChange(true)
    this.#checkLater()
  }
}
