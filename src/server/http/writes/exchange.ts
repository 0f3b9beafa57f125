/** One request to a route that changes something, and the way back to its client: over HTTP, or in frames. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { SharedLimits } from '../../net/listener.ts'
import { refuse, sendJson } from '../answer.ts'
import type { Problem } from '../problem.ts'
import type { Reply } from '../route.ts'
import { RequestBody } from './body.ts'

export interface Exchange {
  /** Has the credentials and the socket. For a frame, it is the request that upgraded the connection. */
  readonly request: IncomingMessage
  /** The size of the body, from `read` until `release`. */
  readonly bytes: number
  /** Waits for the whole body. False if the client has disconnected. */
  read(): boolean | Promise<boolean>
  parse(): unknown
  /** Returns the body's memory to the budget. May be called again. */
  release(): void
  /** Aborts `wait` when the client stops waiting for the response. */
  watch(wait: AbortController): void
  /** Either this or `refuse` is called once, unless the client has disconnected. */
  respond(reply: Reply): void
  refuse(refusal: Problem): void
  /** Asks to close the connection after the response. */
  closeAfter?(): void
}

export class HttpExchange extends RequestBody implements Exchange {
  readonly request: IncomingMessage
  readonly #response: ServerResponse
  readonly #limits: SharedLimits

  constructor(request: IncomingMessage, response: ServerResponse, limits: SharedLimits) {
    super(request, limits.requests)
    this.request = request
    this.#response = response
    this.#limits = limits
    // The socket's idle timeout also fires during a long poll. So close the connection on a timeout only if the
    // response has begun, which means that the client is not reading it.
    response.on('timeout', () => response.headersSent && request.socket.destroy())
  }

  override read(): Promise<boolean> {
    if (this.request.headers.expect?.toLowerCase() === '100-continue') this.#response.writeContinue()
    return super.read()
  }

  watch(wait: AbortController): void {
    const { socket } = this.request
    const abort = () => wait.abort()
    if (!socket.writable) abort()
    socket.on('close', abort)
    this.#response.on('finish', () => socket.off('close', abort))
  }

  respond({ status, body, onUnsent }: Reply): void {
    const response = this.#response
    const { socket } = this.request
    const { responses } = this.#limits
    if (!socket.writable) {
      onUnsent?.()
      return
    }
    const bytes = sendJson(this.request, response, status, body)
    responses.charge(bytes)
    // Also listen on the socket: a response queued behind another gets no event when the connection closes.
    const settle = (isSent: boolean) => {
      response.off('finish', onSent)
      socket.off('close', onClosed)
      responses.release(bytes)
      if (!isSent) onUnsent?.()
    }
    const onSent = () => settle(true)
    const onClosed = () => settle(false)
    response.on('finish', onSent)
    socket.on('close', onClosed)
  }

  refuse(refusal: Problem): void {
    if (!this.#response.headersSent) refuse(this.request, this.#response, refusal)
  }

  closeAfter(): void {
    this.#response.setHeader('connection', 'close')
  }
}
