/**
 * Bookkeeping for the writer of a journal in the object store. Batches are first uploaded in small numbered objects,
 * and later regrouped by segment into shared objects. This file decides which offset ranges go into the next shared
 * object, and which numbered objects a takeover then no longer needs. It does no I/O.
 *
 * Only committed ranges are regrouped. A roll may seal a segment below batches that are already in the journal, and
 * neither the batches nor the producer state of a shared object may go beyond that end.
 */
import type { Offset, SegmentId } from '../../base/ids.ts'
import { expireProducers, type ProducerState, type ProducerStates, putProducer } from '../../log/producers/producers.ts'
import { bytesOf, type DisklessJournalPart } from './journal-object.ts'
import type { SentObject } from './queue.ts'

/**
 * One segment's offset range for the next shared object. The batches themselves are in the writer's local copy of the
 * segment.
 */
export type Gathered = Omit<DisklessJournalPart, 'batches'>

/** Returns how far a segment is committed. `isFinal` is true if it will never be committed further. */
export type CommitOf = (segment: SegmentId) => { readonly end: number; readonly isFinal: boolean }

interface Undecided extends Gathered {
  readonly number: number
  readonly bytes: number
}

interface Entry {
  /** `base` to `end` is the range that is committed but not in a shared object yet. */
  base: Offset
  end: Offset
  bytes: number
  /** The producer state as of `end`. */
  readonly producers: ProducerStates
  knowsProducers: boolean
  /**
   * The ids of the producers that have written since `base`. Null while no shared object has the full producer state.
   */
  changed: Set<number> | null
}

/**
 * Size estimates that decide whether a range in a shared object includes the full producer state. It does unless that
 * state would be far larger than its batches. The next writer can then load the state with one request.
 */
const producerBytes = 150
const producersBytesMin = 4096

export class SharedObjectPlanner {
  readonly #entries = new Map<SegmentId, Entry>()
  readonly #undecided = new Map<SegmentId, Undecided[]>()
  /** The sizes of the acknowledged objects, from number `#from` on. */
  #sizes: number[] = []
  #from = 0
  #untrimmedBytes = 0
  #ungatheredBytes = 0

  /** The size of the journal objects that another node would have to read if it took over the journal now. */
  get untrimmedBytes(): number {
    return this.#untrimmedBytes
  }

  /** The most bytes that the next shared object would hold. */
  get ungatheredBytes(): number {
    return this.#ungatheredBytes
  }

  acknowledged({ number, parts, bytes }: SentObject): void {
    this.#sizes.push(bytes)
    this.#untrimmedBytes += bytes
    for (const { batches, ...part } of parts) {
      const undecided = this.#undecided.get(part.segment) ?? []
      undecided.push({ ...part, number, bytes: bytesOf(batches) })
      this.#undecided.set(part.segment, undecided)
    }
  }

  /**
   * Marks the uploaded ranges that are committed by now for the next shared object, and discards those that never will
   * be.
   */
  settle(commitOf: CommitOf): void {
    for (const [segment, parts] of this.#undecided) {
      const { end, isFinal } = commitOf(segment)
      while ((parts[0]?.end ?? Number.POSITIVE_INFINITY) <= end) this.#commit(parts.shift() as Undecided)
      if (isFinal || parts.length === 0) this.#undecided.delete(segment)
    }
  }

  /**
   * Removes and returns the committed ranges for the next shared object. Once that object exists, a takeover needs only
   * the journal objects numbered `from` and higher. `isNeeded` returns whether a segment's records exist only in the
   * journal.
   */
  gather(isNeeded: (segment: SegmentId) => boolean) {
    const stretches: Gathered[] = []
    for (const [segment, entry] of this.#entries) {
      if (!isNeeded(segment)) this.#entries.delete(segment)
      else if (entry.end > entry.base) stretches.push(takeStretch(segment, entry))
    }
    this.#ungatheredBytes = 0
    let from = this.#from + this.#sizes.length
    for (const [first] of this.#undecided.values()) from = Math.min(from, first?.number ?? from)
    return { stretches, from, isAll: this.#undecided.size === 0 }
  }

  /** A producer stays until a shared object has its latest state, because readers add that to the earlier objects'. */
  expireProducers(segment: SegmentId, beforeMs: number): void {
    const entry = this.#entries.get(segment)
    if (entry?.changed != null) expireProducers(entry.producers, beforeMs, entry.changed)
  }

  /** Called when the metadata has recorded that the objects below `from` are no longer needed. */
  trimmed(from: number): void {
    for (const bytes of this.#sizes.slice(0, from - this.#from)) this.#untrimmedBytes -= bytes
    this.#sizes = this.#sizes.slice(from - this.#from)
    this.#from = from
  }

  #commit({ segment, base, end, bytes, producers, knowsProducers }: Undecided): void {
    const entry = this.#entries.get(segment) ?? newEntry(base, knowsProducers)
    this.#entries.set(segment, entry)
    entry.end = end
    entry.bytes += bytes
    this.#ungatheredBytes += bytes
    for (const state of producers) {
      putProducer(entry.producers, state)
      entry.changed?.add(state.producerId)
    }
  }
}

function newEntry(base: Offset, knowsProducers: boolean): Entry {
  return { base, end: base, bytes: 0, producers: new Map(), knowsProducers, changed: null }
}

function takeStretch(segment: SegmentId, entry: Entry): Gathered {
  const { base, end, bytes, producers: states, changed } = entry
  const hasAll = changed === null || states.size * producerBytes <= Math.max(bytes, producersBytesMin)
  const producers: ProducerState[] = hasAll ? [...states.values()] : [...changed].flatMap(id => states.get(id) ?? [])
  entry.base = end
  entry.bytes = 0
  entry.changed = new Set()
  return { segment, base, end, producers, knowsProducers: hasAll && entry.knowsProducers }
}
