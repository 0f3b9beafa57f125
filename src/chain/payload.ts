/**
 * The payload of a replicated `Batch` outside the simulators: the Kafka record batch as it is stored. All other fields
 * of `Batch` but `origin` can be derived from its bytes.
 */
import { advance } from '../base/ids.ts'
import { transactionPart } from '../wire/control-batch.ts'
import type { StoredBatch } from '../wire/record-batch.ts'
import type { Batch } from './messages.ts'

export interface BatchPayload extends StoredBatch {
  /**
   * True if the replicas may delay the sync to wait for more batches, because that does not slow the producer. Default:
   * false.
   */
  readonly mayWait?: boolean
}

/** Converts a stored record batch to the `Batch` that replication uses. Its header must already be validated. */
export function batchOf(payload: BatchPayload): Batch {
  const { baseOffset, bytes, crc, maxTimestamp, producerId, producerEpoch, baseSequence, lastOffsetDelta } =
    payload.header
  const end = advance(baseOffset, lastOffsetDelta + 1)
  const transaction = transactionPart(payload.header, payload.bytes)
  return {
    base: baseOffset,
    end,
    bytes,
    crc,
    maxTimestamp,
    producerId,
    producerEpoch,
    baseSequence,
    transaction,
    origin: payload.header.origin,
    payload,
  }
}

export function payloadOf(batch: Batch): BatchPayload {
  return batch.payload as BatchPayload
}
