/** A position in the bytes of one key or value, and how many more values they may become. */
import { isUtf8 } from 'node:buffer'
import { limits, type Shape, type Value } from './shapes.ts'

export type Shapes = Pick<ReadonlySet<Shape>, 'has'>

export class Cursor {
  /**
   * One cursor stays alive between jobs. A forced garbage collection otherwise frees the hidden class of cursors, and V8
   * discards the optimised code of all decoders with it. The minifier would remove a variable that nothing reads.
   */
  static kept: Cursor | null = null
  bytes: Buffer
  at = 0
  /** Set if the record has something that the schema does not declare. The row then keeps the bytes too. */
  hasMore = false
  /** The full name of the Avro record or the Protobuf message, or the title of the JSON Schema. */
  typeName: string | null = null
  /** The fields that led to an error, from the outermost. */
  readonly path: string[] = []
  /** The first value that does not fit its column, and the fields that led to it. */
  firstMisfit: { readonly why: string; readonly path: string[] } | null = null
  misfits = 0
  /** The shapes whose columns have their `unrefined` form. */
  unrefined: Shapes | undefined
  #valuesLeft: number = limits.recordValues

  constructor(bytes: Buffer) {
    this.bytes = bytes
  }

  count(values: number): void {
    this.#valuesLeft -= values
    if (this.#valuesLeft < 0) throw new Error(`the record has more than ${limits.recordValues} values`)
  }

  /** Counts a value that becomes JSON text. A long field or symbol name counts extra, because the text repeats it. */
  countNamed(name: string): void {
    this.count(1 + (name.length >> 4))
  }

  /** Returns where the bytes begin. */
  skip(length: number): number {
    if (length < 0 || length > this.bytes.length - this.at) throw new Error('the record ends before its last value')
    this.at += length
    return this.at - length
  }

  take(length: number): Buffer {
    return this.bytes.subarray(this.skip(length), this.at)
  }

  /** Reads an unsigned varint. Returns a bigint only if it has more than 7 bytes (49 bits). */
  varint(): number | bigint {
    let value = 0
    for (let factor = 1; factor < 2 ** 49; factor *= 128) {
      const byte = this.bytes[this.skip(1)]!
      value += (byte & 0x7f) * factor
      if (byte < 0x80) return value
    }
    let large = BigInt(value)
    for (let shift = 49n; shift < 64n; shift += 7n) {
      const byte = this.bytes[this.skip(1)]!
      large |= BigInt(byte & 0x7f) << shift
      if (byte < 0x80 && large < 2n ** 64n) return large
    }
    throw new Error('a number has more than 64 bits')
  }

  zigzag(): number | bigint {
    const value = this.varint()
    if (typeof value === 'bigint') return (value >> 1n) ^ -(value & 1n)
    return value % 2 === 0 ? value / 2 : -(value + 1) / 2
  }

  /** Notes why a value becomes null. The cursor must be past it, so that the rest of the record decodes soundly. */
  misfit(why: string): null {
    this.misfits++
    this.firstMisfit ??= { why, path: [] }
    return null
  }

  text(bytes: Buffer): Buffer | null {
    return isUtf8(bytes) ? bytes : this.misfit(notUtf8)
  }

  int64(value: bigint): bigint | null {
    return value === BigInt.asIntN(64, value) ? value : this.misfit('a value is out of the range of its column')
  }

  /** Reads a field, and notes its name if that fails or has the first misfit. */
  field(name: string, read: (cursor: Cursor) => Value): Value {
    const earlier = this.firstMisfit
    try {
      const value = read(this)
      if (earlier === null) this.firstMisfit?.path.unshift(name)
      return value
    } catch (error) {
      this.path.unshift(name)
      throw error
    }
  }
}

export const notUtf8 = 'a string is not UTF-8'
export const not32Bits = 'a number has more than 32 bits'
export const isInt32 = (value: number | bigint): boolean => value >= -(2 ** 31) && value < 2 ** 31

export function recursive(bytes: Buffer): Buffer {
  if (bytes.length > limits.recursiveBytes)
    throw new Error(`a value of a recursive type has more than ${limits.recursiveBytes >> 20} MiB`)
  return bytes
}
