/**
 * Which batches go into which numbered object of a journal, when an object is put, and which are acknowledged. Pure: its driver tells it the
 * time and what the store has confirmed.
 *
 * Objects are acknowledged in the order of their numbers. A takeover seals the journal at the first free number, and ignores what lies behind.
 */
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { ProducerState } from '../../log/producers.ts'
import type { JournalObject, JournalPart } from './journal-object.ts'

export interface QueuedBatch {
  readonly segment: SegmentId
  readonly base: Offset
  readonly end: Offset
  readonly bytes: Buffer
  /** The state of its producer behind it; null without one. */
  readonly producer: ProducerState | null
  /** All producers before it, with the first batch of a segment. */
  readonly atBase: readonly ProducerState[] | null
}

export interface QueueLimits {
  /** An object goes at once when it has so much. */
  readonly objectBytes: number
  /** A smaller one goes so long after the one before. */
  readonly ackMs: number
}

export interface SentObject extends JournalObject {
  readonly bytes: number
}

/** From the oldest object that is not confirmed on. */
export const putsMax = 8

export class JournalQueue {
  #limits: QueueLimits
  #waiting: QueuedBatch[] = []
  #waitingBytes = 0
  #sentBytes = 0
  /** By number, from `#storedBelow` on. */
  readonly #sent: { readonly object: SentObject; isStored: boolean }[] = []
  #storedBelow = 0
  #sentMs = Number.NEGATIVE_INFINITY

  constructor(limits: QueueLimits) {
    this.#limits = limits
  }

  /** Of batches that are not acknowledged. */
  get bytes(): number {
    return this.#waitingBytes + this.#sentBytes
  }

  add(batch: QueuedBatch): void {
    this.#waiting.push(batch)
    this.#waitingBytes += batch.bytes.length
  }

  /** When the next object is to be put; null while nothing waits, or too many puts are under way. */
  get dueMs(): number | null {
    if (this.#waiting.length === 0 || this.#sent.length >= putsMax) return null
    const { objectBytes, ackMs } = this.#limits
    return this.#waitingBytes >= objectBytes ? Number.NEGATIVE_INFINITY : this.#sentMs + ackMs
  }

  /** The next object, if one is due. */
  take(nowMs: number): SentObject | null {
    if (nowMs < (this.dueMs ?? Number.POSITIVE_INFINITY)) return null
    let bytes = 0
    let count = 0
    while (count < this.#waiting.length && bytes < this.#limits.objectBytes)
      bytes += (this.#waiting[count++] as QueuedBatch).bytes.length
    const bySegment = Map.groupBy(this.#waiting.slice(0, count), ({ segment }) => segment)
    this.#waiting = this.#waiting.slice(count)
    this.#waitingBytes -= bytes
    this.#sentBytes += bytes
    this.#sentMs = nowMs
    const storedBelow = this.#storedBelow
    const parts = Array.from(bySegment.values(), partOf)
    const object = { number: storedBelow + this.#sent.length, storedBelow, parts, bytes }
    this.#sent.push({ object, isStored: false })
    return object
  }

  /** An object without batches; null while others wait or are under way. */
  takeEmpty(): SentObject | null {
    if (this.#waiting.length + this.#sent.length > 0) return null
    const object = { number: this.#storedBelow, storedBelow: this.#storedBelow, parts: [], bytes: 0 }
    this.#sent.push({ object, isStored: false })
    return object
  }

  /** The journal goes on in another store, which has none of these. Returns the objects that are not acknowledged. */
  startOver(ackMs: number): SentObject[] {
    this.#limits = { ...this.#limits, ackMs }
    for (const sent of this.#sent) sent.isStored = false
    return this.#sent.map(({ object }) => object)
  }

  /** The store has this object. Returns those that are acknowledged by that, in their order. */
  stored(number: number): SentObject[] {
    const sent = this.#sent[number - this.#storedBelow]
    if (sent !== undefined) sent.isStored = true
    const acknowledged: SentObject[] = []
    while (this.#sent[0]?.isStored === true) {
      const { object } = this.#sent[0]
      this.#sent.shift()
      this.#storedBelow++
      this.#sentBytes -= object.bytes
      acknowledged.push(object)
    }
    return acknowledged
  }
}

function partOf(batches: readonly QueuedBatch[]): JournalPart {
  const { segment, base, atBase } = batches[0] as QueuedBatch
  const producers = new Map((atBase ?? []).map(state => [state.producerId, state]))
  for (const { producer } of batches) if (producer !== null) producers.set(producer.producerId, producer)
  return {
    segment,
    base,
    end: (batches.at(-1) as QueuedBatch).end,
    batches: batches.map(({ bytes }) => bytes),
    producers: [...producers.values()],
    knowsProducers: atBase !== null,
  }
}
