/** Sends streamed responses. Their number is limited, and each follows its client's backpressure. */

import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { HttpProblem } from './problem.ts'
import type { StreamedResponse } from './route.ts'

const streamsMax = 64

export interface StreamDeps {
  readonly signal: AbortSignal
  /** Called before each chunk is sent. It waits for the client's quotas, and throws if the client may no longer read. */
  readonly beforeChunk: () => Promise<void>
}

export class ResponseStreams {
  #open = 0

  /** Throws `HttpProblem` if the limit on streams is reached. */
  requireRoom(): void {
    if (this.#open < streamsMax) return
    throw new HttpProblem('BUSY', `${streamsMax} responses are being streamed`, 'try again in a moment')
  }

  /** If the chunk iterator throws, closes the connection and rejects with that error. */
  async send(
    request: IncomingMessage,
    response: ServerResponse,
    streamed: StreamedResponse,
    deps: StreamDeps,
  ): Promise<void> {
    const { signal, beforeChunk } = deps
    this.#open++
    try {
      response.writeHead(200, headersOf(streamed))
      if (request.method !== 'HEAD') {
        response.flushHeaders()
        for await (const chunk of streamed.chunks) {
          await beforeChunk()
          signal.throwIfAborted()
          // A route yields an empty chunk while it is still working. That sends nothing, but resets the idle timeout.
          if (chunk.length === 0) request.socket.setTimeout(request.socket.timeout ?? 0)
          else if (!response.write(chunk)) await once(response, 'drain', { signal })
        }
        // A route that ended early because of the signal has not sent everything, so the response must not look
        // complete.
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

function headersOf({ contentType, fileName }: StreamedResponse): Record<string, string> {
  return {
    'content-type': contentType,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    // Without this, nginx would buffer progress updates and live records.
    'x-accel-buffering': 'no',
    ...(fileName !== null && { 'content-disposition': `attachment; filename="${fileName.replace(/[^\w.-]/g, '_')}"` }),
  }
}
