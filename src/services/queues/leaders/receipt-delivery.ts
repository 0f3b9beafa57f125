/**
 * The partition leader's side of the queue API for non-Kafka clients: delivers decoded records, each with a receipt
 * for acknowledging it. Each method handles one request of `messages.ts`. The sending node, which may be this one, has
 * already authorized the client.
 */

import { canWait } from '../../../base/faults.ts'
import type { Offset } from '../../../base/ids.ts'
import { leaderFailed } from '../../../broker/queues/leader-handlers.ts'
import type { LoadedQueues } from '../../../broker/queues/loaded-queues.ts'
import { QueueDriver } from '../../../broker/queues/queue-driver.ts'
import { type LockedRecords, searchMsMax } from '../../../broker/queues/queue-takes.ts'
import { expiresByTime, isKeptFor } from '../../../broker/queues/retention.ts'
import { untilCalled } from '../../../broker/queues/waits.ts'
import { type LookupBudget, RecordTimestampCache } from '../../../broker/records/record-timestamp-cache.ts'
import { internalHandler } from '../../../broker/request/handler.ts'
import type { QueueId } from '../../../coordinator/groups/share/queue-storage.ts'
import type { Refused } from '../../../engine/api/refusals.ts'
import { coded, failure, ok } from '../../../engine/api/refusals.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import { noNextRecord } from '../../../engine/partition/next-record-time.ts'
import type { Clock } from '../../../io/clock.ts'
import { nextTurn } from '../../../io/turns.ts'
import { within } from '../../../io/waits.ts'
import { receiptHolder } from '../../../queues/handover.ts'
import { type KafkaErrorName, kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import { receiptActions } from '../../../wire/queue-operations.ts'
import type { TakenRecord } from '../model/api.ts'
import { notReached } from './job-controls.ts'
import {
  acknowledgeApi,
  describeApi,
  formatReceipt,
  itemsMax,
  type LockResult,
  lockApi,
  packLock,
  watchApi,
} from './messages.ts'

type Request<A extends { readonly request: unknown }> = Body<A['request']>
type Response<A extends { readonly response: unknown }> = Body<A['response']>
export type LockRequest = Omit<Request<typeof lockApi>, 'only'> & { readonly only?: number }
type TakeEntry = Request<typeof lockApi>['takes'][number]
type ReceiptAcknowledgement = Request<typeof acknowledgeApi>['receipts'][number]
type PartitionDescription = Response<typeof describeApi>['partitions'][number]

/** A partition of an AcknowledgeReceipts request. */
interface AcknowledgeTarget {
  queue: QueueDriver | undefined
  /** The error if the queue is not loaded, or else the result of its write. */
  error: KafkaErrorName
  isChanged: boolean
  storing: Promise<KafkaErrorName> | undefined
}

/** The errors from loading a queue which prove that the queue has no locks. */
const errorsImplyingNoLocks: ReadonlySet<KafkaErrorName> = new Set([
  'OFFSET_NOT_AVAILABLE',
  'GROUP_ID_NOT_FOUND',
  'INVALID_GROUP_ID',
  'UNKNOWN_TOPIC_ID',
  'UNKNOWN_TOPIC_OR_PARTITION',
])
/** Size limit of a response. The entry of `takes` that exceeds the limit is the last one served. */
const responseBytesMax = 8 << 20
const failedPartitionRetryMs = 250
const undecodedPerStep = 50
/**
 * Maximum number of record timestamp lookups per metrics scrape, since each may read from disk. Later scrapes look up
 * the rest.
 */
const scrapeLookupsMax = 200

export class GatewayQueueDelivery {
  readonly handlers = [
    internalHandler(
      lockApi,
      request => this.lock(request).then(packLock),
      error => ({ ...leaderFailed(error), isDrained: true }),
    ),
    internalHandler(watchApi, request => this.watch(request), leaderFailed),
    internalHandler(acknowledgeApi, request => this.acknowledge(request), leaderFailed),
    internalHandler(describeApi, request => this.describe(request), leaderFailed),
  ]
  readonly #queues: LoadedQueues
  readonly #clock: Clock
  readonly #timestamps = new RecordTimestampCache()

  constructor(queues: LoadedQueues, clock: Clock) {
    this.#queues = queues
    this.#clock = clock
  }

  async lock({ takes, only = -1, ...request }: LockRequest): Promise<LockResult> {
    const { queues, failed } = await this.#open(request)
    if (only >= 0 && queues[0] !== undefined) return lockOne(queues[0], only)
    const untilMs = this.#clock.monotonicMs() + searchMsMax
    const served: TakenRecord[][] = []
    const responseSize = { records: 0, bytes: 0 }
    // Round-robin: each entry of `takes` starts at a different partition, and fills up from the following ones.
    const rotation = queues.filter(queue => queue.takes.hasRecords)
    for (const take of takes) {
      if (
        responseSize.bytes >= responseBytesMax ||
        (served.length > 0 && responseSize.records + take.recordsMax > itemsMax)
      )
        break
      const records = await this.#fill(rotation, take, responseSize, untilMs)
      if (records.length === 0) break
      served.push(records)
    }
    const unread = queues.find(queue => queue.takes.readError !== 'NONE')
    const behind = queues.some(({ takes }) => takes.ahead.isHolding) ? readingAhead : null
    const problem = failed ?? (unread === undefined ? behind : readFailure(unread))
    const isDrained = !queues.some(queue => queue.takes.hasRecords || queue.isRetired)
    return { ...(problem === null ? ok : coded(problem)), isDrained, takes: served }
  }

  /** Like `lock` for one record, if that needs no wait and overtakes no consumer. Otherwise returns null. */
  tryLockCached(groupId: string, id: QueueId, bytesMax: number): Promise<TakenRecord[]> | null {
    const queue = this.#queues.opened(groupId, id)
    if (queue?.takes.canLockWithoutWait !== true) return null
    const untilMs = this.#clock.monotonicMs() + searchMsMax
    return this.#fill([queue], { recordsMax: 1, bytesMax }, { records: 0, bytes: 0 }, untilMs)
  }

  async watch({ waitMs, ...request }: Request<typeof watchApi>): Promise<Response<typeof watchApi>> {
    const { queues, failed } = await this.#open(request)
    if (queues.some(queue => queue.takes.hasRecords || queue.isRetired)) return ok
    // No event signals that a failed partition is usable again, so end the long poll early and let the requesting node
    // retry.
    const lists = queues.map(({ takes }) => takes.watchers)
    await untilCalled(lists, this.#clock, failed === null ? waitMs : Math.min(waitMs, failedPartitionRetryMs))
    return ok
  }

  async acknowledge(request: Request<typeof acknowledgeApi>): Promise<Response<typeof acknowledgeApi>> {
    const { groupId, receipts, mayWait } = request
    const { allowsRenewal, lockDurationMs } = this.#queues.configOf(groupId)
    const targets = this.#targetsOf(request)
    let delayErrors: ReadonlyMap<ReceiptAcknowledgement, KafkaErrorName> | undefined
    if (receipts.some(receipt => targets.get(receipt.partition)?.queue === undefined || isDelayed(receipt))) {
      await this.#load(request, targets)
      delayErrors = await validateDelays(receipts, targets)
      // A queue may have been retired meanwhile.
      for (const [partition, target] of targets) target.queue = this.#loaded(request, partition)
    }
    for (const { queue } of targets.values()) queue?.use()
    const cancelled: number[] = []
    const outcomes = receipts.map((receipt, at) => {
      const target = targets.get(receipt.partition) as AcknowledgeTarget
      const type = receiptActions[receipt.action]
      if (type === undefined || (type === 'renew' && !allowsRenewal)) return 'INVALID_REQUEST'
      if (target.queue === undefined) return target.error
      const isCancelled = type !== 'accept' && target.queue.core.isCancelled(receipt.offset)
      if (isCancelled) cancelled.push(at)
      const error = isCancelled
        ? this.#apply(target.queue, type, { ...receipt, error: null }, mayWait)
        : (delayErrors?.get(receipt) ?? this.#apply(target.queue, type, receipt, mayWait))
      if (error !== 'NONE' || type === 'renew' || type === 'giveBack') return error
      target.isChanged = true
      return target
    })
    for (const target of targets.values()) {
      if (target.isChanged) target.storing = target.queue?.writes.durable(mayWait)
      else target.queue?.settle()
    }
    for (const target of targets.values()) if (target.storing !== undefined) target.error = await target.storing
    const errorCodes = outcomes.map(outcome => kafkaErrors[typeof outcome === 'string' ? outcome : outcome.error])
    return { errorCode: ok.errorCode, message: ok.message, lockMs: lockDurationMs, errorCodes, cancelled }
  }

  #targetsOf(request: Request<typeof acknowledgeApi>): Map<number, AcknowledgeTarget> {
    const targets = new Map<number, AcknowledgeTarget>()
    for (const { partition } of request.receipts) {
      if (targets.has(partition)) continue
      const queue = this.#loaded(request, partition)
      targets.set(partition, { queue, error: 'NOT_LEADER_OR_FOLLOWER', isChanged: false, storing: undefined })
    }
    return targets
  }

  #loaded({ groupId, topicId }: Request<typeof acknowledgeApi>, index: number): QueueDriver | undefined {
    const partition = this.#queues.led({ topicId, partition: index })
    return 'error' in partition ? undefined : this.#queues.find(groupId, partition)
  }

  /** Loads the targets' queues, because a queue that is not loaded yet may inherit locks from its former owner. */
  async #load(
    { groupId, topicId }: Request<typeof acknowledgeApi>,
    targets: Map<number, AcknowledgeTarget>,
  ): Promise<void> {
    const loading = Array.from(targets, async ([partition, target]) => {
      const opened = target.queue ?? (await this.#queues.open(groupId, { topicId, partition }, null))
      if (opened instanceof QueueDriver) target.queue = opened
      else if (errorsImplyingNoLocks.has(opened.error)) target.error = 'INVALID_RECORD_STATE'
    })
    await Promise.all(loading)
  }

  #apply(
    queue: QueueDriver,
    type: (typeof receiptActions)[number],
    receipt: ReceiptAcknowledgement,
    mayWait: boolean,
  ): KafkaErrorName {
    const { offset, ownerEpoch, lockId, delayMs, error: text } = receipt
    const holder = { lockId, formerOwner: ownerEpoch === queue.ownerEpoch ? undefined : ownerEpoch }
    const one = { from: offset, to: offset + 1, type }
    const error = queue.acknowledge(holder, [delayMs >= 0 ? { ...one, delayMs } : one], mayWait)
    if (error !== 'NONE') return error
    if (text !== null) queue.errors.note({ offset, atMs: Math.floor(this.#clock.nowMs()), text })
    if (!queue.core.isUnfinished(offset)) queue.errors.forget(offset)
    return error
  }

  async describe({
    groupId,
    topicId,
    isScrape,
    creates,
    partitions,
  }: Request<typeof describeApi>): Promise<Response<typeof describeApi>> {
    const lookups = { left: isScrape ? scrapeLookupsMax : partitions.length }
    const describing = partitions.map(async ({ partition: index, isStored }): Promise<PartitionDescription> => {
      const id = { topicId, partition: index }
      const queue =
        !isStored && !creates
          ? null
          : await (isScrape
              ? this.#queues.observe(groupId, id)
              : this.#queues.open(groupId, id, creates ? 'unused' : null))
      if (queue instanceof QueueDriver) return this.#describe(queue, lookups)
      if (queue !== null && queue.error !== 'OFFSET_NOT_AVAILABLE') return { ...noCounts, ...coded(queue) }
      const partition = this.#queues.led(id)
      return 'error' in partition
        ? { ...noCounts, ...coded(partition) }
        : this.#describeNew(groupId, partition, lookups)
    })
    return { ...ok, partitions: await Promise.all(describing) }
  }

  async #open({ groupId, topicId, partitions }: Omit<Request<typeof lockApi>, 'takes' | 'only'>) {
    const opened = await Promise.all(
      partitions.map(partition => this.#queues.open(groupId, { topicId, partition }, 'earliest')),
    )
    const queues = opened.filter(one => one instanceof QueueDriver)
    return { queues, failed: opened.find((one): one is Refused => !(one instanceof QueueDriver)) ?? null }
  }

  /**
   * Locks records for one client's `take` call from the queues in the round-robin list `rotation`. Rotates the list, and
   * removes the queues that have no records left.
   */
  async #fill(
    rotation: QueueDriver[],
    take: TakeEntry,
    responseSize: { records: number; bytes: number },
    untilMs: number,
  ) {
    const records: TakenRecord[] = []
    let bytesMax = take.bytesMax
    for (let left = rotation.length; left > 0 && records.length < take.recordsMax && bytesMax > 0; left--) {
      const queue = rotation.shift() as QueueDriver
      const minOne = records.length === 0
      const wanted = { recordsMax: take.recordsMax - records.length, bytesMax, minOne, as: 'records' } as const
      let isAlone = false
      for (let attempt = 1, before = records.length; records.length === before; attempt++) {
        const locked = this.#clock.monotonicMs() < untilMs ? await queue.takes.lock(receiptHolder, wanted) : null
        if (locked === null) break
        // A record's last delivery attempt gets a response of its own. Otherwise another bad record in the response
        // could use up that attempt.
        if (locked.taken.alone && !minOne) {
          queue.core.undoTake(locked.taken)
          queue.settle()
          break
        }
        isAlone = locked.taken.alone
        queue.activity.deliveries += locked.taken.count
        const bytes = decode(queue, locked, records)
        bytesMax -= bytes
        responseSize.bytes += bytes
        if (records.length === before && attempt % undecodedPerStep === 0) await nextTurn(this.#clock)
      }
      if (queue.takes.hasRecords) rotation.push(queue)
      if (isAlone && records.length > 0) break
    }
    responseSize.records += records.length
    return records
  }

  async #describe(queue: QueueDriver, lookups: LookupBudget): Promise<PartitionDescription> {
    await queue.takes.readAhead()
    // A finished job blocks its key until its completion is durable. Wait for that, because meanwhile the counts would
    // look like those of an idle queue.
    const { ready, locked, blocked } = queue.core.summary(0)
    if (blocked > 0 && ready + locked === 0) await within(this.#clock, searchMsMax / 8, queue.writes.durable())
    queue.tick()
    const endOffset = queue.reader.end
    const summary = queue.core.summary(endOffset)
    // A record that the queue has read is a job, so a lookup that finds none has failed.
    const ageWithoutRecord = (summary.oldestOffset ?? summary.frontier) < summary.frontier ? -1 : 0
    return {
      ...summary,
      ...ok,
      endOffset,
      oldestAgeMs: await this.#ageOf(queue.partition, summary.oldestOffset, lookups, ageWithoutRecord),
      completed: queue.writes.completed,
      deadLettersWaiting: summary.deadLettersPending,
      deadLetterProblem: queue.letters.problem,
      badDelayHeaders: queue.reader.badDelayHeaders,
      lastError: lastErrorOfQueue(queue),
      isPaused: queue.config.isPaused,
      isMemoryFull: queue.isMemoryFull,
      holdsLog: await this.#holdsLog(queue.groupId, queue.partition, summary.startOffset, lookups),
    }
  }

  async #describeNew(groupId: string, partition: PartitionApi, lookups: LookupBudget): Promise<PartitionDescription> {
    const unknown = failure('OFFSET_NOT_AVAILABLE', "The leader does not know the partition's offsets at the moment.")
    if (!partition.isReady) return { ...noCounts, ...coded(unknown) }
    try {
      const startOffset = await this.#queues.startOf(groupId, partition, 'earliest')
      const endOffset = partition.highWatermark
      const oldestAgeMs = await this.#ageOf(partition, startOffset < endOffset ? startOffset : null, lookups)
      const { isPaused } = this.#queues.configOf(groupId)
      const holdsLog = await this.#holdsLog(groupId, partition, partition.logStartOffset, lookups)
      return { ...noCounts, startOffset, endOffset, ready: endOffset - startOffset, oldestAgeMs, isPaused, holdsLog }
    } catch (error) {
      if (canWait(error)) return { ...noCounts, ...coded(unknown) }
      throw error
    }
  }

  async #holdsLog(groupId: string, partition: PartitionApi, start: number, lookups: LookupBudget): Promise<boolean> {
    const settings = this.#queues.settingsOf(partition)
    if (settings === undefined || !expiresByTime(settings)) return false
    if (!(this.#queues.find(groupId, partition)?.isKept ?? isKeptFor(settings, groupId))) return false
    return start < partition.highWatermark && (await this.#ageOf(partition, start, lookups)) > settings.retentionMs
  }

  async #ageOf(
    partition: PartitionApi,
    offset: number | null,
    lookups: LookupBudget,
    withoutRecord = 0,
  ): Promise<number> {
    if (offset === null) return 0
    const timeMs = await this.#timestamps.of(partition, offset as Offset, partition, lookups)
    if (timeMs === noNextRecord) return withoutRecord
    if (timeMs === null || Number.isNaN(timeMs)) return -1
    return Math.max(Math.floor(this.#clock.nowMs() - (this.#clock.calendar?.arrivalMs(partition, offset) ?? timeMs)), 0)
  }
}

const readingAhead = failure(
  'REQUEST_TIMED_OUT',
  'The queue is still reading the priorities or keys of its jobs; try again.',
)

const noCounts: PartitionDescription = {
  ...ok,
  startOffset: 0,
  endOffset: 0,
  ready: 0,
  locked: 0,
  delayed: 0,
  blocked: 0,
  dead: 0,
  expired: 0,
  completed: 0,
  oldestAgeMs: 0,
  deadLettersWaiting: 0,
  deadLetterProblem: null,
  badDelayHeaders: 0,
  lastError: null,
  isPaused: false,
  holdsLog: false,
  isMemoryFull: false,
}

const isDelayed = ({ delayMs, action }: ReceiptAcknowledgement) =>
  delayMs > 0 && (receiptActions[action] === 'release' || receiptActions[action] === 'postpone')

async function validateDelays(
  receipts: readonly ReceiptAcknowledgement[],
  targets: ReadonlyMap<number, AcknowledgeTarget>,
) {
  const refused = new Map<ReceiptAcknowledgement, KafkaErrorName>()
  for (const receipt of receipts.filter(isDelayed)) {
    const refusal = await targets.get(receipt.partition)?.queue?.validateDelay(receipt.offset, receipt.delayMs)
    if (refusal != null) refused.set(receipt, refusal)
  }
  return refused
}

async function lockOne(queue: QueueDriver, offset: number): Promise<LockResult> {
  const emptyResult = (refusal: Refused | null) => ({
    ...(refusal ? coded(refusal) : ok),
    isDrained: refusal === null,
    takes: [],
  })
  if (offset >= queue.partition.highWatermark) return emptyResult(null)
  const record = (await queue.takes.reach(offset)) ? await queue.reader.record(offset) : 'late'
  if (typeof record === 'string' || queue.isRetired) return emptyResult(notReached(queue))
  if (record === null || queue.core.stateOf(offset) === 'finished') return emptyResult(null)
  const batches = [{ from: offset, to: offset + 1 }]
  const taken = queue.core.take({ member: receiptHolder, countMax: 1, batches, wholeBatches: false })
  queue.settle()
  if (taken === null) return { ...ok, isDrained: false, takes: [] }
  const { ownerEpoch, partition, config } = queue
  const receipt = formatReceipt({ partition: partition.index, offset, ownerEpoch, lockId: taken.lockId })
  const { deliveryCount } = taken.acquired[0]!
  const delivery = {
    partition: partition.index,
    deliveryCount,
    attempts: 0,
    isSuspect: false,
    lockMs: config.lockDurationMs,
  }
  return { ...ok, isDrained: false, takes: [[{ ...record, ...delivery, receipt }]] }
}

/**
 * Appends the locked records to `records`, and returns their size. A record that does not decode counts as a failed
 * delivery.
 */
function decode(queue: QueueDriver, { taken, pieces }: LockedRecords, records: TakenRecord[]): number {
  const { ownerEpoch, config } = queue
  const { lockId } = taken
  const partition = queue.partition.index
  const lockMs = config.lockDurationMs
  const failed: { from: number; to: number; type: 'release' }[] = []
  let bytes = 0
  let pieceIndex = 0
  for (const { from, to, deliveryCount, rules } of taken.acquired) {
    const limit = rules?.deliveryLimit ?? config.deliveryCountLimit
    // Clamp the limit to an int32, because the group that retries dead letters has a larger one.
    const attempts = Math.min(limit, 2 ** 31 - 1)
    for (let at = from; at < to; at++) {
      while (pieces[pieceIndex]!.to <= at || pieces[pieceIndex]!.from > at) pieceIndex++
      const { batch } = pieces[pieceIndex]!
      const record = batch.record(at)
      if (record === null) {
        failed.push({ from: at, to: at + 1, type: 'release' })
        continue
      }
      const { offset, timestampMs, key, value, headers } = record
      const receipt = formatReceipt({ partition, offset, ownerEpoch, lockId })
      const isSuspect = queue.core.isSuspect(offset, deliveryCount, limit)
      records.push({
        partition,
        offset,
        timestampMs,
        key,
        value,
        headers,
        deliveryCount,
        attempts,
        isSuspect,
        lockMs,
        receipt,
      })
      bytes += batch.bytesIn(at, at + 1)
    }
  }
  if (failed.length > 0) {
    queue.acknowledge({ lockId }, failed)
    queue.settle()
  }
  return bytes
}

function readFailure({ takes: { readError }, partition }: QueueDriver): Refused {
  return failure(readError, `The next records of partition ${partition.index} cannot be read: ${readError}.`)
}

/** The queue's last error. Null once its job's record is deleted, unless the job was revived from a dead letter. */
function lastErrorOfQueue({ errors: { last }, partition, core }: QueueDriver) {
  const isKept = last !== null && (last.offset >= partition.logStartOffset || core.revived.at(last.offset) != null)
  return isKept ? { ...last, partition: partition.index } : null
}
