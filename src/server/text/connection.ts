/** The text protocol as a `Service` of connections. It runs commands in order, and sends replies as frames or lines. */

import type { ConnectionContext } from '../../broker/request/context.ts'
import { monotonicMs } from '../../platform/real-time.ts'
import type { TextReply } from '../../services/text/text-service.ts'
import { encodeTextReply, type TextContent, type TextFrame, type TextMode } from '../../wire/text.ts'
import type { SentResponse, Service } from '../net/service.ts'
import { kindOf, TextCommandRunner } from './command-runner.ts'

/** Calls `onGone` if the client disconnects while a command waits. Returns the function that ends the watch. */
export type WatchClient = (onGone: () => void) => () => void

/**
 * An end of input within this time after a command is not a disconnect: `echo TAKE … | nc` ends its input at once, and
 * still expects the reply. A later end of input means that the client has disconnected.
 */
const endOfInputMsMax = 250

const replySizes = { put: 'small', accept: 'small', get: 'medium', take: 'medium', other: 'large' } as const

/** One connected client of the text protocol. */
export interface ServedClient {
  /** Executes a command, which has started by the time the call returns. See `TextService.run` for `count`. */
  run(content: TextContent, watch: WatchClient, count: number): Promise<TextReply>
  /** Whether the client still has to authenticate. */
  readonly isUnauthenticated?: boolean
  readonly closeReason?: string | null
}

export function textService(clientOf: (connection: ConnectionContext) => ServedClient): Service<TextFrame> {
  const known = new WeakMap<ConnectionContext, { readonly client: ServedClient; readonly turns: TextCommandRunner }>()
  const visitOf = (connection: ConnectionContext) => {
    const visit = known.get(connection) ?? { client: clientOf(connection), turns: new TextCommandRunner() }
    known.set(connection, visit)
    return visit
  }
  return {
    isUnauthenticated: connection => visitOf(connection).client.isUnauthenticated ?? false,
    closeReason: connection => visitOf(connection).client.closeReason ?? null,
    responseSize: ({ content }) => replySizes[kindOf(content) ?? 'other'],
    async respond({ mode, content }, connection) {
      const { client, turns } = visitOf(connection)
      const reply = await turns.run(content, count => client.run(content, onGone => watch(connection, onGone), count))
      return responseOf(mode, reply)
    },
  }
}

function watch({ signal, isOpen }: ConnectionContext & { isOpen?: boolean }, onGone: () => void): () => void {
  if (isOpen === false) onGone()
  const beganMs = monotonicMs()
  const onEnd = () => monotonicMs() - beganMs > endOfInputMsMax && onGone()
  signal.addEventListener('abort', onEnd)
  return () => signal.removeEventListener('abort', onEnd)
}

/**
 * Encodes a reply's length and text into one buffer, because some clients assume that their first read returns the
 * whole reply.
 */
function responseOf(mode: TextMode, { text, line, settled }: TextReply): SentResponse {
  const bytes = encodeTextReply(mode, mode === 'lines' ? (line ?? text) : text)
  const response = { chunks: [bytes], length: bytes.length }
  return settled === undefined ? response : { ...response, settled }
}
