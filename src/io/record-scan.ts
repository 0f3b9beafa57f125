/**
 * A scan of stored batches, as a job for a thread: it decompresses them, selects records and writes these as previews or as lines of an
 * export. Plain data without imports, because the console's screens use the types of the previews.
 */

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
  /** The scan ends with the record that reaches one of these bounds. */
  readonly recordsMax: number
  readonly bytesMax: number
}

export interface RecordFilter {
  readonly search: Search | null
  readonly hidesAborted: boolean
  /** Only records of this time or later. */
  readonly sinceMs?: number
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

/** `unknown`: an earlier transaction is open, and the marker of this one is too far ahead to look for. */
export type TransactionState = 'committed' | 'aborted' | 'open' | 'unknown'

export const exportFormats = ['jsonl', 'csv', 'csv-semicolon'] as const
export type ExportFormat = (typeof exportFormats)[number]

export type ScanOutput =
  /** `fieldBytesMax` cuts the value; keys and headers get a share of it. */
  | { readonly as: 'previews'; readonly fieldBytesMax: number }
  /** The bytes of that field alone. */
  | { readonly as: 'key' | 'value' }
  | { readonly as: ExportFormat; readonly topic: string; readonly partition: number }

export interface Scanned {
  /** In the order of the scan. Empty for an export. */
  readonly entries: readonly (RecordPreview | UnreadableBatch)[]
  /** Of outputs other than previews. */
  readonly bytes: Uint8Array
  /** The next scan begins here: its `from`, or its `to` if it goes backward. */
  readonly reached: number
  /** The time of the last record or batch that was scanned; null if there was none. */
  readonly reachedMs: number | null
  /** Records that were compared with the filter. */
  readonly count: number
}

/** The search cannot be done; the text says why. */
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
}

/** `text` if the bytes are UTF-8. `bytes` is their whole length, also where `cut` says that only the beginning is here. */
export type BytesPreview = ({ readonly text: string } | { readonly base64: string }) & {
  readonly bytes: number
  readonly cut: boolean
}

/** The first match in a record, with some text around it. All three texts are empty where its place is not known. */
export interface SearchMatch {
  readonly field: SearchField
  readonly before: string
  readonly text: string
  readonly after: string
}

/** Brokers store compressed batches without looking inside, so a producer can store one that nothing reads. */
export interface UnreadableBatch {
  readonly offset: number
  /** Exclusive. */
  readonly end: number
  readonly timestampMs: number
  readonly problem: string
}
