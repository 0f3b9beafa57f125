/** Describes a partition for admin requests, metrics and the HTTP API, without reading from disk. */
import type { NodeId, Offset } from '../../base/ids.ts'
import { producersOf } from '../../chain/queries.ts'
import { uploadedEnd } from '../../chain/segment.ts'
import { localState, newestBatch } from '../../log/producers/producers.ts'
import { placeOf } from '../api/segment-place.ts'
import type { ActiveProducer, SegmentFacts, Tiers } from '../api/storage.ts'
import type { LegacySegmentTimestamps } from './legacy-timestamps.ts'
import type { PartitionState } from './state.ts'

/**
 * The size of the partition on this node's disk. Like Kafka, excludes segments below the log start offset, which are
 * about to be deleted.
 */
export function storedBytesOf(state: PartitionState): number {
  let bytes = 0
  for (const segment of state.log.replicas) {
    if (segment.end === null || segment.end > state.logStartOffset) bytes += segment.bytes
  }
  return bytes
}

export function sealedBytesOf({ record, logStartOffset }: PartitionState): number {
  let total = 0
  for (const { end, bytes } of record?.chain ?? []) if (end !== null && end > logStartOffset) total += bytes
  return total
}

export function tiersOf(state: PartitionState): Tiers | null {
  const chain = state.record?.chain ?? []
  const storedEnd = chain.findLast(({ archive }) => archive.length > 0)
  if (storedEnd === undefined && !state.deps.settings().isTiered) return null
  const here = new Set(state.log.replicas.map(({ id }) => id))
  const away = chain.findLast(({ id, end }) => end !== null && !here.has(id))
  return {
    localStart: Math.max(away?.end ?? 0, state.logStartOffset) as Offset,
    storedEnd: storedEnd === undefined ? null : uploadedEnd(storedEnd),
  }
}

export function activeProducersOf(state: PartitionState): readonly ActiveProducer[] {
  const { chain } = state.node
  const known = chain === null ? [] : producersOf(chain, state.id)
  const { copiedEnd } = state
  const local = copiedEnd === 0 ? known : [...known].flatMap(producer => localState(producer, copiedEnd) ?? [])
  return Array.from(local, producer => ({
    producerId: producer.producerId,
    producerEpoch: producer.epoch,
    lastSequence: newestBatch(producer)?.lastSequence ?? -1,
    end: newestBatch(producer)?.end ?? null,
    lastTimestampMs: producer.seenAtMs,
    coordinatorEpoch: producer.coordinatorEpoch,
    transactionStart: producer.transactionStart,
  }))
}

export function segmentsOf(
  partition: PartitionState,
  times: LegacySegmentTimestamps,
  countMax: number,
  before: number,
): readonly SegmentFacts[] {
  const { nodes } = partition.node.metadata
  const chain = partition.record?.chain ?? []
  const count = chain.findLastIndex(({ base }) => base < before) + 1
  return chain.slice(Math.max(count - countMax, 0), count).map(segment => {
    const { id, base, end, state, writer, writeEpoch, createdAtMs, sealReason } = segment
    const stored = end === null ? (partition.log.replicas.findLast(replica => replica.id === id) ?? segment) : segment
    const { bytes } = stored
    const maxTimestamp = times.maxTimestampOf(stored)
    const place = placeOf(segment)
    const exists = (nodeId: NodeId) =>
      segment.replicas.some(one => one.nodeId === nodeId && one.diskId === nodes.get(nodeId)?.diskId)
    const replicas = (segment.complete ?? segment.replicas.map(({ nodeId }) => nodeId)).filter(exists)
    return {
      id,
      base,
      end,
      state,
      writer,
      writeEpoch,
      bytes,
      maxTimestamp,
      createdAtMs,
      sealReason,
      place,
      copies: replicas,
    }
  })
}
