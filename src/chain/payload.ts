/**
 * What the chain never looks into, as it is in production: a record batch as it is stored. Everything else that the chain wants
 * to know of a batch is in the batch itself, so that it travels and is kept as these bytes alone.
 */
import { advance } from '../base/ids.ts'
import { transactionPart } from '../wire/control-batch.ts'
import type { StoredBatch } from '../wire/record-batch.ts'
import type { Batch } from './messages.ts'

export interface BatchPayload extends StoredBatch {
  /** Its producer loses nothing if the replicas wait for more batches before they sync it. Left out for no. */
  readonly mayWait?: boolean
}

/** A stored batch as the chain sees it. Its header must have been checked. */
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
    payload,
  }
}

export function payloadOf(batch: Batch): BatchPayload {
  return batch.payload as BatchPayload
}
