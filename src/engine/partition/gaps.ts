/**
 * Reads across gaps, where an operator has given up lost records (`broker/internal/give-up.ts`). A consumer continues
 * after the gap, as it does after records removed by compaction.
 */
import type { Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { isGivenUp, type Partition, type Segment, uploadedEnd } from '../../chain/segment.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import type { ReadOutcome, ReadRequest } from '../api/storage.ts'

/** A batch's offset delta is an int32. */
const batchOffsetsMax = 0x7fff_ffff

/**
 * Whether an offset is among the lost records that an operator has given up. The uploaded part of such a segment is not
 * lost.
 */
export const isInGap = (segment: Segment, offset: Offset) => isGivenUp(segment) && offset >= uploadedEnd(segment)

/** The end offset of the range of given-up records that `segment` is part of. */
function endOfGap({ chain }: Partition, segment: Segment): Offset {
  let end = segment.end as Offset
  for (let at = chain.indexOf(segment) + 1; at < chain.length && isInGap(chain[at] as Segment, end); at++) {
    end = chain[at]?.end as Offset
  }
  return end
}

/**
 * Returns the first records after a range of given-up offsets, because some clients stall if a fetch returns only empty
 * batches. If there are none yet, returns an empty batch that moves the consumer past the range; otherwise the consumer
 * would never reach the end of the log.
 */
export async function readAfterGap(
  { record, segment }: { readonly record: Partition; readonly segment: Segment },
  request: ReadRequest,
  read: (request: ReadRequest) => ReadOutcome | Promise<ReadOutcome>,
  nothing: ReadOutcome,
): Promise<ReadOutcome> {
  const { from, to = Number.POSITIVE_INFINITY } = request
  const end = endOfGap(record, segment)
  const behind = end < to ? await read({ ...request, from: end }) : nothing
  if (behind.error !== 'NONE' || behind.records.length > 0 || behind.isLate === true || !request.minOne) return behind
  behind.release?.()
  const lastOffsetDelta = Math.min(end, to, from + batchOffsetsMax) - from - 1
  const batch = buildBatch([], {
    baseOffset: from,
    leaderEpoch: segment.leaderEpoch,
    baseTimestamp: -1,
    lastOffsetDelta,
  })
  return { ...nothing, records: ropeOf(batch) }
}
