/**
 * Decides which batches go into which numbered journal object, when an object is uploaded, and which objects are
 * acknowledged. It is pure: its driver supplies the time and the store's confirmations.
 *
 * Objects are acknowledged in the order of their numbers, because a takeover seals the journal at the first free number
 * and ignores later objects.
 */
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import type { ProducerState } from '../../log/producers/producers.ts'
import type { DisklessJournalObject, DisklessJournalPart } from './journal-object.ts'

export interface QueuedBatch {
  readonly segment: SegmentId
  readonly base: Offset
  readonly end: Offset
  readonly bytes: Rope
  /** Releases the memory of `bytes`. */
  readonly release?: () => void
  /** The state of the batch's producer after this batch. Null if it has no producer id. */
  readonly producer: ProducerState | null
  /** The full producer state before this batch. Set only for the first batch of a segment. */
  readonly atBase: readonly ProducerState[] | null
}

export interface QueueLimits {
  /** An object is uploaded at once when it reaches this size. */
  readonly objectBytes: number
  /** A smaller object is uploaded this long after the previous one. */
  readonly ackMs: number
}

export interface SentObject extends DisklessJournalObject {
  readonly bytes: number
  /** Releases the memory of its batches. */
  readonly release?: () => void
}

/** The most objects in flight, counted from the oldest unconfirmed one. */
export const putsMax = 8

export class DisklessUploadQueue {
  #limits: QueueLimits
  #waiting: QueuedBatch[] = []
  #waitingBytes = 0
  #sentBytes = 0
  /** The objects in flight, in order from number `#storedBelow` on. */
  readonly #sent: { readonly object: SentObject; isStored: boolean }[] = []
  #storedBelow = 0
  #sentMs = Number.NEGATIVE_INFINITY

  constructor(limits: QueueLimits) {
    this.#limits = limits
  }

  /** The size of all unacknowledged batches. */
  get bytes(): number {
    return this.#waitingBytes + this.#sentBytes
  }

  add(batch: QueuedBatch): void {
    this.#waiting.push(batch)
    this.#waitingBytes += batch.bytes.length
  }

  /** When the next object is due. Null while no batch is waiting, or too many puts are in flight. */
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
    const batches = this.#waiting.slice(0, count)
    const bySegment = Map.groupBy(batches, ({ segment }) => segment)
    this.#waiting = this.#waiting.slice(count)
    this.#waitingBytes -= bytes
    this.#sentBytes += bytes
    this.#sentMs = nowMs
    const storedBelow = this.#storedBelow
    const parts = Array.from(bySegment.values(), partOf)
    const release = () => {
      for (const batch of batches) batch.release?.()
    }
    const object = { number: storedBelow + this.#sent.length, storedBelow, parts, bytes, release }
    this.#sent.push({ object, isStored: false })
    return object
  }

  /** Returns an object without batches. Null while batches are waiting or objects are in flight. */
  takeEmpty(): SentObject | null {
    if (this.#waiting.length + this.#sent.length > 0) return null
    const object = { number: this.#storedBelow, storedBelow: this.#storedBelow, parts: [], bytes: 0 }
    this.#sent.push({ object, isStored: false })
    return object
  }

  /**
   * Called when the journal moves to another store, which has none of the objects in flight. Returns the unacknowledged
   * objects, which must be uploaded again.
   */
  startOver(ackMs: number): SentObject[] {
    this.#limits = { ...this.#limits, ackMs }
    for (const sent of this.#sent) sent.isStored = false
    return this.#sent.map(({ object }) => object)
  }

  /**
   * Records that the store has this object. Returns, in order, the objects that can be acknowledged now because all
   * earlier ones are stored too.
   */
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

function partOf(batches: readonly QueuedBatch[]): DisklessJournalPart {
  const { segment, base, atBase } = batches[0] as QueuedBatch
  const producers = new Map((atBase ?? []).map(state => [state.producerId, state]))
  for (const { producer } of batches) if (producer !== null) producers.set(producer.producerId, producer)
  return {
    segment,
    base,
    end: (batches.at(-1) as QueuedBatch).end,
    batches: batches.flatMap(({ bytes }) => bytes.chunks),
    producers: [...producers.values()],
    knowsProducers: atBase !== null,
  }
}
