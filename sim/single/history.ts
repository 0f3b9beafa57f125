/**
 * The history of a run as seen from outside: requests, responses, and the faults injected into the machine. It is the
 * checker's only input. A response refers to its request by number, because the valid responses depend on what was
 * known when the request was sent.
 */
import type { KafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { PartitionRules, StoredBatch } from './batches.ts'
import type { GroupHappening } from './group-history.ts'

/** `topicId-index`, so a recreated topic has different keys. */
export type PartitionKey = string

/** A batch that a producer wants stored. It may be sent in several attempts. */
export interface SentBatch {
  readonly id: number
  readonly partition: PartitionKey
  readonly fingerprint: string
  readonly bytes: number
  readonly timestampsMs: readonly number[]
  readonly producer: { readonly id: number; readonly epoch: number; readonly sequence: number } | null
}

export interface Marks {
  readonly highWatermark: number
  readonly logStartOffset: number
}

export interface FoundOffset {
  readonly offset: number
  readonly timestampMs: number
}

type Happening =
  | { readonly type: 'partition'; readonly partition: PartitionKey; readonly rules: PartitionRules }
  /** A client has requested the partition's deletion. No guarantees apply to it from here on. */
  | { readonly type: 'deleting'; readonly partition: PartitionKey }
  | {
      readonly type: 'send'
      readonly request: number
      readonly batch: SentBatch
      readonly acks: 0 | 1 | -1
      /**
       * Whether the broker must accept the sequence number: the previous batch was acknowledged, and no other is in
       * flight.
       */
      readonly inOrder: boolean
    }
  | { readonly type: 'sent'; readonly request: number; readonly baseOffset: number }
  | { readonly type: 'refused'; readonly request: number; readonly error: KafkaErrorName }
  /** The outcome is unknown: a timeout, an indefinite error, or the end of the process. */
  | { readonly type: 'unknown'; readonly request: number }
  | { readonly type: 'reading'; readonly request: number; readonly partition: PartitionKey; readonly from: number }
  | {
      readonly type: 'read'
      readonly request: number
      readonly error: KafkaErrorName
      readonly marks: Marks
      readonly batches: readonly StoredBatch[] | string
      readonly bytesMax: number
      readonly minOne: boolean
    }
  | { readonly type: 'marks'; readonly partition: PartitionKey; readonly marks: Marks }
  | { readonly type: 'trim'; readonly partition: PartitionKey; readonly before: number }
  | {
      readonly type: 'trimmed'
      readonly partition: PartitionKey
      readonly before: number
      readonly logStartOffset: number
    }
  /** A client read the whole partition, from the log start offset to the high watermark. */
  | {
      readonly type: 'drained'
      readonly partition: PartitionKey
      readonly marks: Marks
      readonly batches: readonly StoredBatch[]
      /** The offset ranges `[from, to)` for which reads reported corruption. */
      readonly damaged: readonly (readonly [number, number])[]
    }
  /** A timestamp lookup, made directly after a 'drained' event while no other client was active. */
  | {
      readonly type: 'found by time'
      readonly partition: PartitionKey
      readonly timestampMs: number
      readonly found: FoundOffset | null
    }
  | { readonly type: 'found latest'; readonly partition: PartitionKey; readonly found: FoundOffset | null }
  | { readonly type: 'clock jumps'; readonly byMs: number }
  | { readonly type: 'down'; readonly how: 'close' | 'kill' | 'power' }
  /**
   * A process has started. If the operator accepted data loss, the offsets of records lost to corruption may be reused.
   */
  | { readonly type: 'up'; readonly acceptsDataLoss?: boolean }
  | { readonly type: 'sync failed' }
  /**
   * A journal sync ran out of space. The records that relaxed topics had acknowledged in it exist only in memory until
   * they are rewritten.
   */
  | { readonly type: 'pages dropped' }
  /** Bits were flipped, so the node may report corruption from here on. */
  | { readonly type: 'rot' }
  /** The object that holds these records is gone, and no disk has them. `records` is null once the object is back. */
  | { readonly type: 'missing'; readonly partition: PartitionKey; readonly records: readonly [number, number] | null }
  /** The node reported corruption. */
  | { readonly type: 'damage reported' }
  /** An anomaly that the simulator found itself: an operation did not finish in time, or had a forbidden outcome. */
  | { readonly type: 'broken'; readonly kind: string; readonly text: string }

export type HistoryEvent = (Happening | GroupHappening) & { readonly atMs: number }

/** Whether this error guarantees that the request did not store its batch and never will. */
export function isDefinite(error: KafkaErrorName): boolean {
  return !openOutcomes.has(error)
}

const openOutcomes: ReadonlySet<KafkaErrorName> = new Set([
  'UNKNOWN_SERVER_ERROR',
  'KAFKA_STORAGE_ERROR',
  'REQUEST_TIMED_OUT',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  'NETWORK_EXCEPTION',
])

export const haveMoved = (before: Marks, now: Marks): boolean =>
  before.logStartOffset !== now.logStartOffset || before.highWatermark !== now.highWatermark
