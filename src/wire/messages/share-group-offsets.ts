/**
 * DescribeShareGroupOffsets (90), AlterShareGroupOffsets (91) and DeleteShareGroupOffsets (92): manage the start
 * offsets of a share group's partitions (KIP-932).
 *
 * - DescribeShareGroupOffsets v1 adds the lag (KIP-1226).
 */
import {
  array,
  type Body,
  type Draft,
  int16,
  int32,
  int64,
  message,
  nullableArray,
  nullableString,
  since,
  string,
  struct,
  uuid,
  withDefault,
} from './schema.ts'

const outcome = { errorCode: int16, errorMessage: withDefault(nullableString, null) } as const

export const describeShareGroupOffsetsRequest = message({
  name: 'DescribeShareGroupOffsetsRequest',
  apiKey: 90,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    groups: array(
      struct({ groupId: string, topics: nullableArray(struct({ topicName: string, partitions: array(int32) })) }),
    ),
  },
})

const describedPartition = struct({
  partitionIndex: int32,
  startOffset: int64,
  leaderEpoch: int32,
  lag: since(1, int64, -1),
  ...outcome,
})

export const describeShareGroupOffsetsResponse = message({
  name: 'DescribeShareGroupOffsetsResponse',
  apiKey: 90,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    groups: array(
      struct({
        groupId: string,
        topics: array(struct({ topicName: string, topicId: uuid, partitions: array(describedPartition) })),
        ...outcome,
      }),
    ),
  },
})

export const alterShareGroupOffsetsRequest = message({
  name: 'AlterShareGroupOffsetsRequest',
  apiKey: 91,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    groupId: string,
    topics: array(
      struct({ topicName: string, partitions: array(struct({ partitionIndex: int32, startOffset: int64 })) }),
    ),
  },
})

export const alterShareGroupOffsetsResponse = message({
  name: 'AlterShareGroupOffsetsResponse',
  apiKey: 91,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    ...outcome,
    responses: array(
      struct({ topicName: string, topicId: uuid, partitions: array(struct({ partitionIndex: int32, ...outcome })) }),
    ),
  },
})

export const deleteShareGroupOffsetsRequest = message({
  name: 'DeleteShareGroupOffsetsRequest',
  apiKey: 92,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    groupId: string,
    topics: array(struct({ topicName: string })),
  },
})

export const deleteShareGroupOffsetsResponse = message({
  name: 'DeleteShareGroupOffsetsResponse',
  apiKey: 92,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    ...outcome,
    responses: array(struct({ topicName: string, topicId: uuid, ...outcome })),
  },
})

export type DescribeShareGroupOffsetsRequest = Body<typeof describeShareGroupOffsetsRequest>
export type DescribeShareGroupOffsetsResponse = Draft<typeof describeShareGroupOffsetsResponse>
export type AlterShareGroupOffsetsRequest = Body<typeof alterShareGroupOffsetsRequest>
export type AlterShareGroupOffsetsResponse = Draft<typeof alterShareGroupOffsetsResponse>
export type DeleteShareGroupOffsetsRequest = Body<typeof deleteShareGroupOffsetsRequest>
export type DeleteShareGroupOffsetsResponse = Draft<typeof deleteShareGroupOffsetsResponse>
