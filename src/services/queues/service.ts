/**
 * The queue API for HTTP, the command line, the text protocol and embedding programs. It works at any node, under the
 * caller's ACLs and quotas. A queue is a share group on a topic. Errors are returned as values; a rejected promise means
 * an invariant violation or a disk failure.
 */

import { type AccessRule, accessRules, topicRules } from '../../broker/access/api-permissions.ts'
import { ownHeaders } from '../../broker/queues/dead-letters.ts'
import { learnConfigsApi } from '../../broker/queues/messages.ts'
import { audit } from '../../broker/request/audit.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import { failure, failureIn } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BodyOf, Control, ResultOf } from '../../wire/queue-operations.ts'
import type { DeadJobs } from '../gateway/admin/types.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { cancelAllWithId, changeJob, findWholeJob } from './by-id.ts'
import type { DeadPage } from './dead-jobs.ts'
import { deadJobs, findDeadJob, handleDeadJobs, letterReaderOf } from './dead-jobs.ts'
import { contentToJson } from './dedup/marks.ts'
import { acknowledgeJobs, bytesOf, done, readable, takeJobs } from './deliveries.ts'
import { pageOfHistory } from './history.ts'
import { pageBytesMax } from './leaders/job-lists.ts'
import { byLeader } from './leaders/leader-router.ts'
import { unpackHeaders } from './leaders/messages.ts'
import { clearQueue, pageOfJobs } from './many-jobs.ts'
import { checkQueueGroup, type QueueInfo, refuseWrongGroup } from './missing-queues.ts'
import type { DescribedQueue, JobList } from './model/api.ts'
import {
  type Acknowledged,
  type Acknowledgement,
  type JobPage,
  type JobPosition,
  lastErrorOf,
  parsePageCursor,
  type QueueDescription,
  type Scrape,
  type TakenRecords,
  type TakeRequest,
} from './model/api.ts'
import { totalsOf } from './model/counts.ts'
import type { Excerpt } from './model/excerpts.ts'
import type { JobHandle } from './model/found-job.ts'
import { refuseQueueGroup } from './model/group-ids.ts'
import type { Found } from './node/job-handles.ts'
import type { QueueServiceDeps } from './node/node-queues.ts'
import { countsOf } from './partition-counts.ts'
import type { QueueSettings } from './setup.ts'
import { refuseCreation, setUpQueue, storePause } from './setup.ts'

const jobsPerPageMax = 1_000
const partitionsPerRequestMax = 1_000

/** How long the creation of a queue waits for the leaders of a new topic. */
const leaderWaitMsMax = 2_000
const configSyncMsMax = 2_000
const createRetryMs = 20
const lettersWaitMsMax = 2_000
const lettersRetryMs = 5

const invalidPosition = failure('INVALID_REQUEST', 'A partition and an offset must be whole numbers of at least 0.')

export const queuesOf = (gateway: Gateway): QueueService => new QueueService(gateway)

type Result<Name extends Control> = Promise<Done<ResultOf<Name>>>
type Controls = { [Name in Control]: (groupId: string, body: BodyOf<Name>, signal?: AbortSignal) => Result<Name> }

export function runControl<Name extends Control>(
  gateway: Gateway,
  groupId: string,
  name: Name,
  body: BodyOf<Name>,
  signal?: AbortSignal,
): Result<Name> {
  const service: Controls = queuesOf(gateway)
  return service[name](groupId, body, signal)
}

export class QueueService {
  readonly #deps: QueueServiceDeps
  readonly #gateway: Gateway

  constructor(gateway: Gateway) {
    this.#deps = gateway.queueDeps
    this.#gateway = gateway
  }

  /** Creates a queue's missing topics, and stores the group configs that differ from the settings. */
  setup(groupId: string, { topic, ...settings }: { readonly topic: string } & QueueSettings): Promise<Done> {
    const create = () => this.create(groupId, topic)
    return this.#gateway.withContext('setUpQueue', context =>
      setUpQueue(this.#gateway, context, { groupId, topic, settings }, create),
    )
  }

  /**
   * Sums a queue's job counts. A job counts as dead once its letter is written. A program that has asked for no letters
   * does not expect that delay, so the call waits a moment for the broker's own.
   */
  async info(groupId: string, { topic }: { readonly topic: string }): Promise<Done<QueueInfo>> {
    const { clock, configOf } = this.#deps
    let counts = await this.#count(groupId, topic)
    if (counts.error !== 'NONE' || configOf(groupId).deadLetters?.isOwn !== true) return counts
    const dead = counts.dead + counts.deadLettersWaiting
    const untilMs = clock.monotonicMs() + lettersWaitMsMax
    while (counts.error === 'NONE' && counts.deadLettersWaiting > 0 && counts.deadLetterProblem === null) {
      if (counts.dead >= dead || clock.monotonicMs() >= untilMs) break
      await sleep(clock, lettersRetryMs)
      counts = await this.#count(groupId, topic)
    }
    return counts
  }

  /** Fails if a partition's leader does not respond, because a partial sum would be too low. */
  async #count(groupId: string, topic: string): Promise<Done<QueueInfo>> {
    const described = await this.describe(groupId, topic)
    if (described.error !== 'NONE') return described
    const { hasBegun } = described
    const checked = hasBegun ? null : await checkQueueGroup(this.#gateway, groupId)
    if (checked !== null && checked.error !== 'NONE') return checked
    const withoutCounts = described.partitions.find(({ counts }) => counts === null)
    if (withoutCounts !== undefined)
      return failure(
        'LEADER_NOT_AVAILABLE',
        `${topic}-${withoutCounts.partition} has no counts: ${withoutCounts.problem}`,
      )
    const totals = totalsOf(described.partitions.flatMap(({ counts }) => counts ?? []))
    return { error: 'NONE', ...totals, hasBegun, lastError: lastErrorOf(described.partitions) }
  }

  /**
   * Cancels a job by its id or position, or all jobs with an id. Resolves when that is durable. Needs READ on the group
   * and on the topic. First checks the group, because a client that has left it out may name the wrong one.
   */
  cancel(groupId: string, job: BodyOf<'cancel'>): Result<'cancel'> {
    return this.#gateway.withContext(
      'cancelJob',
      async ({ deps }) =>
        (await refuseWrongGroup(this.#gateway, deps, groupId, job.topic)) ??
        (job.all
          ? cancelAllWithId(this.#gateway, groupId, job)
          : changeJob(this.#gateway, groupId, job, position =>
              this.#cancelOrPromote('cancelled', groupId, job.topic, position, job.running),
            )),
    )
  }

  /** Ends a waiting job's delay or backoff. Resolves when that is durable. Needs READ on the group and on the topic. */
  promote(groupId: string, job: BodyOf<'promote'>): Result<'promote'> {
    const promote = (position: JobPosition) => this.#cancelOrPromote('promoted', groupId, job.topic, position)
    return changeJob(this.#gateway, groupId, job, promote).catch(this.#deps.failed)
  }

  /**
   * Finds a job by its id, after waiting up to `waitMs` for it to finish. Needs DESCRIBE on the group and READ on the
   * topic.
   */
  async job(groupId: string, request: BodyOf<'job'>, signal?: AbortSignal): Promise<Found> {
    const found = await findWholeJob(this.#gateway, groupId, request, signal).catch(this.#deps.failed)
    this.#gateway.charge('consumer_byte_rate', JSON.stringify(found).length)
    return found
  }

  /** Lists a page of the jobs that have ended. Needs the same ACLs as `job`. */
  history(groupId: string, request: BodyOf<'history'>): Result<'history'> {
    return this.#gateway.withContext('history', async (): Result<'history'> => {
      const found = refuseInvalidLimit(request.limit) ?? (await this.#authorizeListing(groupId, request.topic))
      if (found.error !== 'NONE') return found
      const page =
        (await this.#refuseIfNoQueue(groupId, found.topic)) ??
        (await pageOfHistory(this.#gateway, groupId, found.topic, request))
      this.#gateway.charge('consumer_byte_rate', JSON.stringify(page).length)
      return page
    })
  }

  pause(groupId: string): Promise<Done> {
    return this.#pause(groupId, true)
  }

  resume(groupId: string): Promise<Done> {
    return this.#pause(groupId, false)
  }

  deadJobs(groupId: string, page: DeadPage): Promise<Done<DeadJobs>> {
    const gateway = this.#gateway
    return gateway.withContext('deadJobs', context => deadJobs(context, { gateway, queues: this }, groupId, page))
  }

  /** Finds the dead job with this id that a retry would requeue. Needs the same ACLs as `deadJobs`. */
  deadJob(groupId: string, job: JobHandle): ReturnType<typeof findDeadJob> {
    const gateway = this.#gateway
    return gateway.withContext('deadJob', context => findDeadJob(context, { gateway, queues: this }, groupId, job))
  }

  /**
   * Creates the queue if the group has no state for the topic, so that it is listed before a worker has used it. Needs
   * READ or ALTER_CONFIGS on the group, and DESCRIBE on the topic.
   */
  create(groupId: string, topic: string): Promise<Done> {
    return this.#create(groupId, topic).catch(this.#deps.failed)
  }

  /**
   * Locks records at one partition leader and returns them. Resolves as soon as a record is available, or with none
   * after `waitMs`. Needs READ on the group and on the topic. Charges `consumer_byte_rate`; as after a read, the caller
   * must apply the throttle time.
   */
  take(request: TakeRequest): Promise<Done<TakenRecords>> {
    return takeJobs(this.#gateway, request).catch(this.#deps.failed)
  }

  /**
   * Resolves when all acknowledgements are durable, with one result for each, in order. Needs READ on the group and on
   * the topic. With `mayWait`, they take effect at once, but their write may wait a moment for others.
   */
  acknowledge(
    groupId: string,
    topic: string,
    acknowledgements: readonly Acknowledgement[],
    mayWait = false,
  ): Promise<Done<{ readonly results: readonly Done<Acknowledged>[] }>> {
    return acknowledgeJobs(this.#gateway, groupId, topic, acknowledgements, mayWait).catch(this.#deps.failed)
  }

  /**
   * Returns the queue's job counts for all partitions of `topic`. Without a topic, it covers every topic that the group
   * has used and the caller may describe. Needs DESCRIBE on the group.
   *
   * With `scrape` (for metrics), the call waits at most `scrape.waitMs` for leaders, and a leader that is short of
   * memory does not load the queue just to count it. `hasBegun` is true if the group has stored state for one of the
   * topics, and a worker has asked it for a record.
   */
  describe(groupId: string, topic?: string, scrape?: Scrape): Promise<Done<DescribedQueue>> {
    return this.#describe(groupId, topic, scrape).catch(this.#deps.failed)
  }

  /**
   * Requeues the records that the group's dead letters refer to, with a delivery count of 0. Each dead letter is
   * retried once. Needs READ on the group, on its dead-letter topic and on the records' topics. With `job`, it
   * retries only that one.
   */
  retry(groupId: string, request: BodyOf<'retry'> = {}): Result<'retry'> {
    const gateway = this.#gateway
    return gateway.withContext('retryDeadJobs', context =>
      handleDeadJobs(context, { gateway, queues: this }, groupId, request),
    )
  }

  /** Discards dead jobs: they stay finished and no longer count as dead. Selects jobs and checks ACLs like `retry`. */
  async discard(groupId: string, request: BodyOf<'discard'>): Result<'discard'> {
    if (request.job !== undefined && (request.olderThanMs ?? request.topic) !== undefined)
      return failure('INVALID_REQUEST', 'Give either a job or olderThanMs and topic.')
    const gateway = this.#gateway
    const done = await gateway.withContext('discardDeadJobs', context =>
      handleDeadJobs(context, { gateway, queues: this }, groupId, { ...request, discards: true }),
    )
    return done.error === 'NONE' ? { error: 'NONE', discarded: done.retried } : done
  }

  /** Returns which of these offsets of the group's dead-letter topic have been retried. Needs DESCRIBE on the group. */
  retriedAmong(
    groupId: string,
    letterTopic: string,
    partition: number,
    offsets: readonly number[],
  ): Promise<Done<{ readonly offsets: ReadonlySet<number> }>> {
    return this.#retriedAmong(groupId, letterTopic, partition, offsets).catch(this.#deps.failed)
  }

  /** Lists jobs by partition and offset. Needs DESCRIBE on the group and READ on the topic. */
  async list(groupId: string, topic: string, page: JobPage): Promise<Done<JobList>> {
    const listed = await this.#list(groupId, topic, page, false).catch(this.#deps.failed)
    if (listed.error !== 'NONE') return listed
    const jobs = listed.jobs.map(({ whole: _, ...job }) => ({
      ...job,
      key: job.key as Excerpt | null,
      value: job.value as Excerpt | null,
    }))
    return { ...listed, jobs }
  }

  /** Lists a page of jobs in one state, including dead ones, with their whole records. Charges `consumer_byte_rate`. */
  async jobs(groupId: string, { topic, state, limit = 100, after }: BodyOf<'jobs'>): Result<'jobs'> {
    const resumeAt = parsePageCursor(after ?? '0-0')
    if (resumeAt === null) return failure('INVALID_REQUEST', 'after must be the `next` of the previous page.')
    const refusal = refuseInvalidLimit(limit)
    if (refusal !== null) return refusal
    if (state === 'dead') return this.#listWholeDeadJobs(groupId, topic, { limit, resumeAt })
    const listed = await this.#list(groupId, topic, { state, limit, resumeAt }, true).catch(this.#deps.failed)
    if (listed.error !== 'NONE') return listed
    const jobs = listed.jobs.map(({ whole, name: _name, id: _id, ...job }) => {
      const { key = null, value = null, headers = null } = whole ?? {}
      const content = { key, value, headers: unpackHeaders(headers) }
      this.#gateway.charge('consumer_byte_rate', bytesOf(content))
      return { ...job, ...contentToJson(content) }
    })
    return { error: 'NONE', jobs, next: listed.next }
  }

  async #listWholeDeadJobs(groupId: string, topic: string, page: DeadPage): Result<'jobs'> {
    const jobs: ResultOf<'jobs'>['jobs'][number][] = []
    let bytes = 0
    const onListed: DeadPage['onListed'] = ({ partition, offset, deliveries, error }, letter) => {
      jobs.push({
        ...contentToJson({ ...letter, headers: ownHeaders(letter) }),
        timestampMs: letter.timestampMs,
        partition,
        offset,
        deliveries: deliveries ?? 0,
        untilMs: 0,
        error,
      })
      bytes += bytesOf(letter)
      return bytes < pageBytesMax
    }
    const listed = await this.deadJobs(groupId, { ...page, only: job => job.topic === topic, onListed })
    return listed.error === 'NONE' ? { error: 'NONE', jobs, next: listed.next } : listed
  }

  /** Cancels all jobs that no worker has locked, under the ACLs of `cancel`. Resolves when that is durable. */
  clear(groupId: string, request: BodyOf<'clear'>) {
    return this.#gateway.withContext<Done<{ readonly cancelled: number }>>('clearQueue', async context => {
      const { deps } = context
      const found = await readable(this.#gateway, groupId, request.topic)
      if (found.error !== 'NONE') return found
      const { topic } = found
      const refusal =
        (await refuseWrongGroup(this.#gateway, deps, groupId, topic.name)) ??
        (await this.#refuseIfNoQueue(groupId, topic))
      if (refusal !== null) return refusal
      const cleared = await clearQueue({ leaders: this.#deps.leaders, groupId, topic }, request.keepDelayed === true)
      const jobs = cleared.error === 'NONE' ? cleared.cancelled : null
      // A failure may come after some of the jobs were cancelled.
      audit(
        context,
        { event: 'queue cleared', group: groupId, topic: topic.name, jobs },
        jobs === null ? 'unknown' : 'success',
      )
      return cleared
    })
  }

  /**
   * Pauses or resumes the group. When this resolves, the running leaders have applied the change. It waits at most two
   * seconds for another node.
   */
  async #pause(groupId: string, isPaused: boolean): Promise<Done> {
    const { learnConfigs, forwarder, failed } = this.#deps
    const stored = await this.#gateway.withContext('pauseQueue', context =>
      storePause(this.#gateway, context, groupId, isPaused),
    )
    if (stored.error !== 'NONE') return stored
    await Promise.all([
      learnConfigs(groupId),
      forwarder.askOthers(learnConfigsApi, { groupId }, configSyncMsMax),
    ]).catch(failed)
    return stored
  }

  async #retriedAmong(groupId: string, name: string, partition: number, offsets: readonly number[]) {
    const reader = letterReaderOf(this.#gateway, groupId)
    const found =
      this.#refuseGroup(accessRules.describeGroups, groupId) ?? (await reader.authorized(topicRules.read, name))
    if (found.error !== 'NONE') return found
    const queue = { groupId: retryGroupPrefix + groupId, topicId: found.topic.id, partition }
    const had = await this.#deps.leaders.changeJobs(queue, { to: 'unchanged', offsets })
    if (had.error !== 'NONE') return had
    return { error: 'NONE', offsets: new Set(offsets.filter((_, i) => had.states[i] === 'finished')) } as const
  }

  async #cancelOrPromote<To extends 'cancelled' | 'promoted'>(
    to: To,
    groupId: string,
    name: string,
    job: JobPosition,
    running = false,
  ): Promise<Done<{ readonly outcome: To | 'locked' | 'finished' | 'unknown' }>> {
    const found = isValidPosition(job) ? await readable(this.#gateway, groupId, name) : invalidPosition
    if (found.error !== 'NONE') return found
    const { partition, offset } = job
    const refusal = await this.#refuseIfNoQueue(groupId, found.topic)
    if (refusal !== null) return refusal
    if (partition >= found.topic.partitions.length) return { error: 'NONE', outcome: 'unknown' }
    const queue = { groupId, topicId: found.topic.id, partition }
    const had = await this.#deps.leaders.changeJobs(queue, { to, offsets: [offset], running })
    if (had.error !== 'NONE') return had
    const [state = 'unread'] = had.states
    if (state === 'waiting' || (running && state === 'locked'))
      this.#gateway.audit({ event: `job ${to}`, group: groupId, topic: name })
    return { error: 'NONE', outcome: state === 'waiting' ? to : state === 'unread' ? 'unknown' : state }
  }

  async #refuseIfNoQueue(groupId: string, { id, name }: Topic): Promise<Refused | null> {
    const { error, queues } = await this.#deps.queueStorage.summaries(groupId)
    if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND') return coordinatorUnavailable(groupId, error)
    if (queues.some(({ topicId }) => topicId === id)) return null
    return failure('GROUP_ID_NOT_FOUND', `The group ${groupId} has no queue on ${name}. Check the name of the group.`)
  }

  async #list(groupId: string, name: string, page: JobPage, isWhole: boolean) {
    const found = await this.#authorizeListing(groupId, name)
    if (found.error !== 'NONE') return found
    const { topic } = found
    const { leaders } = this.#deps
    // An unknown queue has no locked or delayed jobs, but all records would pass for its ready ones.
    const isEmptyIfUnknown = !isWhole && (page.state === 'locked' || page.state === 'delayed')
    const refusal = isEmptyIfUnknown ? null : await this.#refuseIfNoQueue(groupId, topic)
    const described = refusal ?? (await this.#describe(groupId, name))
    if (described.error !== 'NONE') return described
    const listed = await pageOfJobs({ leaders, groupId, topic }, described.partitions, page, isWhole)
    return listed.error === 'NONE' ? { ...listed, lastError: lastErrorOf(described.partitions) } : listed
  }

  async #create(groupId: string, name: string): Promise<Done> {
    const { queueStorage, leaders, clock } = this.#deps
    const found = refuseCreation(this.#gateway, groupId) ?? (await this.#gateway.authorized(topicRules.describe, name))
    if (found.error !== 'NONE') return found
    const { topic } = found
    const { queues } = await queueStorage.summaries(groupId)
    if (queues.some(({ topicId }) => topicId === topic.id)) return done
    const all = topic.partitions.map(({ index }) => ({ partition: index, isStored: false }))
    for (const untilMs = clock.monotonicMs() + leaderWaitMsMax; ; await sleep(clock, createRetryMs)) {
      const requests = byLeader(topic, all, ({ partition }) => partition, partitionsPerRequestMax).map(
        async partitions => {
          const response = await leaders.describe({ groupId, topicId: topic.id, partitions }, undefined, true)
          return partitions.map((_, i) => failureIn(response) ?? failureIn(response?.partitions[i] ?? null))
        },
      )
      // One stored partition makes the queue known. The others are counted without state until a worker uses them.
      const failures = (await Promise.all(requests)).flat()
      if (failures.includes(null)) {
        this.#gateway.audit({ event: 'queue created', group: groupId, topic: name })
        return done
      }
      const { error, message } = failures[0] as Refused
      if (error === 'GROUP_ID_NOT_FOUND' || error === 'POLICY_VIOLATION') return failure(error, message)
      if (clock.monotonicMs() >= untilMs) return failure('LEADER_NOT_AVAILABLE', message)
    }
  }

  async #describe(groupId: string, name: string | undefined, scrape?: Scrape): Promise<Done<DescribedQueue>> {
    const { storage, queueStorage } = this.#deps
    const refusal = this.#refuseGroup(accessRules.describeGroups, groupId)
    if (refusal !== null) return refusal
    const named = name === undefined ? null : await this.#gateway.authorized(topicRules.describe, name)
    if (named !== null && named.error !== 'NONE') return named
    const noGroup = failure('GROUP_ID_NOT_FOUND', `There is no share group ${groupId}.`)
    const { error, queues, isUnused } = await queueStorage.summaries(groupId)
    if (error === 'GROUP_ID_NOT_FOUND' && named === null) return noGroup
    if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND') return coordinatorUnavailable(groupId, error)
    const stored = new Set(queues.map(({ topicId, partition }) => `${topicId} ${partition}`))
    const used = [...new Set(queues.map(({ topicId }) => topicId))].flatMap(id => storage.topicById(id) ?? [])
    const visible = used.filter(topic => this.#gateway.permits(topicRules.describe, topic.name))
    const topics = named === null ? visible.sort((a, b) => (a.name < b.name ? -1 : 1)) : [named.topic]
    const described = await Promise.all(topics.map(topic => this.#describeTopic(groupId, topic, stored, scrape)))
    return {
      error: 'NONE',
      partitions: described.flat(),
      hasBegun: isUnused !== true && topics.some(({ id }) => used.some(one => one.id === id)),
      ...(named === null && visible.length < used.length && { hasHiddenTopics: true }),
    }
  }

  async #describeTopic(
    groupId: string,
    topic: Topic,
    stored: ReadonlySet<string>,
    scrape?: Scrape,
  ): Promise<QueueDescription[]> {
    const allPartitions = topic.partitions.map(({ index }) => ({
      partition: index,
      isStored: stored.has(`${topic.id} ${index}`),
    }))
    const descriptions: QueueDescription[] = []
    // A job's last error may quote its record, so only a caller with READ on the topic sees it.
    const mayRead = () => this.#gateway.permits(topicRules.read, topic.name)
    const requests = byLeader(topic, allPartitions, ({ partition }) => partition, partitionsPerRequestMax).map(
      async partitions => {
        const response = await this.#deps.leaders.describe({ groupId, topicId: topic.id, partitions }, scrape)
        for (const [i, { partition }] of partitions.entries()) {
          const reported = response?.partitions[i] ?? null
          const problem = (failureIn(response) ?? failureIn(reported))?.message ?? null
          const counts = reported === null || problem !== null ? null : countsOf(reported, mayRead)
          descriptions[partition] = { topic: topic.name, partition, counts, problem }
        }
      },
    )
    await Promise.all(requests)
    return descriptions
  }

  #authorizeListing(groupId: string, topic: string): Refused | ReturnType<Gateway['authorized']> {
    return this.#refuseGroup(accessRules.describeGroups, groupId) ?? this.#gateway.authorized(topicRules.read, topic)
  }

  #refuseGroup(rule: AccessRule, groupId: string): Refused | null {
    return refuseQueueGroup(this.#gateway, rule, groupId)
  }
}

function refuseInvalidLimit(limit = 1): Refused | null {
  if (Number.isInteger(limit) && limit >= 1 && limit <= jobsPerPageMax) return null
  return failure('INVALID_REQUEST', `limit must be a whole number from 1 to ${jobsPerPageMax}.`)
}

const isValidPosition = ({ partition, offset }: JobPosition) =>
  [partition, offset].every(n => Number.isSafeInteger(n) && n >= 0)

function coordinatorUnavailable(groupId: string, error: KafkaErrorName): Refused {
  return failure(error, `The coordinator of group ${groupId} does not respond; try again.`)
}
