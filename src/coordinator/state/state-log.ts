/**
 * One partition of a coordinator's topic (`__consumer_offsets`, `__transaction_state`): where what it promises becomes durable.
 *
 *     replay → write … write → (rewritten when it has grown) → close
 *
 * It belongs to one leader epoch of this node: when that is over nothing is written any more, also where the node leads again.
 * One round of appends is under way at a time; what is written meanwhile rides in the next. Whoever writes is told when it is
 * durable, or why it is not.
 *
 * What a producer writes in a transaction is staged: it holds only if a marker says so (`mark`). Markers lie in the log in the order in
 * which they come here, behind everything written before them.
 *
 * The log is bounded without compaction. When it has become several times as long as what it still says, everything that
 * holds is written again, piece by piece, among the other writes; when the last of that is durable, the log start moves to
 * where the first lies. Each piece's records are taken when nothing is under way, and reach the log before any later change
 * of it: so a replay that begins anywhere at or before the first comes to the same. What is staged comes first: its marker then lies
 * behind it, or what the marker did is among what holds. A crash before the move leaves a log that says some things twice.
 * With an object store the move waits until that has the rewrite, and no other one begins meanwhile.
 */

import { queueMicrotask } from '../../base/fake-timers.ts'
import { advance, type Offset } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import { isGivenUp } from '../../chain/segment.ts'
import { isWithin } from '../../cluster/redundancy.ts'
import { within } from '../../engine/api/deadline.ts'
import { canWait } from '../../engine/api/faults.ts'
import type {
  AbortedTransaction,
  AppendOutcome,
  OpenTransaction,
  PartitionStore,
  ReadOutcome,
  TransactionMarker,
} from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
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
  readBatchHeaderOfRope,
  transactionalBit,
} from '../../wire/record-batch.ts'
import { readRecords } from '../../wire/records.ts'
import type { KeyAndValue, UnknownRecord } from './state-record.ts'

export interface StateLogParts<R> {
  /** For people: `__consumer_offsets-7`. */
  readonly name: string
  readonly store: PartitionStore
  readonly clock: Clock
  /** Whether this node leads the partition as it did when the log was made, without anybody else in between. */
  readonly isOurs: () => boolean
  /** `max.message.bytes` of the topic: what is written at once and does not fit is refused. */
  readonly batchBytesMax: () => number
  /** The log is never rewritten while it is shorter. */
  readonly rewriteBytesMin: number
  /** It is rewritten in batches of about this size, so that writes between them do not wait long. */
  readonly rewriteBatchBytes: number
  /** Throws a `ProtocolError` when something is too long for its field. */
  readonly encode: (record: R) => KeyAndValue
  readonly decode: (key: Buffer | null, value: Buffer | null) => R | UnknownRecord
  /** What the log is about, in pieces (groups, transactions); for each, what holds of it when asked. */
  readonly live: () => Iterable<Live<R>>
  /** The same of what is staged; left out where nothing ever is. */
  readonly staged?: () => Iterable<LiveStaged<R>>
  /** What a record means by now that lies at an offset of the log. Left out where nothing was ever restored. */
  readonly setBack?: (record: R, at: Offset) => R
  /** What is lost with records of the log, for people: `groups may have older positions than they committed`. */
  readonly lossMeans: string
  /** The log may begin where it was rewritten: a restore would find that. False: not in this life. Left out for at once. */
  readonly whenStored?: () => Promise<boolean>
  /** Something is lost or odd; for people. */
  readonly report: (what: string) => void
  /** Something is broken that must not be: a bug, or a disk that failed. Nothing is written any more. */
  readonly fail: (error: unknown) => void
}

/** Everything durable that holds of a piece at the moment. */
export type Live<R> = () => readonly R[]
export type LiveStaged<R> = () => readonly Staged<R>[]

export interface Staged<R> {
  readonly producer: ProducerIdentity
  readonly records: readonly R[]
}

export interface ProducerIdentity {
  readonly producerId: number
  readonly producerEpoch: number
}

/** Takes over what a replay finds, in the order of the log. */
export interface Replayed<R> {
  /** `producer`: it is staged by that. */
  record(record: R, producer: ProducerIdentity | null): void
  /** A transaction ended. */
  marker?(marker: ProducerIdentity & { readonly isCommit: boolean }): void
}

/** A transaction whose marker was not met yet, and the first offset that was. */
interface Open {
  readonly producer: ProducerIdentity
  readonly firstOffset: Offset
}

interface Replaying<R> {
  readonly to: Replayed<R>
  readonly odd: Odd
  /** By producer. */
  readonly open: Map<number, Open>
}

/**
 * Told once: NONE when the write is durable, else why the partition did not take it; COORDINATOR_NOT_AVAILABLE when it was not
 * even asked. Never called within `write`.
 */
export type Written = (error: KafkaErrorName) => void

interface Write {
  readonly records: readonly KeyAndValue[]
  /** Whose transaction it belongs to. */
  readonly producer: ProducerIdentity | null
  readonly bytes: number
  readonly done: Written
}

interface Mark {
  readonly marker: TransactionMarker
  readonly done: Written
}

/** Records that may share a batch. */
interface Unit {
  readonly producer: ProducerIdentity | null
  readonly records: KeyAndValue[]
}

interface Rewrite {
  readonly left: Iterator<() => readonly Unit[]>
  /** How long the log was when it began. */
  readonly bytesBefore: number
  /** Where the first of it lies; null until it does. */
  from: Offset | null
  bytes: number
}

/** At these bounds a write is refused at once. */
const queuedBytesMax = 4 << 20
const queuedWritesMax = 20_000
/** The log is rewritten when it is so many times as long as what it says. */
const growthFactor = 4
/** When a rewrite was refused, the next is not tried before. */
const rewriteRetryMs = 10_000
const readBytesMax = 1 << 20
/** A new leader looks so often whether it may read. */
const notReadyMs = 10
const notOurs: AppendOutcome = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'The leader epoch of this coordinator has ended.',
}
/** While reading through damage, others get a turn after so many offsets. */
const offsetsPerTurn = 1000
const retryReadMs = 1000
const readsBeforeReport = 3
/** A read that ends late has waited for the object store itself. */
const retryLateMs = 50
const closeMsMax = 2000
/** Length, attributes, deltas, lengths of key and value, and the count of headers, at their longest. */
const recordOverheadBytes = 32
/** A control batch with its one record. */
const markerBytes = 78

export class StateLog<R> {
  readonly #parts: StateLogParts<R>
  #queue: (Write | Mark)[] = []
  #queuedBytes = 0
  /** Records of unknown kinds by their keys, in the order of the log. */
  readonly #unknown = new Map<string, KeyAndValue>()
  /** Of everything from the log start on. */
  #bytes = 0
  /** What that would be if it said everything once. */
  #liveBytes = 0
  #rewrite: Rewrite | null = null
  #rewriteNotBeforeMs = 0
  /** The log start is on its way to where a rewrite began. */
  #movingStart = false
  #pumping: Promise<void> | null = null
  #closed = false

  constructor(parts: StateLogParts<R>) {
    this.#parts = parts
  }

  /**
   * Hands over every record from the log start to the end, in order. Where bytes are lost it says so and goes on behind them;
   * what is not known here is passed over, and said. Where a transaction's marker is lost, the partition still knows what it was. While the
   * disk, another replica or the object store may still give the records it tries again, until it is closed.
   */
  async replay(to: Replayed<R>): Promise<void> {
    const { store } = this.#parts
    while (!store.isReady && !this.#isOver()) await sleep(this.#parts.clock, notReadyMs)
    const end = store.highWatermark
    const replaying: Replaying<R> = { to, odd: new Odd(), open: new Map() }
    const { odd, open } = replaying
    let hasLost = false
    let lostFrom: Offset | null = null
    let failedReads = 0
    for (let at = store.logStartOffset; at < end && !this.#isOver(); ) {
      const outcome = await this.#read(at)
      // No replica of a segment is left. To go on without it is the operator's decision.
      if (outcome.error === 'CORRUPT_MESSAGE' && store.redundancy.unreadable.some(range => isWithin(range, at))) {
        await sleep(this.#parts.clock, retryReadMs)
        continue
      }
      if (outcome.error === 'CORRUPT_MESSAGE') {
        hasLost = true
        lostFrom ??= at
        at = advance(at, 1)
        if ((at - lostFrom) % offsetsPerTurn === 0) await sleep(this.#parts.clock, 0)
        continue
      }
      if (outcome.isLate === true) {
        // The store did not give it in time, or is closed already, as this log is about to be.
        await sleep(this.#parts.clock, retryLateMs)
        continue
      }
      if (lostFrom !== null) this.#reportLoss(lostFrom, at)
      lostFrom = null
      if (outcome.error === 'UNKNOWN_TOPIC_OR_PARTITION') return
      if (outcome.error !== 'NONE') {
        at = advance(store.logStartOffset, Math.max(0, at - store.logStartOffset))
        // That one is ordinary while a node restarts or the store is away, and is reported if it lasts.
        if (outcome.error !== 'KAFKA_STORAGE_ERROR') odd.note(`a read ended with ${outcome.error}`)
        if (++failedReads === readsBeforeReport)
          this.#parts.report(
            `${this.#parts.name}: offset ${at} cannot be read (${outcome.error}); the coordinator waits for a replica that has it`,
          )
        await sleep(this.#parts.clock, retryReadMs)
        continue
      }
      at = this.#replayBatches(outcome.records, at, replaying)
      outcome.release?.()
      // A long log must not keep others from the event loop.
      await sleep(this.#parts.clock, 0)
    }
    if (lostFrom !== null) this.#reportLoss(lostFrom, end)
    const gaps = store.segments().filter(one => isGivenUp(one) && one.state === 'sealed')
    for (const gap of gaps) this.#reportLoss(gap.base, gap.end as Offset)
    if (hasLost || gaps.length > 0) for (const each of open.values()) await this.#endAsItDid(each, to)
    for (const sentence of odd.sentences()) this.#parts.report(`${this.#parts.name}: ${sentence}`)
    this.#liveBytes = this.#measure()
  }

  /**
   * Appends records behind everything written before: in one batch, or in several when they do not fit into one. Of a write
   * that was refused some may be found by the next replay, as of one that was cut off. With a `producer` they are staged in its
   * transaction.
   */
  write(records: readonly R[], done: Written, producer: ProducerIdentity | null = null): void {
    const encoded = this.#encodeAll(records)
    const bytes = sizeOf(encoded ?? [])
    const refusal = this.#refuses(encoded, bytes)
    if (encoded === null || refusal !== null) queueMicrotask(() => done(refusal ?? 'MESSAGE_TOO_LARGE'))
    else this.#enqueue({ records: encoded, producer, bytes, done }, bytes)
  }

  /** Ends a transaction's part here. `done` is called when all that lies before the marker was told of, and nothing behind it. */
  mark(marker: TransactionMarker, done: Written): void {
    const refusal = this.#refuses([], markerBytes)
    if (refusal !== null) queueMicrotask(() => done(refusal))
    else this.#enqueue({ marker, done }, markerBytes)
  }

  /** What the partition knows of a producer's open transaction; null: none is open. */
  openTransaction(producerId: number): OpenTransaction | null {
    return this.#parts.store.openTransaction(producerId)
  }

  /** Refuses what waits, and waits for what is under way as far as the log answers. */
  async close(): Promise<void> {
    this.#closed = true
    this.#refuseQueue('COORDINATOR_NOT_AVAILABLE')
    if (this.#pumping === null) return
    const idle = this.#pumping.then(() => 'idle')
    await within(this.#parts.clock, closeMsMax, idle)
  }

  #enqueue(each: Write | Mark, bytes: number): void {
    this.#queue.push(each)
    this.#queuedBytes += bytes
    this.#pumping ??= this.#pump()
  }

  #refuses(records: readonly KeyAndValue[] | null, bytes: number): KafkaErrorName | null {
    if (this.#closed) return 'COORDINATOR_NOT_AVAILABLE'
    const bytesMax = this.#recordsBytesMax()
    if (records === null || records.some(record => sizeOf([record]) > bytesMax)) return 'MESSAGE_TOO_LARGE'
    const isFull = this.#queue.length >= queuedWritesMax || this.#queuedBytes + bytes > queuedBytesMax
    return isFull && this.#queue.length > 0 ? 'COORDINATOR_NOT_AVAILABLE' : null
  }

  async #pump(): Promise<void> {
    try {
      // What is asked for in the same turn rides together.
      await null
      while (!this.#closed && (this.#queue.length > 0 || this.#rewrite !== null)) {
        if (this.#queue.length > 0) await this.#appendRound(this.#takeWrites(), this.#takeMarks())
        if (!this.#closed) await this.#rewriteWhenDue()
      }
    } catch (error) {
      this.#end(error)
    } finally {
      this.#pumping = null
    }
  }

  /** Whatever the storage throws is the end: it has answers for all that passes. */
  #end(error: unknown): void {
    this.#closed = true
    this.#refuseQueue('COORDINATOR_NOT_AVAILABLE')
    this.#parts.fail(error)
  }

  /** Whether somebody else may have the log by now. */
  #isOver(): boolean {
    return this.#closed || !this.#parts.isOurs()
  }

  #recordsBytesMax(): number {
    return this.#parts.batchBytesMax() - batchHeaderBytes
  }

  /** As many as a batch holds, up to the next marker; one that is larger comes alone. */
  #takeWrites(): Write[] {
    const bytesMax = this.#recordsBytesMax()
    const taken: Write[] = []
    let bytes = 0
    for (const each of this.#queue) {
      if ('marker' in each || (taken.length > 0 && bytes + each.bytes > bytesMax)) break
      bytes += each.bytes
      taken.push(each)
    }
    this.#queuedBytes -= bytes
    this.#queue.splice(0, taken.length)
    return taken
  }

  #takeMarks(): Mark[] {
    const end = this.#queue.findIndex(each => !('marker' in each))
    const taken = this.#queue.splice(0, end === -1 ? this.#queue.length : end) as Mark[]
    this.#queuedBytes -= taken.length * markerBytes
    return taken
  }

  /** Offsets are given out in the order of the calls: the markers lie behind all writes of the round. */
  async #appendRound(writes: readonly Write[], marks: readonly Mark[]): Promise<void> {
    const units = unitsOf(writes)
    const written = [...units.values()].map(unit => this.#appendUnit(unit))
    if (writes.some(({ bytes }) => bytes > this.#recordsBytesMax())) await Promise.allSettled(written)
    const marked = marks.map(({ marker }) => this.#mark(marker))
    const outcomes = await Promise.allSettled(written)
    const ends = await Promise.allSettled(marked)
    const errors = new Map([...units.keys()].map((key, i) => [key, errorOf(outcomes[i]!)]))
    // Told before anything else happens: the next look at what holds must see it.
    for (const { producer, done } of writes) done(errors.get(keyOf(producer)) ?? 'COORDINATOR_NOT_AVAILABLE')
    for (const [i, { done }] of marks.entries()) done(errorOf(ends[i]!))
    for (const each of [...outcomes, ...ends]) if (each.status === 'rejected') throw each.reason
  }

  /** One batch after the other, so that a write that fails leaves a prefix of its records. Writers order their records for that. */
  async #appendUnit({ producer, records }: Unit): Promise<KafkaErrorName> {
    for (const some of inBatches(records, this.#recordsBytesMax())) {
      const { error } = await this.#append(some, producer)
      if (error !== 'NONE') return error
    }
    return 'NONE'
  }

  async #append(records: readonly KeyAndValue[], producer: ProducerIdentity | null): Promise<AppendOutcome> {
    const { store, clock } = this.#parts
    if (this.#isOver()) return notOurs
    const staged = producer === null ? {} : { ...producer, transactional: true }
    const bytes = buildBatch(records, { baseTimestamp: clock.nowMs(), ...staged })
    const outcome = await store.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    if (outcome.error === 'NONE') this.#bytes += bytes.length
    return outcome
  }

  async #mark(marker: TransactionMarker): Promise<KafkaErrorName> {
    if (this.#isOver()) return notOurs.error
    const { error } = await this.#parts.store.appendMarker(marker)
    if (error === 'NONE') this.#bytes += markerBytes
    return error
  }

  async #rewriteWhenDue(): Promise<void> {
    if (this.#rewrite === null) {
      if (!this.#isRewriteDue()) return
      const left = this.#pieces()
      this.#rewrite = { left, bytesBefore: this.#bytes, from: null, bytes: 0 }
    }
    const progress = await this.#rewriteSome(this.#rewrite)
    if (progress === 'more') return
    if (progress === 'refused') this.#rewriteLater()
    else this.#moveStart(this.#rewrite).catch(error => this.#end(error))
    this.#rewrite = null
  }

  #isRewriteDue(): boolean {
    if (this.#movingStart || this.#parts.clock.monotonicMs() < this.#rewriteNotBeforeMs) return false
    return this.#bytes > Math.max(this.#parts.rewriteBytesMin, growthFactor * this.#liveBytes)
  }

  *#pieces(): Generator<() => readonly Unit[]> {
    const { encode, staged, live } = this.#parts
    for (const each of staged?.() ?? []) {
      yield () => each().map(({ producer, records }) => ({ producer, records: records.map(encode) }))
    }
    for (const each of live()) yield () => [{ producer: null, records: each().map(encode) }]
    for (const record of this.#unknown.values()) yield () => [{ producer: null, records: [record] }]
  }

  /** Writes the next pieces again, in one batch, or in several for a piece that is large. */
  async #rewriteSome(rewrite: Rewrite): Promise<'more' | 'done' | 'refused'> {
    const { rewriteBatchBytes } = this.#parts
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

  /** A rewrite makes the log longer until it has come to its end. */
  #rewriteLater(): void {
    this.#rewriteNotBeforeMs = this.#parts.clock.monotonicMs() + rewriteRetryMs
  }

  /** All of it is durable: what lies before is not needed any more. Where nothing holds, the log begins at its end. */
  async #moveStart({ from, bytesBefore, bytes }: Rewrite): Promise<void> {
    const { store } = this.#parts
    const start = from ?? store.highWatermark
    this.#movingStart = true
    try {
      if ((await this.#parts.whenStored?.()) === false || this.#isOver()) {
        this.#rewriteLater()
        return
      }
      const { logStartOffset } = await store.deleteRecords(start)
      if (logStartOffset < start) {
        this.#rewriteLater()
        return
      }
      this.#bytes -= bytesBefore
      this.#liveBytes = bytes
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
    return this.#parts.store.read({ from, bytesMax: readBytesMax, minOne: true })
  }

  /** For a transaction without a marker in the log: nobody would send another one, and what it staged would wait for ever. */
  async #endAsItDid({ producer, firstOffset }: Open, to: Replayed<R>): Promise<void> {
    const { store } = this.#parts
    if (store.openTransaction(producer.producerId) !== null) return
    const aborted = await this.#abortedAt(firstOffset)
    if (aborted === null) return
    const isCommit = aborted.every(({ producerId }) => producerId !== producer.producerId)
    to.marker?.({ ...producer, isCommit })
  }

  /** Whoever has the records may not answer for a while; null: the log is over before that. */
  async #abortedAt(offset: Offset): Promise<readonly AbortedTransaction[] | null> {
    while (!this.#isOver()) {
      try {
        return await this.#parts.store.abortedIn(offset, advance(offset, 1))
      } catch (error) {
        if (!canWait(error)) throw error
        await sleep(this.#parts.clock, retryReadMs)
      }
    }
    return null
  }

  /** Applies whole batches; returns the offset behind them. */
  #replayBatches(records: Rope, from: Offset, replaying: Replaying<R>): Offset {
    let next = from
    for (let at = 0; at < records.length; ) {
      const header = readBatchHeaderOfRope(sliceRope(records, at, records.length))
      invariant(header !== null && at + header.bytes <= records.length, 'the log gives whole batches')
      this.#replayBatch(header, sliceRope(records, at, at + header.bytes), from, replaying)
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
        const record = this.#parts.decode(key, value)
        if (isUnknown(record) && record.isKept && key !== null && producer === null) this.#keepUnknown(key, value)
        if (isUnknown(record)) odd.note(record.why)
        else to.record(this.#parts.setBack?.(record, offset as Offset) ?? record, producer)
      }
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error
      odd.note(error.message)
    }
  }

  #keepUnknown(key: Buffer, value: Buffer | null): void {
    const name = key.toString('latin1')
    this.#unknown.delete(name)
    if (value !== null) this.#unknown.set(name, { key: Buffer.from(key), value: Buffer.from(value) })
  }

  #reportLoss(from: Offset, to: Offset): void {
    const { name, lossMeans, report } = this.#parts
    report(`${name}: offsets ${from} to ${to - 1} are lost: ${lossMeans}`)
  }

  #measure(): number {
    let bytes = 0
    for (const piece of this.#pieces()) for (const { records } of piece()) bytes += sizeOf(records)
    return bytes
  }

  /** Null when something is too long for its field, such as a member id with a client's id of the greatest length. */
  #encodeAll(records: readonly R[]): readonly KeyAndValue[] | null {
    try {
      return records.map(this.#parts.encode)
    } catch (error) {
      if (error instanceof ProtocolError) return null
      throw error
    }
  }
}

function isUnknown<R>(record: R | UnknownRecord): record is UnknownRecord {
  return (record as UnknownRecord).of === 'unknown'
}

/** What may share a batch, by whose it is, in order of the first of each. */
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

/** An upper bound of what the records take in a batch. */
function sizeOf(records: readonly KeyAndValue[]): number {
  return records.reduce(
    (sum, { key, value }) => sum + recordOverheadBytes + key.length + (value === null ? 0 : value.length),
    0,
  )
}

/** In pieces of at most so many bytes; a record that is larger has a piece of its own. */
function* inBatches(records: readonly KeyAndValue[], bytesMax: number): Generator<readonly KeyAndValue[]> {
  let from = 0
  let bytes = 0
  for (const [i, record] of records.entries()) {
    const size = sizeOf([record])
    if (i > from && bytes + size > bytesMax) {
      yield records.slice(from, i)
      from = i
      bytes = 0
    }
    bytes += size
  }
  if (from < records.length) yield records.slice(from)
}

/** What was passed over, counted, so that a foreign log does not fill ours. */
class Odd {
  readonly #counts = new Map<string, number>()

  note(why: string): void {
    const key = this.#counts.size < reasonsMax ? why : 'other records are not understood'
    this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1)
  }

  *sentences(): Generator<string> {
    for (const [why, count] of this.#counts) yield `${why} (${count} times)`
  }
}

const reasonsMax = 10
