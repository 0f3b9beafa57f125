/** A job by its id, as the console and the command line show it: with excerpts in place of its record. */
import { excerptOf } from '../../broker/queues/excerpts.ts'
import type { JobHandle } from '../../broker/queues/found-job.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { JsonBytes } from '../../wire/json-bytes.ts'
import type { JobById } from '../gateway/admin/types.ts'
import type { QueueService } from './service.ts'

export async function shownJob(queues: QueueService, groupId: string, handle: JobHandle): Promise<Done<JobById>> {
  const found = await queues.job(groupId, handle)
  if (found.error !== 'NONE') return found
  if (found.job === null) return { error: 'NONE', job: null }
  const { record, ...job } = found.job
  return { error: 'NONE', job: { ...job, key: excerptIn(record?.key), value: excerptIn(record?.value) } }
}

function excerptIn(bytes: JsonBytes = null) {
  if (bytes === null) return null
  return excerptOf(typeof bytes === 'string' ? Buffer.from(bytes) : Buffer.from(bytes.base64, 'base64'))
}
