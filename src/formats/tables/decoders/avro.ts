/** Avro records as the values of columns. */
import { jsonReader } from '../../schemas/avro/decode.ts'
import { logicalTypeOf, timeText, timeTypeOf, uuidText } from '../../schemas/avro/logical-types.ts'
import { type AvroType, symbolsOf } from '../../schemas/avro/types.ts'
import { bytesReader, checkEnd, choiceAt, eachItem, lengthAt, scalars } from '../../schemas/avro/wire.ts'
import type { Cursor } from '../../schemas/cursor.ts'
import { decimalJson } from '../../schemas/json-values.ts'
import { decimalType, type Scalar, signedOf } from '../parquet/values.ts'
import { variableDecimal } from './conversions.ts'
import {
  checkName,
  type Decoder,
  limits,
  listOf,
  mapOf,
  onlyNull,
  scalar,
  sizeCheck,
  structOf,
  tooLongRecursive,
  type Value,
} from './shapes.ts'
import { clampedDays, clampedMicros, isoTimestamp, nanosecondsOf } from './times.ts'

type Reader = Decoder<Cursor>

const reader = (type: string, read: Reader['read']): Reader => ({ shape: scalar(type), read })
const textAt = (cursor: Cursor) => cursor.text(cursor.take(lengthAt(cursor)))

const primitives: Readonly<Record<string, Reader>> = {
  null: { shape: onlyNull, read: () => null },
  string: reader('string', textAt),
  ...Object.fromEntries(Object.entries(scalars).map(([type, read]) => [type, reader(type, read)])),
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
        return { shape, read: cursor => choiceAt(cursor, members).read(cursor) }
      }
      case 'array':
        return array(inner(type.members[0]!))
      case 'map':
        return map(inner(type.members[0]!))
      case 'enum': {
        const symbols = symbolsOf(type)
        symbols.forEach(checkName)
        return reader('string', cursor => choiceAt(cursor, symbols))
      }
      case 'fixed':
      case 'bytes':
        return binary(type, bytesReader(type, type === root))
      default:
        return time(type) ?? primitives[type.kind]!
    }
  }

  const { shape, read } = compile(root, [])
  return {
    shape,
    read(cursor) {
      // A topic with several event types may have their union as its schema.
      cursor.typeName = (root.kind === 'union' ? choiceAt(cursor, root.members) : root).name ?? null
      cursor.at = 0
      const value = read(cursor)
      checkEnd(cursor)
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
  const indexes = [...members.keys()]
  return {
    shape: structOf(fields),
    read(cursor) {
      const index = choiceAt(cursor, indexes)
      const value = members[index]!.read(cursor)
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
      const key = textAt(cursor)?.toString()
      const value = read(cursor)
      if (key === undefined) fits = false
      else if (entries.has(key)) cursor.hasMore = true
      entries.set(key ?? '', value)
    })
    return fits ? entries : null
  },
})

function time(avroType: AvroType): Reader | undefined {
  const { kind, attributes } = avroType
  if (kind === 'string' && attributes['connect.name'] === 'io.debezium.time.ZonedTimestamp')
    return { ...primitives['string']!, shape: isoTimestamp }
  const timeType = timeTypeOf(kind, logicalTypeOf(avroType))
  if (timeType === undefined) return undefined
  const { what, digits } = timeType
  if (what === 'date') return reader('date', cursor => clampedDays(scalars.int(cursor), cursor))
  // Spark cannot read a table that has a column of Iceberg's type `time`.
  if (what === 'time')
    return reader(
      'string',
      cursor => timeText(timeType, scalars.long(cursor)) ?? cursor.misfit('a time is not within a day'),
    )
  const type = what === 'timestamp' ? 'timestamptz' : 'timestamp'
  if (digits === 9) return { shape: nanosecondsOf(type), read: cursor => BigInt(scalars.long(cursor)) }
  return reader(type, cursor => {
    const value = scalars.long(cursor)
    const isInfinite = typeof value === 'bigint' && (value > infiniteMin || value < -infiniteMin)
    const micros = digits === 6 || isInfinite ? value : cursor.int64(BigInt(value) * 1000n)
    return micros === null ? null : clampedMicros(micros, cursor)
  })
}

/** Avro ignores a logical type that does not suit its type, and so does this function. */
function binary({ attributes }: AvroType, bytesAt: (cursor: Cursor) => Buffer): Reader {
  const { logicalType, size, precision, scale = 0 } = attributes as Record<string, number> & { logicalType?: string }
  if (logicalType === 'uuid' && size === 16) return reader('string', cursor => uuidText(bytesAt(cursor)))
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
  cursor.jsonEnd = cursor.at + limits.recursiveBytes
  const json = cursor.fitting(() => jsonReader(type)(cursor, 0))
  return cursor.at > cursor.jsonEnd ? cursor.misfit(tooLongRecursive) : json
}
