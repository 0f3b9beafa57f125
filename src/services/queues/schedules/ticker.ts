/**
 * Adds the jobs of the ticks that are due, at the coordinator of schedules. A tick has three steps:
 *
 * 1. Store a claim: the partition that gets the job, and that partition's high watermark.
 * 2. Have the partition's leader append the job, unless its log has it after that offset (`tick-appender.ts`).
 * 3. Store the next tick.
 *
 * No job is sent before its claim is durable. So every coordinator that works on a tick, be it a successor or one that
 * was replaced without knowing it, names the same stretch of the same log, and step 2 can be repeated at any time.
 */

import type { TopicId } from '../../../base/ids.ts'
import { partitionOfKey } from '../../../base/murmur2.ts'
import type { Done, Refused } from '../../../engine/api/refusals.ts'
import { failure, failureIn } from '../../../engine/api/refusals.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import type { Pending } from '../../../io/calendar.ts'
import type { Clock } from '../../../io/clock.ts'
import { ServiceLifetime } from '../../../io/lifetime.ts'
import type { JobPosition } from '../model/api.ts'
import type { TickRequest, TickResponse } from './messages.ts'
import { type Claim, type Definition, type Progress, timingOf } from './records.ts'
import type { Schedule, StoredSchedules } from './stored-schedules.ts'
import { noTick, tickAfter } from './timing.ts'

export interface TickerDeps {
  readonly storage: Storage
  readonly clock: Clock
  /** Asks the partition's leader. Resolves with null if it does not respond. */
  appendTick(request: TickRequest): Promise<TickResponse | null>
  /** Whether the group has durably finished the job. */
  askIfOver(groupId: string, topicId: TopicId, job: JobPosition): Promise<Done<{ readonly isOver: boolean }>>
  report(what: string): void
  fail(error: unknown): void
}

type Position = Pick<Progress, 'afterMs' | 'nextMs'>

/** The work on a tick that is due. Times are monotonic. */
interface Work {
  readonly sinceMs: number
  /** Infinity while an attempt is queued or running. */
  retryAtMs: number
  problem: string | null
  /** The claim, moved past the records that a leader has searched in vain. */
  searched: Claim | null
}

/** The attempts of one topic. Each topic has its own limit, so one without a leader holds up no other. */
interface TopicAttempts {
  readonly queued: Schedule[]
  running: number
}

/** Timers follow the monotonic clock, so the wall clock is read at least this often, to notice a jump. */
const checkMsMax = 1_000
/** A check visits every schedule, so ticks that are closer together than this share one. */
const checkMsMin = 10
const runningPerTopicMax = 32
const retryMsMin = 50
const retryMsMax = 5_000
/** A tick that has failed for this long is reported. A failover takes less. */
const stuckMs = 10_000
const reportEveryMs = 60_000
/**
 * If the clock goes back by less than this, a schedule waits for its next tick, and so repeats none. A larger step is
 * taken for the correction of a wrong clock, and the schedule follows the new time.
 */
const correctionMs = 3 * 3_600_000

const clocksDisagree = failure('BROKER_NOT_AVAILABLE', "The nodes' clocks disagree, so the time is not known.")
const pausedText = 'It is paused, because the user who set it was deleted. Set it again, or remove it.'
const noController = failure('BROKER_NOT_AVAILABLE', 'The controller does not respond.')

export class Ticker {
  readonly #lifetime: ServiceLifetime
  readonly #deps: TickerDeps
  readonly #stored: StoredSchedules
  readonly #works = new Map<Schedule, Work>()
  readonly #attempts = new Map<TopicId, TopicAttempts>()
  /** Not stored, so that a clock that is wrong for a short time leaves no trace in a schedule that did not tick. */
  readonly #corrected = new WeakMap<Progress, Position>()
  #reportAtMs = 0
  #keyless = 0
  /** False while the schedules are loading. */
  #isAwake = false

  constructor(deps: TickerDeps, stored: StoredSchedules) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#stored = stored
    let { departures } = deps.storage.security.state
    // Without waiting for the next check, by which time a user with the same name may have been added.
    const checkIfUsersAreGone = () => {
      if (departures !== deps.storage.security.state.departures && this.#isAwake) this.wake()
      departures = deps.storage.security.state.departures
    }
    this.#lifetime.onEnd(deps.storage.onChange(checkIfUsersAreGone))
  }

  /** Call after the schedules are loaded, and after one was set. */
  wake(): void {
    this.#isAwake = true
    this.#checkIn(0)
  }

  /** Starts the ticks that are due now, and names one that has yet to add its job. */
  catchUp(): Pending {
    if (this.#nowMs() === null) return "the nodes' clocks to agree"
    this.#check()
    for (const [{ name }, { problem }] of this.#works) return `the schedule ${name}${problem ? ` (${problem})` : ''}`
    return null
  }

  close(): void {
    this.#lifetime.end()
  }

  /** The progress of a schedule that gets this definition. A tick that is due stays due. */
  progressFor(definition: Definition, former: Schedule | undefined): Progress | Refused {
    const { cron, timeZone, everyMs } = former?.definition ?? {}
    if (former && cron === definition.cron && timeZone === definition.timeZone && everyMs === definition.everyMs)
      return former.progress
    const nowMs = this.#nowMs()
    if (nowMs === null) return clocksDisagree
    const position = former === undefined ? { afterMs: nowMs, nextMs: noTick } : this.#position(former, nowMs)
    const { claim = null, last = null } = former?.progress ?? {}
    if (claim !== null || isDue(position, nowMs)) return { ...position, claim, last }
    return waitingAfter(definition, Math.max(nowMs, position.afterMs), last)
  }

  describe(schedule: Schedule): { readonly nextMs: number; readonly problem: string | null } {
    if (schedule.progress.isPaused) return { nextMs: noTick, problem: pausedText }
    const nowMs = this.#nowMs()
    if (nowMs === null) return { nextMs: schedule.progress.nextMs, problem: clocksDisagree.message }
    return { nextMs: this.#position(schedule, nowMs).nextMs, problem: this.#works.get(schedule)?.problem ?? null }
  }

  /** The number of schedules whose tick has been failing for a while. */
  stuckCount(): number {
    return [...this.#works.values()].filter(work => this.#isStuck(work)).length
  }

  #checkIn(delayMs: number): void {
    const { clock, fail } = this.#deps
    const waitMs = Math.min(Math.max(delayMs, checkMsMin), checkMsMax)
    this.#lifetime.scheduleBy(clock.monotonicMs() + waitMs, () => {
      try {
        this.#check()
      } catch (error) {
        fail(error)
      }
    })
  }

  #check(): void {
    const nowMs = this.#nowMs()
    if (nowMs === null) {
      this.#checkIn(checkMsMax)
      return
    }
    const monotonicMs = this.#deps.clock.monotonicMs()
    for (const [schedule, { retryAtMs }] of this.#works)
      if (Number.isFinite(retryAtMs) && !this.#stored.has(schedule)) this.#works.delete(schedule)
    let delayMs = Number.POSITIVE_INFINITY
    for (const schedule of this.#stored.all()) {
      const work = this.#works.get(schedule)
      const waitMs = work === undefined ? this.#waitMs(schedule, nowMs) : work.retryAtMs - monotonicMs
      if (waitMs <= 0) this.#enqueue(schedule, work, monotonicMs)
      delayMs = Math.min(delayMs, checkMsMax, waitMs <= 0 ? checkMsMax : waitMs)
    }
    if (Number.isFinite(delayMs)) this.#checkIn(delayMs)
  }

  #waitMs(schedule: Schedule, nowMs: number): number {
    if (this.#deps.storage.topicById(schedule.topicId) === undefined) return 0
    if (schedule.progress.isPaused) return checkMsMax
    if (schedule.progress.claim !== null || this.#lacksUser(schedule)) return 0
    const { nextMs } = this.#position(schedule, nowMs)
    return nextMs === noTick ? checkMsMax : nextMs - nowMs
  }

  #position({ definition, progress }: Schedule, nowMs: number): Position {
    if (progress.claim !== null || progress.afterMs - nowMs <= correctionMs) return progress
    const known = this.#corrected.get(progress)
    if (known !== undefined && known.afterMs - nowMs <= correctionMs) return known
    const corrected = waitingAfter(definition, nowMs, null)
    if ('error' in corrected) return progress
    this.#corrected.set(progress, corrected)
    return corrected
  }

  #enqueue(schedule: Schedule, known: Work | undefined, monotonicMs: number): void {
    const work = known ?? { sinceMs: monotonicMs, retryAtMs: 0, problem: null, searched: null }
    work.retryAtMs = Number.POSITIVE_INFINITY
    this.#works.set(schedule, work)
    const attempts = this.#attempts.get(schedule.topicId) ?? { queued: [], running: 0 }
    this.#attempts.set(schedule.topicId, attempts)
    attempts.queued.push(schedule)
    if (attempts.running < runningPerTopicMax) this.#run(schedule.topicId, attempts).catch(this.#deps.fail)
  }

  async #run(topicId: TopicId, attempts: TopicAttempts): Promise<void> {
    attempts.running++
    for (
      let next = attempts.queued.shift();
      next !== undefined && !this.#lifetime.isOver;
      next = attempts.queued.shift()
    ) {
      const work = this.#works.get(next) as Work
      const failed = await this.#attempt(next, work).catch(error => {
        this.#deps.fail(error)
        return failure('UNKNOWN_SERVER_ERROR', "The tick failed; see the broker's log.")
      })
      if (failed !== null) this.#retryLater(next, work, failed)
      else {
        this.#works.delete(next)
        this.#checkIn(this.#stored.has(next) ? this.#waitMs(next, this.#deps.clock.nowMs()) : checkMsMax)
      }
    }
    if (--attempts.running === 0) this.#attempts.delete(topicId)
  }

  async #attempt(schedule: Schedule, work: Work): Promise<Refused | null> {
    const { topicId, name } = schedule
    const topic = this.#deps.storage.topicById(topicId)
    if (topic === undefined) return this.#removeIfTopicIsGone(schedule)
    if (this.#lacksUser(schedule)) return this.#pauseIfUserIsGone(schedule, topic)
    const unclaimed = schedule.progress.claim === null ? await this.#claim(schedule, topic) : null
    const { claim, nextMs: tickMs } = schedule.progress
    if (claim === null || !this.#stored.has(schedule)) return unclaimed
    const { partition, ...from } = work.searched ?? claim
    const tick = { name, tickMs, ...from, job: schedule.definition.job }
    const response = await this.#deps.appendTick({ topicId, partition, tick })
    if (response?.searched != null) work.searched = { partition, ...response.searched }
    if (response?.added == null) return failureIn(response)
    const { offset, timestampMs } = response.added
    return this.#stored.advance(schedule, () => {
      // The job stands for every tick up to the time at which it was appended. That time is by the leader's clock,
      // which must not make this node skip a tick.
      const afterMs = Math.max(schedule.progress.afterMs, tickMs, Math.min(timestampMs, this.#deps.clock.nowMs()))
      return waitingAfter(schedule.definition, afterMs, { tickMs, partition, offset })
    })
  }

  async #claim(schedule: Schedule, { id: topicId, partitions: { length } }: Topic): Promise<Refused | null> {
    const groupId = schedule.definition.skipWhileUnfinishedIn
    const last = schedule.progress.last
    const asked = groupId === null || last === null ? null : await this.#deps.askIfOver(groupId, topicId, last)
    if (asked !== null && asked.error !== 'NONE') return asked
    if (asked?.isOver === false) return this.#skip(schedule)
    const { key } = schedule.definition.job
    const partition = key === null ? this.#keyless++ % length : partitionOfKey(key, length)
    const response = await this.#deps.appendTick({ topicId, partition, tick: null })
    if (response?.searched == null) return failureIn(response)
    const claim = { partition, ...response.searched }
    return this.#stored.advance(schedule, () => {
      const nowMs = this.#nowMs()
      if (nowMs === null) return clocksDisagree
      // The timing or the clock may have changed meanwhile.
      const position = this.#position(schedule, nowMs)
      return isDue(position, nowMs) ? { ...position, claim, last: schedule.progress.last } : null
    })
  }

  #skip(schedule: Schedule): Promise<Refused | null> {
    return this.#stored.advance(schedule, () => {
      const nowMs = this.#nowMs()
      if (nowMs === null) return clocksDisagree
      const { definition, progress } = schedule
      return isDue(this.#position(schedule, nowMs), nowMs) ? waitingAfter(definition, nowMs, progress.last) : null
    })
  }

  async #removeIfTopicIsGone(schedule: Schedule): Promise<Refused | null> {
    const { storage } = this.#deps
    // A former coordinator may have known a topic that this node has not learned of yet.
    if (!(await storage.catchUp())) return noController
    const removed = storage.topicById(schedule.topicId) === undefined && (await this.#stored.remove(schedule))
    return typeof removed === 'boolean' ? null : removed
  }

  #lacksUser({ definition: { setBy } }: Schedule): boolean {
    return setBy !== null && !this.#deps.storage.security.state.users.has(setBy)
  }

  async #pauseIfUserIsGone(schedule: Schedule, topic: Topic): Promise<Refused | null> {
    const { definition } = schedule
    // This node may not have learned of a new user yet.
    if (!(await this.#deps.storage.catchUp())) return noController
    if (!this.#lacksUser(schedule)) return null
    return this.#stored.advance(schedule, () => {
      if (schedule.definition !== definition) return null
      this.#deps.report(`the schedule ${schedule.name} of ${topic.name} cannot add its job: ${pausedText}`)
      return { ...schedule.progress, isPaused: true }
    })
  }

  #retryLater({ topicId, name }: Schedule, work: Work, { message }: Refused): void {
    const { clock, storage, report } = this.#deps
    const nowMs = clock.monotonicMs()
    const delayMs = Math.min(retryMsMin + (nowMs - work.sinceMs) / 4, retryMsMax)
    work.problem = message.replace(/; try again\.$/, '.')
    work.retryAtMs = nowMs + delayMs
    this.#checkIn(delayMs)
    if (!this.#isStuck(work) || nowMs < this.#reportAtMs || this.#lifetime.isOver) return
    this.#reportAtMs = nowMs + reportEveryMs
    const topic = storage.topicById(topicId)?.name ?? topicId
    report(`the schedule ${name} of ${topic} cannot add its job, and the broker keeps trying: ${work.problem}`)
  }

  #isStuck({ problem, sinceMs }: Work): boolean {
    return problem !== null && this.#deps.clock.monotonicMs() - sinceMs >= stuckMs
  }

  /** Null while the wall clock cannot be compared with a stored time. */
  #nowMs(): number | null {
    const { clock } = this.#deps
    return clock.trust?.() === 'none' ? null : Math.floor(clock.nowMs())
  }
}

const isDue = ({ nextMs }: Position, nowMs: number) => nextMs !== noTick && nextMs <= nowMs

function waitingAfter(definition: Definition, afterMs: number, last: Progress['last']): Progress | Refused {
  const nextMs = tickAfter(timingOf(definition), afterMs)
  if (typeof nextMs === 'string') return failure('INVALID_REQUEST', nextMs)
  return { afterMs: Math.floor(afterMs), nextMs, claim: null, last }
}
