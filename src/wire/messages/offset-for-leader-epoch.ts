/**
 * OffsetForLeaderEpoch (23): returns the end offset of a leader epoch. Clients use it to detect log truncation.
 *
 * - v2: the lowest version; the client's current leader epoch. v3: the replica id. v4: flexible.
 */
import {
  array,
  type Body,
  type Draft,
  int16,
  int32,
  int64,
  message,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const offsetForLeaderEpochRequest = message({
  name: 'OffsetForLeaderEpochRequest',
  apiKey: 23,
  versions: [2, 4],
  flexibleSince: 4,
  body: {
    replicaId: since(3, int32, -2),
    topics: array(
      struct({
        topic: string,
        partitions: array(struct({ partition: int32, currentLeaderEpoch: withDefault(int32, -1), leaderEpoch: int32 })),
      }),
    ),
  },
})

export const offsetForLeaderEpochResponse = message({
  name: 'OffsetForLeaderEpochResponse',
  apiKey: 23,
  versions: [2, 4],
  flexibleSince: 4,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    topics: array(
      struct({
        topic: string,
        partitions: array(
          struct({
            errorCode: int16,
            partition: int32,
            leaderEpoch: withDefault(int32, -1),
            endOffset: withDefault(int64, -1),
          }),
        ),
      }),
    ),
  },
})

export type OffsetForLeaderEpochRequest = Body<typeof offsetForLeaderEpochRequest>
export type OffsetForLeaderEpochResponse = Draft<typeof offsetForLeaderEpochResponse>
