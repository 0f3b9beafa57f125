/** Reads and writes the fields of an encoded message. The library's message types would generate code from the schema. */
import protobufjs from 'protobufjs'
import type { Field, Symbols } from './descriptor.ts'
import type { Value } from './literals.ts'

const wireTypes: Readonly<Record<string, number>> = protobufjs.types.basic
const [delimited, groupStart, groupEnd] = [2, 3, 4]
/** How a field that the schema lacks is read, by wire type. */
const unknownTypes = ['uint64', 'fixed64', 'bytes', 'bytes', 'bytes', 'fixed32']

export const isScalar = (type: string) => Object.hasOwn(wireTypes, type)
export const isMessage = ({ type }: Field) => type === 'message' || type === 'group'
export const isPackable = (field: Field) => wireTypes[scalarOf(field)] !== delimited
export const isUnknown = (field: Field) => /^\d/.test(field.name)

const scalarOf = (field: Field) => (isMessage(field) ? 'bytes' : field.type === 'enum' ? 'int32' : field.type)

/** The values of each field that is present; only a repeated field has several. An unknown field is named by its number. */
export function readFields(symbols: Symbols, typeName: string, bytes: Buffer): Map<Field, Value[]> {
  const { fields } = symbols.messages.get(typeName)!
  const reader = protobufjs.Reader.create(bytes)
  const found = new Map<Field, Value[]>()
  const unknown = new Map<number, Field>()
  const chosen: Field[] = []
  while (reader.pos < reader.len) {
    const tag = reader.uint32()
    const [number, wireType] = [tag >>> 3, tag & 7]
    if (number === 0 || wireType > 5) throw new Error(`${typeName.slice(1)} has the invalid tag ${tag}`)
    let field = fields.get(number) ?? symbols.extended.get(typeName)?.get(number) ?? unknown.get(tag)
    if (field === undefined) {
      field = { name: String(number), number, label: 'repeated', type: unknownTypes[wireType]! }
      unknown.set(tag, field)
    }
    const values = found.get(field) ?? []
    if (field.oneofIndex !== undefined) {
      found.delete(chosen[field.oneofIndex]!)
      chosen[field.oneofIndex] = field
    }
    found.set(field, values)
    const type = scalarOf(field)
    if (wireType === wireTypes[type]) values.push(readScalar(reader, type))
    else if (wireType === groupStart && type === 'bytes') values.push(bytes.subarray(reader.pos, endOfGroup(reader)))
    else if (wireType === delimited && field.label === 'repeated') {
      const packed = protobufjs.Reader.create(reader.bytes())
      while (packed.pos < packed.len) values.push(readScalar(packed, type))
    } else throw new Error(`${typeName.slice(1)}.${field.name} has wire type ${wireType}, which no ${field.type} has`)
  }
  for (const [field, values] of found) {
    // The parts of a message merge, and of other values the last one counts.
    if (field.label !== 'repeated' && values.length > 1)
      found.set(field, isMessage(field) ? [Buffer.concat(values as Buffer[])] : values.slice(-1))
  }
  return found
}

function readScalar(reader: protobufjs.Reader, type: string): Value {
  if (type === 'string' || type === 'bytes') return reader.bytes() as Buffer
  if (type === 'float' || type === 'double' || type === 'bool') return reader[type]()
  return BigInt(String(reader[type as 'int32' | 'int64']()))
}

function endOfGroup(reader: protobufjs.Reader): number {
  for (let open = 1; ; ) {
    const end = reader.pos
    const wireType = reader.uint32() & 7
    if (wireType === groupStart) open++
    else if (wireType !== groupEnd) reader.skipType(wireType)
    else if (--open === 0) return end
  }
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

/** The value of a field that a record leaves out. */
export const zeroOf = (field: Field): Value => readScalar(protobufjs.Reader.create(Buffer.alloc(8)), scalarOf(field))

export const enumNameOf = (symbols: Symbols, field: Field, value: Value): string | undefined =>
  symbols.enums.get(field.typeName!)?.value.find(each => each.number === Number(value))?.name
