/**
 * Tracks the copies of sealed segments to other nodes that the controller's replica audit (`repair.ts`) has ordered:
 * chooses the target node, limits concurrency, and times copies out.
 */

import type { NodeId, Offset, SegmentId } from '../../base/ids.ts'
import { hasChecksum, isReplica, type PartitionId, type Segment } from '../../chain/segment.ts'
import { replicaThrottle } from '../broker-configs.ts'
import { mayStore } from '../eligibility.ts'
import { machineOf } from '../metadata.ts'
import { addLoad, loadOf } from '../node-load.ts'
import type { Node } from '../state/nodes.ts'
import { DiskUsageBalancer } from './disk-relief.ts'
import type { ControllerSettings, Round } from './round.ts'
import { withoutSick } from './sickness.ts'

/**
 * A segment copy times out only if it is slower than this. Large segments take long, especially many at once, and
 * starting over on another node would not be faster.
 */
const slowestBytesPerMs = 4096
/**
 * If the concurrency limit has delayed the repair of an under-replicated segment, less urgent segment copies pause for
 * this long.
 */
const yieldMs = 2000
/**
 * A node copies this many segments at once even if they exceed `repairBytesPerNodeMax`. A single copy would leave the
 * sources idle while the node syncs, and the node idle while a source reads.
 */
const largeCopiesMax = 4

/**
 * The reasons for copying a segment, most urgent first. For all but `missing`, the segment already has enough replicas.
 */
export const reasons = ['missing', 'assigned', 'drain', 'disk', 'rack'] as const

export interface Need {
  readonly id: PartitionId
  readonly segment: Segment
  readonly reason: (typeof reasons)[number]
  /** The nodes that have a complete replica. */
  readonly sources: readonly NodeId[]
  /** The live nodes that should get a replica. If empty, any other node will do. */
  readonly targets: readonly NodeId[]
  /** The node whose disk is filling up, for the reason `disk`. */
  readonly from?: NodeId
}

export interface Copying {
  readonly target: NodeId
  readonly incarnation: number
  readonly bytes: number
  readonly partition: PartitionId
  readonly base: Offset
  readonly reason: Need['reason']
  sources: readonly NodeId[]
  /**
   * The time from which the copy's timeout counts. It starts as the time of the order, and is advanced by the delay
   * that a replication throttle or other large copies may have caused up to the time `excusedMs`.
   */
  sinceMs: number
  excusedMs: number
  orderedMs: number
}

type Route = Pick<Copying, 'partition' | 'target' | 'sources'>

/** A set of copies in progress that share the controller's concurrency limits. */
interface Lane {
  count: number
  readonly byTarget: Map<NodeId, { readonly count: number; readonly bytes: number }>
}

export interface CopyOrders {
  /**
   * The counts of segment copies in progress, recomputed in each round. Throttled copies have separate concurrency
   * limits, because they may take days and must not hold up the repair of other topics.
   */
  lanes: { readonly free: Lane; readonly throttled: Lane }
  /** The copies in progress, at most one per segment. */
  readonly underWay: Map<SegmentId, Copying>
  readonly relief: DiskUsageBalancer
  /** When the repair of a missing replica last had to wait for other copies. */
  crowdedOutMs: number
}

export function createCopyOrders(): CopyOrders {
  return {
    lanes: emptyLanes(),
    underWay: new Map(),
    relief: new DiskUsageBalancer(),
    crowdedOutMs: Number.NEGATIVE_INFINITY,
  }
}

const emptyLanes = (): CopyOrders['lanes'] => ({
  free: { count: 0, byTarget: new Map() },
  throttled: { count: 0, byTarget: new Map() },
})

/**
 * Drops copies that have timed out or whose target is down or has restarted, so that they are ordered again. Time spent
 * waiting for a throttle does not count, and large segments that are copied to one node share the time.
 */
export function dropStalledCopies(orders: CopyOrders, settings: ControllerSettings, round: Round): void {
  const { underWay } = orders
  const { metadata, isLive, nowMs } = round
  for (const [segment, copying] of underWay) {
    const { target, incarnation, bytes } = copying
    // In the worst case this copy shares the throttled rate with all other copies.
    const bytesPerMs = throttleOf(round, copying) / 1000 / underWay.size
    const toTarget = laneOf(orders, round, copying).byTarget.get(target)
    const share = toTarget !== undefined && toTarget.bytes > settings.repairBytesPerNodeMax ? 1 / toTarget.count : 1
    copying.sinceMs += (nowMs - copying.excusedMs) * (1 - Math.min(share, bytesPerMs / slowestBytesPerMs))
    copying.excusedMs = nowMs
    const isSame = isLive(target) && metadata.nodes.get(target)?.incarnation === incarnation
    if (!isSame || nowMs - copying.sinceMs >= settings.repairMs + bytes / slowestBytesPerMs) underWay.delete(segment)
  }
}

/** The lowest throttle that may apply to a copy, in bytes per second. Infinite if none applies. */
function throttleOf({ metadata }: Round, { partition, target, sources }: Route): number {
  let rate = replicaThrottle(metadata, 'follower', target, partition)
  for (const source of sources) rate = Math.min(rate, replicaThrottle(metadata, 'leader', source, partition))
  return rate
}

function laneOf({ lanes }: CopyOrders, round: Round, route: Route): Lane {
  return Number.isFinite(throttleOf(round, route)) ? lanes.throttled : lanes.free
}

export function countLanes(orders: CopyOrders, round: Round): void {
  orders.lanes = emptyLanes()
  for (const copying of orders.underWay.values()) countInLane(orders, round, copying)
}

function countInLane(orders: CopyOrders, round: Round, copying: Copying): void {
  const lane = laneOf(orders, round, copying)
  const { count, bytes } = lane.byTarget.get(copying.target) ?? { count: 0, bytes: 0 }
  lane.count++
  lane.byTarget.set(copying.target, { count: count + 1, bytes: bytes + copying.bytes })
}

export function sendOrder(round: Round, segment: SegmentId, copying: Copying): void {
  const { partition, sources, target } = copying
  copying.orderedMs = round.nowMs
  round.orders.push({ do: 'order', to: target, event: { type: 'repair', partition, segment, sources } })
}

/**
 * Orders one of the nodes in `able` (from `eligibleTargets`) to copy the segment, unless all of them are at their
 * concurrency limit.
 */
export function copy(orders: CopyOrders, settings: ControllerSettings, round: Round, need: Need, able: NodeId[]): void {
  const { id, segment, sources, reason, from } = need
  const { nowMs, metadata } = round
  if (from !== undefined && !orders.relief.sheds(from)) return
  if (reason !== 'missing' && nowMs - orders.crowdedOutMs < yieldMs) return
  // A new replica is verified against the checksum in the metadata. If the segment has none yet, first order a node
  // that has a replica to report the checksum.
  const target = hasChecksum(segment) ? chooseTarget(orders, settings, round, need, able) : sources[0]
  if (target === undefined) return
  if (from !== undefined && hasChecksum(segment)) orders.relief.move(from, target, segment.bytes, nowMs)
  const { incarnation } = metadata.nodes.get(target) as Node
  const { base, bytes } = segment
  const times = { sinceMs: nowMs, excusedMs: nowMs, orderedMs: nowMs }
  const copying = { partition: id, base, reason, target, sources, incarnation, bytes, ...times }
  orders.underWay.set(segment.id, copying)
  countInLane(orders, round, copying)
  sendOrder(round, segment.id, copying)
}

/** Nodes that can be given a replica now. */
export function receiversOf({ metadata, isLive, freeSpaceOf }: Round): NodeId[] {
  return [...metadata.nodes]
    .filter(([nodeId, node]) => mayStore(node) && isLive(nodeId) && freeSpaceOf(nodeId) === 'lasting')
    .map(([nodeId]) => nodeId)
}

/** The nodes among `receivers` that are suitable for the segment's new replica, regardless of how busy they are. */
export function eligibleTargets(
  { relief }: CopyOrders,
  round: Round,
  receivers: readonly NodeId[],
  need: Need,
): NodeId[] {
  const { id: partition, segment, sources, targets, reason, from } = need
  const { nodes } = round.metadata
  const others = receivers.filter(nodeId => !sources.includes(nodeId))
  if (targets.length > 0) {
    // A segment is copied to one node at a time, so assigned nodes that are not throttled go first.
    const assigned = others.filter(nodeId => targets.includes(nodeId))
    const free = assigned.filter(target => !Number.isFinite(throttleOf(round, { partition, target, sources })))
    return free.length > 0 ? free : assigned
  }
  if (reason === 'rack' || reason === 'disk') {
    const kept = sources.filter(nodeId => nodeId !== from).map(nodeId => nodes.get(nodeId)?.rack)
    const addsRack = (nodeId: NodeId) => !kept.includes(nodes.get(nodeId)?.rack)
    if (from === undefined) return others.filter(nodeId => addsRack(nodeId) && !relief.isCrowded(nodeId))
    return others.filter(nodeId => (addsRack(nodeId) || !addsRack(from)) && relief.fits(nodeId, segment.bytes))
  }
  // Prefer a node with an incomplete replica. After a roll, one replica often lacks only the last batches, whereas any
  // other node would have to copy the whole segment. A node that is cut off from all sources could copy nothing.
  const reaching = withoutSick(others, nodeId => sources.every(source => round.cutPeersOf?.(nodeId).includes(source)))
  const behind = reaching.filter(nodeId => isReplica(segment, { nodeId, diskId: (nodes.get(nodeId) as Node).diskId }))
  return behind.length > 0 ? behind : [...reaching]
}

/**
 * Chooses the node for a new replica among those below their concurrency limit. In order of priority, prefers a node
 * with an incomplete replica, a new rack, free disk space, another machine, and the fewest replicas.
 */
function chooseTarget(
  orders: CopyOrders,
  { repairsMax, repairsPerNodeMax, repairBytesPerNodeMax }: ControllerSettings,
  round: Round,
  { id: partition, segment, sources, reason, from }: Need,
  able: readonly NodeId[],
): NodeId | undefined {
  const { metadata, loads } = round
  const { relief, lanes } = orders
  const laneTo = (target: NodeId) => laneOf(orders, round, { partition, target, sources })
  const hasTime = (nodeId: NodeId) => {
    const lane = laneTo(nodeId)
    const { count, bytes } = lane.byTarget.get(nodeId) ?? { count: 0, bytes: 0 }
    if (lane.count >= repairsMax) return false
    if (count === 0) return true
    if (count >= repairsPerNodeMax) return false
    if (bytes + segment.bytes <= repairBytesPerNodeMax) return true
    // Large copies leave half of the free space to the journal and the open segments. A size of 0 means unknown.
    const { totalBytes = 0, freeBytes = 0 } = round.spaceOf?.(nodeId) ?? {}
    return count < largeCopiesMax && (totalBytes === 0 || 2 * (bytes + segment.bytes) <= freeBytes)
  }
  const isFull = lanes.free.count >= repairsMax && metadata.brokerConfigs.scopes.size === 0
  const idle = able.filter(id => !isFull && hasTime(id) && (from === undefined || relief.fits(id, segment.bytes)))
  if (idle.length === 0) {
    if (reason === 'missing' && laneTo(able[0] as NodeId) === lanes.free) orders.crowdedOutMs = round.nowMs
    return undefined
  }
  const nodeOf = (nodeId: NodeId) => metadata.nodes.get(nodeId) as Node
  const staying = sources.filter(nodeId => nodeId !== from && mayStore(nodeOf(nodeId))).map(nodeOf)
  const racks = new Set(staying.map(({ rack }) => rack))
  const machine = (node: Node) => machineOf(node, metadata.nodes.values())
  const machines = new Set(staying.map(machine))
  const addsRack = (nodeId: NodeId) => !racks.has(nodeOf(nodeId).rack)
  // Wait until a node in a rack without a replica is idle. A drain is not urgent, and the replica would otherwise be
  // moved to that rack later.
  if (reason === 'drain' && able.some(addsRack) && !idle.some(addsRack)) return undefined
  const isReplicaNode = (nodeId: NodeId) => isReplica(segment, { nodeId, diskId: nodeOf(nodeId).diskId })
  const [target] = idle.sort(
    (a, b) =>
      +isReplicaNode(b) - +isReplicaNode(a) ||
      +addsRack(b) - +addsRack(a) ||
      +relief.isCrowded(a) - +relief.isCrowded(b) ||
      +machines.has(machine(nodeOf(a))) - +machines.has(machine(nodeOf(b))) ||
      loadOf(loads, a).copies - loadOf(loads, b).copies ||
      a - b,
  )
  // Count the new replica for the rest of the round, so that not all copies go to the same node.
  addLoad(loads, target as NodeId, 0, 1)
  return target
}
