/** The queue service's calls that name a job by its id. */

import { accessRules, topicRules } from '../../broker/access/api-permissions.ts'
import { type Done, failure, type Refused } from '../../engine/api/refusals.ts'
import { sleep } from '../../io/clock.ts'
import type { BodyOf, ResultOf } from '../../wire/queue-operations.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { idProblem } from './dedup/marks.ts'
import { withRecords } from './history.ts'
import type { JobAddress, JobPosition } from './model/api.ts'
import { endWaitMsMax, isUnfinished, type JobHandle } from './model/found-job.ts'
import { refuseQueueGroup } from './model/group-ids.ts'
import type { Found } from './node/job-handles.ts'

const lookupsMax = 5
const letterMsMax = 2_000
const letterAgainMs = 20
const letterPending = failure('REQUEST_TIMED_OUT', "The job's dead letter is still being written; try again.")
const replacedOften = failure('REQUEST_TIMED_OUT', 'The job was replaced again and again meanwhile; try again.')

export function namedJob(given: BodyOf<'promote'> | undefined): JobAddress | JobHandle | Refused {
  const { topic = '', id, partition, offset } = given ?? {}
  if (id !== undefined && (partition ?? offset) === undefined) return { topic, id }
  if (id === undefined && partition !== undefined && offset !== undefined) return { topic, partition, offset }
  return failure('INVALID_REQUEST', 'A job needs either an id, or a partition and an offset.')
}

/** Waits up to `waitMs` until the id has no unfinished job. The wait passes from a job to its replacement. */
async function findJob(
  gateway: Gateway,
  groupId: string,
  { topic: name, id }: JobHandle,
  waitMs = 0,
  signal?: AbortSignal,
): Promise<Found> {
  const { clock } = gateway.queueDeps
  const problem = waitMs >= 0 ? idProblem(id) : 'The wait must be a number of at least 0.'
  if (problem !== null) return failure('INVALID_REQUEST', problem)
  for (const untilMs = clock.monotonicMs() + Math.min(waitMs, endWaitMsMax); ; ) {
    // An ACL may be removed during the wait.
    const allowed = await authorized(gateway, groupId, name, 'describeGroups')
    if (allowed.error !== 'NONE') return allowed
    const { topic } = allowed
    const found = await gateway.handles.job(groupId, topic.id, id)
    const leftMs = Math.floor(untilMs - clock.monotonicMs())
    if (found.error !== 'NONE' || found.job === null || !isUnfinished(found.job.state)) return found
    if (leftMs <= 0 || signal?.aborted === true) return found
    const watched = await unlessAborted(gateway.handles.watch(groupId, topic.id, found.job, leftMs), signal)
    if (watched?.error !== 'NONE') return watched ?? found
  }
}

/** Like `findJob`, but adds the record of a job from the history, unless the caller is waiting for the result. */
export async function findWholeJob(
  gateway: Gateway,
  groupId: string,
  asked: BodyOf<'job'>,
  signal?: AbortSignal,
): Promise<Found> {
  const found = await findJob(gateway, groupId, asked, asked.waitMs, signal)
  const topic = gateway.queueDeps.storage.topicByName(asked.topic)
  if (found.error !== 'NONE' || found.job?.endedAtMs === undefined || asked.waitMs || !topic) return found
  const read = await withRecords(gateway, groupId, topic, [found.job])
  return read.error === 'NONE' ? { error: 'NONE', job: read.jobs[0] ?? found.job } : read
}

/** Looks again if the job has ended before the change, because another may have replaced it. */
export async function changeJob<Outcome extends string>(
  gateway: Gateway,
  groupId: string,
  given: BodyOf<'promote'>,
  change: (place: JobPosition) => Promise<Done<{ readonly outcome: Outcome }>>,
): Promise<Done<{ readonly outcome: Outcome | 'finished' | 'unknown' }>> {
  const job = namedJob(given)
  if ('error' in job) return job
  if (!('id' in job)) return change(job)
  const allowed = await authorized(gateway, groupId, job.topic, 'offsetCommit')
  if (allowed.error !== 'NONE') return allowed
  for (let lookups = 0; lookups < lookupsMax; lookups++) {
    const found = await findJob(gateway, groupId, job)
    if (found.error !== 'NONE') return found
    if (found.job === null && lookups === 0) return { error: 'NONE', outcome: 'unknown' }
    if (found.job === null || !isUnfinished(found.job.state)) return { error: 'NONE', outcome: 'finished' }
    const changed = await change(found.job)
    if (changed.error !== 'NONE' || changed.outcome !== 'finished') return changed
  }
  return replacedOften
}

export async function cancelAllWithId(
  gateway: Gateway,
  groupId: string,
  given: BodyOf<'cancel'>,
): Promise<Done<ResultOf<'cancel'>>> {
  const job = namedJob(given)
  if (!('id' in job)) return failure('INVALID_REQUEST', 'all needs an id, and no partition or offset.')
  const allowed = await authorized(gateway, groupId, job.topic, 'offsetCommit')
  if (allowed.error !== 'NONE') return allowed
  const refusal = refuseQueueGroup(gateway, accessRules.describeGroups, groupId)
  const had = refusal ?? (await gateway.handles.cancelAll(groupId, allowed.topic.id, job.id, given.running === true))
  if (had.error !== 'NONE') return had
  if (had.states.has('waiting') || (given.running && had.states.has('locked')))
    gateway.audit({ event: 'job cancelled', group: groupId, topic: job.topic })
  if (had.states.has('locked')) return { error: 'NONE', outcome: 'locked' }
  if (had.states.has('waiting')) return { error: 'NONE', outcome: 'cancelled' }
  const found = await findJob(gateway, groupId, job)
  return found.error === 'NONE' ? { error: 'NONE', outcome: found.job === null ? 'unknown' : 'finished' } : found
}

/** Like `findJob`, but if the job has just died, waits until its dead letter is written, so that a search finds it. */
export async function findWithLetter(gateway: Gateway, groupId: string, job: JobHandle): Promise<Found> {
  const { clock } = gateway.queueDeps
  const untilMs = clock.monotonicMs() + letterMsMax
  for (; clock.monotonicMs() < untilMs; await sleep(clock, letterAgainMs)) {
    const found = await findJob(gateway, groupId, job)
    // A dead job has its record until its letter is written.
    if (found.error !== 'NONE' || found.job?.state !== 'dead' || found.job.record === null) return found
  }
  return letterPending
}

async function authorized(
  gateway: Gateway,
  groupId: string,
  topic: string,
  onGroup: 'describeGroups' | 'offsetCommit',
) {
  return refuseQueueGroup(gateway, accessRules[onGroup], groupId) ?? gateway.authorized(topicRules.read, topic)
}

function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T | null> {
  const { promise: aborted, resolve } = Promise.withResolvers<null>()
  const abort = () => resolve(null)
  signal?.addEventListener('abort', abort)
  return Promise.race([work, aborted]).finally(() => signal?.removeEventListener('abort', abort))
}
