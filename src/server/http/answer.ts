/** Writes JSON responses outside the router: to a request, or to a raw socket for which Node has no response object. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { nowMs } from '../../platform/real-time.ts'
import { type Problem, problemStatus, responseTo } from './problem.ts'

/** Loads `node:http` without an ES import, which would also load Node's whole fetch and WebSocket client. */
const http = process.getBuiltinModule('node:http')

export const methods = 'GET, HEAD, OPTIONS'

/** Sends an error response. An unread request body is not drained: the connection closes after the response. */
export function refuse(request: IncomingMessage, response: ServerResponse, refusal: Problem, allow = methods): void {
  if ((hasBody(request) && !request.readableEnded) || refusal.code === 'BAD_REQUEST')
    response.setHeader('connection', 'close')
  response.setHeaders(new Map(Object.entries(headersOf(refusal, request, allow))))
  const { status, body } = responseTo(request.url, refusal)
  sendJson(request, response, status, body)
}

/** Sends a JSON response, and returns the size of its body. */
export function sendJson(
  { method }: IncomingMessage,
  response: ServerResponse,
  status: number,
  value: unknown,
): number {
  const body = `${JSON.stringify(value)}\n`
  const headers = { ...answerHeaders, 'content-length': Buffer.byteLength(body) }
  response.writeHead(status, headers).end(method === 'HEAD' ? undefined : body)
  return headers['content-length']
}

/** The headers that an error response requires (RFC 9110, 15.5.2, 15.5.6 and 15.5.22). */
export function headersOf(
  { code }: Problem,
  request: IncomingMessage | null,
  allow = methods,
): Readonly<Record<string, string>> {
  if (code === 'METHOD_NOT_ALLOWED') return { allow }
  if (code === 'LOGIN_REQUIRED') {
    // Challenge the console with the scheme `Session`. For `Basic`, the browser would open its own password dialog over
    // the console's page.
    const hasLoginPage = request !== null && isFromConsole(request)
    return { 'www-authenticate': hasLoginPage ? 'Session realm="tidelog"' : 'Basic realm="tidelog", charset="UTF-8"' }
  }
  return code === 'UPGRADE_REQUIRED' ? { upgrade: 'websocket', connection: 'Upgrade, close' } : {}
}

const answerHeaders = {
  'content-type': 'application/json; charset=utf-8',
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
} as const

/** Sends an error response on a raw socket, for which Node has no response object. */
export function refuseRaw(socket: Duplex, refusal: Problem): void {
  const status = problemStatus[refusal.code]
  const body = `${JSON.stringify(refusal)}\n`
  const headers = {
    ...answerHeaders,
    ...headersOf(refusal, null),
    'content-length': Buffer.byteLength(body),
    date: new Date(nowMs()).toUTCString(),
    connection: 'close',
  }
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`)
  socket.end(`HTTP/1.1 ${status} ${http.STATUS_CODES[status]}\r\n${lines.join('')}\r\n${body}`, () => socket.destroy())
}

export const isFromConsole = ({ headers }: IncomingMessage): boolean => headers['x-tidelog-console'] !== undefined

export function hasBody({ headers }: IncomingMessage): boolean {
  const length = headers['content-length']
  return headers['transfer-encoding'] !== undefined || (length !== undefined && length !== '0')
}
