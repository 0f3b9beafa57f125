/** A disk of plain records for tests of the chain's core: what is written is visible at once, and kept by a crash once synced. */
import type { Offset, SegmentId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type { ProducerState } from '../../log/producers/producers.ts'
import type { ChainRecord, RestoredSegment } from '../events.ts'
import { producersAfter } from '../local-replicas.ts'
import type { Batch } from '../messages.ts'
import { later, type SegmentFacts, type SegmentStorage } from '../storage.ts'

type Held = { -readonly [Key in keyof RestoredSegment]: RestoredSegment[Key] } & { batches: Batch[] }

type Image = Map<SegmentId, Held>

export class MemoryStorage {
  readonly #visible: Image = new Map()
  readonly #durable: Image = new Map()
  readonly #cold = new Set<SegmentId>()
  /** What was asked of cold segments: to be fetched, and fetched and not asked for again yet. */
  readonly #wanted = new Map<string, SegmentId>()
  readonly #fetched = new Set<string>()
  /** For what other writers send. */
  isFull = false
  roomBytes = Number.POSITIVE_INFINITY
  stuckBytesMax = Number.POSITIVE_INFINITY
  readonly pending: { readonly write: number; readonly record: ChainRecord }[] = []

  write(write: number, record: ChainRecord): void {
    apply(this.#visible, record)
    this.pending.push({ write, record })
  }

  /** Syncs the first `count` pending writes; gives back the number of the last. */
  sync(count: number): number {
    const synced = this.pending.splice(0, count)
    for (const { record } of synced) apply(this.#durable, record)
    return synced.at(-1)?.write ?? 0
  }

  /** What a crash leaves. */
  crashed({ standing, isUnsynced = false }: Pick<RestoredSegment, 'standing' | 'isUnsynced'>): MemoryStorage {
    const next = new MemoryStorage()
    for (const [id, held] of this.#durable) {
      const found = held.sealedEnd === null ? { standing, isUnsynced } : { standing: 'clean', isUnsynced: false }
      const left = { ...held, ...found, batches: [...held.batches] }
      next.#visible.set(id, left as Held)
      next.#durable.set(id, { ...left, batches: [...held.batches] } as Held)
    }
    return next
  }

  restored(): readonly RestoredSegment[] {
    return [...this.#durable.values()].map(({ batches, ...restored }) => ({
      ...restored,
      producersAtBase: restored.sealedEnd === null ? restored.producersAtBase : null,
      bytes: batches.reduce((sum, batch) => sum + batch.bytes, 0),
      // A log that does not know them is asked.
      producers: restored.segment % 2 === 0 ? null : producersAfter(restored.producersAtBase, batches, 0),
    }))
  }

  /** Changes a byte of what is held at `offset`, as a disk may. */
  rot(segment: SegmentId, offset: Offset): void {
    const held = this.#visible.get(segment)
    const at = held?.batches.findIndex(batch => batch.end > offset) ?? -1
    const batch = held?.batches[at]
    if (held !== undefined && batch !== undefined) held.batches[at] = { ...batch, crc: batch.crc + 1 }
  }

  batches(segment: SegmentId): readonly Batch[] {
    return this.#visible.get(segment)?.batches ?? []
  }

  /** The core's view: what is not in memory comes later. */
  asked(writerCommit: (segment: SegmentId) => Offset | null): SegmentStorage {
    const isLater = (segment: SegmentId, question: string) => this.#isLater(segment, `${segment} ${question}`)
    return {
      read: (segment, from, bytesMax) => {
        const commit = writerCommit(segment)
        const isAtHand = commit !== null && from >= commit
        return !isAtHand && isLater(segment, `batches ${from}`) ? later : this.read(segment, from, bytesMax)
      },
      summary: (segment, end) => (isLater(segment, `summary ${end}`) ? later : this.summary(segment, end)),
      mayEnd: () => true,
      hasRoom: (_, bytes) => !this.isFull && bytes <= this.roomBytes,
      stuckBytesMax: this.stuckBytesMax,
      producersAtBase: segment =>
        isLater(segment, 'producers') ? later : (this.#visible.get(segment)?.producersAtBase ?? null),
      producersAtEnd: (segment, end, nowMs) =>
        isLater(segment, 'producers') ? later : this.#producersAtEnd(segment, end, nowMs),
    }
  }

  /** What is held of a segment leaves memory. */
  cool(segment: SegmentId): void {
    if (this.#visible.has(segment)) this.#cold.add(segment)
  }

  /** Fetches what was asked for so far, one answer after the other; gives back of which segment each is. */
  *load(): Generator<SegmentId> {
    for (const [question, segment] of [...this.#wanted]) {
      this.#wanted.delete(question)
      this.#fetched.add(question)
      yield segment
    }
  }

  /** An answer is there for one question. */
  #isLater(segment: SegmentId, question: string): boolean {
    if (!this.#cold.has(segment) || this.#fetched.delete(question)) return false
    this.#wanted.set(question, segment)
    return true
  }

  #producersAtEnd(segment: SegmentId, end: Offset, nowMs: number): readonly ProducerState[] | null {
    const held = this.#visible.get(segment)
    const batches = held?.batches.filter(batch => batch.end <= end) ?? []
    return held === undefined ? null : producersAfter(held.producersAtBase, batches, nowMs)
  }

  read(segment: SegmentId, from: Offset, bytesMax: number): readonly Batch[] {
    const found: Batch[] = []
    let bytes = 0
    for (const batch of this.batches(segment)) {
      if (batch.end <= from) continue
      bytes += batch.bytes
      if (found.length > 0 && bytes > bytesMax) break
      found.push(batch)
    }
    return found
  }

  summary(segment: SegmentId, end: Offset): SegmentFacts | null {
    const held = this.#visible.get(segment)
    if (held === undefined || held.end < end) return null
    const batches = held.batches.filter(batch => batch.end <= end)
    if ((batches.at(-1)?.end ?? held.base) !== end) return null
    return {
      bytes: batches.reduce((sum, batch) => sum + batch.bytes, 0),
      maxTimestamp: batches.reduce((max, batch) => Math.max(max, batch.maxTimestamp), -1),
      checksum: batches.reduce((sum, batch) => (sum * 31 + batch.crc) % 1_000_003, 0) || 1,
    }
  }
}

function apply(image: Image, record: ChainRecord): void {
  const held = image.get(record.segment)
  if (record.kind === 'open') {
    if (held === undefined) image.set(record.segment, opened(record))
    else {
      held.epoch = Math.max(held.epoch, record.epoch)
      held.producersAtBase ??= record.producers
      if (record.isRelaxed !== undefined) held.isRelaxed = record.isRelaxed
    }
    return
  }
  invariant(held !== undefined, 'a segment is opened before anything else is written of it')
  switch (record.kind) {
    case 'batch':
      invariant(record.batch.base === held.end && held.sealedEnd === null, 'a copy on disk is contiguous until sealed')
      held.batches.push(record.batch)
      held.end = record.batch.end
      break
    case 'fence':
      invariant(record.epoch >= held.fenceEpoch, 'a fence on disk never goes back')
      held.fenceEpoch = record.epoch
      break
    case 'truncate':
      invariant(held.sealedEnd === null, 'a sealed copy is never cut')
      held.batches = held.batches.filter(batch => batch.end <= record.end)
      held.end = record.end
      break
    case 'seal':
      invariant(held.end === record.end, 'a copy is sealed at its end')
      held.sealedEnd = record.end
      held.standing = 'clean'
      break
    case 'drop':
      image.delete(record.segment)
      break
  }
}

function opened({ partition, segment, base, epoch, producers }: Extract<ChainRecord, { kind: 'open' }>): Held {
  return {
    partition,
    segment,
    base,
    epoch,
    fenceEpoch: epoch,
    end: base,
    sealedEnd: null,
    standing: 'clean',
    producersAtBase: producers,
    bytes: 0,
    producers: null,
    batches: [],
  }
}
