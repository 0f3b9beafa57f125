/**
 * The auditor of sealed segments. Each segment should have as many complete replicas as its topic's replication factor,
 * on nodes that are not leaving. They should be on the assigned nodes if the partition has an assignment, and otherwise
 * spread over racks and off disks that are filling up.
 *
 * The auditor orders the missing replicas, starting with the segments that have the fewest. A move is a copy followed
 * by the removal of the surplus replica, which never happens before enough others are complete. Replicas on lost disks
 * are removed from the metadata. Segments whose replicas were deleted after their upload are left alone.
 *
 * `audit-queue.ts` decides which segments are checked, and `copy-orders.ts` where and when a segment is copied.
 */
import type { DiskId, NodeId, Offset, SegmentId } from '../../base/ids.ts'
import {
  hasChecksum,
  isDiskless,
  isSurelyCompacted,
  isUploaded,
  needsNoReplica,
  type Partition,
  type PartitionId,
  type Replica,
  type Segment,
} from '../../chain/segment.ts'
import { completeReplicas } from '../chain-changes.ts'
import type { Command } from '../commands.ts'
import { compactingNode } from '../compacting-node.ts'
import { mayStore } from '../eligibility.ts'
import { machineOf } from '../metadata.ts'
import { loadOf } from '../node-load.ts'
import type { Node } from '../state/nodes.ts'
import { type Budget, SegmentAuditQueue } from './audit-queue.ts'
import {
  type CopyOrders,
  copy,
  countLanes,
  createCopyOrders,
  dropStalledCopies,
  eligibleTargets,
  type Need,
  reasons,
  receiversOf,
  sendOrder,
} from './copy-orders.ts'
import type { ControllerSettings, Round } from './round.ts'

/** The limit on surplus replicas removed from one partition in one round. */
const removalsMax = 32
/**
 * The work budget of one audit round, chosen so that the round takes a few milliseconds. Checking a healthy segment
 * costs 1, and any other segment costs `workOfOthers` more.
 */
const workMax = 20_000
const workOfOthers = 20
/**
 * If a segment is down to one replica, re-replication waits for a down node only this long, about the time of a process
 * restart.
 */
const lastReplicaWaitsMs = 10_000
const drainWaitsMs = 500

export interface Repairs extends CopyOrders {
  readonly queue: SegmentAuditQueue
  /**
   * For each segment, when the controller last proposed to remove a replica, or ordered its incomplete replicas to
   * verify themselves.
   */
  readonly removals: Map<SegmentId, number>
  /** Since when each absent node has been down. */
  readonly absences: Map<NodeId, number>
  /** Since when this controller has seen each node draining. */
  readonly drains: Map<NodeId, number>
  /** When the partitions whose repairs had to wait were last queued for another audit. */
  retriedMs: number
  hasCopyEnded: boolean
}

/** The inputs and results of one round of the auditor. */
interface Audit {
  readonly repairs: Repairs
  readonly settings: ControllerSettings
  readonly round: Round
  readonly receivers: readonly NodeId[]
  /**
   * The nodes on which a replica may stay: live, active storage nodes whose disks are not so full that segments move
   * off them.
   */
  readonly settled: ReadonlyMap<NodeId, { readonly diskId: DiskId; readonly rack: string }>
  /**
   * How many racks have a node that can take a replica. It is 0 until every storage node has a rack, because racks are
   * configured one by one in a rolling restart.
   */
  readonly racks: number
  readonly needs: { readonly need: Need; readonly able: NodeId[] }[]
  readonly budget: Budget
}

export function createRepairs(): Repairs {
  const timing = { retriedMs: Number.NEGATIVE_INFINITY, hasCopyEnded: false }
  return {
    ...createCopyOrders(),
    queue: new SegmentAuditQueue(),
    removals: new Map(),
    absences: new Map(),
    drains: new Map(),
    ...timing,
  }
}

export function repair(repairs: Repairs, settings: ControllerSettings, round: Round): void {
  const { queue, underWay, removals, relief } = repairs
  const { metadata, nowMs, spaceOf } = round
  relief.update(metadata.nodes.keys(), id => (mayStore(metadata.nodes.get(id)) && spaceOf?.(id)) || null, nowMs)
  noteAbsences(repairs, round)
  noteDrains(repairs, round)
  queue.noteChanges(metadata, factsOf(repairs, settings, round))
  for (const [segment, askedMs] of removals) if (nowMs - askedMs >= settings.repeatMs) removals.delete(segment)
  if (nowMs - repairs.retriedMs >= settings.repeatMs) retryWaiting(repairs, nowMs)
  if (queue.isEmpty && underWay.size === 0 && !repairs.hasCopyEnded) return
  const audit = beginAudit(repairs, settings, round)
  const before = underWay.size
  dropStalledCopies(repairs, settings, round)
  followCopies(audit)
  repairs.hasCopyEnded ||= underWay.size < before
  if (repairs.hasCopyEnded && queue.isEmpty) retryWaiting(repairs, nowMs)
  queue.work(metadata, audit.budget, (id, record, from) => auditChain(audit, id, record, from))
  countLanes(repairs, round)
  const urgency = ({ reason, segment }: Need) => 2 * reasons.indexOf(reason) + +isUploaded(segment)
  let needs = audit.needs.sort(
    ({ need: a }, { need: b }) => urgency(a) - urgency(b) || a.sources.length - b.sources.length,
  )
  if (isDrainNew(repairs, nowMs)) needs = needs.filter(({ need }) => need.reason !== 'drain')
  for (const { need, able } of needs) copy(repairs, settings, round, need, able)
}

/**
 * Whether a drain has only just begun, in which case its segment copies wait briefly. If the controller's own node is
 * draining, it resigns at once, and the next controller would order the same copies again on other nodes.
 */
const isDrainNew = ({ drains }: Repairs, nowMs: number) =>
  [...drains.values()].some(sinceMs => nowMs - sinceMs < drainWaitsMs)

function noteDrains({ drains }: Repairs, { metadata: { nodes }, nowMs }: Round): void {
  for (const nodeId of drains.keys()) if (nodes.get(nodeId)?.state !== 'draining') drains.delete(nodeId)
  for (const [nodeId, { state }] of nodes) if (state === 'draining' && !drains.has(nodeId)) drains.set(nodeId, nowMs)
}

function retryWaiting(repairs: Repairs, nowMs: number): void {
  repairs.queue.retryWaiting()
  repairs.retriedMs = nowMs
  repairs.hasCopyEnded = false
}

function noteAbsences({ absences }: Repairs, { metadata, isLive, nowMs }: Round): void {
  for (const nodeId of absences.keys()) if (isLive(nodeId) || !metadata.nodes.has(nodeId)) absences.delete(nodeId)
  for (const nodeId of metadata.nodes.keys()) if (!isLive(nodeId) && !absences.has(nodeId)) absences.set(nodeId, nowMs)
}

/**
 * A fingerprint of the nodes' states and the audit's other cluster-wide inputs. When it changes, all partitions are
 * audited again.
 */
function factsOf({ absences, relief }: Repairs, { absenceMs }: ControllerSettings, round: Round): string {
  let facts = `${relief.facts}`
  for (const [nodeId, node] of round.metadata.nodes) {
    const awayMs = round.nowMs - (absences.get(nodeId) ?? Number.POSITIVE_INFINITY)
    const absence = +(awayMs >= 0) + +(awayMs >= lastReplicaWaitsMs) + +(awayMs >= absenceMs)
    facts += ` ${nodeId} ${node.diskId} ${node.state} ${mayStore(node)} ${node.rack} ${absence} ${round.freeSpaceOf(nodeId)}`
  }
  return facts
}

function beginAudit(repairs: Repairs, settings: ControllerSettings, round: Round): Audit {
  const { relief } = repairs
  const storing = [...round.metadata.nodes].filter(([, node]) => mayStore(node))
  const settled = new Map(storing.filter(([nodeId]) => round.isLive(nodeId) && !relief.sheds(nodeId)))
  const receivers = receiversOf(round)
  const named = receivers.filter(id => !relief.isCrowded(id)).map(id => round.metadata.nodes.get(id)?.rack)
  const racks = storing.some(([, { rack }]) => rack === '') ? 0 : new Set(named).size
  const budget = { partitions: settings.auditedMax, work: workMax }
  return { repairs, settings, round, receivers, settled, racks, needs: [], budget }
}

/**
 * Forgets segment copies that are complete or no longer needed. Resends the orders for the other copies, because an
 * order may have been lost.
 */
function followCopies(audit: Audit): void {
  const { repairs, settings, round } = audit
  for (const [id, copying] of repairs.underWay) {
    const { partition, target, reason } = copying
    const record = round.metadata.partition(partition)
    const segment = record === null ? undefined : segmentFrom(record, copying.base)
    if (record === null || segment?.id !== id || segment.state !== 'sealed' || needsNoReplica(segment)) {
      repairs.underWay.delete(id)
      continue
    }
    if (reason === 'disk') repairs.relief.stillMoving(round.nowMs)
    const sources = sourcesOf(round, segment)
    const isOver = hasChecksum(segment) && (sources.includes(target) || !mayStore(round.metadata.nodes.get(target)))
    const isDue = round.nowMs - copying.orderedMs >= settings.repeatMs
    // Do not re-evaluate a move off a full disk: its bytes were deducted from the disk's excess when it began, so it
    // might no longer seem needed.
    const isNeeded = () => (reason === 'disk' ? sources.length > 0 : needOf(audit, partition, record, segment) !== null)
    if (isOver || (isDue && !isNeeded())) repairs.underWay.delete(id)
    else if (isDue) sendOrder(round, id, Object.assign(copying, { sources }))
  }
}

function segmentFrom({ chain }: Partition, base: Offset): Segment | undefined {
  let low = 0
  let high = chain.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((chain[middle] as Segment).base < base) low = middle + 1
    else high = middle
  }
  return chain[low]
}

function auditChain(audit: Audit, id: PartitionId, record: Partition, from: number) {
  const { repairs, round, budget } = audit
  const wanted = record.config.replicas
  // Each removal of a surplus replica is proposed for the partition version that the previous removal produces. If
  // another command intervenes, the later removals are refused.
  let removals = 0
  let isWaiting = false
  let next = from
  for (; next < record.chain.length && budget.work > 0; next++) {
    const segment = record.chain[next] as Segment
    budget.work--
    if (segment.end === null || isDiskless(segment)) continue
    if (
      segment.state !== 'deleting' &&
      (needsNoReplica(segment) || isDiskless(segment) || isWhole(audit, segment, record))
    )
      continue
    budget.work -= workOfOthers
    if (segment.state === 'deleting') removeLost(repairs, round, id, segment)
    else if (!repairs.underWay.has(segment.id)) {
      const need = needOf(audit, id, record, segment)
      const sources = need?.sources ?? sourcesOf(round, segment)
      const hasSurplus = sources.length >= wanted && segment.replicas.length > wanted
      if (need !== null) isWaiting = queueCopy(audit, need) || isWaiting
      else if (completeReplicas(segment, round.metadata) === 0) salvage(repairs, round, id, segment)
      else if (hasSurplus && removals >= removalsMax) isWaiting = true
      else if (hasSurplus && removeSurplus(audit, id, { ...record, version: record.version + removals }, segment)) {
        removals++
      }
    }
    isWaiting ||= repairs.underWay.has(segment.id) || repairs.removals.has(segment.id)
  }
  return { next, isWaiting }
}

/**
 * Queues a segment copy for this round. Returns false if no node can take the new replica, which stays so until a node
 * changes.
 */
function queueCopy({ repairs, round, receivers, needs }: Audit, need: Need): boolean {
  const able = eligibleTargets(repairs, round, receivers, need)
  if (able.length === 0 && (hasChecksum(need.segment) || need.from !== undefined)) return false
  needs.push({ need, able })
  return true
}

/**
 * Whether the segment has exactly the wanted replicas, all complete and well placed. This is true of nearly all
 * segments, so the check avoids allocations.
 */
function isWhole({ settled, racks }: Audit, { replicas, complete }: Segment, record: Partition): boolean {
  const { config, assignment } = record
  if (replicas.length !== config.replicas || complete?.length !== config.replicas) return false
  let distinct = 0
  for (let at = 0; at < replicas.length; at++) {
    const { nodeId, diskId } = replicas[at] as Replica
    const node = settled.get(nodeId)
    if (node?.diskId !== diskId || (assignment.length > 0 && !assignment.includes(nodeId))) return false
    let first = racks > 1 ? 0 : at
    while (first < at && settled.get((replicas[first] as Replica).nodeId)?.rack !== node.rack) first++
    if (first === at) distinct++
  }
  return assignment.length > 0 || distinct >= Math.min(racks, replicas.length)
}

/**
 * Returns why and where the segment must be copied. Null if it needs no new replica, or if no live node has a complete
 * replica to copy from.
 */
function needOf(audit: Audit, id: PartitionId, record: Partition, segment: Segment): Need | null {
  const { round } = audit
  const { nodes } = round.metadata
  const wanted = record.config.replicas
  const sources = sourcesOf(round, segment)
  if (sources.length === 0) return null
  const isInStore = isUploaded(segment)
  const isLast = sources.length === 1 && !isInStore
  const there = segment.replicas.filter(replica => isComplete(segment, replica) && mayReturn(audit, replica, isLast))
  // A drain does not copy segments that the object store has.
  const isExcused = ({ nodeId }: Replica) =>
    isInStore && record.movedFrom.length === 0 && nodes.get(nodeId)?.state === 'draining'
  const staying = there.filter(replica => mayStore(nodes.get(replica.nodeId)) || isExcused(replica))
  const isAwaited = (nodeId: NodeId) => !sources.includes(nodeId) && round.isLive(nodeId) && mayStore(nodes.get(nodeId))
  const targets = there.some(isExcused) ? [] : record.assignment.filter(isAwaited)
  const about = { id, segment, sources, targets }
  if (staying.length < wanted || targets.length > 0) {
    return { ...about, reason: there.length < wanted ? 'missing' : staying.length < wanted ? 'drain' : 'assigned' }
  }
  const isAtRest = sources.length === wanted && segment.replicas.length === wanted && !there.some(isExcused)
  if (!isAtRest || record.assignment.length > 0) return null
  const from = sources.find(nodeId => audit.repairs.relief.sheds(nodeId) && !compactsOn(round, id, record, nodeId))
  if (from !== undefined && segment.bytes > 0) return { ...about, reason: 'disk', from }
  const racks = new Set(sources.map(nodeId => nodes.get(nodeId)?.rack))
  return !isInStore && racks.size < Math.min(audit.racks, wanted) ? { ...about, reason: 'rack' } : null
}

/**
 * Whether this node compacts the partition. Moving its replica away is pointless, because the node would fetch the
 * segment again for compaction.
 */
function compactsOn({ metadata }: Round, { topicId }: PartitionId, record: Partition, nodeId: NodeId): boolean {
  if (compactingNode(metadata, record) !== nodeId) return false
  const policy = metadata.topics.get(topicId)?.configs.get('cleanup.policy')
  return policy?.includes('compact') ?? record.chain.slice(0, 2).some(one => isSurelyCompacted(record, one))
}

const isComplete = ({ complete }: Segment, { nodeId }: Replica) => complete?.includes(nodeId) ?? false

function isOnItsDisk({ metadata }: Round, { nodeId, diskId }: Replica): boolean {
  return metadata.nodes.get(nodeId)?.diskId === diskId
}

const isThere = (round: Round, replica: Replica) => round.isLive(replica.nodeId) && isOnItsDisk(round, replica)

/** The live nodes that have a complete replica. */
function sourcesOf(round: Round, segment: Segment): NodeId[] {
  return segment.replicas.filter(one => isComplete(segment, one) && isThere(round, one)).map(({ nodeId }) => nodeId)
}

/**
 * Whether the replica's node is live, or has been down so briefly that the replica is not recreated on another node
 * yet.
 */
function mayReturn({ repairs, settings: { absenceMs }, round }: Audit, replica: Replica, isLast: boolean): boolean {
  const sinceMs = repairs.absences.get(replica.nodeId)
  const waitMs = isLast ? Math.min(absenceMs, lastReplicaWaitsMs) : absenceMs
  return isOnItsDisk(round, replica) && (sinceMs === undefined || round.nowMs - sinceMs < waitMs)
}

// ── surplus and lost replicas

/** Proposes to remove the least valuable replica, unless too few complete ones would remain. Returns whether it did. */
function removeSurplus({ repairs, round }: Audit, id: PartitionId, record: Partition, segment: Segment): boolean {
  if (repairs.removals.has(segment.id)) return false
  const { relief } = repairs
  const stays = (nodeId: NodeId) => mayStore(round.metadata.nodes.get(nodeId))
  const holders = sourcesOf(round, segment).filter(stays)
  const isAssigned = (replica: Replica) =>
    record.assignment.includes(replica.nodeId) && isOnItsDisk(round, replica) && stays(replica.nodeId)
  const worth = (replica: Replica) =>
    +isOnItsDisk(round, replica) + +isComplete(segment, replica) + +holders.includes(replica.nodeId)
  const nodeOf = ({ nodeId }: Replica) => round.metadata.nodes.get(nodeId) ?? { rack: '', addresses: [] }
  const sharing = (domainOf: (node: Pick<Node, 'rack' | 'addresses'>) => string, replica: Replica) =>
    segment.replicas.filter(other => domainOf(nodeOf(other)) === domainOf(nodeOf(replica))).length
  const rackOf = ({ rack }: Pick<Node, 'rack'>) => rack
  const machine = (node: Pick<Node, 'addresses'>) => machineOf(node, round.metadata.nodes.values())
  const crowding = ({ nodeId }: Replica) =>
    relief.isCrowded(nodeId) && !compactsOn(round, id, record, nodeId) ? relief.shareOf(nodeId) : 0
  const surplus = segment.replicas.filter(replica => !isAssigned(replica))
  // Prefer to keep the replica of the node that compacts the partition. That node is either the leader, which serves
  // reads from the replica, or has fetched the replica for compaction.
  const keeper = compactingNode(round.metadata, record)
  const isLeader = ({ nodeId }: Replica) => nodeId === keeper
  const [least] = surplus.sort(
    (a, b) =>
      worth(a) - worth(b) ||
      +(sharing(rackOf, a) === 1) - +(sharing(rackOf, b) === 1) ||
      crowding(b) - crowding(a) ||
      +isLeader(a) - +isLeader(b) ||
      sharing(rackOf, b) - sharing(rackOf, a) ||
      sharing(machine, b) - sharing(machine, a) ||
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

/**
 * Handles a segment whose complete replicas were all lost with their disks. If the segment is uploaded, the lost
 * replicas are removed from the metadata. Otherwise a replica listed as incomplete may still have all records, and
 * merely have been too slow to acknowledge them. Each such replica is ordered to verify itself and report.
 */
function salvage(repairs: Repairs, round: Round, id: PartitionId, segment: Segment): void {
  if (isUploaded(segment)) removeLost(repairs, round, id, segment)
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

/** Removes a replica on a lost disk from the metadata, because no node will ever report it as deleted. */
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
