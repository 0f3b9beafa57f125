/**
 * Messages between nodes for `GET` and `SKIP`. A group's coordinator holds its cursors, and hands out records to the
 * text listeners of all nodes.
 */

import type { Refused } from '../../engine/api/refusals.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import {
  array,
  bool,
  bytes,
  int8,
  int16,
  int32,
  int64,
  nullableBytes,
  string,
  struct,
  tagged,
  uuid,
} from '../../wire/messages/schema.ts'

/**
 * Identifies the requesting node and its process. With `number` it identifies one Take request, so that a retry gets
 * the same record.
 */
const taker = { nodeId: int32, boot: int64 }

export const takeApi = nodeApi(
  20_000,
  'Take',
  {
    ...taker,
    /**
     * Lets the coordinator detect that the requesting node restarted, and so will never report whether the record
     * reached the client.
     */
    incarnation: int64,
    number: int64,
    groupId: string,
    topicId: uuid,
    wanted: int8,
    /** How many commands wait for a record. They have the numbers from `number` on. The response may serve fewer. */
    count: tagged(0, 0, int32, 1),
  },
  {
    errorCode: int16,
    /** Explains the error, or why the record is not text. */
    message: string,
    /** The coordinator node, which reserves the record until a Settle request reports whether it was delivered. */
    nodeId: int32,
    outcome: int8,
    text: nullableBytes,
    /** The records for the first commands. The other fields are for the command after them. */
    textsBefore: tagged(0, 0, array(bytes), []),
  },
)
export const settleApi = nodeApi(
  20_001,
  'Settle',
  /** Reports whether the records from earlier Take requests were sent to the clients. */
  { ...taker, takes: array(struct({ number: int64, isSent: bool })) },
  { errorCode: int16 },
)
export const leaveApi = nodeApi(
  20_002,
  'Leave',
  /**
   * A group's new coordinator requests the cursor positions from the previous coordinators. Those then stop handing out
   * records for the groups of that offsets topic partition. With `hasBegun`, the new coordinator confirms that it has
   * taken the positions over.
   */
  { groupId: string, topicId: uuid, partition: int32, epoch: int32, hasBegun: bool },
  /** An absent offset is encoded as -1. */
  {
    errorCode: int16,
    places: array(struct({ partition: int32, ours: array(int64), offset: int64, sent: array(int64) })),
  },
)

/** On the wire, the Take request's `wanted` and the response's `outcome` are indexes into these lists. */
export const wantedKinds = ['text', 'no text', 'nothing'] as const
export const outcomeKinds = ['refused', 'text', 'passed', 'nothing', 'no text', 'good'] as const

/**
 * The kind of record to take: `GET` takes one that is valid text, and `SKIP` one that is not. A stopping node sends
 * 'nothing' only to make the group's next coordinator take over the cursors.
 */
export type TakeKind = 'text' | 'no text' | 'nothing'

export type Taken =
  | { readonly is: 'text'; readonly text: string; readonly settled: (isSent: boolean) => void }
  | { readonly is: 'passed'; readonly settled: (isSent: boolean) => void }
  | { readonly is: 'nothing' }
  /** For `GET`: the next record is not text. It stays at the cursor until it is skipped. */
  | { readonly is: 'no text'; readonly why: string }
  /** For `SKIP`: the next record is valid text and was not skipped. The next `GET` returns it. */
  | { readonly is: 'good' }
  | { readonly is: 'refused'; readonly refusal: Refused }
