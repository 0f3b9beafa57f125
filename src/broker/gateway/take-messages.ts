/**
 * What nodes say to each other about `GET` and `SKIP`: whoever coordinates a group has its cursors, and gives out records to the
 * text doors of all nodes.
 */

import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import {
  array,
  bool,
  int8,
  int16,
  int32,
  int64,
  message,
  nullableBytes,
  string,
  struct,
  uuid,
} from '../../wire/messages/schema.ts'
import type { Refused } from './outcomes.ts'

/** A node and its boot, and the number that it gave the take: asked for again, the same record comes. */
const taker = { nodeId: int32, boot: int64 }

const takeRequest = message({
  name: 'TakeRequest',
  ...peerTable('take'),
  /** The incarnation: when the cluster knows a later one, nobody will say what became of the reply. */
  body: { ...taker, incarnation: int64, number: int64, groupId: string, topicId: uuid, wanted: int8 },
})

const takeResponse = message({
  name: 'TakeResponse',
  ...peerTable('take'),
  body: {
    errorCode: int16,
    /** Why there is no text, or what the error means. */
    message: string,
    /** Who has it until it is settled. */
    nodeId: int32,
    outcome: int8,
    text: nullableBytes,
  },
})

/** What became of replies. */
const settleRequest = message({
  name: 'SettleRequest',
  ...peerTable('settle'),
  body: { ...taker, takes: array(struct({ number: int64, isSent: bool })) },
})

const settleResponse = message({ name: 'SettleResponse', ...peerTable('settle'), body: { errorCode: int16 } })

/**
 * A new coordinator asks for the places of its predecessors, who give nothing out of that partition's groups from then on; and says when
 * it has begun with them.
 */
const leaveRequest = message({
  name: 'LeaveRequest',
  ...peerTable('leave'),
  body: { groupId: string, topicId: uuid, partition: int32, epoch: int32, hasBegun: bool },
})

/** -1 for an offset that there is not. */
const leaveResponse = message({
  name: 'LeaveResponse',
  ...peerTable('leave'),
  body: {
    errorCode: int16,
    places: array(struct({ partition: int32, ours: array(int64), offset: int64, sent: array(int64) })),
  },
})

export const takeApi = peerApi('Take', takeRequest, takeResponse)
export const settleApi = peerApi('Settle', settleRequest, settleResponse)
export const leaveApi = peerApi('Leave', leaveRequest, leaveResponse)

/** As their places in this list. */
export const wantedKinds = ['text', 'no text', 'nothing'] as const
export const outcomeKinds = ['refused', 'text', 'passed', 'nothing', 'no text', 'good'] as const

/** `GET` wants a record that is text, `SKIP` one that is not; nothing, a node that stops: that the next coordinator begins. */
export type Wanted = 'text' | 'no text' | 'nothing'

export type Taken =
  | { readonly is: 'text'; readonly text: string; readonly settled: (isSent: boolean) => void }
  | { readonly is: 'passed'; readonly settled: (isSent: boolean) => void }
  | { readonly is: 'nothing' }
  /** For `GET`: it stays where it is until it is skipped. */
  | { readonly is: 'no text'; readonly why: string }
  /** For `SKIP`: the next `GET` gives it out. */
  | { readonly is: 'good' }
  | { readonly is: 'refused'; readonly refusal: Refused }
