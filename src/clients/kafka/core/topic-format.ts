/** A topic's codecs and schema: turns the program's records into bytes, and back. Null bypasses all of them. */
import type { TidelogError } from '../../../base/errors.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { checkOptions, usageError, wholeNumber } from '../../shared/arguments.ts'
import { Format, ownBytes } from '../../shared/format.ts'
import { andThen, isThenable, type Maybe } from '../../shared/maybe-async.ts'
import { KafkaError } from '../api/errors.ts'
import type { Bytes, CodecContext, ConsumedRecord, ProducerRecord, StandardSchema, TopicOptions } from '../api/types.ts'
import { isDate } from './arguments.ts'
import { messageOf, placeText } from './failures.ts'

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

const recordFields = ['key', 'value', 'headers', 'timestampMs', 'partition']
const foreignFields = { timestamp: 'timestampMs', topic: 'only { key, value, headers } of a consumed record' }

export class TopicFormat {
  readonly name: string
  readonly #keys: Format
  readonly #values: Format

  constructor(name: string, options: TopicOptions<unknown, unknown> & { readonly schema?: StandardSchema }) {
    const { keyCodec = 'string', codec = 'json', schema } = options
    this.name = name
    this.#keys = new Format('keyCodec', keyCodec)
    this.#values = new Format('codec', codec, schema)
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
    return andThen(key === null ? null : this.#keys.encode(key, { topic, isKey: true, headers }), keyBytes =>
      andThen(value === null ? null : this.#values.encode(value, { topic, isKey: false, headers }), bytes => ({
        key: typeof keyBytes === 'string' ? Buffer.from(keyBytes) : keyBytes,
        value: bytes,
        headers: headers.map(
          ([name, content]) => [name, content === null ? null : ownBytes(content, `The header ${name}`)] as const,
        ),
        timestampMs: time,
        partition,
      })),
    )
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

  /** A synchronous codec gets by without closures, because this runs for each record. */
  #decode(record: KafkaRecord, partition: number): Maybe<AnyRecord> {
    const headers: Headers<Buffer> = record.headers.map(pairOf)
    const key = record.key && this.#keys.decode(record.key, { topic: this.name, isKey: true, headers })
    if (!isThenable(key)) return this.#decodeValue(record, partition, key, headers)
    return andThen(key, decoded => this.#decodeValue(record, partition, decoded, headers))
  }

  #decodeValue(record: KafkaRecord, partition: number, key: unknown, headers: Headers<Buffer>): Maybe<AnyRecord> {
    const topic = this.name
    const { offset, timestampMs } = record
    const value = record.value && this.#values.decode(record.value, { topic, isKey: false, headers })
    const decoded = { topic, partition, offset, timestampMs, key, value, headers }
    return isThenable(value) ? andThen(value, one => ({ ...decoded, value: one })) : decoded
  }

  #failDecoding(error: unknown, { offset }: KafkaRecord, partition: number): never {
    const place = { topic: this.name, partition, offset }
    const isInvalid = (error as TidelogError | undefined)?.code === 'INVALID_RECORD'
    const message = `Cannot decode ${placeText(place)}. ${messageOf(error)}`
    const cause = isInvalid ? (error as Error).cause : error
    throw new KafkaError(isInvalid ? 'INVALID_RECORD' : 'CORRUPT', message, { ...place, cause })
  }
}

const pairOf = ({ key, value }: KafkaRecord['headers'][number]): Headers<Buffer>[number] => [key, value]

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
