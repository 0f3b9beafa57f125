/** Avro's binary encoding as JSON. avsc's decoder trusts the count of an array, which in a record of garbage can be 2^53. */
import { bytesJson, decimalJson, doubleJson, isoTime, shortFloat, stringJson } from '../json-values.ts'
import { checkRecordNesting } from '../limits.ts'
import { type AvroType, symbolsOf } from './types.ts'

/** Nulls and empty records take no bytes, so the length of a record does not bound their number. */
const emptyValuesMax = 100_000

export function decodeAvro(root: AvroType, bytes: Buffer): string {
  let position = 0
  let emptyValuesLeft = emptyValuesMax + bytes.length

  function advance(length: number): number {
    if (length < 0 || length > bytes.length - position) throw new Error('the record ends before its last value')
    position += length
    return position - length
  }
  const take = (length: number) => bytes.subarray(advance(length), position)
  const sized = () => take(Number(integer(64)))

  function integer(bits: number): bigint {
    let zigzag = 0n
    for (let shift = 0n; shift < bits; shift += 7n) {
      const byte = bytes[advance(1)]!
      zigzag |= BigInt(byte & 0x7f) << shift
      if (byte < 0x80 && zigzag === BigInt.asUintN(bits, zigzag)) return (zigzag >> 1n) ^ -(zigzag & 1n)
    }
    throw new Error(`a number in the record has more than ${bits} bits`)
  }

  function blocks(item: () => string): string {
    const items: string[] = []
    for (let count = Number(integer(64)); count !== 0; count = Number(integer(64))) {
      // A negative count is followed by the size of its block.
      if (count < 0) integer(64)
      if (Math.abs(count) > bytes.length + emptyValuesMax) throw new Error('a count in the record exceeds its size')
      for (let left = Math.abs(count); left > 0; left--) items.push(item())
    }
    return items.join(',')
  }

  function value(type: AvroType, depth: number): string {
    checkRecordNesting(depth)
    const start = position
    const json = read(type, depth + 1)
    if (position === start && --emptyValuesLeft < 0) throw new Error('the record has too many empty values')
    return json
  }

  function read(type: AvroType, depth: number): string {
    switch (type.kind) {
      case 'null':
        return 'null'
      case 'boolean':
        return choose(['false', 'true'], bytes[advance(1)]!, type)
      case 'int':
      case 'long': {
        const number = integer(type.kind === 'int' ? 32 : 64)
        const time = timeOf(type, number)
        return time === undefined ? String(number) : `"${time}"`
      }
      case 'float':
        return doubleJson(shortFloat(bytes.readFloatLE(advance(4))))
      case 'double':
        return doubleJson(bytes.readDoubleLE(advance(8)))
      case 'string':
        return stringJson(sized())
      case 'bytes':
        return binaryJson(type, sized())
      case 'fixed':
        return binaryJson(type, take(type.attributes['size'] as number))
      case 'enum':
        return `"${choose(symbolsOf(type), integer(32), type)}"`
      case 'union':
        return read(choose(type.members, integer(32), type), depth)
      case 'array':
        return `[${blocks(() => value(type.members[0]!, depth))}]`
      case 'map':
        return `{${blocks(() => `${stringJson(sized())}:${value(type.members[0]!, depth)}`)}}`
      default:
        return `{${type.fields.map(field => `"${field.name}":${value(field.type, depth)}`)}}`
    }
  }

  // Confluent's serializers write a value of the schema "bytes" without its length.
  if (root.kind === 'bytes') return binaryJson(root, bytes)
  const json = value(root, 0)
  if (position < bytes.length) throw new Error(`the record has ${bytes.length - position} bytes after its last value`)
  return json
}

function choose<T>(choices: readonly T[], index: number | bigint, { kind }: AvroType): T {
  const chosen = choices[Number(index)]
  if (chosen === undefined)
    throw new Error(`the record has index ${index} where the ${kind} has ${choices.length} choices`)
  return chosen
}

function timeOf({ kind, attributes: { logicalType } }: AvroType, count: bigint): string | undefined {
  if (typeof logicalType !== 'string') return undefined
  if (logicalType === 'date' && kind === 'int') return isoTime(count * 86_400n, 0)?.slice(0, 10)
  const [, what, unit] = /^(time|timestamp|local-timestamp)-(millis|micros|nanos)$/.exec(logicalType) ?? []
  if (what === undefined || kind !== (logicalType === 'time-millis' ? 'int' : 'long')) return undefined
  const time = isoTime(count, unit === 'millis' ? 3 : unit === 'micros' ? 6 : 9)
  if (what === 'time') return time?.startsWith('1970-01-01') ? time.slice(11) : undefined
  return time && (what === 'timestamp' ? `${time}Z` : time)
}

function binaryJson({ attributes: { logicalType, scale = 0, size } }: AvroType, bytes: Buffer): string {
  if (logicalType === 'decimal') return decimalJson(bytes, scale as number) ?? bytesJson(bytes)
  if (logicalType === 'uuid' && size === 16)
    return `"${bytes.toString('hex').replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')}"`
  if (logicalType !== 'duration' || size !== 12) return bytesJson(bytes)
  return JSON.stringify({
    months: bytes.readUInt32LE(0),
    days: bytes.readUInt32LE(4),
    milliseconds: bytes.readUInt32LE(8),
  })
}
