/**
 * The interface between the simulated cluster and its clients, which know nothing else about it. Requests and responses
 * cross a network that delays and loses both. A response may never arrive, and a request without a response may still
 * have been executed.
 */
import type { Prng } from '../../src/base/prng.ts'

/** A record is a unique serial number, which identifies the producer and the send that wrote it. */
export type Serial = number

export interface ProduceRequest {
  readonly partition: number
  readonly acks: 0 | 1 | 'all'
  /** -1 for a producer that is not idempotent. */
  readonly producerId: number
  readonly producerEpoch: number
  readonly baseSequence: number
  readonly serials: readonly Serial[]
}

export type SimProduceResponse =
  /** `leaderEpoch` is null if a client cannot know it. */
  | { readonly ok: true; readonly base: number; readonly leaderEpoch: number | null }
  /** With `isDefinite`, the broker guarantees that this request has not written the records and never will. */
  | { readonly ok: false; readonly error: string; readonly isDefinite: boolean }

export interface ReadRecord {
  readonly offset: number
  readonly serial: Serial
  readonly leaderEpoch: number
}

export type SimReadResponse =
  | {
      readonly ok: true
      readonly records: readonly ReadRecord[]
      readonly highWatermark: number
      readonly logStart: number
      /** The leader epoch in the node's view of the segment chain. */
      readonly leaderEpoch: number
      readonly isWriter: boolean
    }
  | { readonly ok: false; readonly error: string }

export interface ClientGateway {
  readonly nowMs: number
  readonly prng: Prng
  readonly partitions: number
  readonly nodes: readonly number[]
  /** Calls `run` once, after `delayMs` of virtual time. */
  after(delayMs: number, run: () => void): void
  /**
   * Asks a node for the partition's writer. The result is null if the node does not know it or did not respond in time.
   */
  findWriter(node: number, partition: number, onAnswer: (writer: number | null) => void): void
  /** `onAnswer` is called at most once, and never with acks=0. */
  produce(node: number, request: ProduceRequest, onAnswer: (answer: SimProduceResponse) => void): void
  /** Reads up to `recordsMax` records at any node, starting at offset `from`. */
  read(
    node: number,
    partition: number,
    from: number,
    recordsMax: number,
    onAnswer: (answer: SimReadResponse) => void,
  ): void
  /** Advances the log start offset, as retention or DeleteRecords do. */
  advanceStart(partition: number, offset: number, onAnswer: (isDone: boolean) => void): void
}
