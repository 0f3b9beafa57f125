/** Reads JSON as people save it, without losing the digits of large integers. */
import { checkNesting } from './limits.ts'

export type JsonObject = { readonly [key: string]: unknown }

export interface JsonText {
  /** Integers beyond 2^53 are bigints. */
  readonly value: unknown
  /** Strict JSON on one line, with the keys and numbers as they were written. */
  readonly text: string
}

/** One level of a schema takes up to four levels of JSON, as a record in a union in a field of Avro does. */
const bracketsPerLevel = 5

const strings = /"[^"\\]*(?:\\.[^"\\]*)*"?/.source
const stringsAndComments = new RegExp(`${strings}|//[^\\r\\n]*|/\\*[^]*?\\*/|(/\\*[^]*)|^\\ufeff`, 'g')
const stringsAndBrackets = new RegExp(`${strings}|[[\\]{}]`, 'g')
const stringsAndSpace = new RegExp(`(${strings})|\\s+`, 'g')
/** White space outside strings is next to punctuation, or at an end. */
const spaceAtToken = /(?:^|[[{,:])\s|\s(?:$|[\]},:])/

export function readJson(saved: string): JsonText {
  // Comments become spaces, so that a syntax error has its position in the saved text.
  const text = saved.replace(stringsAndComments, (found, unclosed) =>
    found[0] === '"' || unclosed ? found : found.replace(/./g, ' '),
  )
  let depth = 0
  for (const [token] of text.matchAll(stringsAndBrackets)) {
    if (token === '[' || token === '{') checkNesting(++depth / bracketsPerLevel)
    else if (token[0] !== '"') depth--
  }
  try {
    return { value: JSON.parse(text, /\d{16}|\de/i.test(text) ? exactInteger : undefined), text: compactJson(text) }
  } catch (error) {
    throw new Error(`the schema is not JSON: ${(error as Error).message}`)
  }
}

function exactInteger(_key: string, value: unknown, { source = '' } = {}): unknown {
  if (value === Infinity || value === -Infinity) throw new Error(`the number ${source.slice(0, 30)} is too large`)
  return /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value
}

/** Valid JSON without its white space. */
export const compactJson = (text: string): string =>
  spaceAtToken.test(text) ? text.replace(stringsAndSpace, '$1') : text

/** The same text for equal values, whatever the order of their keys. */
export function sortedJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(sortedJson).join(',')}]`
  if (!isObject(value)) return typeof value === 'string' ? JSON.stringify(value) : String(value)
  const keys = Object.keys(value).filter(key => value[key] !== undefined)
  return `{${keys.sort().map(key => `${JSON.stringify(key)}:${sortedJson(value[key])}`)}}`
}

export const isObject = (value: unknown): value is JsonObject =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** A member whose name a schema chose, which may be `constructor` or `__proto__`. */
export const member = (object: unknown, key: string): unknown =>
  typeof object === 'object' && object !== null && Object.hasOwn(object, key) ? (object as JsonObject)[key] : undefined
