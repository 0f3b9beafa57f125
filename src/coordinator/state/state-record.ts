/**
 * Types that the coordinators' record formats share. A key identifies a piece of state, and its newest value is the
 * valid one.
 */

export interface KeyAndValue {
  readonly key: Buffer
  /** Null is a tombstone, which deletes the key. */
  readonly value: Buffer | null
}

export interface UnknownRecord {
  readonly of: 'unknown'
  /** Why the record is not understood, for the report to the operator. */
  readonly why: string
  /** Set if the record may come from a newer release. A rewrite of the log then keeps the newest value of its key. */
  readonly isKept?: boolean
}
