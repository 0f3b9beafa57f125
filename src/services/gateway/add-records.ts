/**
 * Appends records that may have delays and may belong to several partitions. All records are validated before the first
 * is written. A partition's batches are written sequentially and stop at the first failure, so a client that retries
 * the rest preserves their order.
 */

import { delayAdvice, isKeptFor, outlasts } from '../../broker/queues/retention.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { JobOptions } from '../../wire/job-options.ts'
import { delayHeader } from '../../wire/queue-frames.ts'
import { batchHeaderBytes } from '../../wire/record-batch.ts'
import type { IdRule } from '../queues/model/found-job.ts'
import { withJobOptions } from '../queues/model/job-options.ts'
import type { NewRecord } from './new-records.ts'

export interface AddedRecord extends NewRecord, JobOptions {
  /** If omitted, the key determines the partition. All keyless records of a call go to the same partition. */
  readonly partition?: number | undefined
  /** Queues deliver the record only after this time. */
  readonly delayMs?: number | undefined
  /** Replaces `delayMs` if a test has moved the clock, because the client has computed that from another time. */
  readonly atMs?: number | undefined
  /** The record is not stored if the topic has one with this id within its window. */
  readonly id?: string | undefined
  /** With this, the group's unfinished jobs with the id count instead of the window. */
  readonly ifUnfinished?: IdRule | undefined
  /** In a retry that leaves records out: the record's position in the first attempt. */
  readonly index?: number | undefined
}

export interface RecordPlace {
  readonly partition: number
  readonly offset: number
}

export interface AddedRecords {
  /**
   * Each record's partition and offset, or null if the record is not known to be written. The list is empty if the call
   * was refused before any write.
   */
  readonly places: readonly (RecordPlace | null)[]
  readonly refusal: Refused | null
  readonly basis?: Basis
  /** If a record has an id: false where the place is that of another job with the id, and null if that is unknown. */
  readonly stored?: readonly (boolean | null)[]
}

/** How a client names a request. Only `isRetry` differs between its attempts. */
export interface Once {
  /** Random, and known only to the client. */
  readonly client: string
  readonly sequence: number
  /** The broker's time at the first attempt, as the client estimates it from a `Basis`. */
  readonly sinceMs: number
  /** The number of partitions among which the request's records are spread. */
  readonly partitions: number
  readonly isRetry: boolean
}

/** What a client needs to name its next request (`Once`). */
export interface Basis {
  readonly nowMs: number
  readonly partitions: number
  readonly hasTestClock?: boolean
}

/** Adds records so that none is stored twice (`services/queues/dedup/`). The caller has checked the ACLs. */
export interface Deduplicating {
  /** Whether the records go through `add`. */
  isFor(records: readonly AddedRecord[], once: Once | undefined): boolean
  add(topic: Topic, records: readonly AddedRecord[], once: Once | undefined, groupId?: string): Promise<AddedRecords>
}

export interface BatchWriter {
  /** The room that `write` needs in each batch. */
  readonly reservedBytes: number
  partitionFor(key: Buffer | null): number
  /** `members` has the positions of the batch's records in the call. */
  write(
    partition: number,
    batch: readonly NewRecord[],
    members: readonly number[],
  ): Promise<Done<{ readonly places: readonly (RecordPlace | null)[] }>>
}

/** The gateway's operations that `plainWriter` needs. */
interface Producing {
  partitionFor(topic: Topic, key: Buffer | null): number
  readonly shared: {
    produce(
      topic: Topic,
      partition: number,
      records: readonly NewRecord[],
    ): Promise<Done<{ readonly baseOffset: number }>>
  }
}

/** Maximum size of a record's lengths, deltas, attributes and header count. */
const recordOverheadBytes = 40
const headerOverheadBytes = 10

/** The first batch of each partition is passed to the writer synchronously, before this function returns its promise. */
export async function addRecords(
  writer: BatchWriter,
  topic: Topic,
  given: readonly AddedRecord[],
  nowMs: number,
): Promise<AddedRecords> {
  for (const record of given) {
    const refusal = refusalOf(record, topic)
    if (refusal !== null) return { places: [], refusal }
  }
  const records = given.map(record => withDelay(withJobOptions(record), nowMs))
  let unkeyed: number | undefined
  const byPartition = new Map<number, number[]>()
  given.forEach(({ partition, key = null }, index) => {
    if (partition === undefined && key === null) unkeyed ??= writer.partitionFor(null)
    const chosen = partition ?? (key === null ? (unkeyed as number) : writer.partitionFor(key))
    if (byPartition.get(chosen)?.push(index) === undefined) byPartition.set(chosen, [index])
  })
  const places: (RecordPlace | null)[] = records.map(() => null)
  const writing = Array.from(byPartition, async ([partition, indexes]) => {
    for (const { members } of batchesOf(indexes, records, topic, writer.reservedBytes)) {
      const batch = members.map(index => records[index] as NewRecord)
      const done = await writer.write(partition, batch, members)
      if (done.error !== 'NONE') return done
      for (const [at, index] of members.entries()) places[index] = done.places[at] ?? null
    }
    return null
  })
  const refusals = writing.length === 1 ? [(await writing[0]) ?? null] : await Promise.all(writing)
  return { places, refusal: refusals.find(refusal => refusal !== null) ?? null }
}

/** Appends every record that it is given. */
export function plainWriter(gateway: Producing, topic: Topic): BatchWriter {
  return {
    reservedBytes: 0,
    partitionFor: key => gateway.partitionFor(topic, key),
    async write(partition, batch) {
      const done = await gateway.shared.produce(topic, partition, batch)
      if (done.error !== 'NONE') return done
      return { error: 'NONE', places: batch.map((_, at) => ({ partition, offset: done.baseOffset + at })) }
    },
  }
}

export interface DraftBatch {
  readonly members: number[]
  bytes: number
}

/**
 * Splits the records at `indexes` into batches that fit the topic's size limit. An oversized record gets a batch of its
 * own.
 */
export function batchesOf(
  indexes: readonly number[],
  records: readonly NewRecord[],
  topic: Topic,
  reservedBytes = 0,
): DraftBatch[] {
  const bytesMax = recordBytesMax(topic) - reservedBytes
  const batches: DraftBatch[] = []
  for (const index of indexes) {
    const bytes = sizeOf(records[index] as NewRecord)
    const last = batches.at(-1)
    if (last === undefined || last.bytes + bytes > bytesMax) batches.push({ members: [index], bytes })
    else {
      last.members.push(index)
      last.bytes += bytes
    }
  }
  return batches
}

/** Returns an upper bound on the record's encoded size in a batch. */
export function sizeOf(record: NewRecord): number {
  return contentBytes(record) + (record.headers?.length ?? 0) * headerOverheadBytes + recordOverheadBytes
}

function contentBytes({ key, value, headers = [] }: NewRecord): number {
  let bytes = (key?.length ?? 0) + (value?.length ?? 0)
  for (const [name, content] of headers) bytes += Buffer.byteLength(name) + (content?.length ?? 0)
  return bytes
}

export function recordBytesMax({ settings }: Topic): number {
  return Math.min(settings.maxMessageBytes, settings.segmentBytes) - batchHeaderBytes
}

export function refusalOf(record: AddedRecord, topic: Topic): Refused | null {
  const { name, settings, partitions } = topic
  const { partition = 0, delayMs } = record
  if (partition >= partitions.length) {
    return invalid(`The topic ${name} has no partition ${partition}; its last is ${partitions.length - 1}.`)
  }
  if (contentBytes(record) > recordBytesMax(topic)) return tooLarge(contentBytes(record), topic)
  if (settings.compacts && record.key == null)
    return invalid(`The topic ${name} is compacted, so a record needs a key.`)
  if (delayMs === undefined) return null
  if (!settings.allowsDelays) return invalid(`The topic ${name} has no delays; set tidelog.share.delay.enable=true.`)
  if (outlasts(settings, isKeptFor(settings), 0, delayMs)) return null
  return invalid(
    `A delay of ${delayMs} ms outlasts the record; it must be less than retention.ms of ${name}. ${delayAdvice}`,
  )
}

export function tooLarge(bytes: number, { name, settings }: Topic): Refused {
  const limit = settings.segmentBytes < settings.maxMessageBytes ? 'segment.bytes' : 'max.message.bytes'
  return { error: 'MESSAGE_TOO_LARGE', message: `A record of ${bytes} bytes exceeds ${limit} of ${name}.` }
}

const invalid = (message: string): Refused => ({ error: 'INVALID_RECORD', message })

export function delayedUntilAt(record: AddedRecord, nowMs: number): AddedRecord {
  const { atMs } = record
  return atMs === undefined ? record : { ...record, delayMs: atMs > nowMs ? atMs - nowMs : undefined }
}

function withDelay(record: AddedRecord, nowMs: number): NewRecord {
  if (record.delayMs === undefined) return record
  const others = (record.headers ?? []).filter(([name]) => name !== delayHeader)
  const dueMs = Math.min(Math.ceil(nowMs) + record.delayMs, Number.MAX_SAFE_INTEGER)
  return { ...record, headers: [...others, [delayHeader, Buffer.from(String(dueMs))]] }
}
