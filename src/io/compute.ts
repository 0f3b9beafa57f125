/**
 * Runs CPU work that would block the event loop, as named jobs on plain data. In production a worker thread runs the
 * jobs. The simulator runs them inline, so that a seed always gives the same result.
 */

import { TidelogError } from '../base/errors.ts'
import type { Rope } from '../base/rope.ts'
import type { FileSum, Remote, RoundStart, RoundWork } from './compaction.ts'
import type { ScanJob, Scanned, ScanRefused } from './record-scan.ts'
import type { SchemaWork } from './schemas.ts'
import type { TableWork } from './table-work.ts'

export interface Compute {
  /** One message for each worker thread that has died and not yet restarted. Absent if there are no threads. */
  readonly failures?: readonly string[]
  /**
   * Decompresses the records of a batch; rejects with `CORRUPT`, with `TOO_LARGE` past `bytesMax`, with `NO_MEMORY` past
   * the budget of a memory limit, and with `REFUSED` where the codec is not installed.
   */
  decompress(codec: Codec, bytes: Rope, bytesMax: number): Promise<Buffer>
  /**
   * Returns the lowest and highest timestamp in a batch's compressed records, or null if the records do not decode.
   * Rejects like `decompress`. The decompressed bytes never leave the worker.
   */
  timesOf(codec: Codec, bytes: Rope, stated: StatedRecords, bytesMax: number): Promise<RecordTimes | null>
  /**
   * Compresses the records of a batch in a form that every client can read. `level` is null if the codec has only one
   * level.
   */
  compress(codec: Codec, level: number | null, bytes: Rope): Promise<Buffer>
  /** Starts a compaction round, which runs at low CPU priority. The type `Inherited` is defined by `log/`. */
  compaction<Inherited>(start: RoundStart): Remote<RoundWork<Inherited>>
  /** Verifies a segment file, at the same low priority. */
  fileSum(): Remote<FileSum>
  /** Selects records for the HTTP API, in a dedicated thread. Absent if the process does not serve that API. */
  scanRecords?(job: ScanJob, user?: string): Promise<Scanned | ScanRefused>
  /** Parses and compares schemas for the registry, in a child process. */
  readonly schemaWork?: SchemaWork
  /** Writes the data files of tables, in a child process. */
  readonly tableWork?: TableWork
  /**
   * Allocates page-aligned memory that the worker threads share. Returns null, or is absent, if no such memory is
   * available.
   */
  sharedPages?(bytes: number): Buffer | null
}

/** The maximum decompressed size of a batch, unless its topic allows even larger messages. */
export const decompressedBytesMax = 64 << 20

/** Whether a decompression error is permanent: the records are corrupt or too large, or the codec is not installed. */
export function isPermanentDecompressionError(error: unknown): error is TidelogError {
  return error instanceof TidelogError && ['CORRUPT', 'TOO_LARGE', 'REFUSED'].includes(error.code)
}

/**
 * Whether this node cannot decompress the records, permanently or for lack of memory. Only for callers whose fallback
 * loses nothing: one that would skip a job or drop a tombstone must wait for a node with more memory.
 */
export function isUnreadableHere(error: unknown): error is TidelogError {
  return isPermanentDecompressionError(error) || (error instanceof TidelogError && error.code === 'NO_MEMORY')
}

/** What a batch's header declares about its records. */
export interface StatedRecords {
  readonly recordCount: number
  readonly baseTimestamp: number
}

export interface RecordTimes {
  /** The lowest timestamp among the records that have one; Infinity if none has. */
  readonly min: number
  /** The highest timestamp. As in Kafka, -1 if no record has one; also -1 if all are before 1970. */
  readonly max: number
}

/** The codec bits of a batch's attributes. */
export const codecs = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const
export type Codec = (typeof codecs)[number]

/** Synchronous codecs, for a thread of their own or a client. */
export interface Codecs {
  readonly decompress: (codec: Codec, bytes: Buffer, bytesMax: number) => Buffer
  readonly compress: (codec: Codec, level: number | null, bytes: Buffer) => Buffer
}
