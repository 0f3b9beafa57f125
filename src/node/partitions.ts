/** The partitions of one node, as its engine uses them: appends and rolls go to the chain core, which also knows how far each may be read. */
import type { Offset, SegmentId } from '../base/ids.ts'
import type { Sized } from '../chain/backpressure.ts'
import { highWatermark, logEnd, mustWait, type ReadLimit, readLimit, roleOf } from '../chain/core.ts'
import type { Acks, NewBatch } from '../chain/events.ts'
import type { Role } from '../chain/queries.ts'
import type { PartitionId, SealReason, Segment } from '../chain/segment.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { type ChainDriver, committedHere, type OnResult } from './chain-driver.ts'
import { type Placing, placeNextSegment } from './next-segment.ts'
import type { NodeView } from './view.ts'

/** An error inside the chain core stops the node. */
interface Guard {
  enter(task: () => void): void
  fail(error: unknown): void
}

type Owner = Placing & Pick<NodeView, 'ports'> & { readonly isOver: boolean }

export class NodePartitions {
  readonly #node: Owner
  readonly #driver: ChainDriver
  readonly #guard: Guard

  constructor(node: Owner, driver: ChainDriver, guard: Guard) {
    this.#node = node
    this.#driver = driver
    this.#guard = guard
  }

  /** `onResult` is called once, perhaps before this returns; never with acks=0. */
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

  /** Whether the writer is too busy for a batch, which should be offered again later. */
  mustWait(partition: PartitionId, batch: Sized): boolean {
    const { chain } = this.#driver
    return chain !== null && !this.#node.isOver && mustWait({ chain, store: this.#node.ports.store }, partition, batch)
  }

  /**
   * Has this node end the segment that it writes, and open the next one. False when it does not write the partition, or when there
   * are too few live nodes for the next.
   */
  roll(partition: PartitionId, reason: SealReason): boolean {
    if (this.#driver.chain === null || this.roleOf(partition) !== 'writer') return false
    const next = placeNextSegment(this.#node, partition, reason)
    if (next !== null) this.order({ type: 'placement', partition, reason, next })
    return next !== null
  }

  /** The journal in the object store has a stored segment up to `end`, and every restore would find it there. */
  journaled(segment: SegmentId, end: Offset): void {
    this.#guard.enter(() => this.#driver.feed({ type: 'journaled', segment, end }))
  }

  /** What the leader's controller says, or somebody in its place. */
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

  /** Behind the last record that this node has, committed or not. */
  logEnd(partition: PartitionId): Offset {
    const { chain } = this.#driver
    return chain === null ? (0 as Offset) : logEnd(chain, partition)
  }

  roleOf(partition: PartitionId): Role {
    const { chain } = this.#driver
    return chain === null ? 'none' : roleOf(chain, partition)
  }

  /** A segment as the metadata has it here; null when it does not (yet, or any more). */
  segmentRecord(partition: PartitionId, id: SegmentId): Segment | null {
    return this.#node.metadata.partition(partition)?.chain.findLast(segment => segment.id === id) ?? null
  }

  /** How far this node's copy of a segment is known to be committed: what may go from the journal into its file. */
  committedEnd(partition: PartitionId, id: SegmentId): Offset | null {
    const record = this.segmentRecord(partition, id)
    if (record !== null && record.end !== null) return record.end
    const { chain } = this.#driver
    return chain === null ? null : committedHere(chain, id, record !== null)
  }

  /** Gives the chain core the current records of these partitions. */
  follow(partitions: readonly PartitionId[]): void {
    if (this.#driver.chain === null) return
    for (const partition of partitions) {
      const record = this.#node.metadata.partition(partition)
      for (const copy of this.#node.ports.store.adopt?.(partition, record) ?? [])
        this.#driver.feed({ type: 'adopted', copy })
      this.#driver.feed({ type: 'metadata', partition, record })
    }
    this.#driver.feed({ type: 'segments', newest: (this.#node.metadata.nextSegmentId - 1) as SegmentId })
  }
}
