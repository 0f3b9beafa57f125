/**
 * Combines single appends that are made in the same tick into one batch, for example when a program appends without
 * awaiting, or several writers resume together. Writers that are acknowledged together also make their next appends
 * together, and each batch has an overhead equal to a dozen records.
 *
 * Batching affects only speed. Offsets follow call order, and no record waits for a timer or the disk before it is
 * sent. A record that the log might refuse (for its size, its own timestamp, or a present or missing key) never shares
 * a batch with records that the log would accept. A batch never exceeds a segment's record limit, because segments roll
 * only between batches.
 */
import { queueMicrotask } from '../../base/fake-timers.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { sizeOf } from './add-records.ts'
import type { NewRecord } from './new-records.ts'

/**
 * A record above this size is sent in a batch of its own: it gains nothing from batching, and would have to be copied
 * while it waits.
 */
const waitingRecordBytesMax = 16 << 10
const turnBytesMax = 256 << 10
/** A generous estimate of a batch's size without its records. */
const batchOverheadBytes = 100

type Sent = Done<{ readonly baseOffset: number }>
/** Appends records as one batch, starting the append before it returns. */
type Send = (records: readonly NewRecord[]) => Promise<Sent>
/** What the caller gets whose first record is at this position in a batch. It may throw. */
type ResultOf<Result> = (sent: Sent, at: number) => Result
type Settings = Pick<TopicSettings, 'maxMessageBytes' | 'segmentRecords'>

interface Producing {
  produce(topic: string, partition: number, records: readonly NewRecord[], keepsTrying?: () => boolean): Promise<Sent>
}

interface Waiting<Result> {
  readonly record: NewRecord
  readonly resolve: (result: Result) => void
  readonly reject: (error: unknown) => void
}

/** The batchers of one gateway. A partition has one only until the end of the tick. */
export class SharedBatches {
  readonly #gateway: Producing
  readonly #open = new Map<string, AppendBatcher<Sent>>()

  constructor(gateway: Producing) {
    this.#gateway = gateway
  }

  /** Like `Gateway.produce`, but a single record may share its batch. Offsets follow the order of the calls. */
  produce(topic: Topic, partition: number, records: readonly NewRecord[], keepsTrying?: () => boolean): Promise<Sent> {
    const { id, name, settings } = topic
    const key = `${id} ${partition}`
    let batcher = this.#open.get(key)
    if (batcher === undefined) {
      const maxMessageBytes = Math.min(settings.maxMessageBytes, settings.segmentBytes)
      batcher = new AppendBatcher(
        batch => this.#gateway.produce(name, partition, batch, keepsTrying),
        () => ({ maxMessageBytes, segmentRecords: settings.segmentRecords }),
        (sent, at) => (sent.error === 'NONE' ? { error: 'NONE', baseOffset: sent.baseOffset + at } : sent),
      )
      if (this.#open.size === 0) queueMicrotask(() => this.flush())
      this.#open.set(key, batcher)
    }
    const [only] = records
    // The topic must not refuse a record for its neighbor's schema id, or a tombstone because it is too full for values.
    const mayShare = records.length === 1 && only?.value != null && settings.schemaValidation === null
    return mayShare ? batcher.append(only) : batcher.appendAll(records)
  }

  flush(): void {
    for (const batcher of this.#open.values()) batcher.flush()
    this.#open.clear()
  }
}

/** The appends to one partition. */
export class AppendBatcher<Result> {
  readonly #send: Send
  readonly #settings: () => Settings
  readonly #resultOf: ResultOf<Result>
  #waiting: Waiting<Result>[] = []
  #bytes = 0

  constructor(send: Send, settings: () => Settings, resultOf: ResultOf<Result>) {
    this.#send = send
    this.#settings = settings
    this.#resultOf = resultOf
  }

  append(record: NewRecord): Promise<Result> {
    const bytes = sizeOf(record)
    if (bytes > waitingRecordBytesMax || record.timestampMs !== undefined) return this.appendAll([record])
    if (!this.#takes(record, bytes)) this.flush()
    if (this.#waiting.length === 0) queueMicrotask(() => this.flush())
    this.#bytes += bytes
    return new Promise((resolve, reject) => this.#waiting.push({ record: ownCopy(record), resolve, reject }))
  }

  /** Appends the records as a separate batch, after all earlier appends. */
  async appendAll(records: readonly NewRecord[]): Promise<Result> {
    this.flush()
    return this.#resultOf(await this.#send(records), 0)
  }

  /** Sends the waiting records as one batch. */
  flush(): void {
    const waiting = this.#waiting
    if (waiting.length === 0) return
    this.#waiting = []
    this.#bytes = 0
    this.#send(waiting.map(({ record }) => record)).then(
      done => {
        for (const [i, { resolve, reject }] of waiting.entries()) {
          try {
            resolve(this.#resultOf(done, i))
          } catch (error) {
            reject(error)
          }
        }
      },
      error => {
        for (const { reject } of waiting) reject(error)
      },
    )
  }

  #takes({ key }: NewRecord, bytes: number): boolean {
    const [first] = this.#waiting
    if (first === undefined) return true
    const { maxMessageBytes, segmentRecords } = this.#settings()
    if (segmentRecords > 0 && this.#waiting.length >= segmentRecords) return false
    const bytesMax = Math.min(turnBytesMax, maxMessageBytes - batchOverheadBytes)
    return this.#bytes + bytes <= bytesMax && isThere(first.record.key) === isThere(key)
  }
}

const isThere = (key: Buffer | null | undefined) => key !== null && key !== undefined

/** Copies the record, because the caller may reuse its buffers once the call returns. */
function ownCopy(record: NewRecord): NewRecord {
  const { key = null, value, headers } = record
  const copied = { key: copyOf(key), value: copyOf(value) }
  return headers === undefined ? copied : { ...copied, headers: headers.map(([name, bytes]) => [name, copyOf(bytes)]) }
}

const copyOf = (bytes: Buffer | null) => (bytes === null ? null : Buffer.from(bytes))
