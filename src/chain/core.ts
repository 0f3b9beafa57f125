/**
 * The entry point of the state machine (core) that replicates partitions' segments: one state per node, and one
 * function that advances it. `step` takes an event and returns effects. The driver performs the effects in order, and
 * reads the state only through the queries.
 *
 * The driver's contract:
 *
 * - Disk writes are numbered 1, 2, 3 … and become durable in that order; `durable` reports the latest. They are visible
 *   in the segment storage before the next step.
 * - Messages may be lost, duplicated, delayed and reordered. The connection identifies their sender.
 * - When the segment storage has read data for which it returned `later`, the driver sends `loaded`.
 * - Ticks carry a monotonic clock, and all waits are measured in ticks. One tick counts for at most `tickMsMax`, so a
 *   node that stalled does not mistake its stall for silence of the other nodes.
 * - After a `halt` the core emits no more effects.
 */
import type { SegmentId } from '../base/ids.ts'
import { unreachable } from '../base/invariant.ts'
import { isStuck, uncommittedBytes } from './backpressure.ts'
import type { ChainEffect, ChainEvent, ProposalOutcome, RestoredSegment } from './events.ts'
import { onProducers, onRead, onSummary } from './local-replicas.ts'
import type { ChainMessage, Peer } from './messages.ts'
import { publish } from './publication.ts'
import { forgetIfOld, onFirstLease, onRecord, sealLoaded } from './record.ts'
import { dropReplica, onDropped, onRemovalOutcome, watchRemoval } from './removal.ts'
import { onCopied, onCopyRead, onRepair, onRepairOutcome, onSealDurable, resumeRepair, watchRepair } from './repair.ts'
import {
  onAppend,
  onCommits,
  onDurable,
  onFence,
  onRecoveryAppend,
  onWrittenEarly,
  remindWriters,
  stateOf,
} from './replica.ts'
import { isWaiting, watchReplicas } from './replica-timeouts.ts'
import { resumeLoaded, watchUnresumed } from './resume.ts'
import {
  onPlacement,
  onProducersReply,
  onReplicaSynced,
  onSealOutcome,
  onWriterFenced,
  producersLoaded,
  resumeRoll,
  watchRoll,
} from './roll.ts'
import { paceIdleRolls } from './roll-requests.ts'
import { partitionKey } from './segment.ts'
import {
  onFenceReply,
  onRecover,
  onRecovererFenced,
  onRecoveryAck,
  onRecoveryOutcome,
  onSummaryReply,
  onTailRead,
  onTargetUnfit,
  resumeRecovery,
  watchRecovery,
} from './segment-recovery.ts'
import { probe, pump } from './sending.ts'
import { type ChainSettings, defaultChainSettings } from './settings.ts'
import { isSound } from './soundness.ts'
import {
  type Chain,
  hasNoRemoteReplicas,
  isDue,
  type LocalSegment,
  type Proposal,
  type StepContext,
  type Writer,
} from './state.ts'
import type { SegmentStorage } from './storage.ts'
import {
  loseReplica,
  onAck,
  onGap,
  onProduce,
  onStoredInDisklessJournal,
  onUnfit,
  resumeProduces,
  revive,
  settle,
} from './writer.ts'

export {
  advancesByTicks,
  commitAsWriter,
  endOf,
  forgetProducers,
  highWatermark,
  logEnd,
  needsTicks,
  partitionsWithoutMetadata,
  producerOf,
  producersOf,
  type ReadLimit,
  type Role,
  readLimit,
  roleOf,
  strays,
} from './queries.ts'
export type { Chain } from './state.ts'
export { mustWait } from './writer.ts'

export interface ChainOptions {
  readonly self: Peer
  readonly settings?: ChainSettings
  readonly restored: readonly RestoredSegment[]
  /**
   * True after an unclean shutdown. With `flush: relaxed`, this node may then have acknowledged a segment of which
   * nothing is left on disk.
   */
  readonly mayHaveLost?: boolean
  /** True at the first start from a backup. */
  readonly isRestored?: boolean
  /** True if the cluster has no other node. */
  readonly isStandalone?: boolean
  /** The wall-clock time. */
  readonly wallMs?: number
}

/**
 * Creates a node's replication state at startup. Replicas found on disk get a role only when the partition's metadata
 * arrives.
 */
export function createChain(options: ChainOptions): Chain {
  const { self, settings, restored, mayHaveLost, isRestored, isStandalone, wallMs } = options
  const chain: Chain = {
    self,
    settings: settings ?? defaultChainSettings,
    mayHaveLost: mayHaveLost ?? false,
    isRestored: isRestored ?? false,
    isStandalone: isStandalone ?? false,
    nowMs: 0,
    wallMs: wallMs ?? 0,
    pacedMs: 0,
    leaseUntilMs: 0,
    isCurrent: false,
    publishedMs: 0,
    remindedMs: 0,
    nextWrite: 1,
    durableWrite: 0,
    nextProposal: 1,
    undecided: new Map(),
    halted: null,
    pending: [],
    peers: new Map(),
    full: [],
    partitions: new Map(),
    newestSegment: 0 as SegmentId,
    segments: new Map(),
    writers: new Map(),
    watched: new Set(),
    uncommittedBytes: 0,
    stuckBytes: 0,
    heldBytes: 0,
    asking: new Map(),
    idleRolls: new Map(),
    waitingRolls: new Set(),
    recoveries: new Map(),
    repairs: new Map(),
    removals: new Map(),
    unpublished: new Set(),
    behind: new Set(),
    unresumed: new Map(),
    postponed: [],
  }
  for (const segment of restored) adoptReplica(chain, segment)
  return chain
}

function adoptReplica(chain: Chain, restored: RestoredSegment): void {
  chain.segments.set(restored.segment, restoredReplica(restored))
  stateOf(chain, restored.partition).copies.add(restored.segment)
}

function restoredReplica(restored: RestoredSegment): LocalSegment {
  const { partition, segment, base, epoch, fenceEpoch, end, sealedEnd, producersAtBase, bytes, producers } = restored
  const { standing, isUnsynced = false, commit = base } = restored
  return {
    partition,
    id: segment,
    base,
    isCache: false,
    epoch,
    fenceEpoch: Math.max(fenceEpoch, epoch),
    durableFence: Math.max(fenceEpoch, epoch),
    end,
    durableEnd: end,
    syncedEnd: end,
    earlyEnd: base,
    transactionalEnd: base,
    relaxedBy: restored.isRelaxed === true ? 0 : null,
    commit: sealedEnd ?? commit,
    proposed: null,
    sealedEnd,
    isSealDurable: sealedEnd !== null,
    isClosed: sealedEnd !== null,
    standing,
    found: standing === 'clean' && !isUnsynced ? null : { standing, isUnsynced },
    openedBy: 0,
    producersAtBase,
    producers: null,
    undo: [],
    writer: null,
    recoverer: null,
    recoveryEpoch: 0,
    atStart: sealedEnd === null ? { bytes, producers, epoch } : null,
  }
}

/** Advances the state by one event. The effects are to be performed in order. */
export function step(chain: Chain, event: ChainEvent, storage: SegmentStorage): ChainEffect[] {
  if (chain.halted !== null) return []
  const context: StepContext = { chain, storage, effects: [], own: [] }
  onEvent(context, event)
  // Process the messages that this node sent to itself. The list can grow during the loop.
  for (let i = 0; i < context.own.length && chain.halted === null; i++) onMessage(context, chain.self, context.own[i]!)
  return context.effects
}

function onEvent(context: StepContext, event: ChainEvent): void {
  switch (event.type) {
    case 'produce':
      onProduce(context, event)
      break
    case 'message':
      if (isFromCurrentIncarnation(context.chain, event.from) && isSound(event.message))
        onMessage(context, event.from, event.message)
      break
    case 'durable':
      onWritesDurable(context, event.write)
      break
    case 'written':
      onWrittenEarly(context, event.segment, event.end, event.isSynced ?? false)
      break
    case 'journaled':
      onStoredInDisklessJournal(context, event.segment, event.end)
      resumeRollOf(context, event.segment)
      break
    case 'loaded':
      onLoaded(context, event.segment)
      break
    case 'metadata':
      onRecord(context, event.partition, event.record)
      break
    case 'adopted':
      adoptReplica(context.chain, event.copy)
      break
    case 'unused': {
      const local = context.chain.segments.get(event.segment)
      if (local !== undefined) dropReplica(context, local)
      break
    }
    case 'segments':
      context.chain.newestSegment = event.newest
      break
    case 'outcome':
      onOutcome(context, event.proposal, event.outcome)
      break
    case 'tick':
      if (event.wallMs !== undefined) context.chain.wallMs = event.wallMs
      onTick(context, event.nowMs)
      break
    case 'lease':
      onLease(context, event.untilMs)
      break
    case 'placement':
      onPlaced(context, event)
      break
    case 'recover':
      onRecover(context, event)
      break
    case 'repair':
      onRepair(context, event)
      break
    case 'peerDown':
      onPeerDown(context, event.nodeId)
      break
    case 'peerUp':
      onPeerUp(context, event.peer)
      break
    case 'full':
      context.chain.full = event.nodes
      break
    default:
      unreachable(event)
  }
}

/**
 * Whether a message comes from the peer's latest incarnation, and records that incarnation if it is new. Messages from
 * an earlier one may no longer be true.
 */
function isFromCurrentIncarnation(chain: Chain, from: Peer): boolean {
  const known = chain.peers.get(from.nodeId)
  if (from.nodeId === chain.self.nodeId || !Number.isSafeInteger(from.incarnation)) return false
  if (known !== undefined && from.incarnation < known.incarnation) return false
  if (known === undefined || from.incarnation > known.incarnation) {
    const { nodeId, diskId, incarnation } = from
    chain.peers.set(nodeId, { diskId, incarnation, isDown: false })
  }
  return true
}

function onMessage(context: StepContext, from: Peer, message: ChainMessage): void {
  switch (message.type) {
    case 'append':
      onAppend(context, from, message)
      break
    case 'ack':
      onAck(context, from, message)
      resumeRollOf(context, message.segment)
      break
    case 'gap':
      onGap(context, from, message)
      break
    case 'commits':
      onCommits(context, from, message)
      break
    case 'fenced':
      onWriterFenced(context, message.segment, message.epoch, message.fenceEpoch)
      onRecovererFenced(context, message)
      break
    case 'unfit':
      onUnfit(context, from, message)
      onTargetUnfit(context, from, message)
      break
    case 'fence':
      onFence(context, from, message)
      stopIfFenced(context, message.segment)
      break
    case 'fenceReply':
      onFenceReply(context, from, message)
      break
    case 'recoveryAppend':
      onRecoveryAppend(context, from, message)
      stopIfFenced(context, message.segment)
      break
    case 'recoveryAck':
      onRecoveryAck(context, from, message)
      break
    case 'read':
      onRead(context, from, message)
      break
    case 'readReply':
      onTailRead(context, message)
      onCopyRead(context, message)
      break
    case 'summary':
      onSummary(context, from, message)
      break
    case 'summaryReply':
      onSummaryReply(context, message)
      onReplicaSynced(context, from, message)
      break
    case 'producers':
      onProducers(context, from, message)
      break
    case 'producersReply':
      onProducersReply(context, message)
      break
    default:
      unreachable(message)
  }
}

function resumeRollOf(context: StepContext, segment: SegmentId): void {
  const writer = context.chain.writers.get(segment)
  if (writer !== undefined) resumeRoll(context, writer)
}

/** Resumes all work that was waiting for the storage to load data of the segment. */
function onLoaded(context: StepContext, segment: SegmentId): void {
  const { chain } = context
  const ready = chain.postponed.filter(({ message }) => message.segment === segment)
  chain.postponed.splice(0, chain.postponed.length, ...chain.postponed.filter(each => !ready.includes(each)))
  for (const { from, message } of ready) {
    if (from.nodeId === chain.self.nodeId || isFromCurrentIncarnation(chain, from)) onMessage(context, from, message)
  }
  sealLoaded(context, segment)
  resumeLoaded(context, segment)
  producersLoaded(context, segment)
  const writer = chain.writers.get(segment)
  if (writer !== undefined && writer.phase !== 'stopped') {
    for (const progress of writer.replicas) pump(context, writer, progress)
    resumeRoll(context, writer)
  }
  resumeRecovery(context, segment)
  resumeRepair(context, segment)
}

/** Stops the writer if a recovery has fenced the writer's own replica. */
function stopIfFenced(context: StepContext, segment: SegmentId): void {
  const writer = context.chain.writers.get(segment)
  if (writer === undefined) return
  const fenceEpoch = context.chain.segments.get(segment)?.fenceEpoch ?? 0
  onWriterFenced(context, segment, writer.epoch, fenceEpoch)
}

function onWritesDurable(context: StepContext, write: number): void {
  const { segments } = context.chain
  for (const done of onDurable(context, write)) {
    if (done.kind === 'drop') onDropped(context, done.segment)
    const local = segments.get(done.segment)
    if (local === undefined) continue
    if (done.kind === 'copy') onCopied(context, local)
    if (done.kind !== 'seal') continue
    onSealDurable(context, local)
    forgetIfOld(context, local)
  }
}

/**
 * Routes the outcome of a proposed metadata command to the roll, recovery, repair or removal that waits for it. An
 * outcome that arrives after that operation has ended is ignored.
 */
function onOutcome(context: StepContext, proposal: number, outcome: ProposalOutcome): void {
  const { undecided, writers, recoveries, repairs, removals } = context.chain
  const segment = undecided.get(proposal)
  if (segment === undefined) return
  const writer = writers.get(segment)
  const recovery = recoveries.get(segment)
  const repair = repairs.get(segment)
  const removal = removals.get(segment)
  const isFor = (asked: Proposal | null | undefined) => asked?.number === proposal
  const isAwaited = isFor(writer?.roll?.proposal) || isFor(recovery?.proposal) || isFor(repair?.proposal)
  // After an unknown outcome the proposal stays open, because it is retried under the same request id.
  const isOpen = outcome.kind === 'unknown' && (isAwaited || isFor(removal?.proposal))
  if (!isOpen) undecided.delete(proposal)
  if (writer !== undefined && isFor(writer.roll?.proposal)) onSealOutcome(context, writer, outcome)
  if (recovery !== undefined && isFor(recovery.proposal)) onRecoveryOutcome(context, recovery, outcome)
  if (repair !== undefined && isFor(repair.proposal)) onRepairOutcome(context, repair, outcome)
  if (removal !== undefined && isFor(removal.proposal)) onRemovalOutcome(context, removal, outcome)
}

function onTick(context: StepContext, nowMs: number): void {
  const { chain } = context
  const passedMs = nowMs - chain.nowMs
  if (!Number.isFinite(passedMs) || passedMs < 0) return
  chain.nowMs = nowMs
  chain.pacedMs += Math.min(passedMs, chain.settings.tickMsMax)
  chain.uncommittedBytes = 0
  chain.stuckBytes = 0
  chain.heldBytes = 0
  paceIdleRolls(context)
  for (const segment of chain.watched) {
    const writer = chain.writers.get(segment)
    if (writer !== undefined) {
      watchReplicas(context, writer)
      watchRoll(context, writer)
      addWriterBytes(chain, writer)
    }
    if (writer === undefined || !isWaiting(writer)) chain.watched.delete(segment)
  }
  // Retry the buffered batches on ticks too: if the replicas have stopped acknowledging, only a timeout ends their
  // wait.
  if (chain.heldBytes > 0) for (const segment of chain.watched) resumeProduces(context, chain.writers.get(segment))
  for (const recovery of chain.recoveries.values()) watchRecovery(context, recovery)
  watchUnresumed(context)
  for (const repair of chain.repairs.values()) watchRepair(context, repair)
  for (const removal of chain.removals.values()) watchRemoval(context, removal)
  publish(context)
  if (chain.behind.size > 0 && isDue(chain, chain.remindedMs, chain.settings.resendMs)) {
    chain.remindedMs = chain.pacedMs
    remindWriters(context)
  }
}

function addWriterBytes(chain: Chain, writer: Writer): void {
  chain.heldBytes += writer.bufferBytes
  if (hasNoRemoteReplicas(writer)) return
  const bytes = uncommittedBytes(writer)
  chain.uncommittedBytes += bytes
  if (isStuck(chain, writer)) chain.stuckBytes += bytes
}

function onLease(context: StepContext, untilMs: number): void {
  const { chain } = context
  chain.leaseUntilMs = untilMs
  if (!chain.isCurrent) {
    chain.isCurrent = true
    onFirstLease(context)
  }
  for (const segment of chain.watched) {
    const writer = chain.writers.get(segment)
    if (writer?.isLeaseBound === true) settle(context, writer)
  }
}

function onPlaced(context: StepContext, event: Extract<ChainEvent, { type: 'placement' }>): void {
  const state = context.chain.partitions.get(partitionKey(event.partition))
  const writer = state?.writing == null ? undefined : context.chain.writers.get(state.writing)
  if (state === undefined || writer === undefined || writer.phase === 'stopped') return
  state.isShort = event.next === null
  onPlacement(context, writer, event)
}

function onPeerDown(context: StepContext, nodeId: Peer['nodeId']): void {
  const { chain } = context
  const known = chain.peers.get(nodeId)
  if (known !== undefined) known.isDown = true
  else chain.peers.set(nodeId, { diskId: '' as Peer['diskId'], incarnation: -1, isDown: true })
  for (const writer of chain.writers.values()) {
    const progress = writer.replicas.find(replica => replica.nodeId === nodeId)
    if (progress !== undefined && writer.phase !== 'stopped') loseReplica(context, writer, progress, 'lost')
  }
}

function onPeerUp(context: StepContext, peer: Peer): void {
  const { chain } = context
  const { nodeId, diskId, incarnation } = peer
  const known = chain.peers.get(nodeId)
  if (known !== undefined && incarnation < known.incarnation) return
  chain.peers.set(nodeId, { diskId, incarnation, isDown: false })
  for (const writer of chain.writers.values()) onReplicaUp(context, writer, peer)
}

function onReplicaUp(context: StepContext, writer: Writer, { nodeId, diskId }: Peer): void {
  const progress = writer.replicas.find(replica => replica.nodeId === nodeId)
  if (progress === undefined || writer.phase === 'stopped') return
  if (progress.diskId !== diskId) loseReplica(context, writer, progress, 'unfit')
  else if (progress.state === 'lost') revive(context, writer, progress)
  // The replica may have restarted and lost data, so probe whether it still has everything that it acknowledged.
  else probe(context, writer, progress)
}
