/** What the coordinators' formats have in common: a record's key names a thing, its newest value is what holds. */

export interface KeyAndValue {
  readonly key: Buffer
  /** Null takes away what the key had. */
  readonly value: Buffer | null
}

export interface UnknownRecord {
  readonly of: 'unknown'
  /** What is odd about it, for people. */
  readonly why: string
  /** It may be a newer release's: a rewrite of the log keeps the newest value of its key. */
  readonly isKept?: boolean
}
