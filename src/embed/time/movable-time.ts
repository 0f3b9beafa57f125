/** The wall time of a broker in memory. All brokers of a cluster share one. `embed/clock.ts` moves it. */
import type { CalendarFollower } from '../../io/calendar.ts'
import type { Clock } from '../../io/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { Arrivals } from './arrivals.ts'

/** The cron library finds no tick from this year on. */
export const timeMsMax = Date.UTC(3000, 0)

export interface SavedTime {
  /** Null for the machine's time. */
  readonly nowMs: number | null
  readonly arrivals: Arrivals
}

export class MovableTime {
  /** How often the time was restored. */
  restores = 0
  readonly #start: SavedTime
  #arrivals = new Arrivals()
  /** The distance from the machine's time. Null until the time is moved. */
  #aheadMs: number | null = null
  #stoppedAtMs: number | null = null

  constructor(startMs: number | null) {
    this.#start = { nowMs: startMs, arrivals: new Arrivals() }
    this.restore()
  }

  readonly nowMs = (): number => this.#stoppedAtMs ?? nodeClock.nowMs() + (this.#aheadMs ?? 0)

  /** The clock of one broker, which has the timers of `machine`. */
  clockOf(machine: Clock, followers: Set<CalendarFollower>): Clock {
    return {
      ...machine,
      nowMs: this.nowMs,
      calendar: {
        isMoved: () => this.#isMoved,
        machineMs: nodeClock.nowMs,
        follow: follower => {
          followers.add(follower)
          return () => void followers.delete(follower)
        },
        noteArrival: (partition, offset) => this.#arrivals.note(partition, offset, this.nowMs()),
        arrivalMs: (partition, offset) => (this.#isMoved ? this.#arrivals.of(partition, offset) : null),
      },
    }
  }

  /** The time stands at `atMs` until `run`. */
  stopAt(atMs: number): void {
    this.#stoppedAtMs = atMs
  }

  run(): void {
    if (this.#stoppedAtMs !== null) this.#runFrom(this.#stoppedAtMs)
  }

  save(): SavedTime {
    return { nowMs: this.#isMoved ? this.nowMs() : null, arrivals: this.#arrivals.copy() }
  }

  /** This may set the time back, so no engine may be open. */
  restore({ nowMs, arrivals } = this.#start): void {
    this.restores++
    this.#arrivals = arrivals.copy()
    this.#runFrom(nowMs)
  }

  #runFrom(nowMs: number | null): void {
    this.#aheadMs = nowMs === null ? null : nowMs - nodeClock.nowMs()
    this.#stoppedAtMs = null
  }

  get #isMoved(): boolean {
    return (this.#stoppedAtMs ?? this.#aheadMs) !== null
  }
}
