/** The requests by which any node has a partition's leader store a batch once (docs/formats/added-records.md). */

import { outcome } from '../../../engine/api/refusals.ts'
import { nodeApi } from '../../../wire/internal/peer-api.ts'
import {
  array,
  type Body,
  bool,
  bytes,
  int32,
  int64,
  nullableString,
  string,
  tagged,
  uuid,
} from '../../../wire/messages/schema.ts'

/** The partition and offset of each record or key that the request had. Both are -1 for one that is not stored. */
const places = {
  ...outcome,
  partitions: array(int32),
  offsets: array(int64),
  /** For a batch with ids, whether each place has the request's own record. */
  stored: tagged(0, 0, array(bool), []),
}

/** Appends those records of a marked batch that are not in the log yet. */
export const appendOnceApi = nodeApi(
  20_140,
  'AppendOnce',
  {
    topicId: uuid,
    partition: int32,
    token: string,
    /** No batch of the request has an earlier timestamp. */
    sinceMs: int64,
    indexes: string,
    hasIds: bool,
    batch: bytes,
    /** Set if a record has `ifUnfinished`. */
    groupId: tagged(0, 0, nullableString, null),
  },
  places,
)

/**
 * Searches the partitions that one node leads for ids, on behalf of the leader of the partition `asker`.
 * REBALANCE_IN_PROGRESS tells the asker to yield to a rival.
 */
export const findAddedApi = nodeApi(
  20_141,
  'FindAdded',
  { topicId: uuid, asker: int32, partitions: array(int32), idKeys: bytes },
  places,
)

export type AppendOnceRequest = Body<typeof appendOnceApi.request>
export type FindAddedRequest = Body<typeof findAddedApi.request>
export type PlacesResponse = Body<typeof appendOnceApi.response>
