/** Protobuf messages as the values of columns. */
import { checkRecordNesting } from '../../schemas/limits.ts'
import { hasImplicitZero, messageJson } from '../../schemas/protobuf/decode.ts'
import type { Field, Symbols } from '../../schemas/protobuf/descriptor.ts'
import { isMapEntry } from '../../schemas/protobuf/options.ts'
import { isMessage } from '../../schemas/protobuf/wire.ts'
import { decimalType, type Scalar } from '../parquet/values.ts'
import { decimalText } from './conversions.ts'
import { Cursor, isInt32, not32Bits, recursive } from './cursor.ts'
import {
  checkName,
  type Decoder,
  listOf,
  Misfit,
  mapOf,
  type Shape,
  scalar,
  sizeCheck,
  structOf,
  type Value,
} from './shapes.ts'
import { nanosecondsOf } from './times.ts'

type Reader = Decoder<Cursor>
type Wired = Reader & { readonly wireType: number }

const [varint, fixed64, delimited, groupStart, groupEnd, fixed32] = [0, 1, 2, 3, 4, 5]
const wired = (wireType: number, type: string, read: Reader['read']): Wired => ({ wireType, shape: scalar(type), read })
const sized = (cursor: Cursor) => cursor.take(Number(cursor.varint()))
const unsigned64 = decimalType(20, 0)

function signed(cursor: Cursor): number | bigint {
  const value = cursor.varint()
  return typeof value === 'bigint' ? BigInt.asIntN(64, value) : value
}

const int32 = (cursor: Cursor, value: number | bigint) => (isInt32(value) ? Number(value) : cursor.misfit(not32Bits))

/** Some libraries write a negative number with 32 bits. */
function signed32(cursor: Cursor): number | null {
  const value = signed(cursor)
  return typeof value === 'number' && value < 2 ** 32 ? value | 0 : int32(cursor, value)
}

function unsigned32(cursor: Cursor): number | null {
  const value = signed32(cursor)
  return value === null ? null : value >>> 0
}

const scalars: Readonly<Record<string, Wired>> = {
  bool: wired(varint, 'boolean', cursor => cursor.varint() > 0),
  int32: wired(varint, 'int', signed32),
  sint32: wired(varint, 'int', cursor => int32(cursor, cursor.zigzag())),
  uint32: wired(varint, 'long', unsigned32),
  int64: wired(varint, 'long', signed),
  sint64: wired(varint, 'long', cursor => cursor.zigzag()),
  uint64: wired(varint, unsigned64, cursor => cursor.varint()),
  sfixed32: wired(fixed32, 'int', cursor => cursor.bytes.readInt32LE(cursor.skip(4))),
  fixed32: wired(fixed32, 'long', cursor => cursor.bytes.readUInt32LE(cursor.skip(4))),
  float: wired(fixed32, 'float', cursor => cursor.bytes.readFloatLE(cursor.skip(4))),
  sfixed64: wired(fixed64, 'long', cursor => cursor.bytes.readBigInt64LE(cursor.skip(8))),
  fixed64: wired(fixed64, unsigned64, cursor => cursor.bytes.readBigUInt64LE(cursor.skip(8))),
  double: wired(fixed64, 'double', cursor => cursor.bytes.readDoubleLE(cursor.skip(8))),
  string: wired(delimited, 'string', cursor => cursor.text(sized(cursor))),
  bytes: wired(delimited, 'binary', sized),
}

const wrappers = /^\.google\.protobuf\.(?:Double|Float|U?Int32|U?Int64|Bool|String|Bytes)Value$/
const jsonValues = /^\.google\.protobuf\.(?:Struct|Value|ListValue)$/

/** A field of a message. The reader of a message takes all of its cursor's bytes. */
interface Slot {
  readonly at: number
  readonly field: Field
  readonly item: Reader | Wired
  readonly shape: Shape
  /** The value of a field that the record leaves out. */
  readonly absent: Value
}

export function protobufDecoder(symbols: Symbols, rootName: string): Reader {
  const check = sizeCheck()

  function compile(typeName: string, outer: readonly string[]): Reader {
    if (outer.includes(typeName) || jsonValues.test(typeName))
      return { shape: scalar('string'), read: cursor => jsonAt(cursor, symbols, typeName) }
    const { message, file } = symbols.messages.get(typeName)!
    const isEntry = isMapEntry(symbols, typeName)
    const slots = message.field.map((field, at): Slot => {
      const isRepeated = field.label === 'repeated'
      const isMap = isMapEntry(symbols, field.typeName)
      const within = [...outer, typeName, ...(isRepeated && !isMap ? [''] : [])]
      check(within.length)
      const item = isMessage(field) ? compile(field.typeName!, within) : (scalars[field.type] ?? enumOf(symbols, field))
      const hasZero = isEntry || hasImplicitZero(symbols, file, field)
      const absent = hasZero && 'wireType' in item ? item.read(new Cursor(Buffer.alloc(8))) : null
      return { at, field, item, shape: isRepeated && !isMap ? listOf(item.shape) : item.shape, absent }
    })
    const read = messageReader(slots)
    if (isEntry) return { shape: mapOf(slots[0]!.shape, slots[1]!.shape), read }
    const fields = slots.map(({ field: { name, number }, shape }) => ({
      name,
      number: `${typeName.slice(1)}#${number}`,
      shape,
    }))
    return wellKnown(typeName, slots, read) ?? { shape: structOf(fields), read }
  }

  const { shape, read } = compile(rootName, [])
  const typeName = rootName.slice(1)
  return {
    shape,
    read(cursor) {
      cursor.typeName = typeName
      return read(cursor)
    },
  }
}

/** Returns the reader of a well-known type. Also checks its fields, because a schema may redefine these names. */
function wellKnown(typeName: string, slots: readonly Slot[], read: (cursor: Cursor) => Value[]): Reader | undefined {
  const types = slots.map(({ field }) => (field.label === 'repeated' ? 'list' : field.type)).join()
  if (wrappers.test(typeName) && slots.length === 1) return { shape: slots[0]!.shape, read: cursor => read(cursor)[0] }
  if (typeName === '.google.protobuf.Timestamp' && types === 'int64,int32') {
    return {
      shape: nanosecondsOf('timestamptz'),
      read(cursor) {
        const parts = wholeAt(cursor, read) as (number | null)[] | null
        if (parts === null) return null
        const total = BigInt(parts[0] ?? 0) * 10n ** 9n + BigInt(parts[1] ?? 0)
        return cursor.int64(total / 1000n - 1n) === null || cursor.int64(total / 1000n) === null ? null : total
      },
    }
  }
  if (typeName !== '.confluent.type.Decimal' || types !== 'bytes,uint32,int32') return undefined
  return {
    shape: scalar('string'),
    read(cursor) {
      const parts = wholeAt(cursor, read) as [Buffer, number, number] | null
      const text = parts && decimalText(parts[0], parts[2])
      return text instanceof Misfit ? cursor.misfit(text.why) : text
    },
  }
}

/** Reads a message that becomes one value. Returns null if any of its fields does not fit. */
function wholeAt<T>(cursor: Cursor, read: (cursor: Cursor) => T): T | null {
  const { misfits } = cursor
  const value = read(cursor)
  return cursor.misfits === misfits ? value : null
}

function enumOf(symbols: Symbols, { typeName }: Field): Wired {
  const { value: values } = symbols.enums.get(typeName!)!
  for (const { name } of values) checkName(name)
  // Of two names for a number, the first counts.
  const names = new Map(values.toReversed().map(({ number, name }) => [number, name]))
  return wired(varint, 'string', cursor => {
    const number = signed32(cursor)
    return number === null ? null : (names.get(number) ?? String(number))
  })
}

function messageReader(slots: readonly Slot[]): (cursor: Cursor) => Value[] {
  const byNumber = new Map(slots.map(slot => [slot.field.number, slot]))
  return cursor => {
    cursor.count(slots.length)
    const values: Value[] = slots.map(() => undefined)
    const chosen: Slot[] = []
    while (cursor.at < cursor.bytes.length) {
      const tag = tagAt(cursor)
      const slot = byNumber.get(tag >>> 3)
      if (slot === undefined) {
        cursor.hasMore = true
        bytesOf(cursor, tag & 7)
        continue
      }
      const { oneofIndex, name } = slot.field
      if (oneofIndex !== undefined && chosen[oneofIndex] !== slot) {
        if (chosen[oneofIndex]) values[chosen[oneofIndex].at] = undefined
        chosen[oneofIndex] = slot
      }
      values[slot.at] = cursor.field(name, () => gather(cursor, slot, tag & 7, values[slot.at]))
    }
    return slots.map(slot => cursor.field(slot.field.name, () => complete(cursor, slot, values[slot.at])))
  }
}

/** Adds an occurrence of a field to the earlier ones. Messages stay undecoded, because their occurrences may merge. */
function gather(cursor: Cursor, { field, item }: Slot, wireType: number, earlier: Value): Value {
  const isScalar = 'wireType' in item
  if (isScalar && wireType === item.wireType && field.label !== 'repeated') return item.read(cursor)
  const items = (earlier ?? []) as Value[]
  const add = (value: Value) => {
    cursor.count(1)
    items.push(value)
  }
  if (isScalar && wireType === item.wireType) add(item.read(cursor))
  else if (!isScalar && (wireType === delimited || wireType === groupStart)) add(bytesOf(cursor, wireType))
  else if (wireType === delimited && field.label === 'repeated') {
    within(cursor, sized(cursor), () => {
      while (cursor.at < cursor.bytes.length) add(item.read(cursor))
    })
  } else throw new Error(`the record has wire type ${wireType}, which no ${field.type} has`)
  return items
}

function complete(cursor: Cursor, { field, item, shape, absent }: Slot, gathered: Value): Value {
  const isRepeated = field.label === 'repeated'
  if ('wireType' in item) return gathered !== undefined ? gathered : isRepeated ? [] : absent
  const parts = (gathered ?? []) as Buffer[]
  const decode = (bytes: Buffer) => within(cursor, bytes, item.read)
  if (!isRepeated) return parts.length === 0 ? null : decode(parts.length === 1 ? parts[0]! : Buffer.concat(parts))
  if (shape.kind !== 'map') return parts.map(decode)
  const entries = parts.map(decode) as [Scalar | null, Value][]
  if (entries.some(([key]) => key === null)) return null
  return new Map(entries.map(([key, value]) => [Buffer.isBuffer(key) ? key.toString() : key!, value]))
}

function within<T>(cursor: Cursor, part: Buffer, read: (cursor: Cursor) => T): T {
  const { bytes, at } = cursor
  cursor.bytes = part
  cursor.at = 0
  const result = read(cursor)
  cursor.bytes = bytes
  cursor.at = at
  return result
}

function tagAt(cursor: Cursor): number {
  const tag = cursor.varint()
  if (tag < 8 || tag >= 2 ** 32) throw new Error('the record has an invalid tag')
  return Number(tag)
}

/** The bytes of a value of any type. */
function bytesOf(cursor: Cursor, wireType: number, depth = 0): Buffer {
  const start = cursor.at
  if (wireType === delimited) return sized(cursor)
  if (wireType === fixed32 || wireType === fixed64) return cursor.take(wireType === fixed32 ? 4 : 8)
  if (wireType === varint) {
    cursor.varint()
    return cursor.bytes.subarray(start, cursor.at)
  }
  if (wireType !== groupStart) throw new Error('the record has an invalid tag')
  checkRecordNesting(depth)
  for (;;) {
    const end = cursor.at
    const inner = tagAt(cursor) & 7
    if (inner === groupEnd) return cursor.bytes.subarray(start, end)
    bytesOf(cursor, inner, depth + 1)
  }
}

function jsonAt(cursor: Cursor, symbols: Symbols, typeName: string): string | null {
  const bytes = recursive(cursor.bytes)
  const fits = wholeAt(cursor, () => countValues(cursor, symbols, typeName, 0)) !== null
  return fits ? messageJson(symbols, typeName, bytes, 0) : null
}

/** Counts the values of a message that becomes JSON, and checks them as typed columns would. */
function countValues(cursor: Cursor, symbols: Symbols, typeName: string, depth: number): void {
  checkRecordNesting(depth)
  const { message, fields } = symbols.messages.get(typeName)!
  for (const { name, oneofIndex } of message.field) if (oneofIndex === undefined) cursor.countNamed(name)
  while (cursor.at < cursor.bytes.length) {
    const tag = tagAt(cursor)
    const field = fields.get(tag >>> 3) ?? symbols.extended.get(typeName)?.get(tag >>> 3)
    const bytes = bytesOf(cursor, tag & 7)
    cursor.countNamed(field?.name ?? '')
    if (field === undefined) cursor.hasMore = true
    if (field?.type === 'string') cursor.text(bytes)
    if (field === undefined || field.type === 'string' || field.type === 'bytes') continue
    if (isMessage(field)) within(cursor, bytes, () => countValues(cursor, symbols, field.typeName!, depth + 1))
    else {
      // Each byte of a packed list may be a value.
      if ((tag & 7) === delimited) cursor.count(bytes.length)
      const { read } = scalars[field.type] ?? scalars['int32']!
      within(cursor, bytes, () => {
        while (cursor.at < bytes.length) read(cursor)
      })
    }
  }
}
