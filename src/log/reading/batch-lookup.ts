/** Walks the committed batches of one segment replica from a timestamp or an offset on, through its file and then through memory. */
import type { Offset, Position } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import { lend } from '../segments/log-cache.ts'
import { endOf } from '../segments/scan.ts'
import type { IndexPoint } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { walkFile } from '../segments/walk-file.ts'
import { type LookupLog, pointNearTime } from './near-time.ts'

/** `base` is the batch's base offset, which is not yet set in the header of a batch in memory. */
export type BatchFilter = (header: BatchHeader, base: Offset) => boolean

export interface FoundBatchBytes {
  readonly header: BatchHeader
  readonly bytes: Rope | null
}

/** The most matching batches that a lookup collects at a time. It begins with one, which most lookups need. */
const lookupBatchesMax = 16

/**
 * Yields the batches of one replica whose header has a maximum timestamp of at least `timestampMs` and that pass
 * `isWanted`.
 */
export function batchesSince(
  log: LookupLog,
  replica: SegmentReplica,
  timestampMs: number,
  isWanted: BatchFilter = () => true,
): AsyncGenerator<FoundBatchBytes> {
  const from = () => pointNearTime(log, replica, timestampMs)
  return walk(log, replica, from, (header, base) => header.maxTimestamp >= timestampMs && isWanted(header, base))
}

/** Yields the batches of one replica, starting with the one that contains `offset`. */
export function batchesFrom(log: LookupLog, replica: SegmentReplica, offset: Offset): AsyncGenerator<FoundBatchBytes> {
  return walk(
    log,
    replica,
    () => replica.pointAtOffset(offset),
    (header, base) => base + header.lastOffsetDelta >= offset,
  )
}

/** Yields batches in order, each read and verified. `bytes` is null for a batch that fails its checksum. */
async function* walk(
  log: LookupLog,
  replica: SegmentReplica,
  start: () => Promise<IndexPoint>,
  isWanted: BatchFilter,
): AsyncGenerator<FoundBatchBytes> {
  replica.beginRead()
  try {
    let { position, offset: from } = await start()
    // While the caller handles one batch, others may be flushed and evicted from memory. So each iteration decides
    // again whether to continue in the file or in memory.
    for (let count = 1; ; count = Math.min(2 * count, lookupBatchesMax)) {
      if (from < replica.cachedFrom && position < replica.progress.flushedBytes) {
        const found: FoundBatchBytes[] = []
        const start = position
        const range = { from: position, fromOffset: from, to: replica.progress.flushedBytes, isChecked: true }
        await walkFile(replica, log.logManager.descriptors, range, (one, bytes) => {
          // This batch bypassed the journal: it is in the file, but not acknowledged yet.
          if (endOf(one.header) > replica.durableEnd) return false
          position = (one.position + one.header.bytes) as Position
          from = endOf(one.header)
          if (isWanted(one.header, one.header.baseOffset)) found.push({ header: one.header, bytes })
          return found.length < count
        })
        yield* found
        // An invalid batch header ends the scan of the file early. Later batches can then be reached only in memory, if
        // at all.
        if (position === start) from = replica.cachedFrom
        continue
      }
      const [batch] = replica.batches.from(from)
      if (batch === undefined || batch.end > log.highWatermark) return
      position = (batch.position + batch.body.length) as Position
      from = batch.end
      if (!isWanted(batch.header, batch.base)) continue
      const header = { ...batch.header, baseOffset: batch.base, leaderEpoch: replica.leaderEpoch }
      const release = lend(batch.cached.slabs)
      try {
        yield { header, bytes: batch.body }
      } finally {
        release()
      }
    }
  } finally {
    replica.endRead()
  }
}
