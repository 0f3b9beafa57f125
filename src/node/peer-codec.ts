/**
 * The wire encoding of all messages between nodes (docs/formats/peer.md): those of Raft, of partition replication, and
 * of the node itself, such as leases. Each kind has a unique number. Numbers below 16 belong to the connection itself
 * (`wire/peer.ts`).
 */

import type { LogIndex, Offset } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { chainCodec } from '../chain/message-codec.ts'
import { payloadOf } from '../chain/payload.ts'
import type { Outcome } from '../cluster/commands.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import type { Symptom } from '../cluster/control/sickness.ts'
import type { Refusal } from '../cluster/outcome.ts'
import { diskId, nodeId, placement, replica, sealReason, segmentId } from '../cluster/state/record-schemas.ts'
import { raftCodec } from '../raft/message-codec.ts'
import { betweenNodes, type Kinds, kind, PeerMessageUnionCodec, peerVersions } from '../wire/kinds.ts'
import {
  array,
  type Body,
  bool,
  bytes,
  float64,
  int8,
  int32,
  int64,
  message,
  nullableSince,
  string,
  struct,
  type Type,
  tagged,
  uuid,
} from '../wire/messages/schema.ts'
import { type PeerFrame, type ReceivedFrame, writePeerFrame } from '../wire/peer.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import { WireReader } from '../wire/reader.ts'
import type { PeerMessage } from './peer-messages.ts'

type OwnMessage = Exclude<PeerMessage, { readonly type: 'raft' | 'chain' }>

const named = (name: string) => ({ ...betweenNodes, name }) as const
const refusal = string as unknown as Type<Refusal | ''>
const partition = struct({ topicId: uuid, index: int32 })

const throughput = { bytesIn: int64, bytesOut: int64 }
const loadReport = struct({
  ...throughput,
  busiest: array(struct({ partition, bytes: int64, zone: tagged(0, 0, string, '') })),
})
const balanceStatus = struct({
  loads: array(struct({ nodeId, ...throughput })),
  moves: array(struct({ partition, from: nodeId, to: nodeId })),
  isSettled: bool,
})

const proposed = message({
  ...named('Proposed'),
  body: {
    requestId: uuid,
    outcome: struct({ ok: bool, value: int64, error: refusal, message: string }),
    recordedIncarnation: int64,
  },
})

/** Exactly one of `placement`, `recover` and `repair` is set. */
const order = message({
  ...named('Order'),
  body: {
    incarnation: int64,
    placement: nullableSince(0, struct({ partition, reason: sealReason, next: nullableSince(0, placement) })),
    recover: nullableSince(0, struct({ partition, segment: segmentId, next: placement, spares: array(replica) })),
    repair: nullableSince(0, struct({ partition, segment: segmentId, sources: array(nodeId) })),
  },
})

const conditions = {
  slowdown: tagged(30, 0, int32, 1),
  symptoms: tagged(31, 0, array(struct({ kind: string as Type<Symptom['kind']>, nodeId, peerId: nodeId })), []),
}

/** The first protocol version with `acks`. A node with an earlier one gets them singly. */
export const acksVersion = 3

const kinds: Kinds<OwnMessage> = {
  acks: kind(
    48,
    message({
      ...named('Acks'),
      versions: [acksVersion, peerVersions[1]],
      body: { acks: array(struct({ segment: segmentId, epoch: int64, end: int64 as Type<Offset> })) },
    }),
  ),
  propose: kind(
    64,
    message({
      ...named('Propose'),
      body: { requestId: uuid, command: bytes, origin: nodeId, hops: int8 },
    }),
  ),
  proposed: kind(
    65,
    proposed,
    ({ outcome, ...row }) => ({ ...row, outcome: { value: 0, error: '' as const, message: '', ...outcome } }),
    ({ outcome, ...row }) => ({ ...row, outcome: toOutcome(outcome) }),
  ),
  renew: kind(
    66,
    message({
      ...named('Renew'),
      body: {
        incarnation: int64,
        sentAtMs: float64,
        isFull: tagged(0, 0, bool, false),
        wasFull: tagged(1, 0, bool, false),
        load: tagged(2, 0, nullableSince(0, loadReport), null),
        totalBytes: tagged(8, 0, float64, 0),
        freeBytes: tagged(9, 0, float64, 0),
        lacksStore: tagged(20, 0, bool, false),
        ...conditions,
        awaited: tagged(40, 0, array(uuid), []),
      },
    }),
  ),
  granted: kind(
    67,
    message({
      ...named('Granted'),
      body: {
        incarnation: int64,
        sentAtMs: float64,
        knownThrough: int64,
        full: tagged(0, 0, array(nodeId), []),
        wereFull: tagged(1, 0, array(nodeId), []),
        balance: tagged(2, 0, nullableSince(0, balanceStatus), null),
        withoutStore: tagged(20, 0, array(nodeId), []),
        ...conditions,
        leaseMs: tagged(32, 0, int32, 0),
      },
    }),
  ),
  order: kind(
    68,
    order,
    ({ incarnation, event }) => ({ incarnation, ...fromEvent(event) }),
    ({ incarnation, ...events }) => ({ incarnation, event: toEvent(events) }),
  ),
  askCommit: kind(69, message({ ...named('AskCommit'), body: { token: int64 } })),
  commit: kind(
    70,
    message({ ...named('Commit'), body: { token: int64, index: int64 } }),
    ({ token, index }) => ({ token, index: index ?? -1 }),
    ({ token, index }) => ({ token, index: index < 0 ? null : (index as LogIndex) }),
  ),
  leaving: kind(71, message({ ...named('Leaving'), body: { incarnation: int64 } })),
  askStored: kind(110, message({ ...betweenNodes, name: 'AskStored', body: { applied: int64 } })),
  stored: kind(
    111,
    message({ ...betweenNodes, name: 'Stored', body: { era: int64, applied: int64, nextProducerId: int64 } }),
  ),
  synced: kind(74, message({ ...betweenNodes, name: 'Synced', body: { diskId, incarnation: int64, group: int64 } })),
  askTime: kind(72, message({ ...betweenNodes, name: 'AskTime', body: { sentAtMs: float64 } })),
  time: kind(
    73,
    message({ ...betweenNodes, name: 'Time', body: { sentAtMs: float64, wallMs: float64, clusterMs: float64 } }),
  ),
}

type Events = Omit<Body<typeof order>, 'incarnation'>
type OutcomeRow = Body<typeof proposed>['outcome']

const ownCodec = new PeerMessageUnionCodec<OwnMessage>(kinds)

/** The type codes of all messages between nodes. A test checks that none is used twice. */
export const peerMessageCodes = [...raftCodec.codes, ...chainCodec.codes, ...ownCodec.codes]

export function encodePeerMessage(message: PeerMessage, version: number): PeerFrame {
  switch (message.type) {
    case 'raft':
      return writePeerFrame(raftCodec.codeOf(message.message), to => raftCodec.write(to, version, message.message))
    case 'chain': {
      const code = chainCodec.codeOf(message.message)
      const batches = 'batches' in message.message ? message.message.batches.map(payloadOf) : []
      return writePeerFrame(code, to => chainCodec.write(to, version, message.message), batches)
    }
    default:
      return writePeerFrame(ownCodec.codeOf(message), to => ownCodec.write(to, version, message))
  }
}

/** Throws `ProtocolError` for a malformed message. */
export function decodePeerMessage({ kind, head, batches }: ReceivedFrame, version: number): PeerMessage {
  const from = new WireReader(ropeOf(head), Number.POSITIVE_INFINITY)
  if (raftCodec.has(kind)) return { type: 'raft', message: raftCodec.read(kind, from, version, batches) }
  if (chainCodec.has(kind)) return { type: 'chain', message: chainCodec.read(kind, from, version, batches) }
  return ownCodec.read(kind, from, version, batches)
}

/** The error names are defined by the metadata. They are not validated, because a newer version may add one. */
function toOutcome({ ok, value, error, message }: OutcomeRow): Outcome {
  return ok ? { ok, value } : { ok, error: error as Refusal, message }
}

function fromEvent(event: ChainOrder): Events {
  const none = { placement: null, recover: null, repair: null }
  switch (event.type) {
    case 'placement':
      return { ...none, placement: event }
    case 'recover':
      return { ...none, recover: event }
    case 'repair':
      return { ...none, repair: event }
  }
}

function toEvent({ placement, recover, repair }: Events): ChainOrder {
  const events: (ChainOrder | null)[] = [
    placement && { type: 'placement', ...placement },
    recover && { type: 'recover', ...recover },
    repair && { type: 'repair', ...repair },
  ]
  const [event, ...more] = events.filter(event => event !== null)
  if (event === undefined || more.length > 0) throw new ProtocolError('an order is exactly one thing')
  return event
}
