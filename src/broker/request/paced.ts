/**
 * Tools name all groups or transactional ids in one request. Serving tens of thousands at once would take more memory
 * than a small node has, and block the event loop until the node's lease ends.
 */

import { forEachConcurrently } from '../../base/concurrently.ts'
import { mapInTurns, nextTurn } from '../../io/turns.ts'
import type { RequestContext } from './context.ts'

const itemsAtOnce = 500

/** Like `Promise.all` over `serve`, with a bounded number of items in progress. The first ones start synchronously. */
export async function mapPaced<T, R>(
  { deps }: RequestContext,
  items: Iterable<T>,
  serve: (item: T) => Promise<R> | R,
): Promise<R[]> {
  const all = [...items]
  const results = new Array<R>(all.length)
  let pause: Promise<void> | null = null
  await forEachConcurrently(Math.min(itemsAtOnce, all.length), all.entries(), async ([at, item]) => {
    if (at > 0 && at % itemsAtOnce === 0) pause = nextTurn(deps.clock)
    if (pause !== null) await pause
    results[at] = await serve(item)
  })
  return results
}

/** Like `Promise.all` over `start`, for changes that may all be in progress together. It starts them in turns. */
export async function startInTurns<T, R>(
  { deps }: RequestContext,
  items: Iterable<T>,
  start: (item: T) => Promise<R>,
  itemsOf: (item: T) => number,
): Promise<R[]> {
  const begin = (item: T) => {
    const started = start(item)
    // Prevent an unhandled rejection: this promise is awaited only after the last turn.
    started.catch(() => {})
    return started
  }
  return Promise.all(await mapInTurns(deps.clock, items, begin, itemsOf))
}

/** The cost of a topic in a request, in the items of a turn. */
export const itemsOfTopic = ({ partitions }: { readonly partitions: readonly unknown[] }) => 1 + partitions.length

/** The same for an entry of `byTopic`. */
export const itemsOfEntry = ([, partitions]: readonly [string, readonly unknown[]]) => 1 + partitions.length
