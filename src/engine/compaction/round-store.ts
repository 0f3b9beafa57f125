/**
 * Gives a round of compaction access to the object store. Segments are read from the store and written to it without
 * touching a disk.
 */
import { TidelogError } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import type { Partition, PartitionId } from '../../chain/segment.ts'
import type { Plan } from '../../log/compaction/plan.ts'
import type { RoundStore } from '../../log/compaction/round.ts'
import { SegmentRewrite, type SegmentRewriteDeps } from '../rewriting/rewrite.ts'
import { UploadedSegmentReader } from '../rewriting/store-reads.ts'
import { rewriteStore } from '../tiering/rewrite-store.ts'

const storedMsMax = 10_000

/**
 * Returns null if the round has no segments in the object store. `isWanted` says whether the old segments may still be
 * replaced.
 */
export async function roundStoreOf(
  deps: SegmentRewriteDeps | null,
  partition: PartitionId,
  { segments }: Plan,
  isWanted: (record: Partition, old: readonly SegmentId[]) => boolean,
): Promise<RoundStore | null> {
  if (segments.every(({ place }) => place === 'disk')) return null
  if (deps === null) throw new TidelogError('REFUSED', 'it has segments in an object store, and this node has none')
  const { node, lifetime, settings } = deps
  // As with local retention, replicas are deleted only when the store has the metadata that a restore needs to find the
  // uploaded records.
  if (segments.some(({ place }) => place === 'tiered'))
    await lifetime.within(() => node().stored.wait(node().metadata.applied, storedMsMax))
  const reads = new UploadedSegmentReader(deps, rewriteStore(deps), partition)
  return {
    batchesOf: ({ id }) => reads.batchesOf(id),
    async inheritedBy(group) {
      const producers = await reads.producersAtEnd(group.at(-1)!.id)
      const timesSettled = reads.areTimesSettled(group.map(({ id }) => id))
      return { producers, producersAtBase: null, knowsProducers: true, timesSettled }
    },
    begin(group) {
      const rewrite = new SegmentRewrite(deps, {
        partition,
        segments: group,
        objectBytes: settings.objectBytes,
        reads,
      })
      const old = group.map(({ id }) => id)
      return {
        // Copy the batches, because the round reuses their memory.
        add: batches => rewrite.add(Buffer.from(batches)),
        replace: cleanedTo => rewrite.replace(cleanedTo, record => isWanted(record, old)),
        end: () => rewrite.end(),
      }
    },
  }
}
