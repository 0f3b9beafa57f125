/** What a coordinator gives its log (`state-log.ts`): the partition, the limits, and its records. */
import type { Offset } from '../../base/ids.ts'
import type { Erasure } from '../../engine/api/services.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { KeyAndValue, UnknownRecord } from './state-record.ts'

export interface CoordinatorStateLogDeps<R> {
  /** The partition's name in reports, such as `__consumer_offsets-7`. */
  readonly name: string
  readonly partitionApi: PartitionApi
  readonly clock: Clock
  /** Whether this node has led the partition without interruption since this object was created. */
  readonly isOurs: () => boolean
  /** The topic's `max.message.bytes`. A write with a record that does not fit into a batch of this size is refused. */
  readonly batchBytesMax: () => number
  /** Exempts records up to this size from that rule. Each of them gets a batch of its own. */
  readonly recordBytesMax?: number
  /** The log is shortened by rewriting its live state, but never while it is smaller than this. */
  readonly rewriteBytesMin: number
  /** A rewrite uses batches of about this size, so that other writes do not wait long. */
  readonly rewriteBatchBytes: number
  /** Throws a `ProtocolError` if a value is too long for its field. */
  readonly encode: (record: R) => KeyAndValue
  readonly decode: (key: Buffer | null, value: Buffer | null) => R | UnknownRecord
  /**
   * The live state for a rewrite, as one function for each piece (a group or a transaction) that returns the piece's
   * current records.
   */
  readonly live: () => Iterable<Live<R>>
  /** Like `live`, for the records of open transactions. Omitted if the log never has any. */
  readonly staged?: () => Iterable<LiveStaged<R>>
  /**
   * Adjusts the replayed record at offset `at` if the cluster was restored after it was written, for example by
   * lowering a committed offset. If omitted, records are not adjusted.
   */
  readonly setBack?: (record: R, at: Offset) => R
  /**
   * What a loss of records means, for the report to the operator, such as `groups may have older positions than they
   * committed`.
   */
  readonly lossMeans: string
  /**
   * Resolves with true once the rewritten state is in the object store, where a restore would find it, so that older
   * records may be deleted. False if this node stops or loses the leadership first. If omitted, they are deleted
   * immediately.
   */
  readonly whenStored?: () => Promise<boolean>
  /** Null or omitted if outdated records have no deadline. */
  readonly erasure?: Erasure | null
  /** Whether a record holds contents of the users, such as a job's error, which must be erased once it is outdated. */
  readonly hasContents?: (record: KeyAndValue) => boolean
  /** Reports lost or unexpected data to the operator. */
  readonly report: (what: string) => void
  /** Called on a fatal error: a bug or a disk failure. The log writes nothing afterwards. */
  readonly fail: (error: unknown) => void
}

/** Returns the current durable records of one group or transactional id, for a rewrite of the log. */
export type Live<R> = () => readonly R[]
export type LiveStaged<R> = () => readonly Staged<R>[]

export interface Staged<R> {
  readonly producer: ProducerIdentity
  readonly records: readonly R[]
}

export interface ProducerIdentity {
  readonly producerId: number
  readonly producerEpoch: number
}
