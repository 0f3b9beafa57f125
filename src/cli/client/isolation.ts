/** Isolation levels: whether commands print only the records of committed transactions, or all records. */
import { Consumer, FetchIsolationLevels, type fetchV17, type RecordsBatch } from '@platformatic/kafka'

const transactionalBit = 0x10
export const controlBit = 0x20

export const isolationOf = (isCommitted: boolean) =>
  isCommitted ? FetchIsolationLevels.READ_COMMITTED : FetchIsolationLevels.READ_UNCOMMITTED

interface FetchedPartition {
  readonly records?: readonly RecordsBatch[] | null
  readonly abortedTransactions: readonly { readonly producerId: bigint; readonly firstOffset: bigint }[] | null
}

/**
 * Marks the batches of aborted transactions as control batches, so that the consumer advances past them without
 * returning their records. A producer's transactions are sequential, and each ends with a marker, which may arrive in a
 * later fetch response.
 */
export function hideAborted({ records, abortedTransactions }: FetchedPartition): void {
  const ahead = [...(abortedTransactions ?? [])].sort((a, b) => Number(a.firstOffset - b.firstOffset))
  const aborted = new Set<bigint>()
  for (const batch of records ?? []) {
    const end = batch.firstOffset + BigInt(batch.lastOffsetDelta)
    while (ahead[0] !== undefined && ahead[0].firstOffset <= end) aborted.add(ahead.shift()!.producerId)
    if (batch.attributes & controlBit) aborted.delete(batch.producerId)
    else if (batch.attributes & transactionalBit && aborted.has(batch.producerId)) batch.attributes |= controlBit
  }
}

type FetchOptions = Parameters<Consumer['fetch']>[0]
type FetchAnswer = fetchV17.FetchResponse
type FetchCallback = (error: Error | null, answer: FetchAnswer) => void

/**
 * A `read_committed` consumer with its own filter. The client library's filter lets aborted records through if a
 * producer aborted twice, or if the marker arrives in a later fetch response.
 */
export class ReadCommittedConsumer extends Consumer {
  override fetch(options: FetchOptions, callback: FetchCallback): void
  override fetch(options: FetchOptions): Promise<FetchAnswer>
  override fetch(options: FetchOptions, callback?: FetchCallback): Promise<FetchAnswer> | undefined {
    if (callback === undefined) return super.fetch(options)
    super.fetch(options, (error, answer) => {
      for (const { partitions } of answer?.responses ?? []) partitions.forEach(hideAborted)
      callback(error, answer as FetchAnswer)
    })
    return
  }
}
