/** The partition leader's operations on the jobs of a queue, other than delivering and acknowledging them. */

import { leaderFailed, leaderHandlers } from '../../../broker/queues/leader-handlers.ts'
import type { LoadedQueues } from '../../../broker/queues/loaded-queues.ts'
import { QueueDriver } from '../../../broker/queues/queue-driver.ts'
import { searchMsMax } from '../../../broker/queues/queue-takes.ts'
import { type Handler, internalHandler } from '../../../broker/request/handler.ts'
import type { QueueId } from '../../../coordinator/groups/share/queue-storage.ts'
import { failure, ok, type Refused } from '../../../engine/api/refusals.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import { cancelWaiting, listJobs } from './job-lists.ts'
import { cancelApi, clearApi, forgetDeadApi, itemsMax, jobStates, listApi, promoteApi, retryApi } from './messages.ts'

type Request<A extends { readonly request: unknown }> = Body<A['request']>

const letterAgainMs = 20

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
}

export async function refuseUnstored(queue: QueueDriver): Promise<Refused | null> {
  const error = await queue.writes.durable()
  return error === 'NONE' ? null : failure(error, notStored)
}
