/**
 * The auditor of sealed segments: each should have as many complete copies as its topic wants, on disks that are there, and on
 * the nodes that the partition is assigned to, if it is. Missing copies are ordered, those of segments with the fewest first; what
 * is more than wanted is given up, never before enough others are complete; what is recorded of lost disks is taken out. Segments that
 * were released to the archive are left alone. It looks at some partitions in each round and comes round to all.
 */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import {
  hasChecksum,
  isArchived,
  needsNoReplica,
  type Partition,
  type PartitionId,
  type Replica,
  type Segment,
} from '../../chain/segment.ts'
import { replicaThrottle } from '../broker-configs.ts'
import { completeCopies } from '../chain-changes.ts'
import { type Command, namedCopies } from '../commands.ts'
import { machineOf, type Node } from '../metadata.ts'
import { addLoad, loadOf } from '../node-load.ts'
import type { ControllerSettings, Round } from './controller.ts'

/** A large segment takes its time, more so when there are many: another node that begins anew would not be quicker. */
const slowestBytesPerMs = 4096
/** Of one partition, in one round. */
const removalsMax = 32

interface Copying {
  readonly target: NodeId
  readonly incarnation: number
  readonly bytes: number
  readonly partition: PartitionId
  readonly sources: readonly NodeId[]
  /** When it began, moved forward by the time up to `excusedMs` that it may have waited for a throttle. */
  sinceMs: number
  excusedMs: number
  orderedMs: number
}

type Route = Pick<Copying, 'partition' | 'target' | 'sources'>

/** Copies in progress that share the controller's bounds. */
interface Lane {
  count: number
  readonly byTarget: Map<NodeId, { readonly count: number; readonly bytes: number }>
}

export interface Repairs {
  /** Counted anew in each round. Throttled copies may take days, and must not hold up the repair of other topics. */
  lanes: { readonly free: Lane; readonly throttled: Lane }
  /** One copy of a segment at a time. */
  readonly underWay: Map<SegmentId, Copying>
  /** When a copy was last asked to be given up, or to be salvaged. */
  readonly removals: Map<SegmentId, number>
  /** Since when nodes are not there. */
  readonly absences: Map<NodeId, number>
  /** How many partitions were looked at, to go on from there. */
  cursor: number
}

interface Need {
  readonly id: PartitionId
  readonly segment: Segment
  /** Nodes that have all of it. */
  readonly sources: readonly NodeId[]
  /** Nodes that are to have it and live; with none, any other will do. */
  readonly targets: readonly NodeId[]
}

export function createRepairs(): Repairs {
  return { lanes: emptyLanes(), underWay: new Map(), removals: new Map(), absences: new Map(), cursor: 0 }
}

const emptyLanes = (): Repairs['lanes'] => ({
  free: { count: 0, byTarget: new Map() },
  throttled: { count: 0, byTarget: new Map() },
})

export function repair(repairs: Repairs, settings: ControllerSettings, round: Round): void {
  noteAbsences(repairs, round)
  dropHopeless(repairs, settings, round)
  const needs: Need[] = []
  for (const id of nextPartitions(repairs, settings, round)) {
    const record = round.metadata.partition(id)
    if (record !== null) audit(repairs, settings, round, id, record, needs)
  }
  repairs.lanes = emptyLanes()
  for (const copying of repairs.underWay.values()) countInLane(repairs, round, copying)
  needs.sort((a, b) => a.sources.length - b.sources.length)
  for (const need of needs) copy(repairs, settings, round, need)
}

function noteAbsences({ absences }: Repairs, { metadata, isLive, nowMs }: Round): void {
  for (const nodeId of metadata.nodes.keys()) {
    if (isLive(nodeId)) absences.delete(nodeId)
    else if (!absences.has(nodeId)) absences.set(nodeId, nowMs)
  }
}

/** A copy that takes too long, or whose target is gone, is given to another node. Waiting for a throttle is not taking too long. */
function dropHopeless({ underWay, removals }: Repairs, settings: ControllerSettings, round: Round): void {
  const { metadata, isLive, nowMs } = round
  for (const [segment, copying] of underWay) {
    const { target, incarnation, bytes } = copying
    // At worst it shares the rate with all other copies.
    const bytesPerMs = throttleOf(round, copying) / 1000 / underWay.size
    copying.sinceMs += (nowMs - copying.excusedMs) * Math.max(0, 1 - bytesPerMs / slowestBytesPerMs)
    copying.excusedMs = nowMs
    const isSame = isLive(target) && metadata.nodes.get(target)?.incarnation === incarnation
    if (!isSame || nowMs - copying.sinceMs >= settings.repairMs + bytes / slowestBytesPerMs) underWay.delete(segment)
  }
  for (const [segment, askedMs] of removals) if (nowMs - askedMs >= settings.repeatMs) removals.delete(segment)
}

/** The lowest rate that may hold for a copy, in bytes per second; infinite where no throttle applies. */
function throttleOf({ metadata }: Round, { partition, target, sources }: Route): number {
  let rate = replicaThrottle(metadata, 'follower', target, partition)
  for (const source of sources) rate = Math.min(rate, replicaThrottle(metadata, 'leader', source, partition))
  return rate
}

function laneOf({ lanes }: Repairs, round: Round, route: Route): Lane {
  return Number.isFinite(throttleOf(round, route)) ? lanes.throttled : lanes.free
}

function countInLane(repairs: Repairs, round: Round, copying: Copying): void {
  const lane = laneOf(repairs, round, copying)
  const { count, bytes } = lane.byTarget.get(copying.target) ?? { count: 0, bytes: 0 }
  lane.count++
  lane.byTarget.set(copying.target, { count: count + 1, bytes: bytes + copying.bytes })
}

/** Goes on behind what the last round looked at, and begins again at the end. */
function nextPartitions(repairs: Repairs, { auditedMax }: ControllerSettings, { metadata }: Round): PartitionId[] {
  const found: PartitionId[] = []
  const from = repairs.cursor
  let position = 0
  for (const { id, isDeleting, partitions } of metadata.topics.values()) {
    const end = isDeleting ? position : position + partitions.length
    for (let at = Math.max(from, position); at < end && found.length < auditedMax; at++) {
      found.push({ topicId: id, index: at - position })
    }
    position = end
  }
  repairs.cursor = from + found.length < position ? from + found.length : 0
  return found
}

function audit(
  repairs: Repairs,
  settings: ControllerSettings,
  round: Round,
  id: PartitionId,
  record: Partition,
  needs: Need[],
): void {
  const wanted = record.config.replicas
  // Each raises the partition's version by one, if nothing else comes between them; else those behind are refused.
  let removals = 0
  for (const segment of record.chain) {
    if (segment.end === null) continue
    if (segment.state === 'deleting') removeLost(repairs, round, id, segment)
    else {
      if (needsNoReplica(segment) || isWhole(segment, record, round)) {
        repairs.underWay.delete(segment.id)
        continue
      }
      const sources = segment.replicas.filter(replica => isComplete(segment, replica) && isThere(round, replica))
      const target = repairs.underWay.get(segment.id)?.target
      if (hasChecksum(segment) && sources.some(({ nodeId }) => nodeId === target)) {
        repairs.underWay.delete(segment.id)
      }
      const standing = segment.replicas.filter(
        replica => isComplete(segment, replica) && mayReturn(repairs, settings, round, replica),
      )
      const holders = sources.map(({ nodeId }) => nodeId)
      const targets = record.assignment.filter(nodeId => !holders.includes(nodeId) && round.isLive(nodeId))
      const isLacking = standing.length < wanted || targets.length > 0
      const hasSurplus = sources.length >= wanted && segment.replicas.length > wanted
      if (isLacking && sources.length > 0) needs.push({ id, segment, sources: holders, targets })
      else if (completeCopies(segment, round.metadata) === 0) salvage(repairs, round, id, segment)
      else if (hasSurplus && removals < removalsMax) {
        const version = record.version + removals
        if (removeSurplus(repairs, round, id, { ...record, version }, segment, holders)) removals++
      }
    }
  }
}

/** Exactly the copies that are wanted, all complete and there: true of nearly all, so it costs little. */
function isWhole({ replicas, complete }: Segment, record: Partition, { metadata, isLive }: Round): boolean {
  const { config, assignment } = record
  if (replicas.length !== config.replicas || complete?.length !== config.replicas) return false
  for (const { nodeId, diskId } of replicas) {
    if (metadata.nodes.get(nodeId)?.diskId !== diskId || !isLive(nodeId)) return false
    if (assignment.length > 0 && !assignment.includes(nodeId)) return false
  }
  return true
}

const isComplete = ({ complete }: Segment, { nodeId }: Replica) => complete?.includes(nodeId) ?? false

function isOnItsDisk({ metadata }: Round, { nodeId, diskId }: Replica): boolean {
  return metadata.nodes.get(nodeId)?.diskId === diskId
}

const isThere = (round: Round, replica: Replica) => round.isLive(replica.nodeId) && isOnItsDisk(round, replica)

/** There, or away for so short a time that it is waited for. */
function mayReturn(repairs: Repairs, { absenceMs }: ControllerSettings, round: Round, replica: Replica): boolean {
  const sinceMs = repairs.absences.get(replica.nodeId) ?? round.nowMs
  return isOnItsDisk(round, replica) && round.nowMs - sinceMs < absenceMs
}

// ── copies that are missing

function copy(repairs: Repairs, settings: ControllerSettings, round: Round, need: Need): void {
  const { id, segment, sources } = need
  const { underWay } = repairs
  const { nowMs, metadata } = round
  const before = underWay.get(segment.id)
  if (before !== undefined && nowMs - before.orderedMs < settings.repeatMs) return
  // A copy is checked against the record: who has one tells first what it comes to.
  const teller = hasChecksum(segment) ? undefined : sources[0]
  const target = before?.target ?? teller ?? chooseTarget(repairs, settings, round, need)
  if (target === null || (!hasChecksum(segment) && !mayUse(round, namedCopies))) return
  const { incarnation } = metadata.nodes.get(target) as Node
  const times = { sinceMs: before?.sinceMs ?? nowMs, excusedMs: nowMs, orderedMs: nowMs }
  const copying = { partition: id, target, sources, incarnation, bytes: segment.bytes, ...times }
  underWay.set(segment.id, copying)
  if (before === undefined) countInLane(repairs, round, copying)
  const event = { type: 'repair', partition: id, segment: segment.id, sources } as const
  round.orders.push({ do: 'order', to: target, event })
}

/**
 * Every complete copy went with its disk. Where the archive has the segment it is released. Else a replica that the record has as incomplete
 * may have all of it after all, having been the last to acknowledge: it checks itself, and says so.
 */
function salvage(repairs: Repairs, round: Round, id: PartitionId, segment: Segment): void {
  if (isArchived(segment)) removeLost(repairs, round, id, segment)
  if (repairs.removals.has(segment.id) || !hasChecksum(segment)) return
  for (const { nodeId } of segment.replicas.filter(replica => isThere(round, replica))) {
    repairs.removals.set(segment.id, round.nowMs)
    round.orders.push({
      do: 'order',
      to: nodeId,
      event: { type: 'repair', partition: id, segment: segment.id, sources: [] },
    })
  }
}

/** Commands of a level come when all nodes have agreed on it, which is asked for when the first is needed. */
function mayUse({ metadata, orders }: Round, level: number): boolean {
  if (metadata.featureLevel >= level) return true
  const isKnown = [...metadata.nodes.values()].every(({ featureLevel }) => featureLevel >= level)
  const isAsked = orders.some(order => order.do === 'propose' && order.command.do === 'setFeatureLevel')
  if (isKnown && !isAsked) orders.push({ do: 'propose', command: { do: 'setFeatureLevel', level } })
  return false
}

/** A copy that lacks its end first; then as many racks and machines as there are, then the node with the least to do. */
function chooseTarget(
  repairs: Repairs,
  { repairsMax, repairsPerNodeMax, repairBytesPerNodeMax }: ControllerSettings,
  round: Round,
  { id: partition, segment, sources, targets }: Need,
): NodeId | null {
  const { metadata, isLive, roomOf, loads } = round
  if (repairs.lanes.free.count >= repairsMax && metadata.brokerConfigs.scopes.size === 0) return null
  const hasTime = (nodeId: NodeId) => {
    const lane = laneOf(repairs, round, { partition, target: nodeId, sources })
    const { count, bytes } = lane.byTarget.get(nodeId) ?? { count: 0, bytes: 0 }
    if (lane.count >= repairsMax) return false
    return count === 0 || (count < repairsPerNodeMax && bytes + segment.bytes <= repairBytesPerNodeMax)
  }
  const isCopy = (nodeId: NodeId, { diskId }: Node) =>
    segment.replicas.some(replica => replica.nodeId === nodeId && replica.diskId === diskId)
  const holders = sources.flatMap(nodeId => metadata.nodes.get(nodeId) ?? [])
  const racks = new Set(holders.map(({ rack }) => rack))
  const machines = new Set(holders.map(machineOf))
  // A segment is copied to one node at a time, so assigned nodes that are not throttled go first.
  const free = targets.filter(
    target => roomOf(target) === 'lasting' && !Number.isFinite(throttleOf(round, { partition, target, sources })),
  )
  const first = free.length > 0 ? free : targets
  const isMeant = (nodeId: NodeId) => (first.length > 0 ? first.includes(nodeId) : !sources.includes(nodeId))
  const isAble = (nodeId: NodeId) =>
    isLive(nodeId) && roomOf(nodeId) === 'lasting' && isMeant(nodeId) && hasTime(nodeId)
  const able = [...metadata.nodes].filter(([nodeId]) => isAble(nodeId))
  able.sort(
    ([a, nodeA], [b, nodeB]) =>
      +isCopy(b, nodeB) - +isCopy(a, nodeA) ||
      +racks.has(nodeA.rack) - +racks.has(nodeB.rack) ||
      +machines.has(machineOf(nodeA)) - +machines.has(machineOf(nodeB)) ||
      loadOf(loads, a).copies - loadOf(loads, b).copies ||
      a - b,
  )
  const target = able[0]?.[0] ?? null
  // Counted as a copy for the rest of the round, so that not all go to the same node.
  if (target !== null) addLoad(loads, target, 0, 1)
  return target
}

// ── copies that are too many, or gone

/** Proposes to take out the copy that is worth least, unless enough complete ones would not be left; whether it did. */
function removeSurplus(
  repairs: Repairs,
  round: Round,
  id: PartitionId,
  record: Partition,
  segment: Segment,
  holders: readonly NodeId[],
): boolean {
  if (repairs.removals.has(segment.id)) return false
  const isAssigned = (replica: Replica) => record.assignment.includes(replica.nodeId) && isOnItsDisk(round, replica)
  const worth = (replica: Replica) =>
    +isOnItsDisk(round, replica) + +isComplete(segment, replica) + +isThere(round, replica)
  const nodeOf = ({ nodeId }: Replica) => round.metadata.nodes.get(nodeId) ?? { rack: '', addresses: [] }
  const sharing = (domainOf: (node: Pick<Node, 'rack' | 'addresses'>) => string, replica: Replica) =>
    segment.replicas.filter(other => domainOf(nodeOf(other)) === domainOf(nodeOf(replica))).length
  const rackOf = ({ rack }: Pick<Node, 'rack'>) => rack
  const surplus = segment.replicas.filter(replica => !isAssigned(replica))
  // The leader serves reads, and a compactor has fetched its replica on purpose.
  const isLeader = ({ nodeId }: Replica) => nodeId === record.chain.at(-1)?.writer
  const [least] = surplus.sort(
    (a, b) =>
      worth(a) - worth(b) ||
      +isLeader(a) - +isLeader(b) ||
      sharing(rackOf, b) - sharing(rackOf, a) ||
      sharing(machineOf, b) - sharing(machineOf, a) ||
      loadOf(round.loads, b.nodeId).copies - loadOf(round.loads, a.nodeId).copies ||
      b.nodeId - a.nodeId,
  )
  if (least === undefined) return false
  if (holders.filter(nodeId => nodeId !== least.nodeId).length < record.config.replicas) return false
  propose(repairs, round, segment.id, {
    do: 'removeSurplus',
    topicId: id.topicId,
    partition: id.index,
    version: record.version,
    segment: segment.id,
    nodeId: least.nodeId,
  })
  return true
}

/** Nobody will say of a lost disk that its copy is deleted. */
function removeLost(repairs: Repairs, round: Round, id: PartitionId, segment: Segment): void {
  const lost = segment.replicas.find(replica => !isOnItsDisk(round, replica))
  if (lost === undefined || repairs.removals.has(segment.id)) return
  propose(repairs, round, segment.id, {
    do: 'removeReplica',
    topicId: id.topicId,
    partition: id.index,
    segment: segment.id,
    nodeId: lost.nodeId,
  })
}

function propose({ removals }: Repairs, round: Round, segment: SegmentId, command: Command): void {
  removals.set(segment, round.nowMs)
  round.orders.push({ do: 'propose', command })
}
