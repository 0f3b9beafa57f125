/** Empty batches that cover a range of offsets, as compaction writes them where it leaves no record. */
import type { LeaderEpoch, Offset } from '../../base/ids.ts'
import { buildBatch } from '../../wire/build-batch.ts'

export const batchOffsetsMax = 2 ** 31

interface Span {
  readonly base: Offset
  readonly end: Offset | null
  readonly leaderEpoch: LeaderEpoch
}

export function* emptyBatchesOf({ base, end, leaderEpoch }: Span): Generator<Buffer> {
  for (let from: number = base; end !== null && from < end; from += batchOffsetsMax) {
    const lastOffsetDelta = Math.min(end - from, batchOffsetsMax) - 1
    yield buildBatch([], { baseOffset: from, leaderEpoch, baseTimestamp: -1, lastOffsetDelta })
  }
}
