/** Parses, compares and converts schemas, and decodes records. Only `schema-worker.ts` loads this. */
import { createHash } from 'node:crypto'
import { asError, TidelogError } from '../../base/errors.ts'
import {
  type Decoded,
  isSerialized,
  type SchemaJobs,
  type SchemaSource,
  type SchemasById,
  type SchemaType,
  schemaPrefixBytes,
} from '../../io/schemas.ts'
import { avro } from '../schemas/avro/format.ts'
import type { Format } from '../schemas/format.ts'
import { jsonSchema } from '../schemas/json/format.ts'
import { protobuf } from '../schemas/protobuf/format.ts'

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

export const schemaJobs: SchemaJobs = {
  identify({ source, salt }) {
    const { type, text } = source
    const format = formats[type]
    let identity = { hash: hashOf(type, salt, null, text), text }
    try {
      const parsed = parse(source)
      identity = {
        hash: hashOf(type, salt, format.canonical(parsed)),
        text: isSerialized(source) ? text : format.text(parsed),
      }
      format.checkNew?.(parsed)
      return { ...identity, problem: null }
    } catch (error) {
      return { ...identity, problem: messageOf(error) }
    }
  },
  conflicts({ reader, writer }) {
    try {
      return formats[reader.type].conflicts(parse(reader), parse(writer)).map(shortened)
    } catch (error) {
      return [`They could not be compared: ${messageOf(error)}`]
    }
  },
  convert({ source, isSerialized }) {
    const format = formats[source.type]
    try {
      return bounded((isSerialized ? format.serialized?.(parse(source)) : undefined) ?? format.text(parse(source)))
    } catch (error) {
      throw new TidelogError('REFUSED', `The schema could not be converted: ${messageOf(error)}`)
    }
  },
}

/** Returns a function that decodes a key or value whose id has a source in `schemas`. Each is parsed at most once. */
export function decoderOf(schemas: SchemasById): (id: number, bytes: Buffer) => Decoded {
  const known = new Map<number, { readonly parsed: unknown } | { readonly problem: string }>()
  const parsedOnce = (source: SchemaSource) => {
    try {
      return { parsed: parse(source) }
    } catch (error) {
      return { problem: `the schema does not parse: ${messageOf(error)}` }
    }
  }
  return (id, bytes) => {
    const source = schemas.get(id) as SchemaSource
    const schema = known.get(id) ?? parsedOnce(source)
    known.set(id, schema)
    if ('problem' in schema) return { id, ...schema }
    try {
      return {
        id,
        type: source.type,
        json: bounded(formats[source.type].decode(schema.parsed, bytes.subarray(schemaPrefixBytes))),
      }
    } catch (error) {
      return { id, problem: `the bytes do not fit the schema: ${messageOf(error)}` }
    }
  }
}
