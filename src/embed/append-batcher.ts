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
import { queueMicrotask } from '../base/fake-timers.ts'
import type { TopicSettings } from '../config/topic-settings.ts'
import type { Done } from '../engine/api/refusals.ts'
import { sizeOf } from '../services/gateway/add-records.ts'
import type { NewRecord } from '../services/gateway/new-records.ts'
import { orThrow } from './failure.ts'

/**
 * A record above this size is sent in a batch of its own: it gains nothing from batching, and would have to be copied
 * while it waits.
 */
const waitingRecordBytesMax = 16 << 10
const turnBytesMax = 256 << 10
/** A generous estimate of a batch's size without its records. */
const batchOverheadBytes = 100

/** Appends records as one batch, starting the append before it returns. Resolves with the first offset or an error. */
type Send = (records: readonly NewRecord[]) => Promise<Done<{ readonly baseOffset: number }>>
type Settings = Pick<TopicSettings, 'maxMessageBytes' | 'segmentRecords'>

interface Waiting {
  readonly record: NewRecord
  readonly resolve: (offset: number) => void
  readonly reject: (error: unknown) => void
}

export class AppendBatcher {
  readonly #send: Send
  readonly #settings: () => Settings
  #waiting: Waiting[] = []
  #bytes = 0

  constructor(send: Send, settings: () => Settings) {
    this.#send = send
    this.#settings = settings
  }

  append(record: NewRecord): Promise<number> {
    const bytes = sizeOf(record)
    if (bytes > waitingRecordBytesMax || record.timestampMs !== undefined) return this.appendAll([record])
    if (!this.#takes(record, bytes)) this.flush()
    if (this.#waiting.length === 0) queueMicrotask(() => this.flush())
    this.#bytes += bytes
    return new Promise((resolve, reject) => this.#waiting.push({ record: ownCopy(record), resolve, reject }))
  }

  /** Appends the records as a separate batch, after all earlier appends. */
  async appendAll(records: readonly NewRecord[]): Promise<number> {
    this.flush()
    return orThrow(await this.#send(records)).baseOffset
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
            resolve(orThrow(done).baseOffset + i)
          } catch (error) {
            // `orThrow` runs once per record, so that each caller gets its own error object.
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
