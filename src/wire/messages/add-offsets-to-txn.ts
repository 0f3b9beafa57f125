/**
 * AddOffsetsToTxn (25): announces that a transaction will commit offsets of a group.
 *
 * - v1: throttling begins after the response is sent. v2: may return PRODUCER_FENCED. v3: flexible.
 * - v4: may return TRANSACTION_ABORTABLE.
 */
import { type Body, type Draft, int16, int32, int64, message, string, withDefault } from './schema.ts'

export const addOffsetsToTxnRequest = message({
  name: 'AddOffsetsToTxnRequest',
  apiKey: 25,
  versions: [0, 4],
  flexibleSince: 3,
  body: { transactionalId: string, producerId: int64, producerEpoch: int16, groupId: string },
})

export const addOffsetsToTxnResponse = message({
  name: 'AddOffsetsToTxnResponse',
  apiKey: 25,
  versions: [0, 4],
  flexibleSince: 3,
  body: { throttleTimeMs: withDefault(int32, 0), errorCode: int16 },
})

export type AddOffsetsToTxnRequest = Body<typeof addOffsetsToTxnRequest>
export type AddOffsetsToTxnResponse = Draft<typeof addOffsetsToTxnResponse>
