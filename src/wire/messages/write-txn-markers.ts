/**
 * WriteTxnMarkers (27): a transaction coordinator sends commit or abort markers to partition leaders. All supported
 * versions are flexible.
 *
 * - v2: the transaction version, which determines how the marker is validated (KIP-1228).
 */
import {
  array,
  type Body,
  bool,
  type Draft,
  int8,
  int16,
  int32,
  int64,
  message,
  since,
  string,
  struct,
} from './schema.ts'

export const writeTxnMarkersRequest = message({
  name: 'WriteTxnMarkersRequest',
  apiKey: 27,
  versions: [1, 2],
  flexibleSince: 1,
  body: {
    markers: array(
      struct({
        producerId: int64,
        producerEpoch: int16,
        transactionResult: bool,
        topics: array(struct({ name: string, partitionIndexes: array(int32) })),
        coordinatorEpoch: int32,
        transactionVersion: since(2, int8, 0),
      }),
    ),
  },
})

export const writeTxnMarkersResponse = message({
  name: 'WriteTxnMarkersResponse',
  apiKey: 27,
  versions: [1, 2],
  flexibleSince: 1,
  body: {
    markers: array(
      struct({
        producerId: int64,
        topics: array(struct({ name: string, partitions: array(struct({ partitionIndex: int32, errorCode: int16 })) })),
      }),
    ),
  },
})

export type WriteTxnMarkersRequest = Body<typeof writeTxnMarkersRequest>
export type WriteTxnMarkersResponse = Draft<typeof writeTxnMarkersResponse>
