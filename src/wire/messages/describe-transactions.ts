/** DescribeTransactions (65): returns the state of transactions by transactional id. All versions are flexible. */
import { array, type Body, type Draft, int16, int32, int64, message, string, struct, withDefault } from './schema.ts'

export const describeTransactionsRequest = message({
  name: 'DescribeTransactionsRequest',
  apiKey: 65,
  versions: [0, 0],
  flexibleSince: 0,
  body: { transactionalIds: array(string) },
})

export const describeTransactionsResponse = message({
  name: 'DescribeTransactionsResponse',
  apiKey: 65,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    transactionStates: array(
      struct({
        errorCode: int16,
        transactionalId: string,
        transactionState: string,
        transactionTimeoutMs: int32,
        transactionStartTimeMs: int64,
        producerId: int64,
        producerEpoch: int16,
        topics: array(struct({ topic: string, partitions: array(int32) })),
      }),
    ),
  },
})

export type DescribeTransactionsRequest = Body<typeof describeTransactionsRequest>
export type DescribeTransactionsResponse = Draft<typeof describeTransactionsResponse>
