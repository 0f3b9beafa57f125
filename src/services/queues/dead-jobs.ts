/**
 * Lists a queue's dead jobs (those sent to the dead-letter topic) that a retry request would requeue. The list starts
 * where the last retry ended, oldest first.
 */

import type { Offset } from '../../base/ids.ts'
import { accessRules, allowAll, permits, topicRules } from '../../broker/access/api-permissions.ts'
import type { AuditEvent } from '../../broker/audit/events.ts'
import { addressOf, causeOf, type LetterAddress, outdatedAmong } from '../../broker/queues/dead-letters.ts'
import { audit } from '../../broker/request/audit.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import { groupConfigOf } from '../../engine/api/group-configs.ts'
import { type Done, failureIn, type Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { BodyOf } from '../../wire/queue-operations.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import { locate } from '../gateway/admin/targets.ts'
import type { DeadJob, DeadJobs } from '../gateway/admin/types.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { done, refusalOf, topicFor } from '../gateway/requests.ts'
import { findWithLetter, namedJob } from './by-id.ts'
import { idIn } from './dedup/marks.ts'
import { letterIdOf } from './handles/queue-handles.ts'
import { forgetDeadApi } from './leaders/messages.ts'
import { type DescribedQueue, type JobAddress, type JobPosition, parsePageCursor, type Retried } from './model/api.ts'
import { excerptOf, namesIn } from './model/excerpts.ts'
import { isUnfinished, type JobHandle } from './model/found-job.ts'
import { refuseQueueGroup } from './model/group-ids.ts'
import { type DeadLetterRetry, isLetterOf, type Letter, type OneLetter, retryDeadLetters } from './retry.ts'

interface Caller {
  readonly gateway: Gateway
  readonly queues: {
    describe(groupId: string, topic?: string): Promise<Done<DescribedQueue>>
    retriedAmong(
      groupId: string,
      letterTopic: string,
      partition: number,
      offsets: readonly number[],
    ): Promise<Done<{ readonly offsets: ReadonlySet<number> }>>
  }
}

type LetterFilter = (job: LetterAddress, letter: KafkaRecord) => boolean

export interface DeadPage {
  /** Gets each listed job with its dead letter. The page ends if it returns false. */
  readonly onListed?: (job: DeadJob, letter: KafkaRecord) => boolean
  readonly limit: number
  /** Position of the first dead letter that the previous page did not scan. */
  readonly resumeAt: DeadJob['letter'] | null
  /** Lists only the letters of the jobs for which this holds. */
  readonly only?: LetterFilter
  /** The client does not get these letters, so they do not count for its quota. */
  readonly isFree?: boolean
}

/**
 * Maximum number of reads per page. Groups can share a dead-letter topic, so the reads may find no job of this group.
 */
const readsMax = 16
const recordsPerRead = 500

export async function deadJobs(
  context: RequestContext,
  caller: Caller,
  groupId: string,
  wanted: DeadPage,
): Promise<Done<DeadJobs>> {
  const unretried = await unretriedRanges(context, groupId)
  return unretried.error === 'NONE' ? pageOf(context, caller, groupId, unretried, wanted) : unretried
}

export async function findDeadJob(
  context: RequestContext,
  caller: Caller,
  groupId: string,
  job: JobHandle,
): Promise<Done<{ readonly job: DeadJob | null }>> {
  const one = await findLetter(context, caller, groupId, job, undefined)
  if ('error' in one) return one.error === 'NONE' ? { ...done, job: null } : one
  const page = await deadJobs(context, caller, groupId, { limit: 1, resumeAt: one.letter, only: lettersOf(job) })
  return page.error === 'NONE' ? { ...done, job: page.jobs[0] ?? null } : page
}

async function pageOf(
  context: RequestContext,
  { gateway, queues }: Caller,
  groupId: string,
  { deadLetterTopic, ranges, isDead }: Extract<Awaited<ReturnType<typeof unretriedRanges>>, { error: 'NONE' }>,
  { limit, resumeAt, onListed, only = () => true, isFree }: DeadPage,
): Promise<Done<DeadJobs>> {
  const jobs: DeadJob[] = []
  const reader = letterReaderOf(gateway, groupId)
  const rule = reader === gateway ? topicRules.describe : topicRules.read
  const page = (next: string | null) => ({ ...done, deadLetterTopic, jobs, next })
  let reads = 0
  for (const { partition, start, end, mayBeRetriedTo } of ranges.filter(
    range => range.partition >= (resumeAt?.partition ?? 0),
  )) {
    let from = partition === resumeAt?.partition ? Math.max(start, resumeAt.offset) : start
    while (from < end) {
      if (reads++ === readsMax || jobs.length === limit) return page(`${partition}-${from}`)
      const ask = { topic: deadLetterTopic, partition, from: from as Offset, recordsMax: recordsPerRead }
      const read = await reader.read(ask)
      if (read.error !== 'NONE') return { error: read.error, message: read.message }
      if (!isFree)
        gateway.charge(
          'consumer_byte_rate',
          read.records.reduce((sum, { value }) => sum + (value?.length ?? 0), 0),
        )
      if (read.next <= from) break
      from = read.next
      const doubtful = read.records.flatMap(({ offset }) => (offset < mayBeRetriedTo ? offset : []))
      const retried =
        doubtful.length === 0 ? null : await queues.retriedAmong(groupId, deadLetterTopic, partition, doubtful)
      if (retried !== null && retried.error !== 'NONE') return retried
      for (const letter of read.records) {
        const address = retried?.offsets.has(letter.offset) === true ? null : addressOf(letter)
        if (address === null || !only(address, letter) || !isDead(address)) continue
        if (!permits(context.deps.access, context.principal, rule, address.topic)) continue
        const job = jobOf(letter, partition, address)
        jobs.push(job)
        if (onListed?.(job, letter) === false) return page(`${partition}-${letter.offset + 1}`)
        if (jobs.length < limit) continue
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
  const found = letterTopicOf(context, groupId)
  if (found.error !== 'NONE') return found
  const { name, topic } = found
  if (topic === null) return { ...done, deadLetterTopic: name, topicId: null, ranges: [], isDead: () => false }
  const { queueStorage, storage } = context.deps
  const [own, ofRetries] = await Promise.all([
    queueStorage.summaries(groupId),
    queueStorage.summaries(retryGroupPrefix + groupId),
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
    ofRetries.queues.filter(({ topicId }) => topicId === topic.id).map(one => [one.partition, one]),
  )
  const outcome = await locate(
    { ...context, deps: { ...context.deps, access: allowAll } },
    { topic, target: { to: 'earliest' } },
  )
  if (outcome.error !== 'NONE') return outcome
  const ranges = outcome.located.map(({ partition, start, end }) => ({
    partition,
    start: Math.max(start, retried.get(partition)?.start ?? 0),
    // Letters that were retried one by one lie above the start.
    mayBeRetriedTo: retried.get(partition)?.frontier ?? 0,
    end,
  }))
  return { ...done, deadLetterTopic: topic.name, topicId: topic.id, ranges, isDead }
}

/** No ACL covers the broker's own topic for dead jobs. A client needs READ on each job's topic instead. */
export const letterReaderOf = (gateway: Gateway, groupId: string): Gateway =>
  gateway.queueDeps.configOf(groupId).deadLetters?.isOwn ? gateway.unchecked() : gateway

/** `topic` is null if it is the broker's own, and no job has died yet. */
function letterTopicOf(context: RequestContext, groupId: string): Done<{ name: string; topic: Topic | null }> {
  const { topic: name, isOwn } = groupConfigOf(context.deps, groupId).share.deadLetters ?? {}
  if (name === undefined) {
    const message = `The group ${groupId} has no errors.deadletterqueue.topic.name (the option deadLetters), so its dead jobs are only counted.`
    return { error: 'INVALID_CONFIG', message } as const
  }
  if (isOwn) return { ...done, name, topic: context.deps.storage.topicByName(name) ?? null }
  const hidden = refusalOf(context, topicRules.describe, name)
  if (hidden !== null)
    return { ...hidden, message: "Not authorised for the queue's dead-letter topic; that needs READ on it." }
  const found = topicFor(context, topicRules.read, { name })
  return found.error === 'NONE' ? { ...found, name } : found
}

function jobOf(letter: KafkaRecord, letterPartition: number, { topic, partition, offset }: LetterAddress): DeadJob {
  return {
    topic,
    partition,
    offset,
    diedAtMs: letter.timestampMs,
    ...causeOf(letter),
    ...namesIn(letter.headers),
    key: excerptOf(letter.key),
    value: excerptOf(letter.value),
    letter: { partition: letterPartition, offset: letter.offset },
  }
}

/** How long the search for a job's dead letter may take. */
const searchMsMax = 10_000

const nothing = { ...done, retried: 0, skipped: 0 }

/** The most dead letters of one id to look up one at a time. Beyond that, reading all letters is cheaper. */
const lookupsMax = 16

/** Retries or discards the job that is named, or else all dead jobs or those of a topic. Either counts as `retried`. */
export async function handleDeadJobs(
  context: RequestContext,
  caller: Caller,
  groupId: string,
  {
    discards = false,
    olderThanMs = 0,
    topic,
    ...asked
  }: BodyOf<'retry'> & { discards?: boolean; olderThanMs?: number; topic?: string },
): Promise<Done<Retried>> {
  const { gateway } = caller
  const { storage, clock } = gateway.queueDeps
  const refuseSource = (source: string) => gateway.refusal(topicRules.read, source)
  const job = asked.job === undefined && !('letter' in asked) ? null : namedJob(asked.job)
  if (job !== null && 'error' in job) return job
  const refusal = refuseQueueGroup(gateway, accessRules.offsetCommit, groupId) ?? (job && refuseSource(job.topic))
  if (refusal !== null) return refusal
  const source = topic === undefined ? null : await gateway.authorized(topicRules.read, topic)
  if (source !== null && source.error !== 'NONE') return source
  if (job !== null && 'id' in job) {
    const named = await findWithLetter(gateway, groupId, job)
    if (named.error !== 'NONE') return named
    if (!discards && named.job !== null && isUnfinished(named.job.state)) return nothing
  }
  // Catch up with the metadata: the group's dead-letter topic may just have been configured through another node.
  await storage.catchUp()
  const found = letterTopicOf(context, groupId)
  if (found.error !== 'NONE') return found
  const letterTopic = found.topic
  const diedUntilMs = olderThanMs > 0 ? clock.nowMs() - olderThanMs : Number.POSITIVE_INFINITY
  const deps = { ...gateway.queueDeps, handles: gateway.handles, refuseSource, discards, diedUntilMs }
  const run = async (retry: DeadLetterRetry) => {
    const discardAll = (only: LetterFilter) => forEachPage(context, caller, groupId, only, page => retry.discard(page))
    if (topic !== undefined)
      return discardAll((one, letter) => one.topic === topic && letter.timestampMs <= diedUntilMs)
    if (job === null) return retry.run()
    for (let lookups = 0; lookups < lookupsMax; lookups++) {
      const one = await findLetter(context, caller, groupId, job, asked.letter)
      if ('error' in one) return one.error === 'NONE' ? null : one
      const failed = await retry.runOne(one.job, one.letter)
      if (failed !== null || !discards || !('id' in job)) return failed
    }
    return discardAll(lettersOf(job))
  }
  const handled = letterTopic === null ? nothing : await retryDeadLetters(deps, groupId, letterTopic, run)
  const discardsAll = discards && job === null && olderThanMs === 0
  const result =
    discardsAll && handled.error === 'NONE' ? await forgetLetterless(context, caller, groupId, topic, handled) : handled
  const jobs = result.error === 'NONE' ? result.retried : null
  const what = discards ? 'discarded' : 'retried'
  const event: AuditEvent =
    job === null
      ? { event: `dead jobs ${what}`, group: groupId, jobs }
      : { event: `job ${what}`, group: groupId, topic: job.topic }
  // A failure may come after some of the jobs were handled.
  if (jobs !== 0) audit(context, event, jobs === null ? 'unknown' : 'success')
  return result
}

/** Visits the letters of dead jobs, without their content, up to the ends that their partitions have now. */
async function forEachPage(
  context: RequestContext,
  caller: Caller,
  groupId: string,
  only: LetterFilter,
  visit: (letters: readonly Letter[]) => Promise<Refused | null>,
): Promise<Refused | null> {
  const unretried = await unretriedRanges(context, groupId)
  if (unretried.error !== 'NONE') return unretried
  for (let resumeAt: JobPosition | null = { partition: 0, offset: 0 }; resumeAt !== null; ) {
    const letters: Letter[] = []
    const onListed = ({ letter: { partition } }: DeadJob, { offset, headers }: KafkaRecord) =>
      letters.push({ partition, offset, headers, key: null, value: null }) > 0
    const wanted: DeadPage = { limit: recordsPerRead, resumeAt, only, onListed, isFree: true }
    const page = await pageOf(context, caller, groupId, unretried, wanted)
    const failed = page.error === 'NONE' ? await visit(letters) : page
    if (failed !== null || page.error !== 'NONE') return failed
    resumeAt = page.next === null ? null : parsePageCursor(page.next)
  }
  return null
}

/**
 * Clears the counts of dead jobs if none of their dead letters is left, for example after retention. Those jobs would
 * otherwise count as dead for ever.
 */
async function forgetLetterless(
  context: RequestContext,
  caller: Caller,
  groupId: string,
  only: string | undefined,
  { retried, skipped }: Retried,
): Promise<Done<Retried>> {
  const { gateway, queues } = caller
  const described = await queues.describe(groupId, only)
  if (described.error !== 'NONE')
    return described.error === 'GROUP_ID_NOT_FOUND' ? { ...done, retried, skipped } : described
  if (!described.partitions.some(({ counts }) => counts?.dead)) return { ...done, retried, skipped }
  let left = 0
  const isCovered: LetterFilter = ({ topic }) => topic === (only ?? topic)
  const failed = await forEachPage(context, caller, groupId, isCovered, async letters => {
    left += letters.length
    return null
  })
  if (failed !== null) return failed
  for (const { topic, partition, counts } of left === 0 ? described.partitions : []) {
    const found = gateway.readable(topic)
    if (found.error !== 'NONE' || !counts?.dead) continue
    const request = { groupId, topicId: found.topic.id, partition, dead: counts.dead }
    const response = await gateway.queueDeps.leaders.change(forgetDeadApi, request)
    if (response?.errorCode !== 0) return failureIn(response) as Refused
    retried += response.forgotten
  }
  return { ...done, retried, skipped }
}

function lettersOf(job: JobAddress | JobHandle): LetterFilter {
  return (address, letter) =>
    'id' in job ? address.topic === job.topic && idIn(letter)?.toString() === job.id : isLetterOf(job, address)
}

/** Looks up a job's dead letter in the retry group's index. For an id, finds that of the job that died last. */
async function findLetter(
  context: RequestContext,
  caller: Caller,
  groupId: string,
  job: JobAddress | JobHandle,
  known: JobPosition | undefined,
): Promise<OneLetter | Done<Retried>> {
  if (known !== undefined && !('id' in job)) return { job, letter: known }
  const letters = await unretriedRanges(context, groupId)
  if (letters.error !== 'NONE') return letters
  if (letters.topicId === null) return nothing
  const found = await caller.gateway.handles.job(retryGroupPrefix + groupId, letters.topicId, letterIdOf(job))
  if (found.error !== 'NONE') return found
  if (found.job?.record == null) return nothing
  const headers = found.job.record.headers.map(([key, text]) => ({ key, value: Buffer.from(String(text)) }))
  const address = addressOf({ headers })
  return address !== null && letters.isDead(address)
    ? { job: address, letter: found.job }
    : searchLetter(context, caller, groupId, job)
}

/** Finds a job's dead letter by reading all letters. Needed if the newest letter is outdated. */
async function searchLetter(
  context: RequestContext,
  caller: Caller,
  groupId: string,
  job: JobAddress | JobHandle,
): Promise<OneLetter | Done<Retried>> {
  const { clock } = context.deps
  const only = lettersOf(job)
  const limit = 'id' in job ? recordsPerRead : 1
  let found: DeadJob | undefined
  let resumeAt: JobPosition | null = null
  for (const untilMs = clock.monotonicMs() + searchMsMax; clock.monotonicMs() < untilMs; ) {
    const page: Done<DeadJobs> = await deadJobs(context, caller, groupId, { limit, resumeAt, only })
    if (page.error !== 'NONE') return page
    for (const one of page.jobs) if (found === undefined || one.diedAtMs >= found.diedAtMs) found = one
    if (found !== undefined && (limit === 1 || page.next === null)) return { job: found, letter: found.letter }
    if (page.next === null) return nothing
    resumeAt = parsePageCursor(page.next)
  }
  const message = "There are too many dead letters to search. Name the job's letter, as the list of dead jobs shows it."
  return { error: 'POLICY_VIOLATION', message }
}
