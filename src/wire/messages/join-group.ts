/**
 * JoinGroup (11): a member joins a group. The coordinator responds once all members have joined, and gives the leader
 * every member's metadata.
 *
 * - v1: a rebalance timeout separate from the session timeout. v2: throttle time. v3: throttling begins after the
 *   response is sent.
 * - v4: a new member first receives its id, and then joins again with it (KIP-394). v5: static members. v6: flexible.
 * - v7: the response has the protocol type, and its protocol name may be null. v8: the reason for joining.
 * - v9: the leader may be told to skip the assignment (KIP-814).
 */
import {
  array,
  type Body,
  bool,
  bytes,
  type Draft,
  essential,
  int16,
  int32,
  message,
  nullableSince,
  nullableString,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const joinGroupRequest = message({
  name: 'JoinGroupRequest',
  apiKey: 11,
  versions: [0, 9],
  flexibleSince: 6,
  body: {
    groupId: string,
    sessionTimeoutMs: int32,
    rebalanceTimeoutMs: since(1, int32, -1),
    memberId: string,
    groupInstanceId: essential(since(5, nullableString, null)),
    protocolType: string,
    protocols: array(struct({ name: string, metadata: bytes })),
    reason: since(8, nullableString, null),
  },
})

export const joinGroupResponse = message({
  name: 'JoinGroupResponse',
  apiKey: 11,
  versions: [0, 9],
  flexibleSince: 6,
  body: {
    throttleTimeMs: since(2, int32, 0),
    errorCode: int16,
    generationId: withDefault(int32, -1),
    protocolType: since(7, nullableString, null),
    protocolName: nullableSince(7, string),
    leader: string,
    skipAssignment: essential(since(9, bool, false)),
    memberId: string,
    members: array(struct({ memberId: string, groupInstanceId: since(5, nullableString, null), metadata: bytes })),
  },
})

export type JoinGroupRequest = Body<typeof joinGroupRequest>
export type JoinGroupResponse = Draft<typeof joinGroupResponse>
