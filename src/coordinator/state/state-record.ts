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

/** The maximum size of a record's length, attributes, deltas, key and value lengths, and header count. */
const recordOverheadBytes = 32

/** An upper bound on the records' size in a batch. */
export function sizeOf(records: readonly KeyAndValue[]): number {
  return records.reduce(
    (sum, { key, value }) => sum + recordOverheadBytes + key.length + (value === null ? 0 : value.length),
    0,
  )
}

/** Splits records into batches of at most `bytesMax`. A larger record gets its own batch. */
export function* inBatches(records: readonly KeyAndValue[], bytesMax: number): Generator<readonly KeyAndValue[]> {
  let from = 0
  let bytes = 0
  for (const [i, record] of records.entries()) {
    const size = sizeOf([record])
    if (i > from && bytes + size > bytesMax) {
      yield records.slice(from, i)
      from = i
      bytes = 0
    }
    bytes += size
  }
  if (from < records.length) yield records.slice(from)
}
