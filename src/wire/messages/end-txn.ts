/**
 * EndTxn (26): commits or aborts a transaction.
 *
 * - v1: throttling begins after the response is sent. v2: may return PRODUCER_FENCED. v3: flexible.
 * - v4: may return TRANSACTION_ABORTABLE. v5: each transaction has its own epoch, and the response has the next one
 *   (KIP-890).
 */
import { type Body, bool, type Draft, int16, int32, int64, message, since, string, withDefault } from './schema.ts'

export const endTxnRequest = message({
  name: 'EndTxnRequest',
  apiKey: 26,
  versions: [0, 5],
  flexibleSince: 3,
  body: { transactionalId: string, producerId: int64, producerEpoch: int16, committed: bool },
})

export const endTxnResponse = message({
  name: 'EndTxnResponse',
  apiKey: 26,
  versions: [0, 5],
  flexibleSince: 3,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    producerId: since(5, int64, -1),
    producerEpoch: since(5, int16, -1),
  },
})

export type EndTxnRequest = Body<typeof endTxnRequest>
export type EndTxnResponse = Draft<typeof endTxnResponse>
