/** When an assignment commits: a second after a position has moved, or soon after it has caught up. One at a time. */
import type { Clock } from '../../../io/clock.ts'
import { Alarm } from '../core/waits.ts'

interface Committing {
  /** Makes one attempt, and never rejects. */
  commit(): Promise<void>
  hasUncommitted(): boolean
  isCaughtUp(): boolean
}

const intervalMs = 1000
/** Records that follow each other more closely are a steady load, which would cause a commit for each. */
const quietMs = 70
const never = Number.POSITIVE_INFINITY

export class CommitSchedule {
  /** The commit in flight. */
  running: Promise<void> | null = null
  readonly #clock: Clock
  readonly #owner: Committing
  readonly #alarm: Alarm
  #dueMs = never
  #quietAtMs = never
  #isSuspended = false

  constructor(clock: Clock, owner: Committing) {
    this.#clock = clock
    this.#owner = owner
    this.#alarm = new Alarm(clock, () => void this.#commitIfDue())
  }

  /** A position may have moved. */
  noteProgress(): void {
    if (this.#dueMs !== never) return
    this.#dueMs = this.#clock.monotonicMs() + intervalMs
    this.#setAlarm()
  }

  /** A partition has handled all that was fetched. */
  noteIdle(): void {
    this.#quietAtMs = this.#clock.monotonicMs() + quietMs
    this.#setAlarm()
  }

  suspend(): void {
    this.#isSuspended = true
    this.#alarm.clear()
  }

  resume(): void {
    this.#isSuspended = false
    this.#beginInterval()
  }

  #beginInterval(): void {
    this.#dueMs = never
    if (this.#owner.hasUncommitted()) this.noteProgress()
  }

  #setAlarm(): void {
    if (this.#isSuspended || this.running !== null || this.#dueMs === never) return
    this.#alarm.setBy(Math.min(this.#dueMs, this.#quietAtMs))
  }

  async #commitIfDue(): Promise<void> {
    const nowMs = this.#clock.monotonicMs()
    const isQuiet = nowMs >= this.#quietAtMs
    if (isQuiet) this.#quietAtMs = never
    if (nowMs < this.#dueMs && !(isQuiet && this.#owner.isCaughtUp())) return this.#setAlarm()
    this.running = this.#owner.commit()
    await this.running
    this.running = null
    this.#beginInterval()
  }
}
