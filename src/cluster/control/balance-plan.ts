/**
 * Which partitions get another writer, so that nodes serve about the same bytes and then write about the same number of partitions
 * (docs/internals/decisions/0048-balance-by-rolls.md). A pure function of one moment; `balancer.ts` decides when to ask it.
 *
 * Every rule needs more to begin than to continue. A plan therefore ends well inside the limits that would start the next one, and
 * noise in the measurements moves nothing.
 */
import type { NodeId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'

export interface WrittenPartition {
  readonly partition: PartitionId
  readonly writer: NodeId
  readonly replicas: readonly NodeId[]
  /** A second, in and out. */
  readonly bytes: number
  readonly isMovable: boolean
  /** The zone that most of its records come from. */
  readonly zone?: string | undefined
}

export interface WriterMove {
  readonly partition: PartitionId
  readonly from: NodeId
  readonly to: NodeId
}

/** A node is out of balance when it is this share off the mean and, for bytes, also this many bytes a second. */
const offShare = 0.1
const offBytesMin = 1_000_000
/** The largest share of the gap between two nodes that a partition may be, to begin and to continue. All of it would only swap them. */
const gapShares = { begin: 0.6, continue: 0.8 }
/** Partitions that are searched for one that has a replica on its new writer already. */
const searchedMax = 64

export const meanOf = (values: readonly number[]) => values.reduce((sum, one) => sum + one, 0) / (values.length || 1)

/** How far a node's bytes may be off their mean. */
export const bytesTolerance = (mean: number) => Math.max(offShare * mean, offBytesMin)

/** Of writers, or of replicas. */
export function isUneven(counts: readonly number[]): boolean {
  const mean = meanOf(counts)
  const [least, most] = [Math.min(...counts), Math.max(...counts)]
  return most - least >= 2 && Math.max(most - mean, mean - least) > offShare * mean
}

interface Writer {
  readonly nodeId: NodeId
  bytes: number
  count: number
  /** The largest first; equal ones in the order in which they were given. */
  readonly movable: WrittenPartition[]
  movableBytes: number
}

/**
 * `nodes` may give and take partitions. `byBytes`: the bytes have been uneven for long enough. `byCount`: the counts have changed
 * since the last plan. No partition moves twice.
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
  /** Whether two nodes are far enough apart. */
  readonly isApart: (from: Writer, to: Writer) => boolean
  /** The place in `from.movable` of the partition to move; -1 if none helps. */
  readonly choose: (from: Writer, to: Writer) => number
}

/** Between the two nodes that are furthest apart and have a move that helps. Whether there was one. */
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
    // Beside one hot partition, it is no use to move all the quiet ones away.
    let helpful = from.movableBytes
    for (let at = 0; at < first; at++) helpful -= (from.movable[at] as WrittenPartition).bytes
    if (first === from.movable.length || helpful < gapMin / 2) return -1
    const half = firstWithin(from, gap / 2)
    const narrows = (at: number) => Math.min(bytesAt(from, at), gap - bytesAt(from, at))
    return half > first && narrows(half - 1) > narrows(half) ? half - 1 : withReplica(from, to, half)
  }
  return { by: 'bytes', isApart: (from, to) => from.bytes - to.bytes > gapMin, choose }
}

/** Never at the cost of the bytes: the partition narrows their gap too, or leaves it small, or has next to no traffic. */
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

/** The length of the list if every partition is larger. */
function firstWithin({ movable }: Writer, bytesMax: number): number {
  const at = movable.findIndex(({ bytes }) => bytes <= bytesMax)
  return at < 0 ? movable.length : at
}

/** Of partitions about as large as the one at `first`, one whose newest records the new writer can serve from its own disk. */
function withReplica(from: Writer, to: Writer, first: number): number {
  const end = Math.min(first + searchedMax, from.movable.length)
  for (let at = first; at < end && bytesAt(from, at) >= 0.8 * bytesAt(from, first); at++) {
    if (from.movable[at]?.replicas.includes(to.nodeId)) return at
  }
  return first
}
