/** Sends the responses that are produced while they are sent. Their number is bounded, and each goes at the pace of its client. */

import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { HttpProblem } from './problem.ts'
import type { Streamed } from './route.ts'

const streamsMax = 64

export interface StreamParts {
  readonly signal: AbortSignal
  /** Called before each chunk is sent. It waits for the client's quotas, and throws if the client may no longer read. */
  readonly beforeChunk: () => Promise<void>
}

export class Streams {
  #open = 0

  /** Throws `HttpProblem` when there are too many. */
  requireRoom(): void {
    if (this.#open < streamsMax) return
    throw new HttpProblem('BUSY', `${streamsMax} responses are being streamed`, 'try again in a moment')
  }

  /** Rejects with what the chunks threw, after it has closed the connection. */
  async send(
    request: IncomingMessage,
    response: ServerResponse,
    streamed: Streamed,
    parts: StreamParts,
  ): Promise<void> {
    const { signal, beforeChunk } = parts
    this.#open++
    try {
      response.writeHead(200, headersOf(streamed))
      if (request.method !== 'HEAD') {
        response.flushHeaders()
        for await (const chunk of streamed.chunks) {
          await beforeChunk()
          signal.throwIfAborted()
          // An empty chunk sends nothing, but shows that the route is at work.
          if (chunk.length === 0) request.socket.setTimeout(request.socket.timeout ?? 0)
          else if (!response.write(chunk)) await once(response, 'drain', { signal })
        }
        // A route that ends early for the signal has not sent everything.
        signal.throwIfAborted()
      }
      response.end()
    } catch (error) {
      request.socket.destroy()
      if (!signal.aborted) throw error
    } finally {
      this.#open--
    }
  }
}

function headersOf({ contentType, fileName }: Streamed): Record<string, string> {
  return {
    'content-type': contentType,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    // nginx would hold back progress and live records.
    'x-accel-buffering': 'no',
    ...(fileName !== null && { 'content-disposition': `attachment; filename="${fileName.replace(/[^\w.-]/g, '_')}"` }),
  }
}
