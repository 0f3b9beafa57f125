/**
 * TxnOffsetCommit (28): commits a group's offsets within a transaction. They take effect when the transaction commits.
 *
 * - v1: throttling begins after the response is sent. v2: leader epochs.
 * - v3: flexible; the member's id and generation, so that zombie members are fenced.
 * - v4: may return TRANSACTION_ABORTABLE. v5: also adds the group to the transaction.
 * - v6: topic ids in place of names; may return GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.
 */
import { noTopicId } from '../../base/ids.ts'
import {
  array,
  type Body,
  type Draft,
  essential,
  int16,
  int32,
  int64,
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

const topic = { name: until(5, string, ''), topicId: since(6, uuid, noTopicId) }

export const txnOffsetCommitRequest = message({
  name: 'TxnOffsetCommitRequest',
  apiKey: 28,
  versions: [0, 6],
  flexibleSince: 3,
  body: {
    transactionalId: string,
    groupId: string,
    producerId: int64,
    producerEpoch: int16,
    generationIdOrMemberEpoch: essential(since(3, int32, -1)),
    memberId: essential(since(3, string, '')),
    groupInstanceId: essential(since(3, nullableString, null)),
    topics: array(
      struct({
        ...topic,
        partitions: array(
          struct({
            partitionIndex: int32,
            committedOffset: int64Saturating,
            committedLeaderEpoch: since(2, int32, -1),
            committedMetadata: nullableString,
          }),
        ),
      }),
    ),
  },
})

export const txnOffsetCommitResponse = message({
  name: 'TxnOffsetCommitResponse',
  apiKey: 28,
  versions: [0, 6],
  flexibleSince: 3,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    topics: array(struct({ ...topic, partitions: array(struct({ partitionIndex: int32, errorCode: int16 })) })),
  },
})

export type TxnOffsetCommitRequest = Body<typeof txnOffsetCommitRequest>
export type TxnOffsetCommitResponse = Draft<typeof txnOffsetCommitResponse>
