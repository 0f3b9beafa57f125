/** What the clients of a cluster with staggered backups sent, and what they were told. */
import type { TopicId } from '../../../src/base/ids.ts'

export const never = Number.POSITIVE_INFINITY

export interface Request {
  readonly sentMs: number
  /** `never` without a response. The request may then have taken effect or not. */
  acknowledgedMs: number
}

export interface Transaction {
  readonly transactionalId: string
  /** The request that ends the transaction. Null while it is open. */
  end: (Request & { readonly isCommit: boolean }) | null
}

export interface Write extends Request {
  /** Unique in the run, and stored with the record, so that a search of a backup's bytes finds it. */
  readonly mark: string
  readonly key: string | null
  readonly isTombstone: boolean
  readonly transaction: Transaction | null
  readonly batchBytes: number
  /** Null until the record is acknowledged. */
  offset: number | null
}

export const markOf = (serial: number): string => `<#${serial}#>`
export const marksIn = (bytes: Buffer): string[] => bytes.toString('latin1').match(/<#\d+#>/g) ?? []

export interface PartitionHistory {
  readonly topic: string
  readonly topicId: TopicId
  readonly index: number
  readonly isCompacted: boolean
  /** `never` if retention deletes nothing. */
  readonly retentionBytes: number
  readonly writes: Write[]
  readonly trims: (Request & { readonly before: number })[]
  /** When the deletion of the topic was requested. */
  deletedMs: number
}

export const nameOf = ({ topic, index }: PartitionHistory): string => `${topic}-${index}`

/** A change of something that has one value: a committed offset, a user, an ACL or a topic's id. */
export interface Change extends Request {
  /** Null for a deletion. */
  readonly value: string | null
  readonly transaction: Transaction | null
}

export class BackupHistory {
  readonly partitions: PartitionHistory[] = []
  /** By group. A value is an offset and a mark, as in `7 <#12#>`. */
  readonly commits = new Map<string, Change[]>()
  /** By `user NAME`, `ACL NAME` or `topic NAME`. */
  readonly metadata = new Map<string, Change[]>()
}

/** When the client learned that the request has taken effect for good. In a transaction, that is at the commit. */
export function settledMs({ acknowledgedMs, transaction }: Write | Change): number {
  if (transaction === null) return acknowledgedMs
  return transaction.end?.isCommit === true ? Math.max(acknowledgedMs, transaction.end.acknowledgedMs) : never
}

/** Whether a `read_committed` consumer may ever see the request's effect. */
export const mayShow = ({ transaction }: Write | Change): boolean =>
  transaction === null || transaction.end?.isCommit === true
