/** Which message of its schema a record is. */
import { Cursor } from '../cursor.ts'
import { nestingMax } from '../limits.ts'
import { packageOf, type ResolvedFile, type Scope, type Symbols } from './descriptor.ts'
import { isPlaceholder, withoutEntries } from './indexes.ts'
import { isMapEntry } from './options.ts'
import { isUnknown, readFields } from './wire.ts'

/** The tag of field 1. A smaller first byte can only be a count of message indexes. */
const tagMin = 8

/** By the indexes that name any message, so that the schema bounds their number. */
const knownNames = new WeakMap<ResolvedFile, Map<string, readonly string[]>>()

/** The message that a record's indexes name, and the bytes after them. */
export function messageIn(schema: ResolvedFile, bytes: Buffer): { typeName: string; body: Buffer } {
  const cursor = new Cursor(bytes)
  const named = messagesAt(schema, indexesAt(cursor))
  const body = bytes.subarray(cursor.at)
  if (named.length > 0) return { typeName: meantOf(schema.symbols, named, body), body }
  // kafkajs's client writes no indexes.
  const first = (bytes[0] ?? tagMin) >= tagMin && messageAt(schema, [0], true)
  if (first) return { typeName: first, body: bytes }
  throw new Error("the record's message indexes name no message of the schema")
}

/** Bytes that are no indexes give -1. */
function indexesAt(cursor: Cursor): number[] {
  try {
    const count = Number(cursor.zigzag())
    // No indexes stand for the first message.
    if (count <= 0) return [count]
    return count > nestingMax ? [-1] : Array.from({ length: count }, () => Number(cursor.zigzag()))
  } catch {
    return [-1]
  }
}

function messagesAt(schema: ResolvedFile, indexes: readonly number[]): readonly string[] {
  const key = indexes.join()
  const known = knownNames.get(schema)?.get(key)
  if (known !== undefined) return known
  const names = [...new Set([true, false].flatMap(countsEntries => messageAt(schema, indexes, countsEntries) ?? []))]
  if (names.length > 0) knownNames.set(schema, (knownNames.get(schema) ?? new Map()).set(key, names))
  return names
}

function messageAt(
  { file, symbols, wrapped = file }: ResolvedFile,
  indexes: readonly number[],
  countsEntries: boolean,
): string | undefined {
  let scope: Scope = wrapped
  let path = packageOf(wrapped)
  for (const index of indexes) {
    const message = (
      countsEntries || scope === wrapped ? scope.messages : withoutEntries(symbols, path, scope.messages)
    )[index]
    if (message === undefined || isPlaceholder(message)) return undefined
    scope = message
    path += `.${message.name}`
  }
  return isMapEntry(symbols, path) ? undefined : path
}

/** Where the schema does not tell how its producers count, only the record's fields can. */
function meantOf(symbols: Symbols, names: readonly string[], bytes: Buffer): string {
  const fits = (name: string) => {
    try {
      return ![...readFields(symbols, name, bytes).keys()].some(isUnknown)
    } catch {
      return false
    }
  }
  const fitting = names.length > 1 ? names.filter(fits) : names
  if (fitting.length === 1) return fitting[0]!
  const choice = names.map(name => name.slice(1)).join(' or ')
  throw new Error(`the record is a ${choice}, depending on whether its producer counts map fields as messages`)
}
