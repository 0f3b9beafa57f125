/** A queue's codec and schema: converts the value of a job to the bytes of a record, and back. */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { usageError } from '../shared/arguments.ts'
import { Format, ownBytes } from '../shared/format.ts'
import type { CodecContext, StandardSchema } from '../shared/format-types.ts'
import { InvalidValueError, isInvalidRecordError } from '../shared/invalid-records.ts'
import { andThen, isThenable, type Maybe } from '../shared/maybe-async.ts'
import { type Bytes, bufferOf, type RecordContent } from './transport.ts'

/** A `CodecContext`. */
// biome-ignore lint/suspicious/noExplicitAny: functions such as `JSON.stringify` have a second parameter of their own.
type Context = any

/** Any codec of `tidelog/kafka` is one too. */
export interface Codec<T, Encoded = T> {
  encode(value: Encoded, context: Context): Bytes | Promise<Bytes>
  /** If this throws, the job's delivery counts as a failed attempt. With `InvalidRecordError`, the job is dead at once. */
  decode(bytes: Buffer, context: Context): T | Promise<T>
}

type Headers = RecordContent['headers']

export class JobFormat<T> {
  readonly #topic: string
  readonly #format: Format
  readonly #clock: Clock
  readonly #timeoutMs: number

  constructor(
    { name, clock, timeoutMs }: { name: { topic: string }; clock: Clock; timeoutMs: number },
    codec: string | Codec<T> = 'json',
    schema?: StandardSchema,
  ) {
    this.#topic = name.topic
    this.#format = new Format('codec', codec, schema)
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  /** The codec may add to the headers. */
  encode(value: T, given: Headers): Maybe<Pick<RecordContent, 'value' | 'headers'>> {
    if (value === undefined && this.#format.isJson) throw usageError('A job without data needs null as its value.')
    if (isThenable(value)) throw usageError('The value of a job is a promise. Await it first.')
    const headers = given.map(([name, bytes]): [string, Bytes | null] => [name, checkedHeader(name, bytes)])
    const encoded = this.#inTime(this.#format.encode(value, new JobContext(this.#topic, headers)))
    return andThen(encoded, bytes => ({
      value: wellFormed(bytes),
      headers: headers.map(([name, content]) => [name.toWellFormed(), checkedHeader(name, content)] as const),
    }))
  }

  /** `isInvalid` tells the errors for which a retry is of no use. */
  decode({ value, headers }: { readonly value: Bytes | null; readonly headers: Headers }): Maybe<T> {
    if (value === null) throw new Error('it has no value')
    const buffers = headers.map(([name, bytes]): [string, Buffer | null] => [
      name,
      bytes === null ? null : bufferOf(bytes),
    ])
    const bytes = typeof value === 'string' ? value : bufferOf(value)
    return this.#inTime(this.#format.decode(bytes, new JobContext(this.#topic, buffers))) as Maybe<T>
  }

  /** A registry that never responds must not hold later calls, or a worker's slot, for ever. */
  #inTime<R>(result: R | PromiseLike<R>): Maybe<R> {
    if (!isThenable(result)) return result
    return new Promise((resolve, reject) => {
      const timer = this.#clock.setTimer(this.#timeoutMs, () =>
        reject(new TidelogError('TIMED_OUT', `The codec or schema did not return within ${this.#timeoutMs} ms.`)),
      )
      Promise.resolve(result)
        .then(resolve, reject)
        .finally(() => timer.cancel())
    })
  }
}

class JobContext<Value> implements CodecContext<Value> {
  readonly topic: string
  readonly isKey = false
  readonly headers: CodecContext<Value>['headers']

  constructor(topic: string, headers: CodecContext<Value>['headers']) {
    this.topic = topic
    this.headers = headers
  }

  /** Protobuf's `decode` takes a length in this place, and would return an empty message without an error. */
  valueOf(): never {
    throw usageError("A codec's second argument is a context. Leave it out, as in decode: bytes => Mail.decode(bytes).")
  }
}

/** A value that is not JSON is retried like any that a codec cannot read: a worker with another codec may follow. */
export const isInvalid = (error: unknown): boolean =>
  error instanceof InvalidValueError ? error.rejectedBy === 'schema' : isInvalidRecordError(error)

export const checkedBytes = (bytes: unknown, what: string): Bytes => wellFormed(ownBytes(bytes, what))

const wellFormed = (bytes: Bytes) => (typeof bytes === 'string' ? bytes.toWellFormed() : bytes)
const checkedHeader = (name: string, bytes: unknown) =>
  bytes === null ? null : checkedBytes(bytes, `The header ${name}`)
