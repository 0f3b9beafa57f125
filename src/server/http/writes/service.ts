/**
 * Serves the routes that change something. Their clients are treated like those of the Kafka port: they share its
 * connection and memory limits, and are throttled only by their quotas.
 *
 *     guard (server.ts) → authenticate → count the connection → wait for quotas → read the body → run the route → log → respond
 */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { OpenConnection } from '../../../broker/access/tenant-traffic.ts'
import { within } from '../../../engine/api/deadline.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import { plainHost } from '../../../platform/sockets/address.ts'
import type { Caller } from '../../auth/caller.ts'
import { connectionOf } from '../../auth/caller.ts'
import { PerClientGatewayCache } from '../../auth/caller-gateways.ts'
import type { SharedLimits } from '../../net/listener.ts'
import type { LongPolls } from '../../net/long-polls.ts'
import { refuse, sendJson } from '../answer.ts'
import type { HttpAuthenticator, HttpCaller } from '../authenticator.ts'
import { HttpProblem, problem, problemStatus } from '../problem.ts'
import type { FoundRoute, PathParams, Reply, WriteRoute } from '../route.ts'
import type { Writes } from '../server.ts'
import { callerViewOf, type NodeAccess } from '../subject.ts'
import type { HttpAuditLog } from './audit-log.ts'
import { RequestBody } from './body.ts'

export interface HttpWriteServiceDeps {
  readonly subject: NodeAccess
  /** The pending long polls, shared with the read routes. */
  readonly waits: LongPolls
  /** Runs `work`, but not while the broker is being replaced. */
  readonly pass: <T>(work: () => Promise<T>) => Promise<T>
  readonly callers: HttpAuthenticator
  readonly changes: HttpAuditLog
  readonly limits: SharedLimits
  /** Called to exempt a connection from the HTTP port's own connection limit. */
  readonly onAdmitted: (socket: Socket) => void
  readonly clock: Clock
  readonly onFault: (error: unknown, path: string) => void
}

const quotaWaitMsMax = 5_000
const responseBytesMax = 1 << 20
const closeOthers = 'close other connections, or try again in a moment'

export class HttpWriteService implements Writes {
  readonly #deps: HttpWriteServiceDeps
  readonly #gateways = new PerClientGatewayCache()
  readonly #admitted = new WeakMap<Socket, OpenConnection>()
  readonly #inFlight = new Set<Promise<void>>()

  constructor(deps: HttpWriteServiceDeps) {
    this.#deps = deps
  }

  serve(request: IncomingMessage, response: ServerResponse, found: FoundRoute): void {
    // The socket's idle timeout also fires during a long poll. So close the connection on a timeout only if the
    // response has begun, which means that the client is not reading it.
    response.on('timeout', () => response.headersSent && request.socket.destroy())
    const serving = this.#serve(request, response, found)
      .catch(error => {
        if (!(error instanceof HttpProblem)) this.#deps.onFault(error, found.key)
        if (!response.headersSent) refuse(request, response, error instanceof HttpProblem ? error.problem : failed)
      })
      .then(() => void this.#inFlight.delete(serving))
    this.#inFlight.add(serving)
  }

  /** Ends the pending long polls for records. */
  stop(): void {
    this.#deps.waits.stop()
  }

  endLogins(): void {
    this.#deps.waits.endLogins()
  }

  /** Gives the requests in flight `graceMs` to finish. */
  async close(graceMs: number): Promise<void> {
    this.stop()
    await within(this.#deps.clock, graceMs, Promise.all(this.#inFlight))
  }

  async #serve(request: IncomingMessage, response: ServerResponse, found: FoundRoute): Promise<void> {
    const { callers, limits, pass, subject, changes } = this.#deps
    const { route } = found
    const caller = await callers.of(request)
    const params = decoded(found.params)
    if (request.socket.destroyed) return
    const connection = this.#admitted.get(request.socket) ?? this.#admit(request.socket)
    // A tenant at its limit can still log in to the console, and read.
    const crowded = route.isAboutSession ? null : subject.broker().tenantTraffic.admit(caller, connection)
    if (crowded !== null) {
      response.setHeader('connection', 'close')
      throw new HttpProblem('BUSY', crowded, closeOthers)
    }
    const owedMs = this.#owedMs(caller, route)
    if (owedMs > 0) await sleep(this.#deps.clock, owedMs)
    if (request.headers.expect?.toLowerCase() === '100-continue') response.writeContinue()
    const body = new RequestBody(request, limits.requests)
    const ends: (() => void)[] = []
    const change = { request, caller, route, params }
    try {
      if (!(await body.read())) return
      // Check the credentials again, because the body may have taken seconds to arrive.
      callers.confirm(caller)
      const reply = await pass(() => {
        const gateway = this.#gateways.of(subject.broker(), caller)
        return gateway.timed(() =>
          route.run({
            gateway,
            name: params.name,
            url: request.url,
            params,
            caller,
            sessions: callers.sessions(),
            seen: () => callerViewOf(subject, caller),
            body: body.parse(),
            bodyBytes: body.bytes,
            responseBytesMax: Math.min(limits.responses.roomBytes, responseBytesMax),
            signal: () => {
              // Free the body before a long poll, because producers need the request memory.
              body.release()
              return this.#signalOf(request.socket, caller, ends)
            },
          }),
        )
      })
      if (ends.length > 0) this.#confirmAfterWait(caller, reply)
      changes.note(change, reply)
      this.#respond(request, response, reply)
    } catch (error) {
      changes.note(change, { status: problemStatus[error instanceof HttpProblem ? error.problem.code : 'FAILED'] })
      throw error
    } finally {
      body.release()
      for (const end of ends) end()
    }
  }

  /**
   * Checks the caller's credentials again after a long poll. If the user was deleted meanwhile, returns the acquired
   * records to their queue and throws.
   */
  #confirmAfterWait(caller: HttpCaller, { onUnsent }: Reply): void {
    try {
      this.#deps.callers.confirm(caller)
    } catch (error) {
      onUnsent?.()
      throw error
    }
  }

  #admit(socket: Socket): OpenConnection {
    const { limits, onAdmitted } = this.#deps
    const address = plainHost(socket.remoteAddress ?? '')
    const why = limits.enter(address)
    if (why !== null) throw new HttpProblem('BUSY', why, closeOthers)
    const connection = connectionOf(socket)
    this.#admitted.set(socket, connection)
    socket.once('close', () => limits.leave(address))
    onAdmitted(socket)
    return connection
  }

  #owedMs(caller: Caller, { quotas }: WriteRoute): number {
    const owedMs = this.#gateways.of(this.#deps.subject.broker(), caller).owedMs(quotas)
    if (owedMs <= quotaWaitMsMax) return owedMs
    const hint = `try again in ${Math.ceil(owedMs / 1000)} seconds`
    throw new HttpProblem('TOO_MANY', `${caller.principal} has exceeded a quota`, hint)
  }

  /** Creates the abort signal of a long poll, and adds its cleanup function to `ends`. */
  #signalOf(socket: Socket, caller: HttpCaller, ends: (() => void)[]): AbortSignal {
    const wait = this.#deps.waits.begin(() => this.#deps.callers.isValid(caller))
    const abort = () => wait.abort()
    if (!socket.writable) abort()
    socket.on('close', abort)
    ends.push(() => {
      this.#deps.waits.end(wait)
      socket.off('close', abort)
    })
    return wait.signal
  }

  #respond(request: IncomingMessage, response: ServerResponse, { status, body, onUnsent }: Reply): void {
    const { socket } = request
    const { responses } = this.#deps.limits
    if (!socket.writable) {
      onUnsent?.()
      return
    }
    const bytes = sendJson(request, response, status, body)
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
}

function decoded(encoded: FoundRoute['params']): PathParams {
  try {
    const params: { name: string } & Record<string, string> = { name: '' }
    for (const name in encoded) params[name] = decodeURIComponent(encoded[name] as string)
    return params
  } catch {
    throw new HttpProblem('BAD_REQUEST', 'the name in the path is not percent-encoded UTF-8', 'see docs/http.md')
  }
}

const failed = problem('FAILED', 'the request failed on the broker', "see the broker's log")
