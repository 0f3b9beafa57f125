/**
 * Stores and finds the ends of jobs, at partition leaders. An end is appended while its job is still locked, and the
 * acknowledgement follows. So a crash in between repeats the job, and never leaves it finished without its result.
 */

import { canWait } from '../../../base/faults.ts'
import type { TopicId } from '../../../base/ids.ts'
import type { DeadLetterDeps } from '../../../broker/queues/dead-letters.ts'
import type { LoadedQueues } from '../../../broker/queues/loaded-queues.ts'
import { QueueDriver } from '../../../broker/queues/queue-driver.ts'
import { ok, type Refused } from '../../../engine/api/refusals.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import { sleep } from '../../../io/clock.ts'
import { within } from '../../../io/waits.ts'
import { none } from '../../../queues/offset-set.ts'
import { receiptActions } from '../../../wire/queue-operations.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { batchesOf } from '../../gateway/add-records.ts'
import { kindOfRefusal } from '../../gateway/refusal-kinds.ts'
import { batchesIn } from '../dedup/added-batches.ts'
import { idIn, idKeyOf } from '../dedup/marks.ts'
import { pageBytesMax } from '../leaders/job-lists.ts'
import { namesIn } from '../model/excerpts.ts'
import { decodeEnd, encodeEnd, endKeyOf, isEarlier, type JobEnd, resultsTopicOf } from './ends.ts'
import { type IdIndexes, type IdSource, leaderChanged, unreadable } from './id-index.ts'
import { type HandleLeader, hasLostItsId, readOneRecord } from './leader.ts'
import type { listEndsApi, Request, readEndApi, reportJobsApi } from './messages.ts'

export interface JobResultsDeps extends Pick<DeadLetterDeps, 'storage' | 'clock' | 'append'> {
  readonly queues: LoadedQueues
  readonly leader: HandleLeader
  readonly indexes: IdIndexes
}

type Receipt = Request<typeof reportJobsApi>['receipts'][number]

interface Report {
  readonly receipt: Receipt
  readonly queue: QueueDriver
  notStored: string | null
}

/** Longer than a failover of the results topic, and shorter than a client waits for a node. */
export const storeMsMax = 8_000
const againMs = 100
/**
 * A log can only be read forwards, so `list` goes back in steps of this many records. It stops at `stepsMax` or
 * `searchedBytesMax`.
 */
const stepRecords = 250
const stepsMax = 40
const searchedBytesMax = 4 << 20

export class JobResults {
  readonly #deps: JobResultsDeps

  constructor(deps: JobResultsDeps) {
    this.#deps = deps
  }

  async report({ groupId, topicId, receipts }: Request<typeof reportJobsApi>) {
    const { queues, leader, storage } = this.#deps
    const opened = new Map<number, QueueDriver>()
    for (const partition of new Set(receipts.map(receipt => receipt.partition))) {
      const led = queues.led({ topicId, partition })
      // A node that is stopping opens no queue, but still takes acknowledgements.
      const queue =
        ('error' in led ? led : queues.find(groupId, led)) ?? (await queues.open(groupId, { topicId, partition }, null))
      if (queue instanceof QueueDriver) opened.set(partition, queue)
      else if (queue.error !== 'OFFSET_NOT_AVAILABLE' && kindOfRefusal(queue.error) === 'unavailable') return queue
    }
    for (const queue of opened.values()) queue.use()
    const reports = receipts.map((receipt): Report | null => {
      const queue = opened.get(receipt.partition)
      return queue !== undefined && renew({ receipt, queue }) ? { receipt, queue, notStored: null } : null
    })
    const held = reports.filter(report => report !== null)
    for (const report of held) {
      const { action, offset, text } = report.receipt
      if (
        receiptActions[action] === 'renew' &&
        text !== null &&
        !leader.handlesOf(report.queue).setProgress(offset, text)
      )
        report.notStored = "The leader's memory for progress is full."
    }
    const isKept = storage.topicById(topicId)?.settings.keepResultsMs !== 0
    const ending = held.filter(report => isEnding(report) && (isKept || report.receipt.text !== null))
    if (ending.length > 0) await this.#storeWhileLocked(topicId, ending, held)
    // The next owner may inherit the locks, and must not accept their jobs without a report.
    if ([...opened.values()].some(({ isRetired }) => isRetired)) return leaderChanged
    return { ...ok, notStored: reports.map(report => report?.notStored ?? null) }
  }

  async read({ groupId, topicId, id, ...job }: Request<typeof readEndApi>) {
    const { clock, queues, indexes } = this.#deps
    const partition = await this.#led(topicId)
    if ('error' in partition) return partition
    const source = this.#sourceOf(topicId, partition)
    const index = indexes.of(partition, partition, () => source)
    const refusal = (await index.catchUp()) ?? (index.isCurrent() ? null : leaderChanged)
    if (refusal !== null) return refusal
    let newest: { readonly end: JobEnd; readonly kept: Buffer | null } | undefined
    for (const offset of index.offsetsOf(idKeyOf(topicId, endKeyOf(topicId, groupId, id)))) {
      const record = await readOneRecord(queues.cache, partition, offset)
      if (typeof record === 'string') return unreadable
      const end = record && decodeEnd(record.value)
      if (record === null || end === null) continue
      const kept = record.timestampMs + source.keepMs > clock.nowMs() ? record.value : null
      if (end.partition === job.partition && end.offset === job.offset) return { ...ok, end: kept }
      // A replaced job can end after its replacement.
      if (newest === undefined || (isEarlier(newest.end, end) && !isEarlier(end, newest.end))) newest = { end, kept }
    }
    return { ...ok, end: newest?.kept ?? null }
  }

  /** Lists a page of ends, newest first. It uses no index, so its cost does not depend on the number of ends. */
  async list({ groupId, topicId, before, limit, state, name }: Request<typeof listEndsApi>) {
    const partition = await this.#led(topicId)
    if ('error' in partition) return partition
    const source = this.#sourceOf(topicId, partition)
    const ofQueue = String(endKeyOf(topicId, groupId, null)).replace(/null]$/, '')
    const ends: { at: number; end: Buffer }[] = []
    const bytes = { searched: 0, listed: 0 }
    let next = Math.min(before, partition.highWatermark)
    for (let steps = 0; next > partition.logStartOffset; steps++, next -= stepRecords) {
      if (steps === stepsMax || bytes.searched >= searchedBytesMax) return { ...ok, ends, next }
      for (const { offset, timestampMs, key, value } of await this.#recordsBefore(source, next)) {
        bytes.searched += value?.length ?? 0
        const end = String(key).startsWith(ofQueue) ? decodeEnd(value) : null
        if (value === null || end?.endedAtMs === undefined) continue
        if (timestampMs + source.keepMs <= this.#deps.clock.nowMs()) return { ...ok, ends, next: 0 }
        if (end.state !== (state ?? end.state) || end.name !== (name ?? end.name)) continue
        if (ends.length >= limit || bytes.listed >= pageBytesMax) return { ...ok, ends, next: offset + 1 }
        ends.push({ at: offset, end: value })
        bytes.listed += value.length
      }
    }
    return { ...ok, ends, next: 0 }
  }

  async #recordsBefore(source: IdSource, to: number): Promise<KafkaRecord[]> {
    const from = to - stepRecords
    const search = { ...this.#deps.indexes.deps, ...source }
    const records: (KafkaRecord | null)[] = []
    for await (const batch of batchesIn(search, { from, to }, header => header.baseOffset < to))
      for (const offset of batch.offsets() ?? []) if (offset >= from && offset < to) records.push(batch.record(offset))
    return records.filter(record => record !== null).reverse()
  }

  async #led(topicId: TopicId): Promise<PartitionApi | Refused> {
    const { storage } = this.#deps
    const topic = resultsTopicOf(storage, topicId)
    // The sender knows the topic, so one of the two nodes lags behind the metadata.
    const partition = typeof topic === 'string' ? undefined : topic.partitions[0]
    // A former leader would miss the newest ends, and its lease does not prove that no other node has taken over.
    if (partition === undefined || !(await storage.catchUp())) return leaderChanged
    if (partition.leader !== storage.nodeId || !partition.isReady) return leaderChanged
    return partition
  }

  /** Renews all locks of the request meanwhile, so that a slow results topic makes no job run again. */
  async #storeWhileLocked(topicId: TopicId, ending: readonly Report[], held: readonly Report[]): Promise<void> {
    const { clock } = this.#deps
    const untilMs = clock.monotonicMs() + storeMsMax
    const mayGoOn = () => clock.monotonicMs() < untilMs && !held.some(({ queue }) => queue.isRetired)
    const left = new Set(ending)
    for (const report of left) report.notStored = 'The results topic did not respond in time.'
    const storing = (async () => {
      while (left.size > 0 && mayGoOn()) {
        await this.#store(topicId, left).catch(error => {
          if (!canWait(error)) throw error
        })
        if (left.size > 0) await sleep(clock, againMs)
      }
      return 'over'
    })()
    const renewMs = Math.min(held[0]!.queue.config.lockDurationMs / 4, 500)
    while ((await within(clock, renewMs, storing)) === null && mayGoOn()) held.forEach(renew)
  }

  /** One attempt. It leaves in `left` the reports that are worth another. */
  async #store(topicId: TopicId, left: Set<Report>): Promise<void> {
    const { storage, clock, append } = this.#deps
    const settle = (report: Report, notStored: string | null) => {
      report.notStored = notStored
      left.delete(report)
    }
    if (typeof resultsTopicOf(storage, topicId) === 'string' && !(await storage.catchUp())) return
    const topic = resultsTopicOf(storage, topicId)
    if (typeof topic === 'string') {
      for (const report of left) settle(report, topic)
      return
    }
    const keepsHistory = storage.topicById(topicId)?.settings.keepsHistory === true
    const drafts: { report: Report; key: Buffer; value: Buffer; timestampMs: number }[] = []
    for (const report of left) {
      const { groupId, reader, core } = report.queue
      const { offset } = report.receipt
      const record = await reader.record(offset)
      if (typeof record === 'string') continue
      const id = idIn(record)?.toString() ?? null
      if (record === null || (id === null && !keepsHistory)) {
        settle(report, 'The job has no id, or retention has deleted it.')
        continue
      }
      const timestampMs = Math.floor(clock.nowMs())
      const history = keepsHistory && {
        id,
        name: namesIn(record.headers).name,
        startedAtMs: core.lockedAtMs(offset),
        endedAtMs: timestampMs,
      }
      // A superseded job's end is stored without its id, so that the id keeps referring to the newer job.
      const key = endKeyOf(topicId, groupId, hasLostItsId(report.queue, offset) ? null : id)
      drafts.push({ report, key, value: encodeEnd({ ...endOf(report, record.timestampMs), ...history }), timestampMs })
    }
    for (const { members } of batchesOf([...drafts.keys()], drafts, topic)) {
      const batch = members.map(at => drafts[at]!)
      const outcome = await append(topic, topic.partitions[0]!, batch)
      if (kindOfRefusal(outcome.error) === 'unavailable') return
      for (const { report } of batch)
        settle(report, outcome.error === 'NONE' ? null : `${topic.name} refused it: ${outcome.message}`)
    }
  }

  #sourceOf(topicId: TopicId, partition: PartitionApi): IdSource {
    const { storage } = this.#deps
    const keepMsNow = () => storage.topicById(topicId)?.settings.keepResultsMs ?? 0
    const keepMs = keepMsNow()
    const leaderEpoch = partition.leaderEpoch
    const isLed = () => partition.leader === storage.nodeId && partition.leaderEpoch === leaderEpoch
    return {
      partition,
      keepMs,
      isCurrent: () => isLed() && keepMs === keepMsNow() && storage.topicById(partition.topicId) !== undefined,
      nextUnfinished: () => none,
      countUnfinished: () => 0,
      mayHaveIds: () => true,
      keysIn: batch => offset => {
        const key = batch.record(offset, true)?.key
        return key == null ? [] : [idKeyOf(topicId, key)]
      },
    }
  }
}

/** Returns whether the receipt still holds its lock. */
function renew({ queue, receipt: { offset, ownerEpoch, lockId } }: Omit<Report, 'notStored'>): boolean {
  const holder = { lockId, formerOwner: ownerEpoch === queue.ownerEpoch ? undefined : ownerEpoch }
  return (
    !queue.isRetired &&
    queue.core.acknowledge(holder, [{ from: offset, to: offset + 1, type: 'renew' }]).outcome === 'ok'
  )
}

function isEnding({ queue, receipt }: Report): boolean {
  const type = receiptActions[receipt.action]
  if (queue.core.isSuperseded(receipt.offset)) return type === 'accept'
  return (
    type === 'accept' || type === 'reject' || (type === 'release' && queue.core.jobAt(receipt.offset).isLastAttempt)
  )
}

function endOf({ queue, receipt: { partition, offset, action, error, text } }: Report, timestampMs: number): JobEnd {
  const job = { partition, offset, timestampMs, deliveries: queue.core.jobAt(offset).deliveries }
  if (receiptActions[action] === 'accept') return { ...job, state: 'completed', error, result: text }
  return { ...job, state: 'dead', error: error ?? queue.errors.of(offset), result: null }
}
