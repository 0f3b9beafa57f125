/** Jobs as the console and the command line show them: with excerpts in place of their records. */
import { excerptOf } from '../../broker/queues/excerpts.ts'
import type { JobHandle } from '../../broker/queues/found-job.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { JsonBytes } from '../../wire/json-bytes.ts'
import type { BodyOf, FoundJob } from '../../wire/queue-operations.ts'
import type { JobById, JobHistory } from '../gateway/admin/types.ts'
import type { QueueService } from './service.ts'

export async function shownJob(queues: QueueService, groupId: string, handle: JobHandle): Promise<Done<JobById>> {
  const found = await queues.job(groupId, handle)
  if (found.error !== 'NONE') return found
  return { error: 'NONE', job: found.job && shown(found.job) }
}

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
