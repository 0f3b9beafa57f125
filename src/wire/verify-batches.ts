/**
 * Verifies a range of stored batches in one pass: their checksums, and the header fields that a checksum does not
 * cover. For small batches, a call and a header object for each would cost ten times as much as their checksums.
 *
 * The add-on `crc32c.c` has the same routine, and must give the same results.
 */
import { crc32cOfRange } from '../base/crc32c.ts'
import type { Offset } from '../base/ids.ts'
import type { BatchRange, VerifiedBatches } from '../io/disk.ts'
import { batchCrcFrom, batchHeaderBytes, batchPrefixBytes, readInt64, readMaxTimestamp } from './record-batch.ts'

export interface ExpectedBatches extends BatchRange {
  /** Stops before a batch whose maximum timestamp is this or later. */
  readonly untilMs?: number
  /** Stops after the batch with which this many bytes are verified. */
  readonly enoughBytes?: number
}

/**
 * `state` has the base offset, the leader epoch, `limit`, `untilMs` and `enoughBytes`. The routine overwrites the first
 * three with the end offset, the verified bytes and the maximum timestamp.
 */
export type VerifyRoutine = (bytes: Buffer, state: Float64Array) => void

let routine: VerifyRoutine = verifyInScript
const state = new Float64Array(5)

/** Installs a faster routine. The caller must have tested it on this machine. */
export function setVerifyRoutine(faster: VerifyRoutine): void {
  routine = faster
}

/** Describes the whole, valid batches at the start of `bytes`. It stops before the first that is cut off or corrupt. */
export function verifyBatches(bytes: Buffer, expected: ExpectedBatches): VerifiedBatches {
  state[0] = expected.base
  state[1] = expected.leaderEpoch
  state[2] = expected.limit ?? Number.POSITIVE_INFINITY
  state[3] = expected.untilMs ?? Number.POSITIVE_INFINITY
  state[4] = expected.enoughBytes ?? Number.POSITIVE_INFINITY
  routine(bytes, state)
  return { end: state[0] as Offset, bytes: state[1], maxTimestamp: state[2] }
}

export function verifyInScript(bytes: Buffer, state: Float64Array): void {
  const [base = 0, leaderEpoch, limit = 0, untilMs = 0, enoughBytes = 0] = state
  let offset = base
  let at = 0
  let maxTimestamp = -1
  while (at < enoughBytes && at + batchHeaderBytes <= bytes.length) {
    const next = at + batchPrefixBytes + bytes.readInt32BE(at + 8)
    const end = offset + bytes.readInt32BE(at + 23) + 1
    const timestamp = readMaxTimestamp(bytes, at)
    if (next - at < batchHeaderBytes || next > bytes.length || end <= offset || end > limit) break
    if (readInt64(bytes, at) !== offset || bytes.readInt32BE(at + 12) !== leaderEpoch || bytes[at + 16] !== 2) break
    if (timestamp >= untilMs || crc32cOfRange(bytes, at + batchCrcFrom, next) !== bytes.readUInt32BE(at + 17)) break
    if (timestamp > maxTimestamp) maxTimestamp = timestamp
    offset = end
    at = next
  }
  state[0] = offset
  state[1] = at
  state[2] = maxTimestamp
}
