/**
 * The balancing algorithm of the assignors. It places items (usually partitions) in bins (usually members) as evenly as
 * possible, and moves few of the items that are placed already. A pool is a set of interchangeable items that may only
 * use certain bins.
 *
 * The search works on counts. Unplaced items go to the lightest bins. Then a heaviest bin passes an item to a bin with
 * at least two fewer, directly or along a path of bins that each pass on an item of another pool. Where no such path
 * exists, the placement is optimal (it is a semi-matching without a cost-reducing path). Only the final counts decide
 * which items move.
 */

export const unplaced = -1

export interface Pool {
  /**
   * The bins (usually members) that may receive this pool's items (usually partitions): at least one, without
   * duplicates.
   */
  readonly bins: readonly number[]
  /** The current bin of each item: one of `bins`, or `unplaced`. */
  readonly items: readonly number[]
}

export interface Balanced {
  /** For each pool, the bin of each item. */
  readonly placements: readonly (readonly number[])[]
  /** The number of steps that the search took. */
  readonly steps: number
}

/**
 * Limits the balancing search to this many steps per unit of input (an item, or a bin that a pool may use). At the
 * limit the assignment is valid but less even, and the next run improves it.
 */
const stepsPerInputMax = 500
/**
 * When an overloaded bin (member) gives away an item (partition), at most this many receiving bins are compared to
 * choose the best.
 */
const receiversComparedMax = 8

interface Bin {
  readonly index: number
  load: number
  /** This bin's items, grouped by pool. A pool with no items in this bin has no entry. */
  readonly shares: Set<Share>
  /**
   * True once a search has found no way to move an item from this bin to a lighter bin. Later searches start from bins
   * that are no heavier, so they skip this bin.
   */
  isSettled: boolean
}

/** The items (usually partitions) of one pool of interchangeable items that are in one bin (usually a member). */
interface Share {
  readonly bin: Bin
  readonly pool: PoolState
  count: number
  /** The items that were in this bin before this run. */
  readonly previous: number[]
  /** The sort key in `PoolState.heap`: the bin's item count when this key was last refreshed. */
  knownLoad: number
}

interface PoolState {
  readonly shares: Share[]
  /** The entries of `shares` as a binary min-heap by `knownLoad`, for finding the bin with the fewest items. */
  heap: Share[]
  unplacedItems: number[]
  isSettled: boolean
}

/**
 * A sequence of item moves between bins, which ends with `giver` giving up an item. Each bin on the path except the
 * first receives an item of another pool in exchange.
 */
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
  const search = new BinBalancer(inputSize * stepsPerInputMax)
  // First place the items of the pools that may use the fewest bins, because those items have the least choice.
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

class BinBalancer {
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

  /**
   * Finds a single move of an item from `from` to a bin with at least two items fewer. Prefers an item that is being
   * reassigned anyway to one that could stay in its previous bin.
   */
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

  /**
   * Searches breadth-first for a sequence of moves from `from` to a lighter bin. If there is none, marks all visited
   * bins and pools with `isSettled`, so that later searches skip them.
   */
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

  /** Performs the moves of a path, and returns the bin that gains an item. */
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
   * Returns the pool's entry for the bin with the fewest items. Only the key at the top of the heap is refreshed. That
   * is enough: a stale key is too high only if its bin gave up an item while it was the heaviest, and such a bin is
   * never light enough to receive an item.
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

/**
 * Turns the final item counts per bin into a bin for each item. Adjacent items are partitions of one topic, so they are
 * spread over the bins, both when choosing the items that leave a bin and when placing those items.
 */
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
