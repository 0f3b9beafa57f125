/** Encodes the JSON that `decode.ts` prints. avsc's encoder would lose the digits of long numbers and decimals. */
import * as input from '../json-input.ts'
import { checkRecordNesting } from '../limits.ts'
import { type AvroType, symbolsOf } from './types.ts'

const { Misfit } = input

export function encodeAvro(root: AvroType, json: string): Buffer {
  const value = input.parseInput(json)
  // Confluent's serializers write a value of the schema "bytes" without its length.
  return root.kind === 'bytes' ? binary(root, value, '', false) : Buffer.concat(encode(root, value, '', false))
}

/** `isDefault` says that the value is from the schema, which writes bytes in another way. */
function encode(type: AvroType, value: unknown, path: string, isDefault: boolean): Buffer[] {
  checkRecordNesting(path.split('.').length)
  const inner = (part: AvroType, item: unknown, name: string | number) =>
    encode(part, item, `${path}.${name}`, isDefault)
  switch (type.kind) {
    case 'null':
      if (value !== null) throw new Misfit(path, 'must be null')
      return []
    case 'boolean':
      return [Buffer.of(Number(input.booleanOf(value, path)))]
    case 'int':
    case 'long':
      return [varint(input.integerOf(countOf(type, value, path), path, type.kind === 'int' ? 32 : 64))]
    case 'float':
      return [Buffer.from(Float32Array.of(input.doubleOf(value, path, 32)).buffer)]
    case 'double':
      return [Buffer.from(Float64Array.of(input.doubleOf(value, path, 64)).buffer)]
    case 'string':
      return sized(input.stringOf(value, path))
    case 'bytes':
      return sized(binary(type, value, path, isDefault))
    case 'fixed': {
      const bytes = binary(type, value, path, isDefault)
      if (bytes.length !== type.attributes['size']) throw new Misfit(path, `must have ${type.attributes['size']} bytes`)
      return [bytes]
    }
    case 'enum':
      if (!symbolsOf(type).includes(value as string))
        throw new Misfit(path, `must be one of ${symbolsOf(type).join(', ')}`)
      return [varint(symbolsOf(type).indexOf(value as string))]
    case 'union':
      return union(type, value, path, isDefault)
    case 'array':
      return block(input.itemsOf(value, path).map((item, index) => inner(type.members[0]!, item, index)))
    case 'map':
      return block(
        input
          .entriesOf(value, path)
          .map(([name, item]) => [...sized(input.stringOf(name, path)), ...inner(type.members[0]!, item, name)]),
      )
    default: {
      const given = new Map(input.entriesOf(value, path))
      const unknown = given.keys().find(name => type.fields.every(field => field.name !== name))
      if (unknown !== undefined && !isDefault) throw new Misfit(`${path}.${unknown}`, 'is not in the schema')
      return type.fields.flatMap(({ name, type, attributes }) => {
        if (given.has(name)) return inner(type, given.get(name), name)
        if (!('default' in attributes)) throw new Misfit(`${path}.${name}`, 'is missing, and has no default')
        return encode(type, attributes['default'], `${path}.${name}`, true)
      })
    }
  }
}

/** Takes the first branch that fits and keeps the value whole, or the one that Avro's own JSON names: `{"int": 1}`. */
function union({ members }: AvroType, value: unknown, path: string, isDefault: boolean): Buffer[] {
  const isLast = ({ kind }: AvroType) => Number(!isDefault && ['float', 'bytes', 'fixed'].includes(kind))
  const attempts = members.toSorted((a, b) => isLast(a) - isLast(b)).map(branch => [branch, value] as const)
  const [only, ...others] = typeof value === 'object' && value !== null ? Object.entries(value) : []
  const named = others.length === 0 ? members.find(({ name, kind }) => (name ?? kind) === only?.[0]) : undefined
  const misfits: Error[] = []
  for (const [branch, item] of named === undefined ? attempts : [...attempts, [named, only?.[1]] as const]) {
    try {
      return [varint(members.indexOf(branch)), ...encode(branch, item, path, isDefault)]
    } catch (error) {
      if (!(error instanceof Misfit)) throw error
      if (branch.kind !== 'null') misfits.push(error)
    }
  }
  const kinds = members.map(({ name, kind }) => name ?? kind).join(', ')
  throw misfits.length === 1 ? misfits[0] : new Misfit(path, `fits none of its types: ${kinds}`)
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

const sized = (bytes: Buffer) => [varint(bytes.length), bytes]
const block = (items: readonly Buffer[][]) =>
  items.length === 0 ? [varint(0)] : [varint(items.length), ...items.flat(), varint(0)]

function varint(number: number | bigint): Buffer {
  const bytes: number[] = []
  let rest = (BigInt(number) << 1n) ^ (BigInt(number) >> 63n)
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80)
  return Buffer.of(...bytes, Number(rest))
}
