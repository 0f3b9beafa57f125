/** One call of `produce`. It settles when each of its records has an outcome. */
import type { TidelogError } from '../../../base/errors.ts'
import { type Outcome, ProduceError } from '../api/errors.ts'
import type { Appended, Compression, TopicOptions } from '../api/types.ts'
import type { EncodedRecord } from '../core/topic-format.ts'

/** How a `Topic` object wants its records sent. Several of them may name the same topic. */
export interface Destination {
  readonly name: string
  readonly compression: Compression
  readonly partitioner?: TopicOptions['partitioner']
  /** Whether a broker that creates topics on first use may create this one. */
  readonly mayCreate: boolean
  /**
   * For a caller that has one call open for each partition, and needs to know exactly how far it got. The first failure
   * ends the call, only a batch that is too large is split, and a cancelled call awaits its attempts in flight.
   */
  readonly isSerial?: boolean
}

export type Failed = Exclude<Outcome, { status: 'stored' }>

/** A record on its way into a batch. */
export interface Entry extends EncodedRecord {
  readonly call: Call
  /** Its place in the call. */
  readonly index: number
  /** Its size in a batch, about. */
  readonly bytes: number
}

export class Call {
  readonly destination: Destination
  readonly startedMs: number
  readonly deadlineMs: number
  /** Null while an asynchronous codec or validator works. Those before `queued` are in batches. */
  entries: readonly Entry[] | null = null
  queued = 0
  /** Its place in the producer's `Bag`. */
  slot = 0
  /** Why the call's remaining records are to be withdrawn. */
  cancelled: TidelogError | null = null
  readonly #results: (Appended | Failed | undefined)[]
  readonly #onEnd: (call: Call, result: Appended[] | ProduceError) => void
  #left: number
  #hasFailed = false

  constructor(
    destination: Destination,
    count: number,
    [startedMs, deadlineMs]: readonly [number, number],
    onEnd: (call: Call, result: Appended[] | ProduceError) => void,
  ) {
    this.destination = destination
    this.startedMs = startedMs
    this.deadlineMs = deadlineMs
    this.#results = new Array(count)
    this.#left = count
    this.#onEnd = onEnd
  }

  get count(): number {
    return this.#results.length
  }

  isSettled(index: number): boolean {
    return this.#results[index] !== undefined
  }

  /** A record's first outcome stands. */
  settle(index: number, result: Appended | Failed): void {
    if (this.isSettled(index)) return
    this.#results[index] = result
    this.#hasFailed ||= 'error' in result
    if (this.destination.isSerial && 'error' in result) this.cancelled ??= result.error
    if (--this.#left > 0) return
    const results = this.#results as (Appended | Failed)[]
    if (!this.#hasFailed) {
      this.#onEnd(this, results as Appended[])
      return
    }
    const outcomes = results.map((one): Outcome => ('error' in one ? one : { status: 'stored', ...one }))
    const first = results.find(one => 'error' in one) as Failed
    this.#onEnd(this, new ProduceError(this.destination.name, first.error, outcomes))
  }
}

/** The lengths and deltas of a record, at their usual sizes. */
const framingBytes = 10

export function entryOf(
  { key, value, headers, timestampMs, partition }: EncodedRecord,
  call: Call,
  index: number,
): Entry {
  let bytes = framingBytes + sizeOf(key) + sizeOf(value)
  for (const [name, content] of headers) bytes += 2 + sizeOf(name) + sizeOf(content)
  return { key, value, headers, timestampMs, partition, call, index, bytes }
}

const sizeOf = (bytes: Buffer | string | null) =>
  typeof bytes === 'string' ? Buffer.byteLength(bytes) : (bytes?.length ?? 0)

/** What a record counts against `bufferBytes`. Its objects count too, or tiny records would have no limit. */
export const memoryOf = (entry: Entry): number => entry.bytes + 128
