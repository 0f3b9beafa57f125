/** Records uploaded objects in a segment's metadata. From then on, reads may be served from them. */

import { TidelogError } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import type { PartitionId, Segment, UploadedRange } from '../../chain/segment.ts'
import { proposeOrNull, type TieringDeps } from './deps.ts'

/** Pause before a retry, after another command has changed the partition's metadata or a proposal had no outcome. */
const staleMs = 50

/**
 * Proposes `objectsOf(segment)` as the segment's objects until the metadata has `added`, which is one of them.
 * `objectsOf` returns null if the new objects no longer fit the segment. Resolves to whether they were recorded.
 */
export async function recordObjects(
  deps: TieringDeps,
  { partition, segment: id }: { readonly partition: PartitionId; readonly segment: SegmentId },
  added: UploadedRange,
  objectsOf: (segment: Segment) => UploadedRange[] | null,
): Promise<boolean> {
  for (;;) {
    const record = deps.node().metadata.partition(partition)
    const segment = record?.chain.find(one => one.id === id)
    if (record === null || segment === undefined) return false
    if (segment.archive.some(({ object }) => object === added.object)) return true
    const archive = objectsOf(segment)
    if (archive === null) return false
    const about = { topicId: partition.topicId, partition: partition.index, version: record.version, segment: id }
    const outcome = await proposeOrNull(deps, { do: 'setArchived', ...about, archive })
    if (outcome?.ok === true) return true
    if (outcome !== null && outcome.error !== 'STALE') throw new TidelogError('REFUSED', outcome.message)
    await deps.lifetime.sleep(staleMs)
  }
}
