/**
 * What the rest of the node asks the chain's core: who serves an offset and how far readers may see (R5), where the log ends,
 * what this node is in a partition, and whom it knows as producers. Nothing here changes anything, but for `forgetProducers`.
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import { expireProducers, type ProducerState, type ProducerTable } from '../log/producers.ts'
import { readableEnd } from './replica.ts'
import { archivedEnd, isReplica, type PartitionId, partitionKey, segmentAt, unsealed } from './segment.ts'
import { type Chain, isAlone, type LocalSegment, type PartitionState } from './state.ts'
import { highWatermarkOf } from './watermark.ts'

export type ReadLimit =
  /** This node serves the offset from `segment`, and may show everything below `end`. */
  | { readonly kind: 'here'; readonly segment: SegmentId; readonly end: Offset }
  /** Nothing is there yet, as far as this node knows: wait, or ask another one. */
  | { readonly kind: 'wait'; readonly end: Offset }
  /** This node has no copy of the segment, or not all of a sealed one; these nodes have. */
  | { readonly kind: 'elsewhere'; readonly segment: SegmentId; readonly holders: readonly NodeId[] }
  /** The same, and the archive has it up to `end`; perhaps no node does. */
  | {
      readonly kind: 'archived'
      readonly segment: SegmentId
      readonly end: Offset
      readonly holders: readonly NodeId[]
    }
  /** Below the log start. */
  | { readonly kind: 'gone'; readonly start: Offset }
  | { readonly kind: 'unknown' }

const recordOf = (chain: Chain, partition: PartitionId): PartitionState['record'] =>
  chain.partitions.get(partitionKey(partition))?.record ?? null

/** R5: up to min(end of the copy, known commit) of the unsealed segment, up to the end of a sealed and complete one. */
export function readLimit(chain: Chain, partition: PartitionId, offset: Offset): ReadLimit {
  const record = recordOf(chain, partition)
  if (record === null) return { kind: 'unknown' }
  if (offset < record.logStartOffset) return { kind: 'gone', start: record.logStartOffset }
  const segment = segmentAt(record, offset)
  if (segment === null) return { kind: 'wait', end: highWatermark(chain, partition) }
  const local = chain.segments.get(segment.id)
  const end = local === undefined ? segment.base : readableEnd(local)
  if (offset < end) return { kind: 'here', segment: segment.id, end }
  const archived = archivedEnd(segment)
  const isOpenHere = segment.end === null && (isReplica(segment, chain.self) || local?.isCache === true)
  if (isOpenHere && offset >= archived) return { kind: 'wait', end: highWatermark(chain, partition) }
  const others = segment.complete ?? segment.replicas.map(({ nodeId }) => nodeId)
  const holders = others.filter(nodeId => nodeId !== chain.self.nodeId)
  return offset < archived
    ? { kind: 'archived', segment: segment.id, end: archived, holders }
    : { kind: 'elsewhere', segment: segment.id, holders }
}

/** Kafka's: what is committed as far as this node knows. */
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
 * Whether no other node can have taken over the partition, whatever this node has not heard: it writes the only replica, which every
 * recovery has to fence, and has not proposed a next segment on another node.
 */
export function isIrreplaceable(chain: Chain, partition: PartitionId): boolean {
  const writing = chain.partitions.get(partitionKey(partition))?.writing ?? null
  const writer = writing === null ? undefined : chain.writers.get(writing)
  if (writer === undefined || !isAlone(writer) || writer.isLeaseBound || writer.isCache) return false
  if (chain.segments.get(writer.segment)?.fenceEpoch !== writer.epoch) return false
  if (writer.phase !== 'frozen') return writer.phase !== 'placing' && writer.phase !== 'stopped'
  const next = writer.roll?.next
  return next?.writer === chain.self.nodeId && next.replicas.every(({ nodeId }) => nodeId === chain.self.nodeId)
}

/**
 * Whether anything waits for time to pass. A node by itself that has nothing under way needs no ticks; one with others around it
 * always does, as it measures its lease by them.
 */
export function needsTicks(chain: Chain): boolean {
  const { watched, recoveries, unresumed, repairs, removals, unpublished, behind } = chain
  const counts = watched.size + recoveries.size + unresumed.size + repairs.size + removals.size
  return counts + unpublished.size + behind.size > 0
}

/** Copies that the record does not name, and that are kept because nothing proves that they may go. */
export function strays(chain: Chain): readonly SegmentId[] {
  const isStray = ({ partition, id }: LocalSegment) =>
    !recordOf(chain, partition)?.chain.some(segment => segment.id === id)
  return [...chain.segments.values()].filter(isStray).map(({ id }) => id)
}

/** Partitions without a record of which the start found something. */
export function foundAlone({ partitions, segments }: Chain): readonly PartitionId[] {
  const wasFound = (id: SegmentId) => segments.get(id)?.openedBy === 0
  return [...partitions.values()].flatMap(({ id, record, copies }) =>
    record === null && [...copies].some(wasFound) ? [id] : [],
  )
}

/** LEO: behind the last record that this node has of the partition, committed or not. */
export function logEnd(chain: Chain, partition: PartitionId): Offset {
  const last = recordOf(chain, partition)?.chain.at(-1)
  if (last === undefined) return 0 as Offset
  return endOf(chain, last.id) ?? last.end ?? last.base
}

/** How far a segment is committed that this node writes; null for any other. Behind it the store must have everything at hand. */
export function commitAsWriter(chain: Chain, segment: SegmentId): Offset | null {
  return chain.writers.get(segment)?.commit ?? null
}

/** Of this node's copy of a segment; null when it has none. */
export function endOf(chain: Chain, segment: SegmentId): Offset | null {
  return chain.segments.get(segment)?.end ?? null
}

// ── idempotent producers, as the newest copy here knows them

/** Whether this node writes the partition and is yet to hear what its producers did before: others are asked. */
export function asksForProducers(chain: Chain, partition: PartitionId): boolean {
  const writing = chain.partitions.get(partitionKey(partition))?.writing ?? null
  return writing !== null && chain.writers.get(writing)?.phase === 'starting'
}

/** Null: this node has no copy of the newest segment, or does not know them. */
function newestProducers(chain: Chain, partition: PartitionId): ProducerTable | null {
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
 * Forgets producers whose latest batch came before `seenBeforeMs`, by the time of day: of one partition, or of all (null). How many
 * went.
 */
export function forgetProducers(chain: Chain, partition: PartitionId | null, seenBeforeMs: number): number {
  const states = partition === null ? chain.partitions.values() : [chain.partitions.get(partitionKey(partition))]
  let count = 0
  for (const state of states) {
    if (state === undefined) continue
    const newest = newestProducers(chain, state.id)
    const before = newest?.size ?? 0
    for (const id of state.copies) {
      const table = chain.segments.get(id)?.producers
      if (table != null) expireProducers(table, seenBeforeMs)
    }
    count += before - (newest?.size ?? 0)
  }
  return count
}
