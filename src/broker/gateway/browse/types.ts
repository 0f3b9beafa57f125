/** The responses of the routes that read records. Without imports of Node, because the console's screens use them too. */
import type { RecordPreview, UnreadableBatch } from '../../../io/record-scan.ts'

export type PageRecord = RecordPreview & { readonly partition: number }
export type PageGap = UnreadableBatch & { readonly partition: number }

export interface RecordsPage {
  /** In the order that was asked for. Within a partition that is the order of offsets; partitions are merged by time. */
  readonly records: readonly PageRecord[]
  /** The batches in this page's range that cannot be decoded. */
  readonly unreadable: readonly PageGap[]
  /** Partitions that could not be read. The cursors stay where they were in these. */
  readonly unavailable: readonly { readonly partition: number; readonly message: string }[]
  readonly older: PageSide
  readonly newer: PageSide
  /** No available partition has more in the order that was asked for. A page may be short or empty before that. */
  readonly done: boolean
  /** The records that were compared with the filter. */
  readonly scanned: number
}

export interface PageSide {
  readonly cursor: string
  /** How many offsets lie beyond the cursor. Not every offset has a record. */
  readonly offsets: number
}
