/**
 * Sits between the client connections and the broker, so that the broker can be replaced while connections stay open.
 * While the gate is shut, new requests wait in order, and requests in progress are finished first.
 */

import type { AssembledBroker } from '../assembly/broker.ts'
import type { Rope } from '../base/rope.ts'
import type { ResponseFrame } from '../broker/broker.ts'
import type { ConnectionContext } from '../broker/request/context.ts'
import type { Clock } from '../io/clock.ts'
import { kafkaService } from '../server/kafka/dispatch.ts'
import type { ResponseSize } from '../server/net/connection-limits.ts'
import type { Service } from '../server/net/service.ts'

/** How long requests in progress may take to finish after the gate is shut. */
const emptyMsMax = 5000

const origins = new WeakMap<ConnectionContext, ConnectionContext>()

/** For a connection as the broker sees it: a signal that aborts only when the client's socket closes. */
export const closingOf = (visit: ConnectionContext): AbortSignal => (origins.get(visit) ?? visit).signal

export class PausableRequestGate implements Service {
  readonly #clock: Clock
  readonly #service: ReturnType<typeof kafkaService>
  #shut = 0
  #closed: PromiseWithResolvers<void> | null = null
  #inside = 0
  #onEmpty: (() => void) | null = null
  /**
   * Aborted before the broker is replaced, so that requests in progress, such as long-polling fetches, stop waiting for
   * new data.
   */
  #passing = new AbortController()
  #visits = new WeakMap<ConnectionContext, ConnectionContext>()

  constructor(clock: Clock, broker: () => AssembledBroker) {
    this.#clock = clock
    this.#service = kafkaService(broker)
  }

  responseSize(frame: Rope): ResponseSize {
    return this.#service.responseSize(frame)
  }

  respond(frame: Rope, connection: ConnectionContext): Promise<ResponseFrame | null> {
    return this.pass(() => this.#service.respond(frame, this.#visit(connection)))
  }

  /**
   * A signal that aborts when the broker is about to be replaced, so that requests in progress stop waiting and finish.
   */
  get passing(): AbortSignal {
    return this.#passing.signal
  }

  /** Runs `work` immediately if the gate is open, and otherwise once it opens. */
  pass<T>(work: () => Promise<T>): Promise<T> {
    return this.#closed === null ? this.#enter(work) : this.#closed.promise.then(() => this.pass(work))
  }

  /** Makes all new requests wait. Calls may be nested, and each needs a matching `open`. */
  shut(): void {
    this.#shut++
    this.#closed ??= Promise.withResolvers()
  }

  /**
   * Drains the requests in progress. Resolves when none is left, or after `emptyMsMax`. The `hurry` callback must
   * complete the requests that wait for other clients, such as JoinGroup.
   */
  async emptied(hurry: () => Promise<void>): Promise<void> {
    this.#passing.abort()
    await hurry()
    if (this.#inside === 0) return
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#onEmpty = resolve
    const timer = this.#clock.setTimer(emptyMsMax, resolve)
    await promise
    timer.cancel()
    this.#onEmpty = null
  }

  open(): void {
    if (--this.#shut > 0) return
    this.#passing = new AbortController()
    this.#visits = new WeakMap()
    const closed = this.#closed
    this.#closed = null
    closed?.resolve()
  }

  async #enter<T>(work: () => Promise<T>): Promise<T> {
    this.#inside++
    try {
      return await work()
    } finally {
      if (--this.#inside === 0) this.#onEmpty?.()
    }
  }

  #visit(connection: ConnectionContext): ConnectionContext {
    const known = this.#visits.get(connection)
    if (known !== undefined) return known
    const visit = visitOf(connection, this.#passing.signal)
    this.#visits.set(connection, visit)
    origins.set(visit, connection)
    return visit
  }
}

/**
 * Wraps a client connection so that its abort signal also fires when requests are drained before the broker is
 * replaced.
 */
function visitOf(connection: ConnectionContext, passing: AbortSignal): ConnectionContext {
  const { principal, alias, clientHost, listener, advertised } = connection
  let signal: AbortSignal | null = null
  return {
    principal,
    alias,
    clientHost,
    listener,
    advertised,
    get groups() {
      return connection.groups
    },
    get signal() {
      signal ??= AbortSignal.any([connection.signal, passing])
      return signal
    },
  }
}
