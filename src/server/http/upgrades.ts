/**
 * Offers to upgrade to a protocol other than WebSocket. That of a queue client goes to `writes/frame-upgrade.ts`. Any
 * other, such as `curl --http2` makes, is ignored, and its request is served as plain HTTP/1.1.
 */
import type { IncomingMessage, Server } from 'node:http'
import type { Duplex } from 'node:stream'
import { framesPath, framesProtocol } from '../../wire/queue-frames.ts'
import type { RateLimitedLog } from '../logging/log.ts'
import { hasBody } from './answer.ts'
import type { Problem } from './problem.ts'
import type { FoundRoute } from './route.ts'

/** What the listener decides about a queue client's lasting connection. */
export interface FrameGate {
  /** The timeouts of the HTTP port. */
  readonly bounds: Readonly<Record<'requestMsMax' | 'stallMsMax' | 'keepAliveMs' | 'checkMs', number>>
  readonly log: RateLimitedLog
  /** Why the upgrade's headers would not be admitted to a queue route now, or null. */
  refusal(): Problem | null
  routeAt(path: string): FoundRoute | null
  /** Sends a refusal through the rate limiter, because no quota covers it. */
  refuse(refusal: Problem, send: (refusal: Problem) => void): void
  /** Takes the function that closes the connection when the listener closes. */
  onOpen(close: () => void): void
}

export function asksForFrames(request: IncomingMessage): boolean {
  const { method, url, headers } = request
  return headers.upgrade === framesProtocol && method === 'POST' && url === `/${framesPath}` && !hasBody(request)
}

const ofOffer: ReadonlySet<string> = new Set(['upgrade', 'http2-settings'])

/**
 * Hands the connection back to the server, and replays the request without its upgrade headers. Before version 24.9,
 * Node has no other way to decline an upgrade.
 */
export function declineUpgrade(server: Server, request: IncomingMessage, socket: Duplex, head: Buffer): void {
  const { method, url, httpVersion, rawHeaders } = request
  const lines = [`${method} ${url} HTTP/${httpVersion}`]
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const [name = '', value = ''] = rawHeaders.slice(i, i + 2)
    const left = name.toLowerCase() === 'connection' ? withoutOffer(value) : value
    if (!ofOffer.has(name.toLowerCase()) && (left !== '' || value === '')) lines.push(`${name}: ${left}`)
  }
  socket.unshift(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), head]))
  server.emit('encrypted' in socket ? 'secureConnection' : 'connection', socket)
}

function withoutOffer(connection: string): string {
  const options = connection.split(',').map(option => option.trim())
  return options.filter(option => !ofOffer.has(option.toLowerCase())).join(', ')
}
