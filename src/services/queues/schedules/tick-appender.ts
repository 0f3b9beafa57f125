/**
 * Appends the job of a tick once, at the partition's leader. The log itself shows whether the job was added: the leader
 * searches it from the claim's offset to its end, and appends only if no record there has the tick's headers. Nothing
 * expires, so this holds after an outage of any length. Usually the search covers the last few milliseconds.
 */

import { canWait } from '../../../base/faults.ts'
import type { Offset } from '../../../base/ids.ts'
import { ropeOf } from '../../../base/rope.ts'
import { IndexedRecordBatch } from '../../../broker/queues/queue-batch.ts'
import { appendBatch, rulesOf } from '../../../broker/records/append.ts'
import { endOfFormerEpoch } from '../../../engine/api/epoch-end.ts'
import { coded, failure, ok } from '../../../engine/api/refusals.ts'
import type { PartitionApi, Storage, Topic } from '../../../engine/api/storage.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import type { Compute } from '../../../io/compute.ts'
import { within } from '../../../io/waits.ts'
import { apis } from '../../../wire/api-keys.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { batchHeaderBytes, readBatchHeader } from '../../../wire/record-batch.ts'
import { scheduleHeader, tickHeader } from './api.ts'
import type { TickRequest, TickResponse } from './messages.ts'

type Tick = NonNullable<TickRequest['tick']>

/** How long a request waits. The append goes on after that, and the next request waits for the same one. */
const appendMsMax = 5_000
const commitPollMs = 2
const readBytesMax = 1 << 20
/** One request searches this much. The coordinator's next request continues from there. */
const searchBytesMax = 64 << 20

const refusedTick = (error: KafkaErrorName, message: string): TickResponse => ({
  ...coded(failure(error, message)),
  added: null,
  searched: null,
})

const notLeader = refusedTick('NOT_LEADER_OR_FOLLOWER', 'The partition has no leader that is ready.')
const timedOut = refusedTick('REQUEST_TIMED_OUT', 'The partition did not commit the job in time.')

export class TickAppender {
  readonly #storage: Storage
  readonly #clock: Clock
  readonly #compute: Compute
  /** A batch can wait for its offset, and no search would find it meanwhile. So a tick has one attempt at a time. */
  readonly #attempts = new Map<string, Promise<TickResponse>>()

  constructor(storage: Storage, clock: Clock, compute: Compute) {
    this.#storage = storage
    this.#clock = clock
    this.#compute = compute
  }

  async append({ topicId, partition: index, tick }: TickRequest): Promise<TickResponse> {
    const topic = this.#storage.topicById(topicId)
    const partition = topic?.partitions[index]
    if (topic === undefined || partition === undefined || !this.#leads(partition)) return notLeader
    const { highWatermark: fromOffset, leaderEpoch } = partition
    if (tick === null) return { ...ok, added: null, searched: { fromOffset, leaderEpoch } }
    const key = `${topicId} ${index} ${tick.tickMs} ${tick.name}`
    const attempt =
      this.#attempts.get(key) ??
      this.#attempt(topic, partition, tick)
        .catch(refusalOf)
        .finally(() => this.#attempts.delete(key))
    this.#attempts.set(key, attempt)
    return (await within(this.#clock, appendMsMax, attempt)) ?? timedOut
  }

  async #attempt(topic: Topic, partition: PartitionApi, tick: Tick): Promise<TickResponse> {
    const clock = this.#clock
    const { leaderEpoch, logEndOffset } = partition
    const isSameLeader = () => this.#leads(partition) && partition.leaderEpoch === leaderEpoch
    // The batch is built before the first wait, because the job's bytes belong to the request.
    const timestampMs = Math.floor(clock.nowMs())
    const batch = batchOf(tick, timestampMs)
    // A failed attempt may have left the job among the records that are not committed yet, which no read returns.
    const untilMs = clock.monotonicMs() + appendMsMax
    while (isSameLeader() && partition.highWatermark < Math.min(logEndOffset, partition.logEndOffset)) {
      if (clock.monotonicMs() >= untilMs) return timedOut
      await sleep(clock, commitPollMs)
    }
    if (!isSameLeader()) return notLeader
    const end = partition.highWatermark
    // If the partition has lost its tail since the claim, the job may have got a lower offset.
    let at = Math.min(tick.fromOffset, endOfFormerEpoch(partition, tick.leaderEpoch) ?? end, end)
    const searched = () => ({ fromOffset: at, leaderEpoch })
    for (let bytes = 0; Math.max(at, partition.logStartOffset) < end; ) {
      if (bytes >= searchBytesMax) return { ...searching, searched: searched() }
      const from = Math.max(at, partition.logStartOffset) as Offset
      const { error, records, release } = await partition.read({
        from,
        bytesMax: readBytesMax,
        minOne: true,
        isLookup: true,
      })
      // Copy the bytes, because the log reuses its memory.
      const batches = Buffer.concat(records.chunks, records.length)
      release?.()
      const { found, next } = await search(batches, tick, this.#compute)
      if (!isSameLeader()) return notLeader
      if (found !== null) return { ...ok, added: found, searched: null }
      if (error !== 'NONE' || next === null) return { ...unreadable(from, error), searched: searched() }
      bytes += records.length
      at = next
    }
    const rules = rulesOf(topic, apis.produce.request.versions[1], clock.nowMs())
    const outcome = await appendBatch(topic, partition, ropeOf(batch), -1, rules)
    if (outcome.error === 'NONE') return { ...ok, added: { offset: outcome.baseOffset, timestampMs }, searched: null }
    const why = `Partition ${partition.index} refused the job with ${outcome.error}: ${outcome.message}`
    return { ...refusedTick(outcome.error, why), searched: searched() }
  }

  #leads(partition: PartitionApi): boolean {
    return partition.leader === this.#storage.nodeId && partition.isReady
  }
}

const searching = refusedTick('REQUEST_TIMED_OUT', 'The leader is still searching the log for the job.')

function unreadable(offset: number, error: KafkaErrorName): TickResponse {
  const why = error === 'NONE' ? 'the read is slow' : error
  return refusedTick('KAFKA_STORAGE_ERROR', `The job may be at offset ${offset}, which cannot be read: ${why}.`)
}

/** The worker that decompresses may be overloaded. */
function refusalOf(error: unknown): TickResponse {
  if (!canWait(error)) throw error
  return refusedTick('KAFKA_STORAGE_ERROR', 'The leader could not read its recent records.')
}

function batchOf({ name, tickMs, job }: Tick, timestampMs: number): Buffer {
  const own = job.headers.map(({ key, value }) => [key, value] as const)
  const headers = [...own, [scheduleHeader, name] as const, [tickHeader, String(tickMs)] as const]
  return buildBatch([{ key: job.key, value: job.value, headers, timestampMs }])
}

/** Searches whole batches. `next` is the offset after them, or null if there are none. */
async function search(batches: Buffer, { name, tickMs }: Tick, compute: Compute) {
  let next: number | null = null
  for (let at = 0; at + batchHeaderBytes <= batches.length; ) {
    const header = readBatchHeader(batches, at)
    const record = await soleRecord(new IndexedRecordBatch(header, batches.subarray(at, at + header.bytes)), compute)
    const text = (key: string) => record?.headers.findLast(one => one.key === key)?.value?.toString()
    if (record !== null && text(tickHeader) === String(tickMs) && text(scheduleHeader) === name)
      return { found: { offset: record.offset, timestampMs: record.timestampMs }, next }
    at += header.bytes
    next = header.baseOffset + header.lastOffsetDelta + 1
  }
  return { found: null, next }
}

/** A tick's batch has one record and no producer id, so other batches are not opened. The topic may have compressed it. */
async function soleRecord(batch: IndexedRecordBatch, compute: Compute) {
  if (batch.header.recordCount !== 1 || batch.header.producerId !== -1) return null
  if (!batch.isDecompressed) await batch.decompress(compute)
  return batch.record(batch.first, true)
}
