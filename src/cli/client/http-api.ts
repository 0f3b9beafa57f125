/**
 * Requests to the broker's HTTP port, for information that the Kafka protocol cannot carry. If nothing responds there,
 * or the server is not tidelog, the error says so in one line.
 */
import type { ConnectionOptions } from 'node:tls'
import { exitCodes } from '../../base/errors.ts'
import { type Address, addressText, isLoopback, parseAddress } from '../../platform/sockets/address.ts'
import { sendRequest } from '../../platform/store/http-request.ts'
import { CliError, everyError } from '../terminal/failure.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { parseBrokers } from './brokers.ts'
import { clientSecurity, httpAuthorization } from './client-config.ts'

const answerMsMax = 10_000
/** About the longest string that V8 can hold. */
const responseBytesMax = 500 << 20

export interface HttpResponse {
  readonly status: number
  readonly body: unknown
}

/** Requests a JSON document. Rejects with exit code 3 if the server does not respond. */
export async function askHttp(address: Address, path: string): Promise<HttpResponse> {
  const { status, text } = await askText(address, path)
  return { status, body: parsed(text) }
}

export async function askText(
  address: Address,
  path: string,
): Promise<{ readonly status: number; readonly text: string }> {
  // A readiness probe must not depend on the identity provider.
  const authorization = await httpAuthorization().catch(error => (path === '/readyz' ? null : Promise.reject(error)))
  const headers = authorization === null ? {} : { authorization }
  try {
    return await send(address, path, headers, clientSecurity().tls)
  } catch (error) {
    // `/readyz` is public, so on the same machine it may be retried over TLS without verifying the certificate.
    const mayTryAnyBroker = clientSecurity().tls === undefined && isLoopback(address.host) && path === '/readyz'
    const answer = mayTryAnyBroker
      ? await send(address, path, headers, { rejectUnauthorized: false }).catch(() => null)
      : null
    if (answer !== null) return answer
    throw new CliError(exitCodes.unreachable, noAnswer(urlOf(address), error))
  }
}

async function send(
  address: Address,
  path: string,
  headers: Readonly<{ authorization?: string }>,
  tls: ConnectionOptions | undefined,
): Promise<{ readonly status: number; readonly text: string }> {
  const url = new URL(`${tls === undefined ? 'http' : 'https'}://${addressText(address)}${path}`)
  const signal = AbortSignal.timeout(answerMsMax)
  const { status, body } = await sendRequest(url, { proxy: null, headers, tls, signal, responseBytesMax })
  return { status, text: body.toString() }
}

/** Requests a resource of `/api/v1`. Throws unless the response is a JSON object with status 200. */
export async function askApi(address: Address, path: string): Promise<unknown> {
  const { status, body } = await askHttp(address, path)
  if (status === 200 && isObject(body)) return body
  throw refusalIn(address, { status, body })
}

/** For a response that lacks fields. `what` names its subject. */
export const otherRelease = (what: string) =>
  new CliError(
    exitCodes.runtime,
    `the broker’s description of ${what} has an unsupported version: use the command line of the broker's release, or of the next one`,
  )

/** Builds the error for an unexpected response. Uses the broker's message if a tidelog broker sent the response. */
export function refusalIn(address: Address, { status, body }: HttpResponse): CliError {
  const { code, message, hint } = isObject(body) ? body : {}
  if (typeof code !== 'string' || typeof message !== 'string') {
    return new CliError(exitCodes.runtime, `the server at ${urlOf(address)} is not tidelog: ${notOffered}`)
  }
  const todo = typeof hint === 'string' && hint !== '' ? `; ${hint}` : ''
  if (code === 'LOGIN_REQUIRED' || code === 'NOT_ALLOWED') return new CliError(exitCodes.denied, `${message}${todo}`)
  return new CliError(
    status === 404 ? exitCodes.notFound : status === 503 ? exitCodes.unhealthy : exitCodes.runtime,
    `${message}${todo}`,
  )
}

/**
 * Throws if a guessed HTTP address (the default port) belongs to another broker. The Kafka port that the HTTP API
 * reports must be one of the ports in `--brokers`.
 */
export async function requireSameBroker(
  { address, isCertain, isBrokerSilent }: HttpEndpoint,
  { brokers }: BrokerFlags,
): Promise<void> {
  if (isCertain) return
  const node = await askApi(address, '/api/v1/node')
  const { doors } = isObject(node) ? node : {}
  const { kafka } = isObject(doors) ? doors : {}
  const said = typeof kafka === 'string' ? parseAddress(kafka) : null
  if (said === null || parseBrokers(brokers).some(({ port }) => port === said.port)) return
  // If no Kafka listener responded, the broker may have been starting, and its HTTP API reports only its first
  // listener. The error is then retriable: on the next try the broker reports its HTTP port itself.
  throw new CliError(
    isBrokerSilent === true ? exitCodes.unreachable : exitCodes.runtime,
    `${urlOf(address)} belongs to another broker (${addressText(said)}); give this broker’s HTTP address with --http HOST:PORT`,
  )
}

export const notOffered =
  'this broker does not support it; if it has another HTTP port, give that with --http HOST:PORT'

/** The URL for messages, with the scheme that the command uses. */
export function urlOf(address: Address): string {
  return `${clientSecurity().tls === undefined ? 'http' : 'https'}://${addressText(address)}`
}

function noAnswer(url: string, error: unknown): string {
  const codes = everyError(error).map(each => (each as { code?: unknown }).code)
  const why = codes.includes('ECONNREFUSED') ? `nothing is listening at ${url}` : `${url} does not respond`
  return `${why}; give the broker’s HTTP address with --http HOST:PORT`
}

export function parsed(text: string): unknown {
  try {
    return JSON.parse(text) as unknown
  } catch {
    return null
  }
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

export interface HttpEndpoint {
  readonly address: Address
  /** False if the address is a guess that neither the user nor the broker confirmed. */
  readonly isCertain: boolean
  /** No Kafka listener responded: the broker may still be starting. */
  readonly isBrokerSilent?: boolean
}
