/**
 * Queries of the segment replication state for the rest of the node: which node serves an offset and how far consumers
 * may read (R5), the log end offset, this node's role in a partition, and the producer state. All are read-only except
 * `forgetProducers`.
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import { expireProducers, type ProducerState, type ProducerStates, unexpired } from '../log/producers/producers.ts'
import { readableEnd } from './replica.ts'
import { isReplica, type PartitionId, partitionKey, segmentAt, unsealed, uploadedEnd } from './segment.ts'
import { type Chain, hasNoRemoteReplicas, type LocalSegment, type PartitionState } from './state.ts'
import { highWatermarkOf } from './watermark.ts'

export type ReadLimit =
  /** This node serves the offset from `segment`, and may return everything below `end`. */
  | { readonly kind: 'here'; readonly segment: SegmentId; readonly end: Offset }
  /** As far as this node knows, the offset is not committed yet. The consumer should wait or try another node. */
  | { readonly kind: 'wait'; readonly end: Offset }
  /** This node has no replica of the segment, or only part of a sealed one. The nodes in `holders` have it. */
  | { readonly kind: 'elsewhere'; readonly segment: SegmentId; readonly holders: readonly NodeId[] }
  /** Like `elsewhere`, but tiered storage has the segment up to `end`. `holders` may be empty. */
  | {
      readonly kind: 'archived'
      readonly segment: SegmentId
      readonly end: Offset
      readonly holders: readonly NodeId[]
    }
  /** The offset is below the log start offset. */
  | { readonly kind: 'gone'; readonly start: Offset }
  | { readonly kind: 'unknown' }

const recordOf = (chain: Chain, partition: PartitionId): PartitionState['record'] =>
  chain.partitions.get(partitionKey(partition))?.record ?? null

/**
 * Returns where and how far `offset` can be read (R5). An unsealed segment is readable up to the lower of the replica's
 * end and the known commit offset. A sealed, complete one is readable to its end.
 */
export function readLimit(chain: Chain, partition: PartitionId, offset: Offset): ReadLimit {
  const record = recordOf(chain, partition)
  if (record === null) return { kind: 'unknown' }
  if (offset < record.logStartOffset) return { kind: 'gone', start: record.logStartOffset }
  const segment = segmentAt(record, offset)
  if (segment === null) return { kind: 'wait', end: highWatermark(chain, partition) }
  const local = chain.segments.get(segment.id)
  const end = local === undefined ? segment.base : readableEnd(local)
  if (offset < end) return { kind: 'here', segment: segment.id, end }
  const uploaded = uploadedEnd(segment)
  const isOpenHere = segment.end === null && (isReplica(segment, chain.self) || local?.isCache === true)
  if (isOpenHere && offset >= uploaded) return { kind: 'wait', end: highWatermark(chain, partition) }
  const others = segment.complete ?? segment.replicas.map(({ nodeId }) => nodeId)
  const holders = others.filter(nodeId => nodeId !== chain.self.nodeId)
  return offset < uploaded
    ? { kind: 'archived', segment: segment.id, end: uploaded, holders }
    : { kind: 'elsewhere', segment: segment.id, holders }
}

/** Returns the partition's high watermark: the commit offset as far as this node knows. */
export function highWatermark(chain: Chain, partition: PartitionId): Offset {
  const state = chain.partitions.get(partitionKey(partition))
  return state === undefined ? (0 as Offset) : highWatermarkOf(chain, state)
}

export type Role = 'writer' | 'replica' | 'none'

export function roleOf(chain: Chain, partition: PartitionId): Role {
  const state = chain.partitions.get(partitionKey(partition))
  const open = state?.record == null ? null : unsealed(state.record)
  if (state === undefined || open === null) return 'none'
  const writer = chain.writers.get(open.id)
  if (writer !== undefined && writer.phase !== 'stopped') return 'writer'
  return open.replicas.some(({ nodeId }) => nodeId === chain.self.nodeId) ? 'replica' : 'none'
}

/**
 * Whether no other node can have taken over the partition, even if this node's metadata is stale. That holds if this
 * node writes the only replica, which any recovery would have to fence, and has not proposed a next segment on another
 * node.
 */
export function isIrreplaceable(chain: Chain, partition: PartitionId): boolean {
  const writing = chain.partitions.get(partitionKey(partition))?.writing ?? null
  const writer = writing === null ? undefined : chain.writers.get(writing)
  if (writer === undefined || !hasNoRemoteReplicas(writer) || writer.isLeaseBound || writer.isCache) return false
  if (chain.segments.get(writer.segment)?.fenceEpoch !== writer.epoch) return false
  if (writer.phase !== 'frozen') return writer.phase !== 'placing' && writer.phase !== 'stopped'
  const next = writer.roll?.next
  return next?.writer === chain.self.nodeId && next.replicas.every(({ nodeId }) => nodeId === chain.self.nodeId)
}

/**
 * Whether any work is waiting for a timeout, and so needs clock ticks. An idle standalone broker needs none. A node of
 * a cluster is always sent ticks, because they tell it when its lease expires.
 */
export function needsTicks(chain: Chain): boolean {
  return chain.watched.size + chain.unpublished.size + chain.behind.size > 0 || advancesByTicks(chain)
}

/** Whether any work advances with ticks. Ordinary replication does not: it has only long timeouts. */
export function advancesByTicks({ recoveries, unresumed, repairs, removals, waitingRolls, heldBytes }: Chain): boolean {
  return recoveries.size + unresumed.size + repairs.size + removals.size + waitingRolls.size + heldBytes > 0
}

/**
 * Returns the local replicas that the metadata does not list. They are kept because nothing proves that they may be
 * deleted.
 */
export function strays(chain: Chain): readonly SegmentId[] {
  const isStray = ({ partition, id }: LocalSegment) =>
    !recordOf(chain, partition)?.chain.some(segment => segment.id === id)
  return [...chain.segments.values()].filter(isStray).map(({ id }) => id)
}

/** Returns the partitions that were found on disk at startup but are not in the metadata. */
export function partitionsWithoutMetadata({ partitions, segments }: Chain): readonly PartitionId[] {
  const wasFound = (id: SegmentId) => segments.get(id)?.openedBy === 0
  return [...partitions.values()].flatMap(({ id, record, copies }) =>
    record === null && [...copies].some(wasFound) ? [id] : [],
  )
}

/** Returns the log end offset: the offset after this node's last record of the partition, committed or not. */
export function logEnd(chain: Chain, partition: PartitionId): Offset {
  const last = recordOf(chain, partition)?.chain.at(-1)
  if (last === undefined) return 0 as Offset
  return endOf(chain, last.id) ?? last.end ?? last.base
}

/**
 * Returns the commit offset of a segment that this node writes, or null for any other. The storage must keep everything
 * after that offset in memory.
 */
export function commitAsWriter(chain: Chain, segment: SegmentId): Offset | null {
  return chain.writers.get(segment)?.commit ?? null
}

/** Returns the end offset of this node's replica of a segment, or null if it has none. */
export function endOf(chain: Chain, segment: SegmentId): Offset | null {
  return chain.segments.get(segment)?.end ?? null
}

// ── producer state, from this node's newest replica

/** Whether this node writes the partition but is still fetching the producer state from other nodes. */
export function asksForProducers(chain: Chain, partition: PartitionId): boolean {
  const writing = chain.partitions.get(partitionKey(partition))?.writing ?? null
  return writing !== null && chain.writers.get(writing)?.phase === 'starting'
}

/** Returns null if this node has no replica of the newest segment, or does not know its producer state. */
function newestProducers(chain: Chain, partition: PartitionId): ProducerStates | null {
  const state = chain.partitions.get(partitionKey(partition))
  const newest = state?.writing ?? state?.record?.chain.at(-1)?.id
  return newest === undefined ? null : (chain.segments.get(newest)?.producers ?? null)
}

export function producerOf(chain: Chain, partition: PartitionId, producerId: number): ProducerState | undefined {
  return newestProducers(chain, partition)?.get(producerId)
}

export function producersOf(chain: Chain, partition: PartitionId): Iterable<ProducerState> {
  return newestProducers(chain, partition)?.values() ?? []
}

/**
 * Expires the producers whose latest batch arrived before the wall-clock time `seenBeforeMs`, in one partition or, with
 * null, in all. Returns how many were removed.
 */
export function forgetProducers(chain: Chain, partition: PartitionId | null, seenBeforeMs: number): number {
  const states = partition === null ? chain.partitions.values() : [chain.partitions.get(partitionKey(partition))]
  let count = 0
  for (const state of states) {
    if (state === undefined) continue
    const newest = newestProducers(chain, state.id)
    const before = newest?.size ?? 0
    for (const id of state.copies) {
      const local = chain.segments.get(id)
      if (local === undefined) continue
      if (local.producers !== null) expireProducers(local.producers, seenBeforeMs)
      local.producersAtBase = unexpired(local.producersAtBase, seenBeforeMs)
      local.atStart &&= { ...local.atStart, producers: unexpired(local.atStart.producers, seenBeforeMs) }
    }
    count += before - (newest?.size ?? 0)
  }
  return count
}

/** Whether a replica may lack records that it acknowledged, and its segment is not sealed yet. */
export function hasDirtyReplica({ segments }: Chain): boolean {
  return segments.values().some(({ standing, isClosed }) => standing === 'dirty' && !isClosed)
}
