/**
 * Makes a node's queues follow a test's clock (decision 45). The clock waits for workers at each stop. Otherwise
 * retention would delete jobs that a worker had days to run, and a job's second backoff would begin too late.
 *
 * A test may have no worker, or hold a job on purpose, so each wait has a limit. The limits count rounds of about a
 * millisecond, and so grow on a busy machine.
 */
import type { CalendarFollower, Pending, Stop } from '../../io/calendar.ts'
import type { Clock } from '../../io/clock.ts'
import type { QueueDriver } from './queue-driver.ts'

export interface QueueCalendarFollowerDeps {
  readonly clock: Clock
  readonly queues: () => readonly QueueDriver[]
  readonly isLoading: () => boolean
  readonly rateStops: () => Iterable<Stop>
  /** Has the leaders load the queues of the groups that this node coordinates. */
  readonly loadAll: () => Promise<void>
}

/** For the first request of a worker that was just started. */
const firstRequestRounds = 25
/** For a running job, or the next request of a known worker. */
const workerRounds = 1_000
/** A rate limit that has room, but cannot give a permit yet, asks for a pause of at most this length. */
const againMsMax = 20
/** Jobs that add jobs may never end. */
const stopMsMax = 10_000

/** What one call of `advance` has seen of a queue. */
interface Seen {
  progress: number
  hasWorker: boolean
  /** The rounds spent waiting since the last progress. */
  rounds: number
  /** The number of locked jobs that the clock has given up on. */
  held: number
  isEndless: boolean
}

const unseen = { hasWorker: false, rounds: 0, held: 0, isEndless: false }

export class QueueCalendarFollower implements CalendarFollower {
  readonly #deps: QueueCalendarFollowerDeps
  readonly #seen = new WeakMap<QueueDriver, Seen>()
  #stop: { readonly atMs: number; readonly untilMs: number } | null = null

  constructor(deps: QueueCalendarFollowerDeps) {
    this.#deps = deps
  }

  /** Only a loaded queue knows its due times, and has taken over the locks of a former leader. */
  prepare(): Promise<void> {
    for (const queue of this.#deps.queues()) {
      const seen = this.#seen.get(queue)
      const progress = progressOf(queue)
      // A job that the test still holds is not waited for again.
      this.#seen.set(queue, { ...unseen, progress, held: seen?.progress === progress ? seen.held : 0 })
    }
    this.#stop = null
    return this.#deps.loadAll()
  }

  async catchUp(): Promise<Pending> {
    const { clock, queues } = this.#deps
    if (this.#stop?.atMs !== clock.nowMs()) {
      this.#stop = { atMs: clock.nowMs(), untilMs: clock.monotonicMs() + stopMsMax }
      for (const queue of queues()) queue.takes.endPause()
    }
    const isLate = clock.monotonicMs() > this.#stop.untilMs
    let pending: Pending = null
    for (const queue of queues()) {
      await queue.takes.readAhead()
      queue.tick()
      if (this.#isWorking(queue, isLate)) pending = `the jobs of group ${queue.groupId}`
    }
    return this.#deps.isLoading() ? 'a queue to load' : pending
  }

  *stops(): Iterable<Stop> {
    yield* this.#deps.rateStops()
    // A queue that still has ready jobs has no free worker, and so needs no stop.
    for (const queue of this.#deps.queues()) if (!queue.takes.hasRecords) yield [queue, queue.earliestDueMs()]
  }

  #isWorking(queue: QueueDriver, isLate: boolean): boolean {
    const { core } = queue
    const progress = progressOf(queue)
    const seen = this.#seen.get(queue) ?? { ...unseen, progress }
    this.#seen.set(queue, seen)
    seen.hasWorker ||= progress !== seen.progress || queue.takes.hasConsumers
    if (progress !== seen.progress) Object.assign(seen, { progress, rounds: 0, isEndless: seen.isEndless || isLate })
    if (core.nextTickInMs() === 0) return true
    if (seen.isEndless) return false
    if (core.durableVersion < core.version) return true
    const { locked, deadLettersPending } = core.summary(0)
    seen.held = Math.min(seen.held, locked)
    const isRunning = locked > seen.held || deadLettersPending > 0
    if (!isRunning && !queue.takes.hasRecords && !this.#triesAgain(queue)) return false
    if (seen.rounds++ < (isRunning || seen.hasWorker ? workerRounds : firstRequestRounds)) return true
    seen.held = locked
    return false
  }

  /** Whether a paused queue goes on while the clock stands still. It does not if it waits for the end of a window. */
  #triesAgain({ takes: { ratePauseMs } }: QueueDriver): boolean {
    const { clock, rateStops } = this.#deps
    const isWindowEnd = ([, atMs]: Stop) => ratePauseMs > 0 && Math.ceil(atMs - clock.nowMs()) === ratePauseMs
    return ratePauseMs <= againMsMax && ![...rateStops()].some(isWindowEnd)
  }
}

function progressOf({ activity: { deliveries, acknowledgements } }: QueueDriver): number {
  return deliveries + acknowledgements.accept + acknowledgements.release + acknowledgements.reject
}
