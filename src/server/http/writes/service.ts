/**
 * Serves the routes that change something. Their clients are treated like those of the Kafka port: they share its
 * connection and memory limits, and are throttled only by their quotas.
 *
 *     guard (server.ts) → authenticate → count the connection → wait for quotas → read the body → run the route → log → respond
 */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { OpenConnection } from '../../../broker/access/tenant-traffic.ts'
import { type InterceptQueueCall, injected } from '../../../broker/request/intercept.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import { within } from '../../../io/waits.ts'
import { plainHost } from '../../../platform/sockets/address.ts'
import type { Caller } from '../../auth/caller.ts'
import { connectionOf } from '../../auth/caller.ts'
import { PerClientGatewayCache } from '../../auth/caller-gateways.ts'
import type { SharedLimits } from '../../net/listener.ts'
import type { LongPolls } from '../../net/long-polls.ts'
import type { QueueCall, QueueCallGate } from '../../net/queue-call.ts'
import { refuseRaw } from '../answer.ts'
import type { HttpAuthenticator, HttpCaller } from '../authenticator.ts'
import { HttpProblem, problem, problemStatus } from '../problem.ts'
import type { FoundRoute, PathParams, Reply, WriteRoute } from '../route.ts'
import type { Writes } from '../server.ts'
import { callerViewOf, type NodeAccess } from '../subject.ts'
import type { FrameGate } from '../upgrades.ts'
import type { HttpAuditLog } from './audit-log.ts'
import { type Exchange, HttpExchange } from './exchange.ts'
import { switchToFrames } from './frame-upgrade.ts'
import { refusedReply } from './refusals.ts'

export interface HttpWriteServiceDeps {
  readonly subject: NodeAccess
  /** The pending long polls, shared with the read routes. */
  readonly waits: LongPolls
  readonly pass: QueueCallGate
  readonly intercept?: InterceptQueueCall | undefined
  readonly callers: HttpAuthenticator
  readonly changes: HttpAuditLog
  readonly limits: SharedLimits
  /** Called to exempt a connection from the HTTP port's own connection limit. */
  readonly onAdmitted: (socket: Socket) => void
  readonly clock: Clock
  readonly onFault: (error: unknown, path: string) => void
}

const queueRoute = /^POST \/api\/v1\/(groups|topics)\/:name\/([\w-]+)$/
const quotaWaitMsMax = 5_000
const responseBytesMax = 1 << 20
const closeOthers = 'close other connections, or try again in a moment'

export class HttpWriteService implements Writes {
  readonly #deps: HttpWriteServiceDeps
  readonly #gateways = new PerClientGatewayCache('http')
  readonly #admitted = new WeakMap<Socket, OpenConnection>()
  /** The callers of upgraded connections, if `isValid` notices all that authenticating them again would. */
  readonly #lasting = new WeakMap<IncomingMessage, HttpCaller>()
  readonly #inFlight = new Set<Promise<void>>()

  constructor(deps: HttpWriteServiceDeps) {
    this.#deps = deps
  }

  serve(request: IncomingMessage, response: ServerResponse, found: FoundRoute): void {
    this.#start(new HttpExchange(request, response, this.#deps.limits), found)
  }

  upgrade(request: IncomingMessage, head: Buffer, gate: FrameGate): void {
    const { limits, clock, onFault } = this.#deps
    this.#admitUpgrade(request).then(
      () => switchToFrames(request, head, gate, { limits, clock, run: this.#start.bind(this) }),
      error => {
        if (!(error instanceof HttpProblem)) onFault(error, `POST ${request.url}`)
        refuseRaw(request.socket, error instanceof HttpProblem ? error.problem : failed)
      },
    )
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

  #start(exchange: Exchange, found: FoundRoute): void {
    const end = () => {
      exchange.release()
      this.#inFlight.delete(serving)
    }
    const serving: Promise<void> = this.#serve(exchange, found).then(end, error => {
      end()
      if (!(error instanceof HttpProblem)) this.#deps.onFault(error, found.key)
      exchange.refuse(error instanceof HttpProblem ? error.problem : failed)
    })
    this.#inFlight.add(serving)
  }

  async #admitUpgrade(request: IncomingMessage): Promise<void> {
    const { callers, subject } = this.#deps
    const caller = await callers.of(request)
    if (request.socket.destroyed) return
    const connection = this.#admitted.get(request.socket) ?? this.#admit(request.socket)
    const crowded = subject.broker().tenantTraffic.admit(caller, connection)
    if (crowded !== null) throw new HttpProblem('BUSY', crowded, closeOthers)
    // Not for a token, whose signing key may be withdrawn.
    const hasPassword = caller.authentication === 'header' && caller.proof?.keysHash != null
    if (hasPassword || request.headers.authorization === undefined) this.#lasting.set(request, caller)
  }

  async #serve(exchange: Exchange, found: FoundRoute): Promise<void> {
    const { callers, limits, pass, subject, changes, waits } = this.#deps
    const { request } = exchange
    const { route } = found
    const known = this.#lasting.get(request)
    const caller = known !== undefined && callers.isValid(known) ? known : await callers.of(request)
    const params = decoded(found.params)
    if (request.socket.destroyed) return
    const connection = this.#admitted.get(request.socket) ?? this.#admit(request.socket)
    // A tenant at its limit can still log in to the console, and read.
    const crowded = route.isAboutSession ? null : subject.broker().tenantTraffic.admit(caller, connection)
    if (crowded !== null) {
      exchange.closeAfter?.()
      throw new HttpProblem('BUSY', crowded, closeOthers)
    }
    const owedMs = this.#owedMs(caller, route)
    if (owedMs > 0) await sleep(this.#deps.clock, owedMs)
    let wait = null as AbortController | null
    const change = { request, caller, route, params }
    try {
      const reading = exchange.read()
      if (!(reading instanceof Promise ? await reading : reading)) return
      let parsed: unknown
      const body = () => (parsed ??= exchange.parse())
      const fault = this.#faultOf(found, params.name, body)
      const verdict = fault && (await fault)
      if (verdict?.do === 'drop') return void request.socket.destroy()
      if (verdict?.do === 'answer') return exchange.respond(refusedReply(injected(verdict.error)))
      // Check the credentials again, because the body may have taken seconds to arrive.
      callers.confirm(caller)
      const run = () => {
        const gateway = this.#gateways.of(subject.broker(), caller)
        return gateway.timed(() =>
          route.run({
            gateway,
            name: params.name,
            url: request.url,
            headers: request.headers,
            params,
            caller,
            sessions: callers.sessions(),
            seen: () => callerViewOf(subject, caller),
            body: body(),
            bodyBytes: exchange.bytes,
            responseBytesMax: Math.min(limits.responses.roomBytes, responseBytesMax),
            signal: () => {
              if (wait !== null) return wait.signal
              // Free the body before a long poll, because producers need the request memory.
              exchange.release()
              wait = waits.begin(() => callers.isValid(caller))
              exchange.watch(wait)
              return wait.signal
            },
          }),
        )
      }
      const reply = await pass(run, () => queueCallOf(found.key, params.name, body))
      if (wait !== null || reply.onUnsent !== undefined) this.#confirmAfterWait(caller, reply)
      changes.note(change, reply)
      if (verdict?.do === 'lose') return void request.socket.destroy()
      exchange.respond(reply)
    } catch (error) {
      changes.note(change, { status: problemStatus[error instanceof HttpProblem ? error.problem.code : 'FAILED'] })
      throw error
    } finally {
      if (wait !== null) waits.end(wait)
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

  #faultOf({ key }: FoundRoute, name: string, body: () => unknown) {
    const { intercept } = this.#deps
    const action = intercept && queueRoute.exec(key)?.[2]
    return action === undefined ? null : intercept?.(action, () => queueCallOf(key, name, body)?.body.topic)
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
}

function queueCallOf(key: string, name: string, body: () => unknown): QueueCall<Reply> | null {
  const [, subject, action] = queueRoute.exec(key) ?? []
  if (action === undefined) return null
  const about = subject === 'groups' ? { group: name, body: Object(body()) } : { group: null, body: { topic: name } }
  return { action, ...about, resultOf: reply => (reply.status === 200 ? Object(reply.body) : null) }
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
