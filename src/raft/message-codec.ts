/**
 * The wire encoding of Raft messages (docs/formats/peer.md). Decoding checks only the format. The core validates the
 * values (`message-check.ts`).
 */
import type { DiskId, LogIndex, NodeId, Term } from '../base/ids.ts'
import { betweenNodes, type Kinds, kind, PeerMessageUnionCodec } from '../wire/kinds.ts'
import {
  array,
  bool,
  bytes,
  int8,
  int32,
  int64,
  message,
  nullableSince,
  struct,
  type Type,
  tagged,
  uint32,
  uuid,
} from '../wire/messages/schema.ts'
import type { MemberWithRole } from './membership.ts'
import type { Message } from './messages.ts'
import type { RaftEntry } from './storage.ts'

const nodeId = int32 as Type<NodeId>
const diskId = uuid as unknown as Type<DiskId>
const term = int64 as Type<Term>
const index = int64 as Type<LogIndex>
const entryType = int8 as Type<RaftEntry['type']>

const member = struct({ nodeId, diskId })
const envelope = { from: member, to: member, term }

const named = (name: string) => ({ ...betweenNodes, name }) as const

const snapshotChunk = message({
  ...named('SnapshotChunk'),
  body: {
    ...envelope,
    index,
    indexTerm: term,
    membership: array(struct({ nodeId, diskId, isVoter: bool })),
    position: int64,
    bytesTotal: int64,
    checksum: uint32,
    data: bytes,
  },
})

const flag = tagged(0, 0, bool, false)

const answer = (code: number, name: string): Kinds<Message>['voteReply'] =>
  kind(
    code,
    message({ ...named(name), body: { ...envelope, isGranted: bool, isConditional: flag } }),
    fields => fields,
    ({ isConditional, ...rest }) => (isConditional ? { ...rest, isConditional } : rest),
  )

const kinds: Kinds<Message> = {
  preVote: kind(
    16,
    message({
      ...named('PreVote'),
      body: {
        ...envelope,
        lastIndex: index,
        lastTerm: term,
        isDamaged: flag,
        choosesBackup: tagged(1, 0, bool, false),
      },
    }),
    fields => fields,
    ({ isDamaged, choosesBackup, ...rest }) => ({
      ...rest,
      ...(isDamaged && { isDamaged }),
      ...(choosesBackup && { choosesBackup }),
    }),
  ),
  preVoteReply: answer(17, 'PreVoteReply'),
  vote: kind(
    18,
    message({ ...named('Vote'), body: { ...envelope, lastIndex: index, lastTerm: term, isTransfer: bool } }),
  ),
  voteReply: answer(19, 'VoteReply'),
  append: kind(
    20,
    message({
      ...named('Append'),
      body: {
        ...envelope,
        previousIndex: index,
        previousTerm: term,
        entries: array(struct({ term, index, type: entryType, data: bytes })),
        commit: index,
      },
    }),
  ),
  appendAck: kind(21, message({ ...named('AppendAck'), body: { ...envelope, index } })),
  appendReject: kind(
    22,
    message({
      ...named('AppendReject'),
      body: { ...envelope, previousIndex: index, hintIndex: index, hintTerm: term },
    }),
  ),
  heartbeat: kind(
    23,
    message({
      ...named('Heartbeat'),
      body: {
        ...envelope,
        commit: index,
        round: int64,
        applied: nullableSince(0, struct({ index, checksum: uint32 })),
      },
    }),
  ),
  heartbeatAck: kind(24, message({ ...named('HeartbeatAck'), body: { ...envelope, round: int64 } })),
  snapshotChunk: kind(
    25,
    snapshotChunk,
    ({ membership, ...chunk }) => ({ ...chunk, membership: membership.map(toRow) }),
    ({ membership, ...chunk }) => ({ ...chunk, membership: membership.map(toSeat) }),
  ),
  snapshotAck: kind(26, message({ ...named('SnapshotAck'), body: { ...envelope, index, position: int64 } })),
  timeoutNow: kind(27, message({ ...named('TimeoutNow'), body: envelope })),
}

const toRow = ({ nodeId, diskId, role }: MemberWithRole) => ({ nodeId, diskId, isVoter: role === 'voter' })
const toSeat = ({ isVoter, ...seat }: ReturnType<typeof toRow>): MemberWithRole => ({
  ...seat,
  role: isVoter ? 'voter' : 'learner',
})

export const raftCodec = new PeerMessageUnionCodec<Message>(kinds)
