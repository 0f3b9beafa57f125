/** Encodes the JSON that `decode.ts` prints. It also takes the field names and numbers in quotes of Protobuf's own JSON. */
import protobufjs from 'protobufjs'
import * as input from '../json-input.ts'
import { checkRecordNesting } from '../limits.ts'
import { type Field, jsonNameOf, oneofOf, packageOf, type ResolvedFile, type Symbols } from './descriptor.ts'
import type { Value } from './literals.ts'
import { isMapEntry } from './options.ts'
import { isMessage, writeField } from './wire.ts'

const { Misfit, JsonNumber } = input

/** Returns the encoder of a top-level message, by default the first. Its results begin with the message's index. */
export function protobufEncoder({ file, symbols, wrapped = file }: ResolvedFile, name: string | undefined) {
  const prefix = packageOf(wrapped)
  const index = wrapped.messages.findIndex(
    one => name === undefined || [one.name, `${prefix}.${one.name}`.slice(1)].includes(name),
  )
  const message = wrapped.messages[index]
  if (message === undefined)
    throw new Error(`the schema has only these top-level messages: ${wrapped.messages.map(one => one.name).join(', ')}`)
  const head = index === 0 ? Buffer.of(0) : protobufjs.Writer.create().sint32(1).sint32(index).finish()
  // A decimal takes its scale from its digits, as in 12.30.
  const keepsDigits = symbols.messages.has('.confluent.type.Decimal') || undefined
  return (json: string) =>
    Buffer.concat([head, encodeMessage(symbols, `${prefix}.${message.name}`, input.parseInput(json, keepsDigits), '')])
}

function encodeMessage(symbols: Symbols, typeName: string, value: unknown, path: string): Buffer {
  checkRecordNesting(path.split('.').length)
  const { message } = symbols.messages.get(typeName)!
  const given = new Map<Field, unknown>()
  for (const [name, item] of input.entriesOf(asMessage(typeName, value, path), path)) {
    const field = message.field.find(one => one.name === name || (one.jsonName ?? jsonNameOf(one.name)) === name)
    if (field === undefined) throw new Misfit(`${path}.${name}`, 'is not in the schema')
    if (item === null && !/^\.google\.protobuf\.(?:Null)?Value$/.test(field.typeName ?? '')) continue
    const oneof = oneofOf(message, field)
    const rival = given.keys().find(other => other === field || (oneof && oneofOf(message, other) === oneof))
    if (rival !== undefined) throw new Misfit(`${path}.${name}`, `cannot be set together with ${rival.name}`)
    given.set(field, item)
  }
  const parts = message.field.flatMap(field => {
    const at = `${path}.${field.name}`
    if (!given.has(field) && field.label === 'required') throw new Misfit(at, 'is missing')
    const items = given.has(field) ? itemsIn(symbols, field, given.get(field), at) : []
    return items.map(item => writeField(field, wireValue(symbols, field, item, at)))
  })
  return Buffer.concat(parts)
}

function itemsIn(symbols: Symbols, field: Field, value: unknown, path: string): unknown[] {
  if (field.label !== 'repeated') return [value]
  if (!isMapEntry(symbols, field.typeName)) return input.itemsOf(value, path)
  const isFlag = symbols.messages.get(field.typeName!)?.fields.get(1)?.type === 'bool'
  return input
    .entriesOf(value, path)
    .map(([key, item]) => ({ key: isFlag && /^(?:true|false)$/.test(key) ? key === 'true' : key, value: item }))
}

function wireValue(symbols: Symbols, field: Field, value: unknown, path: string): Value {
  const { type, typeName = '' } = field
  if (isMessage(field)) return encodeMessage(symbols, typeName, value, path)
  if (type === 'string') return Buffer.from(input.stringOf(value, path))
  if (type === 'bytes') return input.bytesOf(value, path)
  if (type === 'bool') return input.booleanOf(value, path)
  if (type === 'float' || type === 'double') return input.doubleOf(value, path, type === 'float' ? 32 : 64)
  if (type !== 'enum') {
    const number = typeof value === 'string' ? new JsonNumber(value) : value
    return input.integerOf(number, path, Number(type.slice(-2)), !/^(?:uint|fixed)/.test(type))
  }
  if (typeof value !== 'string') return value === null ? 0n : input.integerOf(value, path, 32)
  const choices = symbols.enums.get(typeName)?.value ?? []
  const chosen = choices.find(({ name }) => name === value)
  if (chosen === undefined) throw new Misfit(path, `must be one of ${choices.map(({ name }) => name).join(', ')}`)
  return BigInt(chosen.number)
}

/** Turns the JSON of a well-known type into that of its fields. */
function asMessage(typeName: string, value: unknown, path: string): unknown {
  if (typeName === '.confluent.type.Decimal' && value instanceof JsonNumber) {
    const scale = /\.(\d+)$/.exec(value.text)?.[1]?.length ?? 0
    const unscaled = input.unscaledOf(value, scale)
    if (unscaled === undefined) throw new Misfit(path, 'must be a decimal without an exponent')
    return { value: input.twosComplement(unscaled)?.toString('base64'), scale }
  }
  const name = /^\.google\.protobuf\.(\w+)$/.exec(typeName)?.[1] ?? ''
  if (name === 'Struct') return { fields: value }
  if (name === 'ListValue') return { values: value }
  if (name === 'Value') {
    const kind =
      value === null ? 'null' : Array.isArray(value) ? 'list' : value instanceof JsonNumber ? 'number' : typeof value
    return { [`${kind.replace('boolean', 'bool').replace('object', 'struct')}Value`]: value }
  }
  if (/^(?:Double|Float|U?Int32|U?Int64|Bool|String|Bytes)Value$/.test(name)) return { value }
  if ((name !== 'Timestamp' && name !== 'Duration') || typeof value !== 'string') return value
  const count =
    name === 'Timestamp'
      ? input.timeCountOf(value, 9)
      : input.unscaledOf(new JsonNumber(/^(.*)s$/.exec(value)?.[1] ?? ''), 9)
  if (count === undefined)
    throw new Misfit(
      path,
      name === 'Timestamp' ? 'must be a time in ISO 8601 with a zone' : 'must be a duration such as "1.5s"',
    )
  // The nanoseconds of a duration have its sign, and those of a time are never negative.
  const unit = 10n ** 9n
  const nanos = name === 'Timestamp' ? ((count % unit) + unit) % unit : count % unit
  return { seconds: (count - nanos) / unit, nanos }
}
