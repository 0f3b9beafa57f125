/**
 * ListTransactions (66): lists the transactions that a coordinator knows. All versions are flexible.
 *
 * - v1: a filter by duration. v2: a filter by a pattern for the transactional id.
 */
import {
  array,
  type Body,
  type Draft,
  essential,
  int16,
  int32,
  int64,
  message,
  nullableString,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const listTransactionsRequest = message({
  name: 'ListTransactionsRequest',
  apiKey: 66,
  versions: [0, 2],
  flexibleSince: 0,
  body: {
    stateFilters: array(string),
    producerIdFilters: array(int64),
    durationFilter: essential(since(1, int64, -1)),
    transactionalIdPattern: essential(since(2, nullableString, null)),
  },
})

export const listTransactionsResponse = message({
  name: 'ListTransactionsResponse',
  apiKey: 66,
  versions: [0, 2],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    unknownStateFilters: array(string),
    transactionStates: array(struct({ transactionalId: string, producerId: int64, transactionState: string })),
  },
})

export type ListTransactionsRequest = Body<typeof listTransactionsRequest>
export type ListTransactionsResponse = Draft<typeof listTransactionsResponse>
