/**
 * OffsetCommit (8): commits the offsets from which a group resumes.
 *
 * - v2: the lowest version; retention time. v3: throttle time. v4: throttling begins after the response is sent.
 * - v5: the broker decides the retention time. v6: leader epochs. v7: static members. v8: flexible.
 * - v9: the generation may be a KIP-848 member epoch. v10: topic ids instead of names.
 */
import { noTopicId } from '../../base/ids.ts'
import {
  array,
  type Body,
  type Draft,
  essential,
  int16,
  int32,
  int64Saturating,
  message,
  nullableString,
  since,
  string,
  struct,
  until,
  uuid,
  withDefault,
} from './schema.ts'

export const offsetCommitRequest = message({
  name: 'OffsetCommitRequest',
  apiKey: 8,
  versions: [2, 10],
  flexibleSince: 8,
  body: {
    groupId: string,
    generationIdOrMemberEpoch: withDefault(int32, -1),
    memberId: string,
    groupInstanceId: essential(since(7, nullableString, null)),
    retentionTimeMs: until(4, int64Saturating, -1),
    topics: array(
      struct({
        name: until(9, string, ''),
        topicId: since(10, uuid, noTopicId),
        partitions: array(
          struct({
            partitionIndex: int32,
            committedOffset: int64Saturating,
            committedLeaderEpoch: since(6, int32, -1),
            committedMetadata: nullableString,
          }),
        ),
      }),
    ),
  },
})

export const offsetCommitResponse = message({
  name: 'OffsetCommitResponse',
  apiKey: 8,
  versions: [2, 10],
  flexibleSince: 8,
  body: {
    throttleTimeMs: since(3, int32, 0),
    topics: array(
      struct({
        name: until(9, string, ''),
        topicId: since(10, uuid, noTopicId),
        partitions: array(struct({ partitionIndex: int32, errorCode: int16 })),
      }),
    ),
  },
})

export type OffsetCommitRequest = Body<typeof offsetCommitRequest>
export type OffsetCommitResponse = Draft<typeof offsetCommitResponse>
