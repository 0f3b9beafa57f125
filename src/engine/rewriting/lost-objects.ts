/**
 * The part of `tidelog cluster give-up` for missing objects that cannot be uploaded again, as compaction, erasure or
 * retention removed records after the backup:
 *
 *     the store has a compacted version of the segment ──► its records replace the segment (rewriteSealed)
 *     otherwise                                        ──► the segment becomes a gap from that object on (giveUpObjects)
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import {
  isGivenUp,
  isSurelyCompacted,
  isUploaded,
  type PartitionId,
  predecessor,
  type Segment,
  uploadedBytes,
} from '../../chain/segment.ts'
import { SegmentDeleted } from '../../log/compaction/round.ts'
import { lacksOnlyTrimmed, mayLackMarkers } from '../../log/compaction/trimmed-batches.ts'
import { openAmong } from '../../log/producers/transactions.ts'
import { ByteRateLimiter } from '../../objects/byte-rate-limiter.ts'
import { byPartition, isNeeded, missingRanges, type ReferencedRange, segmentToRead } from '../../objects/inventory.ts'
import { orNull } from '../../objects/lost.ts'
import type { LostObjects } from '../api/services.ts'
import { type ReuploadDeps, replacementsIn, reuploadObjects } from '../tiering/reupload.ts'
import { rewriteStore } from '../tiering/rewrite-store.ts'
import { beginMerge } from './rewrite.ts'
import { UploadedSegmentReader } from './store-reads.ts'

/** Uploads what it can first, so that no record counts as lost that the store still has. */
export async function lostObjects(deps: ReuploadDeps, partitions: readonly PartitionId[]): Promise<LostObjects[]> {
  const { node, clusterId } = deps
  const isUnreadable = (one: ReferencedRange) => isNeeded(node().metadata, one)
  const missing = await missingRanges(rewriteStore(deps), clusterId, node().metadata, partitions)
  const ranges = await reuploadErased(deps, await reuploadObjects(deps, missing.filter(isUnreadable)))
  if (missing.filter(isUnreadable).length > ranges.length) throw changing()
  const lost: LostObjects[] = []
  for (const some of byPartition(ranges)) for await (const one of lostIn(deps, some)) lost.push(one)
  return lost
}

/**
 * Replaces each segment that erasure rewrote after the backup, if the backup already knew the trim. No record is lost
 * then, so no operator is needed. Returns the ranges that are still missing.
 */
export async function reuploadErased(
  deps: ReuploadDeps,
  missing: readonly ReferencedRange[],
): Promise<ReferencedRange[]> {
  for (const ranges of byPartition(missing)) {
    const first = ranges[0] as ReferencedRange
    const { metadata } = deps.node()
    const segment = segmentToRead(metadata, first)
    const start = metadata.partition(first.partition)?.logStartOffset as Offset
    if (segment === undefined || segment.base >= start || isGivenUp(segment)) continue
    const span = { ...segment, end: segment.end as Offset }
    const replacements = replacementsIn(deps, first.partition)
    const [cover] = await replacements.coversOf(span)
    if (cover === undefined) continue
    const isWhole = async () => {
      for await (const { batches } of replacements.batchesOf(span, cover))
        if (!(await lacksOnlyTrimmed(batches, start, deps.compute))) return false
      return true
    }
    if (await orNull(isWhole())) await keepCompacted(deps, first, segment, replacements.batchesOf(span, cover))
  }
  return missing.filter(one => isNeeded(deps.node().metadata, one))
}

const changing = () => new TidelogError('OVERLOADED', 'a segment with missing objects is changing')

async function* lostIn(deps: ReuploadDeps, ranges: readonly ReferencedRange[]): AsyncGenerator<LostObjects> {
  const { topic, partition } = ranges[0] as ReferencedRange
  const replacements = replacementsIn(deps, partition)
  let lostTo = -1
  for (const one of ranges) {
    const segment = segmentToRead(deps.node().metadata, one)
    if (segment === undefined || one.range.base < lostTo) continue
    const span = { ...segment, end: segment.end as Offset }
    const [cover] = isGivenUp(segment) ? [] : await replacements.coversOf(span)
    const isCompacted =
      cover !== undefined &&
      (lostTo === segment.base ||
        !(await mayHoldMarkers(deps, partition, segment)) ||
        (await hasAllMarkers(replacements.batchesOf(span, cover))))
    const base = isCompacted ? segment.base : one.range.base
    const bytes = uploadedBytes({ archive: segment.archive.filter(range => range.base >= base) })
    const giveUp = isCompacted
      ? () => keepCompacted(deps, one, segment, replacements.batchesOf(span, cover))
      : () => leaveGap(deps, one)
    lostTo = span.end
    yield { topic, partition, base, end: span.end, bytes, isCompacted, giveUp }
  }
}

/**
 * Whether uncompacted records before the segment may have their transaction's marker in it. Compaction may have removed
 * that marker, and aborted records would then count as committed. Before a gap they count as aborted.
 */
async function mayHoldMarkers(deps: ReuploadDeps, partition: PartitionId, { id }: Segment): Promise<boolean> {
  const record = deps.node().metadata.partition(partition)
  const before = record && predecessor(record, id)
  if (record === null || before?.state !== 'sealed' || isSurelyCompacted(record, before) || isGivenUp(before))
    return false
  if (!isUploaded(before)) return true
  const reads = new UploadedSegmentReader(deps, rewriteStore(deps), partition)
  return openAmong(await reads.producersAtEnd(before.id).catch(throwOperational)).length > 0
}

/** True of a segment that only erasure has rewritten. */
async function hasAllMarkers(survivors: AsyncIterable<{ readonly batches: Buffer }>): Promise<boolean> {
  for await (const { batches } of survivors) if (mayLackMarkers(batches)) return false
  return true
}

async function keepCompacted(
  deps: ReuploadDeps,
  missing: ReferencedRange,
  segment: Segment,
  survivors: AsyncIterable<{ readonly batches: Buffer }>,
): Promise<void> {
  const { clock, lifetime, settings, node } = deps
  const pace = new ByteRateLimiter(
    clock,
    waitMs => lifetime.sleep(waitMs),
    () => settings.copyBytesPerSecond,
  )
  const { rewrite } = beginMerge({ ...deps, pace }, { partition: missing.partition, segments: [segment] })
  try {
    for await (const { batches } of survivors) await rewrite.add(batches)
    // The segment counts as no cleaner than it was, because the segments before it may still have its keys.
    const replacing = rewrite.replace(segment.cleanedTo ?? segment.base, () => isNeeded(node().metadata, missing))
    if (!(await replacing.catch(throwOperational))) throw changing()
  } finally {
    await rewrite.end()
  }
}

async function leaveGap({ propose, lifetime }: ReuploadDeps, { partition, range }: ReferencedRange): Promise<void> {
  const about = { topicId: partition.topicId, partition: partition.index, base: range.base, object: range.object }
  const outcome = await lifetime.within(() => propose({ do: 'giveUpObjects', ...about }))
  if (!outcome.ok) throw new TidelogError('REFUSED', outcome.message)
}

function throwOperational(error: unknown): never {
  throw error instanceof SegmentDeleted ? changing() : error
}
