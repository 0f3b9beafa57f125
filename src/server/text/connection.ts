/** The text protocol as a `Service` of connections. It runs commands in order, and sends replies as frames or lines. */

import type { ConnectionContext } from '../../broker/request/context.ts'
import { monotonicMs } from '../../platform/real-time.ts'
import type { TextReply } from '../../services/text/text-service.ts'
import { encodeTextReply, type TextContent, type TextFrame, type TextMode } from '../../wire/text.ts'
import { CommandSequencer } from '../net/command-order.ts'
import type { SentResponse, Service } from '../net/service.ts'

/** Calls `onGone` if the client disconnects while a command waits. Returns the function that ends the watch. */
export type WatchClient = (onGone: () => void) => () => void

/**
 * An end of input within this time after a command is not a disconnect: `echo TAKE … | nc` ends its input at once, and
 * still expects the reply. A later end of input means that the client has disconnected.
 */
const endOfInputMsMax = 250

/** One connected client of the text protocol. */
export interface ServedClient {
  /** Executes one command. The command has started by the time the call returns. */
  run(content: TextContent, watch: WatchClient): Promise<TextReply>
  /** Whether the client still has to authenticate. */
  readonly isUnauthenticated?: boolean
  readonly closeReason?: string | null
}

export function textService(clientOf: (connection: ConnectionContext) => ServedClient): Service<TextFrame> {
  const known = new WeakMap<ConnectionContext, { readonly client: ServedClient; readonly turns: CommandSequencer }>()
  const visitOf = (connection: ConnectionContext) => {
    const visit = known.get(connection) ?? { client: clientOf(connection), turns: new CommandSequencer() }
    known.set(connection, visit)
    return visit
  }
  return {
    isUnauthenticated: connection => visitOf(connection).client.isUnauthenticated ?? false,
    closeReason: connection => visitOf(connection).client.closeReason ?? null,
    responseSize: ({ content }) => (isPut(content) ? 'small' : 'large'),
    async respond({ mode, content }, connection) {
      const { client, turns } = visitOf(connection)
      const reply = await turns.run(isPut(content), () => client.run(content, onGone => watch(connection, onGone)))
      return responseOf(mode, reply)
    },
  }
}

/**
 * Whether the command appends a record. Such commands may run concurrently, because each one's order in its topic is
 * fixed when it starts.
 */
export function isPut(content: TextContent): boolean {
  return 'text' in content && (content.text.startsWith('PUT ') || content.text.startsWith('LATER '))
}

function watch({ signal }: ConnectionContext, onGone: () => void): () => void {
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
