/** What the HTTP listener decides about a queue client's lasting connection. `writes/frame-upgrade.ts` opens it. */
import type { IncomingMessage } from 'node:http'
import { framesPath, framesProtocol } from '../../wire/queue-frames.ts'
import type { RateLimitedLog } from '../logging/log.ts'
import { hasBody } from './answer.ts'
import type { Problem } from './problem.ts'
import type { FoundRoute } from './route.ts'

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
