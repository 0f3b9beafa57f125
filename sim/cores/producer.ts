/**
 * A client that produces to one partition. A non-idempotent producer retries, so it may duplicate or reorder batches.
 * An idempotent producer numbers its batches, keeps up to five open at each node, and retries each with the same
 * sequence number until it is acknowledged.
 *
 * An idempotent producer gets stuck if its first open batch is rejected for its sequence number or has been retried too
 * often. It then does as Kafka's clients do: it abandons all open batches, whose outcome stays unknown, and restarts at
 * sequence 0 with a new epoch or a new id. Batches of the old epoch that are still in flight must not be appended after
 * batches of the new one.
 *
 * All timeouts and counts are drawn once per client, so that one run mixes clients with long and short timeouts.
 */
import type { Prng } from '../../src/base/prng.ts'
import type { ProduceRequest, SimProduceResponse } from './client-gateway.ts'
import { KnownWriter } from './known-writer.ts'
import { Alarm, type Workload } from './workload.ts'

export interface ProducerStyle {
  readonly acks: 0 | 1 | 'all'
  readonly isIdempotent: boolean
  readonly openMax: number
  readonly recordsMax: number
  /** Mean time between new batches. */
  readonly pauseMs: number
  readonly timeoutMs: number
  readonly backoffMs: number
  /** Attempts after which a batch is given up. */
  readonly attemptsMax: number
  /**
   * Whether it retries only the first open batch at a time, as the Java client does. Otherwise it retries all of them
   * in order, as librdkafka does.
   */
  readonly repeatsOneByOne: boolean
  /** The probability that it ignores an acknowledgement, and so retries a batch that is already in the log. */
  readonly deafness: number
}

/** `pauseMs` is the mean over all producers; each one's own is drawn around it. */
export function drawStyle(prng: Prng, pauseMs: number): ProducerStyle {
  const isIdempotent = prng.chance(0.6)
  return {
    acks: isIdempotent ? 'all' : prng.pick([0, 1, 'all', 'all'] as const),
    isIdempotent,
    openMax: isIdempotent ? prng.pick([1, 2, 5, 5]) : prng.pick([1, 1, 3]),
    recordsMax: prng.pick([1, 3, 8, 20]),
    pauseMs: pauseMs * prng.pick([0.3, 1, 1, 2]),
    timeoutMs: prng.pick([300, 1000, 2000]),
    backoffMs: prng.pick([10, 50, 150]),
    attemptsMax: prng.pick([4, 15, 1000]),
    repeatsOneByOne: prng.chance(0.5),
    deafness: prng.pick([0, 0.01, 0.05]),
  }
}

/**
 * The style of one producer on every partition: acks=all and many retries, so that a writable partition is observed to
 * be writable.
 */
export function steadyStyle(prng: Prng, pauseMs: number): ProducerStyle {
  return {
    ...drawStyle(prng, pauseMs),
    acks: 'all',
    isIdempotent: prng.chance(0.7),
    pauseMs,
    timeoutMs: 1000,
    attemptsMax: 1000,
  }
}

interface OpenBatch {
  readonly batch: ProduceRequest
  attempts: number
  /** The node of the latest attempt. */
  node: number
  /** The request number of the attempt in flight, or -1 while the batch waits for its next attempt. */
  request: number
  /** When to give up the attempt, or to begin the next one. */
  dueMs: number
  /** The batch is acknowledged or abandoned, so the producer ignores later responses. */
  isClosed: boolean
}

export class Producer {
  readonly #workload: Workload
  readonly #prng: Prng
  readonly #style: ProducerStyle
  readonly #partition: number
  readonly #writer: KnownWriter
  readonly #alarm: Alarm
  /** In sequence number order. */
  #open: OpenBatch[] = []
  #nextBatchAtMs: number
  #producerId = -1
  #producerEpoch = -1
  #sequence = 0
  /**
   * Whether this producer id has an acknowledged batch. If so, the partition knows the producer, and batches may be
   * pipelined.
   */
  #isIntroduced = true
  /** How often the first open batch was rejected for its sequence number. */
  #strikes = 0

  constructor(workload: Workload, prng: Prng, partition: number, style: ProducerStyle) {
    this.#workload = workload
    this.#prng = prng
    this.#style = style
    this.#partition = partition
    const goOn = () => this.#goOn()
    this.#writer = new KnownWriter(workload, prng, partition, goOn)
    this.#alarm = new Alarm(workload.gateway, goOn)
    this.#nextBatchAtMs = workload.gateway.nowMs + style.pauseMs * prng.float()
    if (style.isIdempotent) this.#introduce()
    this.#alarm.set(this.#nextBatchAtMs)
  }

  /** Does all work that is due, regardless of what woke the producer, and schedules the next wake-up. */
  #goOn(): void {
    const { nowMs } = this.#workload.gateway
    this.#timeOut(nowMs)
    if (this.#workload.isStopping) {
      this.#finish()
      return
    }
    if (this.#writer.node === null) this.#alarm.set(this.#writer.ask())
    else {
      this.#repeat(nowMs, this.#writer.node)
      this.#begin(nowMs, this.#writer.node)
    }
    // An overdue batch needs no alarm: it is waiting for an earlier batch.
    for (const entry of this.#open) if (entry.dueMs > nowMs) this.#alarm.set(entry.dueMs)
  }

  /** Waits for the requests in flight and sends no new ones. */
  #finish(): void {
    this.#writer.stop()
    for (const entry of this.#open) entry.isClosed ||= entry.request < 0
    this.#open = this.#open.filter(entry => !entry.isClosed)
    for (const entry of this.#open) this.#alarm.set(entry.dueMs)
  }

  #timeOut(nowMs: number): void {
    for (const entry of this.#open) {
      if (entry.request < 0 || entry.dueMs > nowMs || entry.isClosed) continue
      this.#workload.count('timeouts')
      this.#attemptEnded(entry)
      if (this.#prng.chance(0.7)) this.#writer.forget()
    }
  }

  /** Retries the batches that await a retry, oldest first. No batch overtakes one whose backoff has not expired. */
  #repeat(nowMs: number, writer: number): void {
    for (const entry of this.#open) {
      if (entry.request < 0) {
        if (entry.dueMs > nowMs) return
        this.#send(entry, writer)
      }
      if (this.#style.isIdempotent && this.#style.repeatsOneByOne && entry.attempts > 1) return
    }
  }

  #begin(nowMs: number, writer: number): void {
    const { openMax, pauseMs, isIdempotent } = this.#style
    // As in the Java client, the limit is for each connection: batches at a former writer do not count.
    const hasCapacity = () =>
      this.#isIntroduced ? this.#open.filter(({ node }) => node === writer).length < openMax : this.#open.length === 0
    while (nowMs >= this.#nextBatchAtMs && hasCapacity()) {
      if (this.#open.some(entry => entry.request < 0)) return
      const entry = this.#make()
      this.#open.push(entry)
      this.#send(entry, writer)
      const pace = this.#prng.chance(0.2) ? 0 : this.#prng.chance(0.02) ? 10 : 2.2
      this.#nextBatchAtMs = nowMs + pauseMs * pace * this.#prng.float()
      if (isIdempotent && this.#prng.chance(0.003)) this.#startOver()
    }
    if (this.#nextBatchAtMs > nowMs) this.#alarm.set(this.#nextBatchAtMs)
  }

  #make(): OpenBatch {
    const { isIdempotent, recordsMax } = this.#style
    const count = this.#prng.between(1, recordsMax + 1)
    const batch: ProduceRequest = {
      partition: this.#partition,
      acks: this.#style.acks,
      producerId: this.#producerId,
      producerEpoch: this.#producerEpoch,
      baseSequence: isIdempotent ? this.#sequence : -1,
      serials: this.#workload.takeSerials(count),
    }
    if (isIdempotent) this.#sequence = (this.#sequence + count) % sequenceCount
    this.#workload.count('batches')
    return { batch, attempts: 0, node: -1, request: -1, dueMs: 0, isClosed: false }
  }

  #send(entry: OpenBatch, node: number): void {
    const { gateway, history } = this.#workload
    const { batch } = entry
    const request = history.nextRequest()
    entry.attempts += 1
    entry.node = node
    this.#workload.count('attempts')
    history.note({ type: 'send', atMs: gateway.nowMs, request, node, batch })
    if (batch.acks === 0) {
      this.#close(entry)
      gateway.produce(node, batch, () => {})
      return
    }
    entry.request = request
    entry.dueMs = gateway.nowMs + this.#style.timeoutMs
    this.#workload.waiting += 1
    gateway.produce(node, batch, answer => {
      this.#note(request, answer)
      if (!entry.isClosed) this.#answered(entry, request, answer)
    })
  }

  #note(request: number, answer: SimProduceResponse): void {
    const { gateway, history } = this.#workload
    if (answer.ok) {
      const { base, leaderEpoch } = answer
      history.note({ type: 'acknowledged', atMs: gateway.nowMs, request, base, leaderEpoch })
    } else {
      const { error, isDefinite } = answer
      history.note({ type: 'refused', atMs: gateway.nowMs, request, error, isDefinite })
      this.#workload.count(isDefinite ? 'definite refusals' : 'indefinite refusals')
    }
  }

  #answered(entry: OpenBatch, request: number, answer: SimProduceResponse): void {
    if (answer.ok && !this.#prng.chance(this.#style.deafness)) this.#acknowledged(entry)
    else if (entry.request === request) {
      this.#attemptEnded(entry)
      if (!answer.ok) this.#heed(entry, answer.error)
    } else return
    this.#goOn()
  }

  #acknowledged(entry: OpenBatch): void {
    const workload = this.#workload
    this.#close(entry)
    workload.count('acknowledged batches')
    workload.acknowledgedRecords += entry.batch.serials.length
    if (entry.batch.acks === 'all') workload.seenOf(this.#partition).lastAcknowledgedAtMs = workload.gateway.nowMs
    this.#isIntroduced = true
    this.#strikes = 0
  }

  /**
   * Handles an attempt that seems to have failed: schedules a retry, or gives the batch up after `attemptsMax`
   * attempts.
   */
  #attemptEnded(entry: OpenBatch): void {
    this.#workload.waiting -= 1
    entry.request = -1
    const backoffMs = Math.min(this.#style.backoffMs * entry.attempts, backoffMsMax)
    entry.dueMs = this.#workload.gateway.nowMs + backoffMs * (0.5 + this.#prng.float())
    if (entry.attempts < this.#style.attemptsMax || entry.isClosed) return
    if (this.#style.isIdempotent) this.#startOver()
    else {
      this.#workload.count('batches given up')
      this.#close(entry)
    }
  }

  #heed(entry: OpenBatch, error: string): void {
    switch (error) {
      case 'OUT_OF_ORDER_SEQUENCE_NUMBER':
        // The error may be legitimate for a batch behind another open one. The first open batch may have reached a
        // stale writer, so the producer looks up the writer and retries, a limited number of times.
        if (entry !== this.#open[0]) break
        this.#writer.forget()
        this.#strikes += 1
        if (this.#strikes > strikesMax) this.#startOver()
        break
      case 'INVALID_PRODUCER_EPOCH':
        if (this.#style.isIdempotent && !entry.isClosed) this.#startOver()
        break
      case 'NOT_ENOUGH_REPLICAS':
      case 'NOT_ENOUGH_REPLICAS_AFTER_APPEND':
      case 'THROTTLED':
        break
      default:
        this.#writer.forget()
        if (error === 'NOT_LEADER_OR_FOLLOWER' && entry.attempts >= backoffsMax)
          entry.dueMs = this.#workload.gateway.nowMs
    }
  }

  #close(entry: OpenBatch): void {
    if (entry.request >= 0) this.#workload.waiting -= 1
    entry.isClosed = true
    this.#open = this.#open.filter(other => other !== entry)
  }

  #startOver(): void {
    for (const entry of this.#open) {
      this.#close(entry)
      this.#workload.count('batches given up')
    }
    this.#strikes = 0
    if (this.#prng.chance(0.3)) this.#introduce()
    else {
      this.#producerEpoch += 1
      this.#sequence = 0
      this.#workload.count('new producer epochs')
    }
  }

  #introduce(): void {
    this.#producerId = this.#workload.takeProducerId()
    this.#producerEpoch = 0
    // A partition accepts any first sequence number from an unknown producer, so some producers start just before the
    // wraparound. For the same reason, no second batch may be sent until the first is acknowledged.
    this.#sequence = this.#prng.chance(0.1) ? sequenceCount - this.#prng.between(1, 30) : 0
    this.#isIntroduced = false
  }
}

const backoffMsMax = 600
/** Writers can rotate faster than the backoff, which outdates every lookup. After so many, a retry follows its lookup. */
const backoffsMax = 30
const strikesMax = 3
/** Sequences run from 0 to 2^31-1 and start over. */
const sequenceCount = 0x8000_0000
