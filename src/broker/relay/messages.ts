/** What relays and the nodes that serve them send each other (docs/formats/relay.md). */
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import {
  array,
  type Body,
  bool,
  int8,
  int16,
  int32,
  int64,
  int64Saturating,
  message,
  nullableArray,
  nullableString,
  records,
  string,
  struct,
  tagged,
  uint32,
  uuid,
} from '../../wire/messages/schema.ts'

export const frameKinds = {
  /** To another zone. Its response may travel through the object store. */
  call: 0,
  /** The same, and it may travel so itself. Such calls begin in the order in which they were sent. */
  ordered: 1,
  response: 2,
  /** Stands for a response that will not come. */
  failure: 3,
  /** A call by wire, in order. From feature level 13 on, as are the next two. */
  direct: 4,
  directResponse: 5,
  /** A direct call was not carried out. */
  refusal: 6,
} as const

export const isCall = (kind: number): boolean =>
  kind === frameKinds.call || kind === frameKinds.ordered || kind === frameKinds.direct

/**
 * Carries calls or responses to another node, and is answered at once. Long polls and appends that wait for the store would otherwise use up
 * the few calls that may be under way between two nodes.
 */
export const deliverApi = peerApi(
  'Deliver',
  message({
    name: 'DeliverRequest',
    ...peerTable('deliver'),
    body: {
      from: int32,
      /** The sender cannot use the store at present, and asks for the same. */
      avoidsStore: bool,
      frames: array(struct({ id: int64, kind: int8, length: int32 })),
      /** The frames one after the other; null where they are in the object. */
      bytes: records,
      object: string,
      position: int64,
      crc32c: uint32,
    },
  }),
  message({ name: 'DeliverResponse', ...peerTable('deliver'), body: {} }),
)
export type Delivery = Body<typeof deliverApi.request>

export const relayedAppendApi = peerApi(
  'RelayedAppend',
  message({
    name: 'RelayedAppendRequest',
    ...peerTable('relayedAppend'),
    body: {
      /** The batches of one client connection that keep their order at this leader. */
      stream: int64,
      /** From 1 on, without gaps. */
      number: int64,
      /** When the relay accepted this batch, it knew the outcome of all up to this number. */
      settled: int64,
      zone: string,
      produceVersion: int16,
      transactionalId: nullableString,
      acks: int16,
      timeoutMs: int32,
      topicId: uuid,
      index: int32,
      records,
      /** For a commit that it shares with later batches. */
      mayWait: tagged(0, 0, bool, false),
    },
  }),
  message({
    name: 'RelayedAppendResponse',
    ...peerTable('relayedAppend'),
    body: {
      errorCode: int16,
      message: string,
      recordErrors: array(struct({ batchIndex: int32, batchIndexErrorMessage: string })),
      baseOffset: int64,
      logAppendTimeMs: int64,
      logStartOffset: int64,
      /** The batch is certainly not in the log, and the cause should pass. */
      mayResend: tagged(0, 0, bool, false),
    },
  }),
)

export const relayedReadApi = peerApi(
  'RelayedRead',
  message({
    name: 'RelayedReadRequest',
    ...peerTable('relayedRead'),
    body: {
      maxWaitMs: int32,
      minBytes: int32,
      maxBytes: int32,
      isolationLevel: int8,
      partitions: array(
        struct({
          topicId: uuid,
          partition: int32,
          currentLeaderEpoch: int32,
          fetchOffset: int64Saturating,
          bytesMax: int32,
        }),
      ),
    },
  }),
  message({
    name: 'RelayedReadResponse',
    ...peerTable('relayedRead'),
    body: {
      /** In the order of the request. */
      partitions: array(
        struct({
          errorCode: int16,
          highWatermark: int64,
          lastStableOffset: int64,
          logStartOffset: int64,
          aborted: nullableArray(struct({ producerId: int64, firstOffset: int64 })),
          records,
        }),
      ),
    },
  }),
)

/** A client's request and its response, each with its header and without its length. */
export const envelopeApi = peerApi(
  'Envelope',
  message({
    name: 'EnvelopeRequest',
    ...peerTable('envelope'),
    body: { connection: int64, principal: string, alias: nullableString, clientHost: string, request: records },
  }),
  message({ name: 'EnvelopeResponse', ...peerTable('envelope'), body: { response: records } }),
)

export const clientRackApi = peerApi(
  'ClientRack',
  message({ name: 'ClientRackRequest', ...peerTable('clientRack'), body: { client: string, rack: string } }),
  message({ name: 'ClientRackResponse', ...peerTable('clientRack'), body: {} }),
)
