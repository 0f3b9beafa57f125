/**
 * Work too long for the event loop, as named jobs on plain data. A worker thread runs them in production; the simulator runs
 * them inline, so that a seed gives the same run.
 */
import { TidelogError } from '../base/errors.ts'
import type { Rope } from '../base/rope.ts'
import type { FileSum, Remote, RoundStart, RoundWork } from './compaction.ts'
import type { ScanJob, Scanned, ScanRefused } from './record-scan.ts'

export interface Compute {
  /** A sentence for each thread that has died and does not run again yet. Left out where there are no threads. */
  readonly failures?: readonly string[]
  /**
   * Decompresses the records of a batch; rejects with `CORRUPT`, with `TOO_LARGE` past `bytesMax`, and with `REFUSED` where the
   * codec is not installed.
   */
  decompress(codec: Codec, bytes: Rope, bytesMax: number): Promise<Buffer>
  /**
   * The timestamps in a batch's compressed records; null where they do not decode. Rejects as `decompress` does; what is
   * unfolded for it never leaves the worker.
   */
  timesOf(codec: Codec, bytes: Rope, stated: StatedRecords, bytesMax: number): Promise<RecordTimes | null>
  /** Compresses the records of a batch, so that every client reads them; `level` null where the codec has one only. */
  compress(codec: Codec, level: number | null, bytes: Rope): Promise<Buffer>
  /** A round of compaction, which leaves the processors to everybody else. `Inherited` is the log's to know. */
  compaction<Inherited>(start: RoundStart): Remote<RoundWork<Inherited>>
  /** Checks a segment's file, in the same way. */
  fileSum(): Remote<FileSum>
  /** Selects records for the HTTP API, in a thread of its own. Left out where nothing serves that API. */
  scanRecords?(job: ScanJob): Promise<Scanned | ScanRefused>
  /** Memory that its threads see, and that begins at a page. Null, or left out, where there is none such. */
  sharedPages?(bytes: number): Buffer | null
}

/** What a batch may unfold to, unless its topic takes messages that are larger still. */
export const unfoldedBytesMax = 64 << 20

/** Whether records will not come out here however often it is tried: they are what is wrong, or the codec is missing. */
export function neverUnfolds(error: unknown): error is TidelogError {
  return error instanceof TidelogError && ['CORRUPT', 'TOO_LARGE', 'REFUSED'].includes(error.code)
}

/** What a batch's header states of its records. */
export interface StatedRecords {
  readonly recordCount: number
  readonly baseTimestamp: number
}

export interface RecordTimes {
  /** Of the records that have one; Infinity when none has. */
  readonly min: number
  /** -1 when no record has one, as Kafka has it; also when all lie before 1970. */
  readonly max: number
}

/** The codec bits of a batch's attributes. */
export const codecs = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const
export type Codec = (typeof codecs)[number]
