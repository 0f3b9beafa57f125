/** Jobs as the console and the command line show them: with excerpts in place of their records. */

import type { Done } from '../../engine/api/refusals.ts'
import type { JsonBytes } from '../../wire/json-bytes.ts'
import type { BodyOf, FoundJob } from '../../wire/queue-operations.ts'
import type { JobById, JobHistory } from '../gateway/admin/types.ts'
import type { JobPosition } from './model/api.ts'
import { excerptOf } from './model/excerpts.ts'
import type { JobHandle } from './model/found-job.ts'
import type { QueueService } from './service.ts'

/** A dead job is also looked up among the dead letters, which have it even if the queue keeps no results. */
export async function shownJob(queues: QueueService, groupId: string, handle: JobHandle): Promise<Done<JobById>> {
  const found = await queues.job(groupId, handle)
  if (found.error !== 'NONE') return found
  const job = found.job && shown(found.job)
  // Without results, a job that has just died is only known to be finished.
  if (job !== null && job.state !== 'dead' && job.state !== 'finished') return { error: 'NONE', job }
  const dead = await queues.deadJob(groupId, handle)
  if (dead.error === 'INVALID_CONFIG') return { error: 'NONE', job }
  if (dead.error === 'TOPIC_AUTHORIZATION_FAILED') return { error: 'NONE', job, hidesDeadJobs: true }
  if (dead.error !== 'NONE') return dead
  // An earlier job with this id may have left a letter too.
  if (dead.job === null || (job !== null && !isSame(job, dead.job))) return { error: 'NONE', job }
  const { topic: _topic, reason, letter, diedAtMs: endedAtMs, deliveries, error, ...content } = dead.job
  const ofLetter = { state: 'dead', deliveries: deliveries ?? 0, error: error ?? reason, endedAtMs }
  const unknown = { timestampMs: null, untilMs: null, progress: null, result: null }
  return { error: 'NONE', job: { ...unknown, ...job, ...content, ...ofLetter }, letter }
}

const isSame = (a: JobPosition, b: JobPosition) => a.partition === b.partition && a.offset === b.offset

export async function shownHistory(
  queues: QueueService,
  groupId: string,
  asked: BodyOf<'history'>,
): Promise<Done<JobHistory>> {
  const page = await queues.history(groupId, asked)
  if (page.error === 'INVALID_CONFIG') return { error: 'NONE', jobs: [], next: null, isKept: false }
  return page.error === 'NONE' ? { ...page, jobs: page.jobs.map(shown), isKept: true } : page
}

const shown = ({ record, ...job }: FoundJob) => ({
  ...job,
  key: excerptIn(record?.key),
  value: excerptIn(record?.value),
})

function excerptIn(bytes: JsonBytes = null) {
  if (bytes === null) return null
  return excerptOf(typeof bytes === 'string' ? Buffer.from(bytes) : Buffer.from(bytes.base64, 'base64'))
}
