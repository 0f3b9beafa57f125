/**
 * The state of the segment replication state machine, as plain data that `structuredClone` can copy. One `Chain` per
 * node holds the node's view of all partitions, its replicas of segments, and its current roles: writer, recoverer and
 * repairer.
 */
import type { DiskId, LeaderEpoch, NodeId, Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState, ProducerStates } from '../log/producers/producers.ts'
import type { Acks, ChainCommand, ChainEffect, ChainRecord, NewBatch, ProduceError, RestoredSegment } from './events.ts'
import type { Batch, ChainMessage, Peer, ReplicaCondition } from './messages.ts'
import type { Partition, PartitionId, PartitionKey, Placement, Replica, SealReason } from './segment.ts'
import type { ChainSettings } from './settings.ts'
import type { SegmentStorage } from './storage.ts'

export interface Chain {
  readonly self: Peer
  readonly settings: ChainSettings
  /**
   * True after an unclean shutdown. With `flush: relaxed`, this node may then have acknowledged a segment that is
   * missing on its disk.
   */
  readonly mayHaveLost: boolean
  /** True at the first start from a backup. */
  readonly isRestored: boolean
  /** True if the cluster had no other node at this start. */
  readonly isStandalone: boolean
  /** The monotonic time of the latest tick. */
  nowMs: number
  wallMs: number
  /** Elapsed time without this node's own stalls (see `tickMsMax`). All timeouts are measured in it. */
  pacedMs: number
  leaseUntilMs: number
  /**
   * True once this incarnation has had a lease, which proves that the local metadata is at least as new as its
   * registration.
   */
  isCurrent: boolean
  publishedMs: number
  remindedMs: number
  nextWrite: number
  durableWrite: number
  nextProposal: number
  /** By proposal number, the segment of each proposed metadata command that has no final outcome yet. */
  readonly undecided: Map<number, SegmentId>
  /** Why the state machine halted, or null. Once halted, it ignores all events. */
  halted: string | null
  /** Writes whose durability triggers an action, in journal order. */
  pending: PendingWrite[]
  readonly peers: Map<NodeId, KnownPeer>
  /** Nodes whose disks are full. */
  full: readonly NodeId[]
  /** The partitions that are in the metadata or have data on this node. */
  readonly partitions: Map<PartitionKey, PartitionState>
  /**
   * The highest segment id allocated in the metadata that this node has applied. Ids are allocated in Raft log order,
   * so an id up to this one that no partition lists belongs to a deleted segment. Deleted segments therefore need no
   * tombstones.
   */
  newestSegment: SegmentId
  readonly segments: Map<SegmentId, LocalSegment>
  readonly writers: Map<SegmentId, Writer>
  /** Segments whose writers are waiting for something and so need ticks. Most writers are idle, and ticks skip them. */
  readonly watched: Set<SegmentId>
  /**
   * Bytes that this node's writers have sent to other nodes but not committed. Recounted at each tick and adjusted in
   * between.
   */
  uncommittedBytes: number
  /**
   * The part of `uncommittedBytes` that cannot be committed because replicas are silent. Recounted at each tick, and
   * only increased in between.
   */
  stuckBytes: number
  /**
   * Bytes of the batches that wait in the buffers of this node's writers. Recounted at each tick and adjusted in
   * between.
   */
  heldBytes: number
  /** For each writer that is requesting the producer state, maps the previous segment to the writer's segment. */
  readonly asking: Map<SegmentId, SegmentId>
  /** The segments whose idle writers roll because they have lost a replica, each with the time when it began. */
  readonly idleRolls: Map<SegmentId, number>
  /** The segments whose idle writers wait for a place in `idleRolls`, the longest wait first. */
  readonly waitingRolls: Set<SegmentId>
  readonly recoveries: Map<SegmentId, SegmentRecovery>
  readonly repairs: Map<SegmentId, Repair>
  readonly removals: Map<SegmentId, Removal>
  /** Segments that this node writes whose commit offset has not been sent to all replicas. */
  readonly unpublished: Set<SegmentId>
  /** Local replicas that have records above their known commit offset. */
  readonly behind: Set<SegmentId>
  /**
   * Open segments whose only replica is on this node and may have lost data. They must be recovered before the node
   * resumes writing their partitions.
   */
  readonly unresumed: Map<SegmentId, PartitionId>
  /** Messages whose processing waits for a disk read of the segment storage. */
  readonly postponed: Postponed[]
}

/**
 * A peer's message that waits for a disk read and is then processed again. That is safe, because the network could have
 * delayed it just as long.
 */
export interface Postponed {
  readonly from: Peer
  readonly message: Extract<ChainMessage, { readonly segment: SegmentId }>
}

export interface KnownPeer {
  diskId: DiskId
  incarnation: number
  isDown: boolean
}

export interface PartitionState {
  readonly id: PartitionId
  record: Partition | null
  /** The segments of which this node has a replica, in the order in which it learned of them. */
  readonly copies: Set<SegmentId>
  /**
   * The subset of `copies` that this node holds only as their writer's cache, without being a replica. Diskless
   * segments are excluded.
   */
  readonly caches: Set<SegmentId>
  /** True if this node may have replicas of segments that the metadata does not list yet, or no longer lists. */
  hasStrays: boolean
  /** The segment that this node writes, or wrote last. */
  writing: SegmentId | null
  /** The segment that this node is recovering. */
  recovering: SegmentId | null
  /** The newest segment that this node has seen under `flush: relaxed`, or -1. Its commits need not be synced. */
  relaxedThrough: number
  /** True if the controller found too few nodes for the next segment. acks=all is then refused. */
  isShort: boolean
}

/** A journal write, with the kind of action to take when it is durable. */
export type PendingWrite =
  | { readonly write: number; readonly kind: 'append'; readonly segment: SegmentId; readonly end: Offset }
  | { readonly write: number; readonly kind: 'recovery'; readonly segment: SegmentId; readonly end: Offset }
  | { readonly write: number; readonly kind: 'copy'; readonly segment: SegmentId; readonly end: Offset }
  /** `to` gets a fence reply with the replica's `end` at the time of the fence. Null if no reply is needed. */
  | {
      readonly write: number
      readonly kind: 'fence'
      readonly segment: SegmentId
      readonly to: NodeId | null
      readonly epoch: number
      readonly end: Offset
    }
  | { readonly write: number; readonly kind: 'seal'; readonly segment: SegmentId }
  | { readonly write: number; readonly kind: 'drop'; readonly segment: SegmentId }

/** This node's replica of a segment. */
export interface LocalSegment {
  readonly partition: PartitionId
  readonly id: SegmentId
  readonly base: Offset
  /**
   * True for a cache copy: this node writes or wrote the segment without being one of its replicas (`writesToCache`).
   */
  readonly isCache: boolean
  /**
   * The only epoch under which normal appends are accepted. 0 while the segment is known only from a fence or a
   * recovery.
   */
  epoch: number
  /** Nothing with a lower epoch is accepted. */
  fenceEpoch: number
  /** The highest fence epoch that is durable. */
  durableFence: number
  /** The log end offset: the offset after the last accepted batch. */
  end: Offset
  /** The end of the batches that may be acknowledged: those synced or, with `flush: relaxed`, those written. */
  durableEnd: Offset
  /** The end of the synced batches. */
  syncedEnd: Offset
  /**
   * The end of the batches that were acknowledged as soon as they reached the disk (`written` event), without waiting
   * for earlier writes (`durable` event).
   */
  earlyEnd: Offset
  /** The end of the last batch of a transaction. No batch is acknowledged before its sync until that one is synced. */
  transactionalEnd: Offset
  /** The write that marked the replica as relaxed on disk (`markRelaxed`): 0 if before this start, null without a mark. */
  relaxedBy: number | null
  /**
   * The highest commit offset that this node has learned. After a restart it is `base` unless the disk has recorded
   * one.
   */
  commit: Offset
  /**
   * The end and checksum that this node proposed for the seal, as the writer or as a recoverer with its own replica. If
   * the metadata has the same end, the checksum need not be recomputed.
   */
  proposed: { readonly end: Offset; readonly checksum: number } | null
  /** The end offset once the replica is verified and sealed, otherwise null. */
  sealedEnd: Offset | null
  isSealDurable: boolean
  /** True once the metadata shows that the segment takes no more appends. Only a repair may add to the replica then. */
  isClosed: boolean
  standing: ReplicaCondition
  /**
   * The problems found with this replica at startup. Their meaning depends on the metadata, which may be stale until
   * the first lease, so `standing` is recomputed until then. Null if there were none or the condition is settled.
   */
  found: Pick<RestoredSegment, 'standing' | 'isUnsynced'> | null
  /**
   * The sequence number of the journal write that created this replica. Completions of earlier writes belong to a
   * previous replica of the segment, and are ignored.
   */
  openedBy: number
  /**
   * The producer state at `base`. Null if it is unknown, or if the replica is sealed and old, in which case the storage
   * has it.
   */
  producersAtBase: readonly ProducerState[] | null
  /** The producer state at `end`. Null if it is unknown or no longer needed. */
  producers: ProducerStates | null
  /** Undo log for the uncommitted changes to `producers`, oldest first. */
  readonly undo: ProducerUndo[]
  /** The node to which acks are sent. */
  writer: NodeId | null
  recoverer: NodeId | null
  recoveryEpoch: number
  /**
   * The size, producer state and write epoch of an unsealed replica as found at startup, kept until the metadata shows
   * which node continues the segment.
   */
  atStart: Pick<RestoredSegment, 'bytes' | 'producers' | 'epoch'> | null
}

export interface ProducerUndo {
  readonly end: Offset
  readonly producerId: number
  readonly before: ProducerState | null
}

export interface Writer {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly base: Offset
  readonly epoch: number
  readonly leaderEpoch: LeaderEpoch
  readonly ackQuorum: number
  /** True if the writer is not among `replicas`, and keeps only a non-durable cache copy of the segment. */
  readonly isCache: boolean
  /**
   * For a diskless segment, the end offset that its journal in the object store has reached; `replicas` is then empty.
   * Otherwise null.
   */
  storedEnd: Offset | null
  /** True if no other node can fence this writer, so it must not append or commit without a lease. */
  readonly isLeaseBound: boolean
  /**
   * - `starting`: fetching the producer state.
   * - `draining`: a planned roll waits for the batches in flight.
   * - `placing`: the seal was refused, and waits for a new choice of the next segment's replicas.
   * - `frozen`: the segment's end is fixed, and its SealAndOpen command is in progress.
   * - `stopped`: another writer takes over.
   */
  phase: 'starting' | 'writing' | 'draining' | 'placing' | 'frozen' | 'stopped'
  next: Offset
  commit: Offset
  /** Total size of all appended batches; `count` is their number. */
  bytes: number
  count: number
  readonly replicas: Progress[]
  /** Appended batches, in order. An entry is removed once all live replicas have it and its producer has a response. */
  readonly entries: Entry[]
  /** The values of `bytes` and `count` before the first of `entries`. */
  trimmedBytes: number
  trimmedCount: number
  /** Index in `entries` of the first one that is not committed. */
  committed: number
  /**
   * Index in `entries` of the first batch that is not yet durable enough for acks=1: on this node's disk or, if this
   * node is not a replica, on any replica's disk.
   */
  local: number
  /** Produces that wait for the next segment, for the producers' state, or for commits. */
  readonly buffer: Produce[]
  bufferBytes: number
  /**
   * True if this node's lease expired while the writer was sealing its segment. Its pending produces were failed at
   * that moment.
   */
  isCutOff: boolean
  /** True if the segment has reached a limit of its topic. It will be sealed after all appended batches. */
  isFull: boolean
  /**
   * The end of the batches that were carried over to a sole replica, until they are committed. The replica has epoch 0
   * on disk until then, which tells the next incarnation that it may lack them.
   */
  carriedEnd: Offset | null
  /** The pending request for the next segment's writer and replicas, or null. */
  place: { readonly reason: SealReason; readonly avoid: NodeId[]; askedMs: number } | null
  roll: Roll | null
  /** The previous segment, whose replicas have the producer state at `base`. Null for the oldest retained segment. */
  readonly before: SegmentId | null
  /** When the writer last requested the producer state from the previous segment's replicas. */
  askedMs: number
}

export interface Progress {
  readonly nodeId: NodeId
  readonly diskId: DiskId
  /** `lost`: the replica does not respond, or is too far behind. `unfit`: its data cannot be trusted. */
  state: 'live' | 'lost' | 'unfit'
  durableEnd: Offset
  /** The parts of `Writer.bytes` and `Writer.count` that lie below `durableEnd`. */
  durableBytes: number
  durableCount: number
  sentEnd: Offset
  sentBytes: number
  /** While the replica lags, the bytes that the writer may still append before it waits for this replica again. */
  creditBytes: number
  /** When the replica last advanced, or when it was sent new batches after being caught up. */
  progressMs: number
  /** When the writer last resent batches to the replica. */
  resentMs: number
  /**
   * `sentEnd` at the time of the last resend. Until the replica has acknowledged this offset, it gets one message at a
   * time.
   */
  resentEnd: Offset
  /** True once the replica has sent an ack, so it has the producer state at the base. */
  hasAnswered: boolean
  toldCommit: Offset
}

export interface Entry {
  readonly base: Offset
  readonly end: Offset
  /** The values of `Writer.bytes` and `Writer.count` after this batch. */
  readonly bytes: number
  readonly count: number
  readonly token: number
  readonly acks: Acks
  isAnswered: boolean
  /** The producer's retries that arrived while this batch was in flight. */
  retries: { readonly token: number; readonly acks: Acks; isAnswered: boolean }[] | null
}

export interface Produce {
  readonly token: number
  readonly batch: NewBatch
  readonly acks: Acks
}

export interface Roll {
  readonly reason: SealReason
  readonly next: Placement | null
  readonly startedMs: number
  /** When the commit offset last advanced during this roll. */
  advancedMs: number
  /** If true, the roll does not wait for uncommitted batches. */
  readonly isUrgent: boolean
  /**
   * The proposed end of the segment. Once it is set, no record at or after it is acknowledged. Null while the roll
   * waits for batches in flight.
   */
  end: Offset | null
  /** With `flush: relaxed`, another node that has confirmed that its replica is synced up to `end`. */
  syncedNode?: NodeId
  proposal: Proposal | null
}

export interface Proposal {
  readonly number: number
  readonly command: ChainCommand
  askedMs: number
}

export interface SegmentRecovery {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly base: Offset
  readonly ackQuorum: number
  readonly fenceQuorum: number
  readonly replicas: readonly Replica[]
  next: Placement
  spares: readonly Replica[]
  /** True if the segment may be sealed without its only replica (`uncleanSeal`). */
  readonly isUncleanAllowed: boolean
  phase: 'beginning' | 'fencing' | 'copying' | 'completing' | 'done'
  epoch: number
  proposal: Proposal | null
  readonly replies: Map<NodeId, FenceReply>
  /** The highest commit offset that any undamaged replica reported in its fence reply. */
  commit: Offset
  fencingSinceMs: number
  sentMs: number
  /** When the copying of missing batches to replicas last made progress. */
  progressMs: number
  /** The segment's end, chosen once a fence quorum has replied. */
  end: Offset
  readonly targets: Map<NodeId, CopyTarget>
}

export interface FenceReply {
  readonly replica: Replica
  readonly isClean: boolean
  readonly isDirty: boolean
  /** Whether the replica still has everything that it synced. A dirty one does. */
  readonly isUndamaged: boolean
  readonly end: Offset
}

/** A replica or spare node to which a recovery copies the segment's missing batches, with its progress. */
export interface CopyTarget {
  replica: Replica
  durableEnd: Offset
  /** When the last read or append for this target was sent, or -1 if none is in flight. */
  askedMs: number
  isUnfit: boolean
}

export interface Repair {
  readonly partition: PartitionId
  readonly segment: SegmentId
  sources: readonly NodeId[]
  /** Index in `sources` of the node being read from. */
  source: number
  askedMs: number
  /** When the next read may be sent. */
  nextMs: number
  isReading: boolean
  /** What the replica lacked when the repair began. It stays, so that a large segment does not slow down near its end. */
  readonly missingBytes: number
  /** The bytes copied since the replica was last durable to its end. */
  unsyncedBytes: number
  /** The size of the last piece, or a guess before the first. */
  pieceBytes: number
  /** Whether the node lacked so much at the last piece that its repairs do not pause. */
  isBehind: boolean
  proposal: Proposal | null
  /**
   * Once the repair's metadata command has an outcome, the version of the partition's metadata that reflects it. The
   * repair ends when this node has applied that version.
   */
  shownAt: number | null
}

/** The pending removal of this node from a deleted segment's replicas, after its data is dropped. */
export interface Removal {
  readonly partition: PartitionId
  readonly segment: SegmentId
  proposal: Proposal | null
  refusedMs: number | null
}

/**
 * The context of one step of the state machine: its state, the segment storage that it reads and the effects that it
 * produces.
 */
export interface StepContext {
  readonly chain: Chain
  readonly storage: SegmentStorage
  readonly effects: ChainEffect[]
  /** Messages from this node to itself, processed before the step ends. */
  readonly own: ChainMessage[]
}

// ── effects

export function write(context: StepContext, record: ChainRecord): number {
  const number = context.chain.nextWrite++
  context.effects.push({ do: 'write', write: number, record })
  return number
}

/** A message to this node itself does not go over the network. */
export function send(context: StepContext, to: NodeId, channel: 'data' | 'control', message: ChainMessage): void {
  if (to === context.chain.self.nodeId) context.own.push(message)
  else context.effects.push({ do: 'send', to, channel, message })
}

/**
 * Maximum number of messages that wait for a disk read. Beyond it the oldest is dropped as if the network had lost it,
 * and its sender retries.
 */
const postponedMax = 64

/**
 * Queues a message until the storage has read the data that it needs from disk. The message is then processed again
 * from the start, like a duplicate. The caller must therefore first remove the batches that it has already compared
 * with the replica's.
 */
export function postpone({ chain }: StepContext, from: Peer, message: Postponed['message']): void {
  if (chain.postponed.length >= postponedMax) chain.postponed.shift()
  chain.postponed.push({ from, message: 'batches' in message ? withoutBytes(chain, message) : message })
}

/**
 * Strips the batch payloads from a message that must wait, because their memory is reused after this step. Only the
 * headers of batches that the replica already has are kept, for comparison. The sender learns the replica's end and
 * resends the rest.
 */
function withoutBytes<Message extends { readonly segment: SegmentId; readonly batches: readonly Batch[] }>(
  { segments }: Chain,
  message: Message,
): Message {
  const end = segments.get(message.segment)?.end ?? 0
  const held = message.batches.filter(({ base }) => base < end)
  return { ...message, batches: held.map(batch => ({ ...batch, payload: null })) }
}

export function refuse(context: StepContext, token: number, error: ProduceError, isDefinite: boolean): ProduceError {
  context.effects.push({ do: 'answer', token, result: { ok: false, error, isDefinite } })
  return error
}

export function propose(context: StepContext, command: ChainCommand): Proposal {
  const number = context.chain.nextProposal++
  context.chain.undecided.set(number, command.segment)
  context.effects.push({ do: 'propose', proposal: number, command })
  return { number, command, askedMs: context.chain.pacedMs }
}

/** Proposes a metadata command again, under the same request id, once `proposeRetryMs` has passed. */
export function proposeAgain(context: StepContext, proposal: Proposal): void {
  if (!isDue(context.chain, proposal.askedMs, context.chain.settings.proposeRetryMs)) return
  proposal.askedMs = context.chain.pacedMs
  context.effects.push({ do: 'propose', proposal: proposal.number, command: proposal.command })
}

/** Stops the node because an invariant is violated. */
export function halt(context: StepContext, sentence: string): void {
  if (context.chain.halted !== null) return
  context.chain.halted = sentence
  context.effects.push({ do: 'halt', sentence })
}

/**
 * Whether the writer replicates to no other node, and waits only for its own disk or for its journal in the object
 * store.
 */
export const hasNoRemoteReplicas = ({ replicas, isCache, storedEnd }: Writer): boolean =>
  storedEnd !== null || (replicas.length === 1 && !isCache)

export const ownReplica = (chain: Chain, writer: Writer): LocalSegment =>
  chain.segments.get(writer.segment) as LocalSegment

export const isDue = (chain: Chain, sinceMs: number, waitMs: number): boolean => chain.pacedMs - sinceMs >= waitMs
