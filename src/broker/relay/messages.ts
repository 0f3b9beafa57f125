/** The messages by which one node forwards clients' requests to another (docs/formats/relay.md). */

import { nodeApi } from '../../wire/internal/peer-api.ts'
import {
  array,
  type Body,
  bool,
  int8,
  int16,
  int32,
  int64,
  int64Saturating,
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
  /** A call to another zone. Its response may travel through the object store. */
  call: 0,
  /**
   * Like `call`, but the call itself may also travel through the object store. Ordered calls start in the order in
   * which they were sent.
   */
  ordered: 1,
  response: 2,
  /** Sent instead of a response if the call failed. */
  failure: 3,
  /** Like `ordered`, but never through the object store. This kind and the next two need feature level 13. */
  direct: 4,
  directResponse: 5,
  /** Reports that a direct call was not executed. */
  refusal: 6,
} as const

export const isCall = (kind: number): boolean =>
  kind === frameKinds.call || kind === frameKinds.ordered || kind === frameKinds.direct

/**
 * Carries calls or responses to another node, which acknowledges the delivery immediately. Otherwise long polls and
 * appends that wait for the object store would use up the few requests that may be in flight between two nodes.
 */
export const deliverApi = nodeApi(
  20_054,
  'Deliver',
  {
    from: int32,
    /** True if the sender currently cannot use the object store, and asks the receiver to avoid it too. */
    avoidsStore: bool,
    frames: array(struct({ id: int64, kind: int8, length: int32 })),
    /** The concatenated frames, or null if they are in the object store, under the key `object`. */
    bytes: records,
    object: string,
    position: int64,
    crc32c: uint32,
  },
  {},
)
export type Delivery = Body<typeof deliverApi.request>

export const relayedAppendApi = nodeApi(
  20_055,
  'RelayedAppend',
  {
    /** Identifies a series of batches of one client connection that must keep their order at this leader. */
    stream: int64,
    /** The batch's number in the stream, consecutive from 1. */
    number: int64,
    /** When the forwarding node accepted this batch, it knew the outcomes of all batches up to this number. */
    settled: int64,
    zone: string,
    produceVersion: int16,
    transactionalId: nullableString,
    acks: int16,
    timeoutMs: int32,
    topicId: uuid,
    index: int32,
    records,
    /** Whether the batch may wait for a group commit with later batches. */
    mayWait: tagged(0, 0, bool, false),
    /** The forwarding node. */
    relay: tagged(1, 0, int32, -1),
  },
  {
    errorCode: int16,
    message: string,
    recordErrors: array(struct({ batchIndex: int32, batchIndexErrorMessage: string })),
    baseOffset: int64,
    logAppendTimeMs: int64,
    logStartOffset: int64,
    /** True if the batch is certainly not in the log and the error is transient. */
    mayResend: tagged(0, 0, bool, false),
  },
)

export const relayedReadApi = nodeApi(
  20_056,
  'RelayedRead',
  {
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
  {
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
)

/** Carries a client's request and its response, each with its header but without the length prefix. */
export const envelopeApi = nodeApi(
  20_058,
  'Envelope',
  {
    connection: int64,
    principal: string,
    alias: nullableString,
    clientHost: string,
    request: records,
    groups: tagged(0, 0, array(string), []),
    /** For a request of a transaction: the fields of `SentAfter`. */
    sentAfterMs: tagged(1, 0, int64, -1),
    isInTransaction: tagged(2, 0, bool, false),
  },
  {
    response: records,
    /** The serving node's time, if the request had `sentAfterMs`. */
    clusterMs: tagged(0, 0, int64, -1),
  },
)

export const clientRackApi = nodeApi(20_057, 'ClientRack', { client: string, rack: string }, {})
