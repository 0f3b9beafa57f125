/**
 * Encodes and decodes the messages of segment replication (docs/formats/peer.md). Record batches follow their message
 * in their stored form, and the decoder reads their offsets and producer fields from the batch headers.
 */
import type { Offset, SegmentId } from '../base/ids.ts'
import { originFields, producerSchema } from '../log/producers/producer-schema.ts'
import type { ProducerState } from '../log/producers/producers.ts'
import { betweenNodes, enumIndexOf, enumValueAt, type Kinds, kind, PeerMessageUnionCodec } from '../wire/kinds.ts'
import {
  array,
  bool,
  int8,
  int32,
  int64,
  message,
  nullableArray,
  struct,
  type Type,
  tagged,
  uint32,
  uuid,
} from '../wire/messages/schema.ts'
import type { BatchOrigin, StoredBatch } from '../wire/record-batch.ts'
import type { Batch, ChainMessage, ReplicaCondition, Unfit } from './messages.ts'
import { batchOf, payloadOf } from './payload.ts'

const segmentId = int64 as Type<SegmentId>
const offset = int64 as Type<Offset>
const partitionId = struct({ topicId: uuid, index: int32 })

const producers = nullableArray(producerSchema as Type<ProducerState>)

/** The origins of a message's batches, each with the batch's index in the message. */
const origins = tagged(1, 0, array(struct({ index: int32, ...originFields })))
type Origin = BatchOrigin & { readonly index: number }

function originsOf(batches: readonly Batch[]): Origin[] {
  const origins: Origin[] = []
  for (let index = 0; index < batches.length; index++) {
    const { origin } = batches[index]!
    if (origin !== undefined) origins.push({ index, receiver: origin.receiver, fingerprint: origin.fingerprint })
  }
  return origins
}

function batchesOf(stored: readonly StoredBatch[], origins: readonly Origin[]): Batch[] {
  for (const { index, receiver, fingerprint } of origins) {
    const header: { origin?: BatchOrigin | undefined } | undefined = stored[index]?.header
    if (header !== undefined) header.origin = { receiver, fingerprint }
  }
  return stored.map(batchOf)
}

/** On the wire, a value is encoded as its index in these lists. */
const reasons: readonly Unfit[] = ['dirty', 'damaged', 'stranger']
const standings: readonly ReplicaCondition[] = ['clean', ...reasons]

const named = (name: string) => ({ ...betweenNodes, name }) as const
const ofSegment = { segment: segmentId, epoch: int64 }
/** A null epoch is encoded as -1. */
const toEpoch = (epoch: number | null) => epoch ?? -1
const fromEpoch = (epoch: number) => (epoch < 0 ? null : epoch)

const kinds: Kinds<ChainMessage> = {
  append: kind(
    32,
    message({
      ...named('ChainAppend'),
      body: {
        partition: partitionId,
        ...ofSegment,
        segmentBase: offset,
        commit: offset,
        producers,
        mayWait: tagged(0, 0, bool, false),
        origins,
      },
    }),
    // The fields are listed explicitly, because this runs for each batch and a spread would cost more than the
    // encoding.
    ({ partition, segment, epoch, segmentBase, commit, producers, batches }) => {
      const mayWait = batches.length > 0 && batches.every(batch => payloadOf(batch).mayWait === true)
      return { partition, segment, epoch, segmentBase, commit, producers, mayWait, origins: originsOf(batches) }
    },
    ({ partition, segment, epoch, segmentBase, commit, producers, mayWait, origins }, stored) => {
      if (mayWait) for (const batch of stored) Object.assign(batch, { mayWait })
      return { partition, segment, epoch, segmentBase, commit, producers, batches: batchesOf(stored, origins) }
    },
  ),
  ack: kind(33, message({ ...named('ChainAck'), body: { ...ofSegment, end: offset } })),
  gap: kind(34, message({ ...named('ChainGap'), body: { ...ofSegment, end: offset } })),
  fenced: kind(35, message({ ...named('ChainFenced'), body: { ...ofSegment, fenceEpoch: int64 } })),
  unfit: kind(
    36,
    message({ ...named('ChainUnfit'), body: { ...ofSegment, reason: int8 } }),
    ({ reason, ...row }) => ({ ...row, reason: enumIndexOf(reasons, reason) }),
    ({ reason, ...row }) => ({ ...row, reason: enumValueAt(reasons, reason) }),
  ),
  commits: kind(
    37,
    message({ ...named('ChainCommits'), body: { commits: array(struct({ ...ofSegment, commit: offset })) } }),
  ),
  fence: kind(
    38,
    message({ ...named('ChainFence'), body: { partition: partitionId, ...ofSegment, segmentBase: offset } }),
  ),
  fenceReply: kind(
    39,
    message({ ...named('ChainFenceReply'), body: { ...ofSegment, standing: int8, end: offset, commit: offset } }),
    ({ standing, ...row }) => ({ ...row, standing: enumIndexOf(standings, standing) }),
    ({ standing, ...row }) => ({ ...row, standing: enumValueAt(standings, standing) }),
  ),
  recoveryAppend: kind(
    40,
    message({
      ...named('ChainRecoveryAppend'),
      body: {
        partition: partitionId,
        ...ofSegment,
        segmentBase: offset,
        producers,
        commit: tagged(0, 0, offset, 0 as Offset),
        origins,
      },
    }),
    ({ batches, ...row }) => ({ ...row, origins: originsOf(batches) }),
    ({ origins, ...row }, stored) => ({ ...row, batches: batchesOf(stored, origins) }),
  ),
  recoveryAck: kind(41, message({ ...named('ChainRecoveryAck'), body: { ...ofSegment, end: offset, isGap: bool } })),
  read: kind(
    42,
    message({ ...named('ChainRead'), body: { ...ofSegment, from: offset, bytesMax: int64 } }),
    ({ epoch, ...row }) => ({ ...row, epoch: toEpoch(epoch) }),
    ({ epoch, ...row }) => ({ ...row, epoch: fromEpoch(epoch) }),
  ),
  readReply: kind(
    43,
    message({ ...named('ChainReadReply'), body: { ...ofSegment, from: offset, producers, origins } }),
    ({ batches, epoch, ...row }) => ({ ...row, epoch: toEpoch(epoch), origins: originsOf(batches) }),
    ({ epoch, origins, ...row }, stored) => ({ ...row, epoch: fromEpoch(epoch), batches: batchesOf(stored, origins) }),
  ),
  summary: kind(44, message({ ...named('ChainSummary'), body: { ...ofSegment, end: offset } })),
  summaryReply: kind(
    45,
    message({
      ...named('ChainSummaryReply'),
      body: { ...ofSegment, end: offset, bytes: int64, maxTimestamp: int64, checksum: uint32 },
    }),
  ),
  producers: kind(46, message({ ...named('ChainProducers'), body: { segment: segmentId } })),
  producersReply: kind(
    47,
    message({ ...named('ChainProducersReply'), body: { segment: segmentId, end: offset, producers } }),
  ),
}

export const chainCodec = new PeerMessageUnionCodec<ChainMessage>(kinds)
