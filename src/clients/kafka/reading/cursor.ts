/** How far one partition has been fetched, and the batches that its reader has not taken yet. */
import type { MessageCodecs } from '../../../wire/old-messages.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { KafkaError } from '../api/errors.ts'
import type { Position } from '../api/types.ts'
import type { Broker } from '../connections/cluster.ts'
import { Failures, messageOf, placeText, type Reporter } from '../core/failures.ts'
import { type FetchedBatch, isCompressed, type OpenBatch, openBatch, recordsOf, type Slice } from './fetched-batches.ts'

/** An offset, with the leader epoch that lets a broker tell whether the log was truncated before it. -1 for none. */
export interface EpochOffset {
  readonly offset: number
  readonly epoch: number
}

/** Why a cursor cannot go on. It applies once the fetched batches are used up, because those are still good. */
export interface Problem {
  readonly error: KafkaError
  /** Where a consumer goes on. Null to fetch the same batch again. */
  readonly resumeAt: 'earliest' | 'new topic' | EpochOffset | null
}

/** The sums of all cursors of one fetcher. */
export interface Usage {
  fetchedBytes: number
  openBytes: number
}

/** The memory of a fetched batch beside its bytes, about. */
const batchObjectBytes = 400

export class Cursor {
  readonly topic: string
  readonly partition: number
  readonly failures: Failures
  /** The position that a broker has yet to turn into an offset. The offsets below are valid only if this is null. */
  start: Exclude<Position, number> | null = null
  /** The offset after the records that were taken. */
  taken: EpochOffset = { offset: 0, epoch: -1 }
  /** The offset after the batches that were fetched. */
  fetched: EpochOffset = this.taken
  /** The newest leader epoch whose log is known to reach `fetched`. */
  checkedEpoch = -1
  /** The partition's end at the last response. */
  endOffset: number | null = null
  /** Whether an open transaction hid records from the last response. */
  hasHiddenRecords = false
  /** Fetching ends here. With `'end'`, the partition's end is still to be looked up. */
  stopAt: number | 'end' = Number.POSITIVE_INFINITY
  problem: Problem | null = null
  /** The replica that the leader of this epoch has named to read from (KIP-392). */
  replica: { readonly broker: Broker; readonly leaderEpoch: number; readonly untilMs: number } | null = null
  /**
   * Set by a reader that works on several cursors at once, which therefore get their records in slices. It returns the
   * offset at which the partition's own handlers hold it up, or null if it only waits for its turn.
   */
  heldAt: (() => number | null) | null = null
  /** It has given up its batches for other cursors, and is not fetched until its reader asks for more. */
  isParked = false
  /** A response applies only if this has not changed since its request. */
  version = 0
  /** Whether a lookup or a check is in flight. */
  isBusy = false
  /** True from `'earliest'` until the first response. Records that are deleted meanwhile are no loss. */
  isAtEarliest = false
  /** When the cursor last moved, in monotonic time. */
  activeMs = 0
  fetchedAtMs: number | null = null
  /** Those before `#next` are gone, which frees their memory. */
  #batches: (FetchedBatch | undefined)[] = []
  #next = 0
  #open: OpenBatch | null = null
  #bufferedBytes = 0
  #usage: Usage | null = null

  constructor(reporter: Reporter, topic: string, partition: number, from: Position | EpochOffset) {
    this.topic = topic
    this.partition = partition
    this.failures = new Failures(reporter)
    this.seek(from)
  }

  get hasBatches(): boolean {
    return this.#next < this.#batches.length
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes
  }

  /** Whether the next `take` decompresses a batch. */
  get needsOpening(): boolean {
    return this.#open === null && this.hasBatches && isCompressed(this.#batches[this.#next] as FetchedBatch)
  }

  get isEndless(): boolean {
    return this.stopAt === Number.POSITIVE_INFINITY
  }

  /** With committed records only: whether all is fetched up to a transaction that is open before `stopAt`. */
  get awaitsTransaction(): boolean {
    const { start, endOffset, fetched } = this
    return start === null && endOffset !== null && fetched.offset >= endOffset && !this.isEndless && !this.isFinished
  }

  get isFinished(): boolean {
    return this.start === null && this.stopAt !== 'end' && this.fetched.offset >= this.stopAt
  }

  /** Moves its memory into other sums. */
  countIn(usage: Usage | null): void {
    const fetchedBytes = this.#bufferedBytes
    const openBytes = this.#open?.bytes ?? 0
    this.#count(-fetchedBytes, -openBytes)
    this.#usage = usage
    this.#count(fetchedBytes, openBytes)
  }

  seek(to: Position | EpochOffset): void {
    const isKnown = typeof to === 'number' || (typeof to === 'object' && 'offset' in to)
    this.start = isKnown ? null : to
    if (isKnown) this.taken = typeof to === 'number' ? { offset: to, epoch: -1 } : to
    else this.endOffset = null
    this.isAtEarliest = to === 'earliest'
    this.fetched = this.taken
    this.checkedEpoch = -1
    this.problem = null
    this.#batches = []
    this.#next = 0
    this.#count(-this.#bufferedBytes, -(this.#open?.bytes ?? 0))
    this.#open = null
    this.isParked = false
    this.version++
  }

  push(batches: readonly FetchedBatch[]): void {
    const last = batches.at(-1)
    if (last === undefined) return
    this.#batches = this.hasBatches ? [...this.#batches.slice(this.#next), ...batches] : [...batches]
    this.#next = 0
    for (const { header } of batches) this.#count(header.bytes + batchObjectBytes, 0)
    this.fetched = { offset: last.end, epoch: last.epoch }
  }

  /**
   * Decodes the next batch, or about `sliceBytes` of it. It may have no record to deliver. Null if there is no batch, or
   * it cannot be read.
   */
  take(codecs: MessageCodecs, sliceBytes: number): KafkaRecord[] | null {
    const batch = this.#batches[this.#next]
    if (batch === undefined) return null
    if (this.#open === null) {
      try {
        const opened = openBatch(batch, this.taken.offset, sliceBytes, codecs)
        if (Array.isArray(opened)) {
          this.#finish(batch)
          return opened
        }
        this.#open = opened
        this.#count(0, opened.bytes)
      } catch (error) {
        this.seek(this.taken)
        this.setUnreadable(messageOf(error), batch.end)
        return null
      }
    }
    const slice = this.#open.slices.pop() as Slice
    if (this.#open.slices.length === 0) this.#finish(batch)
    else this.taken = { offset: slice.end, epoch: batch.epoch }
    return recordsOf(slice, batch.header)
  }

  /** `end` is the offset after the batch, if its header can be trusted. */
  setUnreadable(why: string, end?: number): void {
    const place = { topic: this.topic, partition: this.partition, offset: this.fetched.offset }
    const advice =
      end === undefined ? 'To give it up, go on from a later offset.' : `To give it up, go on from offset ${end}.`
    const message = `The batch at ${placeText(place)} cannot be read: ${why}. ${advice}`
    this.problem = { error: new KafkaError('CORRUPT', message, place), resumeAt: null }
  }

  setOutOfRange(why: string, resumeAt: NonNullable<Problem['resumeAt']>): void {
    const place = { topic: this.topic, partition: this.partition, offset: this.fetched.offset }
    this.problem = {
      error: new KafkaError('OUT_OF_RANGE', `Cannot read ${placeText(place)}: ${why}.`, place),
      resumeAt,
    }
  }

  #finish({ header, end, epoch }: FetchedBatch): void {
    this.taken = { offset: end, epoch }
    this.#count(-header.bytes - batchObjectBytes, -(this.#open?.bytes ?? 0))
    this.#open = null
    this.#batches[this.#next] = undefined
    if (++this.#next === this.#batches.length) this.#batches = []
  }

  #count(fetchedBytes: number, openBytes: number): void {
    this.#bufferedBytes += fetchedBytes
    if (this.#usage === null) return
    this.#usage.fetchedBytes += fetchedBytes
    this.#usage.openBytes += openBytes
  }
}
