/**
 * One HTTP request with a response that fits into memory, directly or through a proxy (`proxy.ts`). It follows no
 * redirect, because that would pass credentials on. Only the object store's data has a transport of its own.
 */
import type { Agent, ClientRequest, IncomingHttpHeaders, IncomingMessage } from 'node:http'
import type { ConnectionOptions } from 'node:tls'
import { agentFor, proxyFailure } from './proxy.ts'

export interface HttpRequest {
  /** From `proxyFor`. Null for a direct connection, which every request to a tidelog broker has. */
  readonly proxy: URL | null
  readonly method?: string
  readonly headers: Readonly<Record<string, string>>
  readonly body?: string | Uint8Array | undefined
  readonly tls?: ConnectionOptions | undefined
  /** For a caller that reuses connections. It must come from `agentFor`, with the same proxy. */
  readonly agent?: Agent | undefined
  readonly signal?: AbortSignal | undefined
  readonly responseBytesMax: number
}

export interface WholeResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
}

/** Closes a connection to a proxy that stays silent. Node does not close it when its request is destroyed. */
export const tunnelMsMax = 10_000

/** Rejects with the signal's reason if that aborts. No error quotes the proxy's password. */
export async function sendRequest(url: URL, request: HttpRequest): Promise<WholeResponse> {
  const { proxy, signal } = request
  signal?.throwIfAborted()
  try {
    return await finishRequest(openRequest(url, request), request)
  } catch (error) {
    signal?.throwIfAborted()
    throw proxy === null ? error : proxyFailure(error as Error, proxy)
  }
}

/** Begins to connect, and sends nothing yet. */
export function openRequest(url: URL, { proxy, method, headers, tls, agent, signal }: HttpRequest): ClientRequest {
  const { request } = process.getBuiltinModule(url.protocol === 'https:' ? 'node:https' : 'node:http')
  return request(url, {
    ...tls,
    method,
    // Some firewalls refuse a request without a user agent.
    headers: { 'user-agent': 'tidelog', ...headers },
    agent: agent ?? agentFor(url, proxy, { timeout: tunnelMsMax }),
    signal,
  })
}

/** Sends an opened request, and reads its response. */
export async function finishRequest(sent: ClientRequest, request: HttpRequest): Promise<WholeResponse> {
  const { body, signal, responseBytesMax } = request
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    // A request that waits for a tunnel reports its abort only when the tunnel ends.
    signal?.addEventListener('abort', () => reject(signal.reason), { once: true })
    sent.on('response', resolve).on('error', reject)
    if (sent.destroyed) reject(new Error('the connection was closed'))
    else sent.end(body)
  })
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of response) {
    length += chunk.length
    if (length > responseBytesMax) throw new Error('its response is too long')
    chunks.push(chunk)
  }
  return { status: response.statusCode ?? 0, headers: response.headers, body: Buffer.concat(chunks) }
}
