/** The text protocol as a service of connections: commands in their order, replies as frames or lines. */

import type { ConnectionContext } from '../../broker/request/context.ts'
import type { TextReply } from '../../broker/text/text-service.ts'
import { monotonicMs } from '../../platform/real-time.ts'
import { encodeTextReply, type TextContent, type TextFrame, type TextMode } from '../../wire/text.ts'
import { CommandTurns } from '../net/command-order.ts'
import type { SentAnswer, Service } from '../net/connection.ts'

/** Calls back if the client goes while a command waits. Returns the function that ends the watch. */
export type WatchClient = (onGone: () => void) => () => void

/** `echo TAKE … | nc` ends its input right behind the command, and still wants the reply. A later end means that the client is gone. */
const endOfInputMsMax = 250

/** One client, as it is served. */
export interface ServedClient {
  /** Answers one command. It has begun when the call returns. */
  run(content: TextContent, watch: WatchClient): Promise<TextReply>
  /** Whether it has yet to log in. */
  readonly isGuest?: boolean
  readonly whyOver?: string | null
}

export function textService(clientOf: (connection: ConnectionContext) => ServedClient): Service<TextFrame> {
  const known = new WeakMap<ConnectionContext, { readonly client: ServedClient; readonly turns: CommandTurns }>()
  const visitOf = (connection: ConnectionContext) => {
    const visit = known.get(connection) ?? { client: clientOf(connection), turns: new CommandTurns() }
    known.set(connection, visit)
    return visit
  }
  return {
    isGuest: connection => visitOf(connection).client.isGuest ?? false,
    whyOver: connection => visitOf(connection).client.whyOver ?? null,
    answerSize: ({ content }) => (isPut(content) ? 'small' : 'large'),
    async answer({ mode, content }, connection) {
      const { client, turns } = visitOf(connection)
      const reply = await turns.run(isPut(content), () => client.run(content, onGone => watch(connection, onGone)))
      return answerOf(mode, reply)
    },
  }
}

/** Those may be under way side by side: each has its place in its topic when it has begun. */
export function isPut(content: TextContent): boolean {
  return 'text' in content && (content.text.startsWith('PUT ') || content.text.startsWith('LATER '))
}

function watch({ signal }: ConnectionContext, onGone: () => void): () => void {
  const beganMs = monotonicMs()
  const onEnd = () => monotonicMs() - beganMs > endOfInputMsMax && onGone()
  signal.addEventListener('abort', onEnd)
  return () => signal.removeEventListener('abort', onEnd)
}

/** Length and text are one buffer: there are clients that take what comes first for all. */
function answerOf(mode: TextMode, { text, line, settled }: TextReply): SentAnswer {
  const bytes = encodeTextReply(mode, mode === 'lines' ? (line ?? text) : text)
  const answer = { chunks: [bytes], length: bytes.length }
  return settled === undefined ? answer : { ...answer, settled }
}
