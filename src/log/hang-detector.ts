/**
 * Detects a disk that neither completes nor fails its operations. It only observes the node's own operations, so an idle
 * node runs no timer and does not wake its disk. No operation is aborted or repeated.
 */
import type { Clock, Timer } from '../io/clock.ts'

const checkMs = 1000
/** Checks are counted instead of time, so that a pause of the whole process does not count against the disk. */
const silentChecksMax = 10

export class HangDetector {
  readonly #clock: Clock
  readonly #onChange: (isHung: boolean) => void
  /** Oldest first. */
  readonly #inFlight = new Set<object>()
  /** The oldest operation at the last check. Undefined if the disk has made progress since. */
  #suspect: object | undefined
  #silentChecks = 0
  #timer: Timer | null = null
  #isStopped = false

  constructor(clock: Clock, onChange: (isHung: boolean) => void) {
    this.#clock = clock
    this.#onChange = onChange
  }

  get isHung(): boolean {
    return this.#silentChecks >= silentChecksMax
  }

  /** Returns the same promise, so the caller continues as early as without the detector. */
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

  /** Any sync shows that the disk is only slow. Other operations may have been served by the page cache. */
  end(operation: object, isSync: boolean): void {
    this.#inFlight.delete(operation)
    if (!isSync && operation !== this.#suspect) return
    const wasHung = this.isHung
    this.#suspect = undefined
    this.#silentChecks = 0
    if (wasHung) this.#onChange(false)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #checkLater(): void {
    if (!this.#isStopped) this.#timer ??= this.#clock.setTimer(checkMs, () => this.#check())
  }

  #check(): void {
    this.#timer = null
    const [oldest] = this.#inFlight
    if (oldest === undefined) return
    this.#suspect = oldest
    if (++this.#silentChecks === silentChecksMax) this.#onChange(true)
    this.#checkLater()
  }
}
