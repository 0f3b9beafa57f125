/**
 * What the Raft leader orders so that every partition is writable and every segment has its copies. Pure: it looks at the
 * metadata and at who lives, and says what should be done; what it remembers is only what it has ordered lately, so as not to
 * order it again at once. A new leader begins with nothing and comes to the same.
 *
 * Nothing depends on these orders for safety: whoever carries one out proposes conditional commands. They may be lost,
 * repeated, late, or given by two leaders at a time.
 *
 *     recovery    an unsealed segment whose writer is gone or has started again, or has too few disks left to commit on, or
 *                 whose recovery goes nowhere; or one of a life before this one
 *     growing     an open segment with fewer copies than wanted, when there are nodes for more; or with more than wanted; or on
 *                 other nodes than the partition is assigned to
 *     rotation    writers of assigned partitions to the node that comes first
 *     balance     (balancer.ts) open segments off draining nodes, and so that the load is even
 *     repair      (repair.ts) sealed segments: missing copies, surplus copies, deleted copies of lost disks
 *     follow-up   nodes up and down, first segments that had no nodes, deleted topics
 */
import type { NodeId, SegmentId, TopicId } from '../../base/ids.ts'
import {
  ackQuorumOf,
  fenceQuorumOf,
  isOfEarlierLife,
  isStored,
  type Partition,
  type PartitionId,
  type PartitionKey,
  type Placement,
  partitionKey,
  type Replica,
  type Segment,
  unsealed,
} from '../../chain/segment.ts'
import type { Command } from '../commands.ts'
import { hasStorageRole, mayStore, mayWrite } from '../eligibility.ts'
import type { Metadata, Topic } from '../metadata.ts'
import { loadOf } from '../node-load.ts'
import { type Balancer, balance, createBalancer } from './balancer.ts'
import type { Spaces } from './disk-relief.ts'
import { type Grantor, isLive, watch } from './liveness.ts'
import { addPlacement, type PlacementWish, placeNext } from './placement.ts'
import { createRepairs, type Repairs, repair } from './repair.ts'
import type { Room } from './room.ts'
import type { ControllerSettings, Order, Round } from './round.ts'

export const defaultControllerSettings: ControllerSettings = {
  repeatMs: 500,
  recoveryMs: 3000,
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

/** A topic of which `rotate` is said here has writers that take turns. */
export const segmentWriterConfig = 'tidelog.segment.writer'
/** Partitions that are given back to their preferred writers in one round. */
const ledBackMax = 100

interface Recovery {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly recoverer: NodeId
  readonly incarnation: number
  readonly sinceMs: number
  orderedMs: number
}

export interface Controller {
  readonly settings: ControllerSettings
  readonly recoveries: Map<PartitionKey, Recovery>
  /** When something was last asked for, by what it is. */
  readonly asked: Map<string, number>
  rotatedMs: number
  readonly repairs: Repairs
  readonly balancer: Balancer
  /** The facts by which no partition needed anything, and none had to be given back. */
  readonly settled: { all: string; writers: string }
}

export function createController(settings: ControllerSettings): Controller {
  return {
    settings,
    recoveries: new Map(),
    asked: new Map(),
    rotatedMs: 0,
    repairs: createRepairs(),
    balancer: createBalancer(),
    settled: { all: '', writers: '' },
  }
}

/** What the leader knows when a round begins. */
export interface ControlInput extends Spaces {
  readonly metadata: Metadata
  readonly grantor: Grantor
  /** The monotonic clock: it paces. */
  readonly nowMs: number
  /** The time of day: for what is recorded. */
  readonly wallMs: number
  /** A node that said that it is about to stop, and hands over what it has. */
  readonly isLeaving?: (nodeId: NodeId) => boolean
  /** As the nodes say. */
  readonly roomOf?: (nodeId: NodeId) => Room
  readonly lacksStore?: (nodeId: NodeId) => boolean
}

const nobody = () => false
const everywhere = () => 'lasting' as const

/** It is worth a change that it takes part: a node without room, or without the object store, would soon be lost again. */
const isWelcome = ({ metadata, isStaying, roomOf, lacksStore = nobody }: Round, nodeId: NodeId) =>
  isStaying(nodeId) &&
  !lacksStore(nodeId) &&
  roomOf(nodeId) === 'lasting' &&
  metadata.nodes.get(nodeId)?.state === 'active'

/** Where a next segment goes, of nodes that stay. */
function place(round: Round, wish: Pick<PlacementWish, 'partition' | 'reason' | 'preferred'>): Placement | null {
  return placeNext({ ...round, isLive: round.isStaying, avoid: [], ...wish })
}

/** One round: to be called every so often while this node leads, with the grantor of its leases. */
export function control(controller: Controller, input: ControlInput): Order[] {
  const { metadata, grantor, nowMs, wallMs, isLeaving = nobody, roomOf = everywhere, lacksStore = nobody } = input
  for (const [nodeId, { incarnation }] of metadata.nodes) watch(grantor, nodeId, incarnation, nowMs)
  const live = (nodeId: NodeId) => metadata.nodes.get(nodeId)?.isUp === true && isLive(grantor, nodeId)
  const isStaying = (nodeId: NodeId) => live(nodeId) && !isLeaving(nodeId)
  const loads = new Map(metadata.loads)
  const withRoom = [...metadata.nodes.keys()].filter(
    id => isStaying(id) && roomOf(id) !== 'none' && mayStore(metadata.nodes.get(id)),
  ).length
  const view = { spaceOf: input.spaceOf, isLive: live, isStaying, roomOf, lacksStore, withRoom }
  const round: Round = { metadata, nowMs, wallMs, ...view, loads, orders: [] }
  forget(controller, nowMs)
  tellLeases(controller, round, grantor)
  const nodes = Array.from(
    metadata.nodes.keys(),
    id => `${id} ${live(id)} ${isStaying(id)} ${roomOf(id)} ${lacksStore(id)}`,
  )
  const facts = `${metadata.applied} ${nodes}`
  if (controller.settled.all !== facts && lookAtAll(controller, round)) controller.settled.all = facts
  for (const [key, { partition }] of controller.recoveries) {
    if (!isRecovering(round, partition)) controller.recoveries.delete(key)
  }
  rotate(controller, round, facts)
  repair(controller.repairs, controller.settings, round)
  return round.orders
}

/** Whether nothing can be done, which stays so until the metadata changes, or who lives. */
function lookAtAll(controller: Controller, round: Round): boolean {
  let isCalm = true
  for (const topic of round.metadata.topics.values()) {
    if (topic.isDeleting) {
      isCalm = false
      purge(controller, round, topic.id)
      continue
    }
    for (let index = 0; index < topic.partitions.length; index++) {
      const record = topic.partitions[index] as Partition
      if (needsAttention(round, record) && look(controller, round, { topicId: topic.id, index }, record)) isCalm = false
    }
  }
  return isCalm
}

/** What the metadata says of a node follows its lease; the grantor's own proposal may have been lost. */
function tellLeases(controller: Controller, round: Round, grantor: Grantor): void {
  for (const [nodeId, { incarnation, isUp }] of round.metadata.nodes) {
    const lease = grantor.nodes.get(nodeId)
    // A session that a new leader granted to everybody is no sign of life.
    const isOver = lease?.isExpired ?? false
    const isRenewed = lease?.incarnation === incarnation && !isOver
    if (isUp ? !isOver : !isRenewed) continue
    if (!mayAsk(controller, round, `lease ${nodeId} ${incarnation} ${isUp}`, controller.settings.repeatMs)) continue
    round.orders.push({ do: 'propose', command: { do: 'setNodeUp', nodeId, incarnation, isUp: !isUp } })
  }
}

function purge(controller: Controller, round: Round, topicId: TopicId): void {
  const key = `purge ${topicId}`
  const sinceMs = controller.asked.get(key) ?? round.nowMs
  controller.asked.set(key, sinceMs)
  if (round.nowMs - sinceMs < controller.settings.purgeMs) return
  controller.asked.set(key, round.nowMs)
  round.orders.push({ do: 'propose', command: { do: 'purgeTopic', topicId } })
}

// ── one partition

/** Whether something was ordered, or will be in time: false where the nodes that there are cannot make it any better. */
function look(controller: Controller, round: Round, id: PartitionId, record: Partition): boolean {
  const segment = unsealed(record)
  if (segment === null) return openFirst(controller, round, id, record)
  if (isStored(segment)) return lookAtStored(controller, round, id, record, segment)
  if (needsRecovery(round, record, segment)) return recover(controller, round, id, record, segment)
  return grow(controller, round, id, record, segment)
}

/** A stored segment is not recovered: its journal is closed, and the nodes take that over by themselves. */
function lookAtStored(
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

/** Whether another node might be a better writer of a stored segment. */
function mustMove({ metadata, roomOf }: Round, { assignment }: Partition, { writer }: Segment): boolean {
  const isUnassigned = assignment.length > 0 && !assignment.includes(writer)
  return isUnassigned || roomOf(writer) === 'none' || !mayWrite(metadata.nodes.get(writer))
}

/** Most partitions need nothing; this is all that a round does with them. */
function needsAttention(round: Round, record: Partition): boolean {
  const segment = unsealed(record)
  if (segment !== null && isStored(segment))
    return needsRecovery(round, record, segment) || mustMove(round, record, segment)
  // Its writer goes on in a stored segment by itself.
  if (segment !== null && record.config.flush === 'store') return needsRecovery(round, record, segment)
  return segment === null || !isAsWanted(round, segment, record) || needsRecovery(round, record, segment)
}

/** As many copies as are wanted now, the acknowledgements that follow from it, no stand-in for a node that is there, and a writer with room. */
function isAsWanted(round: Round, segment: Segment, { config, assignment }: Partition): boolean {
  const { replicas, ackQuorum } = segment
  if (mayGetRoom(round, segment, config)) return false
  if (replicas.length !== config.replicas || ackQuorum !== ackQuorumOf(replicas.length, config.minInsync)) return false
  return assignment.every(nodeId => hasCopy(segment, nodeId) || !isWelcome(round, nodeId))
}

/** Producers are refused by a writer whose disk is full, whatever the other copies could take. */
const mayGetRoom = ({ roomOf, withRoom }: Round, { writer }: Segment, { minInsync }: Partition['config']) =>
  roomOf(writer) === 'none' && withRoom >= Math.max(1, minInsync)

const hasCopy = ({ replicas }: Segment, id: NodeId) => replicas.some(({ nodeId }) => nodeId === id)

/**
 * An open segment is its writer's as long as that lives, as the boot that opened it, and as there are disks enough to commit
 * on: without them the writer can neither go on nor seal, while a recovery may copy to others.
 */
function needsRecovery({ metadata, isLive }: Round, record: Partition, segment: Segment): boolean {
  if (segment.state === 'sealing' || !isLive(segment.writer)) return true
  if (metadata.nodes.get(segment.writer)?.incarnation !== segment.writerIncarnation) return true
  if (isOfEarlierLife(record, segment)) return true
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
 * The recoverer is the next writer: it has all of the segment when it is done. One that lives is left to it for a time; the
 * order is repeated meanwhile, as it may have been lost and as its view of the nodes grows old.
 */
function recover(controller: Controller, round: Round, id: PartitionId, record: Partition, segment: Segment): boolean {
  const key = partitionKey(id)
  const before = controller.recoveries.get(key)
  const isOurs = before?.segment === segment.id
  const { nowMs } = round
  const isUnderWay = isOurs && isSameBoot(round, before) && nowMs - before.sinceMs < controller.settings.recoveryMs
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

function isSameBoot({ metadata, isLive }: Round, { recoverer, incarnation }: Recovery): boolean {
  return isLive(recoverer) && metadata.nodes.get(recoverer)?.incarnation === incarnation
}

/** Among the copies whose nodes live, another than the one that got nowhere, then the one that writes least. */
function chooseRecoverer(
  round: Round,
  { config }: Partition,
  segment: Segment,
  tried: NodeId | undefined,
): NodeId | null {
  const { metadata, isLive, loads } = round
  const isThere = ({ nodeId, diskId }: Replica) => isLive(nodeId) && metadata.nodes.get(nodeId)?.diskId === diskId
  let able = segment.replicas.filter(isThere).map(replica => replica.nodeId)
  // With fewer answers than that nobody can tell where the segment ends: it waits for its nodes.
  if (able.length < fenceQuorumOf(segment)) {
    if (!config.uncleanSeal || segment.replicas.length !== 1) return null
    able = [...metadata.nodes.keys()].filter(isLive)
  }
  const untried = able.filter(nodeId => nodeId !== tried)
  const [first, ...others] = untried.length > 0 ? untried : able
  if (first === undefined) return null
  const writersOf = (nodeId: NodeId) => loadOf(loads, nodeId).writers
  return others.reduce((best, nodeId) => (writersOf(nodeId) < writersOf(best) ? nodeId : best), first)
}

/** Nodes that may take the place of copies that are lost: those of the next segment first, then whoever has least to do. */
function sparesOf({ metadata, isLive, loads }: Round, segment: Segment, next: Placement): Replica[] {
  const isCopy = (nodeId: NodeId, diskId: string) =>
    segment.replicas.some(replica => replica.nodeId === nodeId && replica.diskId === diskId)
  const isNext = (nodeId: NodeId) => next.replicas.some(replica => replica.nodeId === nodeId)
  const others = [...metadata.nodes].filter(
    ([nodeId, node]) => isLive(nodeId) && hasStorageRole(node) && !isCopy(nodeId, node.diskId),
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

/** Nodes came back, copies are wanted in another number or elsewhere, or the writer has no room: it is told to go on with those. */
function grow(controller: Controller, round: Round, id: PartitionId, record: Partition, segment: Segment): boolean {
  const { config, assignment } = record
  const isShort = segment.replicas.length < config.replicas
  const isElsewhere = assignment.some(nodeId => !hasCopy(segment, nodeId) && isWelcome(round, nodeId))
  const reason = isElsewhere ? 'reassignment' : isShort ? 'replica joined' : 'replicas wanted'
  const next = place(round, { partition: id, reason })
  if (next === null) return false
  // A new copy on a full disk would be lost at once.
  const copies = next.replicas.filter(
    ({ nodeId }) => hasCopy(segment, nodeId) || round.roomOf(nodeId) !== 'none',
  ).length
  const isFuller = copies > segment.replicas.length
  if (!(isFuller || !isShort || isElsewhere || mayGetRoom(round, segment, config))) return false
  if (!mayAsk(controller, round, `grow ${partitionKey(id)}`, controller.settings.growPauseMs)) return true
  addPlacement(round.loads, next)
  const event = { type: 'placement', partition: id, reason, next } as const
  round.orders.push({ do: 'order', to: segment.writer, event })
  return true
}

// ── the balance of writers

function rotate(controller: Controller, round: Round, facts: string): void {
  const { settings, settled, recoveries } = controller
  const mayLeadBack = round.nowMs - controller.rotatedMs >= settings.rotationPauseMs && recoveries.size === 0
  if (mayLeadBack && settings.leadsBack && settled.writers !== facts && !leadBack(controller, round)) {
    settled.writers = facts
  }
  balance(controller.balancer, settings, round, {
    facts,
    welcome: [...round.metadata.nodes.keys()].filter(nodeId => isWelcome(round, nodeId)),
    isDisturbed: recoveries.size > 0,
    takesTurns: topic => takesTurns(controller, topic),
    isBusy: record => needsAttention(round, record),
  })
}

/** Many at a time: after a restart all that a node is to write is written by others. Whether there were any. */
function leadBack(controller: Controller, round: Round): boolean {
  let left = ledBackMax
  for (const topic of round.metadata.topics.values()) {
    if (topic.isDeleting || takesTurns(controller, topic)) continue
    for (const [index, { assignment, chain }] of topic.partitions.entries()) {
      const [first] = assignment
      const segment = chain.at(-1)
      if (first === undefined || segment?.state !== 'open' || segment.writer === first) continue
      if (
        !(hasCopy(segment, first) || isStored(segment)) ||
        !isWelcome(round, first) ||
        !mayWrite(round.metadata.nodes.get(first))
      )
        continue
      handOver(controller, round, { topicId: topic.id, index }, segment.writer, first)
      if (--left === 0) return true
    }
  }
  return left < ledBackMax
}

/** Its writers change with each segment: nobody moves them besides. */
function takesTurns({ settings }: Controller, { configs }: Topic): boolean {
  return (configs.get(segmentWriterConfig) ?? settings.segmentWriter) === 'rotate'
}

function handOver(controller: Controller, round: Round, partition: PartitionId, from: NodeId, to: NodeId): void {
  const next = place(round, { partition, reason: 'rotation', preferred: to })
  if (next?.writer !== to) return
  controller.rotatedMs = round.nowMs
  round.orders.push({ do: 'order', to: from, event: { type: 'placement', partition, reason: 'rotation', next } })
}

// ── memory

/** Whether something was not asked for lately; it counts as asked for now. */
function mayAsk({ asked }: Controller, { nowMs }: Round, key: string, pauseMs: number): boolean {
  const lastMs = asked.get(key)
  if (lastMs !== undefined && nowMs - lastMs < pauseMs) return false
  asked.set(key, nowMs)
  return true
}

/** Longer than any pause above. */
const memoryMs = 60_000

function forget({ asked }: Controller, nowMs: number): void {
  for (const [key, sinceMs] of asked) if (nowMs - sinceMs > memoryMs) asked.delete(key)
}

function isRecovering(round: Round, partition: PartitionId): boolean {
  const record = round.metadata.partition(partition)
  const segment = record === null ? null : unsealed(record)
  return record !== null && segment !== null && needsRecovery(round, record, segment)
}
