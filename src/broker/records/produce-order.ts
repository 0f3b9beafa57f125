/**
 * Keeps a producer's batches in order across retriable refusals. A client sends many batches without waiting. If one is refused and
 * the next is written, the retry lands behind it. So after a retriable refusal, the batches of that partition which are already under
 * way on the connection get the same error: a fence stands until the client has seen it.
 *
 * An idempotent producer shows by its sequence numbers when it retries. Without them the broker cannot tell a retry from a batch that
 * was still in the socket. So it holds the response back until the client has paused: what comes after that was sent after the error.
 */
import { NewestMap } from '../../base/newest-map.ts'
import { isBehindGap } from '../../engine/api/sequence-gap.ts'
import type { AppendOutcome, BatchOrder, PartitionStore, Refused } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { isLaterSequence } from '../../log/producers.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { coordinatorMoved } from '../../wire/moved-errors.ts'
import { type BatchHeader, transactionalBit } from '../../wire/record-batch.ts'
import { ProducerPace } from './producer-pace.ts'

/** Errors after which a client sends the same batch again, and which are not about its content. */
export const retriable: ReadonlySet<KafkaErrorName> = new Set([
  'UNKNOWN_TOPIC_OR_PARTITION',
  'UNKNOWN_TOPIC_ID',
  'NOT_LEADER_OR_FOLLOWER',
  'REQUEST_TIMED_OUT',
  'NOT_ENOUGH_REPLICAS',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  'KAFKA_STORAGE_ERROR',
  'CONCURRENT_TRANSACTIONS',
  ...coordinatorMoved,
])

/**
 * A client has paused when nothing new arrives for so long. A streaming client may only be off the CPU for less; clients retry after
 * 100 ms by default. The connection is checked at least twice, with a read of the sockets in between.
 */
const pauseMs = 40
const checkMs = 5
/** The longest that a response waits for a pause. */
const holdMsMax = 100
/** The longest that a fence outlasts the response, for a client that neither pauses nor sends a retry that can be recognised. */
const reportedMsMax = 2000
/** How long the retry of an idempotent producer is waited for. */
const sequenceMsMax = 30_000
/** Of each kind, for one connection. Beyond it a refusal leaves no fence. */
const fencesMax = 50_000

/** A producer that sends the batch behind a gap so often in a row has given up the missing one. */
const gapRefusalsMax = 3
const gapForGood: Refused = {
  error: 'UNKNOWN_PRODUCER_ID',
  message: 'An earlier batch of this producer never arrived; continue with a new epoch.',
}

/** Covers the batches whose numbers are above `first` and up to `last`. */
interface Fence {
  refusal: Refused
  first: number
  /** Infinite while the fence stands. */
  last: number
}

interface PlainFence extends Fence {
  /** The number of the newest batch that was refused. */
  newest: number
  /** Of the first refused record: a retry begins with that record again. Null when later batches have the same. */
  timestamp: number | null
  /** When the client was sent the error without having paused. */
  reportedMs: number | null
}

interface SequenceFence extends Fence {
  /** The highest that was refused: a batch that is not above it is a retry. */
  sequence: number
  untilMs: number
}

/** What the server knows of the requests that wait on a connection. */
export interface QueuedInput {
  /**
   * `idle`: all that has arrived has been begun. `blocked`: nothing more is begun until responses have gone out. Left out where requests
   * do not queue before the broker.
   */
  readonly input?: 'idle' | 'busy' | 'blocked' | undefined
}

/** The place of a batch among those of its connection. */
export class BatchPlace implements BatchOrder {
  readonly order: ProduceOrder
  readonly request: number
  readonly number: number
  /** Its name or its id, as the client gave it. */
  readonly topic: string
  readonly index: number
  /** Null until the batch has arrived at a partition or at a refusal. */
  header: BatchHeader | null = null

  constructor(order: ProduceOrder, request: number, number: number, topic: string, index: number) {
    this.order = order
    this.request = request
    this.number = number
    this.topic = topic
    this.index = index
  }

  /** What the batch is refused with because an earlier one was; null if it may be appended. */
  get refusal(): Refused | null {
    return this.order.refusalOf(this)
  }

  /** To be called at the moment of a refusal, before a later batch can be appended. */
  refused(refusal: Refused): void {
    this.order.noteRefusal(this, refusal)
  }
}

/** The produce requests of one connection. Requests and batches are numbered by one counter, in the order of their arrival. */
export class ProduceOrder {
  readonly id: number
  readonly #connection: QueuedInput
  readonly #clock: Clock
  readonly #pace = new ProducerPace()
  #count = 0
  /** The oldest first. */
  readonly #unanswered = new Set<number>()
  readonly #plain = new Map<string, PlainFence>()
  readonly #sequenced = new NewestMap<string, SequenceFence>(fencesMax)
  /** The latest batch of a producer and partition, if it was refused for a gap. */
  readonly #gaps = new NewestMap<string, { readonly sequence: number; readonly count: number }>(fencesMax)
  #refusals = 0
  #isWatching = false

  constructor(id: number, connection: QueuedInput, clock: Clock) {
    this.id = id
    this.#connection = connection
    this.#clock = clock
  }

  get mayWait(): boolean {
    return this.#pace.mayWait
  }

  /** Responses have gone out for all requests before it. */
  get #oldest(): number {
    return this.#unanswered.values().next().value ?? Number.POSITIVE_INFINITY
  }

  /** Returns the number of a new request. `end` must be called with it. */
  begin(): number {
    this.#pace.noteRequest(this.#clock.monotonicMs(), this.#unanswered.size > 0)
    this.#unanswered.add(++this.#count)
    return this.#count
  }

  place(request: number, topic: string, index: number): BatchPlace {
    return new BatchPlace(this, request, ++this.#count, topic, index)
  }

  /** Returns the refusal that a new batch shares with an earlier one. `partition`: null where this node does not lead it. */
  arrive(place: BatchPlace, header: BatchHeader, partition: PartitionStore | null): Refused | null {
    place.header = header
    if (isSequenced(header)) return this.#sequenced.size === 0 ? null : this.#arriveSequenced(place, header, partition)
    const fence = this.#plain.size === 0 ? undefined : this.#plain.get(keyOf(place))
    if (fence === undefined || !stands(fence)) return null
    // A retry that left before the client had all errors may have newer records in it or behind it.
    if (header.baseTimestamp !== fence.timestamp || fence.newest > this.#oldest) return fence.refusal
    fence.last = place.number - 1
    return null
  }

  #arriveSequenced(place: BatchPlace, header: BatchHeader, partition: PartitionStore | null): Refused | null {
    const nowMs = this.#clock.monotonicMs()
    for (let one = this.#sequenced.oldest; one !== undefined && one[1].untilMs <= nowMs; one = this.#sequenced.oldest) {
      this.#sequenced.delete(one[0])
    }
    const fence = this.#sequenced.get(keyOf(place))
    if (fence === undefined || !stands(fence)) return null
    if (!isLaterSequence(header.baseSequence, fence.sequence)) {
      fence.last = place.number - 1
      return null
    }
    // Another leader may have taken the retry. A partition that knows the producer finds a gap itself, and `outcomeOf` renames the error.
    const isKnown = partition?.producers().some(({ producerId }) => producerId === header.producerId) ?? false
    return isKnown ? null : fence.refusal
  }

  refusalOf(place: BatchPlace): Refused | null {
    if (this.#plain.size === 0) return null
    const fence = this.#plain.get(keyOf(place))
    return fence !== undefined && covers(fence, place) ? fence.refusal : null
  }

  noteRefusal(place: BatchPlace, refusal: Refused): void {
    const { header } = place
    if (header === null || !retriable.has(refusal.error) || !this.#unanswered.has(place.request)) return
    if (isSequenced(header)) this.#fenceSequence(place, header, refusal)
    else this.#fencePlain(place, header, refusal)
  }

  #fenceSequence(place: BatchPlace, { baseSequence }: BatchHeader, refusal: Refused): void {
    const key = keyOf(place)
    const before = this.#sequenced.get(key)
    if (before !== undefined && place.number <= before.last) {
      before.first = Math.min(before.first, place.number)
      if (isLaterSequence(baseSequence, before.sequence)) before.sequence = baseSequence
      return
    }
    // Batches behind an earlier refusal may still be under way.
    const first = before?.first ?? place.number
    const untilMs = this.#clock.monotonicMs() + sequenceMsMax
    this.#sequenced.set(key, { refusal, first, last: Number.POSITIVE_INFINITY, sequence: baseSequence, untilMs })
  }

  #fencePlain(place: BatchPlace, { baseTimestamp }: BatchHeader, refusal: Refused): void {
    const { number } = place
    const key = keyOf(place)
    const fence = this.#plain.get(key)
    this.#refusals++
    if (fence === undefined || number > fence.last) {
      if (fence === undefined && this.#plain.size >= fencesMax) return
      const last = Number.POSITIVE_INFINITY
      this.#plain.set(key, { refusal, first: number, last, newest: number, timestamp: baseTimestamp, reportedMs: null })
    } else if (number < fence.first) {
      fence.first = number
      fence.timestamp = baseTimestamp === fence.timestamp ? null : baseTimestamp
    } else if (number > fence.first) {
      fence.newest = Math.max(fence.newest, number)
      if (baseTimestamp === fence.timestamp) fence.timestamp = null
    }
  }

  /**
   * What the client is told. A gap behind a refused batch is reported as that batch's error: after OUT_OF_ORDER_SEQUENCE_NUMBER
   * librdkafka raises its epoch, and then stores a second time what was written but not acknowledged.
   */
  outcomeOf(place: BatchPlace, outcome: AppendOutcome): AppendOutcome {
    const fence = this.#sequenced.size === 0 ? undefined : this.#sequenced.get(keyOf(place))
    const isCovered = fence !== undefined && covers(fence, place)
    if (outcome.error === 'NONE') {
      if (isCovered && stands(fence) && isLaterSequence((place.header as BatchHeader).baseSequence, fence.sequence))
        fence.last = place.number
      if (this.#gaps.size > 0) this.#gaps.delete(keyOf(place))
      return outcome
    }
    const refusal = isCovered && outcome.error === 'OUT_OF_ORDER_SEQUENCE_NUMBER' ? fence.refusal : outcome
    this.noteRefusal(place, refusal)
    return this.#isGapForGood(place, refusal) ? gapForGood : refusal
  }

  /**
   * Java's producer overlooks the gap that a batch leaves when it expires during its first request. It then repeats the next batch until
   * that expires too, for up to two minutes. After UNKNOWN_PRODUCER_ID it numbers its batches anew, which is safe: none is in the log.
   */
  #isGapForGood(place: BatchPlace, refusal: Refused): boolean {
    const { header } = place
    if (header === null || (header.attributes & transactionalBit) !== 0) return false
    const key = keyOf(place)
    const before = this.#gaps.get(key)
    this.#gaps.delete(key)
    if (!isBehindGap(refusal)) return false
    const count = before?.sequence === header.baseSequence ? before.count + 1 : 1
    this.#gaps.set(key, { sequence: header.baseSequence, count })
    return count >= gapRefusalsMax
  }

  /** A request has its outcomes. Returns a promise if its response must wait. Only the oldest waits: responses go out in order. */
  end(request: number): Promise<void> | null {
    if (this.#plain.size > 0 && this.#connection.input !== undefined && this.#releasesRefusal(request)) {
      return this.#hold(request)
    }
    this.#release(request, this.#connection.input === undefined)
    return null
  }

  /** Whether an error of a standing fence goes out with this response, or with those that wait behind it. */
  #releasesRefusal(request: number): boolean {
    const [oldest, next = Number.POSITIVE_INFINITY] = this.#unanswered
    if (oldest !== request) return false
    for (const fence of this.#plain.values())
      if (stands(fence) && fence.first < next && fence.newest > request) return true
    return false
  }

  async #hold(request: number): Promise<void> {
    const untilMs = this.#clock.monotonicMs() + holdMsMax
    let hasPaused = false
    while (!hasPaused && this.#connection.input !== 'blocked' && this.#clock.monotonicMs() < untilMs) {
      hasPaused = await this.#pauses()
    }
    this.#release(request, hasPaused)
  }

  /** Whether for a short time nothing is refused and nothing is left to read. */
  async #pauses(): Promise<boolean> {
    const refusals = this.#refusals
    const untilMs = this.#clock.monotonicMs() + pauseMs
    for (let checks = 0; checks < 2 || this.#clock.monotonicMs() < untilMs; checks++) {
      await sleep(this.#clock, checkMs)
      if (this.#refusals !== refusals || this.#connection.input !== 'idle') return false
    }
    return true
  }

  /** The response goes out, and with it those behind it that are ready. */
  #release(request: number, hasPaused: boolean): void {
    this.#unanswered.delete(request)
    this.#pace.noteResponse(this.#clock.monotonicMs())
    if (this.#plain.size === 0) return
    const oldest = this.#oldest
    for (const [key, fence] of this.#plain) {
      if (stands(fence) && fence.first < oldest) {
        if (hasPaused) fence.last = this.#count
        else fence.reportedMs ??= this.#clock.monotonicMs()
      }
      if (fence.last < oldest) this.#plain.delete(key)
    }
    if (!this.#isWatching) void this.#watch()
  }

  /** Lifts the fences whose errors went out before the client had paused. */
  async #watch(): Promise<void> {
    this.#isWatching = true
    const reported = () => [...this.#plain.values()].filter(fence => stands(fence) && fence.reportedMs !== null)
    for (let fences = reported(); fences.length > 0; fences = reported()) {
      const hasPaused = await this.#pauses()
      const overMs = this.#clock.monotonicMs() - reportedMsMax
      for (const fence of fences) {
        if (stands(fence) && (hasPaused || (fence.reportedMs as number) <= overMs)) fence.last = this.#count
      }
    }
    this.#isWatching = false
  }
}

/** The order of each connection that has produced to a broker. */
export class ProduceOrders {
  readonly #clock: Clock
  readonly #orders = new WeakMap<QueuedInput, ProduceOrder>()
  #lastId = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  of(connection: QueuedInput): ProduceOrder {
    let order = this.#orders.get(connection)
    if (order === undefined) {
      order = new ProduceOrder(++this.#lastId, connection, this.#clock)
      this.#orders.set(connection, order)
    }
    return order
  }
}

const isSequenced = ({ producerId, baseSequence }: BatchHeader) => producerId >= 0 && baseSequence >= 0
const stands = ({ last }: Fence) => last === Number.POSITIVE_INFINITY
const covers = ({ first, last }: Fence, { number }: BatchPlace) => first < number && number <= last

function keyOf({ topic, index, header }: BatchPlace): string {
  const producer = header !== null && isSequenced(header) ? `${header.producerId} ${header.producerEpoch}` : ''
  return `${index} ${producer}/${topic}`
}
