/**
 * The records of the segment chain, as the metadata keeps them (Raft), and what follows from them by arithmetic alone. A
 * partition is a chain of segments, the oldest first; only the last may be unsealed.
 *
 *     open ──(writer: SealAndOpen)──────────────────────────────► sealed ──► deleting ──► gone
 *       └──(recoverer: BeginRecovery)──► sealing ──(CompleteRecovery)──┘
 *
 * Segments never change once sealed, except for where their copies are.
 */
import type { DiskId, LeaderEpoch, NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'

/** A copy of a segment: on which disk of which node, and as which incarnation that node was seen when it was recorded. */
export interface Replica {
  readonly nodeId: NodeId
  readonly diskId: DiskId
  readonly incarnation: number
}

export interface ArchivedRange {
  readonly object: string
  readonly position: number
  readonly length: number
  readonly base: Offset
  readonly end: Offset
  readonly crc: number
  readonly etag: string
}

/** Between two lives of a cluster (`cluster/lives.ts`), also where both begin within the same seconds; within a life each change takes one. */
export const leaderEpochsOfLife = 1000

export type SegmentState = 'open' | 'sealing' | 'sealed' | 'deleting'

/** Why a segment was sealed; for people. */
export type SealReason =
  | 'none'
  | 'size'
  | 'age'
  | 'rotation'
  | 'replica lost'
  | 'replica joined'
  /** The topic wants fewer copies, or other acknowledgements. */
  | 'replicas wanted'
  /** The partition's copies are to be on other nodes. */
  | 'reassignment'
  | 'recovery'
  | 'compaction'
  /** Several small segments in the object store became this one. */
  | 'merge'
  /** Every replica was lost, and an operator gave the records up. */
  | 'given up'
  /** It ends at the longest replica that was left, and may lack acknowledged records. Set when that recovery is ordered. */
  | 'forced recovery'

export interface Segment {
  readonly id: SegmentId
  readonly base: Offset
  /** Null until it is sealed. */
  readonly end: Offset | null
  readonly state: SegmentState
  readonly writer: NodeId
  /** The writer's boot: after a restart the same node is another writer. */
  readonly writerIncarnation: number
  /** Carried by every normal append; higher than every epoch of the partition before it. */
  readonly writeEpoch: number
  /** Of the latest recovery that began; null when none did. */
  readonly recoveryEpoch: number | null
  readonly leaderEpoch: LeaderEpoch
  readonly replicas: readonly Replica[]
  /** Nodes (among `replicas`) known to hold all of [base, end) durably; null until it is sealed. */
  readonly complete: readonly NodeId[] | null
  /** Durable copies that make a record committed. */
  readonly ackQuorum: number
  /** Of a sealed segment; 0, -1 and 0 before. */
  readonly bytes: number
  readonly maxTimestamp: number
  /** 0 of a sealed segment: not known, as release 0.1.0 did not tell it. Then only its complete copies vouch for it. */
  readonly checksum: number
  readonly archive: readonly ArchivedRange[]
  readonly createdAtMs: number
  readonly sealReason: SealReason
  /**
   * Only of a stored segment (`tidelog.flush=store`): the journal in the object store that commits its records. Its one replica is then the
   * writer's cache copy, which counts for nothing but reads.
   */
  readonly journal?: number
  /** Only of a segment that was rewritten in or out of the object store: the id that the newest of its parts had when it was written. */
  readonly originId?: SegmentId
  /** Only of a segment that compaction wrote to the object store: below this offset it has been cleaned. */
  readonly cleanedTo?: Offset
}

/** What the topic wants of each of its partitions. */
export interface ReplicationConfig {
  /** Copies of each segment: Kafka's replication factor. */
  readonly replicas: number
  /** Kafka's min.insync.replicas. */
  readonly minInsync: number
  /** Acknowledged after the sync; or, by an explicit choice, after the write or when the object store has it. */
  readonly flush: 'sync' | 'relaxed' | 'store'
  /** A segment of one copy whose node is gone may be sealed at the end that Raft knows, losing what came after. */
  readonly uncleanSeal: boolean
}

export interface Partition {
  /** Rises with every change; commands are conditional on it. */
  readonly version: number
  /** The newest epoch that was given out, for writing or for recovery. */
  readonly nextEpoch: number
  readonly leaderEpoch: LeaderEpoch
  readonly logStartOffset: Offset
  /** The oldest first; only the last may be open or sealing. */
  readonly chain: readonly Segment[]
  readonly config: ReplicationConfig
  /** The nodes that are to have its copies, the preferred writer first; empty where the cluster chooses. */
  readonly assignment: readonly NodeId[]
  /** While it moves there: the nodes that had it before, to which it goes back when the move is called off. Else empty. */
  readonly movedFrom: readonly NodeId[]
}

export interface PartitionId {
  readonly topicId: TopicId
  readonly index: number
}

/** A partition as the key of a map. */
export type PartitionKey = `${string}-${number}`

/** To make and hash such a text takes longer than to look it up, and a dozen maps then have one between them. At the bound all are forgotten. */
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

/** Where the next segment goes. A writer that is not among the replicas keeps a cache copy. */
export interface Placement {
  readonly writer: NodeId
  /** The writer's boot that was meant: a node that has restarted since must not take over blindly. */
  readonly writerIncarnation: number
  readonly replicas: readonly Replica[]
  readonly ackQuorum: number
}

/** Copies that must have synced before a record counts as committed, for a segment of `replicas` copies. */
export function ackQuorumOf(replicas: number, minInsync: number): number {
  return Math.max(minInsync, Math.floor(replicas / 2) + 1)
}

/**
 * Clean answers to a fence that a recovery needs: one more than the replicas that a committed record may have missed, so that
 * at least one of them holds every committed record.
 */
export function fenceQuorumOf(segment: Pick<Segment, 'replicas' | 'ackQuorum'>): number {
  return segment.replicas.length - segment.ackQuorum + 1
}

/** The last segment while it is open or sealing: the one that appends and recoveries are about. */
export function unsealed(partition: Pick<Partition, 'chain'>): Segment | null {
  const last = partition.chain.at(-1)
  return last !== undefined && last.end === null ? last : null
}

/**
 * The cluster went on from an older state while it was open (`cluster/lives.ts`). Clients tell the records of two lives apart by the leader
 * epoch, and a segment has one: it takes no more, and is recovered.
 */
export const isOfEarlierLife = (partition: Partition, segment: Segment): boolean =>
  segment.leaderEpoch < partition.leaderEpoch

/**
 * The segment ends, or will end, where a cluster went on from backups or from the replicas that were left. A replica that took no part
 * in that may know of more, and is not proof of a bug then.
 */
export function mayLackCommitted(partition: Partition, segment: Segment): boolean {
  if (segment.sealReason === 'forced recovery' || isGivenUp(segment)) return true
  const at = partition.chain.findLastIndex(({ id }) => id === segment.id)
  return (partition.chain[at + 1] ?? partition).leaderEpoch - segment.leaderEpoch >= leaderEpochsOfLife
}

/** The segment before this one; undefined for the first that is left. */
export function predecessor({ chain }: Pick<Partition, 'chain'>, id: SegmentId): Segment | undefined {
  const at = chain.findIndex(segment => segment.id === id)
  return at > 0 ? chain[at - 1] : undefined
}

/** Behind what the archive has: its ranges follow each other from the base on. */
export const archivedEnd = ({ archive, base }: Pick<Segment, 'archive' | 'base'>): Offset => archive.at(-1)?.end ?? base

/** Of batches, as they lie there. */
export const archivedBytes = ({ archive }: Pick<Segment, 'archive'>): number =>
  archive.reduce((sum, { length }) => sum + length, 0)

/** Whether the archive has all of it. */
export const isArchived = (segment: Pick<Segment, 'archive' | 'base' | 'end'>): boolean =>
  segment.end !== null && segment.archive.length > 0 && archivedEnd(segment) >= segment.end

/** The archive has all of it, and no node has to: it was released, or its last copy was lost. */
export const isReleased = (segment: Segment): boolean => segment.replicas.length === 0 && isArchived(segment)

/** A gap in the log: its records from `archivedEnd` on are lost for good, and readers go on behind it. */
export const isGivenUp = ({ sealReason }: Pick<Segment, 'sealReason'>): boolean => sealReason === 'given up'

/** No node has to keep it. */
export const needsNoReplica = (segment: Segment): boolean => isReleased(segment) || isGivenUp(segment)

export const isStored = ({ journal }: Pick<Segment, 'journal'>): boolean => journal !== undefined

/** A stored segment whose records a takeover would have to find in its journal. */
export const isInJournal = (segment: Segment): boolean =>
  isStored(segment) && segment.state !== 'deleting' && !isArchived(segment) && !isGivenUp(segment)

/** Ids rise with the time at which records were written, and this one still does after a rewrite. */
export const writtenAs = ({ id, originId }: Segment): SegmentId => originId ?? id

/** What a new segment is to have. The replication factor of a stored topic still holds for the segments from before it became one. */
export const wantedOfOpen = (config: ReplicationConfig): ReplicationConfig =>
  config.flush === 'store' ? { ...config, replicas: 1, minInsync: 1 } : config

/** Whether copies can be checked against the record. */
export const hasChecksum = ({ checksum }: Pick<Segment, 'checksum'>): boolean => checksum !== 0

export function isReplica(segment: Segment, node: { readonly nodeId: NodeId; readonly diskId: DiskId }): boolean {
  return segment.replicas.some(replica => replica.nodeId === node.nodeId && replica.diskId === node.diskId)
}

/**
 * Of an unsealed segment: its writer is not a replica. The writer's copy is then a cache copy, which serves reads and resends. It counts in
 * no quorum, answers no fence and does not outlive the process.
 */
export const writesToCache = ({ writer, replicas }: Pick<Placement, 'writer' | 'replicas'>): boolean =>
  !replicas.some(({ nodeId }) => nodeId === writer)

/**
 * With flush: relaxed a replica acknowledges before its sync. The only replica of another node's segment does not: its writer could not
 * tell when it may seal the segment.
 */
export const mayAckUnsynced = (segment: Segment): boolean => segment.replicas.length > 1 || !writesToCache(segment)

/** The segment that holds `offset`: the one that ends behind it, or the unsealed one. Null below the chain's first base. */
export function segmentAt(partition: Pick<Partition, 'chain'>, offset: Offset): Segment | null {
  for (let i = partition.chain.length - 1; i >= 0; i--) {
    const segment = partition.chain[i] as Segment
    if (offset >= segment.base) return segment.end !== null && offset >= segment.end ? null : segment
  }
  return null
}
