/**
 * The clock of all brokers of an embedded cluster. Its monotonic time stands still while their process does, or every
 * lease would expire in a stall that no broker has caused. That is safe only because the grantor of a lease and its
 * holders share this clock. Never compare its monotonic times with those of another clock.
 */
import type { Clock, Timer } from '../../io/clock.ts'

/** The clock reads itself this often, so that an idle process is not taken for a stalled one. */
const pulseMs = 10
/** The most that the time between two readings counts. A lease lasts eight times as long. */
const stepMsMax = 25

export class SharedClock implements Clock {
  readonly #machine: Clock
  #readMs: number
  #stalledMs = 0
  #pulse: Timer

  constructor(machine: Clock) {
    this.#machine = machine
    this.#readMs = machine.monotonicMs()
    this.#pulse = this.#nextPulse()
  }

  nowMs(): number {
    return this.#machine.nowMs()
  }

  monotonicMs(): number {
    const machineMs = this.#machine.monotonicMs()
    this.#stalledMs += Math.max(machineMs - this.#readMs - stepMsMax, 0)
    this.#readMs = machineMs
    return machineMs - this.#stalledMs
  }

  /** A stall postpones the timer, so that it ends no timeout. */
  setTimer(delayMs: number, task: () => void): Timer {
    const dueMs = this.monotonicMs() + delayMs
    const fire = () => {
      const leftMs = dueMs - this.monotonicMs()
      // The machine's timers, too, may fire up to a millisecond early.
      if (leftMs > 1) timer = this.#machine.setTimer(leftMs, fire)
      else task()
    }
    let timer = this.#machine.setTimer(delayMs, fire)
    return { cancel: () => timer.cancel() }
  }

  close(): void {
    this.#pulse.cancel()
  }

  #nextPulse(): Timer {
    return this.#machine.setTimer(pulseMs, () => {
      this.monotonicMs()
      this.#pulse = this.#nextPulse()
    })
  }
}
