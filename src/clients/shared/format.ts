/** A codec with its schema: turns the keys and values of topics, and the values of jobs, into bytes and back. */
import { isUtf8 } from 'node:buffer'
import { usageError } from './arguments.ts'
import type { Bytes, Codec, CodecContext, SchemaResult, StandardSchema } from './format-types.ts'
import { InvalidValueError } from './invalid-records.ts'
import { jsonText, parseJson } from './json.ts'
import { andThen, type Maybe } from './maybe-async.ts'

/** A string stands for its UTF-8, so that text need not be copied into a buffer. */
export type OwnBytes = Buffer | string

interface AnyCodec {
  encode(value: unknown, context: CodecContext<Bytes>): Maybe<Bytes>
  decode(bytes: OwnBytes, context: CodecContext<Buffer>): unknown
}

const issuesMax = 5

export class Format {
  readonly #codec: AnyCodec
  readonly #schema: StandardSchema['~standard'] | null

  /** `option` is the name of the codec's option, for errors. */
  constructor(option: string, codec: string | Codec<unknown>, schema?: StandardSchema) {
    this.#codec = codecOf(option, codec)
    this.#schema = schema?.['~standard'] ?? null
    if (schema !== undefined && typeof this.#schema?.validate !== 'function') {
      throw usageError('schema must implement Standard Schema, as those of Zod 3.24, Valibot 1 and ArkType 2 do.')
    }
  }

  get isJson(): boolean {
    return this.#codec === builtIn.json
  }

  /** The schema judges JSON as consumers will see it, where a date is a string. Its result is theirs, and is not sent. */
  encode(value: unknown, context: CodecContext<Bytes>): Maybe<OwnBytes> {
    const what = context.isKey ? 'The encoded key' : 'The encoded value'
    const encode = () => andThen(this.#codec.encode(value, context), bytes => ownBytes(bytes, what))
    if (this.#schema === null) return encode()
    if (!this.isJson) return andThen(this.#validate(value, context), encode)
    const text = encode() as string
    return andThen(this.#validate(parseJson(text), context), () => text)
  }

  /** The result may be any thenable. Throws `InvalidValueError`, or whatever the codec or the schema throws. */
  decode(bytes: OwnBytes, context: CodecContext<Buffer>): Maybe<unknown> {
    const value = this.#codec.decode(bytes, context)
    return this.#schema === null ? value : andThen(value, decoded => this.#validate(decoded, context))
  }

  #validate(value: unknown, { topic }: CodecContext<unknown>): Maybe<unknown> {
    return andThen((this.#schema as StandardSchema['~standard']).validate(value), (result: SchemaResult<unknown>) => {
      if (result.issues === undefined) return result.value
      const issues = result.issues.slice(0, issuesMax).map(({ path = [], message }) => {
        const keys = Array.from(path, step => String(typeof step === 'object' ? step.key : step))
        return keys.length === 0 ? message : `${keys.join('.')}: ${message}`
      })
      const advice = /\bdate\b/i.test(issues.join()) && this.isJson ? ' In JSON, a date is a string.' : ''
      const message = `The value does not match the schema of ${topic}: ${issues.join('; ')}.${advice}`
      throw new InvalidValueError('schema', message, result.issues)
    })
  }
}

/** Bytes are copied, because they are sent later, and the program may reuse its buffer. */
export function ownBytes(bytes: unknown, what: string): OwnBytes {
  if (typeof bytes === 'string') return bytes
  if (ArrayBuffer.isView(bytes) && (bytes as Uint8Array).BYTES_PER_ELEMENT === 1)
    return Buffer.from(bytes as Uint8Array)
  throw usageError(`${what} must be a string or a Uint8Array, not ${typeof bytes}.`)
}

function codecOf(option: string, codec: string | Codec<unknown>): AnyCodec {
  if (typeof codec === 'string' && Object.hasOwn(builtIn, codec)) return builtIn[codec as keyof typeof builtIn]
  if (typeof codec === 'string' || typeof codec?.encode !== 'function' || typeof codec.decode !== 'function')
    throw usageError(`${option} must be 'json', 'string', 'bytes' or an object with the functions encode and decode.`)
  return {
    encode: (value, context) => codec.encode(value, context),
    decode: (bytes, context) => codec.decode(bufferOf(bytes), context),
  }
}

const optionOf = ({ isKey }: CodecContext<unknown>) => (isKey ? 'keyCodec' : 'codec')
const partOf = ({ isKey }: CodecContext<unknown>) => (isKey ? 'key' : 'value')
const bufferOf = (bytes: OwnBytes) => (typeof bytes === 'string' ? Buffer.from(bytes) : bytes)

function textOf(bytes: OwnBytes, context: CodecContext<Buffer>): string {
  if (typeof bytes === 'string') return bytes
  const text = bytes.toString()
  if (!text.includes('\ufffd') || isUtf8(bytes)) return text
  throw new Error(`The ${partOf(context)} is not UTF-8. To read it, open the topic with ${optionOf(context)}: 'bytes'.`)
}

const builtIn = {
  json: {
    encode(value, context) {
      const text = ArrayBuffer.isView(value) ? undefined : jsonText(value)
      if (text !== undefined) return text
      throw usageError(
        `The ${partOf(context)} cannot be written as JSON. For bytes, use ${optionOf(context)}: 'bytes'.`,
      )
    },
    decode(bytes, context) {
      try {
        const text = textOf(bytes, context)
        return parseJson(text.charCodeAt(0) === 0xfeff ? text.slice(1) : text)
      } catch (error) {
        const advice = `If no record of the topic is, choose another ${optionOf(context)}.`
        throw new InvalidValueError('json', `The ${partOf(context)} is not JSON. ${advice}`, error)
      }
    },
  },
  string: {
    encode(value, context) {
      if (typeof value === 'string') return value
      // String() would corrupt bytes that are not UTF-8, and gives all objects the same text.
      const advice =
        typeof value === 'object'
          ? `For an object, use ${optionOf(context)}: 'json'; for bytes, use ${optionOf(context)}: 'bytes'.`
          : 'Convert it, as with String().'
      throw usageError(`The ${partOf(context)} must be a string, not ${typeof value}. ${advice}`)
    },
    decode: textOf,
  },
  bytes: { encode: value => value as Bytes, decode: bufferOf },
} satisfies Record<string, AnyCodec>
