/** Answers that need no route: a status and an object, on a request or on a socket that Node has no response for. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { nowMs } from '../../platform/real-time.ts'
import { type Problem, problemStatus } from './problem.ts'

/** Imported as a module, Node would load its whole fetch and WebSocket client for the names that this module exports too. */
const http = process.getBuiltinModule('node:http')

export const methods = 'GET, HEAD, OPTIONS'

/** What is left of the request is not read: the connection ends with the answer. */
export function refuse(request: IncomingMessage, response: ServerResponse, refusal: Problem, allow = methods): void {
  if ((hasBody(request) && !request.readableEnded) || refusal.code === 'BAD_REQUEST')
    response.setHeader('connection', 'close')
  response.setHeaders(new Map(Object.entries(headersOf(refusal, request, allow))))
  answer(request, response, problemStatus[refusal.code], refusal)
}

/** Returns the size of the body. */
export function answer({ method }: IncomingMessage, response: ServerResponse, status: number, value: unknown): number {
  const body = `${JSON.stringify(value)}\n`
  const headers = { ...answerHeaders, 'content-length': Buffer.byteLength(body) }
  response.writeHead(status, headers).end(method === 'HEAD' ? undefined : body)
  return headers['content-length']
}

/** What else a refusal must say (RFC 9110, 15.5.2, 15.5.6 and 15.5.22). */
export function headersOf(
  { code }: Problem,
  request: IncomingMessage | null,
  allow = methods,
): Readonly<Record<string, string>> {
  if (code === 'METHOD_NOT_ALLOWED') return { allow }
  if (code === 'LOGIN_REQUIRED') {
    // For the scheme Basic, a browser would open its own dialog over the console's login page.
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

/** On a socket that Node has no response for. */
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
