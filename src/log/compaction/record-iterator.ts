/**
 * Iterates over the records of a batch without allocating. For each record it exposes the position, the key and whether
 * there is a value. It can also re-encode a record for another base timestamp. Layout: `wire/records.ts`.
 */
import { ProtocolError } from '../../wire/protocol-error.ts'
import type { WireWriter } from '../../wire/writer.ts'

export class RecordIterator {
  #bytes: Buffer
  #at: number
  #to: number
  /** The current record is at `[start, end)`, including its length prefix. */
  start = 0
  end = 0
  timestampDelta = 0
  offsetDelta = 0
  /** The key is at `[keyFrom, keyTo)`. `keyFrom` is -1 for a null key. */
  keyFrom = -1
  keyTo = -1
  hasValue = false
  /** The positions of the attributes, and of the first byte after the offset delta. */
  #attributesAt = 0
  #restAt = 0
  #headersAt = 0

  /** Iterates over the records in `bytes[from, to)`. */
  constructor(bytes: Buffer, from = 0, to = bytes.length) {
    this.#bytes = bytes
    this.#at = from
    this.#to = to
  }

  /** Restarts the iteration on other records. */
  restart(bytes: Buffer, from: number, to: number): void {
    this.#bytes = bytes
    this.#at = from
    this.#to = to
  }

  get isOver(): boolean {
    return this.#at === this.#to
  }

  /** Advances to the next record. Throws a `ProtocolError` if there is no valid one. */
  next(): void {
    this.start = this.#at
    const length = this.#varint()
    this.#attributesAt = this.#at
    this.end = this.#at + length
    if (!(length >= 0 && this.end <= this.#to)) throw new ProtocolError('a record is longer than its batch')
    this.#at++
    this.timestampDelta = this.#varint()
    this.offsetDelta = this.#varint()
    this.#restAt = this.#at
    const keyBytes = this.#varint()
    this.keyFrom = keyBytes < 0 ? -1 : this.#at
    this.keyTo = keyBytes < 0 ? -1 : this.#at + keyBytes
    if (keyBytes > 0) this.#at += keyBytes
    const valueBytes = this.#varint()
    this.hasValue = valueBytes >= 0
    this.#headersAt = this.#at + Math.max(valueBytes, 0)
    if (!(this.#at <= this.end)) throw new ProtocolError('a record is longer than it states')
    this.#at = this.end
  }

  /** A view of the current record's key. */
  key(): Buffer | null {
    return this.keyFrom < 0 ? null : this.#bytes.subarray(this.keyFrom, this.keyTo)
  }

  /**
   * The start of the current record's last header with this ASCII name, as Latin-1. A null value is empty. The search
   * ends at a malformed header.
   */
  headerText(name: string, charsMax: number): string | undefined {
    const bytes = this.#bytes
    let text: string | undefined
    this.#at = this.#headersAt
    for (let left = this.#varint(); left > 0; left--) {
      const nameBytes = this.#varint()
      let isNamed = nameBytes === name.length
      for (let i = 0; isNamed && i < nameBytes; i++) isNamed = bytes[this.#at + i] === name.charCodeAt(i)
      this.#at += nameBytes
      const valueBytes = Math.max(this.#varint(), 0)
      if (!(nameBytes >= 0 && this.#at + valueBytes <= this.end)) break
      if (isNamed) text = bytes.toString('latin1', this.#at, this.#at + Math.min(valueBytes, charsMax))
      this.#at += valueBytes
    }
    this.#at = this.end
    return text
  }

  /** Writes the current record for a batch whose base timestamp is lower by `shiftMs`. */
  writeTo(to: WireWriter, shiftMs: number): void {
    const head = this.#bytes.subarray(this.#attributesAt, this.#attributesAt + 1)
    const rest = this.#bytes.subarray(this.#restAt, this.end)
    const timestampDelta = this.timestampDelta + shiftMs
    to.varint(1 + varlongBytes(timestampDelta) + varlongBytes(this.offsetDelta) + rest.length)
    to.bytes(head)
    to.varlong(timestampDelta)
    to.varint(this.offsetDelta)
    to.bytes(rest)
  }

  /** Reads a zigzag varint, exact up to 2^53. Returns NaN past the end of the buffer, which fails every comparison. */
  #varint(): number {
    const bytes = this.#bytes
    let byte = bytes[this.#at++] as number
    if (byte < 0x80) return (byte >>> 1) ^ -(byte & 1)
    const isNegative = (byte & 1) === 1
    let magnitude = (byte & 0x7f) >> 1
    for (let factor = 64, count = 1; byte >= 0x80; factor *= 128, count++) {
      if (count === 10) return Number.NaN
      byte = bytes[this.#at++] as number
      magnitude += (byte & 0x7f) * factor
    }
    if (byte === undefined) return Number.NaN
    return isNegative ? -magnitude - 1 : magnitude
  }
}

/** The encoded length of a zigzag varint. */
function varlongBytes(value: number): number {
  let count = 1
  for (let left = value < 0 ? -value * 2 - 1 : value * 2; left >= 128; left = Math.floor(left / 128)) count++
  return count
}
