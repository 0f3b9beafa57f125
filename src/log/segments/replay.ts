/**
 * Replays a replica's batches to rebuild its transactions, if its seal file is lost or was written without them.
 * `log/crash-recovery/producer-replay.ts` does the same for the producer state. Only batch headers and markers are
 * read.
 */

import { systemCode, TidelogError } from '../../base/errors.ts'
import type { Offset, Position } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import { type TransactionPart, transactionPart } from '../../wire/control-batch.ts'
import { type BatchHeader, controlBit, transactionalBit } from '../../wire/record-batch.ts'
import { TransactionScan } from '../producers/transaction-scan.ts'
import type { SegmentTransactions } from '../producers/transactions.ts'
import type { FileDescriptorCache } from './descriptors.ts'
import type { ScannedReplica } from './scan.ts'
import { endOf } from './scan.ts'
import { type BatchInFile, readBatchAt, walkFile } from './walk-file.ts'

/** What a replay needs to know about a replica. */
export interface ReplayedReplica extends ScannedReplica {
  readonly base: Offset
  readonly batches: {
    unflushed(): Iterable<{ readonly header: BatchHeader; readonly base: Offset; readonly body: Rope }>
  }
}

/**
 * Derives a segment's aborted and open transactions from its batches. Rejects with CORRUPT if the marker of one of them
 * may be lost.
 */
export async function replayTransactions(
  replica: ReplayedReplica,
  descriptors: FileDescriptorCache,
): Promise<SegmentTransactions> {
  const scan = new TransactionScan(replica.base)
  // Capture the unflushed batches together with the file's length, before the first `await`, because the flusher moves
  // batches from memory to the file.
  const inMemory = Array.from(replica.batches.unflushed(), ({ header, base, body }) => {
    return [header.producerId, base, transactionPart(header, body)] as const
  })
  await replayFile(replica, descriptors, {
    batch: (header, part) => scan.note(header.producerId, header.baseOffset, part),
    gap: () => scan.gap(),
  })
  for (const batch of inMemory) scan.note(...batch)
  const { found } = scan
  if (found === null) throw new TidelogError('CORRUPT', `${replica.logPath} may have lost the marker of a transaction`)
  return found
}

/** Whether the error means that a file is permanently missing or corrupt. */
export const isLost = (error: unknown): boolean =>
  systemCode(error) === 'ENOENT' || (error instanceof TidelogError && error.code === 'CORRUPT')

interface Visitor {
  readonly batch: (header: BatchHeader, part: TransactionPart) => void
  /** Called where batches are missing or corrupt. */
  readonly gap: () => void
}

/** Headers held in memory at a time. */
const headersMax = 10_000

export async function replayFile(
  replica: ReplayedReplica,
  descriptors: FileDescriptorCache,
  visitor: Visitor,
): Promise<void> {
  const { flushedBytes: to, flushedEnd } = replica.progress
  let from = 0 as Position
  let next = replica.base
  while (from < to) {
    const found: BatchInFile[] = []
    await walkFile(replica, descriptors, { from, fromOffset: next, to }, one => found.push(one) < headersMax)
    for (const one of found) {
      const { header } = one
      if (header.baseOffset !== next) visitor.gap()
      next = endOf(header)
      from = (one.position + header.bytes) as Position
      if ((header.attributes & controlBit) === 0) {
        visitor.batch(header, header.attributes & transactionalBit ? 'records' : null)
        continue
      }
      const bytes = await readBatchAt(replica, descriptors, one)
      if (bytes === null) visitor.gap()
      else visitor.batch(header, transactionPart(header, bytes))
    }
    if (found.length < headersMax) break
  }
  if (next < flushedEnd) visitor.gap()
}
