/**
 * The messages that nodes exchange about segments. They may be lost, duplicated, delayed and reordered, so each is
 * either idempotent or carries an epoch that shows whether it is stale. `wire/peer.ts` defines their framing on a
 * socket.
 */
import type { DiskId, NodeId, Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers/producers.ts'
import type { TransactionPart } from '../wire/control-batch.ts'
import type { BatchOrigin } from '../wire/record-batch.ts'
import type { PartitionId } from './segment.ts'

/** The sender of a message. The connection's handshake has verified this identity and the cluster id. */
export interface Peer {
  readonly nodeId: NodeId
  readonly diskId: DiskId
  readonly incarnation: number
}

/** A record batch as segment replication sees it: its offsets, some header fields, and an opaque payload. */
export interface Batch {
  readonly base: Offset
  readonly end: Offset
  /** Size of `payload`. */
  readonly bytes: number
  /** The batch's own checksum. Replicas compare it to check that they have the same batch at an offset. */
  readonly crc: number
  readonly maxTimestamp: number
  /** -1 for a batch without an idempotent producer. */
  readonly producerId: number
  readonly producerEpoch: number
  readonly baseSequence: number
  /** The batch's role in its producer's transaction. Omitted for a non-transactional batch. */
  readonly transaction?: TransactionPart
  readonly origin?: BatchOrigin | undefined
  readonly payload: unknown
}

export type ChainMessage =
  // ── the writer and its replicas
  /**
   * Appends consecutive batches, starting at `batches[0].base`. Without batches it is a probe, which sends the commit
   * offset and requests the replica's end.
   */
  | {
      readonly type: 'append'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly epoch: number
      readonly segmentBase: Offset
      readonly batches: readonly Batch[]
      readonly commit: Offset
      /** The producer state at the segment's base. It is sent until the replica is known to have it. */
      readonly producers: readonly ProducerState[] | null
    }
  /** Everything below `end` is durable at the sender. Cumulative. */
  | { readonly type: 'ack'; readonly segment: SegmentId; readonly epoch: number; readonly end: Offset }
  /** The replica lacks the batches before an append that it received. The writer must resend from `end`. */
  | { readonly type: 'gap'; readonly segment: SegmentId; readonly epoch: number; readonly end: Offset }
  /** The replica is fenced at `fenceEpoch`, above the request's `epoch`, and has accepted nothing of the request. */
  | { readonly type: 'fenced'; readonly segment: SegmentId; readonly epoch: number; readonly fenceEpoch: number }
  /** The sender's replica of this segment cannot be trusted, and accepts no more appends. */
  | { readonly type: 'unfit'; readonly segment: SegmentId; readonly epoch: number; readonly reason: Unfit }
  /** The segments whose commit offset has advanced, combined into one message per peer. */
  | {
      readonly type: 'commits'
      readonly commits: readonly { readonly segment: SegmentId; readonly epoch: number; readonly commit: Offset }[]
    }
  // ── the recoverer
  | {
      readonly type: 'fence'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly segmentBase: Offset
      /** The recovery's epoch. From now on the replica accepts nothing with a lower one. */
      readonly epoch: number
    }
  /** The replica's response to a fence: the fence is durable there, and so are all records below `end`. */
  | {
      readonly type: 'fenceReply'
      readonly segment: SegmentId
      readonly epoch: number
      readonly standing: ReplicaCondition
      readonly end: Offset
      /** The highest commit offset that the replica has learned. */
      readonly commit: Offset
    }
  | {
      readonly type: 'recoveryAppend'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly segmentBase: Offset
      readonly epoch: number
      /**
       * The offset known to be committed. With it, a node that receives the whole segment need not keep all of it in
       * memory until the seal.
       */
      readonly commit: Offset
      readonly batches: readonly Batch[]
      readonly producers: readonly ProducerState[] | null
    }
  /**
   * Everything below `end` is durable at the sender, under this recovery's epoch. With `isGap`, the recoverer must
   * resend from `end`.
   */
  | {
      readonly type: 'recoveryAck'
      readonly segment: SegmentId
      readonly epoch: number
      readonly end: Offset
      readonly isGap: boolean
    }
  // ── copying
  /**
   * Requests batches. For an unsealed segment, `epoch` must equal the replica's fence epoch. For a sealed segment it is
   * null.
   */
  | {
      readonly type: 'read'
      readonly segment: SegmentId
      readonly epoch: number | null
      readonly from: Offset
      readonly bytesMax: number
    }
  | {
      readonly type: 'readReply'
      readonly segment: SegmentId
      readonly epoch: number | null
      readonly from: Offset
      /** Empty if the sender has no batches at that offset that it may serve. */
      readonly batches: readonly Batch[]
      readonly producers: readonly ProducerState[] | null
    }
  /** Requests the size, maximum timestamp and checksum of [base, end) from a replica that is fenced with `epoch`. */
  | { readonly type: 'summary'; readonly segment: SegmentId; readonly epoch: number; readonly end: Offset }
  | {
      readonly type: 'summaryReply'
      readonly segment: SegmentId
      readonly epoch: number
      readonly end: Offset
      readonly bytes: number
      readonly maxTimestamp: number
      readonly checksum: number
    }
  /** Requests the producer state at the segment's end from a node with a complete replica. */
  | { readonly type: 'producers'; readonly segment: SegmentId }
  | {
      readonly type: 'producersReply'
      readonly segment: SegmentId
      readonly end: Offset
      /** Null if the sender has no complete replica or does not know the state. */
      readonly producers: readonly ProducerState[] | null
    }

export type MessageOf<Type extends ChainMessage['type']> = Extract<ChainMessage, { readonly type: Type }>

/**
 * Why a replica cannot be trusted. `dirty`: it may have lost acknowledged data. `damaged`: its data is corrupt.
 * `stranger`: this disk is not a replica of the segment.
 */
export type Unfit = 'dirty' | 'damaged' | 'stranger'

/** A replica's condition. `clean` means that its `end` covers everything that this disk has ever acknowledged. */
export type ReplicaCondition = 'clean' | Unfit
