/**
 * The batches of one client connection for one partition, on their way to whichever node leads it. That may be this one.
 *
 *     add ──► round at the leader ──refusal, or another leader──► wait for the round's outcomes ──► next round
 *
 * A round has one target, which appends nothing behind the round's first retriable refusal. Only one round has batches under way, so no
 * batch overtakes another. A batch goes into the next round only if it is certainly not in the log. After any other retriable outcome the client
 * retries, so the batches behind it get the same error.
 */
import { nextBackoffMs } from '../../base/backoff.ts'
import type { NodeId } from '../../base/ids.ts'
import type { AppendOutcome, PartitionStore, Refused } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { behindRefused, type OrderedPlace, timedOutAppend } from '../records/append.ts'
import { type BatchPlace, retriable } from '../records/produce-order.ts'

export interface QueuedBatch {
  /** Among the batches of its connection. Null with acks=0. */
  readonly place: BatchPlace | null
  /** When its request is answered at the latest, by the monotonic clock. */
  readonly untilMs: number
  /** Appends it at the leader of its round. */
  attempt(place: RoundPlace): AppendOutcome | Promise<AppendOutcome>
  /** Undoes what a refused attempt did to its bytes. */
  restore(): void
}

export interface QueueParts {
  readonly clock: Clock
  /** Unique among the nodes' processes. */
  readonly nextRoundId: () => number
  /** False when clients had better try another node. */
  readonly mayWait: () => boolean
}

/** Refused batches wait this long for a leader that takes them. A failover takes a few seconds. */
const refusedMsMax = 10_000
/** Between two rounds at the same leader. Usually that node is about to learn that it leads. */
const backoffMsMin = 5
const backoffMsMax = 200
/** A batch is not sent this close to the end of its request: the client should get a refusal, not an unknown outcome. */
const marginMs = 250

export class Round {
  readonly id: number
  readonly leader: NodeId
  /** The number of its newest batch. They count from 1. */
  last = 0
  /** The batches up to this number have their outcomes. */
  settled = 0
  underWay = 0
  /** The lowest number that was refused. The round takes no more batches then. */
  refusedAt = Number.POSITIVE_INFINITY

  constructor(id: number, leader: NodeId) {
    this.id = id
    this.leader = leader
  }
}

/** The place of a batch in its round. */
export class RoundPlace implements OrderedPlace {
  readonly round: Round
  readonly number: number
  readonly order: OrderedPlace['order']
  readonly #ofConnection: BatchPlace | null

  constructor(round: Round, ofConnection: BatchPlace | null) {
    this.round = round
    this.number = ++round.last
    this.order = { id: ofConnection?.order.id ?? 0, mayWait: ofConnection?.order.mayWait ?? true, arrive: refusalOf }
    this.#ofConnection = ofConnection
  }

  get refusal(): Refused | null {
    return this.number > this.round.refusedAt ? behindRefused : (this.#ofConnection?.refusal ?? null)
  }

  refused({ error }: Refused): void {
    if (affectsOrder(error)) this.round.refusedAt = Math.min(this.round.refusedAt, this.number)
  }
}

const refusalOf = (place: OrderedPlace) => place.refusal

/** A gap in the sequence numbers may be that of an earlier batch, which is sent again. */
const affectsOrder = (error: Refused['error']) => retriable.has(error) || error === 'OUT_OF_ORDER_SEQUENCE_NUMBER'

interface Entry {
  /** In the order of arrival. */
  readonly number: number
  readonly batch: QueuedBatch
  readonly resolve: (outcome: AppendOutcome) => void
  readonly reject: (error: unknown) => void
  /** Of its latest attempt. */
  refusal: Refused | null
}

export class AppendQueue {
  readonly #partition: PartitionStore
  readonly #parts: QueueParts
  #round: Round | null = null
  /** Each is part of a request in flight, so the request budget bounds them. */
  #waiting: Entry[] = []
  #count = 0
  /** Since when every batch has been refused with a retriable error. */
  #refusedSinceMs: number | null = null
  #backoffMs = backoffMsMin
  #stopWaiting: (() => void) | null = null

  constructor(partition: PartitionStore, parts: QueueParts) {
    this.#partition = partition
    this.#parts = parts
  }

  add(batch: QueuedBatch): Promise<AppendOutcome> {
    return new Promise((resolve, reject) => {
      const entry = { number: ++this.#count, batch, resolve, reject, refusal: null }
      const round = this.#waiting.length === 0 ? this.#openRound() : null
      if (round === null) this.#wait(entry)
      else this.#send(entry, round)
    })
  }

  /** Null while the previous round has batches under way. */
  #openRound(): Round | null {
    const { leader } = this.#partition
    const round = this.#round
    if (round?.leader === leader && round.refusedAt === Number.POSITIVE_INFINITY) return round
    if (round !== null && round.underWay > 0) return null
    this.#round = new Round(this.#parts.nextRoundId(), leader)
    return this.#round
  }

  #send(entry: Entry, round: Round): void {
    if (round.underWay++ === 0) round.settled = round.last
    const place = new RoundPlace(round, entry.batch.place)
    const appending = place.refusal ?? entry.batch.attempt(place)
    if (!(appending instanceof Promise) && appending.error !== 'NONE') place.refused(appending)
    Promise.resolve(appending).then(
      outcome => {
        if (outcome.error !== 'NONE' && affectsOrder(outcome.error)) this.#onRefusal(entry, place, outcome)
        else {
          this.#resetPatience()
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

  #onRefusal(entry: Entry, place: RoundPlace, refusal: Refused): void {
    if (place.round !== this.#round) {
      refuse(entry, refusal)
      return
    }
    place.refused(refusal)
    entry.refusal = refusal
    this.#refusedSinceMs ??= this.#parts.clock.monotonicMs()
    this.#wait(entry)
  }

  #onOutcome(round: Round): void {
    if (--round.underWay > 0 || round !== this.#round || this.#waiting.length === 0) return
    this.#refuseFinal()
    if (this.#waiting[0]?.refusal == null || this.#partition.leader !== round.leader) this.#resend()
  }

  #wait(entry: Entry): void {
    this.#waiting.push(entry)
    if (this.#stopWaiting === null) this.#watch()
  }

  /** Until the backoff is over, or the partition has another leader. */
  #watch(): void {
    const { leader } = this.#partition
    const timer: Timer = this.#parts.clock.setTimer(this.#backoffMs, () => this.#wake())
    const unsubscribe = this.#partition.onChange(() => {
      // The callback may be inside a step of the chain's core, which takes no batch then.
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
      // The round may never end. The client is told of what waits, and of whatever else the round refuses.
      this.#round = null
      this.#resetPatience()
      for (const entry of this.#takeWaiting()) refuse(entry, entry.refusal ?? timedOutAppend)
    } else if (this.#waiting.length > 0) this.#watch()
  }

  /** With all outcomes of the round known: tells the client of the batches that will not be sent again. */
  #refuseFinal(): void {
    const refusedMs = this.#parts.clock.monotonicMs() - (this.#refusedSinceMs ?? Number.POSITIVE_INFINITY)
    const mayResend = refusedMs < refusedMsMax && this.#parts.mayWait()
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
    if (this.#waiting.length === 0) this.#resetPatience()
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
    return this.#parts.clock.monotonicMs() >= batch.untilMs - marginMs
  }

  #resetPatience(): void {
    this.#refusedSinceMs = null
    this.#backoffMs = backoffMsMin
  }
}

/** Of a batch that is not written. It must be retriable, so that the batches behind it share it. */
const lastRefusal = ({ refusal }: Entry): Refused => (refusal?.mayResend === true ? refusal : timedOutAppend)

/** From now on the connection refuses the batches behind this one, until the client has seen the error. */
function refuse({ batch, resolve }: Entry, { mayResend: _, ...refusal }: Refused): void {
  batch.place?.refused(refusal)
  resolve(refusal)
}
