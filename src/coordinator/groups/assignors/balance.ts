/**
 * Places items in bins as evenly as possible, and moves few of those that are placed already. The items of a pool are interchangeable,
 * and each pool may only use certain bins.
 *
 * The search works on counts. Unplaced items go to the lightest bins. Then a heaviest bin passes an item to a bin with at least two
 * fewer, directly or along a path of bins that each pass on an item of another pool. Where no such path exists, the placement is optimal
 * (it is a semi-matching without a cost-reducing path). Only the final counts decide which items move.
 */

export const unplaced = -1

export interface Pool {
  /** At least one, each once. */
  readonly bins: readonly number[]
  /** For each item, one of `bins` or `unplaced`. */
  readonly items: readonly number[]
}

export interface Balanced {
  /** For each pool, the bin of each item. */
  readonly placements: readonly (readonly number[])[]
  /** The work that the search took. */
  readonly steps: number
}

/** Bounds the search, per item and usable bin of a pool. Past it the placement is valid but less even, and the next run continues. */
const stepsPerInputMax = 500
/** A bin compares this many direct receivers and chooses the best. */
const receiversComparedMax = 8

interface Bin {
  readonly index: number
  load: number
  /** Only those with items. */
  readonly shares: Set<Share>
  /** No path from it leads to a lighter bin, and later searches, which start no heavier, need not enter it. */
  isSettled: boolean
}

/** The items of one pool in one bin. */
interface Share {
  readonly bin: Bin
  readonly pool: PoolState
  count: number
  /** The items that were here before. */
  readonly previous: number[]
  /** The key in the pool's heap: the bin's load when the heap last looked. */
  knownLoad: number
}

interface PoolState {
  readonly shares: Share[]
  /** The same shares, as a binary heap by `knownLoad`. */
  heap: Share[]
  unplacedItems: number[]
  isSettled: boolean
}

/** A share gives up an item. Unless its bin is the path's first, it gets another pool's item in exchange. */
interface Path {
  readonly giver: Share
  readonly before: { readonly taker: Share; readonly path: Path } | null
}

export function balance(binCount: number, pools: readonly Pool[]): Balanced {
  const bins = Array.from(
    { length: binCount },
    (_, index): Bin => ({ index, load: 0, shares: new Set(), isSettled: false }),
  )
  const states = pools.map(pool => stateOf(pool, bins))
  const inputSize = pools.reduce((sum, pool) => sum + pool.bins.length + pool.items.length, 0)
  const search = new Search(inputSize * stepsPerInputMax)
  // Pools with few bins have the least choice.
  for (const pool of states.toSorted((a, b) => a.shares.length - b.shares.length)) search.fill(pool)
  search.level(bins)
  return { placements: states.map((state, pool) => placementOf(state, pools[pool]!.items.length)), steps: search.steps }
}

function stateOf({ bins: usable, items }: Pool, bins: readonly Bin[]): PoolState {
  const pool: PoolState = { shares: [], heap: [], unplacedItems: [], isSettled: false }
  const byBin = new Map<number, Share>()
  for (const index of usable) {
    const share = { bin: bins[index]!, pool, count: 0, previous: [], knownLoad: 0 }
    pool.shares.push(share)
    byBin.set(index, share)
  }
  items.forEach((bin, item) => {
    const share = byBin.get(bin)
    if (share === undefined) {
      pool.unplacedItems.push(item)
      return
    }
    share.previous.push(item)
    add(share, 1)
  })
  return pool
}

function add(share: Share, count: 1 | -1): void {
  share.count += count
  share.bin.load += count
  if (share.count === 0) share.bin.shares.delete(share)
  else share.bin.shares.add(share)
}

class Search {
  steps = 0
  readonly #stepsMax: number

  constructor(stepsMax: number) {
    this.#stepsMax = stepsMax
  }

  fill(pool: PoolState): void {
    for (const share of pool.shares) share.knownLoad = share.bin.load
    pool.heap = pool.shares.toSorted((a, b) => a.knownLoad - b.knownLoad)
    for (const _ of pool.unplacedItems) add(this.#lightest(pool), 1)
  }

  level(bins: readonly Bin[]): void {
    const byLoad = Map.groupBy(bins, ({ load }) => load)
    const enter = (bin: Bin) => byLoad.get(bin.load)?.push(bin) ?? byLoad.set(bin.load, [bin])
    for (let load = bins.reduce((max, bin) => Math.max(max, bin.load), 0); load >= 2; load--) {
      for (const bin of byLoad.get(load) ?? []) {
        if (this.steps > this.#stepsMax) return
        if (bin.load !== load || bin.isSettled) continue
        const path = this.#directPath(bin) ?? this.#longerPath(bin)
        if (path === null) continue
        enter(this.#shift(path))
        enter(bin)
      }
    }
  }

  /** An item that moves anyway is passed on rather than one that could stay. */
  #directPath(from: Bin): Path | null {
    let best: { readonly giver: Share; readonly cost: number } | null = null
    let compared = 0
    for (const giver of from.shares) {
      const { load } = this.#lightest(giver.pool).bin
      if (load > from.load - 2) continue
      const cost = load + (giver.count > giver.previous.length ? 0 : from.load)
      if (best === null || cost < best.cost) best = { giver, cost }
      if (++compared === receiversComparedMax) break
    }
    return best === null ? null : { giver: best.giver, before: null }
  }

  /** Breadth first, over pools. If it finds no path, all that it reached is settled. */
  #longerPath(from: Bin): Path | null {
    const paths = new Map([...from.shares].map((giver): [PoolState, Path] => [giver.pool, { giver, before: null }]))
    const reached = new Set([from])
    for (const [pool, path] of paths) {
      for (const taker of pool.isSettled ? [] : pool.shares) {
        this.steps++
        if (taker.bin.isSettled || reached.has(taker.bin)) continue
        reached.add(taker.bin)
        for (const giver of taker.bin.shares) {
          this.steps++
          if (paths.has(giver.pool)) continue
          const longer = { giver, before: { taker, path } }
          if (this.#lightest(giver.pool).bin.load <= from.load - 2) return longer
          paths.set(giver.pool, longer)
        }
      }
    }
    for (const settled of [...reached, ...paths.keys()]) settled.isSettled = true
    return null
  }

  /** Returns the bin that gains an item. */
  #shift(last: Path): Bin {
    const receiver = this.#lightest(last.giver.pool)
    add(receiver, 1)
    for (let path: Path | undefined = last; path !== undefined; path = path.before?.path) {
      add(path.giver, -1)
      if (path.before !== null) add(path.before.taker, 1)
    }
    return receiver.bin
  }

  /**
   * Keys are refreshed only at the top. That is enough: a key is too high only for a bin that has given up an item as the heaviest,
   * and such a bin is never light enough to receive one.
   */
  #lightest({ heap }: PoolState): Share {
    for (;;) {
      this.steps++
      const top = heap[0]!
      if (top.knownLoad >= top.bin.load) return top
      top.knownLoad = top.bin.load
      let at = 0
      for (let child = 1; child < heap.length; child = 2 * at + 1) {
        if (child + 1 < heap.length && heap[child + 1]!.knownLoad < heap[child]!.knownLoad) child++
        if (heap[child]!.knownLoad >= top.knownLoad) break
        heap[at] = heap[child]!
        at = child
      }
      heap[at] = top
    }
  }
}

/** Neighboring items, which are the partitions of one topic, are spread over bins: both those that are given up and those that are dealt. */
function placementOf({ shares, unplacedItems }: PoolState, itemCount: number): number[] {
  const placement = new Array<number>(itemCount).fill(unplaced)
  const moving = [...unplacedItems]
  shares.forEach(({ bin, count, previous }, rank) => {
    previous.forEach((item, position) => {
      if ((position + rank) % previous.length < count) placement[item] = bin.index
      else moving.push(item)
    })
  })
  moving.sort((a, b) => b - a)
  let takers = shares
  for (let round = 0; moving.length > 0; round++) {
    takers = takers.filter(({ count, previous }) => count - previous.length > round)
    for (const { bin } of takers) placement[moving.pop()!] = bin.index
  }
  return placement
}
