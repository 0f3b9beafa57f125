/**
 * One node of the chain search: the production core, a model disk, and its pending proposals to the register (the
 * stand-in for Raft). This file performs the core's effects. Their completion (a sync, a proposal's outcome, a metadata
 * update) is a separate action of the search.
 */
import type { DiskId, NodeId, Offset, SegmentId, TopicId } from '../../src/base/ids.ts'
import { invariant, unreachable } from '../../src/base/invariant.ts'
import { commitAsWriter, createChain, highWatermark, readLimit, step } from '../../src/chain/core.ts'
import type { ChainCommand, ChainEffect, ChainEvent, NewBatch, ProposalOutcome } from '../../src/chain/events.ts'
import type { ChainMessage, Peer } from '../../src/chain/messages.ts'
import {
  type Partition,
  type PartitionId,
  type Placement,
  type Replica,
  type SealReason,
  segmentAt,
} from '../../src/chain/segment.ts'
import { type ChainSettings, defaultChainSettings } from '../../src/chain/settings.ts'
import type { Chain } from '../../src/chain/state.ts'
import type { ChainConfiguration } from './chain-configurations.ts'
import {
  type ChainDisk,
  coldStoreOf,
  crashed,
  emptyDisk,
  type HeldSegment,
  heldOf,
  type PendingWrite,
  restoredOf,
  storageOf,
  synced,
  visibleOf,
  withWrite,
} from './chain-disk.ts'
import type { Note } from './chain-promises.ts'
import type { Decision } from './chain-register.ts'
import { canonicalText } from './plain-data.ts'

/** The only partition in the model. */
export const partition: PartitionId = { topicId: '1'.padStart(32, '0') as TopicId, index: 0 }

/**
 * Time does not advance in the search. A timeout of 0 ms therefore fires at every tick, and one of 1 ms never fires.
 */
const now = 0
const never = 1

/**
 * Disables resends and replica timeouts: a sent message stays deliverable forever, and a silent replica may just be
 * slow.
 */
export function settingsOf({ publishes, drains }: Pick<ChainConfiguration, 'publishes' | 'drains'>): ChainSettings {
  return {
    ...defaultChainSettings,
    replicaTimeoutMs: never,
    resendMs: never,
    placeRetryMs: never,
    uncleanWaitMs: never,
    drainMs: drains ? never : now,
    proposeRetryMs: now,
    fenceWaitMs: now,
    publishMs: publishes ? now : never,
  }
}

/** A command that was proposed to the register. */
export interface Proposal {
  readonly proposal: number
  readonly command: ChainCommand
  /** The register's decision, or null while the command has not reached it. */
  readonly outcome: ProposalOutcome | null
  /** Whether the proposer's core is waiting for the outcome. */
  readonly isAwaited: boolean
}

/** A disk that was wiped. Its contents count as lost, not as never written. */
export interface LostDisk {
  readonly diskId: DiskId
  readonly segments: readonly HeldSegment[]
}

export interface ChainNode {
  readonly settings: ChainSettings
  readonly peer: Peer
  /** Null while the node is down. */
  readonly chain: Chain | null
  readonly disk: ChainDisk
  /**
   * Whether the disk's contents are also cached in memory. `asked` means that they are not, and that the core has
   * requested them.
   */
  readonly memory: 'warm' | 'cold' | 'asked'
  /** The partition's record as this node knows it; null while it is down. */
  readonly record: Partition | null
  readonly proposals: readonly Proposal[]
  /** Commands of earlier incarnations that have not reached the register yet, and still may. */
  readonly orphans: readonly ChainCommand[]
  readonly lost: readonly LostDisk[]
}

/** A message in flight, with the sender's identity as its connection reports it. */
export interface Envelope {
  readonly to: NodeId
  readonly from: Peer
  readonly message: ChainMessage
}

export type NodeEvent = Happening & {
  /** Whether the event runs before any other. Set for events that this configuration never delays. */
  readonly isUrgent?: boolean
}

type Happening =
  /** A client produces a record, which its checksum identifies. */
  | { readonly do: 'produce'; readonly crc: number }
  /** All pending writes become durable. */
  | { readonly do: 'sync' }
  /** The node's cached data is evicted from memory. */
  | { readonly do: 'cool' }
  /** The data that the core requested is loaded from disk. */
  | { readonly do: 'load' }
  /** Time passes, and the core does its time-driven work. */
  | { readonly do: 'tick' }
  /** From now on nothing fails, and the controller gives the orders that it would give. */
  | { readonly do: 'stopFaults' }
  | { readonly do: 'roll'; readonly reason: SealReason; readonly next: Placement }
  | {
      readonly do: 'recover'
      readonly segment: SegmentId
      readonly next: Placement
      readonly spares: readonly Replica[]
      /** Whether the segment's writer is gone, or its recovery has begun. Otherwise the controller is mistaken. */
      readonly isNeeded: boolean
    }
  /** The node learns the next version of the partition's metadata record. */
  | { readonly do: 'learn'; readonly record: Partition }
  | { readonly do: 'decide'; readonly proposal: number; readonly decision: Decision }
  | { readonly do: 'decideOrphan'; readonly at: number; readonly decision: Decision }
  | { readonly do: 'outcome'; readonly proposal: number; readonly isKnown: boolean }
  /**
   * `luckless` loses everything outside `ChainDisk.safe`. `lucky` keeps everything that the core considers durable.
   * `wiped` loses the whole disk.
   */
  | { readonly do: 'crash'; readonly how: 'luckless' | 'lucky' | 'wiped' }
  | { readonly do: 'restart'; readonly peer: Peer; readonly record: Partition }

export interface NodeStep {
  readonly node: ChainNode
  readonly sends: readonly Envelope[]
  readonly notes: readonly Note[]
}

/** The context of one step of a node. */
interface StepContext {
  node: ChainNode
  readonly sends: Envelope[]
  readonly notes: Note[]
  /** Whether a produce was definitely rejected, so that its record was stored nowhere. */
  isRefused: boolean
}

export function createNode(peer: Peer, record: Partition, settings: ChainSettings): ChainNode {
  const disk = emptyDisk(record.config.flush === 'relaxed')
  return booted(
    { settings, peer, chain: null, disk, memory: 'warm', record: null, proposals: [], orphans: [], lost: [] },
    record,
  ).node
}

/** Applies an event to a node. Returns null if the event has no effect. */
export function act(node: ChainNode, event: NodeEvent): NodeStep | null {
  const context: StepContext = { node, sends: [], notes: [], isRefused: false }
  switch (event.do) {
    case 'produce':
      return produce(context, event.crc)
    case 'sync':
      return sync(context)
    case 'cool':
      return { node: { ...node, memory: 'cold' }, sends: [], notes: [{ note: 'spend', of: 'coolings' }] }
    case 'load':
      return load(context)
    case 'tick':
      return stepped(context, { type: 'tick', nowMs: 0 })
    case 'stopFaults':
      return withNote(context, { note: 'faults stop' })
    case 'roll':
      return spending(context, 'rolls', { type: 'placement', partition, reason: event.reason, next: event.next })
    case 'recover': {
      const { segment, next, spares } = event
      return spending(context, 'recoveries', { type: 'recover', partition, segment, next, spares })
    }
    case 'learn':
      context.node = { ...node, record: event.record }
      return stepped(context, { type: 'metadata', partition, record: event.record })
    case 'decide':
      return decided(context, event.proposal, event.decision)
    case 'decideOrphan':
      context.node = { ...node, orphans: node.orphans.toSpliced(event.at, 1) }
      return withNote(context, event.decision.note)
    case 'outcome':
      return answered(context, event.proposal, event.isKnown)
    case 'crash':
      return crash(context, event.how)
    case 'restart':
      return {
        ...booted({ ...node, peer: event.peer }, event.record),
        notes: [{ note: 'boot', peer: event.peer, record: event.record }],
      }
    default:
      return unreachable(event)
  }
}

export function receive(node: ChainNode, { from, message }: Envelope): NodeStep | null {
  return stepped({ node, sends: [], notes: [], isRefused: false }, { type: 'message', from, message })
}

// ── events at a node

/** Returns null if the record is rejected immediately, which is equivalent to never producing it. */
function produce(context: StepContext, crc: number): NodeStep | null {
  const batch: NewBatch = {
    records: 1,
    bytes: 1,
    crc,
    maxTimestamp: 0,
    producerId: -1,
    producerEpoch: -1,
    baseSequence: -1,
    payload: null,
  }
  context.notes.push({ note: 'spend', of: 'batches' })
  const next = stepped(context, { type: 'produce', token: crc, partition, batch, acks: 'all' })
  return context.isRefused ? null : next
}

function sync(context: StepContext): NodeStep | null {
  const { node } = context
  const { write } = node.disk.pending.at(-1) as PendingWrite
  context.node = { ...node, disk: synced(node.disk) }
  return stepped(context, { type: 'durable', write })
}

function load(context: StepContext): NodeStep {
  context.node = { ...context.node, memory: 'warm' }
  for (const { segment } of visibleOf(context.node.disk)) stepped(context, { type: 'loaded', segment })
  return context
}

/**
 * Delivers a controller order and charges its budget. Returns null if the core ignores it, which is equivalent to never
 * sending it.
 */
function spending(context: StepContext, of: 'rolls' | 'recoveries', event: ChainEvent): NodeStep | null {
  context.notes.push({ note: 'spend', of })
  const before = canonicalText(context.node.chain)
  const next = stepped(context, event)
  return canonicalText(context.node.chain) === before ? null : next
}

function decided(context: StepContext, proposal: number, { outcome, note }: Decision): NodeStep {
  const { node } = context
  const proposals = node.proposals.map(each => (each.proposal === proposal ? { ...each, outcome } : each))
  context.node = { ...node, proposals }
  return withNote(context, note)
}

function withNote({ node }: StepContext, note: Note | null): NodeStep {
  return { node, sends: [], notes: note === null ? [] : [note] }
}

/**
 * Delivers a proposal's outcome to the proposer, once. If the outcome is reported as unknown, the proposer may retry.
 */
function answered(context: StepContext, proposal: number, isKnown: boolean): NodeStep | null {
  const { node } = context
  const asked = node.proposals.find(each => each.proposal === proposal) as Proposal
  const outcome: ProposalOutcome = isKnown && asked.outcome !== null ? asked.outcome : { kind: 'unknown' }
  const proposals = isKnown
    ? node.proposals.filter(each => each !== asked)
    : node.proposals.map(each => (each === asked ? { ...asked, isAwaited: false } : each))
  context.node = { ...node, proposals }
  if (!isKnown) context.notes.push({ note: 'spend', of: 'unknowns' })
  return stepped(context, { type: 'outcome', proposal, outcome })
}

/** A crash loses what is not durable. Earlier messages and proposals stay in flight. */
function crash({ node }: StepContext, how: Extract<Happening, { do: 'crash' }>['how']): NodeStep {
  const { settings, peer, disk, lost } = node
  const isWipe = how === 'wiped'
  const undecided = node.proposals.filter(({ outcome }) => outcome === null)
  return {
    node: {
      settings,
      peer: isWipe ? { ...peer, diskId: `${peer.diskId}'` as DiskId } : peer,
      chain: null,
      memory: 'warm',
      disk: isWipe ? emptyDisk(disk.safe !== null) : crashed(disk, how === 'luckless'),
      record: null,
      proposals: [],
      orphans: [...node.orphans, ...undecided.map(({ command }) => command)],
      lost: isWipe ? [...lost, { diskId: peer.diskId, segments: disk.durable }] : lost,
    },
    sends: [],
    notes: [{ note: 'spend', of: isWipe ? 'wipes' : 'crashes' }],
  }
}

/**
 * Starts the core. A node registers before it does anything else, so it knows the metadata record as of its
 * registration.
 */
function booted(node: ChainNode, record: Partition): NodeStep {
  const { peer, disk, settings } = node
  const mayHaveLost = record.config.flush === 'relaxed' && peer.incarnation > 1
  const chain = createChain({ self: peer, settings, restored: restoredOf(disk), mayHaveLost })
  const context: StepContext = { node: { ...node, chain, record }, sends: [], notes: [], isRefused: false }
  return stepped(context, { type: 'metadata', partition, record }) as NodeStep
}

// ── effects of the core

/** Passes an event to the core and performs the resulting effects. */
function stepped(context: StepContext, event: ChainEvent): NodeStep | null {
  const { node } = context
  const { chain } = node
  if (chain === null) return null
  const before = promisedBy(chain)
  const whole = storageOf(visibleOf(node.disk))
  const onAsked = () => {
    context.node = { ...context.node, memory: 'asked' }
  }
  const storage =
    node.memory === 'warm' ? whole : coldStoreOf(whole, segment => commitAsWriter(chain, segment), onAsked)
  const effects = step(chain, event, storage)
  for (const effect of effects) perform(context, effect)
  notePromises(context, before, promisedBy(chain))
  return context
}

function perform(context: StepContext, effect: ChainEffect): void {
  const { node } = context
  switch (effect.do) {
    case 'write':
      context.node = { ...node, disk: withWrite(node.disk, { write: effect.write, record: effect.record }) }
      break
    case 'send':
      if (effect.message.type === 'append') checkWriter(node, effect.message)
      context.sends.push({ to: effect.to, from: node.peer, message: withProducers(effect.message) })
      break
    case 'answer':
      answer(context, effect)
      break
    case 'propose':
      context.node = { ...node, proposals: withProposal(node.proposals, effect.proposal, effect.command) }
      break
    case 'halt':
      invariant(false, `a node halts: ${effect.sentence}`)
      break
    // Both are ignored. The controller's response to `place` is the action `roll`, which may come at any time. Readable
    // offsets are checked after every step.
    case 'place':
    case 'readable':
      break
    default:
      unreachable(effect)
  }
}

/** I1: only the node and incarnation that the segment's record names may write it, and only with its write epoch. */
function checkWriter({ peer, record }: ChainNode, { segment, epoch }: Extract<ChainMessage, { type: 'append' }>): void {
  const recorded = record?.chain.find(({ id }) => id === segment)
  invariant(
    recorded?.writer === peer.nodeId &&
      recorded.writerIncarnation === peer.incarnation &&
      recorded.writeEpoch === epoch,
    `I1 SingleWriter: node ${peer.nodeId} sends appends of segment ${segment} that are not its to send`,
  )
}

/** Attaches an empty producer state. Idempotent producers are not modelled, so no replica should lack that state. */
function withProducers(message: ChainMessage): ChainMessage {
  return 'producers' in message && message.type !== 'producersReply' ? { ...message, producers: [] } : message
}

/**
 * Adds a proposal. A known proposal number is a retry of the same request, which only restarts the wait for its
 * outcome.
 */
function withProposal(proposals: readonly Proposal[], proposal: number, command: ChainCommand): readonly Proposal[] {
  const known = proposals.find(each => each.proposal === proposal)
  if (known === undefined) return [...proposals, { proposal, command, outcome: null, isAwaited: true }]
  return proposals.map(each => (each === known ? { ...known, isAwaited: true } : each))
}

function answer(context: StepContext, { token, result }: Extract<ChainEffect, { do: 'answer' }>): void {
  const { node, notes } = context
  context.isRefused = !result.ok && result.isDefinite
  if (!result.ok) return
  const segment = node.record === null ? null : segmentAt(node.record, result.base)
  invariant(segment !== null, 'a node acknowledges records of segments that it knows')
  notes.push({ note: 'acknowledged', segment: segment.id, base: result.base, crc: token })
}

// ── guarantees implied by a node's state

interface PromisedByNode {
  /**
   * The commit offsets that this node has computed as a writer, by segment. Segments with nothing committed are
   * omitted.
   */
  readonly commits: ReadonlyMap<SegmentId, Offset>
  readonly readable: Offset
}

function promisedBy(chain: Chain): PromisedByNode {
  const writers = [...chain.writers.values()].filter(({ base, commit }) => commit > base)
  const commits = new Map(writers.map(({ segment, commit }) => [segment, commit]))
  return { commits, readable: highWatermark(chain, partition) }
}

function notePromises({ node, notes }: StepContext, before: PromisedByNode, after: PromisedByNode): void {
  for (const [segment, commit] of after.commits) {
    if (commit > (before.commits.get(segment) ?? -1)) notes.push({ note: 'commit', segment, commit })
  }
  if (after.readable > before.readable) {
    notes.push({ note: 'readable', end: after.readable, crcs: readableCrcs(node, after.readable) })
  }
}

/**
 * The checksums of the records that a consumer reads at this node, by offset. Null where the read goes to another node.
 */
export function readableCrcs({ chain, disk }: ChainNode, end: Offset): readonly (number | null)[] {
  const held = visibleOf(disk)
  return Array.from({ length: end }, (_, at) => {
    const limit = chain === null ? null : readLimit(chain, partition, at as Offset)
    if (limit?.kind !== 'here') return null
    return heldOf(held, limit.segment)?.batches.find(({ base }) => base === at)?.crc ?? null
  })
}
