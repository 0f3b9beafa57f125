/** Serves each item of a request at its leader or coordinator, with one request to each node. */
import type { NodeId } from '../../base/ids.ts'

export interface Spread<Item, Result> {
  readonly self: NodeId
  /** -1 if there is none. */
  nodeOf(item: Item): NodeId
  here(item: Item): Promise<Result>
  /** Resolves to one result for each item, or to null if the node does not respond. */
  there(nodeId: NodeId, items: readonly Item[]): Promise<readonly Result[] | null | undefined>
  readonly unreachable: Result
}

/** Returns the results in the order of the items. */
export async function atNodes<Item, Result>(items: readonly Item[], spread: Spread<Item, Result>): Promise<Result[]> {
  const results = items.map(() => spread.unreachable)
  const byNode = Map.groupBy(items.entries(), ([, item]) => spread.nodeOf(item))
  byNode.delete(-1 as NodeId)
  await Promise.all(
    Array.from(byNode, async ([nodeId, entries]) => {
      const some = entries.map(([, item]) => item)
      const found = await (nodeId === spread.self ? Promise.all(some.map(spread.here)) : spread.there(nodeId, some))
      for (const [i, [at]] of entries.entries()) results[at] = found?.[i] ?? spread.unreachable
    }),
  )
  return results
}
