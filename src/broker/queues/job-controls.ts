/** The partition leader's side of cancelling and listing jobs, of rate limits, and of reading a dead letter. */

import { coded, failure, ok } from '../../engine/api/refusals.ts'
import type { Stop } from '../../io/calendar.ts'
import type { Clock } from '../../io/clock.ts'
import { RateLimit } from '../../queues/rate-limit.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { internalHandler } from '../request/handler.ts'
import { cancelWaiting, listJobs } from './job-lists.ts'
import type { LoadedQueues } from './loaded-queues.ts'
import { cancelApi, clearApi, jobStates, leaderFailed, listApi, permitApi, readLetterApi } from './messages.ts'
import { QueueDriver } from './queue-driver.ts'
import { readRecord } from './queue-reader.ts'
import { batchOfLetter } from './revived-jobs.ts'
import { storedWindowMsMin } from './stored-window.ts'

type Request<A extends { readonly request: unknown }> = Body<A['request']>
type Response<A extends { readonly response: unknown }> = Body<A['response']>

const lateAgainMs = 10
/** Half of the time that a leader waits for a permit. One that it no longer waits for would be lost. */
const responseMsMax = 250
/** Idle rate limits are dropped when there are this many, or twice as many as after the last sweep. */
const limitsKept = 1_000

export const notStored = 'The group coordinator did not store the change; try again.'
export const notReached = failure(
  'REQUEST_TIMED_OUT',
  'The queue has not read up to this job yet: many jobs or an open transaction lie before it. Try again.',
)

export class JobControls {
  readonly handlers = [
    internalHandler(cancelApi, request => this.cancel(request), leaderFailed),
    internalHandler(clearApi, request => this.clear(request), leaderFailed),
    internalHandler(readLetterApi, request => this.readLetter(request), leaderFailed),
    internalHandler(permitApi, request => this.permit(request), leaderFailed),
    internalHandler(
      listApi,
      request => listJobs(this.#queues, request, this.#clock),
      error => ({ ...leaderFailed(error), next: -1 }),
    ),
  ]
  readonly #queues: LoadedQueues
  readonly #clock: Clock
  readonly #limits = new Map<string, RateLimit>()
  #sweepAtSize = limitsKept

  constructor(queues: LoadedQueues, clock: Clock) {
    this.#queues = queues
    this.#clock = clock
  }

  async cancel({ groupId, offsets, cancels, ...id }: Request<typeof cancelApi>): Promise<Response<typeof cancelApi>> {
    const queue = await this.#queues.open(groupId, id, 'unused')
    if (!(queue instanceof QueueDriver)) return { ...coded(queue), states: [] }
    const { core, partition } = queue
    const last = Math.max(-1, ...offsets.filter(offset => offset < partition.highWatermark))
    if (cancels && !(await queue.reach(last))) return { ...coded(notReached), states: [] }
    // A retired queue has handed over its locks, and its changes may be fenced.
    if (queue.isRetired) return { ...coded(failure('NOT_LEADER_OR_FOLLOWER', notStored)), states: [] }
    queue.use()
    const states = offsets.map(offset => jobStates.indexOf(core.stateOf(offset)))
    for (const offset of cancels ? offsets : []) {
      core.cancel(offset)
      if (!core.isUnfinished(offset)) queue.errors.forget(offset)
    }
    const error = await queue.durable()
    return error === 'NONE' ? { ...ok, states } : { ...coded(failure(error, notStored)), states: [] }
  }

  async clear(request: Request<typeof clearApi>): Promise<Response<typeof clearApi>> {
    const queue = await this.#queues.open(request.groupId, request, 'unused')
    if (!(queue instanceof QueueDriver)) return { ...coded(queue), next: 0, to: 0, cancelled: 0 }
    const step = await cancelWaiting(queue, request, this.#clock)
    const error = await queue.durable()
    return { ...(error === 'NONE' ? ok : coded(failure(error, notStored))), ...step }
  }

  async readLetter({
    groupId,
    offset,
    jobOffset,
    ...id
  }: Request<typeof readLetterApi>): Promise<Response<typeof readLetterApi>> {
    const partition = this.#queues.led(id)
    if ('error' in partition) return { ...coded(partition), batch: null }
    const isThere = offset >= partition.logStartOffset && offset < partition.highWatermark
    const letter = !partition.isReady
      ? 'late'
      : isThere
        ? await readRecord(this.#queues.cache, partition, false, offset)
        : null
    if (typeof letter === 'string') return { ...coded(failure('KAFKA_STORAGE_ERROR', letter)), batch: null }
    return { ...ok, batch: letter && batchOfLetter(letter, groupId, jobOffset) }
  }

  rateStops(): Stop[] {
    const stored = this.#queues.all().map(({ window }) => window.limit)
    return [...this.#limits.values(), ...stored].map(limit => [limit, limit.opensAtMs])
  }

  async permit(request: Request<typeof permitApi>): Promise<Response<typeof permitApi>> {
    const { groupId, topicId, partition, wanted, isKafka } = request
    const untilMs = this.#clock.monotonicMs() + responseMsMax
    const first = this.#queues.led({ topicId, partition: 0 })
    if ('error' in first) return { ...coded(first), count: 0, waitMs: 0 }
    const { rate } = this.#queues.configOf(groupId)
    // The asking leader has seen a limit, so one of the two nodes lags behind the metadata.
    if (rate === null) return { ...ok, count: 0, waitMs: lateAgainMs }
    if (rate.windowMs >= storedWindowMsMin && this.#queues.storesWindows) {
      const queue = await this.#queues.open(groupId, { topicId, partition: 0 }, isKafka ? 'latest' : 'earliest')
      if (!(queue instanceof QueueDriver)) return { ...coded(queue), count: 0, waitMs: 0 }
      return { ...ok, ...(await queue.window.ask(partition, wanted, rate, untilMs)) }
    }
    const nowMs = this.#clock.calendar === undefined ? this.#clock.monotonicMs() : this.#clock.nowMs()
    if (this.#limits.size >= this.#sweepAtSize) {
      for (const [key, { idleAtMs }] of this.#limits) if (idleAtMs <= nowMs) this.#limits.delete(key)
      this.#sweepAtSize = Math.max(limitsKept, 2 * this.#limits.size)
    }
    const key = `${topicId} ${groupId}`
    const limit = this.#limits.get(key) ?? new RateLimit()
    this.#limits.set(key, limit)
    const permit = limit.offer(partition, wanted, rate, nowMs, this.#clock.monotonicMs())
    if (permit.count > 0) limit.grant(partition, permit.count, rate, nowMs)
    return { ...ok, ...permit }
  }
}
