/**
 * Finds fields in JSON values, and compares them. It skips over the text and builds no objects, so a large or deeply
 * nested value needs no memory, and a number keeps all its digits. It does not check that the text is valid JSON.
 */
import type { FieldCondition, FieldPaths } from '../../io/record-scan.ts'
import type { Decoded } from '../../io/schemas.ts'
import type { KafkaRecord } from '../../wire/records.ts'

const [quote, backslash, comma, colon] = [0x22, 0x5c, 0x2c, 0x3a]
const [openObject, closeObject, openArray, closeArray] = [0x7b, 0x7d, 0x5b, 0x5d]
const space = 0x20

/** The text in which a record's fields are searched. */
export function jsonOf({ value }: KafkaRecord, decoded: Decoded | undefined): Buffer {
  return decoded !== undefined && 'json' in decoded ? Buffer.from(decoded.json) : (value ?? Buffer.alloc(0))
}

/** The JSON text of a field, or null if the value lacks it or is no JSON object or array. */
export function fieldIn(json: Buffer, paths: FieldPaths): Buffer | null {
  const hasByteOrderMark = json[0] === 0xef && json[1] === 0xbb && json[2] === 0xbf
  for (const path of paths) {
    const found = find(json, afterSpace(json, hasByteOrderMark ? 3 : 0), path)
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
  const [text, isString] = [textOf(field), field[0] === quote]
  if (operator === '~') return text.toLowerCase().includes(operand.toLowerCase())
  const [found, wanted] = [numberIn(text), numberIn(operand.trim().replace(/^\+(?=\d)/, ''))]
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

/** Searches the object or array at `start`. A name may contain dots itself. */
function find(json: Buffer, start: number, path: string): Buffer | null {
  const isObject = json[start] === openObject
  if (!isObject && json[start] !== openArray) return null
  for (let at = start, index = 0; index === 0 || json[at] === comma; index++) {
    at = afterSpace(json, at + 1)
    let name = String(index)
    if (isObject) {
      const nameEnd = json[at] === quote ? endOfValue(json, at) : -1
      if (nameEnd < 0 || json[afterSpace(json, nameEnd)] !== colon) return null
      name = textOf(json.subarray(at, nameEnd))
      at = afterSpace(json, afterSpace(json, nameEnd) + 1)
    }
    const inner = path.startsWith(`${name}.`) ? find(json, at, path.slice(name.length + 1)) : null
    if (inner !== null) return inner
    const end = endOfValue(json, at)
    if (end <= at) return null
    if (name === path) return json.subarray(at, end)
    at = afterSpace(json, end)
  }
  return null
}

/** Returns -1 if the text ends within the value. */
function endOfValue(json: Buffer, start: number): number {
  for (let at = start, depth = 0; at < json.length; at++) {
    const byte = json[at] as number
    const closes = byte === closeObject || byte === closeArray
    if (depth === 0 && (closes || byte === comma || byte <= space)) return at
    if (byte === openObject || byte === openArray) depth++
    else if (closes && --depth === 0) return at + 1
    else if (byte === quote) {
      for (at++; at < json.length && json[at] !== quote; at++) if (json[at] === backslash) at++
      if (depth === 0 && at < json.length) return at + 1
    }
  }
  return -1
}

function afterSpace(json: Buffer, start: number): number {
  let at = start
  while (at < json.length && (json[at] as number) <= space) at++
  return at
}
