/**
 * Plans which partitions get another writer, so that nodes serve about the same bytes per second and, secondarily, lead
 * about the same number of partitions (decision 48). This is a pure function of a
 * snapshot, and `balancer.ts` decides when to call it.
 *
 * Every threshold has hysteresis: starting to move needs a larger imbalance than continuing. A plan therefore ends well
 * inside the limits that would start the next one, and measurement noise moves nothing.
 */
import type { NodeId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'

export interface WrittenPartition {
  readonly partition: PartitionId
  readonly writer: NodeId
  readonly replicas: readonly NodeId[]
  /** Bytes per second, produced plus fetched. */
  readonly bytes: number
  readonly isMovable: boolean
  /** The zone from which most of the partition's records are produced. */
  readonly zone?: string | undefined
}

export interface WriterMove {
  readonly partition: PartitionId
  readonly from: NodeId
  readonly to: NodeId
}

/**
 * A node is out of balance if it deviates from the mean by this fraction and, for bytes, also by `offBytesMin` bytes
 * per second.
 */
const offShare = 0.1
const offBytesMin = 1_000_000
/**
 * A moved partition's byte rate may be at most this fraction of the difference between the two nodes' rates: `begin`
 * for a plan's first move, `continue` for later ones. Moving the whole difference would only swap the nodes' loads.
 */
const gapShares = { begin: 0.6, continue: 0.8 }
/** How many partitions are searched for one that already has a replica on its new writer. */
const searchedMax = 64

export const meanOf = (values: readonly number[]) => values.reduce((sum, one) => sum + one, 0) / (values.length || 1)

/** How far a node's bytes per second may deviate from the mean. */
export const bytesTolerance = (mean: number) => Math.max(offShare * mean, offBytesMin)

/** Whether the per-node counts of writers, or of replicas, are out of balance. */
export function isUneven(counts: readonly number[]): boolean {
  const mean = meanOf(counts)
  const least = Math.min(...counts)
  const most = Math.max(...counts)
  return most - least >= 2 && Math.max(most - mean, mean - least) > offShare * mean
}

interface Writer {
  readonly nodeId: NodeId
  bytes: number
  count: number
  /** The node's movable partitions, highest byte rate first. Partitions with equal rates keep their input order. */
  readonly movable: WrittenPartition[]
  movableBytes: number
}

/**
 * Plans which partitions change their writer among `nodes`. `byBytes` means that the byte rates have been uneven for
 * long enough. `byCount` means that the partition counts have changed since the last plan. No partition moves twice.
 */
export function planWriters(
  nodes: readonly NodeId[],
  partitions: readonly WrittenPartition[],
  { byBytes, byCount }: { readonly byBytes: boolean; readonly byCount: boolean },
): WriterMove[] {
  const writers = writersOf(nodes, partitions)
  const mean = meanOf(writers.map(({ bytes }) => bytes))
  const tolerance = bytesTolerance(mean)
  const moves: WriterMove[] = []
  const repeat = (pick: Pick) => {
    while (moveOne(writers, pick, moves));
  }
  const isOff = writers.some(({ bytes }) => Math.abs(bytes - mean) > tolerance)
  if (byBytes && isOff && moveOne(writers, byBytesOf(tolerance, gapShares.begin), moves)) {
    repeat(byBytesOf(tolerance / 2, gapShares.continue))
  }
  const counts = writers.map(({ count }) => count)
  if ((byCount || moves.length > 0) && isUneven(counts)) repeat(byCountOf(tolerance, meanOf(counts)))
  return moves
}

function writersOf(nodes: readonly NodeId[], partitions: readonly WrittenPartition[]): Writer[] {
  const byWriter = Map.groupBy(partitions, ({ writer }) => writer)
  const sum = (some: readonly WrittenPartition[]) => some.reduce((total, { bytes }) => total + bytes, 0)
  return nodes.map(nodeId => {
    const own = byWriter.get(nodeId) ?? []
    const movable = own.filter(({ isMovable }) => isMovable).sort((a, b) => b.bytes - a.bytes)
    return { nodeId, bytes: sum(own), count: own.length, movable, movableBytes: sum(movable) }
  })
}

interface Pick {
  readonly by: 'bytes' | 'count'
  /** Whether the loads of two nodes differ enough for a move. */
  readonly isApart: (from: Writer, to: Writer) => boolean
  /** Returns the index in `from.movable` of the partition to move, or -1 if no move helps. */
  readonly choose: (from: Writer, to: Writer) => number
}

/**
 * Plans one move between the two nodes whose loads differ most, among the pairs that a move would improve. Returns
 * whether a move was found.
 */
function moveOne(writers: Writer[], { by, isApart, choose }: Pick, moves: WriterMove[]): boolean {
  writers.sort((a, b) => a[by] - b[by] || a.nodeId - b.nodeId)
  const givers = writers.filter(({ movable }) => movable.length > 0).reverse()
  for (const to of writers) {
    for (const from of givers) {
      if (!isApart(from, to)) break
      const at = choose(from, to)
      if (at < 0) continue
      const [{ partition, bytes }] = from.movable.splice(at, 1) as [WrittenPartition]
      from.movableBytes -= bytes
      from.bytes -= bytes
      from.count--
      to.bytes += bytes
      to.count++
      moves.push({ partition, from: from.nodeId, to: to.nodeId })
      return true
    }
  }
  return false
}

function byBytesOf(gapMin: number, gapShare: number): Pick {
  const choose = (from: Writer, to: Writer) => {
    const gap = from.bytes - to.bytes
    const first = firstWithin(from, gap * gapShare)
    // If one hot partition causes the imbalance, moving all the quiet ones away does not help, so sum up only the quiet
    // ones' traffic.
    let helpful = from.movableBytes
    for (let at = 0; at < first; at++) helpful -= (from.movable[at] as WrittenPartition).bytes
    if (first === from.movable.length || helpful < gapMin / 2) return -1
    const half = firstWithin(from, gap / 2)
    const narrows = (at: number) => Math.min(bytesAt(from, at), gap - bytesAt(from, at))
    return half > first && narrows(half - 1) > narrows(half) ? half - 1 : withReplica(from, to, half)
  }
  return { by: 'bytes', isApart: (from, to) => from.bytes - to.bytes > gapMin, choose }
}

/**
 * The strategy that evens out partition counts, but never at the expense of the byte rates. The moved partition must
 * also reduce the difference between the two nodes' rates, leave it small, or have almost no traffic.
 */
function byCountOf(tolerance: number, meanCount: number): Pick {
  const negligible = tolerance / 8 / meanCount
  const choose = (from: Writer, to: Writer) => {
    const gap = from.bytes - to.bytes
    const narrowing = firstWithin(from, Math.max(gap / 2, 0))
    if (narrowing < from.movable.length) return withReplica(from, to, narrowing)
    const last = from.movable.length - 1
    return bytesAt(from, last) <= Math.max((gap + tolerance / 2) / 2, negligible) ? last : -1
  }
  return { by: 'count', isApart: (from, to) => from.count - to.count >= 2, choose }
}

const bytesAt = ({ movable }: Writer, at: number) => movable[at]?.bytes ?? 0

/**
 * Returns the index of the first movable partition whose byte rate is at most `bytesMax`, or the list's length if there
 * is none.
 */
function firstWithin({ movable }: Writer, bytesMax: number): number {
  let low = 0
  let high = movable.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((movable[middle] as WrittenPartition).bytes > bytesMax) low = middle + 1
    else high = middle
  }
  return low
}

/**
 * Among the partitions about as busy as the one at index `first`, prefers one with a replica on the new writer, which
 * can then serve the newest records from its own disk.
 */
function withReplica(from: Writer, to: Writer, first: number): number {
  const end = Math.min(first + searchedMax, from.movable.length)
  for (let at = first; at < end && bytesAt(from, at) >= 0.8 * bytesAt(from, first); at++) {
    if (from.movable[at]?.replicas.includes(to.nodeId)) return at
  }
  return first
}
