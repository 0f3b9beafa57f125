/**
 * Appends records for gateway clients in a cluster. The leader may be another node, and may change while a batch is in
 * flight. This node therefore acts as an idempotent producer on the clients' behalf: a batch that is resent, to the
 * same leader or the next, is written only once.
 *
 * Each partition has an append queue (`Lane`) with its own producer id and one batch in flight. Appends that arrive
 * meanwhile are combined into the next batch. After an unknown outcome the queue switches to a new producer id, and
 * resends nothing under the old one.
 */

import { isUndecided } from '../../base/faults.ts'
import type { Offset, TopicId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { ropeOf } from '../../base/rope.ts'
import { exemptMark, timedOutAppend } from '../../broker/records/append.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { AppendOutcome, Storage, Topic } from '../../engine/api/storage.ts'
import type { ProducerIdAllocator } from '../../engine/producer-ids.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'

export interface IdempotentAppenderDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly producerIds: ProducerIdAllocator
  readonly forwarder: RequestForwarder
}

interface PendingAppend {
  readonly records: readonly RecordDraft[]
  readonly bytes: number
  readonly keepsTrying: (() => boolean) | undefined
  readonly resolve: (outcome: AppendOutcome) => void
  readonly reject: (error: unknown) => void
}

interface Lane {
  readonly topicId: TopicId
  readonly index: number
  /** True for dead letters and results, which skip schema id validation and never share a batch with client records. */
  readonly isExempt: boolean
  readonly asks: PendingAppend[]
  producer: { readonly id: number; sequence: number } | null
  isRunning: boolean
}

/** Limits on queued appends. Beyond them an append is refused immediately. */
const asksMax = 10_000
const waitingBytesMax = 64 << 20
const lanesMax = 10_000
/** Limits of a batch that combines several appends. A single append may be larger. */
const batchBytesMax = 256 * 1024
const batchRecordsMax = 10_000
const recordOverheadBytes = 40
const waitMs = 30_000
/** Timeout for obtaining a producer id. It equals the time allowed for finding a leader. */
const idMsMax = 1_900
const retryMs = 20
const sequenceCount = 2 ** 31

/**
 * Errors caused by one record or by the batch size. The other appends in a combined batch may be valid, so each is
 * retried alone.
 */
const faultsOfOne: ReadonlySet<KafkaErrorName> = new Set([
  'INVALID_RECORD',
  'INVALID_TIMESTAMP',
  'MESSAGE_TOO_LARGE',
  'RECORD_LIST_TOO_LARGE',
])
/** Errors which mean that the leader has lost this producer's sequence state, or never had it. */
const lostProducer: ReadonlySet<KafkaErrorName> = new Set(['OUT_OF_ORDER_SEQUENCE_NUMBER', 'INVALID_PRODUCER_EPOCH'])

const crowded: AppendOutcome = {
  error: 'KAFKA_STORAGE_ERROR',
  message: 'Too many records wait for the leader of this partition; try again.',
}
const gone: AppendOutcome = { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'The topic was deleted meanwhile.' }
const noMajority: AppendOutcome = {
  error: 'NOT_ENOUGH_REPLICAS',
  message: 'No majority of the nodes answers; nothing was written.',
}
const leaderless: AppendOutcome = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'No leader of this partition answers; the records may be written all the same.',
}

export class IdempotentAppender {
  readonly #deps: IdempotentAppenderDeps
  /** The append queue of each partition, least recently used first. */
  readonly #lanes = new Map<string, Lane>()
  #waitingBytes = 0

  constructor(deps: IdempotentAppenderDeps) {
    this.#deps = deps
  }

  /** Appends the records atomically in one batch. Offsets follow the order of the calls. */
  append(
    topic: Topic,
    index: number,
    records: readonly RecordDraft[],
    isExempt = false,
    keepsTrying?: () => boolean,
  ): Promise<AppendOutcome> {
    const lane = this.#lane(topic.id, index, isExempt)
    const bytes = records.reduce((sum, record) => sum + bytesOf(record), 0)
    const isFull = lane.asks.length >= asksMax || this.#waitingBytes + bytes > withinBudget('ceiling', waitingBytesMax)
    if (isFull && lane.asks.length > 0) return Promise.resolve(crowded)
    this.#waitingBytes += bytes
    return new Promise((resolve, reject) => {
      lane.asks.push({ records, bytes, keepsTrying, resolve, reject })
      if (!lane.isRunning) void this.#run(lane)
    })
  }

  #lane(topicId: TopicId, index: number, isExempt: boolean): Lane {
    const key = `${topicId}-${index}-${isExempt}`
    const lane = this.#lanes.get(key) ?? { topicId, index, isExempt, asks: [], producer: null, isRunning: false }
    this.#lanes.delete(key)
    this.#lanes.set(key, lane)
    if (this.#lanes.size > lanesMax) {
      for (const [other, { isRunning }] of this.#lanes) {
        if (isRunning || other === key) continue
        this.#lanes.delete(other)
        break
      }
    }
    return lane
  }

  async #run(lane: Lane): Promise<void> {
    lane.isRunning = true
    // Yield once, so that appends made in the same synchronous run share a batch.
    await null
    while (lane.asks.length > 0) {
      const asks = this.#takeSome(lane)
      try {
        await this.#appendTogether(lane, asks)
      } catch (error) {
        lane.producer = null
        for (const { reject } of asks) reject(error)
      }
    }
    lane.isRunning = false
  }

  #takeSome({ asks, topicId }: Lane): readonly PendingAppend[] {
    const maxMessageBytes = this.#deps.storage.topicById(topicId)?.settings.maxMessageBytes ?? batchBytesMax
    const bytesMax = Math.min(batchBytesMax, maxMessageBytes)
    let bytes = 0
    let records = 0
    let count = 0
    for (const ask of asks) {
      bytes += ask.bytes
      records += ask.records.length
      if (count > 0 && (bytes > bytesMax || records > batchRecordsMax)) break
      count++
    }
    const some = asks.splice(0, count)
    for (const ask of some) this.#waitingBytes -= ask.bytes
    return some
  }

  async #appendTogether(lane: Lane, asks: readonly PendingAppend[]): Promise<void> {
    const records = asks.flatMap(ask => ask.records)
    const outcome = await this.#send(lane, records, () => asks.some(ask => ask.keepsTrying?.()))
    if (outcome.error !== 'NONE' && asks.length > 1 && faultsOfOne.has(outcome.error)) {
      for (const ask of asks) await this.#appendTogether(lane, [ask])
      return
    }
    let before = 0
    for (const ask of asks) {
      const place = outcome.error === 'NONE' ? { baseOffset: (outcome.baseOffset + before) as Offset } : {}
      ask.resolve({ ...outcome, ...place } as AppendOutcome)
      before += ask.records.length
    }
  }

  async #send(lane: Lane, records: readonly RecordDraft[], keepsTrying: () => boolean): Promise<AppendOutcome> {
    const isFresh = lane.producer === null
    do lane.producer ??= await this.#newProducer()
    while (lane.producer === null && (await this.#isRetried(keepsTrying)))
    if (lane.producer === null) return noMajority
    let outcome: AppendOutcome
    let attempts = 0
    do {
      const asked = await this.#ask(lane, records, lane.producer)
      outcome = asked.outcome
      attempts += asked.attempts
    } while (outcome === leaderless && (await this.#isRetried(keepsTrying)))
    const { error } = outcome
    if (error === 'NONE') lane.producer.sequence = (lane.producer.sequence + records.length) % sequenceCount
    else if (!faultsOfOne.has(error)) lane.producer = null
    // An earlier attempt may have been written.
    if (error === 'NOT_ENOUGH_REPLICAS' && attempts > 1)
      return { ...outcome, error: 'NOT_ENOUGH_REPLICAS_AFTER_APPEND' }
    if (!lostProducer.has(error)) return outcome
    // A batch that was sent once and refused is not in the log, so it can be resent under a new producer id. After
    // several attempts the outcome is unknown: the leader may have written the batch and then lost the producer state.
    return attempts === 1 && !isFresh ? this.#send(lane, records, keepsTrying) : timedOutAppend
  }

  async #isRetried(keepsTrying: () => boolean): Promise<boolean> {
    if (!keepsTrying()) return false
    await sleep(this.#deps.clock, retryMs)
    return true
  }

  /** Returns null if the cluster cannot allocate a producer id, in which case it could not accept records either. */
  async #newProducer(): Promise<Lane['producer']> {
    const { clock, producerIds } = this.#deps
    try {
      return await within(
        clock,
        idMsMax,
        producerIds.next().then(id => ({ id, sequence: 0 })),
      )
    } catch (error) {
      if (isUndecided(error)) return null
      throw error
    }
  }

  async #ask(
    { topicId, index, isExempt }: Lane,
    records: readonly RecordDraft[],
    { id, sequence }: { id: number; sequence: number },
  ) {
    const { storage, forwarder } = this.#deps
    if (storage.topicById(topicId) === undefined) return { outcome: gone, attempts: 0 }
    let attempts = 0
    const response = await forwarder.ask({
      api: apis.produce,
      // Build a new batch for each attempt, because the leader takes ownership of the bytes that it receives.
      body: () => {
        attempts++
        const batch = buildBatch(records, { producerId: id, producerEpoch: 0, baseSequence: sequence })
        const topicData = [{ topicId, partitionData: [{ index, records: ropeOf(batch) }] }]
        return { transactionalId: isExempt ? exemptMark : null, acks: -1, timeoutMs: waitMs, topicData }
      },
      leader: () => forwarder.leaderOf(topicId, index),
      hasMoved: ({ responses }) =>
        forwarder.isLeaderStale(topicId, kafkaErrorName(responses[0]?.partitionResponses[0]?.errorCode ?? -1)),
      waitMs,
    })
    const place = response?.responses[0]?.partitionResponses[0]
    if (place === undefined) return { outcome: leaderless, attempts }
    const error = kafkaErrorName(place.errorCode)
    const { baseOffset, logAppendTimeMs, logStartOffset, errorMessage } = place
    const outcome =
      error === 'NONE'
        ? { error, baseOffset, logAppendTimeMs, logStartOffset }
        : { error, message: errorMessage ?? `The batch was refused: ${error}.` }
    return { outcome: outcome as AppendOutcome, attempts }
  }
}

function bytesOf({ key, value, headers = [] }: RecordDraft): number {
  let bytes = recordOverheadBytes + (key?.length ?? 0) + (value?.length ?? 0)
  for (const [name, content] of headers) bytes += name.length + (content?.length ?? 0)
  return bytes
}
