/**
 * Queues one client connection's batches for one partition, and sends them to its leader, which may be this node.
 *
 *     add ──► round at the leader ──refusal, or another leader──► wait for the round's outcomes ──► next round
 *
 * A round is a series of batches sent to one leader, which appends none of them after the first retriable refusal. Only
 * one round has batches in flight, so no batch overtakes another. A batch is resent in the next round only if it is
 * certainly not in the log. After any other retriable error the client retries, so the batches behind the failed one
 * get the same error.
 */
import { nextBackoffMs } from '../../base/backoff.ts'
import type { NodeId } from '../../base/ids.ts'
import type { AppendOutcome, PartitionApi, Refused } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { earlierBatchRefused, type OrderSlot, timedOutAppend } from '../records/append.ts'
import { type ProduceOrderSlot, retriable } from '../records/produce-order.ts'

export interface QueuedBatch {
  /** The batch's position in its connection's order. Null with acks=0. */
  readonly orderSlot: ProduceOrderSlot | null
  /** Deadline for the response to its request, in monotonic time. */
  readonly untilMs: number
  /** Tries to append the batch at the leader, locally or by forwarding. */
  attempt(orderSlot: ForwardedBatchSlot): AppendOutcome | Promise<AppendOutcome>
  /** Reverts the changes that a refused attempt made to the batch's bytes. */
  restore(): void
}

export interface QueueDeps {
  readonly clock: Clock
  /** Returns an id for a round (a series of batches to one leader), unique across the processes of all nodes. */
  readonly nextRoundId: () => number
  /** False if clients should try another node instead of waiting here. */
  readonly mayWait: () => boolean
}

/** How long refused batches keep waiting for a leader that accepts them. A failover takes a few seconds. */
const refusedMsMax = 10_000
/** Backoff between two rounds to the same leader. Usually that node is just about to learn that it leads. */
const backoffMsMin = 5
const backoffMsMax = 200
/**
 * A batch is not sent this close to its request's deadline, so that the client gets a definite refusal and not an
 * unknown outcome.
 */
const marginMs = 250

export class ForwardedAppendRequest {
  readonly id: number
  readonly leader: NodeId
  /** The number of the newest batch in this round (the series of batches sent to `leader`). Numbers start at 1. */
  last = 0
  /** The batches up to this number have their outcomes. */
  settled = 0
  underWay = 0
  /** The lowest batch number that was refused, or Infinity. After a refusal the round accepts no more batches. */
  refusedAt = Number.POSITIVE_INFINITY

  constructor(id: number, leader: NodeId) {
    this.id = id
    this.leader = leader
  }
}

/** A batch's position in its round, the series of batches sent to one leader. */
export class ForwardedBatchSlot implements OrderSlot {
  readonly round: ForwardedAppendRequest
  readonly number: number
  readonly order: OrderSlot['order']
  readonly #ofConnection: ProduceOrderSlot | null

  constructor(round: ForwardedAppendRequest, ofConnection: ProduceOrderSlot | null) {
    this.round = round
    this.number = ++round.last
    this.order = { id: ofConnection?.order.id ?? 0, mayWait: ofConnection?.order.mayWait ?? true, arrive: refusalOf }
    this.#ofConnection = ofConnection
  }

  get refusal(): Refused | null {
    return this.number > this.round.refusedAt ? earlierBatchRefused : (this.#ofConnection?.refusal ?? null)
  }

  refused({ error }: Refused): void {
    if (affectsOrder(error)) this.round.refusedAt = Math.min(this.round.refusedAt, this.number)
  }
}

const refusalOf = (orderSlot: OrderSlot) => orderSlot.refusal

/**
 * Whether the batches sent after one with this error must be refused too. That includes a sequence gap, which may be
 * caused by an earlier batch that will be resent.
 */
const affectsOrder = (error: Refused['error']) => retriable.has(error) || error === 'OUT_OF_ORDER_SEQUENCE_NUMBER'

interface Entry {
  /** Sequence number, in order of arrival. */
  readonly number: number
  readonly batch: QueuedBatch
  readonly resolve: (outcome: AppendOutcome) => void
  readonly reject: (error: unknown) => void
  /** The refusal of its latest attempt, or null. */
  refusal: Refused | null
}

export class ForwardingAppendQueue {
  readonly #partition: PartitionApi
  readonly #deps: QueueDeps
  #round: ForwardedAppendRequest | null = null
  /**
   * Batches that wait to be sent or resent. Each belongs to a request in flight, so the memory budget for requests
   * bounds this list.
   */
  #waiting: Entry[] = []
  #count = 0
  /** Start of the current streak of retriable refusals, or null. */
  #refusedSinceMs: number | null = null
  #backoffMs = backoffMsMin
  #stopWaiting: (() => void) | null = null

  constructor(partition: PartitionApi, deps: QueueDeps) {
    this.#partition = partition
    this.#deps = deps
  }

  add(batch: QueuedBatch): Promise<AppendOutcome> {
    return new Promise((resolve, reject) => {
      const entry = { number: ++this.#count, batch, resolve, reject, refusal: null }
      const round = this.#waiting.length === 0 ? this.#openRound() : null
      if (round === null) this.#wait(entry)
      else this.#send(entry, round)
    })
  }

  /**
   * Returns the current round if it is still usable, or starts a new one. Returns null while the previous round has
   * batches in flight.
   */
  #openRound(): ForwardedAppendRequest | null {
    const { leader } = this.#partition
    const round = this.#round
    if (round?.leader === leader && round.refusedAt === Number.POSITIVE_INFINITY) return round
    if (round !== null && round.underWay > 0) return null
    this.#round = new ForwardedAppendRequest(this.#deps.nextRoundId(), leader)
    return this.#round
  }

  #send(entry: Entry, round: ForwardedAppendRequest): void {
    if (round.underWay++ === 0) round.settled = round.last
    const orderSlot = new ForwardedBatchSlot(round, entry.batch.orderSlot)
    const appending = orderSlot.refusal ?? entry.batch.attempt(orderSlot)
    if (!(appending instanceof Promise) && appending.error !== 'NONE') orderSlot.refused(appending)
    Promise.resolve(appending).then(
      outcome => {
        if (outcome.error !== 'NONE' && affectsOrder(outcome.error)) this.#onRefusal(entry, orderSlot, outcome)
        else {
          this.#resetBackoff()
          entry.resolve(outcome)
        }
        this.#onOutcome(round)
      },
      error => {
        entry.reject(error)
        this.#onOutcome(round)
      },
    )
  }

  #onRefusal(entry: Entry, orderSlot: ForwardedBatchSlot, refusal: Refused): void {
    if (orderSlot.round !== this.#round) {
      refuse(entry, refusal)
      return
    }
    orderSlot.refused(refusal)
    entry.refusal = refusal
    this.#refusedSinceMs ??= this.#deps.clock.monotonicMs()
    this.#wait(entry)
  }

  #onOutcome(round: ForwardedAppendRequest): void {
    if (--round.underWay > 0 || round !== this.#round || this.#waiting.length === 0) return
    this.#refuseFinal()
    if (this.#waiting[0]?.refusal == null || this.#partition.leader !== round.leader) this.#resend()
  }

  #wait(entry: Entry): void {
    this.#waiting.push(entry)
    if (this.#stopWaiting === null) this.#watch()
  }

  /** Calls `#wake` when the backoff is over or the partition's leader changes. */
  #watch(): void {
    const { leader } = this.#partition
    this.#partition.expedite()
    const timer: Timer = this.#deps.clock.setTimer(this.#backoffMs, () => this.#wake())
    const unsubscribe = this.#partition.onChange(() => {
      // Defer to a microtask: this callback may run inside a step of the chain's core, which cannot accept a batch
      // then.
      if (this.#partition.leader !== leader) void Promise.resolve().then(() => this.#wake())
    })
    this.#backoffMs = nextBackoffMs(this.#backoffMs, backoffMsMax)
    this.#stopWaiting = () => {
      timer.cancel()
      unsubscribe()
      this.#stopWaiting = null
    }
  }

  #wake(): void {
    this.#stopWaiting?.()
    if ((this.#round?.underWay ?? 0) === 0) {
      this.#refuseFinal()
      this.#resend()
    } else if (this.#waiting.some(entry => this.#isLate(entry))) {
      // The batches in flight may never get a response, so abandon their round. The waiting batches fail now, and later
      // refusals of that round go straight to the client.
      this.#round = null
      this.#resetBackoff()
      for (const entry of this.#takeWaiting()) refuse(entry, entry.refusal ?? timedOutAppend)
    } else if (this.#waiting.length > 0) this.#watch()
  }

  /** Fails the waiting batches that will not be resent. All outcomes of the round must be known. */
  #refuseFinal(): void {
    const refusedMs = this.#deps.clock.monotonicMs() - (this.#refusedSinceMs ?? Number.POSITIVE_INFINITY)
    const mayResend = refusedMs < refusedMsMax && this.#deps.mayWait()
    let shared: Refused | null = null
    for (const entry of this.#takeWaiting()) {
      const { refusal } = entry
      const isBehindGap: boolean =
        refusal?.error === 'OUT_OF_ORDER_SEQUENCE_NUMBER' && (shared !== null || this.#waiting.length > 0)
      const isUnwritten: boolean = refusal === null || refusal.mayResend === true || isBehindGap
      const isGivenUp = this.#isLate(entry) || (refusal?.mayResend === true && !mayResend)
      const told: Refused | null = isUnwritten ? (shared ?? (isGivenUp ? lastRefusal(entry) : null)) : refusal
      if (told === null) this.#waiting.push(entry)
      else refuse(entry, told)
      if (told !== null && retriable.has(told.error)) shared ??= told
    }
    if (this.#waiting.length === 0) this.#resetBackoff()
  }

  #resend(): void {
    this.#stopWaiting?.()
    const round = this.#waiting.length === 0 ? null : this.#openRound()
    if (round === null) return
    for (const entry of this.#takeWaiting()) {
      if (entry.refusal !== null) entry.batch.restore()
      this.#send(entry, round)
    }
  }

  #takeWaiting(): Entry[] {
    return this.#waiting.splice(0).sort((a, b) => a.number - b.number)
  }

  #isLate({ batch }: Entry): boolean {
    return this.#deps.clock.monotonicMs() >= batch.untilMs - marginMs
  }

  #resetBackoff(): void {
    this.#refusedSinceMs = null
    this.#backoffMs = backoffMsMin
  }
}

/**
 * The error for an unwritten batch that will not be resent. The error must be retriable, so that later batches inherit
 * it.
 */
const lastRefusal = ({ refusal }: Entry): Refused => (refusal?.mayResend === true ? refusal : timedOutAppend)

/** Fails a batch. The connection then refuses the batches behind it until the client has seen the error. */
function refuse({ batch, resolve }: Entry, { mayResend: _, ...refusal }: Refused): void {
  batch.orderSlot?.refused(refusal)
  resolve(refusal)
}
