/**
 * The controller, which runs on the Raft leader. It issues orders so that every partition is writable and every segment
 * has its replicas. It is pure: it reads the metadata and the nodes' liveness, and returns orders. It remembers only
 * its recent orders, so as not to repeat them at once. A new leader starts with empty state and reaches the same
 * decisions.
 *
 * Safety does not depend on these orders, because the node that carries one out proposes conditional commands. Orders
 * may be lost, repeated, late, or given by two leaders at once.
 *
 * A round checks only the partitions that have changed (`changes.ts`), or all of them after a node has changed. Those
 * that need an order take turns (`work-queue.ts`).
 *
 *     recovery    an unsealed segment whose writer is down or has restarted, that has too few disks left to commit,
 *                 whose recovery is stuck, or that belongs to an earlier cluster generation
 *     growing     an open segment with too few replicas while more nodes are available, with too many replicas,
 *                 or on other nodes than the partition is assigned to
 *     rotation    moves the writers of assigned partitions back to the preferred (first) node
 *     balance     (balancer.ts) moves open segments off draining nodes and sick writers, and evens out the load
 *     repair      (repair.ts) sealed segments: missing and surplus replicas, deleted replicas on lost disks
 *     follow-up   marks nodes up and down, opens first segments that had no nodes, purges deleted topics
 */

import type { NodeId, SegmentId, TopicId } from '../../base/ids.ts'
import {
  ackQuorumOf,
  fenceQuorumOf,
  isDiskless,
  isOfEarlierGeneration,
  type Partition,
  type PartitionId,
  type PartitionKey,
  type Placement,
  partitionKey,
  type Replica,
  type Segment,
  unsealed,
} from '../../chain/segment.ts'
import { defaultChainSettings } from '../../chain/settings.ts'
import { type Command, internalTopicNames } from '../commands.ts'
import { hasStorageRole, mayStore, mayWrite } from '../eligibility.ts'
import type { Metadata } from '../metadata.ts'
import { addPlacement, loadOf } from '../node-load.ts'
import type { Topic } from '../state/topics.ts'
import { type Balancer, balance, createBalancer } from './balancer.ts'
import { ChangeFinder } from './changes.ts'
import type { Spaces } from './disk-relief.ts'
import type { FreeSpace } from './free-space.ts'
import { type Grantor, isLive, watch } from './liveness.ts'
import { type PlacementRequest, placeNext } from './placement.ts'
import { createRepairs, type Repairs, repair } from './repair.ts'
import type { ControllerSettings, Order, Round } from './round.ts'
import { withoutSick } from './sickness.ts'
import { WorkQueue } from './work-queue.ts'

export const defaultControllerSettings: ControllerSettings = {
  repeatMs: 500,
  recoveryMs: 3000,
  inProgressMax: { urgent: 256, leaderless: 384, replicas: 128 },
  growPauseMs: 2000,
  rotationPauseMs: 5000,
  purgeMs: 2000,
  absenceMs: 300_000,
  voterAbsenceMs: 30_000,
  repairMs: 10_000,
  repairBytesPerNodeMax: 512 << 20,
  repairsPerNodeMax: 32,
  repairsMax: 256,
  auditedMax: 1000,
  segmentWriter: 'sticky',
  leadsBack: true,
}

/** If a topic sets this config to `rotate`, its writer changes with each segment. */
export const segmentWriterConfig = 'tidelog.segment.writer'
/** How many partitions are moved back to their preferred writers in one round. */
const ledBackMax = 100
/** How many deleted topics are purged in one round. */
const purgedMax = 64

interface SegmentRecovery {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly recoverer: NodeId
  readonly incarnation: number
  readonly sinceMs: number
  orderedMs: number
}

export interface Controller {
  readonly settings: ControllerSettings
  readonly recoveries: Map<PartitionKey, SegmentRecovery>
  /**
   * When the controller last issued each order or metadata command, keyed by a description. Limits how often they are
   * repeated.
   */
  readonly asked: Map<string, number>
  rotatedMs: number
  readonly repairs: Repairs
  readonly balancer: Balancer
  readonly changes: ChangeFinder
  readonly queue: WorkQueue
  /** When each node last finished a recovery. */
  readonly recoveredMs: Map<NodeId, number>
  /** When each deleted topic was first seen or last proposed for a purge, the oldest first. */
  readonly deleted: Map<TopicId, number>
  /** The partitions that can return to their preferred writers. */
  readonly displaced: Map<PartitionKey, PartitionId>
}

export function createController(settings: ControllerSettings): Controller {
  return {
    settings,
    recoveries: new Map(),
    asked: new Map(),
    rotatedMs: 0,
    repairs: createRepairs(),
    balancer: createBalancer(),
    changes: new ChangeFinder(),
    queue: new WorkQueue(),
    recoveredMs: new Map(),
    deleted: new Map(),
    displaced: new Map(),
  }
}

/** The inputs of one round of the controller's periodic checks. */
export interface ControlInput extends Spaces {
  readonly metadata: Metadata
  readonly grantor: Grantor
  /** The monotonic clock, used for pauses and timeouts. */
  readonly nowMs: number
  /** The wall clock, used for timestamps in commands. */
  readonly wallMs: number
  /** Whether the node has announced a graceful shutdown and is handing over its partitions. */
  readonly isLeaving?: (nodeId: NodeId) => boolean
  /** The free disk space that each node reports. */
  readonly freeSpaceOf?: (nodeId: NodeId) => FreeSpace
  readonly lacksStore?: (nodeId: NodeId) => boolean
  readonly isSick?: (nodeId: NodeId) => boolean
  readonly isRelapsing?: (nodeId: NodeId) => boolean
  readonly cutPeersOf?: (nodeId: NodeId) => readonly NodeId[]
  readonly slowdown?: number
}

const none = () => false
const everywhere = () => 'lasting' as const

/**
 * Whether it is worth rolling a segment to make this node its writer or a replica. A node that is short of disk space
 * or cannot reach the object store would soon drop out again.
 */
const isWelcome = ({ metadata, isStaying, freeSpaceOf, lacksStore = none }: Round, nodeId: NodeId) =>
  isStaying(nodeId) &&
  !lacksStore(nodeId) &&
  freeSpaceOf(nodeId) === 'lasting' &&
  metadata.nodes.get(nodeId)?.state === 'active'

/** Chooses the writer and replicas of the next segment among the nodes that are live and not shutting down. */
function place(round: Round, wish: Pick<PlacementRequest, 'partition' | 'reason' | 'preferred'>): Placement | null {
  return placeNext({ ...round, isLive: round.isStaying, avoid: [], ...wish })
}

/**
 * Runs one round of the controller's checks, and returns the orders to carry out. Call it periodically while this node
 * is the Raft leader. `input.grantor` holds the state of the nodes' leases.
 */
export function control(controller: Controller, input: ControlInput): Order[] {
  const { metadata, grantor, nowMs, wallMs, isLeaving = none, freeSpaceOf = everywhere, lacksStore = none } = input
  const { isSick = none, isRelapsing = none, cutPeersOf, slowdown = 1 } = input
  for (const [nodeId, { incarnation }] of metadata.nodes) watch(grantor, nodeId, incarnation, nowMs)
  const live = (nodeId: NodeId) => metadata.nodes.get(nodeId)?.isUp === true && isLive(grantor, nodeId)
  const isStaying = (nodeId: NodeId) => live(nodeId) && !isLeaving(nodeId)
  const loads = new Map(metadata.loads)
  const withRoom = [...metadata.nodes.keys()].filter(
    id => isStaying(id) && freeSpaceOf(id) !== 'none' && mayStore(metadata.nodes.get(id)),
  ).length
  const view = { spaceOf: input.spaceOf, isLive: live, isStaying, freeSpaceOf, lacksStore, withRoom }
  const round: Round = {
    metadata,
    nowMs,
    wallMs,
    ...view,
    isSick,
    isRelapsing,
    cutPeersOf,
    slowdown,
    loads,
    orders: [],
  }
  forget(controller, round)
  tellLeases(controller, round, grantor)
  const changes = controller.changes.take(metadata, factsOf(round))
  for (const { id, isDeleting } of changes.topics)
    if (isDeleting && !controller.deleted.has(id)) controller.deleted.set(id, nowMs)
  purge(controller, round)
  for (const id of changes.partitions) noteChange(controller, round, id)
  const { inProgressMax, recoveryMs } = controller.settings
  controller.queue.work(inProgressMax, nowMs, 2 * recoveryMs * slowdown, id => check(controller, round, id))
  rotate(controller, round, changes.partitions)
  repair(controller.repairs, controller.settings, round)
  return round.orders
}

/** A fingerprint of the node state on which the checks of a partition depend. */
function factsOf(round: Round): string {
  const { metadata, isLive, isStaying, freeSpaceOf, lacksStore = none, isSick, isRelapsing, cutPeersOf } = round
  let facts = ''
  for (const [id, { diskId, incarnation, state, role }] of metadata.nodes) {
    facts += `${id} ${diskId} ${incarnation} ${state} ${role} `
    facts += `${isLive(id)} ${isStaying(id)} ${freeSpaceOf(id)} ${lacksStore(id)} ${isSick(id)} `
    facts += `${isRelapsing?.(id)} ${cutPeersOf?.(id)};`
  }
  return facts
}

/** Decides what a partition needs, after its metadata or a node has changed. */
function noteChange(controller: Controller, round: Round, id: PartitionId): void {
  const { queue, recoveries, recoveredMs, displaced } = controller
  const key = partitionKey(id)
  const topic = round.metadata.topics.get(id.topicId) as Topic
  const record = topic.partitions[id.index] as Partition
  const segment = unsealed(record)
  const isLeaderless = segment === null || needsRecovery(round, record, segment)
  if (isLeaderless) queue.put(id, internalTopicNames.has(topic.name) ? 'urgent' : 'leaderless')
  else queue.put(id, needsAttention(round, record) ? 'replicas' : null)
  const recovery = recoveries.get(key)
  if (recovery !== undefined && (segment === null || !isLeaderless)) {
    recoveries.delete(key)
    if (segment?.id !== recovery.segment) recoveredMs.set(recovery.recoverer, round.nowMs)
  }
  if (mayLeadBack(round, record) && !takesTurns(controller, topic)) displaced.set(key, id)
  else displaced.delete(key)
}

/** Notes that clients wait for a topic. Its partitions that have no leader are then recovered before others. */
export function expedite({ queue }: Controller, metadata: Metadata, topicId: TopicId, nowMs: number): void {
  queue.expedite(topicId, metadata.topics.get(topicId)?.partitions.length ?? 0, nowMs)
}

/**
 * Proposes `setNodeUp` for each node whose up or down state in the metadata disagrees with its lease. The command that
 * was proposed when the lease changed may have been lost.
 */
function tellLeases(controller: Controller, round: Round, grantor: Grantor): void {
  for (const [nodeId, { incarnation, isUp }] of round.metadata.nodes) {
    const lease = grantor.nodes.get(nodeId)
    // The initial session that a new Raft leader grants to all nodes does not prove that a node is alive. Only a
    // renewal does.
    const isOver = lease?.isExpired ?? false
    const isRenewed = lease?.incarnation === incarnation && !isOver
    if (isUp ? !isOver : !isRenewed) continue
    if (!mayAsk(controller, round, `lease ${nodeId} ${incarnation} ${isUp}`, controller.settings.repeatMs)) continue
    round.orders.push({ do: 'propose', command: { do: 'setNodeUp', nodeId, incarnation, isUp: !isUp } })
  }
}

/** Proposes to forget the deleted topics whose files the nodes have had time to remove. */
function purge({ deleted, settings }: Controller, round: Round): void {
  let left = purgedMax
  for (const [topicId, sinceMs] of deleted) {
    if (round.nowMs - sinceMs < settings.purgeMs || left === 0) return
    deleted.delete(topicId)
    if (round.metadata.topics.get(topicId)?.isDeleting !== true) continue
    deleted.set(topicId, round.nowMs)
    round.orders.push({ do: 'propose', command: { do: 'purgeTopic', topicId } })
    left--
  }
}

// ── one partition

/**
 * Orders the first segment, recovery or replica change that a partition needs. Returns true if an order was issued or
 * will be after a pause, and false if the available nodes allow no improvement.
 */
function check(controller: Controller, round: Round, id: PartitionId): boolean {
  const record = round.metadata.partition(id)
  if (record === null || !needsAttention(round, record)) return false
  const segment = unsealed(record)
  if (segment === null) return openFirst(controller, round, id, record)
  if (isDiskless(segment)) return checkStored(controller, round, id, record, segment)
  if (needsRecovery(round, record, segment)) return recover(controller, round, id, record, segment)
  return grow(controller, round, id, record, segment)
}

/**
 * Checks whether a diskless segment needs a new writer. If its writer has failed, the controller only closes that
 * writer's journal in the object store, and the nodes take the journal over on their own.
 */
function checkStored(
  controller: Controller,
  round: Round,
  id: PartitionId,
  record: Partition,
  segment: Segment,
): boolean {
  const { journal = 0, state, writer } = segment
  if (state === 'sealing') return false
  if (needsRecovery(round, record, segment)) {
    if (mayAsk(controller, round, `close ${journal}`, controller.settings.repeatMs))
      round.orders.push({ do: 'propose', command: { do: 'closeJournal', journal } })
    return true
  }
  const next = place(round, { partition: id, reason: 'reassignment' })
  if (next === null || next.writer === writer) return false
  if (!mayAsk(controller, round, `grow ${partitionKey(id)}`, controller.settings.growPauseMs)) return true
  addPlacement(round.loads, next)
  round.orders.push({
    do: 'order',
    to: writer,
    event: { type: 'placement', partition: id, reason: 'reassignment', next },
  })
  return true
}

/** Whether another node might be a better writer for a diskless segment. */
function mustMove({ metadata, freeSpaceOf }: Round, { assignment }: Partition, { writer }: Segment): boolean {
  const isUnassigned = assignment.length > 0 && !assignment.includes(writer)
  return isUnassigned || freeSpaceOf(writer) === 'none' || !mayWrite(metadata.nodes.get(writer))
}

/**
 * Whether the partition may need a first segment, a recovery or other replicas. Most partitions do not, so this filter
 * must be cheap.
 */
function needsAttention(round: Round, record: Partition): boolean {
  const segment = unsealed(record)
  if (segment !== null && isDiskless(segment))
    return needsRecovery(round, record, segment) || mustMove(round, record, segment)
  // The topic has been switched to diskless. Its writer rolls to a diskless segment on its own, so only a failure needs
  // the controller.
  if (segment !== null && record.config.flush === 'store') return needsRecovery(round, record, segment)
  return segment === null || !isAsWanted(round, segment, record) || needsRecovery(round, record, segment)
}

/**
 * Whether the open segment needs no roll: it has the configured number of replicas and the matching acknowledgement
 * quorum, every available assigned node is a replica, and its writer need not move for lack of disk space.
 */
function isAsWanted(round: Round, segment: Segment, { config, assignment }: Partition): boolean {
  const { replicas, ackQuorum } = segment
  if (mayGetRoom(round, segment, config) || hasLostNode(round, segment)) return false
  if (replicas.length !== config.replicas || ackQuorum !== ackQuorumOf(replicas.length, config.minInsync)) return false
  return assignment.every(nodeId => hasReplica(segment, nodeId) || !isWelcome(round, nodeId))
}

/**
 * Whether the partition should move because its writer's disk is full and enough other nodes have space. Such a writer
 * refuses producers regardless of the space on the other replicas.
 */
const mayGetRoom = ({ freeSpaceOf, withRoom }: Round, { writer }: Segment, { minInsync }: Partition['config']) =>
  freeSpaceOf(writer) === 'none' && withRoom >= Math.max(1, minInsync)

/** An idle writer does not notice a replica that was already dead when the segment was opened, as after a restore. */
const hasLostNode = ({ metadata }: Round, { replicas }: Segment) =>
  replicas.some(({ nodeId }) => metadata.nodes.get(nodeId)?.state === 'lost')

const hasReplica = ({ replicas }: Pick<Placement, 'replicas'>, id: NodeId) =>
  replicas.some(({ nodeId }) => nodeId === id)

/**
 * Whether the unsealed segment needs a failover. It needs none while its writer is live, has not restarted since
 * opening the segment, and has enough replica disks left to commit. Without those disks the writer can neither append
 * nor seal, whereas a recovery can copy the segment to other nodes.
 */
function needsRecovery({ metadata, isLive }: Round, record: Partition, segment: Segment): boolean {
  if (segment.state === 'sealing' || !isLive(segment.writer)) return true
  if (metadata.nodes.get(segment.writer)?.incarnation !== segment.writerIncarnation) return true
  if (isOfEarlierGeneration(record, segment)) return true
  let disks = 0
  for (const { nodeId, diskId } of segment.replicas) if (metadata.nodes.get(nodeId)?.diskId === diskId) disks++
  return disks < segment.ackQuorum
}

function openFirst(controller: Controller, round: Round, id: PartitionId, { version }: Partition): boolean {
  const next = place(round, { partition: id, reason: 'none' })
  if (next === null) return false
  if (!mayAsk(controller, round, `first ${partitionKey(id)}`, controller.settings.repeatMs)) return true
  addPlacement(round.loads, next)
  const command: Command = {
    do: 'openFirst',
    topicId: id.topicId,
    partition: id.index,
    version,
    next,
    nowMs: round.wallMs,
  }
  round.orders.push({ do: 'propose', command })
  return true
}

/**
 * Orders a node to recover a failed writer's segment. That node becomes the next writer, because it ends up with the
 * whole segment. While it is live, it is not replaced until it is overdue. The order is resent meanwhile, because it
 * may have been lost and its list of nodes becomes stale.
 */
function recover(controller: Controller, round: Round, id: PartitionId, record: Partition, segment: Segment): boolean {
  const key = partitionKey(id)
  const before = controller.recoveries.get(key)
  const isOurs = before?.segment === segment.id
  const { nowMs } = round
  // Before an unclean seal the recovering node waits for the old lease to end. Each successor would wait anew.
  const waitsMs = record.config.uncleanSeal && segment.replicas.length === 1 ? defaultChainSettings.uncleanWaitMs : 0
  const isUnderWay = isOurs && isSameIncarnation(round, before) && !isOverdue(controller, round, before, waitsMs)
  if (isUnderWay && nowMs - before.orderedMs < controller.settings.repeatMs) return true
  const recoverer = isUnderWay ? before.recoverer : chooseRecoverer(round, record, segment, before?.recoverer)
  if (recoverer === null) return false
  const next = place(round, { partition: id, reason: 'recovery', preferred: recoverer })
  if (next === null) return false
  addPlacement(round.loads, next)
  const { incarnation } = round.metadata.nodes.get(recoverer) ?? { incarnation: 0 }
  const sinceMs = isUnderWay ? before.sinceMs : nowMs
  controller.recoveries.set(key, {
    partition: id,
    segment: segment.id,
    recoverer,
    incarnation,
    sinceMs,
    orderedMs: nowMs,
  })
  const spares = sparesOf(round, segment, next)
  const event = { type: 'recover', partition: id, segment: segment.id, next, spares } as const
  round.orders.push({ do: 'order', to: recoverer, event })
  return true
}

/**
 * Whether a recovery should go to another node. The timeout restarts whenever the node finishes another recovery,
 * because it is then only busy, and another node would repeat its work.
 */
function isOverdue(
  { recoveredMs, settings }: Controller,
  round: Round,
  { recoverer, sinceMs }: SegmentRecovery,
  waitsMs: number,
): boolean {
  return (
    round.nowMs - Math.max(sinceMs + waitsMs, recoveredMs.get(recoverer) ?? sinceMs) >=
    settings.recoveryMs * round.slowdown
  )
}

function isSameIncarnation({ metadata, isLive }: Round, { recoverer, incarnation }: SegmentRecovery): boolean {
  return isLive(recoverer) && metadata.nodes.get(recoverer)?.incarnation === incarnation
}

/**
 * Chooses the node that recovers the segment, among the live replicas. Avoids `tried`, whose recovery made no progress,
 * and prefers the node that writes the fewest partitions.
 */
function chooseRecoverer(
  round: Round,
  { config }: Partition,
  segment: Segment,
  tried: NodeId | undefined,
): NodeId | null {
  const { metadata, isLive, loads } = round
  const isThere = ({ nodeId, diskId }: Replica) => isLive(nodeId) && metadata.nodes.get(nodeId)?.diskId === diskId
  let able = segment.replicas.filter(isThere).map(replica => replica.nodeId)
  // The segment's end is known only after enough replicas have been fenced, so the recovery waits until that many are
  // live.
  if (able.length < fenceQuorumOf(segment)) {
    // An unclean election also waits for the only replica's node. That node is then back with another disk.
    if (!config.uncleanSeal || segment.replicas.length !== 1) return null
    if (!segment.replicas.every(({ nodeId }) => isLive(nodeId))) return null
    able = [...metadata.nodes.keys()].filter(isLive)
  }
  const untried = able.filter(nodeId => nodeId !== tried)
  const [first, ...others] = withoutSick(untried.length > 0 ? untried : able, round.isSick)
  if (first === undefined) return null
  const writersOf = (nodeId: NodeId) => loadOf(loads, nodeId).writers
  return others.reduce((best, nodeId) => (writersOf(nodeId) < writersOf(best) ? nodeId : best), first)
}

/**
 * The nodes to which a recovery may copy the segment to replace lost replicas: first the next segment's replicas, then
 * the least loaded nodes.
 */
function sparesOf({ metadata, isLive, loads }: Round, segment: Segment, next: Placement): Replica[] {
  const isReplicaNode = (nodeId: NodeId, diskId: string) =>
    segment.replicas.some(replica => replica.nodeId === nodeId && replica.diskId === diskId)
  const isNext = (nodeId: NodeId) => next.replicas.some(replica => replica.nodeId === nodeId)
  const others = [...metadata.nodes].filter(
    ([nodeId, node]) => isLive(nodeId) && hasStorageRole(node) && !isReplicaNode(nodeId, node.diskId),
  )
  const spares = others.map(([nodeId, { diskId, incarnation }]) => ({ nodeId, diskId, incarnation }))
  return spares.sort(
    (a, b) =>
      +isNext(b.nodeId) - +isNext(a.nodeId) ||
      +mayStore(metadata.nodes.get(b.nodeId)) - +mayStore(metadata.nodes.get(a.nodeId)) ||
      loadOf(loads, a.nodeId).copies - loadOf(loads, b.nodeId).copies ||
      a.nodeId - b.nodeId,
  )
}

/**
 * Orders the writer to roll to a new replica set because nodes came back, the replication factor or the assignment
 * changed, or the writer's disk is full.
 */
function grow(controller: Controller, round: Round, id: PartitionId, record: Partition, segment: Segment): boolean {
  const { config } = record
  const next = place(round, { partition: id, reason: 'reassignment' })
  if (next === null) return false
  // A roll would not give a replica to an assigned node that the placement leaves out for its relapses.
  const assignment = record.assignment.filter(nodeId => hasReplica(next, nodeId) || !round.isRelapsing?.(nodeId))
  if (isAsWanted(round, segment, { ...record, assignment })) return false
  const isShort = segment.replicas.length < config.replicas
  const isElsewhere = assignment.some(nodeId => !hasReplica(segment, nodeId) && isWelcome(round, nodeId))
  const reason = isElsewhere ? 'reassignment' : isShort ? 'replica joined' : 'replicas wanted'
  // Do not count new replicas on full disks, because they would drop out at once.
  const replicaCount = next.replicas.filter(
    ({ nodeId }) => hasReplica(segment, nodeId) || round.freeSpaceOf(nodeId) !== 'none',
  ).length
  const isFuller = replicaCount > segment.replicas.length
  if (!(isFuller || !isShort || isElsewhere || hasLostNode(round, segment) || mayGetRoom(round, segment, config)))
    return false
  if (!mayAsk(controller, round, `grow ${partitionKey(id)}`, controller.settings.growPauseMs)) return true
  addPlacement(round.loads, next)
  const event = { type: 'placement', partition: id, reason, next } as const
  round.orders.push({ do: 'order', to: segment.writer, event })
  return true
}

// ── the balance of writers

function rotate(controller: Controller, round: Round, changed: readonly PartitionId[]): void {
  const { settings, recoveries, queue } = controller
  const isDisturbed = recoveries.size > 0 || queue.hasBacklog
  if (settings.leadsBack && !isDisturbed && round.nowMs - controller.rotatedMs >= settings.rotationPauseMs)
    leadBack(controller, round)
  balance(controller.balancer, settings, round, {
    changed,
    welcome: [...round.metadata.nodes.keys()].filter(nodeId => isWelcome(round, nodeId) && !round.isSick(nodeId)),
    isDisturbed,
    takesTurns: topic => takesTurns(controller, topic),
    isBusy: record => needsAttention(round, record),
  })
}

/**
 * Moves partitions back to their preferred writers, many at a time, because a restarted node has lost all of its
 * leaderships.
 */
function leadBack(controller: Controller, round: Round): void {
  let left = ledBackMax
  for (const [key, id] of controller.displaced) {
    const record = round.metadata.partition(id)
    if (record === null) controller.displaced.delete(key)
    else handOver(controller, round, id, (unsealed(record) as Segment).writer, record.assignment[0] as NodeId)
    if (--left === 0) return
  }
}

function mayLeadBack(round: Round, { assignment: [first], chain }: Partition): boolean {
  const segment = chain.at(-1)
  if (first === undefined || segment?.state !== 'open' || segment.writer === first) return false
  const isAble = isWelcome(round, first) && !round.isSick(first) && mayWrite(round.metadata.nodes.get(first))
  return isAble && (hasReplica(segment, first) || isDiskless(segment))
}

/** Whether the topic's writer rotates with each segment. The controller does not move such writers otherwise. */
function takesTurns({ settings }: Controller, { configs }: Topic): boolean {
  return (configs.get(segmentWriterConfig) ?? settings.segmentWriter) === 'rotate'
}

function handOver(controller: Controller, round: Round, partition: PartitionId, from: NodeId, to: NodeId): void {
  const next = place(round, { partition, reason: 'rotation', preferred: to })
  if (next?.writer !== to) return
  controller.rotatedMs = round.nowMs
  round.orders.push({ do: 'order', to: from, event: { type: 'placement', partition, reason: 'rotation', next } })
}

// ── rate limiting of orders

/** Returns true, and records the time, unless the order `key` was issued within the last `pauseMs`. */
function mayAsk({ asked }: Controller, { nowMs }: Round, key: string, pauseMs: number): boolean {
  const lastMs = asked.get(key)
  if (lastMs !== undefined && nowMs - lastMs < pauseMs) return false
  asked.delete(key)
  asked.set(key, nowMs)
  return true
}

/** How long `asked` keeps an entry. Longer than any pause above. */
const memoryMs = 60_000

/** Drops old entries of `asked`, which has the oldest first, and the recoveries of deleted partitions. */
function forget({ asked, recoveries }: Controller, { metadata, nowMs }: Round): void {
  for (const [key, sinceMs] of asked) {
    if (nowMs - sinceMs <= memoryMs) break
    asked.delete(key)
  }
  for (const [key, { partition }] of recoveries) if (metadata.partition(partition) === null) recoveries.delete(key)
}
