/**
 * Reads Avro's binary encoding, for records as JSON and for tables. avsc's decoder trusts the count of an array, which in
 * a record of garbage can be 2^53.
 */
import { type Cursor, isInt32, not32Bits, type Read } from '../cursor.ts'
import type { AvroType } from './types.ts'

export const scalars = {
  boolean: (cursor: Cursor) => choose(booleans, cursor.bytes[cursor.skip(1)]!),
  int(cursor: Cursor): number {
    const value = cursor.zigzag()
    // No writer of this schema makes such an int, so the record has another schema.
    if (!isInt32(value)) throw new Error(not32Bits)
    return Number(value)
  },
  long: (cursor: Cursor) => cursor.zigzag(),
  float: (cursor: Cursor) => cursor.bytes.readFloatLE(cursor.skip(4)),
  double: (cursor: Cursor) => cursor.bytes.readDoubleLE(cursor.skip(8)),
}

const booleans = [false, true]

/** The length of a string or of bytes. */
export const lengthAt = (cursor: Cursor): number => Number(cursor.zigzag())

export function bytesReader({ kind, attributes }: AvroType, isRoot: boolean): Read<Buffer> {
  if (kind === 'fixed') return cursor => cursor.take(attributes['size'] as number)
  // Confluent's serializers write a value of the schema "bytes" without its length.
  return cursor => cursor.take(isRoot ? cursor.end : lengthAt(cursor))
}

/** Reads the index of a union's branch, or of an enum's symbol. */
export const choiceAt = <T>(cursor: Cursor, choices: readonly T[]): T => choose(choices, cursor.zigzag())

function choose<T>(choices: readonly T[], index: number | bigint): T {
  const chosen = choices[Number(index)]
  if (chosen === undefined) throw new Error(`an index is beyond the ${choices.length} choices of its type`)
  return chosen
}

/** Calls `read` for each item of an array or a map. */
export function eachItem(cursor: Cursor, read: () => void): void {
  for (let count = lengthAt(cursor); count !== 0; count = lengthAt(cursor)) {
    // A negative count is followed by the size of its block.
    if (count < 0) cursor.zigzag()
    cursor.count(Math.abs(count))
    for (let left = Math.abs(count); left > 0; left--) read()
  }
}

export function checkEnd(cursor: Cursor): void {
  if (cursor.at < cursor.end) throw new Error('the record has bytes after its last value')
}
