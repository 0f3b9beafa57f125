/**
 * Parses and validates the value of one config.
 *
 * Values are stored and shown to tools as text, and numbers are derived from that text. A long above 2^53 becomes the
 * largest safe integer, which still means "no limit".
 */
import { maskedValue } from '../base/secrets.ts'
import type { ConfigDefinition } from './topic-config-list.ts'

type Value = boolean | number | string

/**
 * The default limit on the length of a config value. There is a limit because a topic's configs are sent with every
 * description of the topic.
 */
const valueCharsMax = 1_000

/** Why a config cannot be changed from its default, or undefined if it can. */
export function fixedBy({ fixed, fixedWithoutStore }: ConfigDefinition, hasStore: boolean): string | undefined {
  return fixed ?? (hasStore ? undefined : fixedWithoutStore)
}

/** Validates a value. Returns an error message, or null if the value is valid. */
export function checkValue(definition: ConfigDefinition, text: string, hasStore = false): string | null {
  const { charsMax = valueCharsMax } = definition
  if (text.length > charsMax) return `The value of ${definition.name} has more than ${charsMax} characters.`
  const value = parseValue(definition, text.trim())
  if (typeof value === 'object')
    return `Invalid value '${shorten(maskedValue(text))}' for ${definition.name}: ${value.problem}.`
  const isDefault = definition.default !== null && value === parseValue(definition, definition.default)
  const fixed = fixedBy(definition, hasStore)
  if (fixed === undefined || isDefault) return null
  const place = definition.default === null ? 'set here' : `changed from '${definition.default}'`
  return `The config ${definition.name} cannot be ${place}: ${fixed}.`
}

function parseValue(definition: ConfigDefinition, text: string): Value | { readonly problem: string } {
  switch (definition.type) {
    case 'boolean': {
      const lower = text.toLowerCase()
      return lower === 'true' || lower === 'false' ? lower === 'true' : { problem: 'it must be true or false' }
    }
    case 'short':
      return parseWhole(definition, text, 15n)
    case 'int':
      return parseWhole(definition, text, 31n)
    case 'long':
      return parseWhole(definition, text, 63n)
    case 'double': {
      const value = text === '' ? Number.NaN : Number(text)
      return Number.isFinite(value) ? inRange(definition, value) : { problem: 'it must be a number' }
    }
    case 'string':
      if (definition.items?.pattern.test(text) === false) return { problem: `it must be ${definition.items.form}` }
      return oneOf(definition, [text]) ?? text
    case 'list': {
      const items = listItems(text)
      return oneOf(definition, items) ?? formOf(definition, items) ?? items.join(',')
    }
  }
}

function parseWhole(definition: ConfigDefinition, text: string, bits: bigint): number | { readonly problem: string } {
  if (!/^[+-]?\d{1,19}$/.test(text)) return { problem: 'it must be a whole number' }
  const exact = BigInt(text.replace('+', ''))
  const limit = 1n << bits
  if (exact >= limit || exact < -limit) return { problem: `it must fit in ${bits + 1n} bits` }
  return inRange(definition, toNumber(text))
}

function inRange({ min, max, excluded }: ConfigDefinition, value: number): number | { readonly problem: string } {
  if (min !== undefined && value < min) return { problem: `it must be at least ${min}` }
  if (max !== undefined && value > max) return { problem: `it must be at most ${max}` }
  if (value === excluded) return { problem: `it must not be ${excluded}` }
  return value
}

function oneOf(definition: ConfigDefinition, items: readonly string[]): { readonly problem: string } | null {
  const allowed = definition.oneOf
  const isEmptyWrongly = items.length === 0 && definition.mayBeEmpty !== true
  if (allowed === undefined || (!isEmptyWrongly && items.every(item => allowed.includes(item)))) return null
  return { problem: `it must be ${definition.type === 'list' ? 'made of' : 'one of'} ${allowed.join(', ')}` }
}

function formOf({ items: wanted }: ConfigDefinition, items: readonly string[]): { readonly problem: string } | null {
  if (wanted === undefined || (items.length === 1 && items[0] === '*')) return null
  if (items.every(item => wanted.pattern.test(item))) return null
  return { problem: `it must be * or a list of ${wanted.form}` }
}

/** Splits a comma-separated list, and removes duplicates. */
export function listItems(text: string): string[] {
  return text.trim() === '' ? [] : [...new Set(text.split(',').map(item => item.trim()))]
}

export function toNumber(text: string): number {
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, Number(text)))
}

/** Truncates a client's text before it is quoted in an error message. */
export function shorten(text: string): string {
  return text.length <= 100 ? text : `${text.slice(0, 100)}…`
}
