/** How far one partition has been fetched, and the batches that its reader has not taken yet. */
import type { MessageCodecs } from '../../../wire/old-messages.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { KafkaError } from '../api/errors.ts'
import type { Position } from '../api/types.ts'
import { Failures, messageOf, placeText, type Reporter } from '../core/failures.ts'
import { type FetchedBatch, recordsOf } from './fetched-batches.ts'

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
  /** Fetching ends here. With `'end'`, the partition's end is still to be looked up. */
  stopAt: number | 'end' = Number.POSITIVE_INFINITY
  problem: Problem | null = null
  bufferedBytes = 0
  /** A response applies only if this has not changed since its request. */
  version = 0
  isBusy = false
  /** True from `'earliest'` until the first response. Records that are deleted meanwhile are no loss. */
  isAtEarliest = false
  /** When the cursor last moved, in monotonic time. */
  activeMs = 0
  fetchedAtMs: number | null = null
  #batches: FetchedBatch[] = []
  #next = 0

  constructor(reporter: Reporter, topic: string, partition: number, from: Position | EpochOffset) {
    this.topic = topic
    this.partition = partition
    this.failures = new Failures(reporter)
    this.seek(from)
  }

  get hasBatches(): boolean {
    return this.#next < this.#batches.length
  }

  get isFinished(): boolean {
    return this.start === null && this.stopAt !== 'end' && this.fetched.offset >= this.stopAt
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
    this.bufferedBytes = 0
    this.version++
  }

  push(batches: readonly FetchedBatch[]): void {
    const last = batches.at(-1)
    if (last === undefined) return
    this.#batches = this.hasBatches ? [...this.#batches.slice(this.#next), ...batches] : [...batches]
    this.#next = 0
    for (const { header } of batches) this.bufferedBytes += header.bytes
    this.fetched = { offset: last.end, epoch: last.header.leaderEpoch }
  }

  /** Decodes the next batch, which may have no record to deliver. Null if there is none, or it cannot be read. */
  take(codecs: MessageCodecs): KafkaRecord[] | null {
    const batch = this.#batches[this.#next]
    if (batch === undefined) return null
    try {
      const records = recordsOf(batch, this.taken.offset, codecs)
      this.taken = { offset: batch.end, epoch: batch.header.leaderEpoch }
      this.bufferedBytes -= batch.header.bytes
      if (++this.#next === this.#batches.length) this.#batches = []
      return records
    } catch (error) {
      this.seek(this.taken)
      this.setUnreadable(messageOf(error), batch.end)
      return null
    }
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
}
