/**
 * Makes the requests of a client's connection take effect in their order, as in Kafka (decision 41). They always start
 * in order. By default a request also waits until the earlier ones have ended, and later ones wait for it. `overlaps`
 * lists the exceptions.
 *
 * A request never waits for a later one, so there is no deadlock as long as every request that others wait for ends by
 * itself. One that waits for other requests, or for as long as its client likes, must be `waits` or `polls`.
 */
import type { Api } from '../../wire/api-keys.ts'
import { type ConnectionContext, isOfClient, peerConnection } from './context.ts'

export type Overlap = 'ordered' | 'pipelined' | 'reads' | 'waits' | 'polls'

/** The kinds of earlier requests that must end before a request starts. */
const waitsFor: Readonly<Record<Overlap, readonly Overlap[]>> = {
  ordered: ['ordered', 'pipelined', 'reads'],
  pipelined: ['ordered', 'reads'],
  reads: ['ordered', 'pipelined'],
  waits: ['ordered', 'pipelined', 'reads'],
  polls: ['ordered', 'reads'],
}

/**
 * The APIs whose requests may overlap with others of their connection. The handlers of `reads` change nothing, and wait
 * for a round trip to the quorum. The other handlers do their order-dependent work before their first `await`, or queue
 * that work themselves.
 */
export const overlaps: ReadonlyMap<string, Overlap> = new Map([
  ['Produce', 'pipelined'],
  ['OffsetCommit', 'pipelined'],
  ['TxnOffsetCommit', 'pipelined'],
  ['ShareAcknowledge', 'pipelined'],
  ['CopyBatches', 'pipelined'],
  ['CopyOffsets', 'pipelined'],
  ['ListOffsets', 'reads'],
  ['OffsetFetch', 'reads'],
  ['OffsetForLeaderEpoch', 'reads'],
  ['JoinGroup', 'waits'],
  ['SyncGroup', 'waits'],
  ['Fetch', 'polls'],
  ['ShareFetch', 'polls'],
])

/**
 * Returns how a request may overlap with others. A forwarded request starts in order, but holds no later one back: the
 * forwarding node keeps its client's order, and may have given up on an earlier request that still runs here.
 */
export const overlapOf = (api: Api, connection: ConnectionContext): Overlap =>
  isOfClient(connection) ? (overlaps.get(api.name) ?? 'ordered') : 'polls'

export class RequestOrders {
  readonly #orders = new WeakMap<object, RequestOrder>()

  /** Returns the connection's request order. Null for connections between nodes, which carry many clients' requests. */
  of(connection: ConnectionContext): RequestOrder | null {
    if (connection === peerConnection) return null
    let order = this.#orders.get(connection)
    if (order === undefined) {
      order = new RequestOrder()
      this.#orders.set(connection, order)
    }
    return order
  }

  /** Whether the connection has requests that have arrived and not started. */
  readonly hasWaiting = (connection: object): boolean => this.#orders.get(connection)?.hasWaiting === true
}

interface Waiting {
  readonly overlap: Overlap
  readonly turn: PromiseWithResolvers<void>
  /** Settles `turn`. Null while the request waits for something other than earlier requests. */
  start: (() => void) | null
}

/** The requests of one connection. The connection's limits on requests in flight bound their number. */
export class RequestOrder {
  /** Set once a waiting request was dropped because its client had gone. The ones behind it must not run either. */
  isAbandoned = false
  readonly #waiting: Waiting[] = []
  /** The number of running requests that hold others back. */
  #runningCount = 0
  /** The kind of the running requests. They all have the same kind, because these kinds wait for each other. */
  #runningKind: Overlap = 'ordered'
  #isStarting = false

  get hasWaiting(): boolean {
    return this.#waiting.length > 0
  }

  /**
   * Queues a request, or returns null if it may start at once. Await a returned promise directly, and start the request
   * without another `await`. The promise settles after `ready`, and rejects if `ready` does. Call `end` in every case.
   */
  enter(overlap: Overlap, ready: Promise<unknown> | null): Promise<void> | null {
    if (ready === null && this.#waiting.length === 0 && this.#tryAdmit(overlap)) return null
    const turn = Promise.withResolvers<void>()
    const waiting: Waiting = { overlap, turn, start: ready === null ? turn.resolve : null }
    this.#waiting.push(waiting)
    const onReady = (start: () => void) => {
      waiting.start = start
      this.#startNext()
    }
    ready?.then(
      () => onReady(turn.resolve),
      error => onReady(() => turn.reject(error)),
    )
    return turn.promise
  }

  end(overlap: Overlap): void {
    if (overlap === 'waits' || overlap === 'polls') return
    this.#runningCount--
    this.#startNext()
  }

  #tryAdmit(overlap: Overlap): boolean {
    if (this.#runningCount > 0 && waitsFor[overlap].includes(this.#runningKind)) return false
    if (overlap === 'waits' || overlap === 'polls') return true
    this.#runningCount++
    this.#runningKind = overlap
    return true
  }

  #startNext(): void {
    const first = this.#waiting[0]
    if (first?.start == null || this.#isStarting || !this.#tryAdmit(first.overlap)) return
    this.#isStarting = true
    first.start()
    // `onStarted` runs right after the request has resumed. Until then the request stays first in the queue, so that no
    // other overtakes it.
    const onStarted = () => {
      this.#waiting.shift()
      this.#isStarting = false
      this.#startNext()
    }
    first.turn.promise.then(onStarted, onStarted)
  }
}
