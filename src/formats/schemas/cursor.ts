/** A position in the bytes of one key or value, and how many more values they may become. Records and tables share it. */
import { isUtf8 } from 'node:buffer'

export type Read<T> = (cursor: Cursor) => T
export type Shapes = Pick<ReadonlySet<object>, 'has'>

export class Cursor {
  /**
   * One cursor stays alive between jobs. A forced garbage collection otherwise frees the hidden class of cursors, and V8
   * discards the optimised code of all decoders with it. The minifier would remove a variable that nothing reads.
   */
  static kept: Cursor | null = null
  bytes: Buffer
  at = 0
  /** Where the value that is being read ends at the latest. */
  end: number
  /** Strings and bytes beyond it become no JSON, for a reader that drops so long a text anyway. */
  jsonEnd = Number.POSITIVE_INFINITY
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
  readonly #valuesMax: number
  #values = 0
  #latin1: string | null = null

  constructor(bytes: Buffer, valuesMax = Number.POSITIVE_INFINITY) {
    this.bytes = bytes
    this.end = bytes.length
    this.#valuesMax = valuesMax
  }

  reset(bytes: Buffer): void {
    this.bytes = bytes
    this.at = 0
    this.end = bytes.length
    this.#latin1 = null
  }

  count(values: number): void {
    this.#values += values
    if (this.#values > this.#valuesMax) throw new Error(`the record has more than ${this.#valuesMax} values`)
  }

  /** Counts a value that becomes JSON text. A long field or symbol name counts extra, because the text repeats it. */
  countNamed(name: string): void {
    this.count(1 + (name.length >> 4))
  }

  /** Returns where the bytes begin. */
  skip(length: number): number {
    if (length < 0 || length > this.end - this.at) throw new Error('the record ends before its last value')
    this.at += length
    return this.at - length
  }

  take(length: number): Buffer {
    return this.bytes.subarray(this.skip(length), this.at)
  }

  /** Reads an unsigned varint. Returns a bigint only if it has more than 7 bytes (49 bits). */
  varint(): number | bigint {
    const first = this.bytes[this.skip(1)]!
    if (first < 0x80) return first
    let value = first & 0x7f
    for (let factor = 128; factor < 2 ** 49; factor *= 128) {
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
    if (value < 2 ** 31) return (value >> 1) ^ -(value & 1)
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

  stringJson(length: number): string {
    const start = this.skip(length)
    const { bytes, at: end } = this
    if (end > this.jsonEnd) return ''
    if (isPlain(bytes, start, end)) {
      // One call into Node serves all such strings of the record.
      this.#latin1 ??= bytes.toString('latin1')
      return `"${this.#latin1.slice(start, end)}"`
    }
    const text = bytes.toString('utf8', start, end)
    if (text.includes('\ufffd')) this.text(bytes.subarray(start, end))
    return JSON.stringify(text)
  }

  /** Returns null if any part of what `read` reads does not fit. */
  fitting<T>(read: Read<T>): T | null {
    const { misfits } = this
    const value = read(this)
    return this.misfits === misfits ? value : null
  }

  /** For a record that is shown as JSON, which has no place for a value that does not fit. */
  refuseMisfit(): void {
    if (this.firstMisfit !== null) throw new Error(this.firstMisfit.why)
  }

  int64(value: bigint): bigint | null {
    return value === BigInt.asIntN(64, value) ? value : this.misfit('a value is out of the range of its column')
  }

  /** Reads a field, and notes its name if that fails or has the first misfit. */
  field<T>(name: string, read: Read<T>): T {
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

/** Whether the bytes are ASCII that JSON does not escape. */
function isPlain(bytes: Buffer, start: number, end: number): boolean {
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!
    if (byte < 0x20 || byte > 0x7f || byte === 0x22 || byte === 0x5c) return false
  }
  return true
}
