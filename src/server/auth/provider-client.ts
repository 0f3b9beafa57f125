/**
 * Sends requests to the identity provider, through `HTTPS_PROXY` where that applies. The variable is often set only for
 * the object store, so a proxy that does not work must not stop logins: the client then connects directly, and warns.
 *
 * The two connections race, and the proxy has a head start. A slow proxy thus still works where nothing else does. Only
 * the first connection to be ready gets the request, because a login's code can be redeemed only once.
 */
import type { ClientRequest } from 'node:http'
import type { Clock } from '../../io/clock.ts'
import type { Environment } from '../../platform/store/credentials.ts'
import { untrustedCode } from '../../platform/store/failures.ts'
import {
  finishRequest,
  type HttpRequest,
  openRequest,
  sendRequest,
  type WholeResponse,
} from '../../platform/store/http-request.ts'
import { proxyFailure, proxyFor } from '../../platform/store/proxy.ts'
import type { Logger } from '../logging/log.ts'

/** The libraries allow five seconds for a request, which leaves four for a direct connection. */
export const headStartMs = 1_000
const responseBytesMax = 4 << 20

/** What the OpenID and JOSE libraries pass to `fetch`. */
interface ProviderRequest {
  readonly method: string
  readonly headers: Headers | Record<string, string>
  readonly body?: unknown
  readonly signal?: AbortSignal | undefined
}

export class ProviderClient {
  readonly #environment: Environment
  readonly #clock: Clock
  readonly #log: Logger
  #hasWarned = false

  constructor(environment: Environment, clock: Clock, log: Logger) {
    this.#environment = environment
    this.#clock = clock
    this.#log = log
  }

  /** Follows no redirect, and rejects like the global `fetch`. A body must be a form. */
  readonly fetch = async (target: string, { method, headers, body, signal }: ProviderRequest): Promise<Response> => {
    const url = new URL(target)
    const proxy = this.#proxyFor(url)
    const form = body == null ? undefined : String(body)
    const request = {
      proxy,
      method,
      headers: Object.fromEntries(new Headers(headers)),
      body: form,
      signal,
      responseBytesMax,
    }
    try {
      if (proxy === null) return responseOf(await sendRequest(url, request))
      return responseOf(await finishRequest(await this.#connect(url, proxy, request), request))
    } catch (cause) {
      throw signal?.aborted ? signal.reason : new TypeError('fetch failed', { cause })
    }
  }

  #proxyFor(url: URL): URL | null {
    try {
      return proxyFor(url, this.#environment)
    } catch (error) {
      this.#warn(url, (error as Error).message)
      return null
    }
  }

  /** Returns a request that has a TLS connection to the provider, and has sent nothing yet. */
  async #connect(url: URL, proxy: URL, request: HttpRequest): Promise<ClientRequest> {
    const tunnel = open(url, request)
    const attempts = [tunnel]
    const late = Promise.withResolvers<void>()
    const timer = this.#clock.setTimer(headStartMs, late.resolve)
    let why = `the proxy ${proxy.host} opened no tunnel within ${headStartMs} ms`
    let isProxyAtFault = true
    let winner: ClientRequest | null = null
    tunnel.ready.catch(error => {
      why = proxyFailure(error, proxy).message
      late.resolve()
    })
    const direct = late.promise.then(() => {
      request.signal?.throwIfAborted()
      if (winner !== null) return winner
      const attempt = open(url, { ...request, proxy: null })
      attempts.push(attempt)
      return attempt.ready
    })
    try {
      winner = await Promise.any([tunnel.ready, direct])
      return winner
    } catch (error) {
      const [throughProxy, directly] = (error as AggregateError).errors
      // The proxy has worked if it has brought the provider's certificate.
      isProxyAtFault = !untrustedCode.test(String(throughProxy.code))
      throw isProxyAtFault ? directly : throughProxy
    } finally {
      timer.cancel()
      for (const { sent } of attempts) if (sent !== winner) sent.destroy()
      if (winner === tunnel.sent) this.#hasWarned = false
      else if (isProxyAtFault) this.#warn(url, why)
    }
  }

  #warn(url: URL, why: string): void {
    const advice = `correct HTTPS_PROXY, or put ${url.hostname} into NO_PROXY`
    if (!this.#hasWarned) this.#log.warn(`connecting to the identity provider without the proxy (${why}); ${advice}`)
    this.#hasWarned = true
  }
}

function open(url: URL, request: HttpRequest) {
  const { signal } = request
  const sent = openRequest(url, request)
  const ready = new Promise<ClientRequest>((resolve, reject) => {
    // A request that waits for a tunnel reports its abort only when the tunnel ends.
    signal?.addEventListener('abort', () => reject(signal.reason), { once: true })
    sent.on('error', reject).on('socket', socket => {
      if (socket.connecting) socket.once('secureConnect', () => resolve(sent))
      else resolve(sent)
    })
  })
  return { sent, ready }
}

function responseOf({ status, headers, body }: WholeResponse): Response {
  const pairs = Object.entries(headers).map(([name, value]): [string, string] => [name, String(value)])
  return new Response(body.length === 0 ? null : body, { status, headers: pairs })
}
