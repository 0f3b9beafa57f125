/**
 * Records that a program appends one by one in one go: before it awaits anything, or when several writers go on at the same moment. They go to the
 * log in one batch. A hundred writers that were answered together come back together, and a batch costs as much as a dozen records.
 *
 * Nobody notices but by the time that it takes: offsets follow the order of the calls, nothing waits for a timer or the disk, and what a log may
 * refuse for one record (its size, its own time, a key that is there or missing) is never in a batch with others that it would take.
 * A batch has no more records than a segment is to have, as one ends between batches only.
 */
import { queueMicrotask } from '../base/fake-timers.ts'
import { sizeOf } from '../broker/gateway/add-records.ts'
import type { NewRecord } from '../broker/gateway/new-records.ts'
import type { Done } from '../broker/gateway/outcomes.ts'
import type { TopicSettings } from '../config/topic-settings.ts'
import { orThrow } from './failure.ts'

/** What is longer gains nothing from company, and would be copied to wait for it. */
const waitingRecordBytesMax = 16 << 10
const turnBytesMax = 256 << 10
/** What a batch has besides its records, generously. */
const batchOverheadBytes = 100

/** Appends records in one batch, before it returns; resolves with the offset of the first, or why there is none. */
type Send = (records: readonly NewRecord[]) => Promise<Done<{ readonly baseOffset: number }>>
type Settings = Pick<TopicSettings, 'maxMessageBytes' | 'segmentRecords'>

interface Waiting {
  readonly record: NewRecord
  readonly resolve: (offset: number) => void
  readonly reject: (error: unknown) => void
}

export class Turn {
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

  /** In a batch of their own, behind all that was appended before. */
  async appendAll(records: readonly NewRecord[]): Promise<number> {
    this.flush()
    return orThrow(await this.#send(records)).baseOffset
  }

  /** Sends what waits. */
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
            // Each has an error of his own.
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

/** The caller's bytes are his again when the call returns. */
function ownCopy(record: NewRecord): NewRecord {
  const { key = null, value, headers } = record
  const copied = { key: copyOf(key), value: copyOf(value) }
  return headers === undefined ? copied : { ...copied, headers: headers.map(([name, bytes]) => [name, copyOf(bytes)]) }
}

const copyOf = (bytes: Buffer | null) => (bytes === null ? null : Buffer.from(bytes))
