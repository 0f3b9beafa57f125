/**
 * ShareFetch (78) acquires records for a member of a share group, and ShareAcknowledge (79) acknowledges them.
 * ShareFetch can carry acknowledgements too.
 *
 * - v1: the lowest version (KIP-932).
 * - v2: lock renewal (KIP-1222), and a strict limit on the number of records (KIP-1206).
 */
import {
  array,
  type Body,
  bool,
  type Draft,
  essential,
  int8,
  int16,
  int32,
  int64,
  int64Saturating,
  message,
  nullableString,
  requiredRecords,
  since,
  string,
  struct,
  uuid,
  withDefault,
} from './schema.ts'

const session = {
  groupId: withDefault(nullableString, null),
  memberId: nullableString,
  /** 0 opens a session and -1 closes it. */
  shareSessionEpoch: int32,
}

const isRenewAck = essential(since(2, bool, false))

const acknowledgementBatch = struct({
  firstOffset: int64Saturating,
  lastOffset: int64Saturating,
  /** One type for the whole batch, or one for each offset: 0 gap, 1 accept, 2 release, 3 reject, 4 renew. */
  acknowledgeTypes: array(int8),
})

const topics = array(
  struct({
    topicId: uuid,
    partitions: array(struct({ partitionIndex: int32, acknowledgementBatches: array(acknowledgementBatch) })),
  }),
)

const outcome = { errorCode: int16, errorMessage: withDefault(nullableString, null) }

const currentLeader = struct({ leaderId: int32, leaderEpoch: int32 })

const nodeEndpoints = array(
  struct({ nodeId: int32, host: string, port: int32, rack: withDefault(nullableString, null) }),
)

export const shareFetchRequest = message({
  name: 'ShareFetchRequest',
  apiKey: 78,
  versions: [1, 2],
  flexibleSince: 0,
  body: {
    ...session,
    maxWaitMs: int32,
    minBytes: int32,
    maxBytes: withDefault(int32, 0x7fff_ffff),
    maxRecords: int32,
    batchSize: int32,
    /** With 0, whole batches are acquired. With 1, no more than `maxRecords` records are. */
    shareAcquireMode: since(2, int8, 0),
    isRenewAck,
    topics,
    forgottenTopicsData: array(struct({ topicId: uuid, partitions: array(int32) })),
  },
})

export const shareFetchResponse = message({
  name: 'ShareFetchResponse',
  apiKey: 78,
  versions: [1, 2],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    ...outcome,
    acquisitionLockTimeoutMs: withDefault(int32, 0),
    responses: array(
      struct({
        topicId: uuid,
        partitions: array(
          struct({
            partitionIndex: int32,
            ...outcome,
            acknowledgeErrorCode: int16,
            acknowledgeErrorMessage: withDefault(nullableString, null),
            currentLeader,
            records: requiredRecords,
            acquiredRecords: array(struct({ firstOffset: int64, lastOffset: int64, deliveryCount: int16 })),
          }),
        ),
      }),
    ),
    nodeEndpoints,
  },
})

export const shareAcknowledgeRequest = message({
  name: 'ShareAcknowledgeRequest',
  apiKey: 79,
  versions: [1, 2],
  flexibleSince: 0,
  body: { ...session, isRenewAck, topics },
})

export const shareAcknowledgeResponse = message({
  name: 'ShareAcknowledgeResponse',
  apiKey: 79,
  versions: [1, 2],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    ...outcome,
    acquisitionLockTimeoutMs: since(2, int32, 0),
    responses: array(
      struct({ topicId: uuid, partitions: array(struct({ partitionIndex: int32, ...outcome, currentLeader })) }),
    ),
    nodeEndpoints,
  },
})

export type ShareFetchRequest = Body<typeof shareFetchRequest>
export type ShareFetchResponse = Draft<typeof shareFetchResponse>
export type ShareAcknowledgeRequest = Body<typeof shareAcknowledgeRequest>
export type ShareAcknowledgeResponse = Draft<typeof shareAcknowledgeResponse>
