/**
 * Runs one client's commands in order. Consecutive `PUT`s run concurrently. A `GET` also asks for the records of the
 * equal commands that wait right behind it, so that they share a round trip to the node that has the cursor.
 */
import type { TextReply } from '../../services/text/text-service.ts'
import type { TextContent } from '../../wire/text.ts'
import { CommandSequencer } from '../net/command-order.ts'

/** Executes a command that the client has sent `count` times in a row. It has started by the time the call returns. */
type Work = (count: number) => Promise<TextReply>

export const getsAtOnceMax = 128
/** While this much of its records is not sent yet, a client's next `GET` waits. */
const unsentCharsMax = 256 * 1024

export class TextCommandRunner {
  readonly #turns = new CommandSequencer()
  /** The equal `GET`s that arrived last, and how many of them have not begun. */
  #row: { readonly text: string; waiting: number } | null = null
  /** The replies to the next commands, last first. Those commands follow without a wait. */
  #replies: TextReply[] = []
  #unsentChars = 0
  #onSent: (() => void) | null = null

  run(content: TextContent, work: Work): Promise<TextReply> {
    if (!('text' in content) || !isGet(content)) {
      this.#row = null
      return this.#turns.run(isPut(content), () => work(1))
    }
    if (this.#row?.text !== content.text) this.#row = { text: content.text, waiting: 0 }
    const row = this.#row
    row.waiting++
    return this.#turns.run(false, () => this.#get(row, work))
  }

  async #get(row: { waiting: number }, work: Work): Promise<TextReply> {
    const count = Math.min(row.waiting--, getsAtOnceMax)
    const known = this.#replies.pop()
    if (known !== undefined) return this.#counted(known)
    while (this.#unsentChars >= unsentCharsMax) {
      await new Promise<void>(resolve => {
        this.#onSent = resolve
      })
    }
    const reply = await work(count)
    this.#replies = reply.more?.toReversed() ?? []
    return this.#counted(reply)
  }

  #counted(reply: TextReply): TextReply {
    const { text, settled } = reply
    if (settled === undefined) return reply
    this.#unsentChars += text.length
    return {
      text,
      settled: isSent => {
        settled(isSent)
        this.#unsentChars -= text.length
        this.#onSent?.()
        this.#onSent = null
      },
    }
  }
}

/**
 * Whether the command appends a record. Such commands may run concurrently, because each one's order in its topic is
 * fixed when it starts.
 */
export function isPut(content: TextContent): boolean {
  return 'text' in content && (content.text.startsWith('PUT ') || content.text.startsWith('LATER '))
}

export const isGet = (content: TextContent): boolean => 'text' in content && content.text.startsWith('GET ')
