/** An Avro record as JSON. */
import { Cursor } from '../cursor.ts'
import { bytesJson, decimalJson, doubleJson, shortFloat } from '../json-values.ts'
import { checkRecordNesting } from '../limits.ts'
import { timeText, timeTypeOf, uuidText } from './logical-types.ts'
import { type AvroType, symbolsOf } from './types.ts'
import { bytesReader, checkEnd, choiceAt, eachItem, lengthAt, scalars } from './wire.ts'

type JsonReader = (cursor: Cursor, depth: number) => string

/** Nulls and empty records take no bytes, so the length of a record alone does not bound the number of its values. */
const valuesMaxOf = (bytes: Buffer) => 100_000 + 8 * bytes.length

const readers = new WeakMap<AvroType, JsonReader>()

export function decodeAvro(root: AvroType, bytes: Buffer): string {
  const cursor = new Cursor(bytes, valuesMaxOf(bytes))
  const json = root.kind === 'bytes' ? binaryJson(root, bytesReader(root, true)(cursor)) : jsonReader(root)(cursor, 0)
  checkEnd(cursor)
  cursor.refuseMisfit()
  return json
}

export function jsonReader(type: AvroType): JsonReader {
  if (!readers.has(type)) readers.set(type, compile(type))
  return readers.get(type)!
}

function compile(type: AvroType): JsonReader {
  const { kind } = type
  switch (kind) {
    case 'null':
      return () => 'null'
    case 'boolean':
      return cursor => String(scalars.boolean(cursor))
    case 'int':
    case 'long':
      return integer(type, scalars[kind])
    case 'float':
      return cursor => doubleJson(shortFloat(scalars.float(cursor)))
    case 'double':
      return cursor => doubleJson(scalars.double(cursor))
    case 'string':
      return string
    case 'bytes':
    case 'fixed': {
      const read = bytesReader(type, false)
      return cursor => {
        const bytes = read(cursor)
        return cursor.at > cursor.jsonEnd ? '' : binaryJson(type, bytes)
      }
    }
    case 'enum':
      return cursor => {
        const symbol = choiceAt(cursor, symbolsOf(type))
        cursor.countNamed(symbol)
        return `"${symbol}"`
      }
    case 'union': {
      const branches = type.members.map(jsonReader)
      return (cursor, depth) => choiceAt(cursor, branches)(cursor, depth)
    }
    case 'array':
    case 'map':
      return collection(kind === 'map', jsonReader(type.members[0]!))
    default:
      return record(type)
  }
}

const string = (cursor: Cursor) => cursor.stringJson(lengthAt(cursor))

function integer({ kind, attributes }: AvroType, read: (cursor: Cursor) => number | bigint): JsonReader {
  const timeType = timeTypeOf(kind, attributes['logicalType'])
  return cursor => {
    const number = read(cursor)
    const time = timeType && timeText(timeType, number)
    return time === undefined ? String(number) : `"${time}"`
  }
}

function collection(isMap: boolean, read: JsonReader): JsonReader {
  return (cursor, depth) => {
    const items: string[] = []
    eachItem(cursor, () => {
      checkRecordNesting(depth + 1)
      items.push(isMap ? `${string(cursor)}:${read(cursor, depth + 1)}` : read(cursor, depth + 1))
    })
    return isMap ? `{${items.join(',')}}` : `[${items.join(',')}]`
  }
}

function record(type: AvroType): JsonReader {
  // Compiled at the first value, because a record may contain itself.
  let fields: { name: string; head: string; read: JsonReader }[] | undefined
  return (cursor, depth) => {
    fields ??= type.fields.map(({ name, type }, at) => ({
      name,
      head: `${at === 0 ? '' : ','}"${name}":`,
      read: jsonReader(type),
    }))
    let json = '{'
    for (const { name, head, read } of fields) {
      checkRecordNesting(depth + 1)
      cursor.countNamed(name)
      json += head + read(cursor, depth + 1)
    }
    return `${json}}`
  }
}

function binaryJson({ attributes: { logicalType, scale = 0, size } }: AvroType, bytes: Buffer): string {
  if (logicalType === 'decimal') return decimalJson(bytes, scale as number) ?? bytesJson(bytes)
  if (logicalType === 'uuid' && size === 16) return `"${uuidText(bytes)}"`
  if (logicalType !== 'duration' || size !== 12) return bytesJson(bytes)
  return JSON.stringify({
    months: bytes.readUInt32LE(0),
    days: bytes.readUInt32LE(4),
    milliseconds: bytes.readUInt32LE(8),
  })
}
