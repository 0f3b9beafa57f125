/**
 * Writes this node's open journal. It puts the batches of the node's diskless segments into numbered objects, and
 * reports to the replication core (`chain/`) up to which offset they are stored. `objects/diskless/queue.ts` decides
 * which batches are sent when; `gatherer.ts` keeps the journal short.
 *
 * A journal begins in the object store, and can move between the store and a volume:
 *
 *     stop acknowledging ──► gather all, and name the new place in the trim ──► stored ──► put unacknowledged objects there
 *
 * On any permanent failure the journal is closed. The takeover then recovers it from the store alone.
 */

import { holdMemory } from '../../base/buffer-pool.ts'
import { isClosed, TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { peekRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import type { Batch } from '../../chain/messages.ts'
import type { DisklessJournal } from '../../cluster/diskless-journals.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { byProducerId, expireProducers, noteBatch, type ProducerStates } from '../../log/producers/producers.ts'
import { bytesOf, encodeJournalObject } from '../../objects/diskless/journal-object.ts'
import { DisklessUploadQueue, type SentObject } from '../../objects/diskless/queue.ts'
import { hasBody } from '../../objects/diskless/shared-object.ts'
import { journalObjectKey } from '../../objects/keys.ts'
import { withRetries } from '../../objects/retry.ts'
import { UploadMemory } from '../../objects/upload-memory.ts'
import { batchHeaderBytes } from '../../wire/record-batch.ts'
import { proposeOrNull } from '../tiering/deps.ts'
import { type DisklessDeps, whenStored } from './deps.ts'
import { type DisklessJournalPlace, DisklessJournalTrimmer } from './gatherer.ts'

/**
 * Whether a batch may be appended. `refuse` means that the object store has stalled: requests that wait for the store
 * must not use up the memory that other topics need.
 */
export type Admittance = 'take' | 'wait' | 'refuse'

interface OpenSegment {
  /** The producer state after the segment's newest batch. */
  readonly producers: ProducerStates
  /** The offset up to which the journal has the segment. */
  end: Offset
  /**
   * The bytes that are in the journal but cannot be acknowledged until the metadata entry that opened the segment is in
   * the object store. Null once that entry is stored.
   */
  heldBytes: number | null
  cancelWait: () => void
}

/** The limit on bytes that are appended but not acknowledged. */
const windowBytesMax = 64 << 20
const stalledMs = 3000
const retryMsMax = 1000
/** The interval between two puts to a volume. It is short because those requests are free. */
const volumeAckMs = 2

export class DisklessJournalWriter {
  readonly id: number
  readonly gatherer: DisklessJournalTrimmer
  readonly #lifetime: ServiceLifetime
  readonly #deps: DisklessDeps
  readonly #journal: DisklessJournal
  readonly #wanted: () => DisklessJournalPlace
  readonly #onRoom: () => void
  readonly #queue: DisklessUploadQueue
  readonly #segments = new Map<SegmentId, OpenSegment>()
  /**
   * The journal's location; null during a move. A finished put is acknowledged only if this is still the
   * `DisklessJournalPlace` instance with which the put started.
   */
  #place: DisklessJournalPlace | null
  #heldBytes = 0
  /** When batches were last acknowledged, or when they began to wait. */
  #progressMs = 0

  /** `wanted` returns where the journal should be now. */
  constructor(deps: DisklessDeps, journal: DisklessJournal, wanted: () => DisklessJournalPlace, onRoom: () => void) {
    this.id = journal.id
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#journal = journal
    this.#wanted = wanted
    this.#place = { id: '', store: deps.urgentStore }
    this.#onRoom = onRoom
    this.#queue = new DisklessUploadQueue({ objectBytes: deps.settings.journalObjectBytes, ackMs: deps.settings.ackMs })
    this.gatherer = new DisklessJournalTrimmer(deps, journal.id, this.#place, {
      isStopped: () => this.#lifetime.isOver,
      onTrimmed: () => this.#progress(),
      onError: error => this.#failed(error),
    })
    this.followPlace()
  }

  /** Whether a takeover of this journal might need a volume. */
  get mayBeOnVolume(): boolean {
    return !this.#lifetime.isOver && this.#place?.id !== ''
  }

  /** Starts moving the journal between the object store and the volume, if its wanted location has changed. */
  followPlace(): void {
    const wanted = this.#wanted()
    if (this.#lifetime.isOver || this.#place === null || this.#place.id === wanted.id) return
    this.#place = null
    this.#moveTo({ ...wanted }).catch(error => this.#failed(error))
  }

  /**
   * Writes to the new location only after the metadata in the object store includes the move, because a restore from
   * older metadata would search for the journal in its former location.
   */
  async #moveTo(place: DisklessJournalPlace): Promise<void> {
    await this.gatherer.moveTo(place)
    await whenStored(this.#deps)
    if (this.#lifetime.isOver) return
    const { ackMs } = this.#deps.settings
    const unacknowledged = this.#queue.startOver(place.id === '' ? ackMs : Math.min(ackMs, volumeAckMs))
    this.#place = place
    for (const object of unacknowledged) this.#put(object, place).catch(error => this.#failed(error))
    this.#schedule()
    this.followPlace()
  }

  /** Bytes that are appended but not acknowledged. */
  get waitingBytes(): number {
    return this.#queue.bytes + this.#heldBytes
  }

  /** For how long batches have waited without any being acknowledged. */
  get stillMs(): number {
    const isWaiting = this.waitingBytes > 0 || this.gatherer.isBehind
    return isWaiting ? this.#deps.clock.monotonicMs() - this.#progressMs : 0
  }

  admits(bytes: number): Admittance {
    const { waitingBytes } = this
    const windowBytes = Math.min(windowBytesMax, this.#deps.replicas.stuckBytesMax)
    if (!this.gatherer.isBehind && (waitingBytes === 0 || waitingBytes + bytes <= windowBytes)) return 'take'
    return this.stillMs >= stalledMs ? 'refuse' : 'wait'
  }

  /** `openedAt` is the metadata's applied index at which the segment was known to be open. */
  append(id: SegmentId, batch: Batch, cached: Rope, openedAt: number): void {
    if (this.#lifetime.isOver) return
    const { clock, node } = this.#deps
    if (this.waitingBytes === 0) this.#progressMs = clock.monotonicMs()
    const known = this.#segments.get(id)
    const atBase = known === undefined ? (node().chain?.segments.get(id)?.producersAtBase ?? null) : null
    const { producers } = known ?? this.#begin(id, batch.base, byProducerId(atBase ?? []), openedAt)
    const { base, end, producerId } = batch
    noteBatch(producers, batch, base, end, clock.nowMs(), batch.transaction ?? null)
    // Copy the header, because a batch that is appended again after a roll gets its new offset and epoch in place.
    const header = Buffer.from(peekRope(cached, 0, batchHeaderBytes))
    const bytes = ropeOf(header, ...sliceRope(cached, batchHeaderBytes, cached.length).chunks)
    const release = holdMemory(cached.chunks)
    this.#queue.add({ segment: id, base, end, bytes, release, producer: producers.get(producerId) ?? null, atBase })
    this.#schedule()
  }

  /**
   * Starts tracking a segment. Its batches are not acknowledged until the metadata entry that opened it is in the
   * object store, because a restore from older metadata would not know the segment.
   */
  #begin(id: SegmentId, base: Offset, producers: ProducerStates, openedAt: number): OpenSegment {
    const segment: OpenSegment = { producers, end: base, heldBytes: 0, cancelWait: () => {} }
    this.#segments.set(id, segment)
    segment.cancelWait = this.#deps.node().stored.when(openedAt, () => {
      const { heldBytes } = segment
      segment.heldBytes = null
      if (heldBytes === null || heldBytes === 0) return
      this.#heldBytes -= heldBytes
      this.#deps.node().partitions.journaled(id, segment.end)
      this.#progress()
    })
    return segment
  }

  expireProducers(segment: SegmentId, beforeMs: number): void {
    const open = this.#segments.get(segment)
    if (open !== undefined) expireProducers(open.producers, beforeMs)
    this.gatherer.expireProducers(segment, beforeMs)
  }

  /** Periodic maintenance. Among other things, forgets the segments that are no longer open. */
  check(): void {
    const { journals } = this.#deps.node().metadata
    for (const [id, segment] of this.#segments) {
      if (journals.segment(this.id, id)?.segment.end === null) continue
      segment.cancelWait()
      this.#heldBytes -= segment.heldBytes ?? 0
      this.#segments.delete(id)
    }
    this.gatherer.check()
    this.followPlace()
    this.#endQuietly()
  }

  /**
   * Writes an empty object to an idle journal, so that its last object with records can be deleted. Otherwise those
   * records would outlive their retention, and even their topic.
   */
  #endQuietly(): void {
    const place = this.#place
    if (place === null || this.#lifetime.isOver || !this.gatherer.keepsRecords) return
    const object = this.#queue.takeEmpty()
    if (object !== null) this.#put(object, place).catch(error => this.#failed(error))
  }

  stop(): void {
    this.#lifetime.end()
    for (const segment of this.#segments.values()) segment.cancelWait()
  }

  /** Stops acknowledging and closes the journal in the metadata, which starts its takeover. */
  close(why: string): void {
    if (this.#lifetime.isOver) return
    this.stop()
    const { node, lifetime, report } = this.#deps
    const isOpen = () => node().metadata.journals.records.get(this.id)?.state === 'open' && !node().isOver
    if (isOpen()) report({ event: 'archive problem', what: `this node closes its journal ${this.id}: ${why}` })
    const closing = async () => {
      while (isOpen()) {
        const outcome = await proposeOrNull(this.#deps, { do: 'closeJournal', journal: this.id })
        if (outcome?.ok !== true) await lifetime.sleep(retryMsMax)
      }
    }
    closing().catch(error => this.#failed(error))
  }

  /**
   * Schedules the next put of a journal object. Uses a timer even if the put is due immediately, so that the batches of
   * one request share the object.
   */
  #schedule(): void {
    const { dueMs } = this.#queue
    if (dueMs === null) return
    this.#lifetime.scheduleBy(dueMs, () => {
      const place = this.#place
      if (place === null) return
      const object = this.#queue.take(Math.max(this.#deps.clock.monotonicMs(), dueMs))
      if (object !== null) this.#put(object, place).catch(error => this.#failed(error))
      this.#schedule()
    })
  }

  async #put(object: SentObject, place: DisklessJournalPlace): Promise<void> {
    const { store } = place
    const { clusterId, lifetime, logs, storeCheck } = this.#deps
    const key = journalObjectKey(clusterId, this.id, object.number)
    // No limit is needed, because the log cache keeps unacknowledged batches anyway.
    const memory = new UploadMemory(logs.readBuffers, Number.POSITIVE_INFINITY)
    const { body, crc32c } = encodeJournalObject(clusterId, this.#journal, object, memory)
    if (!storeCheck.isPassed) await storeCheck.whenPassed(() => !this.#lifetime.isOver)
    // If the response to an earlier attempt was lost, the key already holds this same object, which counts as success.
    const put = async () => (await store.put(key, body, crc32c, true)) === 'stored' || (await hasBody(store, key, body))
    const isStored = await withRetries(put, async waitMs => {
      await lifetime.sleep(Math.min(waitMs, retryMsMax))
      if (this.#lifetime.isOver || this.#place !== place)
        throw new TidelogError('CLOSED', 'the journal is closed, or has moved')
    }).finally(() => memory.release())
    if (this.#place !== place) return
    if (!isStored) this.close('another node has sealed it')
    if (this.#lifetime.isOver) return
    for (const acknowledged of this.#queue.stored(object.number)) this.#acknowledge(acknowledged)
    this.#schedule()
  }

  #acknowledge(object: SentObject): void {
    for (const { segment: id, end, batches } of object.parts) {
      const segment = this.#segments.get(id)
      if (segment === undefined) continue
      segment.end = end
      if (segment.heldBytes === null) this.#deps.node().partitions.journaled(id, end)
      else {
        segment.heldBytes += bytesOf(batches)
        this.#heldBytes += bytesOf(batches)
      }
    }
    this.gatherer.acknowledged(object)
    object.release?.()
    if (this.#heldBytes === 0) this.#progress()
  }

  #progress(): void {
    this.#progressMs = this.#deps.clock.monotonicMs()
    this.#onRoom()
  }

  #failed(error: unknown): void {
    if (isClosed(error)) return
    if (error instanceof InvariantViolation) this.#deps.fail(error)
    else this.close(error instanceof Error ? error.message : String(error))
  }
}
