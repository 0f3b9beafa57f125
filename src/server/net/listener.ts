/**
 * Listens on one port, on every address of its host: `localhost` is 127.0.0.1 and ::1, because clients resolve it to
 * either. Accepts connections within the bounds, looks after them once a second, and closes them when the node stops.
 */
import * as net from 'node:net'
import type { Rope } from '../../base/rope.ts'
import type { ConnectionQuotas } from '../../config/dynamic-configs.ts'
import type { Clock } from '../../io/clock.ts'
import { type Address, addressText, plainHost } from '../../platform/sockets/address.ts'
import { bind } from '../../platform/sockets/bind.ts'
import { shareReadsOfTls, withSharedReads } from '../../platform/sockets/shared-reads.ts'
import type { Identity } from '../../security/principal.ts'
import type { FrameLimits } from '../../wire/frame.ts'
import { LoginLog } from '../logging/authentication-log.ts'
import { type Logger, RateLimitedLog } from '../logging/log.ts'
import type { TlsDoor } from '../tls/handshake.ts'
import { Gate } from './accept-filter.ts'
import { Backlog } from './backlog.ts'
import { Connection, type ConnectionHost, type Frame, type Framing, type Misdeed, type Service } from './connection.ts'
import { Crowd } from './connection-counts.ts'
import type { ConnectionLimits } from './connection-limits.ts'
import { Arrivals, unbounded } from './connection-rate.ts'
import { part } from './parting.ts'
import { RequestBudget } from './request-budget.ts'
import { AnswerBudget } from './response-budget.ts'
import { Sweeper } from './sweeper.ts'
import { type Guest, Guests } from './unauthenticated.ts'

/** Left alone at a time, of one address. The next ones are closed at once. */
const heldMax = 100
const turnedAway = (why: string) => `rejected a connection: ${why}`
const beyondQuota = 'its address exceeds its quota connection_creation_rate'
/** After a minute TCP asks a silent peer whether it is still there. */
const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 60_000 }

const unservedMax = 100

export interface ListenerOptions<F extends Frame = Rope> {
  readonly name: string
  readonly host: string
  /** 0 for a free one. */
  readonly port: number
  /** The option that the port comes from, for the text of an error. */
  readonly portOption: string
  readonly advertise: Address | null
  /** Another one of the same protocol, whose bounds hold for both together. */
  readonly beside?: Listener<F> | null
  /**
   * Clients are let in by `admit` only. Until then nobody listens on a port that was asked for, as with Kafka: there are clients that
   * take a connection which opens and closes for the end of a broker, and tools that take an open port for one that serves. Who
   * finds a free port keeps it, and turns away whoever comes too early.
   */
  readonly opensLater?: boolean
  /** Null: in clear text. */
  readonly tls?: TlsDoor | null
  readonly service: Service<F>
  readonly framing: (limits: FrameLimits) => Framing<F>
  /** Whether who has said that nothing more comes is answered what he asked before. */
  readonly answersAfterEnd?: boolean
  /** Whether records may go to clients out of their files, where there is no TLS. */
  readonly sendsFiles?: () => boolean
  readonly limits: ConnectionLimits
  /** For requests, and half as much again for records in answers. */
  readonly requestBudgetBytesMax: number
  readonly connectionsMax: number
  readonly connectionsPerAddressMax: number
  /** `max.connection.creation.rate` */
  readonly arrivalsPerSecondMax?: number
  /** In place of the three above, where they change while it listens. Connections that are open stay. */
  readonly currentQuotas?: () => ConnectionQuotas
  /** Whether who comes now has to log in. */
  readonly asksLogin?: () => boolean
  /** For how long a new connection from an address is left alone, to be closed then; 0: it may come in. */
  readonly holdMs?: (address: string) => number
  readonly clock: Clock
  readonly log: Logger
  /** One for all doors; of its own when left out. */
  readonly loginLog?: LoginLog
  /** What a request failed with that is not the client's doing. */
  readonly onFault: (error: unknown) => void
}

/** A listener's limits, for clients that come by another port. */
export interface SharedLimits {
  readonly requests: RequestBudget
  readonly responses: AnswerBudget
  /** Counts a connection until `leave`, or says which limit it would exceed. */
  enter(address: string): string | null
  leave(address: string): void
}

export class Listener<F extends Frame = Rope> {
  readonly #options: ListenerOptions<F>
  readonly #log: RateLimitedLog
  readonly #unserved = new Set<string>()
  readonly #loginLog: LoginLog
  readonly #budget: RequestBudget
  readonly #answers: AnswerBudget
  readonly #host: ConnectionHost<F>
  /** Only a framing that copies what it keeps may be given memory that others are given, too. */
  readonly #sharesReads: boolean
  /** With the address that each came from: a socket that has closed does not say it any more. */
  readonly #connections = new Map<Connection<F>, string>()
  /** Amid their TLS handshake, or left alone until they are closed. */
  readonly #greeting = new Set<net.Socket>()
  readonly #crowd: Crowd
  readonly #guests: Guests
  readonly #arrivals: Arrivals
  readonly #backlog = new Backlog()
  /** For how long who has just passed the gate is left alone: Node hands him over in the same breath. */
  #holdMs = 0
  #servers: readonly net.Server[] = []
  #port = 0
  #admits: boolean
  readonly #sweeper: Sweeper
  #onEmpty: (() => void) | null = null

  private constructor(options: ListenerOptions<F>) {
    this.#options = options
    this.#log = new RateLimitedLog(options.log, options.clock)
    this.#loginLog = options.loginLog ?? new LoginLog(options.log, options.clock)
    this.#admits = options.opensLater !== true
    const { beside = null, requestBudgetBytesMax, clock } = options
    this.#budget = beside === null ? new RequestBudget(requestBudgetBytesMax, clock) : beside.#budget
    this.#answers = beside === null ? new AnswerBudget(requestBudgetBytesMax / 2) : beside.#answers
    const quotas = () => options.currentQuotas?.() ?? options
    this.#crowd = beside === null ? new Crowd(quotas) : beside.#crowd
    this.#guests = beside === null ? new Guests() : beside.#guests
    this.#arrivals = beside === null ? new Arrivals(() => quotas().arrivalsPerSecondMax ?? unbounded) : beside.#arrivals
    this.#sweeper = new Sweeper(options.clock, () => {
      const nowMs = options.clock.monotonicMs()
      for (const connection of this.#connections.keys()) connection.sweep(nowMs)
      return this.#connections.size > 0
    })
    const { frameBytesMin: bytesMin, frameBytesMax: bytesMax } = options.limits
    this.#sharesReads = options.framing({ bytesMin, bytesMax }).keep !== undefined
    this.#host = {
      service: options.service,
      framing: options.framing,
      answersAfterEnd: options.answersAfterEnd ?? false,
      limits: options.limits,
      budget: this.#budget,
      answers: this.#answers,
      clock: options.clock,
      advertise: options.advertise,
      listenerName: options.name,
      listenerHost: options.host,
      sendsFiles: options.tls ? () => false : (options.sendsFiles ?? (() => false)),
      closed: (connection, misdeed) => this.#closed(connection, misdeed),
      fault: options.onFault,
    }
  }

  /** Throws `LISTEN` when the address cannot be had. */
  static async open<F extends Frame>(options: ListenerOptions<F>): Promise<Listener<F>> {
    const listener = new Listener(options)
    await listener.#listen(options.port)
    // That it can be had is seen before others are told of it.
    if (!listener.#admits && options.port !== 0) await listener.#unlisten()
    return listener
  }

  /** From here on clients are served. Throws `LISTEN` when somebody has taken the port meanwhile. */
  async admit(): Promise<void> {
    this.#admits = true
    if (this.#servers.length === 0) await this.#listen(this.#port)
  }

  get port(): number {
    return this.#port
  }

  /** The addresses listened on; none while it is closed. */
  get addresses(): readonly Address[] {
    return this.#servers.map(server => {
      const { address, port } = server.address() as net.AddressInfo
      return { host: address, port }
    })
  }

  get connectionCount(): number {
    return this.#connections.size
  }

  /** Bytes of requests that are arriving or in flight, of all connections. */
  get requestBytes(): number {
    return this.#budget.usedBytes
  }

  /** Bytes of records that were read for clients and that they have not taken, of all connections. */
  get answerBytes(): number {
    return this.#answers.usedBytes
  }

  get sharedLimits(): SharedLimits {
    const { holdMs, clock } = this.#options
    const enter = (address: string) => {
      const why =
        this.#crowd.boundAt(address) ??
        ((holdMs?.(address) ?? 0) > 0 ? beyondQuota : null) ??
        this.#arrivals.whyNot(address, { logsIn: false, nowMs: clock.monotonicMs(), waitMs: 0 })
      if (why === null) this.#crowd.enter(address)
      else this.#log.warn('too many', { client: address }, turnedAway(why))
      return why === null ? null : turnedAway(why)
    }
    return { requests: this.#budget, responses: this.#answers, enter, leave: address => this.#crowd.leave(address) }
  }

  /** Closes every connection, whatever is under way there; new ones are accepted as before. */
  dropConnections(): void {
    for (const connection of this.#connections.keys()) connection.destroy()
  }

  /** Logins may have ended: those connections go now, not at the next look at all of them. */
  endLogins(): void {
    this.#sweeper.soon()
  }

  /** Before `close`: parts with the clients that would lose records to it. They must not be able to connect again. */
  async part(mayDropRecords: (connection: Connection<F>) => boolean): Promise<void> {
    const connections = [...this.#connections.keys()].filter(mayDropRecords)
    if (connections.length === 0) return
    void this.#unlisten()
    await part(connections, this.#options.clock)
  }

  /** Accepts nobody any more, gives what is in flight `graceMs` to be answered, and closes every connection. */
  async close(graceMs: number): Promise<void> {
    const closed = this.#unlisten()
    const emptied = new Promise<void>(resolve => {
      this.#onEmpty = resolve
    })
    const timer = this.#options.clock.setTimer(graceMs, () => {
      for (const connection of this.#connections.keys()) connection.destroy()
    })
    for (const socket of this.#greeting) socket.destroy()
    for (const connection of this.#connections.keys()) connection.drain()
    if (this.#connections.size > 0) await emptied
    timer.cancel()
    this.#sweeper.stop()
    await closed
  }

  async #listen(port: number): Promise<void> {
    const allowHalfOpen = this.#options.answersAfterEnd ?? false
    const pauseOnConnect = this.#sharesReads && !this.#options.tls
    const blockList = new Gate(address => this.#turnsAway(address))
    const server = () =>
      net.createServer({ ...socketOptions, allowHalfOpen, pauseOnConnect, blockList }, socket => this.#accept(socket))
    this.#servers = await bind({ ...this.#options, port, server })
    for (const server of this.#servers) server.on('error', error => this.#acceptFailed(error))
    this.#port = (this.addresses[0] as Address).port
  }

  async #unlisten(): Promise<void> {
    const servers = this.#servers
    this.#servers = []
    await Promise.all(servers.map(server => new Promise<void>(resolve => server.close(() => resolve()))))
  }

  #turnsAway(address: string): boolean {
    if (!this.#admits) return true
    const { asksLogin, clock } = this.#options
    const nowMs = clock.monotonicMs()
    const waitMs = this.#backlog.accepted(nowMs)
    const bound = this.#boundAt(address)
    if (bound !== null) this.#log.warn('too many', { client: address }, turnedAway(bound))
    if (bound !== null || this.#holdMs > 0) return bound !== null
    const logsIn = asksLogin?.() ?? false
    const why = this.#arrivals.whyNot(address, { logsIn, nowMs, waitMs })
    if (why === null) return false
    if (logsIn) this.#loginLog.closed(address, turnedAway(why))
    else this.#log.warn('too many', { client: address }, turnedAway(why))
    return true
  }

  /** What somebody has set for connections of his. */
  #boundAt(address: string): string | null {
    const bound = this.#crowd.boundAt(address)
    if (bound !== null) return bound
    this.#holdMs = this.#options.holdMs?.(address) ?? 0
    return this.#holdMs > 0 && this.#guests.countAt(address) >= heldMax ? beyondQuota : null
  }

  #accept(accepted: net.Socket): void {
    // The client may be gone before it was accepted.
    if (accepted.remoteAddress === undefined) return void accepted.destroy()
    const address = plainHost(accepted.remoteAddress)
    this.#crowd.enter(address)
    if (this.#holdMs > 0) this.#hold(accepted, address, this.#holdMs)
    else if (this.#options.tls) this.#greet(accepted, address, this.#options.tls)
    else this.#open(accepted, address, null)
  }

  /** Not closed at once, so that a client that tries again and again does it more slowly. */
  #hold(accepted: net.Socket, address: string, forMs: number): void {
    const guest = this.#receiveSocket(accepted, address)
    const timer = this.#options.clock.setTimer(forMs, guest.destroy)
    accepted.on('error', () => undefined)
    accepted.once('close', () => {
      timer.cancel()
      this.#greeting.delete(accepted)
      this.#crowd.leave(address)
      this.#guests.leave(guest, address)
    })
    this.#log.warn('too many', { client: address }, turnedAway(beyondQuota))
  }

  #greet(accepted: net.Socket, address: string, tls: TlsDoor): void {
    const guest = this.#receiveSocket(accepted, address)
    tls.enter(accepted, entered => {
      this.#greeting.delete(accepted)
      this.#guests.leave(guest, address)
      if (entered === null) this.#crowd.leave(address)
      else this.#open(entered.socket, address, entered.identity)
    })
  }

  #open(accepted: net.Socket, address: string, identity: Identity | null): void {
    let connection: Connection<F> | null = null
    const allowHalfOpen = this.#host.answersAfterEnd
    const room = () => connection?.room() ?? null
    const isInClear = !this.#options.tls
    const socket = this.#sharesReads && isInClear ? withSharedReads(accepted, { allowHalfOpen, room }) : accepted
    if (this.#sharesReads && !isInClear) shareReadsOfTls(socket, room)
    connection = new Connection(socket, this.#host, identity)
    this.#connections.set(connection, address)
    if (connection.isGuest) this.#receive(connection, address)
    this.#sweeper.start()
  }

  /** One that is no connection yet. */
  #receiveSocket(accepted: net.Socket, address: string): Guest {
    const guest: Guest = { isGuest: true, destroy: () => accepted.destroy() }
    this.#greeting.add(accepted)
    this.#receive(guest, address)
    return guest
  }

  #receive(guest: Guest, address: string): void {
    const client = this.#guests.enter(guest, address, this.#options.clock.monotonicMs())
    if (client === null) return
    this.#loginLog.closed(client, 'closed a connection: too many are unauthenticated, most of them from this address')
  }

  #closed(connection: Connection<F>, misdeed: Misdeed | null): void {
    const address = this.#connections.get(connection) ?? ''
    this.#crowd.leave(address)
    this.#guests.leave(connection, address)
    this.#connections.delete(connection)
    if (misdeed !== null) this.#logClosed(connection, misdeed)
    if (this.#connections.size === 0) this.#onEmpty?.()
  }

  /** Each client's unserved request is logged once, however often it retries. Past `unservedMax` the usual rate limit applies. */
  #logClosed({ remote }: Connection<F>, { kind, why }: Misdeed): void {
    if (this.#unserved.has(why)) return
    const isOwnLine = kind === 'unserved' && this.#unserved.size < unservedMax
    if (isOwnLine) this.#unserved.add(why)
    this.#log.warn(isOwnLine ? why : kind, { client: addressText(remote) }, `closed a connection: ${why}`)
  }

  /** Out of descriptors, most likely; the kernel keeps the connection waiting until there is one. */
  #acceptFailed(error: Error): void {
    this.#log.error('accept', { cause: error.message }, 'a connection could not be accepted')
  }
}
