/**
 * Erases the records of a partition's newest sealed segment on the disks. A cluster keeps that segment below the log
 * start offset for its producer state, so it is replaced by one that has this state, the leader epoch and one empty
 * batch. The compactor swaps it in like a compacted segment. `rewriting/expired.ts` does the same in the object store.
 */
import type { Offset } from '../../base/ids.ts'
import { isDiskless, keptForProducers, needsNoReplica, type Partition, type Segment } from '../../chain/segment.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { type NewSegment, NewSegmentFile } from '../../log/compaction/new-segment.ts'
import { SegmentOutputBuffer } from '../../log/compaction/output-buffer.ts'
import type { CompactedSegment } from '../../log/compaction/round.ts'
import { CompactedSegmentBuilder } from '../../log/compaction/segment-builder.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import type { ProducerState } from '../../log/producers/producers.ts'
import { batchHeaderBytes } from '../../wire/record-batch.ts'

/** The newest sealed segment, if it is kept only for its producer state, and only disks still have its records. */
export function segmentToEmpty({ nodes }: Metadata, record: Partition): Segment | null {
  const kept = keptForProducers(record, nodes.size)
  if (kept?.state !== 'sealed' || (kept.end as Offset) > record.logStartOffset) return null
  const isOnDisks = kept.archive.length === 0 && !isDiskless(kept) && !needsNoReplica(kept)
  return isOnDisks && kept.bytes > batchHeaderBytes ? kept : null
}

/** `producers` is the producer state at the end of the old segment. */
export async function writeEmptied(
  log: PartitionLog,
  old: Segment,
  segment: NewSegment,
  producers: readonly ProducerState[],
): Promise<CompactedSegment> {
  const out = new SegmentOutputBuffer()
  const cleanedTo = segment.end
  // A repair computes the state at the end from the state at the base and the batches, so both states are the same.
  const { seal, ...facts } = new CompactedSegmentBuilder({ ...segment, indexIntervalBytes: 0 }, out).finish({
    producers,
    producersAtBase: producers,
    knowsProducers: true,
    timesSettled: true,
    cleanedTo,
  })
  const file = new NewSegmentFile(log.logManager, log.folder, segment)
  await file.add(out.bytes.subarray(0, out.untakenBytes))
  await file.finish(seal)
  return { ...segment, ...facts, old: [old.id], cleanedTo, gone: { records: 0, bytes: old.bytes - facts.bytes } }
}
