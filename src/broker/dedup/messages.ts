/** The requests by which any node has a partition's leader store a batch once (docs/formats/added-records.md). */
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import { array, type Body, bool, bytes, int32, int64, message, string, uuid } from '../../wire/messages/schema.ts'
import { outcome } from '../queues/messages.ts'

/** The partition and offset of each record or key that the request had. Both are -1 for one that is not stored. */
const places = { ...outcome, partitions: array(int32), offsets: array(int64) }
/** A request's token, and a time that no record of that request is older than. */
const request = { topicId: uuid, token: string, sinceMs: int64 }

/** Appends those records of a marked batch that are not in the log yet. */
export const appendOnceApi = peerApi(
  'AppendOnce',
  message({
    name: 'AppendOnceRequest',
    ...peerTable('appendOnce'),
    body: {
      ...request,
      partition: int32,
      indexes: string,
      hasIds: bool,
      /** The batch has one record, which an earlier attempt may have sent to another partition. */
      isTopicWide: bool,
      batch: bytes,
    },
  }),
  message({ name: 'AppendOnceResponse', ...peerTable('appendOnce'), body: places }),
)

/**
 * Searches the partitions that one node leads, on behalf of the leader of the partition `asker`. It searches for
 * `idKeys`, or for the token if there are none. REBALANCE_IN_PROGRESS tells the asker to yield to a rival.
 */
export const findAddedApi = peerApi(
  'FindAdded',
  message({
    name: 'FindAddedRequest',
    ...peerTable('findAdded'),
    body: { ...request, asker: int32, partitions: array(int32), idKeys: bytes },
  }),
  message({ name: 'FindAddedResponse', ...peerTable('findAdded'), body: places }),
)

export type AppendOnceRequest = Body<typeof appendOnceApi.request>
export type FindAddedRequest = Body<typeof findAddedApi.request>
export type PlacesResponse = Body<typeof appendOnceApi.response>
