/**
 * The simulated network between nodes. It delays, drops, duplicates and reorders messages. Paths can be cut in one or
 * both directions, temporarily or permanently. It never corrupts a message, because checksums in lower layers rule that
 * out.
 */
import type { Prng } from '../../src/base/prng.ts'
import type { Timeline } from './timeline.ts'

export interface NetworkSettings {
  readonly delayMinMs: number
  /** Mean of an exponentially distributed delay that is added to `delayMinMs`, so that messages get reordered. */
  readonly delayMeanMs: number
  readonly loss: number
  readonly doubling: number
  /** The probability that a message finds its path clogged. A clog lasts at most `clogMaxMs`. */
  readonly clog: number
  readonly clogMaxMs: number
}

/** A healthy network: no message is lost or reordered. */
export const calmNetwork: NetworkSettings = {
  delayMinMs: 0.4,
  delayMeanMs: 0,
  loss: 0,
  doubling: 0,
  clog: 0,
  clogMaxMs: 0,
}

interface Path {
  cuts: number
  clogEndMs: number
}

/**
 * Lets a scenario intercept a message. Returns true if the scenario keeps the message, to deliver it later or never.
 */
export type Interceptor = (from: number, to: number, message: unknown, deliver: () => void) => boolean

export class Network {
  settings: NetworkSettings
  readonly counts = { sent: 0, lost: 0, doubled: 0, cut: 0 }
  readonly interceptors: Interceptor[] = []
  readonly #timeline: Timeline
  readonly #prng: Prng
  readonly #paths = new Map<number, Path>()

  constructor(timeline: Timeline, prng: Prng, settings: NetworkSettings) {
    this.#timeline = timeline
    this.#prng = prng
    this.settings = settings
  }

  /** Sends a message. `deliver` is called later: once, more than once, or never. */
  send(from: number, to: number, message: unknown, deliver: () => void): void {
    this.counts.sent += 1
    for (const intercept of this.interceptors) if (intercept(from, to, message, deliver)) return
    this.#carry(from, to, deliver)
    if (this.settings.doubling > 0 && this.#prng.chance(this.settings.doubling)) {
      this.counts.doubled += 1
      this.#carry(from, to, deliver)
    }
  }

  /** Cuts one direction. Cuts add up: each needs its own heal. */
  cut(from: number, to: number): void {
    this.#path(from, to).cuts += 1
  }

  heal(from: number, to: number): void {
    const path = this.#path(from, to)
    path.cuts = Math.max(0, path.cuts - 1)
  }

  /** Removes all cuts, clogs and interceptors. */
  healAll(): void {
    this.interceptors.length = 0
    for (const path of this.#paths.values()) {
      path.cuts = 0
      path.clogEndMs = 0
    }
  }

  isCut(from: number, to: number): boolean {
    return this.#path(from, to).cuts > 0
  }

  #carry(from: number, to: number, deliver: () => void): void {
    const { delayMinMs, delayMeanMs, loss, clog, clogMaxMs } = this.settings
    const path = this.#path(from, to)
    if (path.cuts > 0) {
      this.counts.cut += 1
      return
    }
    if (loss > 0 && this.#prng.chance(loss)) {
      this.counts.lost += 1
      return
    }
    const nowMs = this.#timeline.nowMs
    if (clog > 0 && this.#prng.chance(clog)) path.clogEndMs = nowMs + this.#prng.float() * clogMaxMs
    const clogged = Math.max(0, path.clogEndMs - nowMs)
    const delayMs = delayMinMs - Math.log(1 - this.#prng.float()) * delayMeanMs + clogged
    // A message is lost if its path has been cut while it was in flight.
    this.#timeline.after(delayMs, null, () => {
      if (path.cuts > 0) this.counts.cut += 1
      else deliver()
    })
  }

  #path(from: number, to: number): Path {
    const key = from * 1024 + to
    let path = this.#paths.get(key)
    if (path === undefined) {
      path = { cuts: 0, clogEndMs: 0 }
      this.#paths.set(key, path)
    }
    return path
  }
}
