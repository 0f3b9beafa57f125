/**
 * Finds the batch boundary before a timestamp. Where the index in memory is sparse, the batches between two points are
 * scanned once, and the points found are added to the index.
 */

import type { Offset } from '../../base/ids.ts'
import { BufferedFileReader } from '../disk/read-window.ts'
import type { FileDescriptorCache } from '../segments/descriptors.ts'
import { gapBytesMax, scanFile } from '../segments/scan.ts'
import type { IndexPoint } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

/** What a lookup needs of a partition's log. */
export interface LookupLog {
  readonly logManager: { readonly descriptors: FileDescriptorCache }
  readonly highWatermark: Offset
}

/**
 * Returns an index point such that no earlier batch has a timestamp of `timestampMs` or later. The caller must keep the
 * replica's files from being deleted.
 */
export async function pointNearTime(log: LookupLog, replica: SegmentReplica, timestampMs: number): Promise<IndexPoint> {
  const start = await replica.pointBeforeTime(timestampMs)
  const { index, progress } = replica
  const to = Math.min(index?.behind(start.position)?.position ?? replica.bytes, progress.flushedBytes)
  if (index === null || start.position >= index.sparseTo || to - start.position <= gapBytesMax) return start
  // The result must be the start of a committed batch.
  const until = { untilMs: timestampMs, limit: log.highWatermark - 1, to }
  const { end, points } = await log.logManager.descriptors.use(replica.logPath, 'read', file =>
    scanFile(replica, BufferedFileReader.growing(file, progress.flushedBytes), start, until),
  )
  index.insert(points)
  return end
}
