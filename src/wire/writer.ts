/**
 * Writes Kafka's primitive types into a rope. Small fields accumulate in one growing buffer. Record batches are
 * appended by reference, so that a response is a few small chunks around the log's own buffers.
 */
import type { TopicId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { type Rope, ropeFrom } from '../base/rope.ts'
import { ProtocolError } from './protocol-error.ts'
import { stringBytesMax } from './reader.ts'

const capacityMin = 64

export class WireWriter {
  readonly #chunks: Buffer[] = []
  /** Bytes in `#chunks`. */
  #chunked = 0
  #buffer: Buffer
  /** The range `[#from, #at)` of the buffer has been written but is not yet in `#chunks`. */
  #from = 0
  #at = 0

  constructor(capacity = 256) {
    this.#buffer = Buffer.allocUnsafe(Math.max(capacity, capacityMin))
  }

  /** Bytes written so far. */
  get length(): number {
    return this.#chunked + this.#at - this.#from
  }

  /** Returns everything that was written. The writer must not be used afterwards. */
  finish(): Rope {
    this.#cut()
    return ropeFrom(this.#chunks)
  }

  /** Returns what was written since the last call. Later writes follow it in the same memory, while that lasts. */
  take(): Rope {
    this.#cut()
    this.#chunked = 0
    return ropeFrom(this.#chunks.splice(0))
  }

  bool(value: boolean): void {
    this.#byte(value ? 1 : 0)
  }

  int8(value: number): void {
    invariant((value << 24) >> 24 === value, 'an int8 is in its range')
    this.#byte(value)
  }

  int16(value: number): void {
    invariant((value << 16) >> 16 === value, 'an int16 is in its range')
    this.#uint16(value)
  }

  uint16(value: number): void {
    invariant((value & 0xffff) === value, 'a uint16 is in its range')
    this.#uint16(value)
  }

  int32(value: number): void {
    invariant((value | 0) === value, 'an int32 is in its range')
    this.#uint32(value)
  }

  uint32(value: number): void {
    invariant(value >>> 0 === value, 'a uint32 is in its range')
    this.#uint32(value)
  }

  int64(value: number): void {
    invariant(Number.isSafeInteger(value), 'an int64 is written from a whole number below 2^53')
    this.#uint32((value | 0) === value ? value >> 31 : Math.floor(value / 0x1_0000_0000))
    this.#uint32(value)
  }

  int64Saturating(value: number): void {
    if (value === Number.MAX_SAFE_INTEGER) this.#twoUint32(0x7fff_ffff, 0xffff_ffff)
    else if (value === Number.MIN_SAFE_INTEGER) this.#twoUint32(0x8000_0000, 0)
    else this.int64(value)
  }

  float64(value: number): void {
    const at = this.#reserve(8)
    this.#buffer.writeDoubleBE(value, at)
  }

  uuid(value: TopicId): void {
    const at = this.#reserve(16)
    const buffer = this.#buffer
    let isHex = value.length === 32
    for (let i = 0; i < 16 && isHex; i++) {
      const byte = (hexValue(value.charCodeAt(2 * i)) << 4) | hexValue(value.charCodeAt(2 * i + 1))
      isHex = byte >= 0
      buffer[at + i] = byte
    }
    invariant(isHex, 'a topic id is 32 hex digits')
  }

  /** An unsigned varint of at most 32 bits. */
  uvarint(value: number): void {
    let rest = value
    while (rest > 0x7f) {
      this.#byte((rest & 0x7f) | 0x80)
      rest >>>= 7
    }
    this.#byte(rest)
  }

  /** A zigzag varint of at most 32 bits. */
  varint(value: number): void {
    this.uvarint(((value << 1) ^ (value >> 31)) >>> 0)
  }

  /** A zigzag varint of a safe integer. */
  varlong(value: number): void {
    invariant(Number.isSafeInteger(value), 'a varlong is written from a whole number below 2^53')
    if ((value | 0) === value) {
      // Fast path for 32-bit values: it gives the same bytes without division.
      this.uvarint(((value << 1) ^ (value >> 31)) >>> 0)
      return
    }
    // Writes the first byte separately, because the zigzag value (twice the magnitude) may exceed the safe integer
    // range.
    const magnitude = value < 0 ? -(value + 1) : value
    let rest = Math.floor(magnitude / 64)
    const first = ((magnitude % 64) << 1) | (value < 0 ? 1 : 0)
    this.#byte(rest === 0 ? first : first | 0x80)
    while (rest > 0) {
      const low = rest % 128
      rest = Math.floor(rest / 128)
      this.#byte(rest === 0 ? low : low | 0x80)
    }
  }

  /** A string with an int16 length, or with an unsigned varint of its length plus one. Null has length -1. */
  string(value: string | null, compact: boolean): void {
    if (value !== null && isShortAscii(value)) {
      if (compact) this.#byte(value.length + 1)
      else this.#uint16(value.length)
      const at = this.#reserve(value.length)
      for (let i = 0; i < value.length; i++) this.#buffer[at + i] = value.charCodeAt(i)
      return
    }
    const length = value === null ? -1 : Buffer.byteLength(value)
    // Throws `ProtocolError` rather than an invariant violation, because a string this long must contain text that the
    // peer sent.
    if (length > stringBytesMax) throw new ProtocolError(`a string of ${length} bytes cannot be written`)
    if (compact) this.uvarint(length + 1)
    else this.int16(length)
    if (value === null || length === 0) return
    const at = this.#reserve(length)
    this.#buffer.write(value, at, length, length === value.length ? 'latin1' : 'utf8')
  }

  /** A string of any size, with a zigzag varint of its length. */
  varintString(value: string): void {
    const isShort = isShortAscii(value)
    const length = isShort ? value.length : Buffer.byteLength(value)
    this.varint(length)
    const at = this.#reserve(length)
    if (isShort) for (let i = 0; i < length; i++) this.#buffer[at + i] = value.charCodeAt(i)
    else this.#buffer.write(value, at, length)
  }

  /** Writes the length or element count of a nullable value, which is -1 for null. */
  length32(length: number, compact: boolean): void {
    if (compact) this.uvarint(length + 1)
    else this.int32(length)
  }

  /** Appends a copy of the bytes. */
  bytes(bytes: Uint8Array): void {
    const at = this.#reserve(bytes.length)
    this.#buffer.set(bytes, at)
  }

  /** Appends chunks by reference. */
  rope(rope: Rope): void {
    if (rope.length === 0) return
    this.#cut()
    for (const chunk of rope.chunks) this.#chunks.push(chunk)
    this.#chunked += rope.length
  }

  /**
   * Calls `write`, and prefixes its output with the size as an unsigned varint. `write` must not append anything by
   * reference.
   */
  sized(write: () => void): void {
    const mark = this.#at - this.#from
    const chunks = this.#chunks.length
    this.#byte(0)
    write()
    invariant(chunks === this.#chunks.length, 'a tagged field holds no records')
    const size = this.#at - this.#from - mark - 1
    const widths = size > 0x7f ? uvarintBytes(size) - 1 : 0
    if (widths > 0) {
      // Rare case: a tagged field of 128 bytes or more is shifted to make space for its longer size prefix.
      this.#reserve(widths)
      const body = this.#from + mark + 1
      this.#buffer.copyWithin(body + widths, body, body + size)
    }
    const end = this.#at
    this.#at = this.#from + mark
    this.uvarint(size)
    this.#at = end
  }

  /** Drops all but the first `length` bytes. */
  truncate(length: number): void {
    invariant(length >= this.#chunked && length <= this.length, 'only bytes that are in no chunk yet are dropped')
    this.#at -= this.length - length
  }

  /** Overwrites the first four bytes, for example with a length that is known only now. */
  patchStart(value: number): void {
    const first = this.#chunks[0]
    if (first !== undefined) first.writeInt32BE(value, 0)
    else this.#buffer.writeInt32BE(value, this.#from)
  }

  #byte(value: number): void {
    if (this.#at === this.#buffer.length) this.#grow(1)
    this.#buffer[this.#at++] = value
  }

  /**
   * Writes the low 16 bits. It stores the bytes directly, because Buffer's methods would validate the arguments again.
   */
  #uint16(value: number): void {
    const at = this.#reserve(2)
    const buffer = this.#buffer
    buffer[at] = value >> 8
    buffer[at + 1] = value
  }

  /** Writes the low 32 bits. */
  #uint32(value: number): void {
    const at = this.#reserve(4)
    const buffer = this.#buffer
    buffer[at] = value >> 24
    buffer[at + 1] = value >> 16
    buffer[at + 2] = value >> 8
    buffer[at + 3] = value
  }

  #twoUint32(high: number, low: number): void {
    this.#uint32(high)
    this.#uint32(low)
  }

  #reserve(count: number): number {
    if (this.#at + count > this.#buffer.length) this.#grow(count)
    const at = this.#at
    this.#at = at + count
    return at
  }

  #grow(count: number): void {
    const pending = this.#at - this.#from
    const larger = Buffer.allocUnsafe(Math.max(2 * pending + count, this.#buffer.length))
    larger.set(this.#buffer.subarray(this.#from, this.#at), 0)
    this.#buffer = larger
    this.#from = 0
    this.#at = pending
  }

  #cut(): void {
    if (this.#at === this.#from) return
    this.#chunks.push(this.#buffer.subarray(this.#from, this.#at))
    this.#chunked += this.#at - this.#from
    this.#from = this.#at
  }
}

/** A short ASCII string is faster to copy in a loop than through a call into Node. */
function isShortAscii(text: string): boolean {
  if (text.length > 64) return false
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) >= 0x80) return false
  return true
}

/** The value of a hex digit's character code, or -1 for any other character. */
function hexValue(code: number): number {
  if (code >= 0x30 && code <= 0x39) return code - 0x30
  const lower = code | 0x20
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x57 : -1
}

export function uvarintBytes(value: number): number {
  let count = 1
  for (let rest = value >>> 7; rest > 0; rest >>>= 7) count++
  return count
}
