/**
 * Runs one client's commands in order. Consecutive `PUT`s run concurrently, and so do `ACCEPT`s, to share a sync. A
 * `GET` also asks for the records of the equal commands that wait right behind it, so that they share a round trip to the
 * node that has the cursor.
 */
import type { TextReply } from '../../services/text/text-service.ts'
import type { TextContent } from '../../wire/text.ts'
import { CommandSequencer } from '../net/command-order.ts'

/** Executes a command that the client has sent `count` times in a row. It has started by the time the call returns. */
type Work = (count: number) => Promise<TextReply>

export const getsAtOnceMax = 128
/** The most commands of a client that may be without a reply. */
export const commandsAtOnceMax = 1024
/** While this much of its records is not sent yet, a client's next `GET` or `TAKE` waits. */
const unsentCharsMax = 256 * 1024

export class TextCommandRunner {
  readonly #turns = new CommandSequencer()
  readonly #takes = new CommandSequencer()
  /** The equal `GET`s that arrived last, and how many of them have not begun. */
  #row: { readonly text: string; waiting: number } | null = null
  /** The replies to the next commands, last first. Those commands follow without a wait. */
  #replies: TextReply[] = []
  #unsentChars = 0
  #onSent: (() => void) | null = null

  run(content: TextContent, work: Work): Promise<TextReply> {
    const kind = kindOf(content)
    if (!('text' in content) || kind !== 'get') {
      this.#row = null
      if (kind !== 'take') return this.#turns.run(kind, () => work(1))
      return this.#turns.run('accept', () => this.#takes.run(null, () => this.#get({ waiting: 1 }, work)))
    }
    if (this.#row?.text !== content.text) this.#row = { text: content.text, waiting: 0 }
    const row = this.#row
    row.waiting++
    return this.#turns.run(null, () => this.#get(row, work))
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
 * Null for a command that runs alone. A `put` fixes its order in its topic when it starts. A `take` waits at least a
 * second, so it may overlap `ACCEPT`s: it still gets a job that one of them unblocks.
 */
export function kindOf(content: TextContent): 'put' | 'get' | 'accept' | 'take' | null {
  const text = 'text' in content ? content.text : ''
  if (text.startsWith('PUT ') || text.startsWith('LATER ')) return 'put'
  if (text.startsWith('GET ')) return 'get'
  if (text.startsWith('ACCEPT ')) return 'accept'
  return /^TAKE \S+ \S+ [1-9]\d{3}/.test(text) ? 'take' : null
}
