/** For tests: any message that nodes send each other. A kind that is missing here does not compile. */

import type { DiskId, LogIndex, NodeId, Offset, SegmentId, Term, TopicId } from '../../base/ids.ts'
import { ropeFrom } from '../../base/rope.ts'
import fc from '../../base/testing/fast-check.ts'
import type { Batch, ChainMessage, ReplicaCondition, Unfit } from '../../chain/messages.ts'
import { batchOf } from '../../chain/payload.ts'
import type { SealReason } from '../../chain/segment.ts'
import type { Message as RaftMessage } from '../../raft/messages.ts'
import { entryTypes } from '../../raft/storage.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import type { FieldsOf } from '../../wire/kinds.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { PeerMessage } from '../peer-messages.ts'

type Union = { readonly type: string }
type Fields<M extends Union> = { readonly [Type in M['type']]: fc.Arbitrary<FieldsOf<M, Type>> }
type OwnMessage = Exclude<PeerMessage, { readonly type: 'raft' | 'chain' }>

const count = fc.oneof(fc.nat(300), fc.constantFrom(0xffff_ffff, 0x1_0000_0000, 2 ** 48), fc.maxSafeNat())
const int32 = fc.nat()
const uint32 = fc.integer({ min: 0, max: 0xffff_ffff })
const hex = fc.uint8Array({ minLength: 16, maxLength: 16 }).map(bytes => Buffer.from(bytes).toString('hex'))
const bytes = fc.uint8Array({ maxLength: 40 }).map(array => Buffer.from(array))
const as = <T>(arbitrary: fc.Arbitrary<unknown>) => arbitrary as fc.Arbitrary<T>

const nodeId = as<NodeId>(int32)
const diskId = as<DiskId>(hex)
const topicId = as<TopicId>(hex)
const offset = as<Offset>(count)
const segment = as<SegmentId>(count)
const term = as<Term>(count)
const index = as<LogIndex>(count)

const member = fc.record({ nodeId, diskId })
const envelope = { from: member, to: member, term }
const preVote = { ...envelope, lastIndex: index, lastTerm: term }
const answer = fc.oneof(
  fc.record({ ...envelope, isGranted: fc.boolean() }),
  fc.record({ ...envelope, isGranted: fc.constant(false), isConditional: fc.constant(true as const) }),
)
const raftMessages: Fields<RaftMessage> = {
  preVote: fc.oneof(fc.record(preVote), fc.record({ ...preVote, isDamaged: fc.constant(true as const) })),
  preVoteReply: answer,
  vote: fc.record({ ...envelope, lastIndex: index, lastTerm: term, isTransfer: fc.boolean() }),
  voteReply: answer,
  append: fc.record({
    ...envelope,
    previousIndex: index,
    previousTerm: term,
    entries: fc.array(fc.record({ term, index, type: fc.constantFrom(...Object.values(entryTypes)), data: bytes }), {
      maxLength: 4,
    }),
    commit: index,
  }),
  appendAck: fc.record({ ...envelope, index }),
  appendReject: fc.record({ ...envelope, previousIndex: index, hintIndex: index, hintTerm: term }),
  heartbeat: fc.record({
    ...envelope,
    commit: index,
    round: count,
    applied: fc.option(fc.record({ index, checksum: uint32 })),
  }),
  heartbeatAck: fc.record({ ...envelope, round: count }),
  snapshotChunk: fc.record({
    ...envelope,
    index,
    indexTerm: term,
    membership: fc.array(fc.record({ nodeId, diskId, role: fc.constantFrom('voter', 'learner') }), { maxLength: 4 }),
    position: count,
    bytesTotal: count,
    checksum: uint32,
    data: bytes,
  }),
  snapshotAck: fc.record({ ...envelope, index, position: count }),
  timeoutNow: fc.record(envelope),
}

const symptom = fc.record({ kind: fc.constantFrom('cpu', 'lag'), nodeId, peerId: nodeId })
const conditions = { slowdown: int32, symptoms: fc.array(symptom, { maxLength: 3 }) }
const partition = fc.record({ topicId, index: int32 })
const ofSegment = { segment, epoch: count }
const origin = { receiver: int32, fingerprint: fc.maxSafeNat() }
const batch: fc.Arbitrary<Batch> = fc
  .record({
    baseOffset: fc.nat(),
    producerId: fc.integer({ min: -1, max: 9 }),
    value: bytes,
    records: fc.nat(3),
    from: fc.option(fc.record(origin)),
  })
  .map(({ value, records, from, ...options }) => {
    const stored = buildBatch(
      Array.from({ length: records + 1 }, () => ({ value })),
      options,
    )
    return batchOf({
      header: { ...readBatchHeader(stored), ...(from && { origin: { ...from } }) },
      bytes: ropeFrom([stored]),
    })
  })
const batches = fc.array(batch, { maxLength: 3 })
const stored = { firstSequence: int32, lastSequence: int32, base: offset, end: offset }
const producer = fc.record({
  producerId: count,
  epoch: fc.nat(0x7fff),
  seenAtMs: count,
  batches: fc.array(fc.record(stored), { maxLength: 5 }),
  coordinatorEpoch: int32,
  transactionStart: fc.oneof(offset, fc.constant(-1 as const)),
  unsequencedEnd: count,
  fingerprinted: fc.array(fc.record({ ...stored, ...origin }), { maxLength: 2 }),
})
const producers = fc.option(fc.array(producer, { maxLength: 3 }))
const reason = fc.constantFrom<Unfit>('dirty', 'damaged', 'stranger')
const chainMessages: Fields<ChainMessage> = {
  append: fc.record({ partition, ...ofSegment, segmentBase: offset, batches, commit: offset, producers }),
  ack: fc.record({ ...ofSegment, end: offset }),
  gap: fc.record({ ...ofSegment, end: offset }),
  fenced: fc.record({ ...ofSegment, fenceEpoch: count }),
  unfit: fc.record({ ...ofSegment, reason }),
  commits: fc.record({ commits: fc.array(fc.record({ ...ofSegment, commit: offset }), { maxLength: 4 }) }),
  fence: fc.record({ partition, ...ofSegment, segmentBase: offset }),
  fenceReply: fc.record({
    ...ofSegment,
    standing: fc.oneof(fc.constant<ReplicaCondition>('clean'), reason),
    end: offset,
    commit: offset,
  }),
  recoveryAppend: fc.record({ partition, ...ofSegment, segmentBase: offset, commit: offset, batches, producers }),
  recoveryAck: fc.record({ ...ofSegment, end: offset, isGap: fc.boolean() }),
  read: fc.record({ segment, epoch: fc.option(count), from: offset, bytesMax: count }),
  readReply: fc.record({ segment, epoch: fc.option(count), from: offset, batches, producers }),
  summary: fc.record({ ...ofSegment, end: offset }),
  summaryReply: fc.record({
    ...ofSegment,
    end: offset,
    bytes: count,
    maxTimestamp: fc.oneof(fc.constant(-1), count),
    checksum: uint32,
  }),
  producers: fc.record({ segment }),
  producersReply: fc.record({ segment, end: offset, producers }),
}

const replica = fc.record({ nodeId, diskId, incarnation: count })
const placement = fc.record({
  writer: nodeId,
  writerIncarnation: count,
  replicas: fc.array(replica, { maxLength: 3 }),
  ackQuorum: int32,
})
const order: fc.Arbitrary<Extract<OwnMessage, { readonly type: 'order' }>['event']> = fc.oneof(
  fc.record({
    type: fc.constant('placement' as const),
    partition,
    reason: fc.constantFrom<SealReason>('rotation', 'replica joined'),
    next: fc.option(placement),
  }),
  fc.record({
    type: fc.constant('recover' as const),
    partition,
    segment,
    next: placement,
    spares: fc.array(replica, { maxLength: 2 }),
  }),
  fc.record({
    type: fc.constant('repair' as const),
    partition,
    segment,
    sources: fc.array(nodeId, { maxLength: 3 }),
  }),
)
const ownMessages: Fields<OwnMessage> = {
  acks: fc.record({ acks: fc.array(fc.record({ ...ofSegment, end: offset }), { maxLength: 3 }) }),
  propose: fc.record({ requestId: topicId, command: bytes, origin: nodeId, hops: fc.nat(3) }),
  proposed: fc.record({
    requestId: topicId,
    outcome: fc.oneof(
      fc.record({ ok: fc.constant(true as const), value: count }),
      fc.record({
        ok: fc.constant(false as const),
        error: fc.constantFrom('STALE' as const, 'UNKNOWN' as const),
        message: fc.string({ maxLength: 20 }),
      }),
    ),
    recordedIncarnation: count,
  }),
  renew: fc.record({
    incarnation: count,
    sentAtMs: fc.double({ min: 0, noNaN: true }),
    isFull: fc.boolean(),
    wasFull: fc.boolean(),
    lacksStore: fc.boolean(),
    awaited: fc.array(
      partition.map(({ topicId }) => topicId),
      { maxLength: 3 },
    ),
    ...conditions,
    totalBytes: fc.nat(),
    freeBytes: fc.nat(),
    load: fc.option(
      fc.record({
        bytesIn: count,
        bytesOut: count,
        busiest: fc.array(fc.record({ partition, bytes: count, zone: fc.constantFrom('', 'eu-west-1a') }), {
          maxLength: 3,
        }),
      }),
    ),
  }),
  granted: fc.record({
    incarnation: count,
    sentAtMs: fc.double({ noNaN: true }),
    knownThrough: count,
    leaseMs: int32,
    ...conditions,
    full: fc.array(nodeId, { maxLength: 3 }),
    withoutStore: fc.array(nodeId, { maxLength: 3 }),
    wereFull: fc.array(nodeId, { maxLength: 3 }),
    balance: fc.option(
      fc.record({
        loads: fc.array(fc.record({ nodeId, bytesIn: count, bytesOut: count }), { maxLength: 3 }),
        moves: fc.array(fc.record({ partition, from: nodeId, to: nodeId }), { maxLength: 3 }),
        isSettled: fc.boolean(),
      }),
    ),
  }),
  order: fc.record({ incarnation: count, event: order }),
  askCommit: fc.record({ token: count }),
  commit: fc.record({ token: count, index: fc.option(index) }),
  leaving: fc.record({ incarnation: count }),
  synced: fc.record({ diskId, incarnation: count, group: count }),
  askStored: fc.record({ applied: count }),
  stored: fc.record({ era: count, applied: count, nextProducerId: count }),
  askTime: fc.record({ sentAtMs: count }),
  time: fc.record({ sentAtMs: count, wallMs: count, clusterMs: count }),
}

function typed<M extends Union>(fields: Fields<M>): [string, fc.Arbitrary<M>][] {
  const entries = Object.entries(fields) as [string, fc.Arbitrary<object>][]
  return entries.map(([type, arbitrary]) => [type, arbitrary.map(rest => ({ type, ...rest }) as unknown as M)])
}

/** By what people call them: `raft vote`, `chain append`, `renew`. */
export const anyPeerMessage: ReadonlyMap<string, fc.Arbitrary<PeerMessage>> = new Map([
  ...typed(raftMessages).map(
    ([type, of]) => [`raft ${type}`, of.map((message): PeerMessage => ({ type: 'raft', message }))] as const,
  ),
  ...typed(chainMessages).map(
    ([type, of]) => [`chain ${type}`, of.map((message): PeerMessage => ({ type: 'chain', message }))] as const,
  ),
  ...typed(ownMessages),
])
