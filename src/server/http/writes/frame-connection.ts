/**
 * The broker's end of a queue client's lasting connection (decision 64). Each frame is served like a POST with the
 * headers of the request that upgraded the connection. Responses are sent as they become ready, in any order.
 *
 * Reading stops while the memory for requests is used up, or while the client leaves responses unread.
 */
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import type { Clock, Timer } from '../../../io/clock.ts'
import { FrameReader } from '../../../wire/frame.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import {
  decodeFrame,
  encodeFrame,
  framesInFlightMax,
  type QueueFrame,
  requestFrameBytesMax,
} from '../../../wire/queue-frames.ts'
import type { SharedLimits } from '../../net/listener.ts'
import { type Outgoing, ResponseOutbox } from '../../net/outbox.ts'
import type { BudgetMember, RequestBudget } from '../../net/request-budget.ts'
import { UnsentBytes } from '../../net/unsent-bytes.ts'
import { type Problem, problem, problemStatus } from '../problem.ts'
import type { Reply } from '../route.ts'
import type { FrameGate } from '../upgrades.ts'
import { parseBody } from './body.ts'
import type { Exchange } from './exchange.ts'

export interface FrameHost {
  readonly limits: Pick<SharedLimits, 'requests' | 'responses'>
  readonly clock: Clock
  readonly bounds: FrameGate['bounds']
  serve(exchange: Exchange, word: string): void
  /** Called with the reason before a client is disconnected for its own fault. */
  onViolation(why: string): void
}

interface Response extends Outgoing {
  readonly onUnsent: (() => void) | undefined
}

/** With more unread bytes, a connection gets only short responses. Otherwise each waiting take could add a megabyte. */
const unreadBytesMax = 4 << 20
const shortBytesMax = 1024
const unread = problem('UNAVAILABLE', 'the client has not read its earlier responses', 'read them, and try again')

export class FrameConnection implements BudgetMember {
  readonly #request: IncomingMessage
  readonly #socket: Socket
  readonly #host: FrameHost
  readonly #frames = new FrameReader({ bytesMin: 0, bytesMax: requestFrameBytesMax })
  readonly #outbox: ResponseOutbox<Response>
  readonly #unsent: UnsentBytes
  readonly #inFlight = new Map<number, FrameExchange>()
  /** The bytes of an incomplete frame, as charged to the budget. */
  #arrivedBytes = 0
  /** Counted in steps of the timer, so that a frame needs no look at the clock, and a stalled broker blames no client. */
  #arrivingMs = 0
  #idleMs = 0
  #isNew = true
  #cancelsLeft = 0
  #timer: Timer

  /** `head` has the bytes that arrived with the request. */
  constructor(request: IncomingMessage, head: Buffer, host: FrameHost) {
    const { socket } = request
    this.#request = request
    this.#socket = socket
    this.#host = host
    this.#unsent = new UnsentBytes(socket)
    this.#outbox = new ResponseOutbox(socket, ({ length, onUnsent }, isSent) => {
      host.limits.responses.release(length)
      // Node reports no error for the write that was in progress when the socket was destroyed.
      if (!isSent || socket.destroyed) onUnsent?.()
    })
    this.#timer = host.clock.setTimer(host.bounds.checkMs, () => this.#check())
    socket.setTimeout(0)
    socket.on('data', chunk => this.#onData(chunk))
    socket.on('drain', () => this.onRoom())
    socket.on('end', () => socket.destroy())
    socket.on('close', () => this.#onClose())
    this.#onData(head)
  }

  get isFrameArriving(): boolean {
    return this.#arrivedBytes > 0
  }

  onRoom(): boolean {
    const socket = this.#socket
    const reads = !socket.destroyed && !socket.writableNeedDrain && this.#host.limits.requests.admits(this)
    if (!reads) socket.pause()
    else if (socket.isPaused()) socket.resume()
    return reads
  }

  onOverdraftExpired(): void {
    if (this.isFrameArriving) this.#disconnect('memory is short and its request did not arrive')
  }

  /** Closes the connection once the responses so far are sent. */
  close(): void {
    this.#outbox.flush()
    this.#socket.destroySoon()
  }

  #onData(chunk: Buffer): void {
    if (!this.#socket.writable) return
    const { requests } = this.#host.limits
    let hasCompleted = false
    this.#frames.push(chunk)
    try {
      for (let frame = this.#frames.next(); frame !== null; frame = this.#frames.next()) {
        this.#begin(decodeFrame(frame.chunks))
        hasCompleted = true
      }
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error
      this.#disconnect(error.message)
    }
    const before = this.#arrivedBytes
    this.#arrivedBytes = this.#frames.pendingBytes + this.#frames.reservedBytes
    requests.charge(this.#arrivedBytes)
    requests.release(before)
    if (hasCompleted) this.#arrivingMs = 0
    if (!this.isFrameArriving) requests.endOverdraft(this)
    this.onRoom()
  }

  #begin({ id, word, body }: QueueFrame): void {
    const known = this.#inFlight.get(id)
    // No quota covers a cancel, so their number is bounded.
    this.#cancelsLeft = Math.min(this.#cancelsLeft + (word === 'cancel' ? -1 : 1), framesInFlightMax)
    if (this.#cancelsLeft < 0) throw new ProtocolError('it sent more cancels than requests')
    if (word === 'cancel') return void known?.cancel()
    if (known !== undefined) throw new ProtocolError('two requests in flight have the same id')
    if (this.#inFlight.size >= framesInFlightMax)
      throw new ProtocolError(`it has more than ${framesInFlightMax} requests in flight`)
    const { requests } = this.#host.limits
    const exchange = new FrameExchange(this.#request, body, requests, reply => {
      this.#inFlight.delete(id)
      exchange.release()
      requests.endOverdraft(this)
      this.#send(id, reply)
    })
    this.#inFlight.set(id, exchange)
    // No quota covers a ping, so only the first frame may be one.
    if (word === 'ping' && this.#isNew) exchange.respond({ status: 200, body: {} })
    else this.#host.serve(exchange, word)
    this.#isNew = false
  }

  #send(id: number, { status, body, onUnsent }: Reply): void {
    this.#idleMs = 0
    if (!this.#socket.writable) return void onUnsent?.()
    const frame = encodeFrame(id, status, JSON.stringify(body))
    if (frame.length > shortBytesMax && this.#socket.writableLength > unreadBytesMax) {
      onUnsent?.()
      this.#send(id, replyOf(unread))
      return
    }
    this.#host.limits.responses.charge(frame.length)
    this.#outbox.add({ chunks: [frame], length: frame.length, onUnsent })
  }

  #check(): void {
    const { clock, bounds } = this.#host
    this.#timer = clock.setTimer(bounds.checkMs, () => this.#check())
    if (this.isFrameArriving && !this.#socket.writableNeedDrain) this.#arrivingMs += bounds.checkMs
    if (this.#inFlight.size + this.#socket.writableLength === 0) this.#idleMs += bounds.checkMs
    if (this.#unsent.stalledMs(clock.monotonicMs()) >= bounds.stallMsMax)
      this.#disconnect('it did not read its responses')
    else if (this.#arrivingMs > bounds.requestMsMax) this.#disconnect('a request arrived too slowly')
    else if (this.#idleMs > bounds.keepAliveMs) this.#socket.destroy()
  }

  #disconnect(why: string): void {
    this.#host.onViolation(why)
    this.#socket.destroy()
  }

  #onClose(): void {
    const { requests } = this.#host.limits
    this.#timer.cancel()
    requests.forget(this)
    requests.release(this.#arrivedBytes)
    for (const exchange of this.#inFlight.values()) exchange.cancel()
  }
}

class FrameExchange implements Exchange {
  readonly request: IncomingMessage
  readonly respond: (reply: Reply) => void
  readonly #budget: RequestBudget
  #body: Buffer
  #wait: AbortController | null = null
  #isCancelled = false

  constructor(request: IncomingMessage, body: Buffer, budget: RequestBudget, respond: (reply: Reply) => void) {
    this.request = request
    this.respond = respond
    this.#budget = budget
    this.#body = body
    budget.charge(body.length)
  }

  get bytes(): number {
    return this.#body.length
  }

  read(): boolean {
    return !this.request.socket.destroyed
  }

  parse(): unknown {
    return parseBody(this.#body)
  }

  release(): void {
    const { bytes } = this
    this.#body = noBytes
    this.#budget.release(bytes)
  }

  watch(wait: AbortController): void {
    this.#wait = wait
    if (this.#isCancelled) wait.abort()
  }

  cancel(): void {
    this.#isCancelled = true
    this.#wait?.abort()
  }

  refuse(refusal: Problem): void {
    this.respond(replyOf(refusal))
  }
}

const noBytes = Buffer.alloc(0)
const replyOf = (refusal: Problem): Reply => ({ status: problemStatus[refusal.code], body: refusal })
