/** Tracks the sockets of an HTTP listener, and limits its TLS handshakes, connections and requests in flight. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { withinBudget } from '../../base/memory-budget.ts'
import type { Clock } from '../../io/clock.ts'
import { openFilesLimit } from '../../platform/open-files.ts'
import { plainHost } from '../../platform/sockets/address.ts'
import type { AuthenticationLog } from '../logging/authentication-log.ts'
import type { RateLimitedLog } from '../logging/log.ts'
import { UnauthenticatedConnections } from './unauthenticated.ts'

interface Options {
  readonly clock: Clock
  readonly log: RateLimitedLog
  readonly authenticationLog: AuthenticationLog
}

export const connectionBounds = {
  /** Connections of the console, of monitoring and of health checks. */
  connectionsMax: 256,
  /**
   * Connections that have sent no request yet, or look up schemas or tables. Every program of a deploy opens one at the
   * same time, and must not lose it before its response.
   */
  fleetMax: 2_500,
  /** A separate limit: WebSockets are long-lived, and must not use up the connections that health checks need. */
  webSocketsMax: 256,
  /**
   * Requests in flight per connection. Real clients do not pipeline, and the responses to a thousand pipelined requests
   * would fill the memory.
   */
  inFlightMax: 4,
}

/** The approximate memory of a connection with one waiting request. */
const connectionBytes = { plaintext: 8 * 1024, tls: 32 * 1024 }
/** A request with more headers takes many times that memory. */
const fleetHeadersMax = 50

export class HttpConnections {
  readonly #options: Options
  readonly #sockets = new Set<Socket>()
  /** Connections that count against `connectionsMax`, least recently served first. */
  readonly #plain = new Set<Socket>()
  /** Likewise for `fleetMax`. */
  readonly #fleet = new Set<Socket>()
  readonly #fleetMax: number
  /**
   * Connections of producers and queue workers. They count against the Kafka port's limits instead.
   */
  readonly #admitted = new Set<Socket>()
  readonly #closeFrames = new WeakMap<Socket, () => void>()
  readonly #inFlight = new WeakMap<Socket, number>()
  /** An action to run once the connection has no request in flight. */
  readonly #next = new WeakMap<Socket, () => void>()
  /** Connections in their TLS handshake, by client address and port. */
  readonly #greeting = new Map<string, Socket>()
  readonly #unauthenticated: UnauthenticatedConnections

  constructor(options: Options, isTls: boolean) {
    this.#options = options
    const { fleetMax, connectionsMax } = connectionBounds
    const bytes = isTls ? connectionBytes.tls : connectionBytes.plaintext
    // Segment files need descriptors too.
    const affordable = Math.min(withinBudget('ceiling', fleetMax * bytes) / bytes, openFilesLimit() / 4)
    this.#fleetMax = Math.max(Math.floor(affordable), connectionsMax)
    this.#unauthenticated = new UnauthenticatedConnections(this.#fleetMax)
  }

  get count(): number {
    return this.#sockets.size
  }

  /** Tracks a connection during its TLS handshake. At the limit, stalled handshakes are closed to admit new ones. */
  greet(socket: Socket): void {
    const client = clientOf(socket)
    const greeting = this.#greeting
    const pending = {
      get isUnauthenticated() {
        return greeting.get(client) === socket
      },
      destroy: () => socket.destroy(),
    }
    const address = socket.remoteAddress ?? ''
    greeting.set(client, socket)
    socket.on('close', () => {
      if (pending.isUnauthenticated) greeting.delete(client)
      this.#unauthenticated.leave(pending, address)
    })
    const crowded = this.#unauthenticated.enter(pending, address, this.#options.clock.monotonicMs())
    if (crowded !== null) this.#options.log.warn('guests', { client: plainHost(crowded) }, tooManyGreeting)
  }

  greeted(socket: Socket): void {
    this.#greeting.delete(clientOf(socket))
  }

  add(socket: Socket, hasUsers = false): void {
    // The event fires a second time for a connection whose upgrade offer was declined.
    if (this.#sockets.has(socket)) return
    this.#sockets.add(socket)
    this.#enter(this.#fleet, socket, hasUsers)
    socket.on('close', () => this.#forget(socket))
  }

  /** Counts a connection by its latest request that is rate limited. Only a single ordinary lookup is of the fleet. */
  countAsReader({ socket, rawHeaders }: IncomingMessage, isLookup: boolean, hasUsers = false): void {
    const isOfFleet = isLookup && this.#inFlight.get(socket) === 1 && rawHeaders.length <= 2 * fleetHeadersMax
    if (this.#leave(socket)) this.#enter(isOfFleet ? this.#fleet : this.#plain, socket, hasUsers)
  }

  /** At the limit, closes the least recently served connection. Idle connections must not lock out health checks. */
  #enter(pool: Set<Socket>, socket: Socket, hasUsers: boolean): void {
    const countMax = pool === this.#fleet ? this.#fleetMax : connectionBounds.connectionsMax
    const [oldest] = pool.size >= countMax ? pool : []
    if (oldest !== undefined) {
      const { log, authenticationLog } = this.#options
      const what = `closed a connection: the limit of ${countMax} connections is reached`
      if (hasUsers) authenticationLog.closed(plainHost(oldest.remoteAddress ?? ''), what)
      else log.warn('too many', {}, what)
      oldest.destroy()
      this.#forget(oldest)
    }
    pool.add(socket)
  }

  /** Returns whether the connection counted against one of this listener's two limits. */
  #leave(socket: Socket): boolean {
    return this.#plain.delete(socket) || this.#fleet.delete(socket)
  }

  #forget(socket: Socket): void {
    this.#sockets.delete(socket)
    this.#leave(socket)
    this.#admitted.delete(socket)
  }

  /**
   * Counts a request as in flight. Disconnects a client that keeps sending requests without reading the responses, and
   * then returns false.
   */
  mayAnswer(request: IncomingMessage, response: ServerResponse): boolean {
    const { socket } = request
    const count = (this.#inFlight.get(socket) ?? 0) + 1
    this.#inFlight.set(socket, count)
    response.on('close', () => {
      this.#inFlight.set(socket, (this.#inFlight.get(socket) ?? 1) - 1)
      const next = this.#next.get(socket)
      if (next !== undefined) this.whenAnswered(socket, next)
    })
    response.on('finish', () => {
      if (this.#plain.delete(socket)) this.#plain.add(socket)
      else if (this.#fleet.delete(socket)) this.#fleet.add(socket)
    })
    if (count > connectionBounds.inFlightMax) socket.destroy()
    return !socket.destroyed
  }

  whenAnswered(socket: Socket, next: () => void): void {
    if ((this.#inFlight.get(socket) ?? 0) > 0) return void this.#next.set(socket, next)
    this.#next.delete(socket)
    next()
  }

  admit(socket: Socket): void {
    if (this.#leave(socket)) this.#admitted.add(socket)
  }

  countAsWebSocket(socket: Socket): void {
    this.#leave(socket)
    this.#admitted.delete(socket)
  }

  get isAtWebSocketLimit(): boolean {
    const others = this.#plain.size + this.#fleet.size + this.#admitted.size
    return this.#sockets.size - others >= connectionBounds.webSocketsMax
  }

  /** Sets the function by which `closeIdle` closes a connection that carries frames. */
  closeWith(socket: Socket, close: () => void): void {
    this.#closeFrames.set(socket, close)
  }

  /** Closes idle connections, clients that are slow to send a request, and WebSockets that their route left open. */
  closeIdle(): void {
    for (const socket of this.#sockets) {
      if (this.#closeFrames.has(socket)) this.#closeFrames.get(socket)?.()
      else if ((this.#inFlight.get(socket) ?? 0) === 0) socket.destroy()
    }
  }

  destroyAll(): void {
    for (const socket of [...this.#sockets, ...this.#greeting.values()]) socket.destroy()
  }
}

const tooManyGreeting = 'closed a connection: too many TLS handshakes are in progress, most of them from this address'

const clientOf = ({ remoteAddress = '', remotePort = 0 }: Socket) => `${remoteAddress} ${remotePort}`
