/**
 * Lists the jobs that have ended (decision 104). Their ends come from the results topic. Their records are read from
 * the queue's topic, so no value is copied to a topic with other ACLs.
 */

import { type Done, failure, failureIn, type Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { nameBytesMax } from '../../wire/queue-frames.ts'
import type { BodyOf, FoundJob, ResultOf } from '../../wire/queue-operations.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { contentToJson } from './dedup/marks.ts'
import { decodeEnd, foundJobOf, resultsTopicOf } from './handles/ends.ts'
import { listEndsApi } from './handles/messages.ts'
import { pageBytesMax } from './leaders/job-lists.ts'
import { listApi, unpackHeaders } from './leaders/messages.ts'

const recordBytesMax = 4 * pageBytesMax
const recordsMsMax = 2_000

/** The caller has checked the ACLs. */
export async function pageOfHistory(
  gateway: Gateway,
  groupId: string,
  topic: Topic,
  asked: BodyOf<'history'>,
): Promise<Done<ResultOf<'history'>>> {
  const { storage, forwarder } = gateway.queueDeps
  const { state = null, name = null, limit = 100, after } = asked
  if (!/^\d{1,15}$/.test(after ?? '0'))
    return failure('INVALID_REQUEST', 'after must be the `next` of the previous page.')
  if (name === '' || Buffer.byteLength(name ?? '') > nameBytesMax)
    return failure('INVALID_REQUEST', `A name must have 1 to ${nameBytesMax} bytes.`)
  // The queue may just have been set up through another node.
  if (!topic.settings.keepsHistory) await storage.catchUp()
  const results = storage.topicById(topic.id)?.settings.keepsHistory
    ? resultsTopicOf(storage, topic.id)
    : 'The queue keeps no history. Open it with keepHistory and keepResultsMs.'
  if (typeof results === 'string') return failure('INVALID_CONFIG', results)
  const request = { groupId, topicId: topic.id, before: Number(after ?? Number.MAX_SAFE_INTEGER), limit, state, name }
  const response = await forwarder.askLeader(results.id, 0, listEndsApi, request, {
    direct: 'when leading',
    waitMs: 20_000,
  })
  if (response?.errorCode !== 0) return failureIn(response) as Refused
  const read = await withRecords(
    gateway,
    groupId,
    topic,
    response.ends.map(({ end }) => foundJobOf(decodeEnd(end)!)),
  )
  if (read.error !== 'NONE') return read
  const unread = response.ends[read.jobs.length]
  const next = unread === undefined ? response.next : unread.at + 1
  return { error: 'NONE', jobs: read.jobs.filter(job => job !== null), next: next > 0 ? String(next) : null }
}

/**
 * Returns the first jobs with their records, as many as fit into a page. Null stands for a job that is unfinished: it
 * was retried, or its end was stored but it was not acknowledged.
 */
export async function withRecords(
  gateway: Gateway,
  groupId: string,
  topic: Topic,
  ended: readonly FoundJob[],
): Promise<Done<{ readonly jobs: readonly (FoundJob | null)[] }>> {
  const { leaders, clock } = gateway.queueDeps
  const untilMs = clock.monotonicMs() + recordsMsMax
  const jobs = new Map<FoundJob, FoundJob | null>()
  let bytes = 0
  for (const [partition, some] of Map.groupBy(ended, job => job.partition)) {
    if (bytes >= recordBytesMax || clock.monotonicMs() > untilMs) break
    // The partition may not exist, because any producer can write to the results topic.
    if (topic.partitions[partition] === undefined) {
      for (const job of some) jobs.set(job, null)
      continue
    }
    const offsets = [...new Set(some.map(job => job.offset))]
    const wanted = { isLocked: false, state: -1, from: 0, limit: offsets.length, isWhole: true, ended: offsets }
    const response = await leaders.ask(listApi, { groupId, topicId: topic.id, partition, ...wanted })
    if (response?.errorCode !== 0) return failureIn(response) as Refused
    const rows = new Map(response.jobs.map(row => [row.offset, row]))
    for (const job of some) {
      if (response.next >= 0 && job.offset === response.next) break
      const row = rows.get(job.offset)
      // Retention may have deleted the record, and another can have its offset if the partition has lost its tail.
      const whole = row?.timestampMs === job.timestampMs ? row.whole : null
      const record = whole && contentToJson({ ...whole, headers: unpackHeaders(whole.headers) })
      jobs.set(job, row === undefined ? null : { ...job, record })
      for (const part of Object.values(whole ?? {})) bytes += part?.length ?? 0
      if (bytes >= recordBytesMax) break
    }
  }
  const count = ended.findIndex(job => !jobs.has(job))
  return { error: 'NONE', jobs: ended.slice(0, count < 0 ? undefined : count).map(job => jobs.get(job) ?? null) }
}
