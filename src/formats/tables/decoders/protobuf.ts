/** Protobuf messages as the values of columns. */
import type { Cursor, Read } from '../../schemas/cursor.ts'
import { enumNamesOf, hasImplicitZero, jsonReader, scalarTypesOf } from '../../schemas/protobuf/decode.ts'
import type { Field, Symbols } from '../../schemas/protobuf/descriptor.ts'
import { isMapEntry } from '../../schemas/protobuf/options.ts'
import {
  fieldsReader,
  gatherer,
  isMessage,
  restOf,
  type Slot,
  type Span,
  scalarOf,
  scalars,
  zeroOf,
} from '../../schemas/protobuf/wire.ts'
import { decimalType, type Scalar } from '../parquet/values.ts'
import { decimalText } from './conversions.ts'
import {
  checkName,
  type Decoder,
  limits,
  listOf,
  Misfit,
  mapOf,
  type Shape,
  scalar,
  sizeCheck,
  structOf,
  tooLongRecursive,
  type Value,
} from './shapes.ts'
import { nanosecondsOf } from './times.ts'

interface MessageDecoder<T = Value> {
  readonly shape: Shape
  read(cursor: Cursor, spans: readonly Span[]): T
}

interface Column extends Slot {
  readonly shape: Shape
  complete(cursor: Cursor, gathered: unknown): Value
}

const unsigned64 = decimalType(20, 0)

const columnTypes: Readonly<Record<string, string>> = {
  bool: 'boolean',
  int32: 'int',
  sint32: 'int',
  sfixed32: 'int',
  uint32: 'long',
  fixed32: 'long',
  int64: 'long',
  sint64: 'long',
  sfixed64: 'long',
  uint64: unsigned64,
  fixed64: unsigned64,
  float: 'float',
  double: 'double',
  string: 'string',
  enum: 'string',
  bytes: 'binary',
}

const wrappers = /^\.google\.protobuf\.(?:Double|Float|U?Int32|U?Int64|Bool|String|Bytes)Value$/
const jsonValues = /^\.google\.protobuf\.(?:Struct|Value|ListValue)$/

export function protobufDecoder(symbols: Symbols, rootName: string): Decoder<Cursor> {
  const check = sizeCheck()

  function compile(typeName: string, outer: readonly string[]): MessageDecoder {
    if (outer.includes(typeName) || jsonValues.test(typeName)) return asJson(symbols, typeName)
    const { message, file } = symbols.messages.get(typeName)!
    const isEntry = isMapEntry(symbols, typeName)
    const columns = message.field.map(field => {
      const isList = field.label === 'repeated' && !isMapEntry(symbols, field.typeName)
      const within = [...outer, typeName, ...(isList ? [''] : [])]
      check(within.length)
      if (isMessage(field)) return messageColumn(field, isList, compile(field.typeName!, within))
      return scalarColumn(field, isEntry || hasImplicitZero(symbols, file, field), scalarReader(symbols, field))
    })
    const read = columnsReader(columns)
    if (isEntry) return { shape: mapOf(columns[0]!.shape, columns[1]!.shape), read }
    const fields = columns.map(({ field: { name, number }, shape }) => ({
      name,
      number: `${typeName.slice(1)}#${number}`,
      shape,
    }))
    return wellKnown(typeName, columns, read) ?? { shape: structOf(fields), read }
  }

  const { shape, read } = compile(rootName, [])
  const typeName = rootName.slice(1)
  return {
    shape,
    read(cursor) {
      cursor.typeName = typeName
      return read(cursor, [restOf(cursor)])
    },
  }
}

function asJson(symbols: Symbols, typeName: string): MessageDecoder {
  return {
    shape: scalar('string'),
    read(cursor, spans) {
      if (spans.reduce((sum, { start, end }) => sum + end - start, 0) > limits.recursiveBytes)
        throw new Error(tooLongRecursive)
      return cursor.fitting(() => jsonReader(symbols, typeName)(cursor, spans, 0))
    },
  }
}

function scalarReader(symbols: Symbols, field: Field): Read<Value> {
  const read = scalars[scalarOf(field)]!
  if (field.type === 'string') return cursor => cursor.text(read(cursor) as Buffer)
  if (field.type !== 'enum') return cursor => cursor.fitting(read)
  for (const { name } of symbols.enums.get(field.typeName!)!.value) checkName(name)
  const names = enumNamesOf(symbols, field)
  return cursor => {
    const number = cursor.fitting(read) as number | null
    return number === null ? null : (names.get(number) ?? String(number))
  }
}

function scalarColumn(field: Field, hasZero: boolean, read: Read<Value>): Column {
  const shape = scalar(columnTypes[field.type]!)
  const isList = field.label === 'repeated'
  const absent = isList ? [] : hasZero ? zeroOf(read) : null
  return {
    field,
    gather: namedGatherer(field, read),
    shape: isList ? listOf(shape) : shape,
    complete: (_cursor, gathered = absent) => gathered as Value,
  }
}

function messageColumn(field: Field, isList: boolean, { shape, read }: MessageDecoder): Column {
  const valueIn = (cursor: Cursor, spans: readonly Span[]): Value => {
    if (field.label !== 'repeated') return spans.length === 0 ? null : read(cursor, spans)
    const items = spans.map(span => read(cursor, [span]))
    if (isList) return items
    const entries = items as [Scalar | null, Value][]
    if (entries.some(([key]) => key === null)) return null
    return new Map(entries.map(([key, value]) => [Buffer.isBuffer(key) ? key.toString() : key!, value]))
  }
  return {
    field,
    gather: namedGatherer(field, null),
    shape: isList ? listOf(shape) : shape,
    complete: (cursor, spans = []) => cursor.field(field.name, () => valueIn(cursor, spans as Span[])),
  }
}

function namedGatherer(field: Field, read: Read<Value> | null): Slot['gather'] {
  const gather = gatherer(field, read, 'the record')
  return (cursor, wireType, earlier) => cursor.field(field.name, () => gather(cursor, wireType, earlier))
}

function columnsReader(columns: readonly Column[]): MessageDecoder<Value[]>['read'] {
  const read = fieldsReader(columns)
  return (cursor, spans) => {
    cursor.count(columns.length)
    const { values } = read(cursor, spans)
    return columns.map(({ complete }, index) => complete(cursor, values[index]))
  }
}

/** Returns the decoder of a well-known type. Also checks its fields, because a schema may redefine these names. */
function wellKnown(
  typeName: string,
  columns: readonly Column[],
  read: MessageDecoder<Value[]>['read'],
): MessageDecoder | undefined {
  const types = scalarTypesOf(columns.map(({ field }) => field))
  if (wrappers.test(typeName) && columns.length === 1)
    return { shape: columns[0]!.shape, read: (cursor, spans) => read(cursor, spans)[0] }
  if (typeName === '.google.protobuf.Timestamp' && types === 'int64,int32') {
    return {
      shape: nanosecondsOf('timestamptz'),
      read(cursor, spans) {
        const parts = cursor.fitting(() => read(cursor, spans)) as (number | null)[] | null
        if (parts === null) return null
        const total = BigInt(parts[0] ?? 0) * 10n ** 9n + BigInt(parts[1] ?? 0)
        return cursor.int64(total / 1000n - 1n) === null || cursor.int64(total / 1000n) === null ? null : total
      },
    }
  }
  if (typeName !== '.confluent.type.Decimal' || types !== 'bytes,uint32,int32') return undefined
  return {
    shape: scalar('string'),
    read(cursor, spans) {
      const parts = cursor.fitting(() => read(cursor, spans)) as [Buffer, number, number] | null
      const text = parts && decimalText(parts[0], parts[2])
      return text instanceof Misfit ? cursor.misfit(text.why) : text
    },
  }
}
