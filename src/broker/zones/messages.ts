/** What relays and writers send each other (docs/formats/zones.md). */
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
  uint32,
  uuid,
} from '../../wire/messages/schema.ts'

/** `ordered` calls begin in the order in which they were sent. `failure` stands for a response that will not come. */
export const frameKinds = { call: 0, ordered: 1, response: 2, failure: 3 } as const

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
      /** One for each client connection and writer. */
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

export const clientRackApi = peerApi(
  'ClientRack',
  message({ name: 'ClientRackRequest', ...peerTable('clientRack'), body: { client: string, rack: string } }),
  message({ name: 'ClientRackResponse', ...peerTable('clientRack'), body: {} }),
)
