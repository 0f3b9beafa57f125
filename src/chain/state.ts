/**
 * The state of the chain's core: plain data that `structuredClone` copies. One `Chain` per node holds what the node knows of
 * all partitions, its copies of segments, and the roles that it plays at the moment: writer, recoverer, copier.
 */
import type { DiskId, LeaderEpoch, NodeId, Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState, ProducerTable } from '../log/producers.ts'
import type { Acks, ChainCommand, ChainEffect, ChainRecord, NewBatch, ProduceError, RestoredSegment } from './events.ts'
import type { Batch, ChainMessage, Peer, Standing } from './messages.ts'
import type { Partition, PartitionId, PartitionKey, Placement, Replica, SealReason } from './segment.ts'
import type { ChainSettings } from './settings.ts'
import type { SegmentStore } from './store.ts'

export interface Chain {
  readonly self: Peer
  readonly settings: ChainSettings
  /** The last stop was unclean: of a topic with flush: relaxed, a segment that is not known here may have been acknowledged. */
  readonly mayHaveLost: boolean
  /** As of the latest tick. */
  nowMs: number
  wallMs: number
  /** Time as far as this node took part in it: what waits are counted in. */
  pacedMs: number
  leaseUntilMs: number
  /** It has had a lease: the records here are those of this boot, or newer. */
  isCurrent: boolean
  publishedMs: number
  remindedMs: number
  nextWrite: number
  durableWrite: number
  nextProposal: number
  /** What proposals without a final outcome are about. */
  readonly undecided: Map<number, SegmentId>
  /** Why the node stopped; it answers nothing more. */
  halted: string | null
  /** Writes that somebody waits for, in the journal's order. */
  pending: PendingWrite[]
  readonly peers: Map<NodeId, KnownPeer>
  /** Nodes whose disks are full. */
  full: readonly NodeId[]
  /** Those that the metadata have, and those of which something is here. */
  readonly partitions: Map<PartitionKey, PartitionState>
  /**
   * The newest that the metadata had given out as of the records here. They do so in the order of their log: whatever is up to this one
   * and in no record was deleted, and nothing more need be remembered of it.
   */
  newestSegment: SegmentId
  readonly segments: Map<SegmentId, LocalSegment>
  readonly writers: Map<SegmentId, Writer>
  /** Writers for which time matters: they wait for something. Most have nothing to wait for, and ticks pass them by. */
  readonly watched: Set<SegmentId>
  /** What writers here have sent to others and not committed: as of the last tick, and with what came and went since. */
  uncommittedBytes: number
  /** Of that, what they cannot commit while others are silent: as of the last tick, and with what came since. */
  stuckBytes: number
  /** What waits in the buffers of writers here: as of the last tick, and with what came and went since. */
  heldBytes: number
  /** By the segment before theirs: writers that ask for the producers' state at its end. */
  readonly asking: Map<SegmentId, SegmentId>
  readonly recoveries: Map<SegmentId, Recovery>
  readonly repairs: Map<SegmentId, Repair>
  readonly removals: Map<SegmentId, Removal>
  /** Segments written here whose commit offset not all replicas were told. */
  readonly unpublished: Set<SegmentId>
  /** Copies here that hold more than they know to be committed. */
  readonly behind: Set<SegmentId>
  /** Only copies that this node was to go on with, and must recover first. */
  readonly unresumed: Map<SegmentId, PartitionId>
  /** Messages that need what the store is fetching. */
  readonly postponed: Postponed[]
}

/** A message about a segment, as it will be taken up again: the network might have delayed it as long. */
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
  /** Segments of which this node has bytes, in the order in which it got to know them. */
  readonly copies: Set<SegmentId>
  /** Those of them that are cache copies of replicated segments. */
  readonly caches: Set<SegmentId>
  /** Some of them are not in the record: not yet, or not any more. */
  hasStrays: boolean
  /** The segment that this node writes, or wrote last. */
  writing: SegmentId | null
  /** The segment that this node recovers. */
  recovering: SegmentId | null
  /** The controller found no nodes for the next segment: acks=all is refused. */
  isShort: boolean
}

/** What is done when a write is durable. */
export type PendingWrite =
  | { readonly write: number; readonly kind: 'append'; readonly segment: SegmentId; readonly end: Offset }
  | { readonly write: number; readonly kind: 'recovery'; readonly segment: SegmentId; readonly end: Offset }
  | { readonly write: number; readonly kind: 'copy'; readonly segment: SegmentId; readonly end: Offset }
  /** `to` is told what the copy held when it was fenced; null: nobody asked. */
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

/** This node's copy of a segment. */
export interface LocalSegment {
  readonly partition: PartitionId
  readonly id: SegmentId
  readonly base: Offset
  /** This node writes or wrote the segment without being a replica (`writesToCache`). */
  readonly isCache: boolean
  /** The only epoch under which it is written normally; 0 while only a fence or a recovery told of it. */
  epoch: number
  /** Nothing with a lower epoch is accepted. */
  fenceEpoch: number
  /** As far as it is on disk. */
  durableFence: number
  /** LEO: behind the last batch that was accepted. */
  end: Offset
  /** As far as it is on disk; with flush: relaxed, as far as it is written. */
  durableEnd: Offset
  /** As far as it is synced. */
  syncedEnd: Offset
  /** As far as it was acknowledged before the sync. */
  earlyEnd: Offset
  /** The highest commit offset that this node was told of; `base` after a start. */
  commit: Offset
  /** What this node proposed to seal it with, as its writer or with its own copy as a recoverer: known to be true when the record says the same. */
  proposed: { readonly end: Offset; readonly checksum: number } | null
  /** The end of the verified copy. */
  sealedEnd: Offset | null
  isSealDurable: boolean
  /** The metadata says that it is not written any more; nothing but repair may add to it. */
  isClosed: boolean
  standing: Standing
  /**
   * What the start found against an old copy. What that means says the record, which may be one from before this boot until the first
   * lease: until then `standing` follows it. Null: nothing, or it is settled.
   */
  found: Pick<RestoredSegment, 'standing' | 'isUnsynced'> | null
  /** The write that created it: what earlier writes of the same segment come to is of no interest. */
  openedBy: number
  /** Null: not known, or the copy is sealed and old, and the store is asked. */
  producersAtBase: readonly ProducerState[] | null
  /** At `end`; null: not known, or not needed any more. */
  producers: ProducerTable | null
  /** How to take back from `producers` what is not committed, the oldest first. */
  readonly undo: ProducerUndo[]
  /** Who gets the acks. */
  writer: NodeId | null
  recoverer: NodeId | null
  recoveryEpoch: number
  /** What the start found of an unsealed copy, until the record tells who goes on with the segment. */
  atStart: Pick<RestoredSegment, 'bytes' | 'producers'> | null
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
  /** Its own copy is a cache copy, and not among `replicas`. */
  readonly isCache: boolean
  /** Of a stored segment: how far its journal in the object store has it. It has no `replicas` then. Else null. */
  storedEnd: Offset | null
  /** Nobody can fence it: without a lease it must not do anything. */
  readonly isLeaseBound: boolean
  /**
   * starting: asks for the producers' state. draining: a planned roll waits for what is in flight. placing: frozen, and waits
   * for a placement. frozen: a SealAndOpen is under way. stopped: another one goes on.
   */
  phase: 'starting' | 'writing' | 'draining' | 'placing' | 'frozen' | 'stopped'
  next: Offset
  commit: Offset
  /** Of everything appended. */
  bytes: number
  count: number
  readonly replicas: Progress[]
  /** Appended batches, in order; those that all replicas have and that are answered are gone. */
  readonly entries: Entry[]
  /** `bytes` and `count` before the first of `entries`. */
  trimmedBytes: number
  trimmedCount: number
  /** Index in `entries` of the first one that is not committed. */
  committed: number
  /** Index in `entries` of the first one that is not on this node's disk; with a cache copy, on no replica's. */
  local: number
  /** Produces that wait for the next segment, for the producers' state, or for commits. */
  readonly buffer: Produce[]
  bufferBytes: number
  /** Who waited was sent away when its lease ended while its seal was under way. */
  isCutOff: boolean
  /** The segment has reached a limit of its topic, and ends behind all that was appended. */
  isFull: boolean
  /** A placement was asked for. */
  place: { readonly reason: SealReason; readonly avoid: NodeId[]; askedMs: number } | null
  roll: Roll | null
  /** Whose holders know the producers' state at `base`; null for the first segment that is left. */
  readonly before: SegmentId | null
  /** When it asked one of them. */
  askedMs: number
}

export interface Progress {
  readonly nodeId: NodeId
  readonly diskId: DiskId
  /** lost: does not answer, or is too far behind. unfit: cannot vouch for what it holds. */
  state: 'live' | 'lost' | 'unfit'
  durableEnd: Offset
  /** Of `Writer.bytes` and `Writer.count`, what lies below `durableEnd`. */
  durableBytes: number
  durableCount: number
  sentEnd: Offset
  sentBytes: number
  /** While it lags: what the writer may append before it waits for this replica again. */
  creditBytes: number
  /** When it last got on, or began to owe something. */
  progressMs: number
  /** When something was last sent again. */
  resentMs: number
  /** How far it had been sent then; until it has acknowledged that, it gets one message at a time. */
  resentEnd: Offset
  /** It has answered, so it has the producers' state at the base. */
  hasAnswered: boolean
  toldCommit: Offset
}

export interface Entry {
  readonly base: Offset
  readonly end: Offset
  /** `Writer.bytes` and `Writer.count` behind it. */
  readonly bytes: number
  readonly count: number
  readonly token: number
  readonly acks: Acks
  isAnswered: boolean
  /** Retries that came while it was in flight. */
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
  /** When the commit offset last rose since. */
  advancedMs: number
  /** What is not committed is not waited for. */
  readonly isUrgent: boolean
  /** Where the segment is to end; from then on nothing at or behind it is acknowledged. Null while draining. */
  end: Offset | null
  proposal: Proposal | null
}

export interface Proposal {
  readonly number: number
  readonly command: ChainCommand
  askedMs: number
}

export interface Recovery {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly base: Offset
  readonly ackQuorum: number
  readonly fenceQuorum: number
  readonly replicas: readonly Replica[]
  next: Placement
  spares: readonly Replica[]
  /** The only replica may be given up. */
  readonly isUncleanAllowed: boolean
  phase: 'beginning' | 'fencing' | 'copying' | 'completing' | 'done'
  epoch: number
  proposal: Proposal | null
  readonly replies: Map<NodeId, FenceAnswer>
  /** The highest commit offset that a reply told of. */
  commit: Offset
  fencingSinceMs: number
  sentMs: number
  /** When a copy of the tail last got on. */
  progressMs: number
  /** Decided when the fence quorum has answered. */
  end: Offset
  readonly targets: Map<NodeId, CopyTarget>
}

export interface FenceAnswer {
  readonly replica: Replica
  readonly isClean: boolean
  readonly end: Offset
}

/** A replica that lacks some of the tail. */
export interface CopyTarget {
  replica: Replica
  durableEnd: Offset
  /** When the read or the append for it was sent; -1: nothing is under way. */
  askedMs: number
  isUnfit: boolean
}

export interface Repair {
  readonly partition: PartitionId
  readonly segment: SegmentId
  sources: readonly NodeId[]
  /** Which source is asked. */
  source: number
  askedMs: number
  /** When the next read may be sent. */
  nextMs: number
  isReading: boolean
  proposal: Proposal | null
  /** The version of the partition's record that shows what was proposed, once that is known to be done. */
  shownAt: number | null
}

/** A deleted segment whose bytes are gone here. */
export interface Removal {
  readonly partition: PartitionId
  readonly segment: SegmentId
  proposal: Proposal | null
  refusedMs: number | null
}

/** One step under way: the state, what it reads, and what comes out. */
export interface Turn {
  readonly chain: Chain
  readonly store: SegmentStore
  readonly effects: ChainEffect[]
  /** What this node says to itself, taken up before the step ends. */
  readonly own: ChainMessage[]
}

// ── what comes out

export function write(turn: Turn, record: ChainRecord): number {
  const number = turn.chain.nextWrite++
  turn.effects.push({ do: 'write', write: number, record })
  return number
}

/** A message to this node itself does not go over the network. */
export function send(turn: Turn, to: NodeId, channel: 'data' | 'control', message: ChainMessage): void {
  if (to === turn.chain.self.nodeId) turn.own.push(message)
  else turn.effects.push({ do: 'send', to, channel, message })
}

/** Beyond so many the oldest is dropped, as on a network that lost it; whoever sent it asks again. */
const postponedMax = 64

/**
 * Takes a message up again when the store has what it needs. What is in it then is done twice, as for a doubled one; so batches that were
 * compared with what is held are left out before.
 */
export function postpone({ chain }: Turn, from: Peer, message: Postponed['message']): void {
  if (chain.postponed.length >= postponedMax) chain.postponed.shift()
  chain.postponed.push({ from, message: 'batches' in message ? withoutBytes(chain, message) : message })
}

/**
 * The memory of a message is used for something else after the step. So only batches stay in it that are held here already, and are to be
 * compared; the sender hears how far that is, and sends the rest again.
 */
function withoutBytes<Message extends { readonly segment: SegmentId; readonly batches: readonly Batch[] }>(
  { segments }: Chain,
  message: Message,
): Message {
  const end = segments.get(message.segment)?.end ?? 0
  const held = message.batches.filter(({ base }) => base < end)
  return { ...message, batches: held.map(batch => ({ ...batch, payload: null })) }
}

export function refuse(turn: Turn, token: number, error: ProduceError, isDefinite: boolean): ProduceError {
  turn.effects.push({ do: 'answer', token, result: { ok: false, error, isDefinite } })
  return error
}

export function propose(turn: Turn, command: ChainCommand): Proposal {
  const number = turn.chain.nextProposal++
  turn.chain.undecided.set(number, command.segment)
  turn.effects.push({ do: 'propose', proposal: number, command })
  return { number, command, askedMs: turn.chain.pacedMs }
}

/** Asks again, as the same request, when the wait for the outcome is over. */
export function proposeAgain(turn: Turn, proposal: Proposal): void {
  if (!isDue(turn.chain, proposal.askedMs, turn.chain.settings.proposeRetryMs)) return
  proposal.askedMs = turn.chain.pacedMs
  turn.effects.push({ do: 'propose', proposal: proposal.number, command: proposal.command })
}

/** Something that must never be was found: the node stops. */
export function halt(turn: Turn, sentence: string): void {
  if (turn.chain.halted !== null) return
  turn.chain.halted = sentence
  turn.effects.push({ do: 'halt', sentence })
}

/** The writer sends nothing to other nodes: it waits for nothing but its disk, or for its journal in the object store. */
export const isAlone = ({ replicas, isCache, storedEnd }: Writer): boolean =>
  storedEnd !== null || (replicas.length === 1 && !isCache)

export const isDue = (chain: Chain, sinceMs: number, waitMs: number): boolean => chain.pacedMs - sinceMs >= waitMs
