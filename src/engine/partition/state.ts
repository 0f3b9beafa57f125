/**
 * A partition's leader and offsets, as appends, rolls, reads and retention see them. Everything is derived from the
 * metadata and the replication core (`chain/`) on each access, so it is never stale.
 */

import type { LeaderEpoch, NodeId, Offset } from '../../base/ids.ts'
import { isIrreplaceable } from '../../chain/queries.ts'
import type { PartitionId, Partition as PartitionRecord, Segment as SegmentRecord } from '../../chain/segment.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Clock } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import type { RemoteReplicas } from '../api/storage.ts'
import type { DisklessService } from '../diskless/diskless.ts'
import type { TieredReads } from '../tiering/tiered-reads.ts'
import type { Tiering } from '../tiering/tiering.ts'
import type { DecompressionLimit } from './decompression-limit.ts'
import type { ReplicationStatusCache } from './redundancy-cache.ts'

export interface PartitionDeps {
  readonly clock: Clock
  readonly compute: Compute
  /** The decompression limit, shared by all partitions of the node. */
  readonly gate: DecompressionLimit
  readonly node: Node
  readonly replicas: LocalReplicas
  readonly census: ReplicationStatusCache
  /** Returns null if there are no other nodes. */
  readonly others: () => RemoteReplicas | null
  readonly settings: () => TopicSettings
  readonly isRetentionPaused: () => boolean
  /** Null without an object store. */
  readonly tiering: Tiering | null
  readonly diskless: DisklessService | null
  /** Called on a disk failure or a broken invariant. The process must stop. */
  readonly fail: (error: unknown) => void
}

const none = -1 as NodeId

export class PartitionState {
  readonly id: PartitionId
  readonly deps: PartitionDeps
  readonly node: Node
  readonly others: PartitionDeps['others']
  readonly log: PartitionLog
  /** Null without an object store. */
  readonly tieredReads: TieredReads | null
  readonly traffic = { recordsIn: 0, bytesIn: 0, bytesOut: 0, fromZones: null as Map<string, number> | null }
  readonly #listeners = new Set<() => void>()
  #isClosed = false
  #copied: { readonly leaderEpoch: LeaderEpoch; readonly end: Offset } | null = null

  constructor(id: PartitionId, deps: PartitionDeps) {
    this.id = id
    this.deps = deps
    this.node = deps.node
    this.others = deps.others
    this.log = deps.replicas.logOf(id)
    this.tieredReads = deps.tiering?.readsOf(id) ?? null
  }

  get record(): PartitionRecord | null {
    return this.node.metadata.partition(this.id)
  }

  /** The partition's newest segment, as listed in the metadata. */
  get last(): SegmentRecord | null {
    return this.record?.chain.at(-1) ?? null
  }

  /** This node's replica of the unsealed segment. */
  get open(): SegmentReplica | null {
    const id = this.last?.id
    return this.log.replicas.findLast(segment => segment.id === id) ?? null
  }

  /** The leader is the writer of the open segment, as long as that incarnation of the node is up. */
  get leadership(): Leadership | null {
    const open = this.last
    if (open === null || open.state !== 'open') return null
    const writer = this.node.metadata.nodes.get(open.writer)
    const isThere = writer?.isUp === true && writer.incarnation === open.writerIncarnation
    return isThere ? { leader: open.writer, epoch: open.leaderEpoch } : null
  }

  get leader(): NodeId {
    return this.leadership?.leader ?? none
  }

  get leaderEpoch(): LeaderEpoch {
    return this.record?.leaderEpoch ?? (0 as LeaderEpoch)
  }

  get isReady(): boolean {
    return this.node.partitions.roleOf(this.id) === 'writer'
  }

  get isIrreplaceable(): boolean {
    const { isAlone, chain } = this.node
    return isAlone || (chain !== null && isIrreplaceable(chain, this.id))
  }

  get logStartOffset(): Offset {
    return this.record?.logStartOffset ?? this.log.logStartOffset
  }

  get highWatermark(): Offset {
    if (this.#isClosed) return this.log.highWatermark
    return Math.max(this.node.partitions.highWatermark(this.id), this.logStartOffset) as Offset
  }

  get logEndOffset(): Offset {
    return this.node.partitions.logEnd(this.id)
  }

  /** The batches below this offset were copied from another cluster before the topic's promotion. 0 for other topics. */
  get copiedEnd(): Offset {
    const promoted = this.deps.settings().link?.ends.get(this.id.index)
    if (promoted === undefined) return 0 as Offset
    const { leaderEpoch } = this
    if (this.#copied?.leaderEpoch === leaderEpoch) return this.#copied.end
    // After a data loss, a later leader may have continued below the offset of the promotion.
    const later = this.record?.chain.find(segment => segment.leaderEpoch > promoted.leaderEpoch)
    const end = Math.min(promoted.offset, later?.base ?? promoted.offset) as Offset
    if (this.isReady) this.#copied = { leaderEpoch, end }
    return end
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  close(): void {
    this.#isClosed = true
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  notify(): void {
    for (const listener of this.#listeners) listener()
  }
}

export interface Leadership {
  readonly leader: NodeId
  readonly epoch: number
}
