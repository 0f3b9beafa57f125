/** A Protobuf record as JSON. */
import { Cursor, type Read } from '../cursor.ts'
import { bytesJson, decimalJson, doubleJson, isoTime, scaled, shortFloat } from '../json-values.ts'
import { checkRecordNesting } from '../limits.ts'
import type { Field, File, ResolvedFile, Symbols } from './descriptor.ts'
import { messageIn } from './message-in.ts'
import { featureIn, isMapEntry, printOptions } from './options.ts'
import {
  fieldsReader,
  gatherer,
  isMessage,
  lengthAt,
  restOf,
  type Slot,
  type Span,
  scalarOf,
  scalars,
  zeroOf,
} from './wire.ts'

type JsonReader = (cursor: Cursor, spans: readonly Span[], depth: number) => string

interface JsonSlot extends Slot {
  readonly head: string
  /** Whether the field appears although the record leaves it out. */
  readonly isImplied: boolean
  json(cursor: Cursor, gathered: unknown, depth: number): string
}

/** Well-known types that stand for the value of their one field. */
const wrappers = /^\.google\.protobuf\.(?:(?:Double|Float|U?Int32|U?Int64|Bool|String|Bytes|List|)Value|Struct)$/

const readers = new WeakMap<Symbols, Map<string, JsonReader>>()

export function decodeProtobuf(schema: ResolvedFile, bytes: Buffer): string {
  const { typeName, body } = messageIn(schema, bytes)
  const cursor = new Cursor(body)
  const json = jsonReader(schema.symbols, typeName)(cursor, [restOf(cursor)], 0)
  cursor.refuseMisfit()
  return json
}

export function jsonReader(symbols: Symbols, typeName: string): JsonReader {
  if (!readers.has(symbols)) readers.set(symbols, new Map())
  const known = readers.get(symbols)!
  if (!known.has(typeName)) known.set(typeName, wellKnown(symbols, typeName, messageReader(symbols, typeName)))
  return known.get(typeName)!
}

/** Whether a writer leaves the field out when it is zero. */
export function hasImplicitZero(symbols: Symbols, file: File, field: Field): boolean {
  if (field.oneofIndex !== undefined || isMessage(field)) return false
  if (!file.edition) return file.syntax === 'proto3'
  const options = [...printOptions(symbols, 'Field', field), ...printOptions(symbols, 'File', file)]
  return featureIn(options, 'field_presence') === 'IMPLICIT'
}

/** The names of an enum by number. Of two names for a number, the first counts. */
export const enumNamesOf = (symbols: Symbols, { typeName }: Field): ReadonlyMap<number, string> =>
  new Map(
    symbols.enums
      .get(typeName!)!
      .value.toReversed()
      .map(({ number, name }) => [number, name]),
  )

function slotsReader(symbols: Symbols, typeName: string) {
  const slotOf = (field: Field) => jsonSlot(symbols, typeName, field)
  const declared = symbols.messages.get(typeName)!.message.field.map(slotOf)
  return fieldsReader(declared, { extensions: symbols.extended.get(typeName), slotOf })
}

function messageReader(symbols: Symbols, typeName: string): JsonReader {
  const read = slotsReader(symbols, typeName)
  const isWrapper = wrappers.test(typeName)
  return (cursor, spans, depth) => {
    checkRecordNesting(depth)
    const { slots, values } = read(cursor, spans)
    let members = ''
    let last = ''
    let count = 0
    for (let index = 0; index < slots.length; index++) {
      const { field, head, isImplied, json } = slots[index]!
      if (values[index] === undefined && !isImplied) continue
      cursor.countNamed(field.name)
      last = json(cursor, values[index], depth + 1)
      members += (count++ === 0 ? head.slice(1) : head) + last
    }
    return isWrapper && count === 1 ? last : `{${members}}`
  }
}

function jsonSlot(symbols: Symbols, typeName: string, field: Field): JsonSlot {
  const { file, fields } = symbols.messages.get(typeName)!
  const isRepeated = field.label === 'repeated'
  const read = isMessage(field) ? null : scalarReader(symbols, field)
  return {
    field,
    gather: gatherer(field, read, `${typeName.slice(1)}.${field.name}`),
    head: `,"${field.name}":`,
    // A writer also leaves out an empty list.
    isImplied: fields.has(field.number) && (isRepeated || hasImplicitZero(symbols, file, field)),
    json: read === null ? messagesJson(symbols, field) : scalarsJson(isRepeated, read),
  }
}

function scalarsJson(isRepeated: boolean, read: Read<string>): JsonSlot['json'] {
  if (isRepeated) return (_cursor, items = []) => `[${(items as string[]).join(',')}]`
  const zero = zeroOf(read)
  return (_cursor, json = zero) => json as string
}

function messagesJson(symbols: Symbols, { label, typeName }: Field): JsonSlot['json'] {
  if (label === 'repeated' && isMapEntry(symbols, typeName)) return mapJson(symbols, typeName!)
  // Compiled at the first value, because a message may contain itself.
  let read: JsonReader | undefined
  return (cursor, gathered = [], depth) => {
    read ??= jsonReader(symbols, typeName!)
    const spans = gathered as Span[]
    if (label !== 'repeated') return read(cursor, spans, depth)
    return `[${spans.map(span => read!(cursor, [span], depth)).join(',')}]`
  }
}

function mapJson(symbols: Symbols, entryName: string): JsonSlot['json'] {
  const keyAt = symbols.messages.get(entryName)!.message.field.findIndex(({ number }) => number === 1)
  let read: ReturnType<typeof slotsReader> | undefined
  return (cursor, spans = [], depth) => {
    checkRecordNesting(depth)
    read ??= slotsReader(symbols, entryName)
    const entries = new Map<string, string>()
    for (const span of spans as Span[]) {
      const { slots, values } = read(cursor, [span])
      const key = slots[keyAt]!.json(cursor, values[keyAt], depth + 1)
      const value = slots[1 - keyAt]!.json(cursor, values[1 - keyAt], depth + 1)
      cursor.count(2)
      entries.set(key.startsWith('"') ? key : JSON.stringify(key), value)
    }
    return `{${[...entries].map(entry => entry.join(':'))}}`
  }
}

function scalarReader(symbols: Symbols, field: Field): Read<string> {
  const read = scalars[scalarOf(field)]!
  switch (field.type) {
    case 'string':
      return cursor => cursor.stringJson(lengthAt(cursor))
    case 'bytes':
      return cursor => bytesJson(read(cursor) as Buffer)
    case 'float':
      return cursor => doubleJson(shortFloat(read(cursor) as number))
    case 'double':
      return cursor => doubleJson(read(cursor) as number)
    case 'enum': {
      const names = enumNamesOf(symbols, field)
      return cursor => {
        const number = read(cursor) as number
        if (field.typeName === '.google.protobuf.NullValue') return 'null'
        const name = names.get(number)
        if (name === undefined) return String(number)
        cursor.count(name.length >> 4)
        return `"${name}"`
      }
    }
    default:
      return cursor => String(read(cursor))
  }
}

/** Gives a well-known type its readable form. Also checks its fields, because a schema may redefine these names. */
function wellKnown(symbols: Symbols, typeName: string, plain: JsonReader): JsonReader {
  const { field: fields } = symbols.messages.get(typeName)!.message
  const form = readableForms.get(typeName)
  if (form?.types !== scalarTypesOf(fields)) return plain
  const read = fieldsReader(fields.map(field => ({ field, gather: gatherer(field, scalars[field.type]!, field.name) })))
  return (cursor, spans, depth) => form.json(read(cursor, spans).values as never) ?? plain(cursor, spans, depth)
}

export const scalarTypesOf = (fields: readonly Field[]): string =>
  fields.map(({ label, type }) => (label === 'repeated' ? 'list' : type)).join()

type Time = readonly [seconds?: number | bigint, nanos?: number]
type Decimal = readonly [unscaled?: Buffer, precision?: number, scale?: number]

const nanosOf = ([seconds = 0, nanos = 0]: Time) => BigInt(seconds) * 10n ** 9n + BigInt(nanos)
const timeJson = (text: string | undefined, unit: string) => text && `"${text.replace(/\.?(?:000)+$/, '')}${unit}"`

const readableForms = new Map<string, { readonly types: string; json(values: never): string | undefined }>([
  [
    '.google.protobuf.Timestamp',
    { types: 'int64,int32', json: (time: Time) => timeJson(isoTime(nanosOf(time), 9), 'Z') },
  ],
  [
    '.google.protobuf.Duration',
    { types: 'int64,int32', json: (time: Time) => timeJson(scaled(nanosOf(time), 9), 's') },
  ],
  [
    '.confluent.type.Decimal',
    {
      types: 'bytes,uint32,int32',
      json: ([unscaled, , scale = 0]: Decimal) => unscaled && decimalJson(unscaled, scale),
    },
  ],
])
