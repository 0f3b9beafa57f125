/**
 * InitProducerId (22): assigns an id and an epoch to an idempotent or transactional producer.
 *
 * - v1: throttling begins after the response is sent. v2: flexible. v3: the producer's current id and epoch, for an
 *   epoch bump.
 * - v4: may return PRODUCER_FENCED. v5: may return TRANSACTION_ABORTABLE.
 * - v6 (two-phase commit) is marked unstable by Kafka and is not offered.
 */
import {
  type Body,
  type Draft,
  essential,
  int16,
  int32,
  int64,
  message,
  nullableString,
  since,
  withDefault,
} from './schema.ts'

export const initProducerIdRequest = message({
  name: 'InitProducerIdRequest',
  apiKey: 22,
  versions: [0, 5],
  flexibleSince: 2,
  body: {
    transactionalId: nullableString,
    transactionTimeoutMs: int32,
    producerId: essential(since(3, int64, -1)),
    producerEpoch: essential(since(3, int16, -1)),
  },
})

export const initProducerIdResponse = message({
  name: 'InitProducerIdResponse',
  apiKey: 22,
  versions: [0, 5],
  flexibleSince: 2,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    producerId: withDefault(int64, -1),
    producerEpoch: int16,
  },
})

export type InitProducerIdRequest = Body<typeof initProducerIdRequest>
export type InitProducerIdResponse = Draft<typeof initProducerIdResponse>
