/**
 * AddPartitionsToTxn (24): adds partitions to a transaction, or verifies that they belong to it.
 *
 * - v1: throttling begins after the response is sent. v2: may return PRODUCER_FENCED. v3: flexible.
 * - v4: several transactions in one request, each with a `verifyOnly` flag. v5: may return TRANSACTION_ABORTABLE.
 */
import {
  array,
  type Body,
  bool,
  type Draft,
  essential,
  int16,
  int32,
  int64,
  message,
  since,
  string,
  struct,
  until,
  withDefault,
} from './schema.ts'

const topics = array(struct({ name: string, partitions: array(int32) }))
const topicResults = array(
  struct({
    name: string,
    resultsByPartition: array(struct({ partitionIndex: int32, partitionErrorCode: int16 })),
  }),
)

export const addPartitionsToTxnRequest = message({
  name: 'AddPartitionsToTxnRequest',
  apiKey: 24,
  versions: [0, 5],
  flexibleSince: 3,
  body: {
    transactions: essential(
      since(
        4,
        array(
          struct({
            transactionalId: string,
            producerId: int64,
            producerEpoch: int16,
            verifyOnly: withDefault(bool, false),
            topics,
          }),
        ),
        [],
      ),
    ),
    v3AndBelowTransactionalId: essential(until(3, string, '')),
    v3AndBelowProducerId: essential(until(3, int64, 0)),
    v3AndBelowProducerEpoch: essential(until(3, int16, 0)),
    v3AndBelowTopics: essential(until(3, topics, [])),
  },
})

export const addPartitionsToTxnResponse = message({
  name: 'AddPartitionsToTxnResponse',
  apiKey: 24,
  versions: [0, 5],
  flexibleSince: 3,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: since(4, int16, 0),
    resultsByTransaction: essential(since(4, array(struct({ transactionalId: string, topicResults })), [])),
    resultsByTopicV3AndBelow: essential(until(3, topicResults, [])),
  },
})

export type AddPartitionsToTxnRequest = Body<typeof addPartitionsToTxnRequest>
export type AddPartitionsToTxnResponse = Draft<typeof addPartitionsToTxnResponse>
