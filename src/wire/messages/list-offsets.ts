/**
 * ListOffsets (2): returns a partition's offset for a timestamp, or for one of the special timestamps below.
 *
 * - v1: the lowest version; one offset per partition. v2: isolation level, throttle time. v3: throttling begins after
 *   the response is sent.
 * - v4: leader epochs. v5: may return OFFSET_NOT_AVAILABLE. v6: flexible.
 * - v7: the record with the highest timestamp. v8: the earliest local offset. v9: the last tiered offset.
 * - v10: a timeout for lookups in tiered storage. v11: the earliest offset that is pending upload.
 */
import {
  array,
  type Body,
  type Draft,
  essential,
  int8,
  int16,
  int32,
  int64,
  int64Saturating,
  message,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

/** The timestamps with a special meaning. */
export const listOffsetsTimes = {
  latest: -1,
  earliest: -2,
  maxTimestamp: -3,
  earliestLocal: -4,
  latestTiered: -5,
  earliestPendingUpload: -6,
} as const

export const listOffsetsRequest = message({
  name: 'ListOffsetsRequest',
  apiKey: 2,
  versions: [1, 11],
  flexibleSince: 6,
  body: {
    replicaId: int32,
    isolationLevel: essential(since(2, int8, 0)),
    topics: array(
      struct({
        name: string,
        partitions: array(
          struct({ partitionIndex: int32, currentLeaderEpoch: since(4, int32, -1), timestamp: int64Saturating }),
        ),
      }),
    ),
    timeoutMs: since(10, int32, 0),
  },
})

export const listOffsetsResponse = message({
  name: 'ListOffsetsResponse',
  apiKey: 2,
  versions: [1, 11],
  flexibleSince: 6,
  body: {
    throttleTimeMs: since(2, int32, 0),
    topics: array(
      struct({
        name: string,
        partitions: array(
          struct({
            partitionIndex: int32,
            errorCode: int16,
            timestamp: withDefault(int64, -1),
            offset: withDefault(int64, -1),
            leaderEpoch: essential(since(4, int32, -1)),
          }),
        ),
      }),
    ),
  },
})

export type ListOffsetsRequest = Body<typeof listOffsetsRequest>
export type ListOffsetsResponse = Draft<typeof listOffsetsResponse>
