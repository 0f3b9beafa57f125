/** The jobs of the child process that writes the data files of tables. It has one encoder, so tables take turns. */
import type { KnownSchema, SchemaKey, SchemasById } from './schemas.ts'
import type { Columns, DataFile, EncodedRows, EncoderOptions } from './table-format.ts'

export interface BatchesJob {
  readonly partition: number
  readonly generation: number
  /** Records before this offset are left out. */
  readonly from: number
  /** Whole batches of committed records. */
  readonly batches: Uint8Array
  /** The schemas that this encoder has asked for since the last job. */
  readonly schemas: SchemasById
  /** Set for a batch that has crashed the process. `schemas` skips decoding, and `records` also skips parsing. */
  readonly skips?: 'schemas' | 'records' | undefined
}

/** A job adds the batches in the first `usedBytes`. It adds none while it lacks the schemas in `missing`. */
export interface AddedBatches {
  readonly usedBytes: number
  readonly missing: readonly SchemaKey[]
  readonly rows: number
  /** About how large the encoder's files would be now. */
  readonly fileBytes: number
}

/** What holds for all rows of one commit. `TableFormat` and `RowEncoder` describe the fields. */
export interface BeginJob extends EncoderOptions {
  readonly columns: Columns | null
  readonly plain?: KnownSchema | string | undefined
}

/** `add` and `finish` return null if the process has restarted since `begin`. */
export interface TableJobs {
  begin(job: BeginJob): null
  add(job: BatchesJob): AddedBatches | null
  finish(job: object): EncodedRows | null
  merge(job: { columns: Columns; files: readonly Uint8Array[] }): DataFile
}

/**
 * Rejects with `REFUSED` if the job throws, with `TOO_LARGE` if it exceeds its time or memory, and with `OVERLOADED` if
 * the process ends for another reason.
 */
export type TableWork = <Name extends keyof TableJobs>(
  name: Name,
  job: Parameters<TableJobs[Name]>[0],
) => Promise<ReturnType<TableJobs[Name]>>
