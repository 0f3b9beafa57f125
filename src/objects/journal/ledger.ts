/**
 * What a journal's writer remembers of its acknowledged objects: which stretches the next shared object takes, and which objects a takeover
 * no longer needs then. Pure.
 *
 * Only committed parts are gathered. A roll may end a segment before a part that is in the journal, and a shared object must not reach beyond
 * that end, neither with its batches nor with its producers.
 */
import type { Offset, SegmentId } from '../../base/ids.ts'
import { type ProducerState, type ProducerTable, putProducer } from '../../log/producers.ts'
import { bytesOf, type JournalPart } from './journal-object.ts'
import type { SentObject } from './queue.ts'

/** What a shared object is to have of a segment. The batches are in the writer's cache copy. */
export type Gathered = Omit<JournalPart, 'batches'>

/** How far a segment is committed; `isFinal` where it will never be committed further. */
export type CommitOf = (segment: SegmentId) => { readonly end: number; readonly isFinal: boolean }

interface Undecided extends Gathered {
  readonly number: number
  readonly bytes: number
}

interface Entry {
  /** Committed, and in no shared object yet. */
  base: Offset
  end: Offset
  bytes: number
  /** As of `end`. */
  readonly producers: ProducerTable
  knowsProducers: boolean
  /** Those that have written since `base`; null while no shared object has all of them. */
  changed: Set<number> | null
}

/** A stretch has all producers unless they would outweigh its batches by far: the next writer then needs one request for them. */
const producerBytes = 150
const producersBytesMin = 4096

export class JournalLedger {
  readonly #entries = new Map<SegmentId, Entry>()
  readonly #undecided = new Map<SegmentId, Undecided[]>()
  /** The sizes of the acknowledged objects from `#from` on. */
  #sizes: number[] = []
  #from = 0
  #untrimmedBytes = 0
  #ungatheredBytes = 0

  /** What a takeover would have to read. */
  get untrimmedBytes(): number {
    return this.#untrimmedBytes
  }

  /** What the next shared object would have at most. */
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

  /** Takes over the parts that are committed by now, and forgets those that never will be. */
  settle(commitOf: CommitOf): void {
    for (const [segment, parts] of this.#undecided) {
      const { end, isFinal } = commitOf(segment)
      while ((parts[0]?.end ?? Number.POSITIVE_INFINITY) <= end) this.#commit(parts.shift() as Undecided)
      if (isFinal || parts.length === 0) this.#undecided.delete(segment)
    }
  }

  /**
   * The stretches of the next shared object, which count as gathered from here on. With that object a takeover needs the numbered ones from
   * `from` on. `isNeeded`: the segment's records are nowhere but in the journal.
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

  /** The metadata has agreed that nothing below is needed. */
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
  const { base, end, bytes, producers: table, changed } = entry
  const hasAll = changed === null || table.size * producerBytes <= Math.max(bytes, producersBytesMin)
  const producers: ProducerState[] = hasAll ? [...table.values()] : [...changed].flatMap(id => table.get(id) ?? [])
  entry.base = end
  entry.bytes = 0
  entry.changed = new Set()
  return { segment, base, end, producers, knowsProducers: hasAll && entry.knowsProducers }
}
