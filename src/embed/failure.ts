/** Errors for programs that embed tidelog. Each is a `TidelogError` with a one-sentence message and a code. */

import { isDate } from 'node:util/types'
import { type ErrorCode, TidelogError } from '../base/errors.ts'
import { maskedValue } from '../base/secrets.ts'
import type { Done, Refused } from '../engine/api/refusals.ts'
import type { KafkaErrorName } from '../wire/kafka-errors.ts'
import { withOptionNames } from './option-names.ts'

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
