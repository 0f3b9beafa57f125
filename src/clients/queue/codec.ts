/** Converts the value of a job to the bytes of a record, and back. */
import { isUtf8 } from 'node:buffer'
import { isUint8Array } from 'node:util/types'
import { usageError } from '../shared/arguments.ts'
import { jsonText, parseJson } from '../shared/json.ts'
import { type Bytes, bufferOf, textOf } from './transport.ts'

export interface Codec<T, Encoded = T> {
  encode(value: Encoded): string | Uint8Array
  /** If this throws, the job's delivery counts as a failed attempt, as when a job handler throws. */
  decode(bytes: Buffer): T
}

/**
 * The internal form of a `Codec`. It also decodes strings, so that text received over HTTP need not be copied into a
 * buffer.
 */
export interface ValueCodec<T> {
  encode(value: T): Bytes
  decode(bytes: Bytes): T
}

const builtIn: Readonly<Record<string, ValueCodec<unknown>>> = {
  json: {
    encode(value) {
      const text = isUint8Array(value) ? undefined : jsonText(value)
      if (text !== undefined) return text
      const advice =
        value === undefined ? 'A job without data needs null' : "For bytes, open the queue with codec: 'bytes'"
      throw usageError(`The value of a job cannot be written as JSON. ${advice}.`)
    },
    decode: bytes => parseJson(validText(bytes).replace(/^\ufeff/, '')),
  },
  string: {
    encode(value) {
      if (typeof value === 'string') return checkedBytes(value, 'The value of a job')
      throw usageError("With codec: 'string', the value of a job must be a string.")
    },
    decode: validText,
  },
  bytes: { encode: value => checkedBytes(value, 'The value of a job'), decode: bufferOf },
}

export function codecOf<T>(codec: string | Codec<T> = 'json'): ValueCodec<T> {
  if (typeof codec === 'string' && Object.hasOwn(builtIn, codec)) return builtIn[codec] as ValueCodec<T>
  if (typeof codec === 'string' || typeof codec?.encode !== 'function' || typeof codec.decode !== 'function') {
    throw usageError("codec must be 'json', 'string', 'bytes' or an object with the functions encode and decode.")
  }
  return {
    encode: value => checkedBytes(codec.encode(value), 'What the codec returns'),
    decode: bytes => codec.decode(bufferOf(bytes)),
  }
}

/**
 * Validates a key, value or header. A `Uint8Array` is copied, because it is sent later and the caller may reuse its
 * buffer.
 */
export function checkedBytes(bytes: unknown, what: string): Bytes {
  if (typeof bytes === 'string') return bytes.toWellFormed()
  if (isUint8Array(bytes)) return Buffer.from(bytes)
  throw usageError(`${what} must be a string or a Uint8Array.`)
}

function validText(bytes: Bytes): string {
  if (typeof bytes !== 'string' && !isUtf8(bytes)) throw new Error('the value is not UTF-8')
  return textOf(bytes)
}
