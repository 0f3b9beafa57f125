/**
 * The engine's interface to the partitions of one node. Appends and rolls go to the replication state machine (the core
 * in `chain/`), which also knows how far each partition may be read.
 */
import type { Offset, SegmentId } from '../base/ids.ts'
import type { BatchSize } from '../chain/backpressure.ts'
import { highWatermark, logEnd, mustWait, type ReadLimit, readLimit, roleOf } from '../chain/core.ts'
import type { Acks, NewBatch } from '../chain/events.ts'
import type { Role } from '../chain/queries.ts'
import type { PartitionId, SealReason, Segment } from '../chain/segment.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { type ChainDriver, localCommitOffset, type OnResult } from './chain-driver.ts'
import { type PlacementContext, placeNextSegment } from './next-segment.ts'
import type { NodeView } from './view.ts'

/** Stops the node if the replication state machine throws. */
interface Guard {
  enter(task: () => void): void
  fail(error: unknown): void
}

type OwningNode = PlacementContext & Pick<NodeView, 'ports'> & { readonly isOver: boolean }

export class NodePartitions {
  readonly #node: OwningNode
  readonly #driver: ChainDriver
  readonly #guard: Guard

  constructor(node: OwningNode, driver: ChainDriver, guard: Guard) {
    this.#node = node
    this.#driver = driver
    this.#guard = guard
  }

  /**
   * Appends a batch. `onResult` is called once, perhaps before this returns. With acks=0 it is called only if
   * replication is not running.
   */
  produce(partition: PartitionId, batch: NewBatch, acks: Acks, onResult: OnResult): void {
    if (this.#node.isOver) {
      onResult({ ok: false, error: 'NOT_LEADER_OR_FOLLOWER', isDefinite: true })
      return
    }
    try {
      this.#driver.produce(partition, batch, acks, onResult)
    } catch (error) {
      this.#guard.fail(error)
    }
  }

  /** Whether the writer applies backpressure to this batch. The caller should then offer it again later. */
  mustWait(partition: PartitionId, batch: BatchSize): boolean {
    const { chain } = this.#driver
    return (
      chain !== null && !this.#node.isOver && mustWait({ chain, storage: this.#node.ports.storage }, partition, batch)
    )
  }

  /**
   * Makes this node seal the segment that it writes and open the next one. Returns false if it is not the partition's
   * writer, or if too few nodes are live for the next segment.
   */
  roll(partition: PartitionId, reason: SealReason): boolean {
    if (this.#driver.chain === null || this.roleOf(partition) !== 'writer') return false
    const next = placeNextSegment(this.#node, partition, reason)
    if (next !== null) this.order({ type: 'placement', partition, reason, next })
    return next !== null
  }

  /**
   * Reports that the journal in the object store has this diskless segment's records up to `end`, so that every restore
   * would find them.
   */
  journaled(segment: SegmentId, end: Offset): void {
    this.#guard.enter(() => this.#driver.feed({ type: 'journaled', segment, end }))
  }

  /**
   * Passes an order, such as a segment roll, to the replication state machine. It comes from the controller, or from
   * local code that acts in its place.
   */
  order(order: ChainOrder): void {
    this.#guard.enter(() => this.#driver.feed(order))
  }

  readLimit(partition: PartitionId, offset: Offset): ReadLimit {
    const { chain } = this.#driver
    return chain === null ? { kind: 'unknown' } : readLimit(chain, partition, offset)
  }

  highWatermark(partition: PartitionId): Offset {
    const { chain } = this.#driver
    return chain === null ? (0 as Offset) : highWatermark(chain, partition)
  }

  /** The log end offset: the offset after the last record that this node has, committed or not. */
  logEnd(partition: PartitionId): Offset {
    const { chain } = this.#driver
    return chain === null ? (0 as Offset) : logEnd(chain, partition)
  }

  roleOf(partition: PartitionId): Role {
    const { chain } = this.#driver
    return chain === null ? 'none' : roleOf(chain, partition)
  }

  /** The segment's entry in this node's metadata. Null if the metadata does not have it yet, or no longer has it. */
  segmentRecord(partition: PartitionId, id: SegmentId): Segment | null {
    return this.#node.metadata.partition(partition)?.chain.findLast(segment => segment.id === id) ?? null
  }

  /**
   * The offset up to which this node's replica of a segment is known to be committed, and may be flushed from the
   * journal to its file.
   */
  committedEnd(partition: PartitionId, id: SegmentId): Offset | null {
    const record = this.segmentRecord(partition, id)
    if (record !== null && record.end !== null) return record.end
    const { chain } = this.#driver
    return chain === null ? null : localCommitOffset(chain, id, record !== null)
  }

  /** Hands partitions back to replication once a restore has settled them, and drops their `unused` replicas. */
  release(partitions: readonly PartitionId[], unused: readonly SegmentId[]): void {
    this.#guard.enter(() => {
      for (const segment of unused) this.#driver.feed({ type: 'unused', segment })
      this.follow(partitions)
    })
  }

  /** Passes the current metadata of these partitions to the replication state machine. */
  follow(partitions: readonly PartitionId[]): void {
    if (this.#driver.chain === null) return
    for (const partition of partitions) {
      const record = this.#node.metadata.partition(partition)
      if (record !== null && this.#node.ports.hooks.isUnsettled?.(partition) === true) continue
      for (const copy of this.#node.ports.storage.adopt?.(partition, record) ?? [])
        this.#driver.feed({ type: 'adopted', copy })
      this.#driver.feed({ type: 'metadata', partition, record })
    }
    this.#driver.feed({ type: 'segments', newest: (this.#node.metadata.nextSegmentId - 1) as SegmentId })
  }
}
