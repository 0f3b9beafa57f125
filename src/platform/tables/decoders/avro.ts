/** Avro records as the values of columns. */
import { asError } from '../../../base/errors.ts'
import { decodeAvro } from '../../schemas/avro/decode.ts'
import { logicalTypeOf } from '../../schemas/avro/logical-types.ts'
import { type AvroType, symbolsOf } from '../../schemas/avro/types.ts'
import { decimalJson, isoTime } from '../../schemas/json-values.ts'
import { checkRecordNesting } from '../../schemas/limits.ts'
import { decimalType, type Scalar, signedOf } from '../parquet/values.ts'
import { variableDecimal } from './conversions.ts'
import { type Cursor, isInt32, not32Bits, recursive } from './cursor.ts'
import { checkName, type Decoder, listOf, mapOf, onlyNull, scalar, sizeCheck, structOf, type Value } from './shapes.ts'
import { clampedDays, clampedMicros, isoTimestamp, nanosecondsOf } from './times.ts'

type Reader = Decoder<Cursor>

const reader = (type: string, read: Reader['read']): Reader => ({ shape: scalar(type), read })
const sized = (cursor: Cursor) => cursor.take(Number(cursor.zigzag()))

const int = reader('int', cursor => {
  const value = cursor.zigzag()
  // No writer of this schema makes such an int, so the record has another schema.
  return isInt32(value) ? Number(value) : fail(not32Bits)
})

const primitives: Readonly<Record<string, Reader>> = {
  null: { shape: onlyNull, read: () => null },
  boolean: reader('boolean', cursor => choose([false, true], cursor.bytes[cursor.skip(1)]!)),
  int,
  long: reader('long', cursor => cursor.zigzag()),
  float: reader('float', cursor => cursor.bytes.readFloatLE(cursor.skip(4))),
  double: reader('double', cursor => cursor.bytes.readDoubleLE(cursor.skip(8))),
  string: reader('string', cursor => cursor.text(sized(cursor))),
}

/** Debezium's infinities are near the ends of a long, in any unit. */
const infiniteMin = 9_223_372_000_000_000_000n

export function avroDecoder(root: AvroType): Reader {
  const check = sizeCheck()

  function compile(type: AvroType, outer: readonly AvroType[]): Reader {
    check(outer.length)
    if (outer.includes(type)) return reader('string', cursor => jsonAt(cursor, type))
    const inner = (member: AvroType) => compile(member, [...outer, type])
    switch (type.kind) {
      case 'record': {
        const { shape, read } = record(
          type.fields.map(({ name, aliases, type }) => ({ name, aliases, ...inner(type) })),
        )
        return { shape: isVariableDecimal(type) ? variableDecimal(shape) : shape, read }
      }
      case 'union': {
        const typed = type.members.filter(member => member.kind !== 'null')
        if (typed.length > 1) return union(type.members, type.members.map(inner))
        const members = type.members.map(member => compile(member, outer))
        const shape = members[type.members.indexOf(typed[0]!)]?.shape ?? onlyNull
        return { shape, read: cursor => choose(members, cursor.zigzag()).read(cursor) }
      }
      case 'array':
        return array(inner(type.members[0]!))
      case 'map':
        return map(inner(type.members[0]!))
      case 'enum': {
        const symbols = symbolsOf(type)
        symbols.forEach(checkName)
        return reader('string', cursor => choose(symbols, cursor.zigzag()))
      }
      case 'fixed':
        return binary(type, cursor => cursor.take(type.attributes['size'] as number))
      case 'bytes':
        // Confluent's serializers write a value of the schema "bytes" without its length.
        return binary(type, type === root ? cursor => cursor.take(cursor.bytes.length) : sized)
      default:
        return time(type) ?? primitives[type.kind]!
    }
  }

  const { shape, read } = compile(root, [])
  return {
    shape,
    read(cursor) {
      // A topic with several event types may have their union as its schema.
      cursor.typeName = (root.kind === 'union' ? choose(root.members, cursor.zigzag()) : root).name ?? null
      cursor.at = 0
      const value = read(cursor)
      if (cursor.at < cursor.bytes.length) throw new Error('the record has bytes after its last value')
      return value
    },
  }
}

const isVariableDecimal = ({ name, fields }: AvroType) =>
  name === 'io.debezium.data.VariableScaleDecimal' &&
  fields.map(({ name, type: { kind, attributes } }) => [name, kind, attributes['logicalType']]).join() ===
    'scale,int,,value,bytes,'

const record = (fields: readonly (Reader & { name: string; aliases: readonly string[] })[]): Reader => ({
  shape: structOf(fields),
  read(cursor) {
    cursor.count(fields.length)
    return fields.map(({ name, read }) => cursor.field(name, read))
  },
})

function union(types: readonly AvroType[], members: readonly Reader[]): Reader {
  const simple = (name: string) => name.slice(name.lastIndexOf('.') + 1)
  const names = types.map(({ name, kind }) => simple(name ?? kind))
  const fields = types.map(({ name, aliases }, at) => ({
    // Types of two namespaces may share a name.
    name: names.some((other, index) => other === names[at] && index !== at) ? (name ?? names[at]!) : names[at]!,
    aliases: aliases.map(simple),
    shape: members[at]!.shape,
  }))
  return {
    shape: structOf(fields),
    read(cursor) {
      const index = Number(cursor.zigzag())
      const value = choose(members, index).read(cursor)
      cursor.count(1 + (index >> 3))
      return value === null ? null : Array.from({ length: index + 1 }, (_, at) => (at === index ? value : null))
    },
  }
}

const array = ({ shape, read }: Reader): Reader => ({
  shape: listOf(shape),
  read(cursor) {
    const items: Value[] = []
    eachItem(cursor, () => items.push(read(cursor)))
    return items
  },
})

const map = ({ shape, read }: Reader): Reader => ({
  shape: mapOf(scalar('string'), shape),
  read(cursor) {
    const entries = new Map<Scalar, Value>()
    let fits = true
    eachItem(cursor, () => {
      const key = cursor.text(sized(cursor))?.toString()
      const value = read(cursor)
      if (key === undefined) fits = false
      else if (entries.has(key)) cursor.hasMore = true
      entries.set(key ?? '', value)
    })
    return fits ? entries : null
  },
})

function eachItem(cursor: Cursor, read: () => void): void {
  for (let count = Number(cursor.zigzag()); count !== 0; count = Number(cursor.zigzag())) {
    // A negative count is followed by the size of its block.
    if (count < 0) cursor.zigzag()
    cursor.count(Math.abs(count))
    for (let left = Math.abs(count); left > 0; left--) read()
  }
}

function choose<T>(choices: readonly T[], index: number | bigint): T {
  return choices[Number(index)] ?? fail(`an index is beyond the ${choices.length} choices of its type`)
}

function fail(message: string): never {
  throw new Error(message)
}

/** Avro ignores a logical type that does not suit its type, and so do this function and the next. */
function time(avroType: AvroType): Reader | undefined {
  const { kind, attributes } = avroType
  if (kind === 'string' && attributes['connect.name'] === 'io.debezium.time.ZonedTimestamp')
    return { ...primitives['string']!, shape: isoTimestamp }
  const logical = logicalTypeOf(avroType)
  if (typeof logical !== 'string') return undefined
  if (logical === 'date' && kind === 'int')
    return reader('date', cursor => clampedDays(int.read(cursor) as number, cursor))
  const [, what, unit] = /^(time|timestamp|local-timestamp)-(millis|micros|nanos)$/.exec(logical) ?? []
  if (what === undefined || kind !== (logical === 'time-millis' ? 'int' : 'long')) return undefined
  // Spark cannot read a table that has a column of Iceberg's type `time`.
  if (what === 'time') {
    return reader('string', cursor => {
      const text = isoTime(BigInt(cursor.zigzag()), unit === 'millis' ? 3 : unit === 'micros' ? 6 : 9)
      return text?.startsWith('1970-01-01') ? text.slice(11) : cursor.misfit('a time is not within a day')
    })
  }
  const type = what === 'timestamp' ? 'timestamptz' : 'timestamp'
  if (unit === 'nanos') return { shape: nanosecondsOf(type), read: cursor => BigInt(cursor.zigzag()) }
  return reader(type, cursor => {
    const value = cursor.zigzag()
    const isInfinite = typeof value === 'bigint' && (value > infiniteMin || value < -infiniteMin)
    const micros = unit === 'micros' || isInfinite ? value : cursor.int64(BigInt(value) * 1000n)
    return micros === null ? null : clampedMicros(micros, cursor)
  })
}

function binary({ attributes }: AvroType, bytesAt: (cursor: Cursor) => Buffer): Reader {
  const { logicalType, size, precision, scale = 0 } = attributes as Record<string, number> & { logicalType?: string }
  if (logicalType === 'uuid' && size === 16) {
    const dashed = (hex: string) => hex.replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
    return reader('string', cursor => dashed(bytesAt(cursor).toString('hex')))
  }
  if (logicalType === 'duration' && size === 12) {
    const shape = structOf(['months', 'days', 'milliseconds'].map(name => ({ name, shape: scalar('long') })))
    return { shape, read: cursor => [0, 1, 2].map(() => cursor.bytes.readUInt32LE(cursor.skip(4))) }
  }
  const isDecimal = Number.isInteger(precision) && Number.isInteger(scale) && scale >= 0 && precision! >= (scale || 1)
  if (logicalType !== 'decimal' || !isDecimal) return reader('binary', bytesAt)
  const tooLong = 'a decimal has more digits than its precision'
  // Iceberg's decimals have at most 38 digits.
  if (precision! > 38) return reader('string', cursor => decimalJson(bytesAt(cursor), scale) ?? cursor.misfit(tooLong))
  const end = 10n ** BigInt(precision!)
  return reader(decimalType(precision!, scale), cursor => {
    const bytes = bytesAt(cursor)
    const value = bytes.length > 0 && bytes.length <= 6 ? BigInt(bytes.readIntBE(0, bytes.length)) : signedOf(bytes)
    return value < end && value > -end ? value : cursor.misfit(tooLong)
  })
}

function jsonAt(cursor: Cursor, type: AvroType): string | null {
  const start = cursor.at
  skip(cursor, type, 0)
  try {
    return decodeAvro(type, recursive(cursor.bytes.subarray(start, cursor.at)))
  } catch (error) {
    return cursor.misfit(asError(error).message)
  }
}

function skip(cursor: Cursor, type: AvroType, depth: number): void {
  checkRecordNesting(depth)
  const { kind, members } = type
  if (kind === 'union') skip(cursor, choose(members, cursor.zigzag()), depth)
  else if (kind === 'enum') cursor.countNamed(choose(symbolsOf(type), cursor.zigzag()))
  else if (kind === 'fixed') cursor.skip(type.attributes['size'] as number)
  else if (kind === 'bytes') sized(cursor)
  else if (kind === 'array' || kind === 'map') {
    eachItem(cursor, () => {
      if (kind === 'map') sized(cursor)
      skip(cursor, members[0]!, depth + 1)
    })
  } else primitives[kind]?.read(cursor)
  for (const field of type.fields) {
    cursor.countNamed(field.name)
    skip(cursor, field.type, depth + 1)
  }
}
