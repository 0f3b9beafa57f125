/**
 * A worker thread job that scans stored batches: it decompresses them, selects records, and outputs those as previews
 * or as lines of an export. This file has only plain data types, because the browser console uses the
 * preview types.
 */
import type { Decoded, SchemaKey, SchemasById } from './schemas.ts'

export interface ScanJob {
  /** Whole batches in order, in memory that the job may keep. */
  readonly batches: Uint8Array
  /** Records outside `[from, to)` are ignored. */
  readonly from: number
  readonly to: number
  readonly isBackward: boolean
  readonly filter: RecordFilter
  /** The state of each transactional batch, by its base offset. */
  readonly transactions: ReadonlyMap<number, TransactionState>
  readonly output: ScanOutput
  /** The scan stops after the record that reaches `recordsMax` or `bytesMax`. */
  readonly recordsMax: number
  readonly bytesMax: number
  readonly schemas?: SchemasById
  /** Whether the registry has any. A search must then read each record, because its JSON may match. */
  readonly hasSchemas?: boolean
}

export interface RecordFilter {
  readonly search: Search | null
  readonly hidesAborted: boolean
  /** Only records of this time or later. */
  readonly sinceMs?: number
  /** Only records of this time or earlier, and none without a timestamp. */
  readonly untilMs?: number
  /** Only records whose value meets all of these. */
  readonly where?: readonly FieldCondition[]
}

/** Whether the filter looks into the records, so that a scan must read many, and must decode those with a schema. */
export const isSearch = ({ search, where = [] }: RecordFilter): boolean => search !== null || where.length > 0

/** A field of a JSON value: paths such as `items.0.sku`, of which the first that the value has counts. */
export type FieldPaths = readonly string[]

export interface FieldCondition {
  readonly field: FieldPaths
  /** Equals, contains, greater and less. */
  readonly operator: '=' | '~' | '>' | '<'
  readonly operand: string
}

export interface Search {
  readonly text: string
  /** The text is an RE2 pattern. */
  readonly isPattern: boolean
  readonly matchesCase: boolean
  readonly fields: readonly SearchField[]
}

export const searchFields = ['key', 'value', 'headers'] as const
export type SearchField = (typeof searchFields)[number]

/**
 * The state of a batch's transaction. `unknown` means that an earlier transaction is still open, and this transaction's
 * marker is too far ahead to search for.
 */
export type TransactionState = 'committed' | 'aborted' | 'open' | 'unknown'

export const exportFormats = ['jsonl', 'csv', 'csv-semicolon'] as const
export type ExportFormat = (typeof exportFormats)[number]

export type ScanOutput =
  /** `fieldBytesMax` truncates the value. Keys and headers are truncated to a fraction of it. */
  | { readonly as: 'previews'; readonly fieldBytesMax: number; readonly columns?: readonly FieldPaths[] }
  /** Outputs only the raw bytes of that field. */
  | { readonly as: 'key' | 'value' }
  /** Only CSV has `columns`. */
  | {
      readonly as: ExportFormat
      readonly topic: string
      readonly partition: number
      readonly columns?: readonly FieldPaths[]
    }

export interface Scanned {
  /** The record previews and unreadable batches, in scan order. Empty for an export. */
  readonly entries: readonly (RecordPreview | UnreadableBatch)[]
  /** The output, for all formats other than previews. */
  readonly bytes: Uint8Array
  /** The next scan begins here: its `from`, or its `to` if it goes backward. */
  readonly reached: number
  /** The time of the last record or batch that was scanned; null if there was none. */
  readonly reachedMs: number | null
  /** Records that were compared with the filter. */
  readonly count: number
  /** The schema ids of keys and values that `schemas` lacks. */
  readonly unknownIds: readonly SchemaKey[]
}

/** The result of a search that cannot be run. `refusal` gives the reason. */
export interface ScanRefused {
  readonly refusal: string
}

export interface RecordPreview {
  readonly offset: number
  /** -1 if the producer set none. */
  readonly timestampMs: number
  readonly key: BytesPreview | null
  /** Null for a tombstone. */
  readonly value: BytesPreview | null
  readonly headers: readonly { readonly key: string; readonly value: BytesPreview | null }[]
  readonly headersLeftOut: number
  /** Null outside transactions. */
  readonly transaction: TransactionState | null
  readonly compression: string
  /** Null without a search. */
  readonly match: SearchMatch | null
  /** The beginning of each field that was asked for, or null if the value lacks it. */
  readonly columns?: readonly (string | null)[]
}

/**
 * Has `text` if the bytes are UTF-8, and `base64` otherwise. `bytes` is the full length, even if `cut` says that the
 * preview is truncated.
 */
export type BytesPreview = ({ readonly text: string } | { readonly base64: string }) & {
  readonly bytes: number
  readonly cut: boolean
  /** Present if the bytes begin with a schema id. Its JSON is cut like the bytes. */
  readonly decoded?: Decoded & { readonly cut: boolean }
}

/**
 * The first match in a record, with some text around it. All three texts are empty if the position of the match is
 * unknown.
 */
export interface SearchMatch {
  readonly field: SearchField
  readonly before: string
  readonly text: string
  readonly after: string
}

/**
 * A batch that cannot be decoded. Brokers store compressed batches without decompressing them, so a producer can store
 * an unreadable one.
 */
export interface UnreadableBatch {
  readonly offset: number
  /** The batch's end offset, exclusive. */
  readonly end: number
  readonly timestampMs: number
  readonly problem: string
}
