/**
 * The batches of one partition, from the call to the broker's confirmation. It sends nothing itself.
 *
 * One rule keeps each record from being stored twice: a batch is split, or gets other sequence numbers, only if no
 * attempt can have stored it. After a failure the queue waits for all batches in flight, and the oldest batch's error
 * then decides. The errors of later batches may only be its consequence.
 */
import type { TidelogError } from '../../../base/errors.ts'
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

export class Batch {
  readonly entries: Entry[]
  readonly compression: Compression
  readonly isSerial: boolean
  bytes = 0
  isOpen: boolean
  /** The batch as it is sent, once it has sequence numbers. */
  numbered: Buffer | null = null
  isInFlight = false
  /** Set for good once an attempt may have stored the batch. */
  isUnknown = false
  /** False while each such attempt was told that the topic is missing. It can then only be in a deleted topic. */
  mayBeInNewTopic = false
  isStored = false
  failure: Failure | null = null
  sequenceErrors = 0
  sentMs = 0

  constructor(entries: Entry[], isOpen: boolean) {
    this.entries = entries
    const { compression, isSerial = false } = (entries[0] as Entry).call.destination
    this.compression = compression
    this.isSerial = isSerial
    this.isOpen = isOpen
    for (const { bytes } of entries) this.bytes += bytes
  }
}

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
  #bytesMax = batchBytesMax

  constructor(deps: QueueDeps, topic: string, partition: number) {
    this.#deps = deps
    this.topic = topic
    this.partition = partition
    this.failures = new Failures(deps.reporter)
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
    if (last?.isOpen) {
      last.isOpen =
        last.bytes + entry.bytes <= this.#bytesMax && last.compression === entry.call.destination.compression
    }
    if (!last?.isOpen) this.#batches.push(new Batch([entry], true))
    else {
      last.entries.push(entry)
      last.bytes += entry.bytes
    }
  }

  /** The batch that may be sent now. */
  next(): Batch | null {
    if (this.#isIdentityVoid && this.inFlight === 0) {
      for (const batch of this.#batches) batch.isUnknown = batch.mayBeInNewTopic
      this.#renumber()
    }
    if (this.#hasFailed || this.#isIdentityVoid) return null
    if (this.#batches[0]?.isSerial && this.#batches[0].entries[0]?.call.cancelled) this.withdraw()
    const window = Math.min(this.#isKnown ? inFlightMax : 1, this.#batches.length)
    for (let at = 0; at < window; at++) {
      const batch = this.#batches[at] as Batch
      if (!batch.isInFlight && !batch.isStored) return batch
    }
    return null
  }

  /** Returns the bytes to send, or null if the batch has failed because it cannot be compressed. Needs `hasIdentity`. */
  send(batch: Batch, broker: Broker): Buffer | null {
    try {
      batch.numbered ??= this.#number(batch)
    } catch (error) {
      this.#replace(batch, [], () => ({ status: 'not stored', error: error as TidelogError }))
      return null
    }
    batch.isInFlight = true
    batch.sentMs = this.#deps.reporter.host.clock.monotonicMs()
    this.broker = broker
    this.inFlight++
    return batch.numbered
  }

  confirm(batch: Batch, baseOffset: number): void {
    const { partition } = this
    batch.isStored = true
    batch.entries.forEach(({ call, index }, at) => {
      call.settle(index, { partition, offset: baseOffset + at })
    })
    // A stored batch behind a failed one stays, because it takes a place among the five that the broker remembers.
    while (this.#batches[0]?.isStored) {
      this.#release((this.#batches.shift() as Batch).entries)
      this.#isKnown = this.#identity !== anonymous && !this.isEmpty && !batch.isSerial
      this.failures.reset()
    }
    this.#land(batch)
  }

  fail(batch: Batch, failure: Failure): void {
    batch.failure = failure
    batch.isUnknown ||= failure.kind === 'unknown'
    batch.mayBeInNewTopic ||= failure.kind === 'unknown' && failure.error.code !== 'NOT_FOUND'
    if (failure.kind === 'unknown') this.#deps.ids.transactions?.onUncertain()
    this.#hasFailed = true
    this.#land(batch)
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
    const affected = this.#batches.filter(batch => !batch.isStored && batch.entries.some(isCancelled))
    const giveUp = ({ entries, isSerial, isInFlight }: Batch) => {
      if (isSerial && isInFlight) return
      for (const { call, index } of entries)
        if (call.cancelled) call.settle(index, { status: 'unknown', error: call.cancelled })
    }
    for (const batch of affected) if (batch.isUnknown) giveUp(batch)
    // A batch of unknown outcome is retried as long as a call waits for it, and needs the batches before it.
    const isNeeded = (batch: Batch) => batch.isUnknown && !batch.isStored && !batch.entries.every(isCancelled)
    if (this.inFlight === 0 && affected.some(batch => batch.numbered !== null) && !this.#batches.some(isNeeded)) {
      this.#renumber()
    }
    this.#batches = this.#batches.flatMap(batch => {
      if (batch.numbered !== null) giveUp(batch)
      if (batch.numbered !== null || !batch.entries.some(isCancelled)) return batch
      const { kept = [], gone = [] } = Object.groupBy(batch.entries, entry => (isCancelled(entry) ? 'gone' : 'kept'))
      for (const { call, index } of gone) call.settle(index, { status: 'not stored', error: call.cancelled! })
      this.#release(gone)
      return kept.length === 0 ? [] : new Batch(kept, batch.isOpen)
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
    batch.isOpen = false
    return bytes
  }

  #land(batch: Batch): void {
    batch.isInFlight = false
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
    const { kind, error, causes } = oldest.failure as Failure
    const isSequenceLost = kind === 'sequence' && oldest.sequenceErrors++ >= sequenceRetries
    if (kind !== 'content' && kind !== 'refused') {
      this.failures.note(error, oldest.sentMs)
      if (!isSequenceLost) return
      this.#deps.ids.discard()
    } else if (!oldest.isUnknown) this.#refuse(oldest, kind === 'content', error, causes)
    const isUnused = kind === 'content' && !this.#batches.some(({ isStored, isUnknown }) => isStored || isUnknown)
    if (!isUnused || this.#deps.ids.transactions === null) {
      this.#renumber(error)
      return
    }
    // A transaction cannot change its epoch, so the parts of a refused batch take that batch's sequence numbers.
    this.#sequence = readBatchHeader(oldest.numbered as Buffer).baseSequence
    for (const batch of this.#batches) batch.numbered = null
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
    const successors = parts.filter(part => part.length > 0).map(part => new Batch(part, false))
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
    for (const batch of this.#batches.filter(({ isStored, isUnknown }) => isStored || isUnknown)) {
      const error = new KafkaError('REFUSED', message, { ...(cause as KafkaError), topic, partition, cause })
      this.#replace(batch, [], () => ({ status: 'unknown', error }))
    }
    for (const batch of this.#batches) {
      batch.numbered = null
      batch.sequenceErrors = 0
    }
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
