/**
 * Has another thread read and verify the batches of a large fetch (decision 154). It returns the same batches as a read
 * by the event loop. Whatever is unusual, such as a corrupt or oversized first batch, is left to that read.
 */
import type { BufferPool } from '../../base/buffer-pool.ts'
import type { Offset, Position } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import type { ReadBatches } from '../../io/disk.ts'
import { batchHeaderBytes, readBatchBytes } from '../../wire/record-batch.ts'
import type { FileDescriptorCache } from '../segments/descriptors.ts'
import type { IndexPoint } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

/** For a smaller read, the event loop verifies the batches faster than it looks up their end. */
const bytesMin = 128 * 1024
/** With the default `index.interval.bytes`, this much after an index point includes the header that precedes the next. */
const afterPointBytes = 8 * 1024
/** A wider gap in the index is assumed to hold many batches. */
const batchBytesMax = 4 << 20

/** Reads as many valid batches from `start` on as fit in `bytesMax`. Returns null if there is none, or no thread. */
export async function readByThread(
  replica: SegmentReplica,
  { descriptors, readBuffers }: { readonly descriptors: FileDescriptorCache; readonly readBuffers: BufferPool },
  { offset, position }: IndexPoint,
  bytesMax: number,
  limit: Offset,
): Promise<ReadBatches | null> {
  if (bytesMax < bytesMin) return null
  const expected = { base: offset, leaderEpoch: replica.leaderEpoch, limit }
  // The index is only a hint here, so its errors must not fail the read.
  const likely = await likelyBytes(replica, position, bytesMax).catch(error => {
    if (error instanceof InvariantViolation) throw error
    return bytesMax
  })
  for (let length = likely; ; length = bytesMax) {
    const read = await descriptors.use(
      replica.logPath,
      'read',
      async file => file.readBatches?.(position, length, expected, readBuffers) ?? null,
    )
    if (read === null) return null
    const { bytes: at, end } = read.run
    const isNextTooLarge = at + batchHeaderBytes <= length && at + readBatchBytes(read.bytes, at) > bytesMax
    const isAll = length === bytesMax || end === limit || isNextTooLarge
    if (isAll && at > 0) return read
    read.release()
    if (isAll) return null
  }
}

/**
 * How many of `bytes` the whole batches probably take, according to the index. The next fetch reads the rest again,
 * and from the disk if it bypasses the page cache.
 */
async function likelyBytes(replica: SegmentReplica, position: Position, bytes: number): Promise<number> {
  const next = await replica.pointBehind((position + bytes) as Position)
  if (next === null) return bytes
  const last = await replica.pointAtOffset((next.offset - 1) as Offset)
  const isSparse = last.position < (replica.index?.sparseTo ?? 0) || next.position - last.position > batchBytesMax
  if (isSparse || last.position < position) return bytes
  return Math.min(last.position - position + afterPointBytes, bytes)
}
