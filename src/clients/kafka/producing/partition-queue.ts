/**
 * The batches of one partition, from the call to the broker's confirmation. It sends nothing itself.
 *
 * One rule keeps each record from being stored twice: a batch is split, or gets other sequence numbers, only if no
 * attempt can have stored it. After a failure the queue waits for all batches in flight, and the oldest batch's error
 * then decides. The errors of later batches may only be its consequence.
 */
import type { TidelogError } from '../../../base/errors.ts'
import { invariant } from '../../../base/invariant.ts'
import type { Codecs } from '../../../io/compute.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { readBatchHeader } from '../../../wire/record-batch.ts'
import { KafkaError } from '../api/errors.ts'
import type { Compression } from '../api/types.ts'
import type { Broker } from '../connections/cluster.ts'
import { Failures, type Reporter } from '../core/failures.ts'
import { type Call, type Entry, type Failed, memoryOf } from './call.ts'
import type { FailureKind } from './produce-errors.ts'
import { anonymous, type Identity, type ProducerIds } from './producer-ids.ts'

export interface QueueDeps {
  readonly codecs: Codecs
  readonly ids: Pick<ProducerIds, 'current' | 'retire' | 'discard' | 'transactions'>
  readonly reporter: Reporter
  readonly requestBytes: number
  /** Called with the memory of records that have left the queue. */
  release(bytes: number): void
}

export interface Failure {
  readonly kind: FailureKind
  readonly error: TidelogError
  /** The records that the broker names as the cause, by their index in the batch. */
  readonly causes?: ReadonlyMap<number, TidelogError>
}

/** Half of Kafka's default limit. It shrinks if the topic refuses batches as too large. */
const batchBytesMax = 512 << 10
/** A broker recognizes a repeat of a producer's last five batches. */
const inFlightMax = 5
/** A deposed leader also reports wrong sequence numbers, so the client first tries again with fresh metadata. */
const sequenceRetries = 2

/**
 * Where the attempts so far may have stored a batch. If each was told that the topic is missing, it can only be in a
 * deleted topic.
 */
type Doubt = 'nowhere' | 'in a deleted topic' | 'anywhere'

/** A batch with sequence numbers. Each attempt sends the same bytes. */
interface Numbered {
  readonly bytes: Buffer
  readonly doubt: Doubt
  readonly sentMs: number
  readonly sequenceErrors: number
}

/**
 *     open ──► closed ──► in flight ──► stored
 *                ▲          ▲   │
 *                │          │   ▼
 *                └───────── failed
 *
 * A failed batch loses its numbers, and is closed again, only if it is stored nowhere.
 */
type BatchState =
  | { readonly is: 'open' | 'closed' | 'stored' }
  | ({ readonly is: 'in flight' } & Numbered)
  | ({ readonly is: 'failed'; readonly failure: Failure } & Numbered)

export class Batch {
  readonly entries: Entry[]
  readonly compression: Compression
  readonly isSerial: boolean
  bytes = 0
  state: BatchState

  constructor(entries: Entry[], is: 'open' | 'closed') {
    this.entries = entries
    const { compression, isSerial = false } = (entries[0] as Entry).call.destination
    this.compression = compression
    this.isSerial = isSerial
    this.state = { is }
    for (const { bytes } of entries) this.bytes += bytes
  }

  /** A serial caller adds no records before its call has ended. */
  get mayGrow(): boolean {
    return this.state.is === 'open' && !this.isSerial
  }

  /** The most that it takes in a request. The sizes of entries are estimates, and compression may add a little. */
  get sentBytesMax(): number {
    if ('bytes' in this.state) return this.state.bytes.length
    return 100 + Math.ceil(this.bytes * 1.04) + 10 * this.entries.length
  }
}

const isNumbered = ({ state }: Batch) => state.is !== 'open' && state.is !== 'closed'
const isUnknown = ({ state }: Batch) => 'doubt' in state && state.doubt !== 'nowhere'
const mayBeStored = (batch: Batch) => batch.state.is === 'stored' || isUnknown(batch)

export class PartitionQueue {
  readonly topic: string
  readonly partition: number
  readonly failures: Failures
  /** Where the batches in flight went. Later ones follow them, or they could overtake them. */
  broker: Broker | null = null
  inFlight = 0
  readonly #deps: QueueDeps
  #batches: Batch[] = []
  #identity: Identity | null = null
  #sequence = 0
  /**
   * A broker that does not know the producer accepts any sequence number, so a second batch could overtake the first.
   * Only one batch is in flight until one is confirmed, also after a failure and after the queue was empty.
   */
  #isKnown = false
  #hasFailed = false
  #isIdentityVoid = false
  #bytesMax: number

  constructor(deps: QueueDeps, topic: string, partition: number) {
    this.#deps = deps
    this.topic = topic
    this.partition = partition
    this.failures = new Failures(deps.reporter)
    // Two full batches fit into a request.
    this.#bytesMax = Math.min(batchBytesMax, 0.45 * deps.requestBytes)
  }

  get isEmpty(): boolean {
    return this.#batches.length === 0
  }

  get hasIdentity(): boolean {
    return (this.#identity ?? this.#deps.ids.current) !== null
  }

  calls(): Call[] {
    return this.#batches.flatMap(({ entries }) => entries.map(({ call }) => call))
  }

  add(entry: Entry): void {
    const last = this.#batches.at(-1)
    if (last?.state.is === 'open') {
      if (last.bytes + entry.bytes <= this.#bytesMax && last.compression === entry.call.destination.compression) {
        last.entries.push(entry)
        last.bytes += entry.bytes
        return
      }
      last.state = { is: 'closed' }
    }
    this.#batches.push(new Batch([entry], 'open'))
  }

  /** The batch that may be sent now. */
  next(): Batch | null {
    if (this.#isIdentityVoid && this.inFlight === 0) {
      for (const batch of this.#batches)
        if (batch.state.is === 'failed' && batch.state.doubt === 'in a deleted topic') batch.state = { is: 'closed' }
      this.#renumber()
    }
    if (this.#hasFailed || this.#isIdentityVoid) return null
    if (this.#batches[0]?.isSerial && this.#batches[0].entries[0]?.call.cancelled) this.withdraw()
    const window = Math.min(this.#isKnown ? inFlightMax : 1, this.#batches.length)
    for (let at = 0; at < window; at++) {
      const batch = this.#batches[at] as Batch
      if (batch.state.is !== 'in flight' && batch.state.is !== 'stored') return batch
    }
    return null
  }

  /** Returns the bytes to send, or null if the batch has failed because it cannot be compressed. Needs `hasIdentity`. */
  send(batch: Batch, broker: Broker): Buffer | null {
    const former = batch.state.is === 'failed' ? batch.state : null
    let bytes: Buffer
    try {
      bytes = former?.bytes ?? this.#number(batch)
    } catch (error) {
      this.#replace(batch, [], () => ({ status: 'not stored', error: error as TidelogError }))
      return null
    }
    const sentMs = this.#deps.reporter.host.clock.monotonicMs()
    const doubt = former?.doubt ?? 'nowhere'
    batch.state = { is: 'in flight', bytes, doubt, sentMs, sequenceErrors: former?.sequenceErrors ?? 0 }
    this.broker = broker
    this.inFlight++
    return bytes
  }

  confirm(batch: Batch, baseOffset: number): void {
    const { partition } = this
    batch.state = { is: 'stored' }
    this.#deps.ids.transactions?.onStored(this, { start: baseOffset, end: baseOffset + batch.entries.length })
    batch.entries.forEach(({ call, index }, at) => {
      call.settle(index, { partition, offset: baseOffset + at })
    })
    // A stored batch behind a failed one stays, because it takes a place among the five that the broker remembers.
    while (this.#batches[0]?.state.is === 'stored') {
      this.#release((this.#batches.shift() as Batch).entries)
      this.#isKnown = this.#identity !== anonymous && !this.isEmpty
      this.failures.reset()
    }
    this.#land()
  }

  fail(batch: Batch, failure: Failure): void {
    const { state } = batch
    invariant(state.is === 'in flight', 'only a batch in flight fails')
    let { doubt } = state
    if (failure.kind === 'unknown') {
      doubt = failure.error.code === 'NOT_FOUND' && doubt !== 'anywhere' ? 'in a deleted topic' : 'anywhere'
      this.#deps.ids.transactions?.onUncertain()
    }
    batch.state = { ...state, is: 'failed', failure, doubt }
    this.#hasFailed = true
    this.#land()
  }

  /** Call when the topic is a new one. Its broker may know the queue's producer id as that of another producer. */
  voidIdentity(): void {
    this.#isIdentityVoid = true
  }

  /** Call before the queue is dropped, so that its successor does not use the same sequence numbers. */
  retire(): void {
    if (this.#identity !== null) this.#deps.ids.retire(this.#identity)
    this.#identity = null
    this.#sequence = 0
  }

  /** Settles the records of cancelled calls. They are `not stored` only if they can be taken out of their batches. */
  withdraw(): void {
    const isCancelled = ({ call }: Entry) => call.cancelled !== null
    const affected = this.#batches.filter(batch => batch.state.is !== 'stored' && batch.entries.some(isCancelled))
    const giveUp = ({ entries, isSerial, state }: Batch) => {
      if (isSerial && state.is === 'in flight') return
      for (const { call, index } of entries)
        if (call.cancelled) call.settle(index, { status: 'unknown', error: call.cancelled })
    }
    for (const batch of affected) if (isUnknown(batch)) giveUp(batch)
    // A batch of unknown outcome is retried as long as a call waits for it, and needs the batches before it.
    const isNeeded = (batch: Batch) => isUnknown(batch) && !batch.entries.every(isCancelled)
    if (this.inFlight === 0 && affected.some(isNumbered) && !this.#batches.some(isNeeded)) {
      this.#renumber()
    }
    this.#batches = this.#batches.flatMap(batch => {
      if (isNumbered(batch)) giveUp(batch)
      if (isNumbered(batch) || !batch.entries.some(isCancelled)) return batch
      const { kept = [], gone = [] } = Object.groupBy(batch.entries, entry => (isCancelled(entry) ? 'gone' : 'kept'))
      for (const { call, index } of gone) call.settle(index, { status: 'not stored', error: call.cancelled! })
      this.#release(gone)
      return kept.length === 0 ? [] : new Batch(kept, batch.state.is === 'open' ? 'open' : 'closed')
    })
    if (this.isEmpty) this.failures.reset()
  }

  #number(batch: Batch): Buffer {
    const { codecs, ids } = this.#deps
    const { entries, compression: codec } = batch
    this.#identity ??= ids.current as Identity
    const { producerId, producerEpoch } = this.#identity
    const numbers = {
      producerId,
      producerEpoch,
      transactional: ids.transactions !== null,
      baseSequence: this.#identity === anonymous ? -1 : this.#sequence,
    }
    const compress = (records: Buffer) => codecs.compress(codec, null, records)
    const bytes = buildBatch(entries, codec === 'none' ? numbers : { ...numbers, compression: { codec, compress } })
    this.#sequence = (this.#sequence + entries.length) % 2 ** 31
    return bytes
  }

  #land(): void {
    if (--this.inFlight > 0 || !this.#hasFailed) return
    this.#hasFailed = false
    this.#isKnown = false
    this.#recover(this.#batches[0] as Batch)
    // Calls may have been cancelled while their batches were in flight.
    if (this.#batches.slice(0, inFlightMax).some(({ entries }) => entries.some(({ call }) => call.cancelled))) {
      this.withdraw()
    }
  }

  #recover(oldest: Batch): void {
    const { state } = oldest
    invariant(state.is === 'failed', 'the oldest batch has failed when none is in flight after a failure')
    const { kind, error, causes } = state.failure
    const isSequenceLost = kind === 'sequence' && state.sequenceErrors >= sequenceRetries
    if (kind === 'sequence') oldest.state = { ...state, sequenceErrors: state.sequenceErrors + 1 }
    if (kind !== 'content' && kind !== 'refused') {
      this.failures.note(error, state.sentMs)
      if (!isSequenceLost) return
      this.#deps.ids.discard()
    } else if (!isUnknown(oldest)) this.#refuse(oldest, kind === 'content', error, causes)
    const isUnused = kind === 'content' && !this.#batches.some(mayBeStored)
    if (!isUnused || this.#deps.ids.transactions === null) {
      this.#renumber(error)
      return
    }
    // A transaction cannot change its epoch, so the parts of a refused batch take that batch's sequence numbers.
    this.#sequence = readBatchHeader(state.bytes).baseSequence
    this.#unnumber()
  }

  #unnumber(): void {
    for (const batch of this.#batches) if (isNumbered(batch)) batch.state = { is: 'closed' }
  }

  /** Fails the records that caused a refusal. If the broker does not name them, halves of the batch find them. */
  #refuse(batch: Batch, isContent: boolean, error: TidelogError, causes: Failure['causes']): void {
    const { entries } = batch
    const others = entries.filter((_, at) => !causes?.has(at))
    const half = entries.length >> 1
    let parts = [entries.slice(0, half), entries.slice(half)]
    if (!isContent || half === 0 || (batch.isSerial && error.code !== 'TOO_LARGE')) parts = []
    else if (others.length < entries.length && !batch.isSerial) parts = [others]
    else if (error.code === 'TOO_LARGE') this.#bytesMax = Math.max(Math.min(this.#bytesMax, batch.bytes >> 1), 4096)
    this.#replace(batch, parts, at => ({ status: 'not stored', error: causes?.get(at) ?? error }))
  }

  /** Puts `parts` in the place of `batch`, and fails its records that are in no part. */
  #replace(batch: Batch, parts: readonly Entry[][], outcomeOf: (at: number) => Failed): void {
    const kept = new Set(parts.flat())
    const successors = parts.filter(part => part.length > 0).map(part => new Batch(part, 'closed'))
    this.#batches.splice(this.#batches.indexOf(batch), 1, ...successors)
    batch.entries.forEach((entry, at) => {
      if (!kept.has(entry)) entry.call.settle(entry.index, outcomeOf(at))
    })
    this.#release(batch.entries.filter(entry => !kept.has(entry)))
  }

  /** Begins again at sequence 0 with another identity. A batch of unknown outcome cannot come along, and fails. */
  #renumber(cause?: TidelogError): void {
    const { topic, partition } = this
    const why = cause === undefined ? '' : ` ${cause.message}`
    const message = `An attempt to produce to ${topic} had no certain outcome, and cannot be repeated safely.${why}`
    for (const batch of this.#batches.filter(mayBeStored)) {
      const error = new KafkaError('REFUSED', message, { ...(cause as KafkaError), topic, partition, cause })
      this.#replace(batch, [], () => ({ status: 'unknown', error }))
    }
    this.#unnumber()
    if (this.#deps.ids.transactions === null) this.retire()
    else {
      // Only the coordinator can give another epoch, after the abort that these failures cause.
      const error =
        cause ?? new KafkaError('REFUSED', `The transaction cannot go on in ${topic}.`, { topic, partition })
      for (const batch of [...this.#batches]) this.#replace(batch, [], () => ({ status: 'not stored', error }))
    }
    this.#isKnown = false
    this.#isIdentityVoid = false
  }

  #release(entries: readonly Entry[]): void {
    let bytes = 0
    for (const entry of entries) bytes += memoryOf(entry)
    this.#deps.release(bytes)
  }
}
