/** Decodes a key or value with its schema. Parsed schemas are kept for all tables. */
import { createHash } from 'node:crypto'
import { getHeapStatistics } from 'node:v8'
import { asError } from '../../../base/errors.ts'
import type { SchemaSource } from '../../../io/schemas.ts'
import { avro } from '../../schemas/avro/format.ts'
import { Cursor, type Shapes } from '../../schemas/cursor.ts'
import { jsonSchema } from '../../schemas/json/format.ts'
import { protobuf } from '../../schemas/protobuf/format.ts'
import { messageIn } from '../../schemas/protobuf/message-in.ts'
import { avroDecoder } from './avro.ts'
import { jsonDecoder } from './json.ts'
import { protobufDecoder } from './protobuf.ts'
import { type Decoder, limits, type RowFindings, type Shape, type Value } from './shapes.ts'

export interface Decoded extends RowFindings {
  /** The same object for all records of one schema and message type, while the schema is cached. */
  readonly decoder: { readonly shape: Shape }
  readonly value: Value
  readonly typeName: string | null
}

type UnrefinedOf = (decoder: object) => Shapes

/** Returns a record's decoder, or the reason why it has none, and the bytes to decode. */
type Parsed = ((bytes: Buffer) => readonly [Decoder<Cursor> | string, Buffer]) & { readonly names?: readonly string[] }

/** Parsed schemas by the hash of their source. Emptied when their estimated size exceeds `cachedLengthMax`. */
const cache = new Map<string, Parsed>()
/** A parsed schema is many times larger than its text. The smallest heap, of 40 MiB, gets about 390 KiB of text. */
const cachedLengthMax = Math.min(getHeapStatistics().heap_size_limit / 120, limits.schemaLength * 4)
let cachedLength = 0
const hashes = new WeakMap<SchemaSource, string>()
const noBytes = Buffer.alloc(0)

/** Returns the decoded value, or the reason why the bytes cannot become columns. `unrefinedOf` sets `Cursor.unrefined`. */
export const decode = (source: SchemaSource, bytes: Buffer, unrefinedOf?: UnrefinedOf): Decoded | string =>
  decodeBy(source, bytes, unrefinedOf)

/** Decodes a JSON record once more, with a decoder that the cache may have dropped since. */
export const decodeAgain = ({ decoder }: Decoded, bytes: Buffer, unrefinedOf: UnrefinedOf): Decoded | string =>
  decodeBy(() => [decoder as Decoder<Cursor>, bytes], bytes, unrefinedOf)

function decodeBy(source: SchemaSource | Parsed, bytes: Buffer, unrefinedOf?: UnrefinedOf): Decoded | string {
  if (bytes.length > limits.recordBytes) return `the record has more than ${limits.recordBytes >> 20} MiB`
  const cursor = new Cursor(bytes, limits.recordValues)
  try {
    const [decoder, body] = (typeof source === 'function' ? source : cached(source))(bytes)
    if (typeof decoder === 'string') return decoder
    cursor.reset(body)
    cursor.unrefined = unrefinedOf?.(decoder)
    const value = decoder.read(cursor)
    const { hasMore, typeName, firstMisfit } = cursor
    const problem = firstMisfit && inField(firstMisfit.path, firstMisfit.why)
    return value === null && problem !== null ? problem : { decoder, value, typeName, hasMore, problem }
  } catch (error) {
    return inField(cursor.path, asError(error).message)
  } finally {
    cursor.reset(noBytes)
    Cursor.kept = cursor
  }
}

export const inField = (path: readonly string[], why: string): string =>
  path.length > 0 ? `field ${path.join('.')}: ${why}` : why

/** Undoes `inField` for a misfit. A value that is no struct is in the column `value`. */
export function fieldAndReasonOf(problem: string): readonly [field: string, why: string] {
  const [, field = 'value', why = problem] = /^field (.*): (.*)$/s.exec(problem) ?? []
  return [field, why]
}

/** The full name and the aliases of an Avro schema's outermost type, or else its kind. Empty for the other formats. */
export const avroNamesOf = (source: SchemaSource): readonly string[] => cached(source).names ?? []

function cached(source: SchemaSource): Parsed {
  const { type, text, imports } = source
  const hash =
    hashes.get(source) ??
    createHash('sha256')
      .update(JSON.stringify([type, text, imports]))
      .digest('base64')
  const known = cache.get(hash)
  hashes.set(source, hash)
  if (known) return known
  const length = imports.reduce((sum, each) => sum + each.text.length, text.length)
  const isTooLong = length > limits.schemaLength
  reserve((isTooLong ? 0 : length) + 1024)
  const found = isTooLong
    ? `the schema and its references have more than ${limits.schemaLength >> 10} KiB`
    : attempt(() => parse(source))
  const parsed: Parsed = typeof found === 'string' ? bytes => [found, bytes] : found
  cache.set(hash, parsed)
  return parsed
}

function reserve(length: number): void {
  cachedLength += length
  if (cachedLength <= cachedLengthMax) return
  cache.clear()
  cachedLength = length
}

/** Adds the decoder's size to that of the cache. A short schema that repeats its types can have a large decoder. */
function counted(decoder: Decoder<Cursor>): Decoder<Cursor> {
  const sizeOf = (shape: Shape): number => {
    const parts =
      shape.kind === 'scalar' ? [] : shape.kind === 'struct' ? shape.fields.map(each => each.shape) : shape.members
    return parts.reduce((sum, part) => sum + sizeOf(part), 1)
  }
  reserve(sizeOf(decoder.shape) * 20)
  return decoder
}

function parse(source: SchemaSource): Parsed {
  if (source.type === 'AVRO') {
    const { root } = avro.parse(source)
    const decoder = counted(avroDecoder(root))
    const names = [root.name ?? root.kind, ...root.aliases].filter(name => name.length <= limits.nameLength)
    return Object.assign((bytes: Buffer) => [decoder, bytes] as const, { names })
  }
  if (source.type === 'JSON') {
    const { root, text } = jsonSchema.parse(source)
    const { title } = Object(JSON.parse(text))
    const decoder = counted(jsonDecoder(root, typeof title === 'string' ? title.toWellFormed() : null))
    return bytes => [decoder, bytes]
  }
  const schema = protobuf.parse(source)
  const decoders = new Map<string, Decoder<Cursor> | string>()
  return bytes => {
    const { typeName, body } = messageIn(schema, bytes)
    const decoder = decoders.get(typeName) ?? attempt(() => counted(protobufDecoder(schema.symbols, typeName)))
    decoders.set(typeName, decoder)
    return [decoder, body]
  }
}

export function attempt<T>(make: () => T): T | string {
  try {
    return make()
  } catch (error) {
    return asError(error).message
  }
}
