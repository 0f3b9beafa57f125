/** Reads the tokens of JSON from bytes that are UTF-8. */
import type { Cursor } from './cursor.ts'

export type Start = 'object' | 'array' | 'string' | 'boolean' | 'null' | 'number' | 'end'

const code = (character: string) => character.charCodeAt(0)
const [quote, backslash, comma, colon, space] = [...'"\\,: '].map(code) as [number, number, number, number, number]
const starts: Start[] = Array(256).fill('number')
Object.assign(starts, { [code('{')]: 'object', [code('[')]: 'array', [quote]: 'string', [code('n')]: 'null' })
Object.assign(starts, { [code('t')]: 'boolean', [code('f')]: 'boolean' })

const notJson = () => new Error('the record is not JSON')
const number = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/

/** Skips white space, and tells what the next value would be. */
export function kindAt(cursor: Cursor): Start {
  for (; cursor.at < cursor.bytes.length; cursor.at++) {
    const byte = cursor.bytes[cursor.at]!
    if (byte !== space && byte !== 9 && byte !== 10 && byte !== 13) return starts[byte]!
  }
  return 'end'
}

function accept(cursor: Cursor, byte: number): boolean {
  if (kindAt(cursor) === 'end' || cursor.bytes[cursor.at] !== byte) return false
  cursor.at++
  return true
}

function acceptBytes(cursor: Cursor, expected: Buffer): boolean {
  const { bytes, at } = cursor
  for (let i = 0; i < expected.length; i++) if (bytes[at + i] !== expected[i]) return false
  cursor.at += expected.length
  return true
}

const byteOrderMark = Buffer.from('\ufeff')

export const acceptMark = (cursor: Cursor): boolean => acceptBytes(cursor, byteOrderMark)
export const acceptComma = (cursor: Cursor): boolean => accept(cursor, comma)
export const acceptColon = (cursor: Cursor): boolean => accept(cursor, colon)

/**
 * Skips a value of any depth by its brackets and quotes, without checking that it is valid. Returns false if there is no
 * value, or the text ends within it.
 */
export function skipUnchecked(cursor: Cursor): boolean {
  const { bytes, at: start } = cursor
  let depth = 0
  for (let at = start; at < bytes.length; at++) {
    const byte = bytes[at]!
    if (depth === 0 && !isPart(byte)) {
      cursor.at = at
      return at > start
    }
    if (byte === quote) {
      for (at++; at < bytes.length && bytes[at] !== quote; at++) if (bytes[at] === backslash) at++
    } else if ((byte | 0x20) === openingBrace) depth++
    else if ((byte | 0x20) === closingBrace) depth--
    else continue
    cursor.at = at + 1
    if (depth === 0) return at < bytes.length
  }
  return false
}

function each(cursor: Cursor, end: number, read: () => void): void {
  cursor.at++
  if (accept(cursor, end)) return
  do read()
  while (accept(cursor, comma))
  if (!accept(cursor, end)) throw notJson()
}

export const eachItem = (cursor: Cursor, read: () => void): void => each(cursor, code(']'), read)

/** A member's name, and that name as JSON. */
export interface KnownName {
  readonly name: string
  readonly json: Buffer
}

/** `guess` gives the name that probably comes next, because comparing bytes costs far less than making a string. */
export const eachMember = (cursor: Cursor, read: (name: string) => void, guess?: () => KnownName | undefined): void =>
  each(cursor, code('}'), () => {
    if (kindAt(cursor) !== 'string') throw notJson()
    const likely = guess?.()
    const name = likely !== undefined && acceptBytes(cursor, likely.json) ? likely.name : stringAt(cursor).toString()
    if (!accept(cursor, colon)) throw notJson()
    read(name)
  })

/** A string with escapes may have half of a surrogate pair. */
export function stringAt(cursor: Cursor): Buffer | string {
  const { bytes, at: start } = cursor
  let hasEscapes = false
  let at = start + 1
  for (; bytes[at] !== quote; at++) {
    if (at >= bytes.length || bytes[at]! < space) throw notJson()
    if (bytes[at] !== backslash) continue
    hasEscapes = true
    at++
  }
  cursor.at = at + 1
  if (!hasEscapes) return bytes.subarray(start + 1, at)
  try {
    return JSON.parse(bytes.toString('utf8', start, at + 1))
  } catch {
    throw notJson()
  }
}

export const wellFormed = (cursor: Cursor, text: Buffer | string): Buffer | string | null =>
  typeof text !== 'string' || text.isWellFormed() ? text : cursor.misfit('a string has half of a surrogate pair')

/** A square bracket differs from its brace only in the bit 0x20. */
const openingBrace = code('{')
const [minus, point, zero, closingBrace] = [...'-.0}'].map(code) as [number, number, number, number]
/** Python writes the last three, which are no JSON. */
const literals = ['true', 'false', 'null', 'NaN', 'Infinity', '-Infinity'].map(name => ({
  name,
  json: Buffer.from(name),
}))
export const isNonFinite = (word: string): boolean => word === 'NaN' || word === 'Infinity' || word === '-Infinity'
const isPart = (byte = 0) => byte > space && byte !== comma && (byte | 0x20) !== closingBrace

/**
 * Reads a number of at most 15 digits without an exponent. Such digits and their power of ten are exact doubles, so
 * their quotient is rounded as `Number` would round it. Returns null, and reads nothing, for any other token.
 */
function shortNumberAt(cursor: Cursor, allowsFraction: boolean): number | null {
  const { bytes } = cursor
  const first = cursor.at + Number(bytes[cursor.at] === minus)
  let at = first
  let digits = 0
  let scale = 0
  for (; isPart(bytes[at]); at++) {
    const digit = bytes[at]! - zero
    if (bytes[at] === point && allowsFraction && scale === 0 && at > first) scale = 1
    else if (digit < 0 || digit > 9 || at - first >= 15 || (scale === 0 && at > first && digits === 0)) return null
    else {
      digits = digits * 10 + digit
      scale *= 10
    }
  }
  if (at === first || scale === 1) return null
  const value = (first > cursor.at ? -digits : digits) / (scale || 1)
  cursor.at = at
  return value
}

/** A number, `true`, `false` or `null`. */
export function wordAt(cursor: Cursor): string {
  for (const { name, json } of literals) {
    if (!isPart(cursor.bytes[cursor.at + json.length]) && acceptBytes(cursor, json)) return name
  }
  const { bytes, at: start } = cursor
  while (isPart(bytes[cursor.at])) cursor.at++
  const word = bytes.toString('latin1', start, cursor.at)
  if (!number.test(word)) throw notJson()
  return word
}

/** A number as its digits without zeros at either end, times a power of ten. */
function digitsOf(word: string): { sign: string; digits: string; power: number } {
  const [, sign = '', whole = '', fraction = '', exponent = 0] = number.exec(word) ?? []
  const all = (whole + fraction).replace(/^0+/, '')
  let end = all.length
  while (all[end - 1] === '0') end--
  return { sign, digits: all.slice(0, end), power: end && Number(exponent) - fraction.length + all.length - end }
}

export function longAt(cursor: Cursor): number | bigint | null {
  const short = shortNumberAt(cursor, false)
  if (short !== null) return short
  const word = wordAt(cursor)
  if (isNonFinite(word)) return cursor.misfit('an integer is not finite')
  const { sign, digits, power } = digitsOf(word)
  if (power < 0) return cursor.misfit('an integer has a fraction')
  // The digits and the power are capped at 20, which already overflows an int64.
  return cursor.int64(BigInt(`${sign}0${digits.slice(0, 20)}`) * 10n ** BigInt(Math.min(power, 20)))
}

/**
 * Parses the nearest double. It is exact if it prints as the record's number, either in its shortest form or with as
 * many digits as the record has. A whole number may be an id, and so must be exact.
 */
export function doubleAt(cursor: Cursor): number | null {
  const short = shortNumberAt(cursor, true)
  if (short !== null) return short
  const word = wordAt(cursor)
  const value = Number(word)
  if (String(value) === word) return value
  const { digits, power } = digitsOf(word)
  const isSame = (printed: string) => digitsOf(printed).digits === digits && digitsOf(printed).power === power
  const length = Math.min(Math.max(digits.length, 1), 100)
  if (Number.isFinite(value) && (isSame(String(value)) || isSame(value.toPrecision(length)))) return value
  // Beyond 21 digits, printers of doubles use an exponent, and some are off in the 17th digit.
  const isWhole = power >= 0 && !(digits.length <= 17 && digits.length + power > 21 && /e/i.test(word))
  if (isWhole || !Number.isFinite(value)) return cursor.misfit('a number has more digits than a double holds')
  cursor.hasMore = true
  return value
}
