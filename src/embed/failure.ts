/** Errors for programs that embed tidelog. Each is a `TidelogError` with a one-sentence message and a code. */

import { isDate } from 'node:util/types'
import { type ErrorCode, TidelogError } from '../base/errors.ts'
import { maskedValue } from '../base/secrets.ts'
import type { Done, Refused } from '../engine/api/refusals.ts'
import type { KafkaErrorName } from '../wire/kafka-errors.ts'

/** The Kafka errors that map to a specific code. Any other maps to `REFUSED`. */
const codes: Partial<Readonly<Record<KafkaErrorName, ErrorCode>>> = {
  UNKNOWN_TOPIC_OR_PARTITION: 'NOT_FOUND',
  UNKNOWN_TOPIC_ID: 'NOT_FOUND',
  TOPIC_ALREADY_EXISTS: 'ALREADY_EXISTS',
  OFFSET_OUT_OF_RANGE: 'OUT_OF_RANGE',
  BROKER_NOT_AVAILABLE: 'CLOSED',
  REQUEST_TIMED_OUT: 'TIMED_OUT',
  KAFKA_STORAGE_ERROR: 'OVERLOADED',
  COORDINATOR_NOT_AVAILABLE: 'OVERLOADED',
  COORDINATOR_LOAD_IN_PROGRESS: 'OVERLOADED',
  MESSAGE_TOO_LARGE: 'TOO_LARGE',
  RECORD_LIST_TOO_LARGE: 'TOO_LARGE',
  CORRUPT_MESSAGE: 'CORRUPT',
}

/** Returns a successful result, or throws for a refused one. The Kafka error name is appended to the message. */
export function orThrow<T>(done: Done<T>): { readonly error: 'NONE' } & T {
  if (done.error === 'NONE') return done as { readonly error: 'NONE' } & T
  const { error, message } = done as Refused
  throw new TidelogError(codes[error] ?? 'REFUSED', `${withOptionNames(message)} (${error})`)
}

/** The error for an invalid argument. */
export function wrongUse(sentence: string): TidelogError {
  return new TidelogError('USAGE', sentence)
}

/** The error for an invalid option. */
export function wrongOption(sentence: string): TidelogError {
  return new TidelogError('CONFIG', sentence)
}

/** Formats a value for an error message. */
export function shown(value: unknown): string {
  if (typeof value === 'string') {
    const text = maskedValue(value)
    return text.length > 60 ? `'${text.slice(0, 60)}…'` : `'${text}'`
  }
  if (typeof value === 'number' || typeof value === 'boolean' || value == null) return String(value)
  if (typeof value === 'bigint') return `${value}n`
  if (isDate(value)) return 'a Date'
  if (typeof value === 'object') return Array.isArray(value) ? 'an array' : 'an object'
  return `a ${typeof value}`
}

/**
 * The server's errors name the flags of `tidelog start`, in whose place an embedded broker has options. The first phrase
 * that matches a flag wins. Flags without an option, such as those for a repair, stay.
 */
const phrases: readonly (readonly [RegExp, string])[] = [
  [/--http-port PORT/g, 'the option http'],
  [/--(text|http)-port( above \d+)?/g, 'port$2 for the option $1'],
  [/--(port|oneAddress)\b( above \d+)?/g, 'port$2 for the option $1'],
  [/--data-dir DIR/g, 'the option storage'],
  [/--data-dir( on the command line)?/g, 'storage.dir'],
  [/--node-id/g, 'the config node.id'],
  [/--journal-store/g, 'journalStore'],
  [/with --store\b/g, 'with the option stateless: true'],
]

export const withOptionNames = (message: string): string =>
  phrases.reduce((text, [flag, option]) => text.replace(flag, option), message)

/** Rethrows the error of a failed start. */
export function throwWithOptionNames(error: unknown): never {
  if (!(error instanceof TidelogError)) throw error
  const message = withOptionNames(error.message)
  throw message === error.message ? error : new TidelogError(error.code, message, error.cause)
}

/** The offset of the record at this position in an appended batch. Each call throws an error object of its own. */
export const offsetIn = (sent: Done<{ readonly baseOffset: number }>, at: number): number =>
  orThrow(sent).baseOffset + at
