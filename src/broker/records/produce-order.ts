/**
 * Keeps a producer's batches in order across retriable errors. A client pipelines many batches. If one is refused and
 * the next is written, the retry of the first lands after it. So after a retriable error, that partition's other
 * batches in flight on the connection get the same error. This fence stays in place until the client has seen the
 * error.
 *
 * An idempotent producer's sequence numbers show when it retries. Without them the broker cannot distinguish a retry
 * from a batch that was still in the socket. It therefore holds the response back until the client has paused, so that
 * any later batch was sent after the error.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import { isBehindGap, isUsedSequence } from '../../engine/api/sequence-gap.ts'
import type { AppendOutcome, BatchOrder, PartitionApi, Refused } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { isLaterSequence } from '../../log/producers/producers.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { coordinatorMoved } from '../../wire/kafka-errors.ts'
import { type BatchHeader, transactionalBit } from '../../wire/record-batch.ts'
import { GroupCommitEligibility } from './group-commit-eligibility.ts'

/** Errors after which a client resends the same batch, and which are unrelated to its content. */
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
 * A client counts as paused when nothing new arrives for this long. A streaming client can be descheduled for shorter
 * periods, and clients retry after 100 ms by default. The connection is checked at least twice, with a socket read in
 * between.
 */
const pauseMs = 40
const checkMs = 5
/**
 * After this many checks (100 ms), a held response waits for no further pause. The limit is not in elapsed time, because
 * a stall of the broker would use it up although the client has long paused.
 */
const holdChecksMax = 20
/**
 * Maximum time that later batches stay fenced after the error was sent, if the client neither pauses nor sends a
 * recognizable retry. Time in which the broker starts no request does not count, because older batches still wait then.
 */
const reportedMsMax = 2000
/**
 * How long an idempotent producer's later batches stay fenced while the broker waits for the retry of the refused one.
 */
const sequenceMsMax = 30_000
/** Maximum number of fences of each kind per connection. Beyond it, order is no longer protected for every refusal. */
const fencesMax = 50_000

/** If a producer sends the batch after a sequence gap this many times in a row, it has abandoned the missing batch. */
const gapRefusalsMax = 3
const permanentGap: Refused = {
  error: 'UNKNOWN_PRODUCER_ID',
  message: 'An earlier batch of this producer never arrived; continue with a new epoch.',
}

const earlierBatchPending: Refused = {
  error: 'NOT_ENOUGH_REPLICAS',
  message: 'An earlier batch of this producer has not arrived yet; retry.',
}

/** Fails the batches that follow a refused one: those with arrival numbers greater than `first` and at most `last`. */
interface Fence {
  refusal: Refused
  first: number
  /** Infinity while the fence is in place. */
  last: number
}

interface PlainFence extends Fence {
  /** The number of the newest batch that was refused. */
  newest: number
  /**
   * Timestamp of the first refused record, by which the broker recognizes the client's retry. Null if a later batch has
   * the same timestamp.
   */
  timestamp: number | null
  /** When the error was sent to a client that had not paused, plus the time since in which its input was blocked. */
  reportedMs: number | null
}

interface SequenceFence extends Fence {
  /** The highest base sequence that was refused. A batch at or below it is a retry. */
  sequence: number
  untilMs: number
}

/** The state of a connection's queue of unread requests. */
export interface QueuedInput {
  /**
   * `idle`: every received request has been started. `blocked`: no more requests are started until responses have been
   * sent. Undefined if requests do not queue before reaching the broker.
   */
  readonly input?: 'idle' | 'busy' | 'blocked' | undefined
}

/** A batch's position among the batches that arrived on its connection. */
export class ProduceOrderSlot implements BatchOrder {
  readonly order: ProduceOrderGuard
  readonly request: number
  readonly number: number
  /** The topic's name or id, as the client gave it. */
  readonly topic: string
  readonly index: number
  /** Null until the batch is passed to `arrive`. */
  header: BatchHeader | null = null
  /** True for a transactional batch whose producer may have earlier batches at another node, which forwards them. */
  mayOvertake = false

  constructor(order: ProduceOrderGuard, request: number, number: number, topic: string, index: number) {
    this.order = order
    this.request = request
    this.number = number
    this.topic = topic
    this.index = index
  }

  /** The error that this batch inherits from an earlier refused batch, or null if it may be appended. */
  get refusal(): Refused | null {
    return this.order.refusalOf(this)
  }

  /** Records that this batch was refused. Call it immediately, before a later batch can be appended. */
  refused(refusal: Refused): void {
    this.order.noteRefusal(this, refusal)
  }
}

/**
 * Tracks the order of one connection's produce requests. One counter numbers both requests and batches, in order of
 * arrival.
 */
export class ProduceOrderGuard {
  readonly id: number
  readonly #connection: QueuedInput
  readonly #clock: Clock
  readonly #pace = new GroupCommitEligibility()
  #count = 0
  /** Numbers of the requests without a response, oldest first. */
  readonly #inFlight = new Set<number>()
  readonly #plain = new Map<string, PlainFence>()
  readonly #sequenced = new BoundedMap<string, SequenceFence>(fencesMax)
  /**
   * By producer and partition, the latest batch's sequence and how often in a row it was refused for a sequence gap.
   */
  readonly #gaps = new BoundedMap<string, { readonly sequence: number; readonly count: number }>(fencesMax)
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

  /** The number of the oldest request without a response. */
  get #oldest(): number {
    return this.#inFlight.values().next().value ?? Number.POSITIVE_INFINITY
  }

  /** Returns the number of a new request. `end` must be called with it. */
  begin(): number {
    this.#pace.noteRequest(this.#clock.monotonicMs(), this.#inFlight.size > 0)
    this.#inFlight.add(++this.#count)
    return this.#count
  }

  orderSlot(request: number, topic: string, index: number): ProduceOrderSlot {
    return new ProduceOrderSlot(this, request, ++this.#count, topic, index)
  }

  /**
   * Registers a new batch. Returns the error that it inherits from an earlier refused batch, or null. `partition` is
   * null if this node does not lead it.
   */
  arrive(slot: ProduceOrderSlot, header: BatchHeader, partition: PartitionApi | null): Refused | null {
    slot.header = header
    if (isSequenced(header)) return this.#sequenced.size === 0 ? null : this.#arriveSequenced(slot, header, partition)
    const fence = this.#plain.size === 0 ? undefined : this.#plain.get(keyOf(slot))
    if (fence === undefined || !isActive(fence)) return null
    // Accept the retry only after the client has received all errors. An earlier retry may contain newer records, or be
    // followed by them.
    if (header.baseTimestamp !== fence.timestamp || fence.newest > this.#oldest) return fence.refusal
    fence.last = slot.number - 1
    return null
  }

  #arriveSequenced(slot: ProduceOrderSlot, header: BatchHeader, partition: PartitionApi | null): Refused | null {
    const nowMs = this.#clock.monotonicMs()
    for (let one = this.#sequenced.oldest; one !== undefined && one[1].untilMs <= nowMs; one = this.#sequenced.oldest) {
      this.#sequenced.delete(one[0])
    }
    const fence = this.#sequenced.get(keyOf(slot))
    if (fence === undefined || !isActive(fence)) return null
    if (!isLaterSequence(header.baseSequence, fence.sequence)) {
      fence.last = slot.number - 1
      return null
    }
    // The retry may have gone to another leader. If the partition has state for this producer, its own sequence check
    // detects a gap, and `outcomeOf` translates that error.
    const isKnown = partition?.producers().some(({ producerId }) => producerId === header.producerId) ?? false
    return isKnown ? null : fence.refusal
  }

  refusalOf(slot: ProduceOrderSlot): Refused | null {
    if (this.#plain.size === 0) return null
    const fence = this.#plain.get(keyOf(slot))
    return fence !== undefined && covers(fence, slot) ? fence.refusal : null
  }

  noteRefusal(slot: ProduceOrderSlot, refusal: Refused): void {
    const { header } = slot
    if (header === null || !retriable.has(refusal.error) || !this.#inFlight.has(slot.request)) return
    if (isSequenced(header)) this.#fenceSequence(slot, header, refusal)
    else this.#fencePlain(slot, header, refusal)
  }

  #fenceSequence(slot: ProduceOrderSlot, { baseSequence }: BatchHeader, refusal: Refused): void {
    const key = keyOf(slot)
    const before = this.#sequenced.get(key)
    if (before !== undefined && slot.number <= before.last) {
      before.first = Math.min(before.first, slot.number)
      if (isLaterSequence(baseSequence, before.sequence)) before.sequence = baseSequence
      return
    }
    // Keep the start of the previous fence, because batches after an earlier refusal may still be in flight.
    const first = before?.first ?? slot.number
    const untilMs = this.#clock.monotonicMs() + sequenceMsMax
    this.#sequenced.set(key, { refusal, first, last: Number.POSITIVE_INFINITY, sequence: baseSequence, untilMs })
  }

  #fencePlain(slot: ProduceOrderSlot, { baseTimestamp }: BatchHeader, refusal: Refused): void {
    const { number } = slot
    const key = keyOf(slot)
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
   * Returns the outcome to report to the client. A sequence gap after a refused batch is reported with that batch's
   * error. On OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka would bump its epoch and then duplicate the batches that were
   * written but not acknowledged.
   */
  outcomeOf(slot: ProduceOrderSlot, outcome: AppendOutcome): AppendOutcome {
    const fence = this.#sequenced.size === 0 ? undefined : this.#sequenced.get(keyOf(slot))
    const isCovered = fence !== undefined && covers(fence, slot)
    if (outcome.error === 'NONE') {
      if (isCovered && isActive(fence) && isLaterSequence((slot.header as BatchHeader).baseSequence, fence.sequence))
        fence.last = slot.number
      if (this.#gaps.size > 0) this.#gaps.delete(keyOf(slot))
      return outcome
    }
    const isEarly = !isUsedSequence(outcome) && mayHaveOvertaken(slot, fence)
    const ofGap = isCovered ? fence.refusal : isEarly ? earlierBatchPending : outcome
    const refusal = outcome.error === 'OUT_OF_ORDER_SEQUENCE_NUMBER' ? ofGap : outcome
    this.noteRefusal(slot, refusal)
    return this.#isGapPermanent(slot, refusal) ? permanentGap : refusal
  }

  /**
   * Detects a sequence gap that the producer will never fill. The Java producer overlooks the gap left by a batch that
   * expires during its first request. It then retries the next batch until that expires too, for up to two minutes.
   * UNKNOWN_PRODUCER_ID makes it renumber its batches, which is safe because none of them is in the log.
   */
  #isGapPermanent(slot: ProduceOrderSlot, refusal: Refused): boolean {
    const { header } = slot
    if (header === null || (header.attributes & transactionalBit) !== 0) return false
    const key = keyOf(slot)
    const before = this.#gaps.get(key)
    this.#gaps.delete(key)
    if (!isBehindGap(refusal)) return false
    const count = before?.sequence === header.baseSequence ? before.count + 1 : 1
    this.#gaps.set(key, { sequence: header.baseSequence, count })
    return count >= gapRefusalsMax
  }

  /**
   * Call this when a request has all its outcomes. Returns a promise if its response must be held. Only the oldest
   * request is held, because responses are sent in order.
   */
  end(request: number): Promise<void> | null {
    if (this.#plain.size > 0 && this.#connection.input !== undefined && this.#releasesRefusal(request)) {
      return this.#hold(request)
    }
    this.#release(request, this.#connection.input === undefined)
    return null
  }

  /**
   * Whether responding to this request would send the client an error that still fences later batches. Finished
   * responses queued behind this one count too.
   */
  #releasesRefusal(request: number): boolean {
    const [oldest, next = Number.POSITIVE_INFINITY] = this.#inFlight
    if (oldest !== request) return false
    for (const fence of this.#plain.values())
      if (isActive(fence) && fence.first < next && fence.newest > request) return true
    return false
  }

  async #hold(request: number): Promise<void> {
    let checks = 0
    let hasPaused = false
    while (!hasPaused && this.#connection.input !== 'blocked' && checks < holdChecksMax) {
      hasPaused = await this.#pauses(() => checks++)
    }
    this.#release(request, hasPaused)
  }

  /** Waits `pauseMs`, and returns whether no batch was refused and no input was pending during that time. */
  async #pauses(onCheck?: () => void): Promise<boolean> {
    const refusals = this.#refusals
    const untilMs = this.#clock.monotonicMs() + pauseMs
    for (let checks = 0; checks < 2 || this.#clock.monotonicMs() < untilMs; checks++) {
      await sleep(this.#clock, checkMs)
      onCheck?.()
      if (this.#refusals !== refusals || (this.#connection.input ?? 'idle') !== 'idle') return false
    }
    return true
  }

  /** Records that the response is being sent, together with any finished responses queued behind it. */
  #release(request: number, hasPaused: boolean): void {
    this.#inFlight.delete(request)
    this.#pace.noteResponse(this.#clock.monotonicMs())
    if (this.#plain.size === 0) return
    const oldest = this.#oldest
    for (const [key, fence] of this.#plain) {
      if (isActive(fence) && fence.first < oldest) {
        if (hasPaused) fence.last = this.#count
        else fence.reportedMs ??= this.#clock.monotonicMs()
      }
      if (fence.last < oldest) this.#plain.delete(key)
    }
    if (!this.#isWatching) void this.#watch()
  }

  /**
   * Stops fencing a client that was sent its error while it was still sending, once it pauses or `reportedMsMax` has
   * passed.
   */
  async #watch(): Promise<void> {
    this.#isWatching = true
    const reported = () => [...this.#plain.values()].filter(fence => isActive(fence) && fence.reportedMs !== null)
    for (let fences = reported(); fences.length > 0; fences = reported()) {
      const beganMs = this.#clock.monotonicMs()
      const hasPaused = await this.#pauses()
      const nowMs = this.#clock.monotonicMs()
      const blockedMs = this.#connection.input === 'blocked' ? nowMs - beganMs : 0
      for (const fence of fences) {
        fence.reportedMs = (fence.reportedMs as number) + blockedMs
        if (isActive(fence) && (hasPaused || fence.reportedMs <= nowMs - reportedMsMax)) fence.last = this.#count
      }
    }
    this.#isWatching = false
  }
}

/** Holds the `ProduceOrderGuard` of each connection that has produced to this broker. */
export class ProduceOrderGuards {
  readonly #clock: Clock
  readonly #orders = new WeakMap<QueuedInput, ProduceOrderGuard>()
  readonly #hasWaiting: (connection: QueuedInput) => boolean
  #lastId = 0

  /**
   * `hasWaiting` says whether requests of a connection wait for their turn. Like those in the socket, they were sent
   * before the client saw any error that is still to come.
   */
  constructor(clock: Clock, hasWaiting: (connection: QueuedInput) => boolean = () => false) {
    this.#clock = clock
    this.#hasWaiting = hasWaiting
  }

  of(connection: QueuedInput): ProduceOrderGuard {
    let order = this.#orders.get(connection)
    if (order === undefined) {
      const hasWaiting = this.#hasWaiting
      const queued: QueuedInput = {
        get input() {
          return hasWaiting(connection) ? 'blocked' : connection.input
        },
      }
      order = new ProduceOrderGuard(++this.#lastId, queued, this.#clock)
      this.#orders.set(connection, order)
    }
    return order
  }
}

const isSequenced = ({ producerId, baseSequence }: BatchHeader) => producerId >= 0 && baseSequence >= 0
const isActive = ({ last }: Fence) => last === Number.POSITIVE_INFINITY
const covers = ({ first, last }: Fence, { number }: ProduceOrderSlot) => first < number && number <= last

/**
 * Whether a sequence gap may close before the client reads the error. The Java producer would then fail its transaction.
 * It retries a batch only after all earlier ones have ended, so a gap before a retry is real.
 */
function mayHaveOvertaken({ mayOvertake, header }: ProduceOrderSlot, fence: SequenceFence | undefined): boolean {
  return mayOvertake && (fence === undefined || isLaterSequence((header as BatchHeader).baseSequence, fence.sequence))
}

function keyOf({ topic, index, header }: ProduceOrderSlot): string {
  const producer = header !== null && isSequenced(header) ? `${header.producerId} ${header.producerEpoch}` : ''
  return `${index} ${producer}/${topic}`
}
