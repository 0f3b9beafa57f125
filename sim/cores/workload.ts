/**
 * State that the clients of one run share: id counters, the number of pending requests, and what they have seen of each
 * partition. All of it is the clients' own knowledge; none comes from inside the cluster.
 */
import type { Prng } from '../../src/base/prng.ts'
import type { ClientGateway, SimReadResponse } from './client-gateway.ts'
import type { History } from './history.ts'

/** Counters of client activity, for the run's report. */
export type Tally =
  | 'batches'
  | 'attempts'
  | 'acknowledged batches'
  | 'definite refusals'
  | 'indefinite refusals'
  | 'timeouts'
  | 'batches given up'
  | 'new producer epochs'
  | 'new producer ids'
  | 'reads'
  | 'failed reads'
  | 'records read'
  | 'trims'

/** What clients have seen of a partition. */
export interface Seen {
  highWatermark: number
  /** Records below this offset may be gone: a client requested a trim to it, or a read reported it as the log start. */
  logStart: number
  /** When a batch was last acknowledged with acks=all. */
  lastAcknowledgedAtMs: number
}

export class Workload {
  readonly gateway: ClientGateway
  readonly history: History
  readonly prng: Prng
  readonly seen: readonly Seen[]
  /** If true, clients send no new requests and wait for the pending ones. */
  isStopping = false
  /** The number of pending requests. */
  waiting = 0
  acknowledgedRecords = 0
  readonly tallies: Record<Tally, number> = {
    batches: 0,
    attempts: 0,
    'acknowledged batches': 0,
    'definite refusals': 0,
    'indefinite refusals': 0,
    timeouts: 0,
    'batches given up': 0,
    'new producer epochs': 0,
    'new producer ids': 0,
    reads: 0,
    'failed reads': 0,
    'records read': 0,
    trims: 0,
  }
  #serials = 0
  #producerIds = 1000

  constructor(gateway: ClientGateway, history: History) {
    this.gateway = gateway
    this.history = history
    this.prng = gateway.prng.fork()
    const untouched = () => ({ highWatermark: 0, logStart: 0, lastAcknowledgedAtMs: gateway.nowMs })
    this.seen = Array.from({ length: gateway.partitions }, untouched)
  }

  seenOf(partition: number): Seen {
    return this.seen[partition] as Seen
  }

  /** Allocates `count` consecutive, unique record serial numbers. */
  takeSerials(count: number): number[] {
    const serials = new Array<number>(count)
    for (let i = 0; i < count; i++) serials[i] = this.#serials++
    return serials
  }

  takeProducerId(): number {
    this.tallies['new producer ids'] += 1
    return this.#producerIds++
  }

  count(tally: Tally): void {
    this.tallies[tally] += 1
  }

  /**
   * Sends a read, and records the request and the response in the history. The caller counts the read in `waiting`
   * until it completes or is abandoned.
   */
  read(
    node: number,
    partition: number,
    from: number,
    recordsMax: number,
    isFinal: boolean,
    onAnswer: (answer: SimReadResponse) => void,
  ): void {
    const { gateway, history } = this
    const request = history.nextRequest()
    history.note({ type: 'asked', atMs: gateway.nowMs, request, node, partition, from, recordsMax, isFinal })
    this.count('reads')
    gateway.read(node, partition, from, recordsMax, answer => {
      history.note({ type: 'read', atMs: gateway.nowMs, request, answer })
      if (answer.ok) this.#see(partition, answer)
      else this.count('failed reads')
      onAnswer(answer)
    })
  }

  #see(partition: number, answer: Extract<SimReadResponse, { ok: true }>): void {
    const seen = this.seenOf(partition)
    if (answer.highWatermark > seen.highWatermark) seen.highWatermark = answer.highWatermark
    if (answer.logStart > seen.logStart) seen.logStart = answer.logStart
    this.tallies['records read'] += answer.records.length
  }
}

/**
 * A single alarm for all of a client's deadlines. It rings at the earliest time that it was set to. Timers of
 * `ClientGateway` cannot be cancelled, so an obsolete timer is reused for later deadlines instead of starting one timer
 * for each.
 */
export class Alarm {
  readonly #gateway: ClientGateway
  readonly #ring: () => void
  readonly #onTimer = () => this.#timer()
  #dueMs = Number.POSITIVE_INFINITY
  /** The due times of the pending timers, earliest last. */
  readonly #timers: number[] = []

  constructor(gateway: ClientGateway, ring: () => void) {
    this.#gateway = gateway
    this.#ring = ring
  }

  /** Does nothing if the alarm is already set to ring earlier. The client sets it again when it rings. */
  set(dueMs: number): void {
    if (dueMs >= this.#dueMs) return
    this.#dueMs = dueMs
    this.#cover()
  }

  #cover(): void {
    const earliest = this.#timers.at(-1)
    if (this.#dueMs === Number.POSITIVE_INFINITY || (earliest !== undefined && earliest <= this.#dueMs)) return
    this.#timers.push(this.#dueMs)
    this.#gateway.after(Math.max(this.#dueMs - this.#gateway.nowMs, 0), this.#onTimer)
  }

  #timer(): void {
    this.#timers.pop()
    if (this.#gateway.nowMs + roundingMs < this.#dueMs) this.#cover()
    else {
      this.#dueMs = Number.POSITIVE_INFINITY
      this.#ring()
    }
  }
}

/** Upper bound of the floating-point error in sums of fractional milliseconds. */
export const roundingMs = 0.001
