/** Reads the values of a record that is to be encoded. It is the reverse of `json-values.ts`. */
import { isObject, type JsonObject } from './json-text.ts'

/** A number with all its digits. */
export class JsonNumber {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }
}

/** A value that its type does not allow. `path` leads from the record to the value. */
export class Misfit extends Error {
  constructor(path: string, what: string) {
    super(`${path === '' ? 'the value' : `the field ${path.replace(/^\./, '')}`} ${what}`)
  }
}

/** May be a number whose digits a double does not keep. A match within a string only costs time. */
const longNumber = /(?:^|[:,[])\s*-?(?:[\d.]{17}|9\d{15}|[\d.]+e)/i

/** With `keepsDigits`, each number is a `JsonNumber`, which takes several times as long. */
export function parseInput(text: string, keepsDigits = longNumber.test(text)): unknown {
  try {
    return JSON.parse(text, keepsDigits ? withDigits : undefined)
  } catch (error) {
    throw new Error(`the value is not JSON: ${(error as Error).message}`)
  }
}

const withDigits = (_key: string, value: unknown, { source = '' } = {}) =>
  typeof value === 'number' ? new JsonNumber(source) : value

export const isJsonObject = (value: unknown): value is JsonObject => isObject(value) && !(value instanceof JsonNumber)

export function objectOf(value: unknown, path: string): JsonObject {
  if (!isJsonObject(value)) throw new Misfit(path, 'must be an object')
  return value
}

export const entriesOf = (value: unknown, path: string): [string, unknown][] => Object.entries(objectOf(value, path))

export function itemsOf(value: unknown, path: string): unknown[] {
  if (!Array.isArray(value)) throw new Misfit(path, 'must be an array')
  return value
}

export function stringOf(value: unknown, path: string): string {
  if (typeof value !== 'string' || !value.isWellFormed()) throw new Misfit(path, 'must be a string of whole characters')
  return value
}

export function booleanOf(value: unknown, path: string): boolean {
  if (typeof value !== 'boolean') throw new Misfit(path, 'must be true or false')
  return value
}

export function bytesOf(value: unknown, path: string): Buffer {
  const bytes = Buffer.from(typeof value === 'string' ? value : '', 'base64')
  if (bytes.toString('base64') !== value) throw new Misfit(path, 'must be a string in Base64')
  return bytes
}

const digitsOf = (value: unknown) =>
  value instanceof JsonNumber ? value.text : typeof value === 'number' || typeof value === 'bigint' ? String(value) : ''

export function doubleOf(value: unknown, path: string, bits: 32 | 64): number {
  if (typeof value === 'string' && /^(?:NaN|-?Infinity)$/.test(value)) return Number(value)
  const number = typeof value === 'number' ? value : Number(digitsOf(value) || Number.NaN)
  if (!Number.isFinite(bits === 32 ? Math.fround(number) : number))
    throw new Misfit(path, `must be a number of ${bits} bits`)
  return number
}

/** The number times 10^scale. Undefined unless that is a whole number, because rounding would change the value. */
export function unscaledOf(value: unknown, scale: number): bigint | undefined {
  const [, whole, fraction = '', exponent = '0'] =
    /^(-?\d{1,1000})(?:\.(\d{1,1000}))?(?:e([+-]?\d{1,3}))?$/i.exec(digitsOf(value)) ?? []
  if (whole === undefined || !(Math.abs(scale) <= 1000)) return undefined
  const digits = BigInt(whole + fraction)
  const shift = scale + Number(exponent) - fraction.length
  const unit = 10n ** BigInt(Math.abs(shift))
  return shift >= 0 ? digits * unit : digits % unit === 0n ? digits / unit : undefined
}

export function integerOf(value: unknown, path: string, bits: number, isSigned = true): bigint {
  const number = Number.isSafeInteger(value) ? BigInt(value as number) : unscaledOf(value, 0)
  if (number !== undefined && number === (isSigned ? BigInt.asIntN : BigInt.asUintN)(bits, number)) return number
  throw new Misfit(path, `must be a whole number of ${bits} bits${isSigned ? '' : ' without a sign'}`)
}

/** Big-endian, in two's complement. Without `length`, as short as possible. Undefined if it does not fit. */
export function twosComplement(number: bigint, length = ((number < 0 ? ~number : number).toString(2).length >> 3) + 1) {
  if (number !== BigInt.asIntN(length * 8, number)) return undefined
  return Buffer.from(
    BigInt.asUintN(length * 8, number)
      .toString(16)
      .padStart(length * 2, '0'),
    'hex',
  )
}

/** The count of 10^-digits seconds since 1970 for a time in ISO 8601 with a zone. Undefined if that would lose digits. */
export function timeCountOf(text: string, digits: number): bigint | undefined {
  const [, day, time, fraction = '0', zone] =
    /^(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/.exec(text) ?? []
  const ms = Date.parse(`${day}T${time}${zone}`)
  const part = unscaledOf(new JsonNumber(`0.${fraction}`), digits)
  // `Date` would turn 30 February into a day in March.
  if (Number.isNaN(ms) || part === undefined || !new Date(`${day}`).toISOString().startsWith(`${day}`)) return undefined
  return BigInt(ms / 1000) * 10n ** BigInt(digits) + part
}
