/**
 * Moves open segments by rolling them: off draining nodes, and to even out the load. Sealed segments stay where they
 * are. The balancer is pure and runs in the controller's round. A new controller starts with empty balancer state.
 *
 *     wait ──► plan writers (`balance-plan.ts`) ──► roll them ──► even out the open replicas ──► wait
 *
 * A plan is made only when no roll is in progress, and when the load reports have had time to reflect the previous
 * rolls.
 */
import type { NodeId } from '../../base/ids.ts'
import {
  isDiskless,
  type Partition,
  type PartitionId,
  type PartitionKey,
  type Placement,
  partitionKey,
  type Segment,
} from '../../chain/segment.ts'
import { mayStore, mayWrite } from '../eligibility.ts'
import { addPlacement, loadOf } from '../node-load.ts'
import type { Topic } from '../state/topics.ts'
import { bytesTolerance, isUneven, meanOf, planWriters, type WrittenPartition } from './balance-plan.ts'
import { type BalanceStatus, type BusyPartition, type LoadReport, reportMs } from './load-reports.ts'
import { isCutOffFromLog, placeNext } from './placement.ts'
import type { ControllerSettings, Round } from './round.ts'
import { planZones } from './zone-moves.ts'

/**
 * The limit on concurrent partition moves. Each needs a metadata command, and the metadata keeps only the last 1,024
 * outcomes to deduplicate retries, including those of other commands.
 */
export const movesMax = 256
/** How many queued moves are examined in one round. */
const examinedMax = 1024
/** A partition move is abandoned if the writer has not rolled the segment within this time. */
const moveMsMax = 5000
/** A partition's leadership, or its replica set, moves at most once in this time, unless nodes join or leave. */
export const coolDownMs = 300_000
/**
 * A node's byte rate must deviate from the mean in the same direction for this long, so that a burst causes no moves.
 */
const steadyMs = 20_000
/** The delay before rebalancing onto a new node, so that one plan covers all nodes that were started together. */
const newNodeMs = 500
/**
 * How long a load report stays valid, and how long a missing one is waited for. Nodes of the previous release send
 * none.
 */
const reportLifetimeMs = 3 * reportMs

interface Move {
  readonly partition: PartitionId
  /** The open segment that the move seals. */
  readonly segment: Segment
  readonly next: Placement
  readonly sinceMs: number
  orderedMs: number
}

interface Queued {
  readonly partition: PartitionId
  readonly from: NodeId
  /** The new writer. The same as `from` if the writer stays and only the replicas may move. */
  readonly to: NodeId
}

export interface Balancer {
  readonly reports: Map<NodeId, LoadReport & { readonly atMs: number }>
  readonly underWay: Map<PartitionKey, Move>
  /** The planned moves in reverse order: the next one is last. */
  queue: Queued[]
  /** For each partition, when its writer and when its replicas were last moved. */
  readonly moved: Record<'writer' | 'replicas', Map<PartitionKey, number>>
  /** The nodes that take part in balancing, and when that set last changed. */
  nodes: readonly NodeId[]
  changedMs: number
  /** What must be balanced next: writers after the set of nodes has changed, replicas after a plan for writers. */
  due: 'writers' | 'replicas' | null
  /** No new balancing plan is made before this time. */
  planMs: number
  /** Since when a node's byte rate has been above (1) or below (-1) the mean. */
  readonly off: Map<NodeId, { readonly sign: number; readonly sinceMs: number }>
  /** A fingerprint of the nodes' partition counts at the last plan. */
  plannedCounts: string
  /** The partitions that may have to move off a draining or sick node. */
  readonly toDrain: Map<PartitionKey, PartitionId>
}

export function createBalancer(): Balancer {
  return {
    reports: new Map(),
    underWay: new Map(),
    queue: [],
    moved: { writer: new Map(), replicas: new Map() },
    nodes: [],
    changedMs: 0,
    due: null,
    planMs: 0,
    off: new Map(),
    plannedCounts: '',
    toDrain: new Map(),
  }
}

/** The balancer's inputs from the rest of the controller. */
export interface BalanceView {
  /** The partitions that have changed since the last round; all of them if a node has changed. */
  readonly changed: readonly PartitionId[]
  /** The nodes that are healthy enough to be the target of a move. */
  readonly welcome: readonly NodeId[]
  /**
   * Whether writers are changing for other reasons, such as a failover, which makes partition counts and load reports
   * misleading.
   */
  readonly isDisturbed: boolean
  /** Whether the topic's writer rotates with each segment. */
  readonly takesTurns: (topic: Topic) => boolean
  /** Whether the controller is recovering the partition or changing its replicas. */
  readonly isBusy: (record: Partition) => boolean
}

type Settings = Pick<ControllerSettings, 'repeatMs' | 'rotationPauseMs'>

export function balance(balancer: Balancer, settings: Settings, round: Round, view: BalanceView): void {
  const { nowMs } = round
  followMoves(balancer, settings, round)
  noteNodes(balancer, settings, round, view)
  noteLoads(balancer, round)
  drain(balancer, round, view)
  const isMovingWriters = [...balancer.underWay.values()].some(({ segment, next }) => next.writer !== segment.writer)
  if (view.isDisturbed || isMovingWriters) balancer.planMs = nowMs + settings.rotationPauseMs
  if (view.isDisturbed) return
  if (balancer.queue.length + balancer.underWay.size === 0) {
    if (balancer.due === 'replicas') queueReplicas(balancer, round, view)
    else if (nowMs >= balancer.planMs) plan(balancer, settings, round, view)
  }
  for (let examined = 0; examined < examinedMax && balancer.underWay.size < movesMax; examined++) {
    const queued = balancer.queue.pop()
    if (queued === undefined) break
    startQueued(balancer, round, view, queued)
  }
}

/** Stores a node's load report, and returns the balancer's status as the response. */
export function takeReport(balancer: Balancer, nodeId: NodeId, report: LoadReport, nowMs: number): BalanceStatus {
  const { reports, underWay, queue, nodes, due } = balancer
  reports.set(nodeId, { ...report, atMs: nowMs })
  return {
    loads: [...reports]
      .filter(([, { bytesIn, bytesOut }]) => bytesIn + bytesOut > 0)
      .map(([nodeId, { bytesIn, bytesOut }]) => ({ nodeId, bytesIn, bytesOut })),
    moves: Array.from(underWay.values(), ({ partition, segment, next }) => {
      return { partition, from: segment.writer, to: next.writer }
    }),
    isSettled: nodes.includes(nodeId) && due === null && queue.length + underWay.size === 0,
  }
}

// ── rolls

/**
 * Forgets finished partition moves and resends roll orders that may have been lost. Adjusts the nodes' loads in `round`
 * as if the moves in progress were done.
 */
function followMoves(balancer: Balancer, { repeatMs }: Settings, round: Round): void {
  const { underWay, toDrain } = balancer
  for (const [key, move] of underWay) {
    const { partition, segment, next } = move
    const open = openSegmentOf(round.metadata.partition(partition))
    const isPossible = round.isStaying(next.writer) && next.replicas.every(({ nodeId }) => round.isStaying(nodeId))
    if (open?.id !== segment.id || open.writeEpoch !== segment.writeEpoch) underWay.delete(key)
    else if (!isPossible || round.nowMs - move.sinceMs >= moveMsMax) {
      underWay.delete(key)
      toDrain.set(key, partition)
      balancer.plannedCounts = ''
    } else {
      countMove(round, move)
      if (round.nowMs - move.orderedMs >= repeatMs) order(round, move)
    }
  }
}

function start({ underWay }: Balancer, round: Round, partition: PartitionId, segment: Segment, next: Placement): void {
  const move = { partition, segment, next, sinceMs: round.nowMs, orderedMs: round.nowMs }
  underWay.set(partitionKey(partition), move)
  countMove(round, move)
  order(round, move)
}

function order({ orders, nowMs }: Round, move: Move): void {
  const { partition, segment, next } = move
  move.orderedMs = nowMs
  orders.push({ do: 'order', to: segment.writer, event: { type: 'placement', partition, reason: 'rotation', next } })
}

function countMove({ loads }: Round, { segment, next }: Move): void {
  addPlacement(loads, segment, -1)
  addPlacement(loads, next)
}

/**
 * Chooses the writer and replicas of the next segment. Without `preferred`, the node that writes the fewest partitions
 * becomes the writer.
 */
function place(round: Round, partition: PartitionId, preferred?: NodeId): Placement | null {
  const wish = { ...round, isLive: round.isStaying, partition, avoid: [], reason: 'rotation' } as const
  return placeNext(preferred === undefined ? wish : { ...wish, preferred })
}

function openSegmentOf(record: Partition | null): Segment | null {
  const last = record?.chain.at(-1)
  return last?.state === 'open' ? last : null
}

function* openSegments({ metadata }: Round) {
  for (const topic of metadata.topics.values()) {
    if (topic.isDeleting) continue
    for (const [index, record] of topic.partitions.entries()) {
      const segment = openSegmentOf(record)
      if (segment !== null) yield { topic, partition: { topicId: topic.id, index }, record, segment }
    }
  }
}

// ── draining and sick nodes

/**
 * Rolls open segments off draining nodes. This covers all partitions, including assigned ones, and ignores the
 * balancer's pauses. A replica stays as long as no other node can take its place. A sick writer hands over
 * too, unless it has the only replica, and so does a writer that is cut off from the producer state.
 */
function drain(balancer: Balancer, round: Round, { changed }: BalanceView): void {
  const { metadata, isLive, isSick, cutPeersOf } = round
  const { underWay, toDrain } = balancer
  const isDraining = (nodeId: NodeId) => metadata.nodes.get(nodeId)?.state === 'draining'
  const hasWork = [...metadata.loads].some(
    ([nodeId, { writers }]) => isDraining(nodeId) || (writers > 0 && (isSick(nodeId) || cutPeersOf?.(nodeId).length)),
  )
  if (!hasWork) toDrain.clear()
  else for (const partition of changed) toDrain.set(partitionKey(partition), partition)
  for (const [key, partition] of toDrain) {
    if (underWay.size >= movesMax) return
    toDrain.delete(key)
    const segment = openSegmentOf(metadata.partition(partition))
    if (segment === null) continue
    const { writer, writerIncarnation, replicas } = segment
    const isDrained = isDraining(writer) || replicas.some(({ nodeId }) => isDraining(nodeId))
    const hasOthers = isDiskless(segment) || replicas.some(({ nodeId }) => nodeId !== writer)
    const isCutOff = (nodeId: NodeId) => isCutOffFromLog(round, partition, nodeId)
    if (!isDrained && !(isSick(writer) && hasOthers) && !isCutOff(writer)) continue
    const isWriting = isLive(writer) && metadata.nodes.get(writer)?.incarnation === writerIncarnation
    if (!isWriting || underWay.has(key)) continue
    const next = place(round, partition, isDraining(writer) || !isDrained ? undefined : writer)
    if (next === null || isDraining(next.writer) || (!isDrained && isCutOff(next.writer))) continue
    if (!isDrained && isSick(next.writer)) continue
    const others = next.replicas.filter(({ nodeId }) => !isDraining(nodeId))
    const isReplaced = others.length >= replicas.filter(({ nodeId }) => isLive(nodeId)).length
    if (isDraining(writer) || !isDrained || isReplaced) start(balancer, round, partition, segment, next)
  }
}

// ── when to plan

/**
 * Schedules a rebalance when the set of nodes changes. The delay is longer for a returning node than for a new one,
 * because it may be flapping.
 */
function noteNodes(balancer: Balancer, { rotationPauseMs }: Settings, round: Round, { welcome }: BalanceView): void {
  const { nodes, moved } = balancer
  if (welcome.length === nodes.length && welcome.every((nodeId, at) => nodes[at] === nodeId)) return
  const come = welcome.filter(nodeId => !nodes.includes(nodeId))
  const isNew = (nodeId: NodeId) =>
    round.metadata.nodes.get(nodeId)?.incarnation === 1 && !round.metadata.loads.has(nodeId)
  const isGrowth = come.length > 0 && come.every(isNew)
  balancer.planMs = round.nowMs + (isGrowth ? Math.min(newNodeMs, rotationPauseMs) : rotationPauseMs)
  balancer.nodes = welcome
  balancer.changedMs = round.nowMs
  balancer.due = 'writers'
  balancer.queue = []
  moved.writer.clear()
  moved.replicas.clear()
}

function noteLoads(balancer: Balancer, round: Round): void {
  const { reports, off } = balancer
  for (const [nodeId, { atMs }] of reports) if (round.nowMs - atMs > reportLifetimeMs) reports.delete(nodeId)
  const writers = writersOf(balancer, round)
  const bytes = writers.map(nodeId => (reports.get(nodeId)?.bytesIn ?? 0) + (reports.get(nodeId)?.bytesOut ?? 0))
  const mean = meanOf(bytes)
  for (const [at, nodeId] of writers.entries()) {
    const distance = (bytes[at] as number) - mean
    const sign = Math.abs(distance) > bytesTolerance(mean) ? Math.sign(distance) : 0
    if (off.get(nodeId)?.sign !== sign) off.set(nodeId, { sign, sinceMs: round.nowMs })
  }
}

const writersOf = ({ nodes }: Balancer, { metadata }: Round) => nodes.filter(id => mayWrite(metadata.nodes.get(id)))
const storersOf = ({ nodes }: Balancer, { metadata }: Round) => nodes.filter(id => mayStore(metadata.nodes.get(id)))

function plan(balancer: Balancer, { rotationPauseMs }: Settings, round: Round, view: BalanceView): void {
  const { nowMs, loads } = round
  const { nodes, reports, off, due } = balancer
  const writers = writersOf(balancer, round)
  const isMeasured = writers.every(nodeId => reports.has(nodeId) || loadOf(loads, nodeId).writers === 0)
  if (!isMeasured && nowMs - balancer.changedMs < reportLifetimeMs) return
  balancer.planMs = nowMs + rotationPauseMs
  const isLongOff = (nodeId: NodeId) => {
    const { sign = 0, sinceMs = nowMs } = off.get(nodeId) ?? {}
    return sign !== 0 && nowMs - sinceMs >= steadyMs
  }
  // Include the topics' versions: a change such as removing replica assignments may free partitions that the last plan
  // could not move.
  const versions = [...round.metadata.topics.values()].reduce((sum, { version }) => sum + version, 0)
  const ofNodes = nodes.map(nodeId => `${nodeId} ${loadOf(loads, nodeId).writers} ${loadOf(loads, nodeId).copies}`)
  const counts = [versions, ...ofNodes].join()
  const byBytes = isMeasured && (due === 'writers' || writers.some(isLongOff))
  const byCount = due === 'writers' || counts !== balancer.plannedCounts
  const racks = new Map(writers.map(nodeId => [nodeId, round.metadata.nodes.get(nodeId)?.rack ?? '']))
  const isAway = (nodeId: NodeId) =>
    reports.get(nodeId)?.busiest.some(({ zone }) => zone !== '' && zone !== racks.get(nodeId)) === true
  const byZone = isMeasured && writers.some(isAway)
  if (!byBytes && !byCount && !byZone) return
  balancer.plannedCounts = counts
  for (const moved of Object.values(balancer.moved)) {
    for (const [key, atMs] of moved) if (nowMs - atMs >= coolDownMs) moved.delete(key)
  }
  const mayMove =
    writers.length > 1 && (byBytes || byZone || isUneven(writers.map(nodeId => loadOf(loads, nodeId).writers)))
  const partitions = mayMove ? writtenPartitions(balancer, round, view, isMeasured) : []
  const evening = planWriters(writers, partitions, { byBytes, byCount })
  balancer.queue = (evening.length === 0 && byZone ? planZones(racks, partitions) : evening).reverse()
  balancer.due = byCount || balancer.queue.length > 0 ? 'replicas' : null
}

/**
 * Lists the partitions with their byte rates. Nodes report only their busiest partitions, so each other partition is
 * assumed to have an equal share of its node's remaining traffic.
 */
function writtenPartitions(balancer: Balancer, round: Round, view: BalanceView, isMeasured: boolean) {
  const known = new Map<PartitionKey, BusyPartition>()
  const rest = new Map<NodeId, number>()
  for (const [nodeId, { bytesIn, bytesOut, busiest }] of isMeasured ? balancer.reports : []) {
    for (const busy of busiest) known.set(partitionKey(busy.partition), busy)
    const left = busiest.reduce((sum, { bytes }) => sum - bytes, bytesIn + bytesOut)
    rest.set(nodeId, Math.max(left, 0) / Math.max(loadOf(round.loads, nodeId).writers - busiest.length, 1))
  }
  const found: (WrittenPartition & { readonly position: number })[] = []
  for (const { topic, partition, record, segment } of openSegments(round)) {
    if (view.takesTurns(topic)) continue
    const key = partitionKey(partition)
    found.push({
      partition,
      writer: segment.writer,
      replicas: segment.replicas.map(({ nodeId }) => nodeId),
      zone: known.get(key)?.zone,
      bytes: known.get(key)?.bytes ?? rest.get(segment.writer) ?? 0,
      isMovable: isFree(record, view) && !balancer.moved.writer.has(key),
      position: positionOf(partition, topic),
    })
  }
  return found.sort((a, b) => a.position - b.position)
}

/** A sort key that interleaves the topics, so that a node gets a share of every topic rather than all of one. */
const positionOf = ({ index }: PartitionId, topic: Topic) => (index + 0.5) / topic.partitions.length

const isFree = (record: Partition, { isBusy }: BalanceView) => record.assignment.length === 0 && !isBusy(record)

function queueReplicas(balancer: Balancer, round: Round, view: BalanceView): void {
  balancer.due = null
  if (!isUneven(storersOf(balancer, round).map(nodeId => loadOf(round.loads, nodeId).copies))) return
  const found: (Queued & { readonly position: number })[] = []
  for (const { topic, partition, segment } of openSegments(round)) {
    if (view.takesTurns(topic) || balancer.moved.replicas.has(partitionKey(partition))) continue
    found.push({ partition, from: segment.writer, to: segment.writer, position: positionOf(partition, topic) })
  }
  balancer.queue = found.sort((a, b) => b.position - a.position)
}

function startQueued(balancer: Balancer, round: Round, view: BalanceView, { partition, from, to }: Queued): void {
  const key = partitionKey(partition)
  const record = round.metadata.partition(partition)
  const segment = openSegmentOf(record)
  if (record === null || segment?.writer !== from || !isFree(record, view) || balancer.underWay.has(key)) return
  const next = place(round, partition, to)
  if (next?.writer !== to || next.replicas.length < segment.replicas.length) return
  if (from === to && !evensReplicas(round, segment, next)) return
  balancer.moved[from === to ? 'replicas' : 'writer'].set(key, round.nowMs)
  start(balancer, round, partition, segment, next)
}

/**
 * Whether the move evens out the replica counts: on average, the gaining nodes end up with fewer replicas than the
 * losing nodes have now.
 */
function evensReplicas({ loads }: Round, segment: Segment, next: Placement): boolean {
  const only = (own: Pick<Placement, 'replicas'>, other: Pick<Placement, 'replicas'>) =>
    own.replicas
      .filter(({ nodeId }) => !other.replicas.some(replica => replica.nodeId === nodeId))
      .map(({ nodeId }) => loadOf(loads, nodeId).copies)
  const gaining = only(next, segment)
  const losing = only(segment, next)
  return gaining.length > 0 && meanOf(gaining) + 1 < meanOf(losing)
}
