/**
 * Lists a queue's dead jobs (those sent to the dead-letter topic) that a retry request would requeue. The list starts
 * where the last retry ended, oldest first.
 */
import { isUtf8 } from 'node:buffer'
import type { Offset } from '../../../base/ids.ts'
import { retryGroupPrefix } from '../../../coordinator/groups/model/internal-groups.ts'
import { groupConfigOf } from '../../../engine/api/group-configs.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { accessRules, topicRules } from '../../access/api-permissions.ts'
import { addressOf, causeOf, type LetterAddress, outdatedAmong } from '../../queues/dead-letters.ts'
import type { RequestContext } from '../../request/context.ts'
import type { Gateway } from '../gateway.ts'
import type { Done } from '../outcomes.ts'
import { done, refusalOf, topicFor } from '../requests.ts'
import { locate } from './targets.ts'
import type { DeadJob, DeadJobs, Excerpt } from './types.ts'

export interface DeadPage {
  readonly limit: number
  /** Position of the first dead letter that the previous page did not scan. */
  readonly resumeAt: DeadJob['letter'] | null
}

const excerptBytesMax = 512
/**
 * Maximum number of reads per page. Groups can share a dead-letter topic, so the reads may find no job of this group.
 */
const readsMax = 16
const recordsPerRead = 500

export async function deadJobs(
  context: RequestContext,
  gateway: Gateway,
  groupId: string,
  { limit, resumeAt }: DeadPage,
): Promise<Done<DeadJobs>> {
  const unretried = await unretriedRanges(context, groupId)
  if (unretried.error !== 'NONE') return unretried
  const { deadLetterTopic, ranges, isDead } = unretried
  const jobs: DeadJob[] = []
  const page = (next: string | null) => ({ ...done, deadLetterTopic, jobs, next })
  let reads = 0
  for (const { partition, start, end } of ranges.filter(range => range.partition >= (resumeAt?.partition ?? 0))) {
    let from = partition === resumeAt?.partition ? Math.max(start, resumeAt.offset) : start
    while (from < end) {
      if (reads++ === readsMax || jobs.length === limit) return page(`${partition}-${from}`)
      const ask = { topic: deadLetterTopic, partition, from: from as Offset, recordsMax: recordsPerRead }
      const read = await gateway.read(ask)
      if (read.error !== 'NONE') return { error: read.error, message: read.message }
      gateway.charge(
        'consumer_byte_rate',
        read.records.reduce((sum, { value }) => sum + (value?.length ?? 0), 0),
      )
      if (read.next <= from) break
      from = read.next
      for (const letter of read.records) {
        const address = addressOf(letter)
        if (address === null || !isDead(address) || refusalOf(context, topicRules.describe, address.topic) !== null)
          continue
        if (jobs.push(jobOf(letter, partition, address)) < limit) continue
        from = letter.offset + 1
        break
      }
    }
  }
  return page(null)
}

async function unretriedRanges(context: RequestContext, groupId: string) {
  const refusal = refusalOf(context, accessRules.describeGroups, groupId)
  if (refusal !== null) return refusal
  const name = groupConfigOf(context.deps, groupId).share.deadLetters?.topic
  if (name === undefined) {
    const message = `The group ${groupId} has no errors.deadletterqueue.topic.name, so its dead jobs are only counted.`
    return { error: 'INVALID_CONFIG', message } as const
  }
  const hidden = refusalOf(context, topicRules.describe, name)
  if (hidden !== null)
    return { ...hidden, message: "Not authorised for the queue's dead-letter topic; that needs READ on it." }
  const found = topicFor(context, topicRules.read, { name })
  if (found.error !== 'NONE') return found
  const { topic } = found
  const { queueStore, storage } = context.deps
  const [own, ofRetries] = await Promise.all([
    queueStore.summaries(groupId),
    queueStore.summaries(retryGroupPrefix + groupId),
  ])
  for (const { error } of [own, ofRetries]) {
    if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND')
      return { error, message: 'The coordinator that knows which jobs were retried does not respond.' }
  }
  const isOutdated = outdatedAmong(own.queues)
  const isDead = (address: LetterAddress) => {
    const source = address.groupId === groupId ? storage.topicByName(address.topic) : undefined
    return source !== undefined && !isOutdated(source, address)
  }
  const retried = new Map(
    ofRetries.queues.filter(({ topicId }) => topicId === topic.id).map(one => [one.partition, one.start]),
  )
  const outcome = await locate(context, { topic, target: { to: 'earliest' } })
  if (outcome.error !== 'NONE') return outcome
  const ranges = outcome.located.map(({ partition, start, end }) => ({
    partition,
    start: Math.max(start, retried.get(partition) ?? 0),
    end,
  }))
  return { ...done, deadLetterTopic: name, ranges, isDead }
}

function jobOf(letter: KafkaRecord, letterPartition: number, { topic, partition, offset }: LetterAddress): DeadJob {
  return {
    topic,
    partition,
    offset,
    diedAtMs: letter.timestampMs,
    ...causeOf(letter),
    key: excerptOf(letter.key),
    value: excerptOf(letter.value),
    letter: { partition: letterPartition, offset: letter.offset },
  }
}

function excerptOf(whole: Buffer | null): Excerpt | null {
  if (whole === null) return null
  const encoding = isUtf8(whole) ? 'utf8' : 'hex'
  let end = Math.min(whole.length, excerptBytesMax)
  // Do not cut in the middle of a UTF-8 character.
  while (encoding === 'utf8' && ((whole[end] ?? 0) & 0xc0) === 0x80) end--
  return { text: whole.toString(encoding, 0, end), encoding, bytes: whole.length, truncated: end < whole.length }
}
