/**
 * The metadata of a partition's segments, which Raft replicates, and pure functions on it. A partition is a chain of
 * segments, oldest first. Only the last may be unsealed.
 *
 *     open ──(writer: SealAndOpen)──────────────────────────────► sealed ──► deleting ──► gone
 *       └──(recoverer: BeginRecovery)──► sealing ──(CompleteRecovery)──┘
 *
 * A sealed segment never changes, except for the locations of its replicas.
 */
import type { DiskId, LeaderEpoch, NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'

/** A replica of a segment: its node, its disk, and the node's incarnation when the replica was recorded. */
export interface Replica {
  readonly nodeId: NodeId
  readonly diskId: DiskId
  readonly incarnation: number
}

export interface UploadedRange {
  readonly object: string
  readonly position: number
  readonly length: number
  readonly base: Offset
  readonly end: Offset
  readonly crc: number
  readonly etag: string
}

/**
 * Minimum jump of the leader epoch when the cluster is restored to an older state and begins a new generation
 * (`cluster/generations.ts`), even if the last one began seconds ago. Within a generation, each leader change adds one.
 */
export const leaderEpochsPerGeneration = 1000

export type SegmentState = 'open' | 'sealing' | 'sealed' | 'deleting'

/** Why a segment was sealed, for display to operators. */
export type SealReason =
  | 'none'
  | 'size'
  | 'age'
  | 'rotation'
  | 'replica lost'
  | 'replica joined'
  /** The topic now wants fewer replicas, or a different acknowledgement mode. */
  | 'replicas wanted'
  /** The partition was reassigned to other nodes. */
  | 'reassignment'
  | 'recovery'
  /** Compaction made the segment, or the erasure of deleted records. */
  | 'compaction'
  /** Several small segments in the object store were merged into this one. */
  | 'merge'
  /** Every replica was lost, and an operator gave the records up. */
  | 'given up'
  /**
   * An operator forced the recovery: the segment ends at the longest surviving replica, and may lack acknowledged
   * records. Set as soon as the recovery is ordered.
   */
  | 'forced recovery'

export interface Segment {
  readonly id: SegmentId
  readonly base: Offset
  /** The exclusive end offset. Null until the segment is sealed. */
  readonly end: Offset | null
  readonly state: SegmentState
  readonly writer: NodeId
  /** The writer's incarnation. After a restart, the same node counts as a different writer. */
  readonly writerIncarnation: number
  /** The epoch that every normal append carries. It is higher than all earlier epochs of the partition. */
  readonly writeEpoch: number
  /** The epoch of the latest recovery that began, or null if none did. */
  readonly recoveryEpoch: number | null
  readonly leaderEpoch: LeaderEpoch
  readonly replicas: readonly Replica[]
  /** Nodes (among `replicas`) known to hold all of [base, end) durably; null until it is sealed. */
  readonly complete: readonly NodeId[] | null
  /** Number of replicas that must have a record durably for it to be committed. */
  readonly ackQuorum: number
  /** `bytes`, `maxTimestamp` and `checksum` are set at the seal. Until then they are 0, -1 and 0. */
  readonly bytes: number
  readonly maxTimestamp: number
  /**
   * The checksum of the segment's batches. For a sealed segment, 0 means unknown, because release 0.1.0 did not record
   * it. The complete replicas are then trusted without verification.
   */
  readonly checksum: number
  readonly archive: readonly UploadedRange[]
  readonly createdAtMs: number
  readonly sealReason: SealReason
  /**
   * Only for a diskless segment (`tidelog.flush=store`): the id of the journal in the object store that commits its
   * records. Its single entry in `replicas` is then the writer's cache copy, which only serves reads.
   */
  readonly journal?: number
  /**
   * Only for a segment that was made by rewriting segments in the object store: the original id of the newest of those
   * segments.
   */
  readonly originId?: SegmentId
  /** Only for a segment that compaction wrote to the object store: the offset below which it is compacted. */
  readonly cleanedTo?: Offset
}

/** A topic's replication settings, which apply to each of its partitions. */
export interface ReplicationConfig {
  /** The replication factor: the number of replicas of each segment. */
  readonly replicas: number
  /** Kafka's min.insync.replicas. */
  readonly minInsync: number
  /**
   * When a batch is acknowledged: after the fsync (`sync`, the default), after the write without fsync (`relaxed`), or
   * once the object store has it (`store`).
   */
  readonly flush: 'sync' | 'relaxed' | 'store'
  /**
   * Like Kafka's unclean leader election. If true, a segment whose only replica is gone may be sealed at the end that
   * the metadata knows, losing all later records.
   */
  readonly uncleanSeal: boolean
}

export interface Partition {
  /** Incremented by every change. Commands are conditional on it. */
  readonly version: number
  /** The highest epoch allocated so far, for writing or for recovery. */
  readonly nextEpoch: number
  readonly leaderEpoch: LeaderEpoch
  readonly logStartOffset: Offset
  /** The segments, oldest first. Only the last may be open or sealing. */
  readonly chain: readonly Segment[]
  readonly config: ReplicationConfig
  /** The nodes manually assigned as replicas, the preferred writer first. Empty if the controller chooses them. */
  readonly assignment: readonly NodeId[]
  /** During a reassignment, the previous replica nodes, which are restored if it is cancelled. Otherwise empty. */
  readonly movedFrom: readonly NodeId[]
  /** Where the partition has lost its tail, oldest first (`chain/cuts.ts`). Absent if it never has. */
  readonly cuts?: readonly Cut[]
  /** Absent until the text protocol has shown the numbers of the segments (`chain/numbering.ts`). */
  readonly numbering?: Numbering
}

/** Consecutive segment numbers from `first` on, each with the offset at which it begins. */
export interface Numbering {
  readonly first: number
  readonly bases: readonly Offset[]
}

export interface Cut {
  /** Identifies the cut: the first leader epoch after it. */
  readonly leaderEpoch: LeaderEpoch
  readonly offset: Offset
}

export interface PartitionId {
  readonly topicId: TopicId
  readonly index: number
}

/** A partition as the key of a map. */
export type PartitionKey = `${string}-${number}`

/**
 * Cache of partition keys. Building and hashing the string takes longer than a lookup, and a dozen maps can share one
 * string. The cache is cleared at `madeKeysMax` entries.
 */
const madeKeys = new Map<TopicId, PartitionKey[]>()
const madeKeysMax = 1 << 15
let madeKeyCount = 0

export function partitionKey({ topicId, index }: PartitionId): PartitionKey {
  const known = madeKeys.get(topicId)?.[index]
  if (known !== undefined) return known
  if (++madeKeyCount % madeKeysMax === 0) madeKeys.clear()
  const keys = madeKeys.get(topicId) ?? []
  madeKeys.set(topicId, keys)
  keys[index] = `${topicId}-${index}`
  return keys[index]
}

/**
 * The writer and replicas of the next segment. A writer that is not among the replicas keeps only a non-durable cache
 * copy.
 */
export interface Placement {
  readonly writer: NodeId
  /**
   * The incarnation of the node that was chosen as writer. If the node has restarted since, it must not write the
   * segment.
   */
  readonly writerIncarnation: number
  readonly replicas: readonly Replica[]
  readonly ackQuorum: number
}

/**
 * Returns how many replicas must have synced a record for it to be committed, in a segment with `replicas` replicas.
 */
export function ackQuorumOf(replicas: number, minInsync: number): number {
  return Math.max(minInsync, Math.floor(replicas / 2) + 1)
}

/**
 * Returns how many intact replicas must confirm a fence before a recovery can choose the segment's end. That is one
 * more than the number of replicas that a committed record may have missed, so at least one of them has every committed
 * record.
 */
export function fenceQuorumOf(segment: Pick<Segment, 'replicas' | 'ackQuorum'>): number {
  return segment.replicas.length - segment.ackQuorum + 1
}

/** Returns the last segment if it is open or sealing, otherwise null. Appends and recoveries apply to this segment. */
export function unsealed(partition: Pick<Partition, 'chain'>): Segment | null {
  const last = partition.chain.at(-1)
  return last !== undefined && last.end === null ? last : null
}

/**
 * Whether the segment was open when the cluster was restored to an older state, which begins a new generation
 * (`cluster/generations.ts`). Clients distinguish the records of two generations by leader epoch, and a segment has
 * only one leader epoch. Such a segment therefore accepts no more batches and is recovered.
 */
export const isOfEarlierGeneration = (partition: Partition, segment: Segment): boolean =>
  segment.leaderEpoch < partition.leaderEpoch

/**
 * Whether the segment's end was, or will be, set by a restore from backups or by a forced recovery from the surviving
 * replicas. A replica that took no part in that may know of committed records beyond the end, which then does not
 * indicate a bug.
 */
export function mayLackCommitted(partition: Partition, segment: Segment): boolean {
  if (segment.sealReason === 'forced recovery' || isGivenUp(segment)) return true
  const at = partition.chain.findLastIndex(({ id }) => id === segment.id)
  return (partition.chain[at + 1] ?? partition).leaderEpoch - segment.leaderEpoch >= leaderEpochsPerGeneration
}

/** Returns the segment before `id`, or undefined for the oldest retained one. */
export function predecessor({ chain }: Pick<Partition, 'chain'>, id: SegmentId): Segment | undefined {
  const at = chain.findIndex(segment => segment.id === id)
  return at > 0 ? chain[at - 1] : undefined
}

/** Returns the end offset of the segment's uploaded part. Uploaded ranges are consecutive from the base. */
export const uploadedEnd = ({ archive, base }: Pick<Segment, 'archive' | 'base'>): Offset => archive.at(-1)?.end ?? base

/** Returns the size of the segment's uploaded batches, as stored in the object store. */
export const uploadedBytes = ({ archive }: Pick<Segment, 'archive'>): number =>
  archive.reduce((sum, { length }) => sum + length, 0)

/** Whether the whole segment is uploaded to tiered storage. */
export const isUploaded = (segment: Pick<Segment, 'archive' | 'base' | 'end'>): boolean =>
  segment.end !== null && segment.archive.length > 0 && uploadedEnd(segment) >= segment.end

/** Whether the segment exists only in tiered storage, because its replicas were released or the last one was lost. */
export const isReleased = (segment: Segment): boolean => segment.replicas.length === 0 && isUploaded(segment)

/**
 * Whether the segment is a gap in the log. Its records from `uploadedEnd` on are permanently lost, and consumers
 * continue after it.
 */
export const isGivenUp = ({ sealReason }: Pick<Segment, 'sealReason'>): boolean => sealReason === 'given up'

/** Whether no node has to keep a replica of the segment. */
export const needsNoReplica = (segment: Segment): boolean => isReleased(segment) || isGivenUp(segment)

export const isDiskless = ({ journal }: Pick<Segment, 'journal'>): boolean => journal !== undefined

/**
 * Whether this is a diskless segment that is not fully uploaded, so that a node taking it over would have to read its
 * records from the journal in the object store.
 */
export const isInDisklessJournal = (segment: Segment): boolean =>
  isDiskless(segment) && segment.state !== 'deleting' && !isUploaded(segment) && !isGivenUp(segment)

/** Whether compaction or a merge made the segment from others. A merge of one segment keeps its seal reason. */
export const isRewritten = ({ sealReason, originId }: Segment): boolean =>
  sealReason === 'compaction' || originId !== undefined

/** Whether compaction made the segment. One that begins below the log start offset may only have lost trimmed records. */
export const isSurelyCompacted = ({ logStartOffset }: Partition, { sealReason, base }: Segment): boolean =>
  sealReason === 'compaction' && base >= logStartOffset

/**
 * Returns an id that reflects when the segment's records were written. Segment ids rise over time, and this preserves
 * that order across a rewrite.
 */
export const writtenAs = ({ id, originId }: Segment): SegmentId => originId ?? id

/**
 * Returns the replication settings for a new segment. A diskless topic's replication factor applies only to its
 * segments from before it became diskless.
 */
export const wantedOfOpen = (config: ReplicationConfig): ReplicationConfig =>
  config.flush === 'store' ? { ...config, replicas: 1, minInsync: 1 } : config

/** Whether the metadata has a checksum against which replicas can be verified. */
export const hasChecksum = ({ checksum }: Pick<Segment, 'checksum'>): boolean => checksum !== 0

export function isReplica(segment: Segment, node: { readonly nodeId: NodeId; readonly diskId: DiskId }): boolean {
  return segment.replicas.some(replica => replica.nodeId === node.nodeId && replica.diskId === node.diskId)
}

/**
 * Whether the writer of an unsealed segment is not one of its replicas. The writer then keeps a cache copy, which
 * serves reads and resends. It counts in no quorum, responds to no fence and does not outlive the process.
 */
export const writesToCache = ({ writer, replicas }: Pick<Placement, 'writer' | 'replicas'>): boolean =>
  !replicas.some(({ nodeId }) => nodeId === writer)

/**
 * Whether a replica may acknowledge before its sync under `flush: relaxed`. A sole replica on a node other than the
 * writer may not, because the writer could not know when it is safe to seal.
 */
export const mayAckUnsynced = (segment: Segment): boolean => segment.replicas.length > 1 || !writesToCache(segment)

/**
 * Returns the segment that contains `offset`; the unsealed segment contains every offset from its base. Null if the
 * offset is outside the chain.
 */
export function segmentAt({ chain }: Pick<Partition, 'chain'>, offset: Offset): Segment | null {
  let low = -1
  for (let high = chain.length; high - low > 1; ) {
    const middle = (low + high) >>> 1
    if ((chain[middle] as Segment).base <= offset) low = middle
    else high = middle
  }
  const segment = chain[low] ?? null
  return segment?.end != null && offset >= segment.end ? null : segment
}

/** The segment that is kept even below the log start offset, because a new writer would need its producer state. */
export function keptForProducers(partition: Partition, nodeCount: number): Segment | undefined {
  const newest = partition.chain.findLast(({ end }) => end !== null)
  const mayMove = partition.config.replicas > 1 || nodeCount > 1 || partition.chain.slice(-2).some(isDiskless)
  return mayMove ? newest : undefined
}
