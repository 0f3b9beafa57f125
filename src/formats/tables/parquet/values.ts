/** How Parquet stores the values of each Iceberg type, and how Iceberg stores their bounds. */
import type { SchemaElement } from 'hyparquet'

/** A `long` or timestamp is a safe integer or a bigint, a decimal is its unscaled bigint, and a string may be UTF-8 bytes. */
export type Scalar = boolean | number | bigint | string | Buffer

/** A buffer that grows. It is outside the heap, which is small. */
export class Bytes {
  buffer = Buffer.allocUnsafeSlow(64)
  length = 0

  /** Returns where the new bytes begin. It may replace `buffer`. */
  extend(count: number): number {
    const start = this.length
    this.length += count
    if (this.length > this.buffer.length) {
      const larger = Buffer.allocUnsafeSlow(Math.max(this.length, this.buffer.length * 2))
      this.buffer.copy(larger, 0, 0, start)
      this.buffer = larger
    }
    return start
  }

  append(bytes: Uint8Array): void {
    const at = this.extend(bytes.length)
    this.buffer.set(bytes, at)
  }

  get content(): Buffer {
    return this.buffer.subarray(0, this.length)
  }
}

export interface Storage {
  readonly element: Omit<SchemaElement, 'name'>
  /** The bytes of a value, or 0 if its length precedes it. A boolean has a byte until its page is written. */
  readonly width: number
  write(buffer: Buffer, at: number, value: Scalar): void
  read(buffer: Buffer, at: number): number | bigint
}

const storage = <T extends Scalar>(
  element: Storage['element'],
  width: number,
  write: (buffer: Buffer, at: number, value: T) => void,
  read: Storage['read'],
) => ({ element, width, write, read }) as Storage

const int32 = (more: Storage['element'] = {}) =>
  storage<number | bigint>(
    { type: 'INT32', ...more },
    4,
    (buffer, at, value) => buffer.writeInt32LE(Number(value), at),
    (buffer, at) => buffer.readInt32LE(at),
  )

const int64 = (more: Storage['element'] = {}) =>
  storage({ type: 'INT64', ...more }, 8, writeInt64, (buffer, at) => {
    const high = buffer.readInt32LE(at + 4)
    return Math.abs(high) < 2 ** 20 ? high * 2 ** 32 + buffer.readUInt32LE(at) : buffer.readBigInt64LE(at)
  })

function writeInt64(buffer: Buffer, at: number, value: number | bigint): void {
  if (typeof value === 'bigint') buffer.writeBigInt64LE(value, at)
  else {
    buffer.writeInt32LE(value | 0, at)
    buffer.writeInt32LE(Math.floor(value / 2 ** 32), at + 4)
  }
}

const sized = (more: Storage['element'] = {}) =>
  storage<number>(
    { type: 'BYTE_ARRAY', ...more },
    0,
    (buffer, at, length) => buffer.writeUInt32LE(length, at),
    (buffer, at) => buffer.readUInt32LE(at),
  )

const timestamp = (isAdjustedToUTC: boolean) =>
  int64({
    logical_type: { type: 'TIMESTAMP', isAdjustedToUTC, unit: 'MICROS' },
    ...(isAdjustedToUTC && { converted_type: 'TIMESTAMP_MICROS' }),
  })

const storages: Readonly<Record<string, Storage>> = {
  boolean: storage<boolean>(
    { type: 'BOOLEAN' },
    1,
    (buffer, at, value) => buffer.writeUInt8(Number(value), at),
    (buffer, at) => buffer[at]!,
  ),
  int: int32(),
  long: int64(),
  float: storage<number>(
    { type: 'FLOAT' },
    4,
    (buffer, at, value) => buffer.writeFloatLE(value, at),
    (buffer, at) => buffer.readFloatLE(at),
  ),
  double: storage<number>(
    { type: 'DOUBLE' },
    8,
    (buffer, at, value) => buffer.writeDoubleLE(value, at),
    (buffer, at) => buffer.readDoubleLE(at),
  ),
  date: int32({ converted_type: 'DATE', logical_type: { type: 'DATE' } }),
  timestamp: timestamp(false),
  timestamptz: timestamp(true),
  string: sized({ converted_type: 'UTF8', logical_type: { type: 'STRING' } }),
  binary: sized(),
}

export const decimalType = (precision: number, scale: number) => `decimal(${precision}, ${scale})`

export function decimalOf(type: string): { precision: number; scale: number } | null {
  const [, precision, scale] = /^decimal\((\d+), (\d+)\)$/.exec(type) ?? []
  return precision === undefined ? null : { precision: Number(precision), scale: Number(scale) }
}

export function storageOf(type: string): Storage {
  const decimal = decimalOf(type)
  if (decimal === null) {
    if (!Object.hasOwn(storages, type)) throw new Error(`this release cannot write a column of the type ${type}`)
    return storages[type]!
  }
  const annotation = { ...decimal, converted_type: 'DECIMAL', logical_type: { type: 'DECIMAL', ...decimal } } as const
  if (decimal.precision <= 18) return (decimal.precision <= 9 ? int32 : int64)(annotation)
  const width = widthOf(10n ** BigInt(decimal.precision) - 1n)
  return storage<number | bigint>(
    { type: 'FIXED_LEN_BYTE_ARRAY', type_length: width, ...annotation },
    width,
    (buffer, at, value) => buffer.write(hexOf(BigInt(value), width), at, 'hex'),
    (buffer, at) => signedOf(buffer.subarray(at, at + width)),
  )
}

/** The Iceberg type of a column that `storageOf` has described. */
export function typeOf({ type, logical_type: logical }: SchemaElement): string {
  if (logical?.type === 'DECIMAL') return decimalType(logical.precision, logical.scale)
  if (logical?.type === 'TIMESTAMP') return logical.isAdjustedToUTC ? 'timestamptz' : 'timestamp'
  const isSame = ({ element }: Storage) => element.type === type && element.logical_type?.type === logical?.type
  return Object.keys(storages).find(name => isSame(storages[name]!)) ?? String(type)
}

/** A big-endian integer in two's complement. */
export const signedOf = (bytes: Buffer): bigint =>
  BigInt.asIntN(bytes.length * 8, BigInt(`0x0${bytes.toString('hex')}`))

const widthOf = (value: bigint) => ((value < 0n ? ~value : value).toString(2).length >> 3) + 1
const hexOf = (value: bigint, width: number) =>
  BigInt.asUintN(width * 8, value)
    .toString(16)
    .padStart(width * 2, '0')

/** Iceberg's encoding of a single value. */
export function boundBytes(type: string, value: Scalar): Buffer {
  if (Buffer.isBuffer(value)) return value
  if (decimalOf(type)) return Buffer.from(hexOf(BigInt(value), widthOf(BigInt(value))), 'hex')
  const { width, write } = storageOf(type)
  const bytes = Buffer.alloc(width)
  write(bytes, 0, value)
  return bytes
}
