/**
 * Finds fields in JSON values, and compares them. It skips over the text and builds no objects, so a large or deeply
 * nested value needs no memory, and a number keeps all its digits. It does not check that the text is valid JSON.
 */
import { Cursor } from '../../formats/schemas/cursor.ts'
import { acceptColon, acceptComma, acceptMark, kindAt, skipUnchecked } from '../../formats/schemas/json-tokens.ts'
import type { FieldCondition, FieldPaths } from '../../io/record-scan.ts'
import type { Decoded } from '../../io/schemas.ts'
import type { KafkaRecord } from '../../wire/records.ts'

const quote = 0x22
const backslash = 0x5c

/** The text in which a record's fields are searched. */
export function jsonOf({ value }: KafkaRecord, decoded: Decoded | undefined): Buffer {
  return decoded !== undefined && 'json' in decoded ? Buffer.from(decoded.json) : (value ?? Buffer.alloc(0))
}

/** The JSON text of a field, or null if the value lacks it or is no JSON object or array. */
export function fieldIn(json: Buffer, paths: FieldPaths): Buffer | null {
  for (const path of paths) {
    const cursor = new Cursor(json)
    acceptMark(cursor)
    const found = find(cursor, path)
    if (found !== null) return found
  }
  return null
}

/** A string without its quotes and escapes, and any other field as JSON. */
export function textOf(field: Buffer): string {
  if (field[0] !== quote) return field.toString()
  try {
    return field.includes(backslash) ? JSON.parse(field.toString()) : field.toString('utf8', 1, field.length - 1)
  } catch {
    return field.toString()
  }
}

export function meets(json: Buffer, { field: paths, operator, operand }: FieldCondition): boolean {
  const field = fieldIn(json, paths)
  if (field === null) return false
  const text = textOf(field)
  const isString = field[0] === quote
  if (operator === '~') return text.toLowerCase().includes(operand.toLowerCase())
  const found = numberIn(text)
  const wanted = numberIn(operand.trim().replace(/^\+(?=\d)/, ''))
  // A string may hold a number, as Protobuf's 64-bit integers do. But the id "007" does not equal 7.
  if (operator === '=')
    return text === operand || (!isString && found !== null && wanted !== null && found >= wanted && found <= wanted)
  const isYear = isString && /^\d{4}$/.test(operand) && /^\d{4}-\d\d/.test(text)
  const [left, right] = wanted === null || isYear ? [isString ? text : null, operand] : [found, wanted]
  return left !== null && (operator === '>' ? left > right : left < right)
}

function numberIn(text: string): number | bigint | null {
  if (/^-?\d{16,40}$/.test(text)) return BigInt(text)
  return /^-?\d{1,400}(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(text) ? Number(text) : null
}

/** Searches the object or array at the cursor. A name may contain dots itself. */
function find(cursor: Cursor, path: string): Buffer | null {
  const kind = kindAt(cursor)
  if (kind !== 'object' && kind !== 'array') return null
  cursor.at++
  for (let index = 0; index === 0 || acceptComma(cursor); index++) {
    const name = kind === 'object' ? nameAt(cursor) : String(index)
    if (name === null || kindAt(cursor) === 'end') return null
    const start = cursor.at
    const inner = path.startsWith(`${name}.`) ? find(cursor, path.slice(name.length + 1)) : null
    if (inner !== null) return inner
    cursor.at = start
    if (!skipUnchecked(cursor)) return null
    if (name === path) return cursor.bytes.subarray(start, cursor.at)
  }
  return null
}

function nameAt(cursor: Cursor): string | null {
  if (kindAt(cursor) !== 'string') return null
  const start = cursor.at
  if (!skipUnchecked(cursor)) return null
  const name = textOf(cursor.bytes.subarray(start, cursor.at))
  return acceptColon(cursor) ? name : null
}
