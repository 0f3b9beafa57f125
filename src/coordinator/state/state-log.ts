/**
 * The log in which a coordinator makes its state durable: one partition of `__consumer_offsets` or
 * `__transaction_state`.
 *
 *     replay → write … write → (rewritten when it has grown) → close
 *
 * An instance belongs to one leader epoch of this node. When that epoch ends it writes nothing more, even if the node
 * becomes leader again. One round of appends is in flight at a time, and writes that arrive meanwhile go into the next
 * round. Each write's callback reports that the write is durable, or why it failed.
 *
 * Records that a producer writes in a transaction are staged: they take effect only with a commit marker (`mark`).
 * Markers are appended in order of arrival, after all earlier writes.
 *
 * The log's size is bounded without compaction. When the log is several times larger than its live state, that state is
 * appended again one piece (a group or a transaction) at a time, interleaved with other writes. When the last piece is
 * durable, the log start offset moves to the first piece.
 *
 * A piece's records are captured while no append is in flight, and reach the log before any later change to that piece.
 * So a replay from any offset at or before the first piece gives the same state. Staged records are rewritten first, so
 * either their marker follows them or its effect is already in the live state. A crash before the log start offset
 * moves only leaves duplicate records. With tiered storage, the move waits until the rewrite is uploaded, and no other
 * rewrite starts meanwhile.
 */

import { queueMicrotask } from '../../base/fake-timers.ts'
import { canWait } from '../../base/faults.ts'
import { advance, type Offset } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { ownCopy } from '../../base/own-copy.ts'
import { type Rope, RopeCursor, ropeOf, sliceRope } from '../../base/rope.ts'
import { isGivenUp } from '../../chain/segment.ts'
import { isWithin } from '../../cluster/redundancy.ts'
import type {
  AbortedTransaction,
  AppendOutcome,
  OpenTransaction,
  ReadOutcome,
  TransactionMarker,
} from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { nextTurn } from '../../io/turns.ts'
import { within } from '../../io/waits.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readMarker } from '../../wire/control-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecMask,
  controlBit,
  readBatchHeader,
  transactionalBit,
} from '../../wire/record-batch.ts'
import { readRecords } from '../../wire/records.ts'
import { OutdatedContents } from './outdated-contents.ts'
import { SegmentGrowth } from './segment-growth.ts'
import { UnreadableRecordCounts } from './skipped-records.ts'
import type { CoordinatorStateLogDeps, ProducerIdentity } from './state-log-deps.ts'
import { inBatches, type KeyAndValue, sizeOf, type UnknownRecord } from './state-record.ts'

/** Receives the records and markers of a replay, in log order. */
export interface ReplayHandler<R> {
  /** `producer` is set if the record is staged in that producer's transaction. */
  record(record: R, producer: ProducerIdentity | null): void
  /** Called for a transaction's commit or abort marker. */
  marker?(marker: ProducerIdentity & { readonly isCommit: boolean }): void
}

/**
 * The log start offset has passed a replay, because the former leader's request to move it took effect late. The
 * deleted records may have had tombstones and markers for those replayed so far, so the caller must discard its state.
 */
export class OutdatedReplay extends Error {}

/** A transaction whose marker the replay has not reached yet, and the offset of its first replayed batch. */
interface Open {
  readonly producer: ProducerIdentity
  readonly firstOffset: Offset
}

interface Replaying<R> {
  readonly to: ReplayHandler<R>
  readonly odd: UnreadableRecordCounts
  /** The open transactions, by producer id. */
  readonly open: Map<number, Open>
}

/**
 * A write's callback. Called once, with NONE when the write is durable, or with the partition's error, or with
 * COORDINATOR_NOT_AVAILABLE if no append was attempted. Never called synchronously from `write`.
 */
export type WriteCallback = (error: KafkaErrorName) => void

interface Write {
  readonly records: readonly KeyAndValue[]
  /** The producer whose transaction the write belongs to, if any. */
  readonly producer: ProducerIdentity | null
  readonly bytes: number
  readonly done: WriteCallback
}

interface Mark {
  readonly marker: TransactionMarker
  readonly done: WriteCallback
}

/**
 * Records that may share a batch: those of one transactional producer, or those outside any transaction (`producer` is
 * null).
 */
interface Unit {
  readonly producer: ProducerIdentity | null
  readonly records: KeyAndValue[]
}

interface Rewrite {
  readonly left: Iterator<() => readonly Unit[]>
  /** The size of the log when the rewrite began. */
  readonly bytesBefore: number
  /** The offset of the rewrite's first batch; null until that is appended. */
  from: Offset | null
  bytes: number
  /** For a rewrite that erases: called when the older records are deleted. */
  readonly erased: (() => void) | null
}

/** Limits on the writes that wait to be appended. At either limit, further writes are refused immediately. */
const queuedBytesMax = 4 << 20
const queuedWritesMax = 20_000
/** The most that a write counts towards `queuedBytesMax`. A larger one would be refused whenever another waits. */
const countedBytesMax = queuedBytesMax / 2
/** The log is rewritten when it is this many times larger than its live state. */
const growthFactor = 4
/**
 * The delay before a failed rewrite is retried, by this leader or the next. It must exceed the time between two counts
 * of `SegmentGrowth`, or the retry would not notice that the log has too many segments.
 */
const rewriteRetryMs = 10_000
const readBytesMax = 1 << 20
/** How often a new leader polls whether the partition is ready for reads. */
const notReadyMs = 10
const notOurs: AppendOutcome = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'The leader epoch of this coordinator has ended.',
}
/** While skipping corrupt records, the replay yields to the event loop after this many offsets. */
const offsetsPerStep = 1000
const retryReadMs = 1000
const readsBeforeReport = 3
/** The retry delay after a read timed out. It is short because that read has already waited for the object store. */
const retryLateMs = 50
const closeMsMax = 2000
/** How long other writes wait for the roll before a rewrite that erases. */
const sealMsMax = 2000
/** The size of a control batch with its one record. */
const markerBytes = 78

export class CoordinatorStateLog<R> {
  readonly #deps: CoordinatorStateLogDeps<R>
  #queue: (Write | Mark)[] = []
  #queuedBytes = 0
  /**
   * The newest record of each key whose type this release does not know, in log order. A rewrite of the log preserves
   * them.
   */
  readonly #unknown = new Map<string, KeyAndValue>()
  /** The size of the log from its start offset. */
  #bytes = 0
  /** The size of the live state, that is, of the log without superseded records. */
  #liveBytes = 0
  readonly #segments = new SegmentGrowth()
  readonly #outdated: OutdatedContents
  readonly #lifetime: ServiceLifetime
  #rewrite: Rewrite | null = null
  #rewriteNotBeforeMs = 0
  /** True while the log start offset is being moved to the start of a rewrite. */
  #movingStart = false
  #pumping: Promise<void> | null = null

  constructor(deps: CoordinatorStateLogDeps<R>) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#outdated = new OutdatedContents({ ...deps, live: () => this.#liveRecords(), onDue: () => this.#wake() })
  }

  /**
   * Passes every record from the log start offset to the high watermark to `to`, in order. Lost ranges and unknown
   * records are reported and skipped. If a transaction's marker is lost, its outcome is taken from the partition's
   * transaction state. A failed read is retried as long as the disk, another replica or the object store may still
   * supply the records, or until the log is closed. Rejects with `OutdatedReplay` if the log start offset passes it.
   */
  async replay(to: ReplayHandler<R>): Promise<void> {
    const { partitionApi } = this.#deps
    while (!partitionApi.isReady && !this.#isOver()) await sleep(this.#deps.clock, notReadyMs)
    const end = partitionApi.highWatermark
    const replaying: Replaying<R> = { to, odd: new UnreadableRecordCounts(), open: new Map() }
    const { odd, open } = replaying
    let hasLost = false
    let lostFrom: Offset | null = null
    let failedReads = 0
    for (let at = partitionApi.logStartOffset; at < end && !this.#isOver(); ) {
      const outcome = await this.#read(at)
      if (outcome.error !== 'NONE' && at < partitionApi.logStartOffset) throw new OutdatedReplay()
      // No replica of this segment is left. Keep waiting: only the operator may decide to continue without it.
      if (
        outcome.error === 'CORRUPT_MESSAGE' &&
        partitionApi.redundancy.unreadable.some(range => isWithin(range, at))
      ) {
        await sleep(this.#deps.clock, retryReadMs)
        continue
      }
      if (outcome.error === 'CORRUPT_MESSAGE') {
        hasLost = true
        lostFrom ??= at
        at = advance(at, 1)
        if ((at - lostFrom) % offsetsPerStep === 0) await nextTurn(this.#deps.clock)
        continue
      }
      if (outcome.isLate === true) {
        // The read from the object store timed out, so retry. The store may also be closed already, in which case this
        // log is closed shortly too.
        await sleep(this.#deps.clock, retryLateMs)
        continue
      }
      if (lostFrom !== null) this.#reportLoss(lostFrom, at)
      lostFrom = null
      if (outcome.error !== 'NONE') {
        // KAFKA_STORAGE_ERROR is normal while a node restarts or the object store is unreachable. A partition that is
        // gone is not empty, and its log is about to be closed. Both are reported only if they persist.
        const isNormal = outcome.error === 'KAFKA_STORAGE_ERROR' || outcome.error === 'UNKNOWN_TOPIC_OR_PARTITION'
        if (!isNormal) odd.note(`a read ended with ${outcome.error}`)
        if (++failedReads === readsBeforeReport)
          this.#deps.report(
            `${this.#deps.name}: offset ${at} cannot be read (${outcome.error}); the coordinator waits for a replica that has it`,
          )
        await sleep(this.#deps.clock, retryReadMs)
        continue
      }
      at = this.#replayBatches(outcome.records, at, replaying)
      outcome.release?.()
      await nextTurn(this.#deps.clock)
    }
    if (lostFrom !== null) this.#reportLoss(lostFrom, end)
    const gaps = partitionApi.segments().filter(one => isGivenUp(one) && one.state === 'sealed')
    for (const gap of gaps) this.#reportLoss(gap.base, gap.end as Offset)
    if (hasLost || gaps.length > 0) for (const each of open.values()) await this.#endAsItDid(each, to)
    for (const sentence of odd.sentences()) this.#deps.report(`${this.#deps.name}: ${sentence}`)
    this.#liveBytes = this.#measure()
    if (this.#isOver()) return
    this.#outdated.start()
    // A leader change cancels a rewrite, and a quiet log may get no write that would begin it again.
    if (this.#isRewriteDue()) this.#lifetime.schedule(rewriteRetryMs, () => this.#wake())
  }

  /**
   * Appends records after all earlier writes, in several batches if they do not fit into one. If the write fails or is
   * interrupted, the next replay may still find some of its records. With a `producer`, the records are staged in its
   * transaction.
   */
  write(records: readonly R[], done: WriteCallback, producer: ProducerIdentity | null = null): void {
    const encoded = this.#encodeAll(records)
    const bytes = sizeOf(encoded ?? [])
    const refusal = this.#refuses(encoded, bytes)
    if (encoded === null || refusal !== null) queueMicrotask(() => done(refusal ?? 'MESSAGE_TOO_LARGE'))
    else this.#enqueue({ records: encoded, producer, bytes, done }, bytes)
  }

  /**
   * Appends a transaction marker. `done` is called after the callbacks of all earlier writes and before those of any
   * later write.
   */
  mark(marker: TransactionMarker, done: WriteCallback): void {
    const refusal = this.#refuses([], markerBytes)
    if (refusal !== null) queueMicrotask(() => done(refusal))
    else this.#enqueue({ marker, done }, markerBytes)
  }

  /** The producer's open transaction in this partition, or null if it has none. */
  openTransaction(producerId: number): OpenTransaction | null {
    return this.#deps.partitionApi.openTransaction(producerId)
  }

  /** Fails the queued writes, and waits up to `closeMsMax` for the appends in flight. */
  async close(): Promise<void> {
    this.#lifetime.end()
    this.#outdated.stop()
    this.#refuseQueue('COORDINATOR_NOT_AVAILABLE')
    if (this.#pumping === null) return
    const idle = this.#pumping.then(() => 'idle')
    await within(this.#deps.clock, closeMsMax, idle)
  }

  #enqueue(each: Write | Mark, bytes: number): void {
    this.#queue.push(each)
    this.#queuedBytes += counted(bytes)
    this.#wake()
  }

  #wake(): void {
    this.#pumping ??= this.#pump()
  }

  #refuses(records: readonly KeyAndValue[] | null, bytes: number): KafkaErrorName | null {
    if (this.#lifetime.isOver) return 'COORDINATOR_NOT_AVAILABLE'
    const bytesMax = Math.max(this.#recordsBytesMax(), this.#deps.recordBytesMax ?? 0)
    if (records === null || records.some(record => sizeOf([record]) > bytesMax)) return 'MESSAGE_TOO_LARGE'
    const isFull = this.#queue.length >= queuedWritesMax || this.#queuedBytes + counted(bytes) > queuedBytesMax
    return isFull && this.#queue.length > 0 ? 'COORDINATOR_NOT_AVAILABLE' : null
  }

  async #pump(): Promise<void> {
    try {
      // Yield once, so that writes made in the same tick are appended together.
      await null
      do {
        if (this.#queue.length > 0) await this.#appendRound(this.#takeWrites(), this.#takeMarks())
        if (!this.#lifetime.isOver) await this.#rewriteWhenDue()
      } while (!this.#lifetime.isOver && (this.#queue.length > 0 || this.#rewrite !== null || this.#mustErase))
    } catch (error) {
      this.#end(error)
    } finally {
      this.#pumping = null
    }
  }

  /** Any exception from the storage is fatal, because the storage reports transient failures as error codes. */
  #end(error: unknown): void {
    this.#lifetime.end()
    this.#refuseQueue('COORDINATOR_NOT_AVAILABLE')
    this.#deps.fail(error)
  }

  /** Whether this log is closed or another leader may have taken over the partition. */
  #isOver(): boolean {
    return this.#lifetime.isOver || !this.#deps.isOurs()
  }

  #recordsBytesMax(): number {
    return this.#deps.batchBytesMax() - batchHeaderBytes
  }

  /**
   * Takes as many queued writes as fit into one batch, stopping at the next marker. A write larger than a batch is
   * taken alone.
   */
  #takeWrites(): Write[] {
    const bytesMax = this.#recordsBytesMax()
    const taken: Write[] = []
    let bytes = 0
    for (const each of this.#queue) {
      if ('marker' in each || (taken.length > 0 && bytes + each.bytes > bytesMax)) break
      bytes += each.bytes
      this.#queuedBytes -= counted(each.bytes)
      taken.push(each)
    }
    this.#queue.splice(0, taken.length)
    return taken
  }

  #takeMarks(): Mark[] {
    const end = this.#queue.findIndex(each => !('marker' in each))
    const taken = this.#queue.splice(0, end === -1 ? this.#queue.length : end) as Mark[]
    this.#queuedBytes -= taken.length * markerBytes
    return taken
  }

  /**
   * Appends a set of writes, then a set of transaction markers. Offsets are assigned in call order, so the markers
   * follow all these writes in the log.
   */
  async #appendRound(writes: readonly Write[], marks: readonly Mark[]): Promise<void> {
    const units = unitsOf(writes)
    const written = [...units.values()].map(unit => this.#appendUnit(unit))
    if (writes.some(({ bytes }) => bytes > this.#recordsBytesMax())) await Promise.allSettled(written)
    const marked = marks.map(({ marker }) => this.#mark(marker))
    const outcomes = await Promise.allSettled(written)
    const ends = await Promise.allSettled(marked)
    const errors = new Map([...units.keys()].map((key, i) => [key, errorOf(outcomes[i]!)]))
    // Run the callbacks first. They apply the writes to the coordinator's state, which the next step of a log rewrite
    // must include.
    for (const { producer, done } of writes) done(errors.get(keyOf(producer)) ?? 'COORDINATOR_NOT_AVAILABLE')
    for (const [i, { done }] of marks.entries()) done(errorOf(ends[i]!))
    for (const each of [...outcomes, ...ends]) if (each.status === 'rejected') throw each.reason
  }

  /**
   * Appends one batch after another, so that a failed write leaves a prefix of its records. Callers order their records
   * to rely on that.
   */
  async #appendUnit({ producer, records }: Unit): Promise<KafkaErrorName> {
    for (const some of inBatches(records, this.#recordsBytesMax())) {
      const { error } = await this.#append(some, producer)
      if (error !== 'NONE') return error
    }
    return 'NONE'
  }

  async #append(records: readonly KeyAndValue[], producer: ProducerIdentity | null): Promise<AppendOutcome> {
    const { partitionApi, clock } = this.#deps
    if (this.#isOver()) return notOurs
    const staged = producer === null ? {} : { ...producer, transactional: true }
    const bytes = buildBatch(records, { baseTimestamp: clock.nowMs(), ...staged })
    // A failed append may have reached the log too.
    for (const record of records) this.#outdated.note(record)
    const outcome = await partitionApi.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    if (outcome.error === 'NONE') this.#bytes += bytes.length
    return outcome
  }

  async #mark(marker: TransactionMarker): Promise<KafkaErrorName> {
    if (this.#isOver()) return notOurs.error
    const { error } = await this.#deps.partitionApi.appendMarker(marker)
    if (error === 'NONE') this.#bytes += markerBytes
    return error
  }

  async #rewriteWhenDue(): Promise<void> {
    if (this.#rewrite === null) {
      if (!this.#isRewriteDue()) return
      // A segment can be deleted only as a whole, so a rewrite that erases begins a new one.
      const erased = this.#mustErase ? this.#outdated.beginErasing() : null
      const sealing = erased && this.#deps.partitionApi.seal().then(() => 'sealed')
      if (sealing !== null) await within(this.#deps.clock, sealMsMax, sealing)
      const left = this.#pieces()
      this.#rewrite = { left, bytesBefore: this.#bytes, from: null, bytes: 0, erased }
    }
    const progress = await this.#rewriteSome(this.#rewrite)
    if (progress === 'more') return
    if (progress === 'refused') this.#rewriteLater()
    else this.#moveStart(this.#rewrite).catch(error => this.#end(error))
    this.#rewrite = null
  }

  get #mayRewrite(): boolean {
    return !this.#movingStart && this.#deps.clock.monotonicMs() >= this.#rewriteNotBeforeMs
  }

  get #mustErase(): boolean {
    return this.#outdated.isDue && this.#mayRewrite
  }

  #isRewriteDue(): boolean {
    if (!this.#mayRewrite) return false
    if (this.#outdated.isDue || this.#segments.isExcessive(this.#deps)) return true
    return this.#bytes > Math.max(this.#deps.rewriteBytesMin, growthFactor * this.#liveBytes)
  }

  *#pieces(): Generator<() => readonly Unit[]> {
    const { encode, staged, live } = this.#deps
    for (const each of staged?.() ?? []) {
      yield () => each().map(({ producer, records }) => ({ producer, records: records.map(encode) }))
    }
    for (const each of live()) yield () => [{ producer: null, records: each().map(encode) }]
    for (const record of this.#unknown.values()) yield () => [{ producer: null, records: [record] }]
  }

  /**
   * Continues a log rewrite: appends the current records of the next groups or transactions, in one batch or, for a
   * large one, in several.
   */
  async #rewriteSome(rewrite: Rewrite): Promise<'more' | 'done' | 'refused'> {
    const { rewriteBatchBytes } = this.#deps
    const pieces: Unit[] = []
    let isDone = false
    for (let bytes = 0; bytes < rewriteBatchBytes / 2 && !isDone; ) {
      const next = rewrite.left.next()
      isDone = next.done === true
      if (next.done === true) break
      const some = next.value()
      pieces.push(...some)
      for (const { records } of some) bytes += sizeOf(records)
    }
    for (const { producer, records } of unitsOf(pieces).values()) {
      for (const some of inBatches(records, rewriteBatchBytes)) {
        const outcome = await this.#append(some, producer)
        if (outcome.error !== 'NONE') return 'refused'
        rewrite.from ??= outcome.baseOffset
        rewrite.bytes += sizeOf(some)
      }
    }
    return isDone ? 'done' : 'more'
  }

  /** Delays the next attempt, because every rewrite that does not complete only makes the log larger. */
  #rewriteLater(): void {
    this.#rewriteNotBeforeMs = this.#deps.clock.monotonicMs() + rewriteRetryMs
  }

  /**
   * Advances the log start offset to the first batch of a completed rewrite, which makes all older records obsolete. If
   * there is no live state, the log start offset moves to the end of the log.
   */
  async #moveStart({ from, bytesBefore, bytes, erased }: Rewrite): Promise<void> {
    const { partitionApi } = this.#deps
    const start = from ?? partitionApi.highWatermark
    this.#movingStart = true
    try {
      this.#segments.noteRewrite(partitionApi, start)
      if ((await this.#deps.whenStored?.()) === false || this.#isOver()) {
        this.#rewriteLater()
        return
      }
      const { logStartOffset } = await partitionApi.deleteRecords(start)
      if (logStartOffset < start) {
        this.#rewriteLater()
        return
      }
      this.#bytes -= bytesBefore
      this.#liveBytes = bytes
      erased?.()
    } catch (error) {
      if (!canWait(error)) throw error
      this.#rewriteLater()
    } finally {
      this.#movingStart = false
    }
  }

  #refuseQueue(error: KafkaErrorName): void {
    this.#queuedBytes = 0
    for (const { done } of this.#queue.splice(0)) queueMicrotask(() => done(error))
  }

  async #read(from: Offset): Promise<ReadOutcome> {
    return this.#deps.partitionApi.read({ from, bytesMax: readBytesMax, minOne: true })
  }

  /**
   * Replays the outcome of a transaction whose marker is missing from the log. No coordinator would send the marker
   * again, so its staged records would otherwise wait forever.
   */
  async #endAsItDid({ producer, firstOffset }: Open, to: ReplayHandler<R>): Promise<void> {
    const { partitionApi } = this.#deps
    if (partitionApi.openTransaction(producer.producerId) !== null) return
    const aborted = await this.#abortedAt(firstOffset)
    if (aborted === null) return
    const isCommit = aborted.every(({ producerId }) => producerId !== producer.producerId)
    to.marker?.({ ...producer, isCommit })
  }

  /**
   * Returns the aborted transactions at `offset`. Retries while the replica or object store that has the records is
   * unavailable. Returns null if the log is closed or loses leadership first.
   */
  async #abortedAt(offset: Offset): Promise<readonly AbortedTransaction[] | null> {
    while (!this.#isOver()) {
      try {
        return await this.#deps.partitionApi.abortedIn(offset, advance(offset, 1))
      } catch (error) {
        if (!canWait(error)) throw error
        await sleep(this.#deps.clock, retryReadMs)
      }
    }
    return null
  }

  /** Applies whole batches and returns the offset after them. */
  #replayBatches(records: Rope, from: Offset, replaying: Replaying<R>): Offset {
    let next = from
    const cursor = new RopeCursor(records)
    for (let at = 0; at < records.length; ) {
      const header = readBatchHeader(cursor.startingAt(at, batchHeaderBytes))
      invariant(at + header.bytes <= records.length, 'the log gives whole batches')
      this.#replayBatch(header, cursor.slice(at, at + header.bytes), from, replaying)
      this.#bytes += header.bytes
      at += header.bytes
      next = advance(header.baseOffset, header.lastOffsetDelta + 1)
    }
    invariant(next > from, 'a read below the high watermark gives a batch')
    return next
  }

  #replayBatch(header: BatchHeader, batch: Rope, from: Offset, { to, odd, open }: Replaying<R>): void {
    if ((header.attributes & codecMask) !== 0) {
      odd.note('a batch is compressed, which tidelog never does in this topic')
      return
    }
    const { producerId, producerEpoch } = header
    if ((header.attributes & controlBit) !== 0) {
      const marker = readMarker(header, batch)
      if (marker === null) return
      open.delete(producerId)
      to.marker?.({ producerId, producerEpoch, isCommit: marker.isCommit })
      return
    }
    const producer = (header.attributes & transactionalBit) === 0 ? null : { producerId, producerEpoch }
    if (producer !== null && !open.has(producerId)) open.set(producerId, { producer, firstOffset: header.baseOffset })
    try {
      for (const { offset, key, value } of readRecords(header, sliceRope(batch, batchHeaderBytes, batch.length))) {
        if (offset < from) continue
        if (key !== null) this.#outdated.note({ key, value })
        const record = this.#deps.decode(key, value)
        if (isUnknown(record) && record.isKept && key !== null && producer === null) this.#keepUnknown(key, value)
        if (isUnknown(record)) odd.note(record.why)
        else to.record(this.#deps.setBack?.(record, offset as Offset) ?? record, producer)
      }
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error
      odd.note(error.message)
    }
  }

  #keepUnknown(key: Buffer, value: Buffer | null): void {
    const name = key.toString('latin1')
    this.#unknown.delete(name)
    if (value !== null) this.#unknown.set(name, { key: ownCopy(key), value: ownCopy(value) })
  }

  #reportLoss(from: Offset, to: Offset): void {
    const { name, lossMeans, report } = this.#deps
    report(`${name}: offsets ${from} to ${to - 1} are lost: ${lossMeans}`)
  }

  *#liveRecords(): Generator<readonly KeyAndValue[]> {
    for (const piece of this.#pieces()) for (const { records } of piece()) yield records
  }

  #measure(): number {
    let bytes = 0
    for (const records of this.#liveRecords()) bytes += sizeOf(records)
    return bytes
  }

  /** Returns null if a value is too long for its field, such as a member id built from the longest client id. */
  #encodeAll(records: readonly R[]): readonly KeyAndValue[] | null {
    try {
      return records.map(this.#deps.encode)
    } catch (error) {
      if (error instanceof ProtocolError) return null
      throw error
    }
  }
}

const counted = (bytes: number) => Math.min(bytes, countedBytesMax)

function isUnknown<R>(record: R | UnknownRecord): record is UnknownRecord {
  return (record as UnknownRecord).of === 'unknown'
}

/** Groups records that may share a batch, by producer, in the order in which each producer first appears. */
function unitsOf(writes: readonly Unit[] | readonly Write[]): Map<string, Unit> {
  const units = new Map<string, Unit>()
  for (const { producer, records } of writes) {
    const unit = units.get(keyOf(producer)) ?? { producer, records: [] }
    for (const record of records) unit.records.push(record)
    units.set(keyOf(producer), unit)
  }
  return units
}

function keyOf(producer: ProducerIdentity | null): string {
  return producer === null ? '' : `${producer.producerId} ${producer.producerEpoch}`
}

function errorOf(outcome: PromiseSettledResult<KafkaErrorName>): KafkaErrorName {
  return outcome.status === 'fulfilled' ? outcome.value : 'COORDINATOR_NOT_AVAILABLE'
}
