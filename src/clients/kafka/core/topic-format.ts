/** A topic's codecs and schema: turns the program's records into bytes, and back. Null bypasses all of them. */
import { isUtf8 } from 'node:buffer'
import type { TidelogError } from '../../../base/errors.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { checkOptions, usageError, wholeNumber } from '../../shared/arguments.ts'
import { jsonText, parseJson } from '../../shared/json.ts'
import { KafkaError } from '../api/errors.ts'
import type {
  Bytes,
  Codec,
  CodecContext,
  ConsumedRecord,
  ProducerRecord,
  SchemaResult,
  StandardSchema,
  TopicOptions,
} from '../api/types.ts'
import { isDate } from './arguments.ts'
import { messageOf, placeText } from './failures.ts'
import { isThenable } from './waits.ts'

/** A record in its final bytes, which belong to the client. */
export interface EncodedRecord {
  readonly key: Buffer | null
  readonly value: Buffer | string | null
  readonly headers: readonly (readonly [name: string, value: Buffer | string | null])[]
  readonly timestampMs: number
  readonly partition: number | undefined
}

export type AnyRecord = ConsumedRecord<unknown, unknown>
type Headers<Value> = CodecContext<Value>['headers']
type Maybe<T> = T | Promise<T>

const recordFields = ['key', 'value', 'headers', 'timestampMs', 'partition']
const foreignFields = { timestamp: 'timestampMs', topic: 'only { key, value, headers } of a consumed record' }
const issuesMax = 5

const optionOf = ({ isKey }: CodecContext<unknown>) => (isKey ? 'keyCodec' : 'codec')
const partOf = ({ isKey }: CodecContext<unknown>) => (isKey ? 'key' : 'value')
const invalid = (message: string, cause?: unknown) => new KafkaError('INVALID_RECORD', message, { cause })

function textOf(bytes: Buffer, context: CodecContext<Buffer>): string {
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
        throw invalid(`The ${partOf(context)} is not JSON. ${advice}`, error)
      }
    },
  },
  string: {
    encode(value, context) {
      if (typeof value === 'string') return value
      throw usageError(`The ${partOf(context)} must be a string, not ${typeof value}. Convert it, as with String().`)
    },
    decode: textOf,
  },
  bytes: { encode: value => value as Bytes, decode: bytes => bytes },
} satisfies Record<string, Codec<unknown>>

function codecOf(name: string, codec: string | Codec<unknown>): Codec<unknown> {
  if (typeof codec === 'string' && Object.hasOwn(builtIn, codec)) return builtIn[codec as keyof typeof builtIn]
  if (typeof codec === 'object' && typeof codec?.encode === 'function' && typeof codec.decode === 'function')
    return codec
  throw usageError(`${name} must be 'json', 'string', 'bytes' or an object with the functions encode and decode.`)
}

/** Continues at once unless `value` is a promise. Most codecs return none, and a promise for each record is costly. */
const then = <T, R>(value: T | PromiseLike<T>, next: (value: T) => Maybe<R>): Maybe<R> =>
  isThenable(value) ? Promise.resolve(value).then(next) : next(value)

/** Bytes are copied, because they are sent later, and the program may reuse its buffer. */
function ownBytes(bytes: unknown, what: string): Buffer | string {
  if (typeof bytes === 'string') return bytes
  if (ArrayBuffer.isView(bytes) && (bytes as Uint8Array).BYTES_PER_ELEMENT === 1)
    return Buffer.from(bytes as Uint8Array)
  throw usageError(`${what} must be a string or a Uint8Array, not ${typeof bytes}.`)
}

export class TopicFormat {
  readonly name: string
  readonly #keys: Codec<unknown>
  readonly #values: Codec<unknown>
  readonly #schema: StandardSchema['~standard'] | null

  constructor(name: string, options: TopicOptions<unknown, unknown> & { readonly schema?: StandardSchema }) {
    const { keyCodec = 'string', codec = 'json', schema } = options
    this.name = name
    this.#keys = codecOf('keyCodec', keyCodec)
    this.#values = codecOf('codec', codec)
    this.#schema = schema?.['~standard'] ?? null
    if (schema !== undefined && typeof this.#schema?.validate !== 'function') {
      throw usageError('schema must implement Standard Schema, as those of Zod 3.24, Valibot 1 and ArkType 2 do.')
    }
  }

  /** `traced` are headers that the record gets unless it has its own of that name. */
  encode(record: ProducerRecord<unknown, unknown>, nowMs: number, traced: Headers<string>): Maybe<EncodedRecord> {
    checkOptions(record, recordFields, 'A record', foreignFields)
    const { key = null, value, timestampMs = nowMs, partition } = record
    if (value === undefined) throw usageError('A record needs a value, as in { value: … }. For a tombstone, give null.')
    if (isThenable(value) || isThenable(key)) throw usageError('A key or value is a promise. Await it first.')
    const time = isDate(timestampMs) ? timestampMs.getTime() : timestampMs
    wholeNumber('timestampMs', time, 0)
    if (partition !== undefined) wholeNumber('partition', partition, 0, 2 ** 31 - 1)
    const headers = headersOf(record.headers, traced)
    const topic = this.name
    return then(key === null ? null : this.#keys.encode(key, { topic, isKey: true, headers }), keyBytes => {
      const ownKey = key === null ? null : ownBytes(keyBytes, 'The encoded key')
      return then(value === null ? null : this.#encodeValue(value, { topic, isKey: false, headers }), bytes => ({
        key: typeof ownKey === 'string' ? Buffer.from(ownKey) : ownKey,
        value: bytes,
        headers: headers.map(
          ([name, content]) => [name, content === null ? null : ownBytes(content, `The header ${name}`)] as const,
        ),
        timestampMs: time,
        partition,
      }))
    })
  }

  /** Throws `INVALID_RECORD` for a record that no retry can decode, and `CORRUPT` if a codec or the schema throws. */
  decode(record: KafkaRecord, partition: number): Maybe<AnyRecord> {
    try {
      const decoded = this.#decode(record, partition)
      return decoded instanceof Promise ? decoded.catch(error => this.#failDecoding(error, record, partition)) : decoded
    } catch (error) {
      return this.#failDecoding(error, record, partition)
    }
  }

  /** The schema judges JSON as consumers will see it, where a date is a string. Its result is theirs, and is not sent. */
  #encodeValue(value: unknown, context: CodecContext<Bytes>): Maybe<Buffer | string> {
    const encode = () => then(this.#values.encode(value, context), bytes => ownBytes(bytes, 'The encoded value'))
    if (this.#schema === null) return encode()
    if (this.#values !== builtIn.json) return then(this.#validate(value), encode)
    const text = encode() as string
    return then(this.#validate(parseJson(text)), () => text)
  }

  #decode({ offset, timestampMs, key, value, headers: list }: KafkaRecord, partition: number): Maybe<AnyRecord> {
    const topic = this.name
    const headers: Headers<Buffer> = list.map(header => [header.key, header.value])
    return then(key && this.#keys.decode(key, { topic, isKey: true, headers }), decodedKey => {
      let decoded = value && this.#values.decode(value, { topic, isKey: false, headers })
      if (value !== null && this.#schema !== null) decoded = then(decoded, one => this.#validate(one))
      return then(decoded, one => ({ topic, partition, offset, timestampMs, key: decodedKey, value: one, headers }))
    })
  }

  #validate(value: unknown): Maybe<unknown> {
    return then((this.#schema as StandardSchema['~standard']).validate(value), (result: SchemaResult<unknown>) => {
      if (result.issues === undefined) return result.value
      const issues = result.issues.slice(0, issuesMax).map(({ path = [], message }) => {
        const keys = Array.from(path, step => String(typeof step === 'object' ? step.key : step))
        return keys.length === 0 ? message : `${keys.join('.')}: ${message}`
      })
      const advice =
        /\bdate\b/i.test(issues.join()) && this.#values === builtIn.json ? ' In JSON, a date is a string.' : ''
      throw invalid(
        `The value does not match the schema of ${this.name}: ${issues.join('; ')}.${advice}`,
        result.issues,
      )
    })
  }

  #failDecoding(error: unknown, { offset }: KafkaRecord, partition: number): never {
    const place = { topic: this.name, partition, offset }
    const isInvalid = (error as TidelogError | undefined)?.code === 'INVALID_RECORD'
    const message = `Cannot decode ${placeText(place)}. ${messageOf(error)}`
    const cause = isInvalid ? (error as Error).cause : error
    throw new KafkaError(isInvalid ? 'INVALID_RECORD' : 'CORRUPT', message, { ...place, cause })
  }
}

function headersOf(given: ProducerRecord['headers'], traced: Headers<string>): Headers<Bytes> {
  if (given === undefined) return [...traced]
  if (typeof given !== 'object' || given === null) throw usageError('headers must be an object, or a list of pairs.')
  const pairs: unknown[] = Symbol.iterator in given ? [...(given as Iterable<unknown>)] : Object.entries(given)
  const own = pairs.flatMap((pair): Headers<Bytes> => {
    if (!Array.isArray(pair) || typeof pair[0] !== 'string')
      throw usageError('A header is a pair of a name and a value.')
    return pair[1] === undefined ? [] : [[pair[0], pair[1]]]
  })
  return [...own, ...traced.filter(([name]) => !own.some(header => header[0] === name))]
}
