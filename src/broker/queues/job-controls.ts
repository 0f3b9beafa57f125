/** The partition leader's operations on the jobs of a queue, other than delivering and acknowledging them. */

import type { QueueId } from '../../coordinator/groups/share/queue-store.ts'
import { failure, ok, type Refused } from '../../engine/api/refusals.ts'
import type { Stop } from '../../io/calendar.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { RateLimit } from '../../queues/rate-limit.ts'
import type { Api } from '../../wire/api-keys.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { type Handler, internalHandler } from '../request/handler.ts'
import { cancelWaiting, listJobs } from './job-lists.ts'
import type { LoadedQueues } from './loaded-queues.ts'
import {
  cancelApi,
  clearApi,
  forgetDeadApi,
  itemsMax,
  jobStates,
  leaderFailed,
  listApi,
  permitApi,
  promoteApi,
  readLetterApi,
  retryApi,
} from './messages.ts'
import { QueueDriver } from './queue-driver.ts'
import { readRecord } from './queue-reader.ts'
import { searchMsMax } from './queue-takes.ts'
import { batchOfLetter } from './revived-jobs.ts'
import { storedWindowMsMin } from './stored-window.ts'

type Request<A extends { readonly request: unknown }> = Body<A['request']>
type Response<A extends { readonly response: unknown }> = Body<A['response']>

const lateAgainMs = 10
const letterAgainMs = 20
/** Half of the time that a leader waits for a permit. One that it no longer waits for would be lost. */
const responseMsMax = 250
/** Idle rate limits are dropped when there are this many, or twice as many as after the last sweep. */
const limitsKept = 1_000

const notStored = 'The group coordinator did not store the change; try again.'
const lettersInFlight = failure('REQUEST_TIMED_OUT', 'Some of the dead letters are still being written; try again.')
const behindOthers = failure(
  'REQUEST_TIMED_OUT',
  'The queue has not read up to this job yet: many jobs or an open transaction lie before it. Try again.',
)
const beyondMemory = failure(
  'REQUEST_TIMED_OUT',
  "The queue cannot read up to this job, because its leader's memory for queues is full. Try again when other jobs have finished.",
)

export const notReached = (queue: QueueDriver): Refused => (queue.isMemoryFull ? beyondMemory : behindOthers)

export class JobControls {
  readonly handlers: readonly Handler[]
  readonly #queues: LoadedQueues
  readonly #clock: Clock
  readonly #limits = new Map<string, RateLimit>()
  #sweepAtSize = limitsKept

  constructor(queues: LoadedQueues, clock: Clock, failed: (error: unknown) => Refused) {
    this.#queues = queues
    this.#clock = clock
    const serve = leaderHandlers(failed)
    this.handlers = [
      serve(cancelApi, request => this.#cancel(request)),
      serve(promoteApi, request => this.#promote(request)),
      serve(clearApi, request => this.#clear(request)),
      serve(retryApi, request => this.#retry(request)),
      serve(forgetDeadApi, request => this.#forgetDead(request)),
      internalHandler(
        listApi,
        request => listJobs(queues, request, clock),
        error => ({ ...leaderFailed(error), next: -1 }),
      ),
      serve(readLetterApi, request => this.#readLetter(request)),
      serve(permitApi, request => this.#permit(request)),
    ]
  }

  #cancel({ offsets, cancels, superseded, running, ...id }: Request<typeof cancelApi>) {
    return this.#change(id, cancels ? offsets : [], ({ core, errors }) => {
      const states = offsets.map(offset => jobStates.indexOf(core.stateOf(offset)))
      for (const offset of cancels ? offsets : []) {
        core.cancel(offset)
        if (running) core.cancelLocked(offset)
        if (!core.isUnfinished(offset)) errors.forget(offset)
      }
      for (const offset of superseded) core.supersede(offset)
      return { states }
    })
  }

  #promote({ offset, ...id }: Request<typeof promoteApi>) {
    return this.#change(id, [offset], ({ core }) => {
      core.promote(offset)
      return { state: jobStates.indexOf(core.stateOf(offset)) }
    })
  }

  #clear(request: Request<typeof clearApi>) {
    return this.#change(request, [], queue => cancelWaiting(queue, request, this.#clock))
  }

  #forgetDead({ dead, ...id }: Request<typeof forgetDeadApi>) {
    return this.#change(id, [], ({ core }) => ({
      forgotten: core.summary(0).dead === dead ? core.forgetDead(dead) : 0,
    }))
  }

  /** Reads up to the offsets, applies the change, and responds when that is durable. */
  async #change<T>(
    id: QueueId & { readonly groupId: string },
    offsets: readonly number[],
    apply: (queue: QueueDriver) => T | Promise<T>,
  ) {
    const queue = await this.#queues.open(id.groupId, id, 'unused')
    if (!(queue instanceof QueueDriver)) return queue
    const last = Math.max(-1, ...offsets.filter(offset => offset < queue.partition.highWatermark))
    if (!(await queue.takes.reach(last))) return notReached(queue)
    // A retired queue has handed over its locks, and its changes may be fenced.
    if (queue.isRetired) return failure('NOT_LEADER_OR_FOLLOWER', notStored)
    queue.use()
    const result = await apply(queue)
    return (await refuseUnstored(queue)) ?? { ...ok, ...result }
  }

  /** Requeues or discards the jobs of dead letters. Skips a job that was requeued or discarded after its letter. */
  async #retry({ groupId, offsets, letterEpochs, letters, discards, ...id }: Request<typeof retryApi>) {
    const queue = await this.#queues.open(groupId, id, null)
    if (!(queue instanceof QueueDriver)) return queue.error === 'OFFSET_NOT_AVAILABLE' ? { ...ok, retried: 0 } : queue
    const { core, retried, revived } = queue
    // A dead letter is visible in its topic shortly before the queue marks the original record as finished, and for
    // longer after a crash. Wait for that mark, because the record cannot be requeued before it.
    const named = new Set(offsets)
    for (let waitedMs = 0; core.deadLetters(itemsMax).some(one => named.has(one.offset)); waitedMs += letterAgainMs) {
      if (waitedMs >= searchMsMax || queue.isRetired) return lettersInFlight
      await sleep(this.#clock, letterAgainMs)
    }
    queue.use()
    const refusal = revived.refusal(letters)
    if (refusal !== null) return refusal
    const dead = offsets.filter((offset, i) => {
      const epoch = letterEpochs[i] ?? -1
      return !core.isUnfinished(offset) && (epoch < 0 || !retried.has(offset, epoch))
    })
    const discarded = discards ? core.discard(dead) : null
    const count = discarded?.length ?? revived.retry(dead, letters)
    const requeued = dead.filter(offset => core.isUnfinished(offset))
    for (const offset of discarded ?? requeued) retried.add(offset)
    queue.observer?.requeued(requeued)
    return (await refuseUnstored(queue)) ?? { ...ok, retried: count }
  }

  async #readLetter({ groupId, offset, jobOffset, ...id }: Request<typeof readLetterApi>) {
    const partition = this.#queues.led(id)
    if ('error' in partition) return partition
    if (!partition.isReady) return failure('KAFKA_STORAGE_ERROR', 'late')
    const isThere = offset >= partition.logStartOffset && offset < partition.highWatermark
    const letter = isThere ? await readRecord(this.#queues.cache, partition, false, offset) : null
    if (typeof letter === 'string') return failure('KAFKA_STORAGE_ERROR', letter)
    return { ...ok, batch: letter && batchOfLetter(letter, groupId, jobOffset) }
  }

  rateStops(): Stop[] {
    const stored = this.#queues.all().map(({ window }) => window.limit)
    return [...this.#limits.values(), ...stored].map(limit => [limit, limit.opensAtMs])
  }

  async #permit(request: Request<typeof permitApi>) {
    const { groupId, topicId, partition, wanted, isKafka } = request
    const untilMs = this.#clock.monotonicMs() + responseMsMax
    const first = this.#queues.led({ topicId, partition: 0 })
    if ('error' in first) return first
    const { rate } = this.#queues.configOf(groupId)
    // The asking leader has seen a limit, so one of the two nodes lags behind the metadata.
    if (rate === null) return { ...ok, count: 0, waitMs: lateAgainMs }
    if (rate.windowMs >= storedWindowMsMin) {
      const queue = await this.#queues.open(groupId, { topicId, partition: 0 }, isKafka ? 'latest' : 'earliest')
      if (!(queue instanceof QueueDriver)) return queue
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

/** Makes the handlers of a leader's operations, which return their response or a refusal. */
export function leaderHandlers(failed: (error: unknown) => Refused) {
  return <A extends Api>(api: A, work: (request: Request<A>) => Promise<Response<A> | Refused>) => {
    const handle = async (request: unknown) => {
      const outcome = (await work(request as Request<A>).catch(failed)) as Refused
      return ('error' in outcome ? failureOf(api, outcome.error, outcome.message) : outcome) as never
    }
    return internalHandler<Api>(api, handle, leaderFailed)
  }
}

export async function refuseUnstored(queue: QueueDriver): Promise<Refused | null> {
  const error = await queue.writes.durable()
  return error === 'NONE' ? null : failure(error, notStored)
}
