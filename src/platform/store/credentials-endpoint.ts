/**
 * A client for an HTTP service that exchanges a token for credentials, such as STS or a container's credentials
 * agent. It follows no redirects.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { type Environment, fieldsOf } from './credentials.ts'
import { printable } from './failures.ts'
import { sendRequest } from './http-request.ts'
import { proxyFor } from './proxy.ts'

const requestMsMax = 10_000
const responseBytesMax = 64 * 1024
/**
 * Matches retriable errors that STS, and agents that forward its errors, send with status 400. The last one means that
 * the identity provider is unreachable.
 */
const passingReason = /Throttling|RequestLimitExceeded|IDPCommunicationError|retrieve verification key/

export interface CredentialsResponse {
  readonly status: number
  readonly text: string
}

export class CredentialsEndpoint {
  readonly #url: URL
  readonly #proxy: URL | null
  readonly #clock: Clock

  constructor(url: URL, environment: Environment, clock: Clock) {
    this.#url = url
    this.#proxy = proxyFor(url, environment)
    this.#clock = clock
  }

  /** Sends a POST if there is a body, and a GET otherwise. Rejects with `STORE_BUSY` if no response arrives. */
  async request(headers: Readonly<Record<string, string>>, body?: string | Uint8Array): Promise<CredentialsResponse> {
    const url = this.#url
    const late = new AbortController()
    const timer = this.#clock.setTimer(requestMsMax, () =>
      late.abort(new Error(`no response within ${requestMsMax / 1000} s`)),
    )
    const method = body === undefined ? 'GET' : 'POST'
    const request = { proxy: this.#proxy, method, headers, body, signal: late.signal, responseBytesMax }
    try {
      const response = await sendRequest(url, request)
      return { status: response.status, text: response.body.toString() }
    } catch (error) {
      const { message, code } = error as NodeJS.ErrnoException
      throw new TidelogError('STORE_BUSY', `${url.origin} cannot be reached: ${message || code}`)
    } finally {
      timer.cancel()
    }
  }

  /**
   * Builds the error for a response without credentials. The body of a successful response is never quoted, because it
   * may contain partial credentials.
   */
  refusal(status: number, reason: string, token: string): TidelogError {
    const code = status === 429 || status >= 500 || passingReason.test(reason) ? 'STORE_BUSY' : 'STORE_DENIED'
    const what = status < 300 ? 'sent no credentials' : `refused: ${printable(reason, [token])}`
    return new TidelogError(code, `${this.#url.origin} ${what} (HTTP ${status})`)
  }
}

/** The reason in an error of OAuth or of a JSON API, and otherwise the whole text. */
export function reasonInJson(text: string): string {
  const fields = fieldsOf(text)
  const error = typeof fields['error'] === 'object' ? { ...fields['error'] } : fields
  const names = ['error', 'error_description', 'message']
  return names.flatMap(name => (error as typeof fields)[name] ?? []).join(': ') || text.trim()
}
