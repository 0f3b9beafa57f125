/** The registry's lists are made while they are sent, so that a request holds only a small part of one. */
import { withinBudget } from '../../base/memory-budget.ts'
import { itemsOfText } from '../../cluster/schemas/guids.ts'
import type { Turns } from '../../io/turns.ts'
import { RegistryError } from './errors.ts'
import { type Fields, numberIn } from './request.ts'

export type List = AsyncIterable<unknown>

export const chunkChars = 32 * 1024

export const isList = (result: unknown): result is List =>
  typeof result === 'object' && result !== null && Symbol.asyncIterator in result

/** Applies `offset` and `limit`, and describes what is left. A negative limit means none. */
export function paged<T>(
  all: Iterable<T>,
  { offset = 0, limit = -1 }: Fields,
  describe = (one: T): unknown => one,
): List {
  const from = numberIn(offset, 'offset', 0)
  const count = numberIn(limit, 'limit', -1)
  const page = Iterator.from(all)
    .drop(from)
    .take(count < 0 ? Infinity : count)
  return (async function* () {
    for (const one of page) yield describe(one)
  })()
}

/** Passes the list through, and yields to the event loop regularly. With a fast reader, nothing else would yield. */
export async function* inTurns(list: List, turns: Turns): List {
  for await (const one of list) {
    yield one
    const { schema } = one as Fields
    if (turns.isOver(typeof schema === 'string' ? itemsOfText(schema) : 1)) await turns.next()
  }
}

/** The list as JSON. Only the last chunk is shorter than `chunkChars`. */
export async function* chunksOf(list: List, before = '', after = ''): AsyncGenerator<string, void> {
  let chunk = `${before}[`
  let separator = ''
  for await (const one of list) {
    chunk += separator
    separator = ','
    for (const piece of piecesOf(one)) {
      chunk += piece
      if (chunk.length < chunkChars) continue
      yield chunk
      chunk = ''
    }
  }
  yield `${chunk}]${after}\n`
}

/** A schema's text can be many chunks long. */
function* piecesOf(item: unknown): Generator<string> {
  const { schema } = item as Fields
  if (typeof schema !== 'string') return yield JSON.stringify(item)
  yield `${JSON.stringify({ ...(item as Fields), schema: undefined }).slice(0, -1)},"schema":"`
  for (let at = 0; at < schema.length; at += chunkChars)
    yield JSON.stringify(schema.slice(at, at + chunkChars)).slice(1, -1)
  yield '"}'
}

/** For the Kafka port, whose responses are whole. */
export async function collected(list: List): Promise<unknown[]> {
  const all = []
  let charsLeft = withinBudget('gateway', 16 << 20)
  for await (const one of list) {
    charsLeft -= JSON.stringify(one).length
    if (charsLeft < 0)
      throw new RegistryError('invalidRequest', 'The list is too large. Read it in parts, with offset and limit.')
    all.push(one)
  }
  return all
}
