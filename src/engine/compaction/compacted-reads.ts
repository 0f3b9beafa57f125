/**
 * Reads from compacted segments. Offset ranges without any remaining record are covered by empty batches, so that a
 * segment has no gaps on disk or between nodes. Clients get the next batch that has records, as they would from Kafka,
 * because some clients stall if a fetch returns only empty batches. A link covers the gaps of its source in the same way.
 */
import type { Offset } from '../../base/ids.ts'
import { concatRopes, type Rope, RopeCursor, ropeOf } from '../../base/rope.ts'
import { type Partition, segmentAt } from '../../chain/segment.ts'
import { endOf } from '../../log/segments/scan.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { batchHeaderBytes, readBatchHeader } from '../../wire/record-batch.ts'
import type { ReadOutcome, ReadRequest } from '../api/storage.ts'

type Read = (request: ReadRequest) => ReadOutcome | Promise<ReadOutcome>

/**
 * Calls `read` and removes empty batches from the result. They are kept if the reader is another node that replicates
 * the segment, which needs every batch.
 */
export function readWithRecords(record: Partition | null, request: ReadRequest, read: Read): ReturnType<Read> {
  const isCompacted = record !== null && segmentAt(record, request.from)?.sealReason === 'compaction'
  if (!isCompacted || request.isOfReplica === true || request.keepsEmpty === true) return read(request)
  return readPastEmpty(record, request, read)
}

/**
 * Skips empty batches. A log can end with them: a link copies gaps, and a loss can take all records after an emptied
 * segment. The consumer then gets one empty batch, or it would never reach the end of the log.
 */
export async function readPastEmpty(record: Partition | null, request: ReadRequest, read: Read): Promise<ReadOutcome> {
  let end = request.from
  const outcome = await withoutEmpty(read(request), from => {
    end = from
    return read({ ...request, from })
  })
  const isAtEnd = outcome.error === 'NONE' && outcome.records.length === 0 && outcome.isLate !== true
  if (!isAtEnd || end === request.from || !request.minOne) return outcome
  const lastOffsetDelta = Math.min(end - request.from, 0x7fff_ffff) - 1
  const { leaderEpoch = -1 } = (record && segmentAt(record, (request.from + lastOffsetDelta) as Offset)) ?? {}
  const empty = buildBatch([], { baseOffset: request.from, leaderEpoch, baseTimestamp: -1, lastOffsetDelta })
  return { ...outcome, records: ropeOf(empty) }
}

/**
 * Adds the check `isReplaced` (has compaction replaced these records since?) to a read's outcome. `before` is the
 * partition's metadata object when the read began.
 */
export function watchedForReplacement(
  outcome: ReturnType<Read>,
  from: Offset,
  before: Partition | null,
  now: () => Partition | null,
): ReturnType<Read> {
  const compactedIn = (record: Partition | null) =>
    (record?.chain ?? []).filter(one => one.sealReason === 'compaction' && (one.end ?? 0) > from).map(({ id }) => id)
  const isReplaced = () => {
    if (now() === before) return false
    const known = new Set(compactedIn(before))
    return compactedIn(now()).some(id => !known.has(id))
  }
  return outcome instanceof Promise ? outcome.then(done => ({ ...done, isReplaced })) : { ...outcome, isReplaced }
}

/** Removes the empty batches from `first`. If nothing else is left, reads on after them with `readFrom`. */
async function withoutEmpty(
  first: ReadOutcome | Promise<ReadOutcome>,
  readFrom: (offset: Offset) => ReadOutcome | Promise<ReadOutcome>,
): Promise<ReadOutcome> {
  for (let outcome = await first; ; ) {
    if (outcome.records.length === 0) return outcome
    const { records, end } = sift(outcome.records)
    if (records.length > 0) return records === outcome.records ? outcome : { ...outcome, records }
    outcome.release?.()
    outcome = await readFrom(end)
  }
}

/** Returns the batches that have records, and the end offset of the whole input. */
function sift(all: Rope): { readonly records: Rope; readonly end: Offset } {
  const kept: Rope[] = []
  const cursor = new RopeCursor(all)
  let end = 0 as Offset
  let from = 0
  let at = 0
  while (at + batchHeaderBytes <= all.length) {
    const header = readBatchHeader(cursor.startingAt(at, batchHeaderBytes))
    end = endOf(header)
    if (header.recordCount === 0) {
      if (at > from) kept.push(cursor.slice(from, at))
      from = at + header.bytes
    }
    at += header.bytes
  }
  if (from === 0) return { records: all, end }
  if (at > from) kept.push(cursor.slice(from, at))
  return { records: concatRopes(kept), end }
}
