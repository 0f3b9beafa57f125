/** Assembles a node's parts for calls by id, and sends their requests to the leaders. The caller has checked the ACLs. */

import type { TopicId } from '../../../base/ids.ts'
import { leaderHandlers } from '../../../broker/queues/leader-handlers.ts'
import { IndexedRecordBatch } from '../../../broker/queues/queue-batch.ts'
import type { Handler, Subsystem } from '../../../broker/request/handler.ts'
import { type Done, type FaultHooks, failureIn, type Refused, refusalFor } from '../../../engine/api/refusals.ts'
import type { Topic } from '../../../engine/api/storage.ts'
import type { JobState } from '../../../queues/types.ts'
import { type FoundJob, foundStates } from '../../../wire/queue-operations.ts'
import { readBatchHeader } from '../../../wire/record-batch.ts'
import { contentToJson, idKeyOf } from '../dedup/marks.ts'
import type { OlderJob, UnfinishedJobs } from '../dedup/unfinished-jobs.ts'
import { byLeader } from '../leaders/leader-router.ts'
import type { Acknowledgement, JobPosition } from '../model/api.ts'
import { isUnfinished, progressBytesMax, resultBytesMax } from '../model/found-job.ts'
import type { Found, JobHandles, ReportedReceipt } from '../node/job-handles.ts'
import type { QueueServiceDeps, QueueSubsystem } from '../node/node-queues.ts'
import { decodeEnd, foundJobOf, isEarlier, resultsTopicOf } from './ends.ts'
import { type IdIndexDeps, IdIndexes, leaderChanged } from './id-index.ts'
import { HandleLeader } from './leader.ts'
import { endLostJobs } from './lost-jobs.ts'
import {
  describeJobApi,
  findUnfinishedApi,
  foundPerIdMin,
  listEndsApi,
  type Response,
  readEndApi,
  reportJobsApi,
  watchJobApi,
} from './messages.ts'
import { JobResults, type JobResultsDeps } from './results.ts'

export interface HandleSubsystemDeps extends Omit<IdIndexDeps, 'fail'>, Pick<JobResultsDeps, 'append'>, FaultHooks {
  readonly queues: QueueSubsystem
}

const partitionsPerRequestMax = 1_000

export class HandleSubsystem implements Subsystem, UnfinishedJobs, JobHandles {
  readonly handlers: readonly Handler[]
  readonly indexes: IdIndexes
  readonly #queues: QueueServiceDeps

  constructor(deps: HandleSubsystemDeps) {
    const { loaded, service } = deps.queues
    this.#queues = service
    const fail = (error: unknown) => refusalFor(error, 'job ids', deps)
    this.indexes = new IdIndexes({ ...deps, fail })
    const leader = new HandleLeader(loaded, service.queueStorage, this.indexes)
    const results = new JobResults({ ...deps, queues: loaded, leader, indexes: this.indexes })
    loaded.lostJobListeners.push((queue, lost) => void endLostJobs({ ...deps, results }, queue, lost).catch(fail))
    const serve = leaderHandlers(service.failed)
    this.handlers = [
      serve(findUnfinishedApi, request => leader.findUnfinished(request)),
      serve(describeJobApi, request => leader.describe(request)),
      serve(watchJobApi, request => leader.watch(request)),
      serve(reportJobsApi, request => results.report(request)),
      serve(readEndApi, request => results.read(request)),
      serve(listEndsApi, request => results.list(request)),
    ]
  }

  close(): void {
    this.indexes.close()
  }

  async find(groupId: string, topicId: TopicId, keys: readonly string[]): ReturnType<UnfinishedJobs['find']> {
    const idKeys = Buffer.from(keys.join(''), 'latin1')
    return this.#askAll(topicId, where => this.#queues.leaders.change(findUnfinishedApi, { groupId, idKeys, ...where }))
  }

  async cancel(
    groupId: string,
    topicId: TopicId,
    jobs: readonly OlderJob[],
    running = false,
  ): ReturnType<UnfinishedJobs['cancel']> {
    const cancelling = Array.from(
      Map.groupBy(jobs, job => job.partition),
      ([partition, some]) => {
        const offsets = some.map(({ offset }) => offset)
        const superseded = some.flatMap(job => (job.isSuperseded ? job.offset : []))
        return this.#queues.leaders.changeJobs(
          { groupId, topicId, partition },
          { to: 'cancelled', offsets, superseded, running },
        )
      },
    )
    const all = await Promise.all(cancelling)
    const states = all.flatMap(done => (done.error === 'NONE' ? done.states : []))
    return all.find(done => done.error !== 'NONE') ?? { error: 'NONE', states }
  }

  async cancelAll(
    groupId: string,
    topicId: TopicId,
    id: string,
    running: boolean,
  ): ReturnType<JobHandles['cancelAll']> {
    if (!(await this.#queues.storage.catchUp())) return leaderChanged
    const states = new Set<JobState>()
    // Cancels only up to each partition's newest job in the first search, so that jobs added meanwhile stay.
    for (let newest: Map<number, number> | undefined; ; ) {
      const found = await this.find(groupId, topicId, [idKeyOf(topicId, Buffer.from(id))])
      if (found.error !== 'NONE') return found
      newest ??= new Map(found.jobs.toSorted((a, b) => a.offset - b.offset).map(job => [job.partition, job.offset]))
      const jobs = found.jobs.filter(job => job.offset <= (newest?.get(job.partition) ?? -1))
      const cancelled = await this.cancel(groupId, topicId, jobs, running)
      if (cancelled.error !== 'NONE') return cancelled
      for (const state of cancelled.states) states.add(state)
      if (found.jobs.length < foundPerIdMin || !cancelled.states.includes('waiting')) return { error: 'NONE', states }
    }
  }

  async job(groupId: string, topicId: TopicId, id: string): Promise<Found> {
    const { storage, leaders, forwarder } = this.#queues
    // The job may be in a partition that this node does not know yet.
    if (!(await storage.catchUp())) return leaderChanged
    const found = await this.#askAll(topicId, where => leaders.change(describeJobApi, { groupId, id, ...where }))
    if (found.error !== 'NONE') return found
    const jobs = found.jobs.map(jobOf).sort((a, b) => b.timestampMs - a.timestampMs)
    const job = jobs.find(({ state }) => isUnfinished(state)) ?? jobs[0] ?? null
    const results = resultsTopicOf(storage, topicId)
    if (typeof results === 'string' || (job !== null && job.state !== 'finished')) return { error: 'NONE', job }
    const request = { groupId, topicId, id, partition: job?.partition ?? -1, offset: job?.offset ?? -1 }
    const response = await forwarder.askLeader(results.id, 0, readEndApi, request, {
      direct: 'when leading',
      waitMs: 20_000,
    })
    if (response?.errorCode !== 0) return failureIn(response) as Refused
    const end = decodeEnd(response.end)
    // The result of an earlier job with this id must not pass for that of the newest.
    if (end === null || (job !== null && isEarlier(end, job))) return { error: 'NONE', job }
    return { error: 'NONE', job: foundJobOf(end) }
  }

  async watch(
    groupId: string,
    topicId: TopicId,
    { partition, offset }: JobPosition,
    waitMs: number,
  ): ReturnType<JobHandles['watch']> {
    const response = await this.#queues.leaders.change(watchJobApi, { groupId, topicId, partition, offset, waitMs })
    return failureIn(response) ?? { error: 'NONE', isOver: response?.isOver === true }
  }

  async report(
    groupId: string,
    topicId: TopicId,
    receipts: readonly ReportedReceipt[],
    given: readonly Acknowledgement[],
  ): ReturnType<JobHandles['report']> {
    const { leaders } = this.#queues
    const texts = given.map(textOf)
    const tooLarge = given.map(whyTooLarge)
    const all = receipts.map((receipt, i) => ({
      ...receipt,
      error: tooLarge[i] ?? receipt.error,
      text: tooLarge[i] === null ? (texts[i] ?? null) : null,
    }))
    const response = await leaders.change(reportJobsApi, {
      groupId,
      topicId,
      partition: all[0]!.partition,
      receipts: all,
    })
    const notStored = texts.map((text, i) => (text === null ? null : (tooLarge[i] ?? response?.notStored[i] ?? null)))
    return failureIn(response) ?? { error: 'NONE', notStored }
  }

  async #askAll<T>(
    topicId: TopicId,
    ask: (where: {
      topicId: TopicId
      partition: number
      partitions: number[]
    }) => Promise<{ errorCode: number; message: string; jobs: readonly T[] } | null>,
  ): Promise<Done<{ readonly jobs: readonly T[] }>> {
    const topic = this.#queues.storage.topicById(topicId)
    if (topic === undefined) return leaderChanged
    const lists = byLeader(topic, [...topic.partitions.keys()], index => index, partitionsPerRequestMax)
    const responses = await Promise.all(
      lists.map(partitions => ask({ topicId, partition: partitions[0]!, partitions })),
    )
    const refusal = responses.map(failureIn).find(one => one !== null)
    return refusal ?? { error: 'NONE', jobs: responses.flatMap(response => response?.jobs ?? []) }
  }
}

export function needsReport({ settings }: Topic, given: Acknowledgement): boolean {
  return textOf(given) !== null || (settings.keepResultsMs > 0 && ['accept', 'release', 'reject'].includes(given.type))
}

const textOf = ({ type, result, progress }: Acknowledgement) =>
  (type === 'accept' ? result : type === 'renew' ? progress : null) ?? null

function whyTooLarge(given: Acknowledgement): string | null {
  const [what, bytesMax] = given.type === 'accept' ? ['result', resultBytesMax] : ['progress', progressBytesMax]
  const bytes = Buffer.byteLength(textOf(given) ?? '')
  return bytes > bytesMax ? `The ${what} has at least ${bytes} bytes, and the limit is ${bytesMax}.` : null
}

function jobOf({ state, untilMs, batch, ...job }: Response<typeof describeJobApi>['jobs'][number]): FoundJob {
  const found = batch && new IndexedRecordBatch(readBatchHeader(batch), batch).record(0, true)
  const record = found && contentToJson(found)
  return {
    ...job,
    state: foundStates[state] ?? 'finished',
    untilMs: untilMs > 0 ? untilMs : null,
    result: null,
    record,
  }
}
