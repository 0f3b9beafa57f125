/** Parses, compares and converts schemas, and decodes and encodes records. Only `schema-worker.ts` loads this. */
import { isUtf8 } from 'node:buffer'
import { createHash } from 'node:crypto'
import { asError, TidelogError } from '../../base/errors.ts'
import { encodeAvro } from '../../formats/schemas/avro/encode.ts'
import { type AvroSchema, avro } from '../../formats/schemas/avro/format.ts'
import type { Format } from '../../formats/schemas/format.ts'
import { jsonEncoder, unvalidatedJson } from '../../formats/schemas/json/encode.ts'
import { jsonSchema } from '../../formats/schemas/json/format.ts'
import { protobufEncoder } from '../../formats/schemas/protobuf/encode.ts'
import {
  type ProtobufSchema,
  protobuf,
  serializedWithEntriesLast,
  withAgreedIndexes,
} from '../../formats/schemas/protobuf/format.ts'
import { earlyEntries } from '../../formats/schemas/protobuf/indexes.ts'
import type { Framed } from '../../io/schema-framing.ts'
import {
  type Decoded,
  decodedOf,
  entriesLastMark,
  type Identity,
  isSerialized,
  type JsonOrProblem,
  type KnownSchema,
  type SchemaJobs,
  type SchemaKey,
  type SchemaSource,
  type SchemasById,
  type SchemaType,
} from '../../io/schemas.ts'
import { type Packed, pack, unpack } from './packed.ts'
import { recordNamesOf } from './record-names.ts'

const formats: Readonly<Record<SchemaType, Format<unknown>>> = { AVRO: avro, JSON: jsonSchema, PROTOBUF: protobuf }

/** A parser may quote the whole schema. */
const messageCharsMax = 1000
const shortened = (text: string) => text.slice(0, messageCharsMax).toWellFormed()
const messageOf = (error: unknown) => shortened(asError(error).message)

/** The broker holds each result in its own memory, and a small schema or record can repeat a long name many times. */
const resultCharsMax = 8 << 20

function bounded(text: string): string {
  if (text.length > resultCharsMax) throw new Error(`the result is longer than ${resultCharsMax >> 20} MiB`)
  return text
}

const hashOf = (...parts: unknown[]) => createHash('sha256').update(JSON.stringify(parts)).digest('base64url')

/** Parsed schemas, by the hash of their source. It is emptied when their texts exceed `cachedCharsMax`. */
const cache = new Map<string, unknown>()
const cachedCharsMax = 256 * 1024
let cachedChars = 0

function parse(source: SchemaSource): unknown {
  const key = hashOf(source)
  if (cache.has(key)) return cache.get(key)
  if (cachedChars > cachedCharsMax) {
    cache.clear()
    cachedChars = 0
  }
  const parsed = formats[source.type].parse(source)
  cachedChars += source.imports.reduce((sum, { text }) => sum + text.length, source.text.length + 1024)
  cache.set(key, parsed)
  return parsed
}

function identityOf(source: SchemaSource, salt: string, parsed = parse(source)): Identity {
  const format = formats[source.type]
  const likeness = format.likeness?.(parsed)
  const short = (text: string) => text && hashOf(text)
  return {
    hash: hashOf(source.type, salt, format.canonical(parsed)),
    text: isSerialized(source) ? source.text : format.text(parsed),
    problem: null,
    ...(likeness && {
      likeness: { content: short(likeness.content), indexes: short(likeness.indexes), extras: short(likeness.extras) },
    }),
  }
}

export const schemaJobs: SchemaJobs = {
  identify({ source, salt, skipsEntries = false }) {
    const { type, text } = source
    let identity: Identity = { hash: hashOf(type, salt, null, text), text, problem: null }
    try {
      const parsed = parse(source)
      identity = identityOf(source, salt, parsed)
      if (type === 'PROTOBUF' && earlyEntries(parsed as ProtobufSchema).length > 0) {
        const former = { hash: identity.hash, text: identity.text }
        const agreed = withAgreedIndexes(source, parsed as ProtobufSchema, skipsEntries)
        identity = agreed
          ? { ...identityOf({ ...source, text: agreed }, salt), former }
          : { ...identity, hash: former.hash + entriesLastMark, former }
      }
      formats[type].checkNew?.(parsed)
      return identity
    } catch (error) {
      return { ...identity, problem: messageOf(error) }
    }
  },
  conflicts({ reader, writer, successor }) {
    try {
      return formats[reader.type].conflicts(parse(reader), parse(writer), successor).map(shortened)
    } catch (error) {
      return [`They could not be compared: ${messageOf(error)}`]
    }
  },
  recordsAmong({ type, text, imported, names }) {
    try {
      const defined = new Set(recordNamesOf(type, text, imported))
      return names.filter(name => defined.has(name))
    } catch {
      // An imported schema may be invalid.
      return []
    }
  },
  serialize({ values, ...job }) {
    // The broker asks for this job, and must not run the code that ajv generates from a user's schema.
    const { encoded, problem } = encodeValues({ ...job, values: pack(values) }, () => unvalidatedJson)
    if (encoded.bytes.length > resultCharsMax) throw new Error(`the values take more than ${resultCharsMax >> 20} MiB`)
    return { encoded: unpack(encoded), problem }
  },
  convert({ source, isSerialized, hasEntriesLast }) {
    const format = formats[source.type]
    try {
      if (isSerialized && hasEntriesLast) return bounded(serializedWithEntriesLast(source))
      return bounded((isSerialized ? format.serialized?.(parse(source)) : undefined) ?? format.text(parse(source)))
    } catch (error) {
      throw new TidelogError('REFUSED', `The schema could not be converted: ${messageOf(error)}`)
    }
  },
}

export function jsonDecoderOf(source: SchemaSource): (bytes: Buffer) => JsonOrProblem {
  const format = formats[source.type]
  let parsed: unknown
  try {
    parsed = parse(source)
  } catch (error) {
    return () => ({ problem: `the schema does not parse: ${messageOf(error)}` })
  }
  return bytes => {
    try {
      // This also joins the text's many pieces, which the collector would otherwise copy until the job ends.
      return bounded(format.decode(parsed, bytes)).toWellFormed()
    } catch (error) {
      return { problem: `the bytes do not fit the schema: ${messageOf(error)}` }
    }
  }
}

/** Returns a function that decodes a key or value whose id has a source in `schemas`. Each is parsed at most once. */
export function decoderOf(schemas: SchemasById): (framed: Framed) => Decoded {
  const known = new Map<SchemaKey, (bytes: Buffer) => JsonOrProblem>()
  return ({ schema: key, bytes }) => {
    const source = schemas.get(key) as KnownSchema
    if (!known.has(key)) known.set(key, jsonDecoderOf(source))
    return decodedOf(key, source, known.get(key)!(bytes))
  }
}

/** Encodes JSON values, up to the first that does not fit the schema. Each result begins with the schema's id. */
export function encodeValues(
  job: { source: KnownSchema; message: string | undefined; values: Packed },
  forJson = jsonEncoder,
) {
  const { source, message } = job
  const encode = {
    AVRO: () => encodeAvro.bind(null, (parse(source) as AvroSchema).root),
    JSON: () => forJson(source),
    PROTOBUF: () => protobufEncoder(parse(source) as ProtobufSchema, message),
  }[source.type]()
  const head = Buffer.alloc(5)
  head.writeInt32BE(source.id, 1)
  const encoded: (Buffer | null)[] = []
  try {
    for (const value of unpack(job.values)) {
      if (value !== null && !isUtf8(value)) throw new Error('the value is not UTF-8')
      encoded.push(value && Buffer.concat([head, encode(value.toString())]))
    }
    return { encoded: pack(encoded), problem: null }
  } catch (error) {
    return { encoded: pack(encoded), problem: messageOf(error) }
  }
}
