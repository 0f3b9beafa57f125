/**
 * Moves the leader of each diskless partition to the zone from which most of its records are produced, so that those
 * records need not be relayed across zones through the object store. Load balance takes priority: a partition moves, or
 * swaps with another, only if both nodes' byte rates stay near the mean or get closer to it.
 */
import type { NodeId } from '../../base/ids.ts'
import { bytesTolerance, meanOf, type WriterMove, type WrittenPartition } from './balance-plan.ts'

/** How many of a node's partitions are tried as partners for a swap. */
const searchedMax = 64

/**
 * Plans leader moves towards the producers' zones. `racks` has the rack of each node that takes part. No partition
 * moves twice, and none leaves the zone of its producers.
 */
export function planZones(racks: ReadonlyMap<NodeId, string>, partitions: readonly WrittenPartition[]): WriterMove[] {
  const byWriter = Map.groupBy(partitions, ({ writer }) => writer)
  const nodes = Array.from(racks, ([nodeId, rack]) => {
    const own = byWriter.get(nodeId) ?? []
    const free = own.filter(({ isMovable, zone }) => isMovable && (rack === '' || zone !== rack))
    const bytes = own.reduce((sum, one) => sum + one.bytes, 0)
    return { nodeId, rack, bytes, count: own.length, free: free.sort((a, b) => b.bytes - a.bytes) }
  })
  const mean = meanOf(nodes.map(({ bytes }) => bytes))
  // Allow only half the imbalance at which `planWriters` would rebalance by byte rate, so that the two planners do not
  // undo each other's moves.
  const limit = bytesTolerance(mean) / 2
  const mayGain = ({ bytes }: { bytes: number }, gain: number) =>
    Math.abs(bytes + gain - mean) <= Math.max(limit, Math.abs(bytes - mean))
  const moves: WriterMove[] = []
  const move = (one: WrittenPartition, from: (typeof nodes)[number], to: (typeof nodes)[number]) => {
    from.free.splice(from.free.indexOf(one), 1)
    from.bytes -= one.bytes
    from.count--
    to.bytes += one.bytes
    to.count++
    moves.push({ partition: one.partition, from: from.nodeId, to: to.nodeId })
  }
  for (const from of nodes) {
    for (const one of from.free.filter(({ zone = '' }) => zone !== '')) {
      for (const to of nodes.filter(({ rack }) => rack === one.zone).sort((a, b) => a.bytes - b.bytes)) {
        const fits = (backBytes: number) => mayGain(to, one.bytes - backBytes) && mayGain(from, backBytes - one.bytes)
        const partners = to.free.slice(0, searchedMax).filter(({ bytes }) => fits(bytes))
        const partner =
          partners.find(({ zone }) => zone === from.rack) ?? partners.find(({ zone }) => !zone) ?? partners[0]
        const goesAlone = to.count < from.count && fits(0)
        if (!goesAlone && partner === undefined) continue
        move(one, from, to)
        if (!goesAlone && partner !== undefined) move(partner, to, from)
        break
      }
    }
  }
  return moves
}
