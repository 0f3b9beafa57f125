/**
 * The text protocol over WebSocket, with one message for each command and each reply. The limits are those of other
 * connections. If a client does not read its replies, the broker stops reading from it and later disconnects it. An
 * idle client is disconnected too.
 */
import { isUtf8 } from 'node:buffer'
import type { WebSocket } from 'ws'
import type { Clock } from '../../io/clock.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { type TextContent, textFaults } from '../../wire/text.ts'
import type { RateLimitedLog } from '../logging/log.ts'
import type { ConnectionLimits } from '../net/connection-limits.ts'
import { ConnectionTimeoutChecker } from '../net/sweeper.ts'
import { type UnauthenticatedConnection, UnauthenticatedConnections } from '../net/unauthenticated.ts'
import { commandsAtOnceMax, TextCommandRunner } from './command-runner.ts'
import type { ServedClient } from './connection.ts'

/** The maximum message size. A message stays in memory, in several copies, until it has its reply. */
export const messageBytesLimit = 1024 * 1024

/** Limits for one socket: bytes of commands without a reply yet, and reply bytes that the client has not read. */
const inFlightBytesMax = 1024 * 1024
const unreadBytesMax = 1024 * 1024
/** The limit on unauthenticated WebSockets. The HTTP port allows 256, and authenticated clients need some of them. */
const unauthenticatedMax = 64
const goingAway = 1001
const policyViolation = 1008

export interface WebSocketsOptions {
  readonly limits: ConnectionLimits
  readonly clock: Clock
  readonly log: RateLimitedLog
  /** Reports a command failure that is not the client's fault. */
  readonly onFault: (error: unknown) => void
}

export class TextWebSockets {
  readonly #options: WebSocketsOptions
  readonly #open = new Set<TextWebSocket>()
  readonly #unauthenticated = new UnauthenticatedConnections(unauthenticatedMax)
  readonly #sweeper: ConnectionTimeoutChecker
  #isClosing = false

  constructor(options: WebSocketsOptions) {
    this.#options = options
    this.#sweeper = new ConnectionTimeoutChecker(options.clock, () => {
      for (const socket of this.#open) socket.sweep()
      return this.#open.size > 0
    })
  }

  get size(): number {
    return this.#open.size
  }

  accept(socket: WebSocket, remote: Address, client: ServedClient): void {
    if (this.#isClosing) {
      socket.close(goingAway)
      return
    }
    const opened = new TextWebSocket(socket, client, this.#options)
    this.#open.add(opened)
    const pending = {
      get isUnauthenticated() {
        return client.isUnauthenticated === true
      },
      destroy: () => socket.terminate(),
    }
    socket.on('close', () => {
      this.#open.delete(opened)
      this.#unauthenticated.leave(pending, remote.host)
    })
    if (pending.isUnauthenticated) this.#admit(pending, remote.host)
    socket.on('error', error => {
      const client = { client: addressText(remote) }
      this.#options.log.warn('websocket', client, `closed a WebSocket: ${error.message}`)
    })
    this.#sweeper.start()
  }

  #admit(pending: UnauthenticatedConnection, address: string): void {
    const { clock, log } = this.#options
    const crowded = this.#unauthenticated.enter(pending, address, clock.monotonicMs())
    const why = 'closed a WebSocket: too many are unauthenticated, most of them from this address'
    if (crowded !== null) log.warn('guests', { client: crowded }, why)
  }

  /** Closes the WebSockets whose credentials are no longer valid. */
  endLogins(): void {
    this.#sweeper.soon()
  }

  /** Gives commands in flight at most `graceMs` to finish, and closes all WebSockets. */
  async close(graceMs: number): Promise<void> {
    this.#isClosing = true
    this.#sweeper.stop()
    await Promise.all([...this.#open].map(socket => socket.close(graceMs)))
  }
}

class TextWebSocket {
  readonly #socket: WebSocket
  readonly #client: ServedClient
  readonly #options: WebSocketsOptions
  readonly #turns = new TextCommandRunner()
  /** Commands that overlap may end in any order, so each reply waits for the one before. */
  #lastReply: Promise<void> | null = null
  #inFlight = 0
  #inFlightBytes = 0
  #isPaused = false
  readonly #beganMs: number
  #lastActivityMs: number
  #onEmpty: (() => void) | null = null
  /** Commands that are next in order, but wait until the client has read earlier replies. */
  readonly #unread: (() => void)[] = []

  constructor(socket: WebSocket, client: ServedClient, options: WebSocketsOptions) {
    this.#socket = socket
    this.#client = client
    this.#options = options
    this.#beganMs = options.clock.monotonicMs()
    this.#lastActivityMs = this.#beganMs
    socket.on('message', data => this.#onMessage(data as Buffer))
    socket.on('close', () => this.#goOn())
  }

  sweep(): void {
    const { idleMsMax, frameStallMsMax, loginMsMax } = this.#options.limits
    const nowMs = this.#options.clock.monotonicMs()
    const quietMs = nowMs - this.#lastActivityMs
    const isLate = this.#client.isUnauthenticated && nowMs - this.#beganMs >= loginMsMax
    if (isLate) this.#socket.close(policyViolation, 'log in in time')
    // A close reason has at most 123 bytes, so it cannot name the user.
    else if (this.#client.closeReason !== null)
      this.#socket.close(policyViolation, 'the credentials are no longer valid')
    else if (this.#socket.bufferedAmount > 0 && quietMs >= frameStallMsMax) this.#socket.terminate()
    else if (idleMsMax >= 0 && this.#inFlight === 0 && quietMs >= idleMsMax) this.#socket.close(goingAway)
  }

  async close(graceMs: number): Promise<void> {
    const { clock } = this.#options
    const closed = new Promise<void>(resolve => {
      if (this.#socket.readyState === this.#socket.CLOSED) resolve()
      else this.#socket.on('close', () => resolve())
    })
    this.#setPaused(true)
    const timer = clock.setTimer(graceMs, () => this.#socket.terminate())
    if (this.#inFlight > 0) {
      await Promise.race([
        closed,
        new Promise<void>(resolve => {
          this.#onEmpty = resolve
        }),
      ])
    }
    // Resume reading, to receive the client's close frame.
    this.#socket.close(goingAway)
    this.#socket.resume()
    const soon = clock.setTimer(this.#options.limits.closingMsMax, () => this.#socket.terminate())
    await closed
    timer.cancel()
    soon.cancel()
  }

  #onMessage(bytes: Buffer): void {
    if (this.#socket.readyState !== this.#socket.OPEN) return
    this.#touch()
    const content: TextContent = isUtf8(bytes) ? { text: bytes.toString() } : { fault: textFaults.encoding }
    this.#inFlight++
    this.#inFlightBytes += bytes.length
    this.#pace()
    const reply = this.#turns.run(content, count =>
      this.#whenRead(() => this.#client.run(content, onGone => this.#watch(onGone), count)),
    )
    this.#lastReply = Promise.all([reply, this.#lastReply])
      .then(
        ([{ text, settled }]) => {
          if (this.#socket.readyState !== this.#socket.OPEN) return settled?.(false)
          this.#socket.send(text, error => {
            settled?.(!error)
            this.#touch()
            this.#pace()
            this.#goOn()
          })
        },
        error => {
          this.#options.onFault(error)
          this.#socket.terminate()
        },
      )
      .finally(() => {
        this.#inFlight--
        this.#inFlightBytes -= bytes.length
        this.#pace()
        if (this.#inFlight === 0) this.#onEmpty?.()
      })
  }

  #watch(onGone: () => void): () => void {
    if (this.#socket.readyState !== this.#socket.OPEN) onGone()
    this.#socket.on('close', onGone)
    return () => this.#socket.off('close', onGone)
  }

  #touch(): void {
    this.#lastActivityMs = this.#options.clock.monotonicMs()
  }

  /**
   * Runs `work` once the client has read enough of its replies. One socket read can deliver many messages even after a
   * pause, so they wait here in order.
   */
  #whenRead<T>(work: () => Promise<T>): Promise<T> {
    if (this.#unread.length === 0 && this.#socket.bufferedAmount < unreadBytesMax) return work()
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#unread.push(resolve)
    return promise.then(work)
  }

  #goOn(): void {
    const isOver = this.#socket.readyState !== this.#socket.OPEN
    if (isOver || this.#socket.bufferedAmount < unreadBytesMax) for (const begin of this.#unread.splice(0)) begin()
  }

  /** Applies backpressure: pauses reading while a limit on commands or unread replies is reached. */
  #pace(): void {
    if (this.#onEmpty !== null) return
    const isFull =
      this.#inFlight >= commandsAtOnceMax ||
      this.#inFlightBytes >= inFlightBytesMax ||
      this.#socket.bufferedAmount >= unreadBytesMax
    this.#setPaused(isFull)
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return
    this.#isPaused = isPaused
    if (isPaused) this.#socket.pause()
    else this.#socket.resume()
  }
}
