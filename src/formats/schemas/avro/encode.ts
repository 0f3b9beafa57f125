/** Encodes the JSON that `decode.ts` prints. avsc's encoder would lose the digits of long numbers and decimals. */
import { flattenRope } from '../../../base/rope.ts'
import { WireWriter } from '../../../wire/writer.ts'
import * as input from '../json-input.ts'
import type { JsonObject } from '../json-text.ts'
import { checkRecordNesting } from '../limits.ts'
import { type AvroType, symbolsOf } from './types.ts'

const { Misfit } = input

/** Kafka's records took their varints from Avro. */
const out = new WireWriter(64 << 10)
const floatBytes = Buffer.alloc(4)
const doubleBytes = Buffer.alloc(8)

export function encodeAvro(root: AvroType, json: string): Buffer {
  const value = input.parseInput(json)
  // Confluent's serializers write a value of the schema "bytes" without its length.
  if (root.kind === 'bytes') return binary(root, value, '', false)
  out.truncate(0)
  write(root, value, { path: '', depth: 1, isDefault: false })
  return flattenRope(out.take())
}

interface Place {
  readonly path: string
  readonly depth: number
  /** Whether the value is from the schema, which writes bytes in another way. */
  readonly isDefault: boolean
}

const inside = (outer: Place, name: string | number, isDefault = outer.isDefault): Place => ({
  path: `${outer.path}.${name}`,
  depth: outer.depth + 1,
  isDefault,
})

function write(type: AvroType, value: unknown, place: Place): void {
  const { path, isDefault } = place
  checkRecordNesting(place.depth)
  switch (type.kind) {
    case 'null':
      if (value !== null) throw new Misfit(path, 'must be null')
      break
    case 'boolean':
      out.bool(input.booleanOf(value, path))
      break
    case 'int':
    case 'long':
      if (holds(type, value)) out.varlong(value)
      else writeLong(input.integerOf(countOf(type, value, path), path, type.kind === 'int' ? 32 : 64))
      break
    case 'float':
      floatBytes.writeFloatLE(input.doubleOf(value, path, 32))
      out.bytes(floatBytes)
      break
    case 'double':
      doubleBytes.writeDoubleLE(input.doubleOf(value, path, 64))
      out.bytes(doubleBytes)
      break
    case 'string':
      out.varintString(input.stringOf(value, path))
      break
    case 'bytes':
    case 'fixed': {
      const bytes = binary(type, value, path, isDefault)
      const { size } = type.attributes
      if (type.kind === 'bytes') out.varint(bytes.length)
      else if (bytes.length !== size) throw new Misfit(path, `must have ${size} bytes`)
      out.bytes(bytes)
      break
    }
    case 'enum': {
      const index = symbolsOf(type).indexOf(value as string)
      if (index < 0) throw new Misfit(path, `must be one of ${symbolsOf(type).join(', ')}`)
      out.varint(index)
      break
    }
    case 'union':
      writeUnion(type, value, place)
      break
    case 'array':
    case 'map': {
      const entries = type.kind === 'map' ? input.entriesOf(value, path) : [...input.itemsOf(value, path).entries()]
      if (entries.length > 0) out.varint(entries.length)
      for (const [name, item] of entries) {
        if (type.kind === 'map') out.varintString(input.stringOf(name, path))
        write(type.members[0]!, item, inside(place, name))
      }
      out.varint(0)
      break
    }
    default:
      writeRecord(type, input.objectOf(value, path), place)
  }
}

function writeRecord(record: AvroType, given: JsonObject, place: Place): void {
  const unknown = place.isDefault ? undefined : unknownIn(record, given)
  if (unknown !== undefined) throw new Misfit(`${place.path}.${unknown}`, 'is not in the schema')
  for (const { name, type, attributes } of record.fields) {
    if (Object.hasOwn(given, name)) write(type, given[name], inside(place, name))
    else if ('default' in attributes) write(type, attributes['default'], inside(place, name, true))
    else throw new Misfit(`${place.path}.${name}`, 'is missing, and has no default')
  }
}

const fieldNames = new WeakMap<AvroType, ReadonlySet<string>>()

function unknownIn(record: AvroType, given: JsonObject): string | undefined {
  if (!fieldNames.has(record)) fieldNames.set(record, new Set(record.fields.map(field => field.name)))
  const names = fieldNames.get(record)!
  return Object.keys(given).find(name => !names.has(name))
}

/** Takes the first branch that fits and keeps the value whole, or the one that Avro's own JSON names: `{"int": 1}`. */
function writeUnion({ members }: AvroType, value: unknown, place: Place): void {
  let misfit: Error | undefined
  const start = out.length
  const fits = (branch: AvroType, item: unknown) => {
    try {
      out.varint(members.indexOf(branch))
      write(branch, item, place)
      return true
    } catch (error) {
      if (!(error instanceof Misfit)) throw error
      misfit = error
      out.truncate(start)
      return false
    }
  }
  for (const isLast of [false, true])
    for (const branch of members)
      if (isLast === (!place.isDefault && isLossy(branch)) && mayFit(branch, value, place) && fits(branch, value))
        return
  const [only, ...others] = input.isJsonObject(value) ? Object.entries(value) : []
  const named = others.length === 0 ? members.find(({ name, kind }) => (name ?? kind) === only?.[0]) : undefined
  if (named !== undefined && fits(named, only?.[1])) return
  // The only type of an optional field says best what is wrong.
  const typed = members.filter(({ kind }) => kind !== 'null')
  if (typed.length === 1 && misfit === undefined && fits(typed[0]!, value)) return
  if (typed.length === 1) throw misfit
  throw new Misfit(place.path, `fits none of its types: ${members.map(({ name, kind }) => name ?? kind).join(', ')}`)
}

const isLossy = ({ kind }: AvroType) => kind === 'float' || kind === 'bytes' || kind === 'fixed'

/** False only if `write` would throw. An exception costs as much as a whole record. */
function mayFit(type: AvroType, value: unknown, { isDefault }: Place): boolean {
  const { kind } = type
  if (kind === 'null' || value === null) return kind === 'null' && value === null
  if (kind === 'boolean' || kind === 'string') return typeof value === kind
  if (kind === 'enum') return symbolsOf(type).includes(value as string)
  if (kind === 'array') return Array.isArray(value)
  if (kind === 'map') return input.isJsonObject(value)
  if (kind === 'record') return input.isJsonObject(value) && (isDefault || unknownIn(type, value) === undefined)
  const isLogical = 'logicalType' in type.attributes
  if (kind === 'bytes' || kind === 'fixed') return isLogical || typeof value === 'string'
  const isInteger = kind === 'int' || kind === 'long'
  if (typeof value === 'string') return isInteger ? isLogical : /^(?:NaN|-?Infinity)$/.test(value)
  if (typeof value === 'number') return !isInteger || Math.abs(value) > Number.MAX_SAFE_INTEGER || holds(type, value)
  return typeof value === 'bigint' || value instanceof input.JsonNumber
}

/** Whether an int or a long holds the value, and a number is enough to write it. */
const holds = ({ kind }: AvroType, value: unknown): value is number =>
  typeof value === 'number' && (kind === 'int' ? (value | 0) === value : Number.isSafeInteger(value))

function writeLong(number: bigint): void {
  let rest = (number << 1n) ^ (number >> 63n)
  for (; rest >= 0x80n; rest >>= 7n) out.int8(Number(rest & 0x7fn) - 0x80)
  out.int8(Number(rest))
}

/** A date or time may be a text, or its number. */
function countOf({ attributes: { logicalType } }: AvroType, value: unknown, path: string): unknown {
  const [, what, unit] =
    /^(date|time|timestamp|local-timestamp)(?:-(millis|micros|nanos))?$/.exec(String(logicalType)) ?? []
  if (typeof value !== 'string' || what === undefined) return value
  const whole = { date: `${value}T00:00:00Z`, time: `1970-01-01T${value}Z`, timestamp: value }[what] ?? `${value}Z`
  const count = input.timeCountOf(whole, { millis: 3, micros: 6, nanos: 9 }[unit ?? ''] ?? 0)
  if (count === undefined)
    throw new Misfit(path, `must be a ${logicalType} in ISO 8601${what === 'timestamp' ? ' with a zone' : ''}`)
  return what === 'date' ? count / 86_400n : count
}

function binary({ attributes }: AvroType, value: unknown, path: string, isDefault: boolean): Buffer {
  const { logicalType, scale = 0, precision, size } = attributes
  if (isDefault && typeof value === 'string') return Buffer.from(value, 'latin1')
  if (logicalType === 'decimal') {
    const unscaled = input.unscaledOf(typeof value === 'string' ? new input.JsonNumber(value) : value, scale as number)
    const fits = unscaled !== undefined && !(String(unscaled).replace('-', '').length > Number(precision))
    const bytes = fits ? input.twosComplement(unscaled, size as number | undefined) : undefined
    if (bytes === undefined)
      throw new Misfit(path, `must be a decimal of ${precision} digits, ${scale} of them after the point`)
    return bytes
  }
  if (logicalType === 'uuid' && typeof value === 'string' && /^[\da-f]{8}(?:-[\da-f]{4}){4}[\da-f]{8}$/i.test(value))
    return Buffer.from(value.replaceAll('-', ''), 'hex')
  if (logicalType !== 'duration' || size !== 12) return input.bytesOf(value, path)
  const parts = new Map(input.entriesOf(value, path))
  const counts = ['months', 'days', 'milliseconds'].map(name =>
    Number(input.integerOf(parts.get(name), `${path}.${name}`, 32, false)),
  )
  return Buffer.from(Uint32Array.from(counts).buffer)
}
