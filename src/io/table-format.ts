/** What turns records into the columns and data files of an Iceberg table. It runs in a child process. */
import type { KnownSchema, SchemasById } from './schemas.ts'

/** A type as Iceberg's JSON writes it. */
export type ColumnType =
  | string
  | { readonly type: 'struct'; readonly fields: readonly Column[] }
  | {
      readonly type: 'list'
      readonly 'element-id': number
      readonly element: ColumnType
      readonly 'element-required': boolean
    }
  | {
      readonly type: 'map'
      readonly 'key-id': number
      readonly key: ColumnType
      readonly 'value-id': number
      readonly value: ColumnType
      readonly 'value-required': boolean
    }

export interface Column {
  readonly id: number
  readonly name: string
  readonly required: boolean
  readonly type: ColumnType
  readonly doc?: string
}

/** A table's schema. It is committed together with the files that use it. */
export interface Columns {
  readonly fields: readonly Column[]
  /** The highest field id that was ever assigned. */
  readonly lastId: number
  /** What the format must remember to match the fields of later schemas with columns. Only the format reads it. */
  readonly sources: string
}

export interface TableRecord {
  readonly partition: number
  readonly offset: number
  /** How often the partition had lost records that the table has, and given their offsets to new ones. */
  readonly generation: number
  /** Any number that a producer sent; -1 means none. */
  readonly timestampMs: number
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly { readonly key: string; readonly value: Buffer | null }[]
  /** Set for a batch whose records cannot be read. `value` is then the whole batch, and is not decoded. */
  readonly problem?: string
}

export interface ColumnStatistics {
  readonly id: number
  readonly values?: number
  readonly nulls?: number
  readonly nans?: number
  /** The column's bounds, in Iceberg's encoding of single values. A truncated upper bound must be rounded up. */
  readonly lower?: Uint8Array
  readonly upper?: Uint8Array
}

export interface DataFile {
  /** Parquet, with field ids. */
  readonly bytes: Uint8Array
  readonly rows: number
  readonly statistics: readonly ColumnStatistics[]
}

export interface EncodedRows {
  readonly columns: Columns
  /** The data files: usually one, and none without rows. A change of the columns may begin another file. */
  readonly files: readonly DataFile[]
  /** The number of rows that have an error. */
  readonly errorRows: number
  readonly lastError: string | null
  /** The fields that most often were the first of their row not to fit. */
  readonly misfits?: readonly FieldMisfits[]
  /** Whether a time had no offset, and so was read in the table's time zone. */
  readonly hasLocalTimes?: boolean
}

export interface FieldMisfits {
  /** The names from the outermost field on, joined by dots. */
  readonly field: string
  readonly rows: number
  /** The latest reason. It has none of the record's values. */
  readonly why: string
}

export interface EncoderOptions {
  /** Whether a column that has the name of another field gives it up. */
  readonly correctsNames?: boolean | undefined
  /** The zone of times without an offset. Without a zone, such a time is an error in its row. */
  readonly timeZone?: string | undefined
}

export interface RowEncoder {
  /** About how large the files would be now. */
  readonly bytes: number
  /** The ids of schemas that `add` needs even if no record names them. */
  readonly neededSchemas?: readonly number[]
  /**
   * Makes one row of each record, whatever it holds. `schemas` has every schema that these records name. `plain` is the
   * schema of values that name none, or the reason why the topic's subject gives none.
   */
  add(records: readonly TableRecord[], schemas: SchemasById, plain?: KnownSchema | string): void
  finish(): EncodedRows
}

export interface TableFormat {
  /** `columns` is null for a new table. */
  encoder(columns: Columns | null, options?: EncoderOptions): RowEncoder
  /** Writes all rows of `files`, which may have earlier columns, into one file. */
  merge(columns: Columns, files: readonly Uint8Array[]): DataFile
}
