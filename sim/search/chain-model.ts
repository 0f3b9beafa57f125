/**
 * The chain core as a model for the exhaustive search. It has a few nodes that share one partition, a writer that never
 * learns it was replaced, rolls, concurrent recoveries, and a network that keeps every message deliverable forever.
 * Time is a single action: the core does all time-driven work in `tick`, which the search may run at any point.
 *
 * A configuration bounds how often each event may happen in a run. Together the configurations cover what a single
 * complete one could not cover within a build (docs/internals/search.md).
 */
import type { DiskId, NodeId, Offset, SegmentId } from '../../src/base/ids.ts'
import type { Peer } from '../../src/chain/messages.ts'
import { ackQuorumOf, type Placement, unsealed } from '../../src/chain/segment.ts'
import { resumeAfterRestart } from '../../src/cluster/chain-changes.ts'
import { type ChainConfiguration, chainConfigurations, limitsOf } from './chain-configurations.ts'
import { checkKept, checkReplicasAgree } from './chain-invariants.ts'
import {
  act,
  type ChainNode,
  createNode,
  type Envelope,
  type NodeEvent,
  type NodeStep,
  receive,
  settingsOf,
} from './chain-node.ts'
import { printChainNode, printNodeEvent, printParcel } from './chain-print.ts'
import { chainProgress } from './chain-progress.ts'
import { projected } from './chain-project.ts'
import { type Note, observed, type Promises, recordOf } from './chain-promises.ts'
import { decide, firstRecord } from './chain-register.ts'
import { chainSights } from './chain-sights.ts'
import { isHeld, isOver, isRefused } from './chain-spent.ts'
import type { Model } from './model.ts'
import { type Searchable, searchableLater } from './searchable.ts'

/** The keys of immutable values (records, messages and disk contents), which states share instead of copying. */
const unchanged: ReadonlySet<string> = new Set([
  ...['settings', 'self', 'peer', 'record', 'records', 'disk', 'lost', 'partition', 'next', 'command', 'spares'],
  ...['batch', 'producersAtBase', 'boots', 'orphans', 'proposals', 'promised', 'ends', 'commits'],
])

export function chainModel(configuration: ChainConfiguration): Model<ChainNode, Envelope, NodeEvent, Note, Promises> {
  const { name, title, minInsync, flush, budgets, spares } = configuration
  const boots = Array.from({ length: configuration.nodes }, (_, index) => bootOf(index))
  const first = boots.filter(({ nodeId }) => !spares.includes(nodeId))
  const config = { replicas: first.length, minInsync, flush, uncleanSeal: false }
  const settings = settingsOf(configuration)
  const record = firstRecord(config, boots, placementOf(first, 0, minInsync))
  return {
    name,
    title,
    limits: limitsOf(configuration),
    network: 'keep',
    nodes: boots.map(peer => createNode(peer, record, settings)),
    env: {
      records: [record],
      nextSegment: (record.chain.length + 1) as SegmentId,
      boots,
      promised: [],
      commits: [],
      ends: [],
      highWatermark: 0 as Offset,
      left: budgets,
      toSeal: null,
    },
    shared: unchanged,
    receiverOf: ({ to, message }) => (configuration.lost.includes(message.type) ? null : to),
    eventsAt: (node, env) => [...eventsAt(configuration, node, env)],
    act,
    receive: (node, parcel) => receiveOnce(configuration, node, parcel),
    isSpent: (node, parcel) => isRepeat(configuration, node, parcel) || isRefused(node, parcel),
    isUrgent: ({ isUrgent }) => isUrgent === true,
    observe: observed,
    project: node => projected(node, configuration),
    checkPair: checkReplicasAgree,
    checkAll: checkKept,
    progress: chainProgress,
    sights: chainSights,
    printNode: printChainNode,
    printMessage: printParcel,
    printEvent: printNodeEvent,
  }
}

/**
 * Whether the node's response to this message would repeat an earlier one. In configurations with crashes, a replica
 * may lose data and then respond differently.
 */
function isRepeat({ budgets }: ChainConfiguration, node: ChainNode, parcel: Envelope): boolean {
  const isStable = budgets.crashes + budgets.wipes === 0
  return isOver(node, parcel) || (isStable && isHeld(node, parcel))
}

function receiveOnce(configuration: ChainConfiguration, node: ChainNode, parcel: Envelope): NodeStep | null {
  const asks = parcel.message.type === 'read' || parcel.message.type === 'summary'
  const repeats = isRepeat(configuration, node, parcel) || (asks && isRefused(node, parcel))
  const next = receive(node, parcel)
  return next !== null && repeats ? { ...next, sends: [] } : next
}

function bootOf(index: number): Peer {
  return { nodeId: index as NodeId, diskId: `disk${index}` as DiskId, incarnation: 1 }
}

function placementOf(boots: readonly Peer[], writer: number, minInsync: number): Placement {
  const { incarnation } = boots.find(({ nodeId }) => nodeId === writer) as Peer
  return {
    writer: writer as NodeId,
    writerIncarnation: incarnation,
    replicas: boots,
    ackQuorum: ackQuorumOf(boots.length, minInsync),
  }
}

function* eventsAt(configuration: ChainConfiguration, node: ChainNode, env: Promises): Generator<NodeEvent> {
  const { left } = env
  const { recoverers } = configuration
  if (node.chain === null) {
    const peer = { ...node.peer, incarnation: node.peer.incarnation + 1 }
    const record = recordOf(env)
    const known = configuration.resumes ? resumeAfterRestart(record, peer) : record
    yield { do: 'restart', peer, record: known, isUrgent: env.toSeal !== null }
    return
  }
  yield* syncsOf(configuration, node)
  yield { do: 'tick' }
  if (left.batches > 0 && configuration.producersAt.includes(node.peer.nodeId)) {
    const crc = configuration.budgets.batches - left.batches + 1
    yield { do: 'produce', crc, isUrgent: crc <= configuration.produced }
  }
  yield* newsFor(configuration, node, env)
  yield* ordersFor(configuration, node, env)
  // Evicts the data as early as possible. Only the moment of the first load from disk matters, not when the data left
  // memory.
  const isCooled = recoverers.includes(node.peer.nodeId) && node.disk.durable.some(({ batches }) => batches.length > 0)
  if (left.coolings > 0 && isCooled) yield { do: 'cool', isUrgent: true }
  if (node.memory === 'asked') yield { do: 'load' }
  if (left.crashes > 0) yield { do: 'crash', how: 'luckless' }
  if (left.crashes > 0 && node.disk.safe !== null) yield { do: 'crash', how: 'lucky' }
  if (left.wipes > 0) yield { do: 'crash', how: 'wiped' }
}

/**
 * Syncs all pending writes at once. A run that syncs only the first of two writes is equivalent to one in which the
 * second write came later.
 */
function* syncsOf({ late }: ChainConfiguration, { peer, disk }: ChainNode): Generator<NodeEvent> {
  if (disk.pending.length > 0) yield { do: 'sync', isUrgent: !late.syncs.includes(peer.nodeId) }
}

/** Events of the metadata: decisions on proposals, and their delivery to a node, which is in order but at any time. */
function* newsFor({ late }: ChainConfiguration, node: ChainNode, env: Promises): Generator<NodeEvent> {
  const { nodeId } = node.peer
  const version = node.record?.version ?? 0
  const record = env.records.find(each => each.version === version + 1)
  if (record !== undefined) yield { do: 'learn', record, isUrgent: !late.news.includes(nodeId) }
  const isPrompt = !late.outcomes.includes(nodeId)
  for (const { proposal, command, outcome, isAwaited } of node.proposals) {
    // Need not delay `beginRecovery`: a recovery that begins late is equivalent to one that was ordered late.
    const isUrgent = isPrompt && command.do === 'beginRecovery'
    if (outcome === null) yield { do: 'decide', proposal, decision: decide(env, command), isUrgent }
    if (isAwaited && outcome !== null) yield { do: 'outcome', proposal, isKnown: true, isUrgent: isPrompt }
    if (isAwaited && env.left.unknowns > 0) yield { do: 'outcome', proposal, isKnown: false }
  }
  for (const [at, command] of node.orphans.entries()) yield { do: 'decideOrphan', at, decision: decide(env, command) }
}

/** Orders from the controller, which may wrongly consider a live writer dead. */
function* ordersFor(
  { recoverers, minInsync, budgets, spares, rollsTo }: ChainConfiguration,
  { peer, record, chain }: ChainNode,
  promises: Promises,
): Generator<NodeEvent> {
  const { left, boots, toSeal } = promises
  const segment = record === null ? null : unsealed(record)
  if (segment === null || (toSeal !== null && segment.id !== toSeal)) return
  if (left.rolls > 0 && segment.writer === peer.nodeId) {
    const replicas = boots.filter(({ nodeId }) => rollsTo.includes(nodeId))
    const reason = replicas.length < segment.replicas.length ? 'replica lost' : 'rotation'
    const writer = rollsTo.includes(peer.nodeId) ? peer.nodeId : (rollsTo[0] as number)
    yield { do: 'roll', reason, next: placementOf(replicas, writer, minInsync) }
  }
  const isRecovering = chain?.recoveries.has(segment.id) === true
  // By symmetry, the first recovery can be assigned to the first recoverer, because all nodes but the writer start
  // alike.
  const isFirst = left.recoveries === budgets.recoveries && !recoverers.includes(0)
  const candidates = isFirst ? recoverers.slice(0, 1) : recoverers
  // After the faults, any node may recover, and a repeated order brings a recoverer's placement up to date.
  const isCandidate = toSeal !== null || (candidates.includes(peer.nodeId) && !isRecovering)
  if (left.recoveries > 0 && isCandidate) {
    const { state, writer, writerIncarnation } = unsealed(recordOf(promises)) ?? segment
    const others = boots.filter(({ nodeId }) => nodeId !== segment.writer || nodeId === peer.nodeId)
    const isEnough = others.length >= minInsync && (others.length > 1 || segment.replicas.length === 1)
    const replicas = isEnough ? others : boots
    yield {
      do: 'recover',
      segment: segment.id,
      next: placementOf(replicas, peer.nodeId, minInsync),
      spares: boots.filter(({ nodeId }) => spares.includes(nodeId)),
      isNeeded: state !== 'open' || boots[writer]?.incarnation !== writerIncarnation,
    }
  }
}

export const chainModels: readonly Searchable[] = chainConfigurations.map(configuration => {
  const { name, title } = configuration
  return searchableLater({ name, title, limits: limitsOf(configuration) }, () => chainModel(configuration))
})
