/**
 * Reads and writes the fields of an encoded message, for records as JSON, for tables and for options. The library's
 * message types would generate code from the schema.
 */
import protobufjs from 'protobufjs'
import { Cursor, isInt32, not32Bits, type Read } from '../cursor.ts'
import { checkRecordNesting } from '../limits.ts'
import type { Field, Symbols } from './descriptor.ts'
import type { Value } from './literals.ts'

const wireTypes: Readonly<Record<string, number>> = protobufjs.types.basic
const varint = 0
const fixed64 = 1
const delimited = 2
const groupStart = 3
const groupEnd = 4
const fixed32 = 5
/** How a field that the schema lacks is read, by wire type. */
const unknownTypes = ['uint64', 'fixed64', 'bytes', 'bytes', undefined, 'fixed32']

export const isScalar = (type: string) => Object.hasOwn(wireTypes, type)
export const isMessage = ({ type }: Field) => type === 'message' || type === 'group'
export const isPackable = (field: Field) => wireTypes[scalarOf(field)] !== delimited
export const isUnknown = (field: Field) => /^\d/.test(field.name)

export const scalarOf = (field: Field) => (isMessage(field) ? 'bytes' : field.type === 'enum' ? 'int32' : field.type)

/** Where a message, or a part of one, is in the bytes of a cursor. */
export interface Span {
  readonly start: number
  readonly end: number
}

export const restOf = ({ at, end }: Cursor): Span => ({ start: at, end })

/** The length of a string or of bytes. */
export const lengthAt = (cursor: Cursor): number => Number(cursor.varint())

const bytesAt = (cursor: Cursor) => cursor.take(lengthAt(cursor))

/** A number of 32 bits that has more is a misfit. */
export const scalars: Readonly<Record<string, Read<Value>>> = {
  bool: cursor => cursor.varint() > 0,
  int32: signed32,
  sint32: cursor => int32(cursor, cursor.zigzag()),
  uint32: cursor => signed32(cursor) >>> 0,
  int64: signed,
  sint64: cursor => cursor.zigzag(),
  uint64: cursor => cursor.varint(),
  sfixed32: cursor => cursor.bytes.readInt32LE(cursor.skip(4)),
  fixed32: cursor => cursor.bytes.readUInt32LE(cursor.skip(4)),
  float: cursor => cursor.bytes.readFloatLE(cursor.skip(4)),
  sfixed64: cursor => cursor.bytes.readBigInt64LE(cursor.skip(8)),
  fixed64: cursor => cursor.bytes.readBigUInt64LE(cursor.skip(8)),
  double: cursor => cursor.bytes.readDoubleLE(cursor.skip(8)),
  string: bytesAt,
  bytes: bytesAt,
}

function signed(cursor: Cursor): number | bigint {
  const value = cursor.varint()
  return typeof value === 'bigint' ? BigInt.asIntN(64, value) : value
}

/** Some libraries write a negative number with 32 bits. */
function signed32(cursor: Cursor): number {
  const value = signed(cursor)
  return typeof value === 'number' && value < 2 ** 32 ? value | 0 : int32(cursor, value)
}

function int32(cursor: Cursor, value: number | bigint): number {
  if (isInt32(value)) return Number(value)
  cursor.misfit(not32Bits)
  return Number(BigInt.asIntN(32, BigInt(value)))
}

/** What `read` makes of a field that a record leaves out. */
export const zeroOf = <T>(read: Read<T>): T => read(new Cursor(Buffer.alloc(8)))

export interface Slot {
  readonly field: Field
  /** Adds an occurrence of the field to the earlier ones. */
  gather(cursor: Cursor, wireType: number, earlier: unknown): unknown
}

/**
 * Gathers what `read` returns: a list if the field is repeated, and else the last value. Of a message it gathers the
 * spans instead, because they may merge. An error calls the field `subject`.
 */
export function gatherer(field: Field, read: Read<unknown> | null, subject: string): Slot['gather'] {
  const expected = wireTypes[scalarOf(field)]
  const isRepeated = field.label === 'repeated'
  return (cursor, wireType, earlier) => {
    if (read !== null && wireType === expected && !isRepeated) return read(cursor)
    const items = (earlier ?? []) as unknown[]
    const isPacked = read !== null && wireType === delimited && expected !== delimited && isRepeated
    if (!isPacked) cursor.count(1)
    if (read === null && (wireType === delimited || wireType === groupStart)) items.push(spanAt(cursor, wireType))
    else if (read !== null && wireType === expected) items.push(read(cursor))
    else if (isPacked) readPacked(cursor, read, items)
    else if (read !== null && wireType === groupStart && isUnknown(field)) items.push(groupAsBytes(cursor, read))
    else throw new Error(`${subject} has wire type ${wireType}, which no ${field.type} has`)
    return items
  }
}

function readPacked(cursor: Cursor, read: Read<unknown>, items: unknown[]): void {
  const { end } = cursor
  const span = spanAt(cursor, delimited)
  for (cursor.at = span.start, cursor.end = span.end; cursor.at < cursor.end; cursor.count(1)) items.push(read(cursor))
  cursor.end = end
}

function groupAsBytes(cursor: Cursor, read: Read<unknown>): unknown {
  const { start, end } = spanAt(cursor, groupStart)
  return read(new Cursor(protobufjs.Writer.create().bytes(cursor.bytes.subarray(start, end)).finish() as Buffer))
}

/** How to read the fields that a message does not declare. An unknown one is named by its number. */
interface Others<S> {
  readonly extensions: ReadonlyMap<number, Field> | undefined
  slotOf(field: Field): S
}

/**
 * Returns a reader of the spans of one message, which merge. It gives the declared slots, followed by those of other
 * fields that occur, and what each has gathered. Without `others`, it skips those. The cursor stays where it was.
 */
export function fieldsReader<S extends Slot>(declared: readonly S[], others?: Others<S>) {
  const indexes = new Map(declared.map(({ field }, index) => [field.number, index]))
  const empty: unknown[] = declared.map(() => undefined)
  return (cursor: Cursor, spans: readonly Span[]): { slots: readonly S[]; values: unknown[] } => {
    const { at, end } = cursor
    const values = empty.slice()
    const chosen: number[] = []
    let slots = declared as S[]
    let otherIndexes: Map<number, number> | undefined
    for (const span of spans) {
      for (cursor.at = span.start, cursor.end = span.end; cursor.at < cursor.end; ) {
        const tag = tagAt(cursor)
        let index = indexes.get(tag >>> 3)
        if (index === undefined) {
          const extension = others?.extensions?.get(tag >>> 3)
          cursor.hasMore ||= extension === undefined
          if (others === undefined) {
            spanAt(cursor, tag & 7)
            continue
          }
          if (slots === declared) slots = [...declared]
          // An unknown field has a slot for each of its wire types.
          const key = extension === undefined ? tag : -extension.number
          otherIndexes ??= new Map()
          index = otherIndexes.get(key) ?? slots.push(others.slotOf(extension ?? unknownField(tag))) - 1
          otherIndexes.set(key, index)
        }
        const { field, gather } = slots[index]!
        if (field.oneofIndex !== undefined) {
          const rival = chosen[field.oneofIndex] ?? index
          if (rival !== index) values[rival] = undefined
          chosen[field.oneofIndex] = index
        }
        values[index] = gather(cursor, tag & 7, values[index])
      }
    }
    cursor.at = at
    cursor.end = end
    return { slots, values }
  }
}

const invalidTag = 'the record has an invalid tag'

function tagAt(cursor: Cursor): number {
  const tag = cursor.varint()
  if (tag < 8 || tag >= 2 ** 32) throw new Error(invalidTag)
  return Number(tag)
}

function unknownField(tag: number): Field {
  const type = unknownTypes[tag & 7]
  if (type === undefined) throw new Error(invalidTag)
  return { name: String(tag >>> 3), number: tag >>> 3, label: 'repeated', type }
}

/** Skips a value of any type. */
function spanAt(cursor: Cursor, wireType: number, depth = 0): Span {
  let start = cursor.at
  if (wireType === delimited) start = cursor.skip(lengthAt(cursor))
  else if (wireType === fixed32 || wireType === fixed64) cursor.skip(wireType === fixed32 ? 4 : 8)
  else if (wireType === varint) cursor.varint()
  else if (wireType !== groupStart) throw new Error(invalidTag)
  else {
    checkRecordNesting(depth)
    for (;;) {
      const end = cursor.at
      const inner = tagAt(cursor) & 7
      if (inner === groupEnd) return { start, end }
      spanAt(cursor, inner, depth + 1)
    }
  }
  return { start, end: cursor.at }
}

/** The values of each field that is present; only a repeated field has several. */
export function readFields(symbols: Symbols, typeName: string, bytes: Buffer): Map<Field, Value[]> {
  const slotOf = (field: Field): Slot => {
    const read = isMessage(field) ? null : scalars[scalarOf(field)]!
    return { field, gather: gatherer(field, read, `${typeName.slice(1)}.${field.name}`) }
  }
  const declared = symbols.messages.get(typeName)!.message.field.map(slotOf)
  const read = fieldsReader(declared, { extensions: symbols.extended.get(typeName), slotOf })
  const { slots, values } = read(new Cursor(bytes), [{ start: 0, end: bytes.length }])
  const found = new Map<Field, Value[]>()
  for (const [index, { field }] of slots.entries()) {
    if (values[index] === undefined) continue
    const all = [values[index]].flat()
    if (isMessage(field)) {
      const parts = (all as Span[]).map(({ start, end }) => bytes.subarray(start, end))
      found.set(field, field.label === 'repeated' ? parts : [Buffer.concat(parts)])
    } else found.set(field, /\d\d$/.test(scalarOf(field)) ? (all as number[]).map(BigInt) : (all as Value[]))
  }
  return found
}

export function writeField(field: Field, value: Value): Buffer {
  const tag = (wireType: number) => protobufjs.Writer.create().uint32(field.number * 8 + wireType)
  if (field.type === 'group') return Buffer.concat([tag(groupStart).finish(), value as Buffer, tag(groupEnd).finish()])
  const type = Buffer.isBuffer(value) ? 'bytes' : scalarOf(field)
  const plain = typeof value !== 'bigint' ? value : type.endsWith('64') ? String(value) : Number(value)
  return Buffer.from(
    tag(wireTypes[type]!)
      [type as 'int64'](plain as string)
      .finish(),
  )
}

export const enumNameOf = (symbols: Symbols, field: Field, value: Value): string | undefined =>
  symbols.enums.get(field.typeName!)?.value.find(each => each.number === Number(value))?.name
