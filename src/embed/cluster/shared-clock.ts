/**
 * The clock of all brokers of an embedded cluster. Its monotonic time stands still while their process does, or every
 * lease would expire in a stall that no broker has caused. That is safe only because the grantor of a lease and its
 * holders share this clock. Never compare its monotonic times with those of another clock.
 */
import type { Clock, Timer } from '../../io/clock.ts'

const pulseMs = 10
/**
 * The most that the time between two pulses counts, and so one iteration of the event loop. The renewal of a lease takes
 * several iterations, and on a busy machine each of them may be slow.
 */
const stepMsMax = 15

export class SharedClock implements Clock {
  readonly #machine: Clock
  /** The time of the last pulse, on the machine's clock and on this one. */
  #pulsed: { readonly machineMs: number; readonly ownMs: number }
  #pulse: Timer

  constructor(machine: Clock) {
    this.#machine = machine
    const machineMs = machine.monotonicMs()
    this.#pulsed = { machineMs, ownMs: machineMs }
    this.#pulse = this.#nextPulse()
  }

  nowMs(): number {
    return this.#machine.nowMs()
  }

  monotonicMs(): number {
    return this.#ownMsAt(this.#machine.monotonicMs())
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

  #ownMsAt(machineMs: number): number {
    return this.#pulsed.ownMs + Math.min(machineMs - this.#pulsed.machineMs, stepMsMax)
  }

  #nextPulse(): Timer {
    return this.#machine.setTimer(pulseMs, () => {
      const machineMs = this.#machine.monotonicMs()
      this.#pulsed = { machineMs, ownMs: this.#ownMsAt(machineMs) }
      this.#pulse = this.#nextPulse()
    })
  }
}
