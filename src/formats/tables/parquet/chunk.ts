/**
 * The pages of one column in a file. They use only what every reader knows: data pages of version 1 with plain values,
 * levels as runs, and zstd.
 */
import { constants, crc32, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { deserializeTCompactProtocol } from 'hyparquet/src/thrift.js'
import { ByteWriter } from 'hyparquet-writer/src/bytewriter.js'
import { writePageHeader } from 'hyparquet-writer/src/datapage.js'
import { Bounds } from './bounds.ts'
import { Bytes, type Scalar, type Storage, storageOf } from './values.ts'

/** Parquet's levels of a place in the schema. */
export interface Levels {
  /** The number of lists and maps around it. */
  readonly repetition: number
  /** The definition level of a value that is not null. */
  readonly definition: number
}

/** A decoded page. It always begins at the start of a row. */
export interface Page {
  readonly repetitions: Uint8Array
  readonly definitions: Uint8Array
  readonly values: Buffer
}

const pageEntriesMax = 100_000

export class Chunk {
  readonly storage: Storage
  /** Null where no reader would use them. */
  readonly bounds: Bounds | null
  readonly pages = new Bytes()
  /** The size of the finished pages before compression. */
  uncompressedBytes = 0
  entries = 0
  nulls = 0
  pageBytesMax = 0
  readonly #levels: Levels
  readonly #repetitions = new Runs()
  readonly #definitions = new Runs()
  #values = new Bytes()
  #pageStart = 0

  constructor(type: string, levels: Levels) {
    this.storage = storageOf(type)
    this.bounds = levels.repetition === 0 && type !== 'binary' ? new Bounds() : null
    this.#levels = levels
  }

  get pendingBytes(): number {
    return this.#values.length + this.#definitions.bytes.length + this.#repetitions.bytes.length
  }

  addLevels(repetition: number, definition: number): void {
    if (
      repetition === 0 &&
      (this.pendingBytes >= this.pageBytesMax || this.entries - this.#pageStart >= pageEntriesMax)
    )
      this.endPage()
    this.#count(repetition, definition)
  }

  add(repetition: number, value: Scalar): void {
    this.addLevels(repetition, this.#levels.definition)
    const values = this.#values
    const { width, write } = this.storage
    if (width > 0) {
      const at = values.extend(width)
      write(values.buffer, at, value)
      return
    }
    const length = typeof value === 'string' ? Buffer.byteLength(value) : (value as Buffer).length
    const at = values.extend(4 + length)
    write(values.buffer, at, length)
    if (typeof value === 'string') values.buffer.write(value, at + 4)
    else values.buffer.set(value as Buffer, at + 4)
  }

  /** Appends a page of this column that was stored as `from`, and widens its values if the type has changed since. */
  addPage({ repetitions, definitions, values }: Page, from: Storage): void {
    this.addLevels(0, definitions[0]!)
    for (let at = 1; at < definitions.length; at++) this.#count(repetitions[at]!, definitions[at]!)
    const { width, write } = this.storage
    if (from.width === width) {
      this.#values.append(values)
      return
    }
    for (let at = 0; at < values.length; at += from.width) {
      const to = this.#values.extend(width)
      write(this.#values.buffer, to, from.read(values, at))
    }
  }

  endPage(): void {
    const count = this.entries - this.#pageStart
    if (count === 0) return
    const values = this.#values.content
    this.bounds?.include(values, this.storage)
    const plain = Buffer.concat([
      ...(this.#levels.repetition > 0 ? this.#repetitions.take() : []),
      ...this.#definitions.take(),
      this.storage.width === 1 ? packed(values) : values,
    ])
    const compressed = zstdCompressSync(plain)
    const header = new ByteWriter(64)
    writePageHeader(header, {
      type: 'DATA_PAGE',
      uncompressed_page_size: plain.length,
      compressed_page_size: compressed.length,
      crc: crc32(compressed) | 0,
      data_page_header: {
        num_values: count,
        encoding: 'PLAIN',
        definition_level_encoding: 'RLE',
        repetition_level_encoding: 'RLE',
      },
    })
    this.pages.append(header.getBytes())
    this.pages.append(compressed)
    this.uncompressedBytes += header.offset + plain.length
    // A buffer that grew for one large row is dropped, or each column could keep megabytes.
    if (this.#values.buffer.length > 4 * this.pageBytesMax) this.#values = new Bytes()
    else this.#values.length = 0
    this.#pageStart = this.entries
  }

  #count(repetition: number, definition: number): void {
    this.entries++
    if (definition < this.#levels.definition) this.nulls++
    if (this.#levels.repetition > 0) this.#repetitions.add(repetition)
    this.#definitions.add(definition)
  }
}

/** Is told the size of each buffer that is no longer needed, so that its memory can be reused soon. */
export type NoteDeadBuffer = (bytes: number) => void

/** Reads what a `Chunk` wrote. */
export function* pagesIn(
  bytes: Buffer,
  storage: Storage,
  levels: Levels,
  noteDeadBuffer?: NoteDeadBuffer,
): Generator<Page> {
  const reader = { view: new DataView(bytes.buffer, bytes.byteOffset, bytes.length), offset: 0 }
  while (reader.offset < bytes.length) {
    const { field_2: plainBytes, field_3: length, field_4: crc, field_5: header } = deserializeTCompactProtocol(reader)
    const compressed = bytes.subarray(reader.offset, reader.offset + length)
    reader.offset += length
    if ((crc32(compressed) | 0) !== crc) throw new Error('a page of a data file has a wrong checksum')
    const repetitions = new Uint8Array(header.field_1)
    const definitions = new Uint8Array(header.field_1)
    // One buffer holds the page. By default, zlib allocates small pieces and then a copy of them all.
    let rest: Buffer = zstdDecompressSync(compressed, { chunkSize: plainBytes + constants.Z_MIN_CHUNK })
    if (levels.repetition > 0) rest = readRuns(rest, repetitions)
    rest = readRuns(rest, definitions)
    if (storage.width === 1) rest = unpacked(rest, definitions.filter(level => level === levels.definition).length)
    yield { repetitions, definitions, values: rest }
    noteDeadBuffer?.(plainBytes)
  }
}

/** Run-length encodes levels, so a column of nulls takes no memory. Parquet's hybrid encoding without bit-packing. */
class Runs {
  bytes = new Bytes()
  #level = 0
  #count = 0

  add(level: number): void {
    if (level !== this.#level) this.#endRun()
    this.#level = level
    this.#count++
  }

  /** The length and the runs. */
  take(): Buffer[] {
    this.#endRun()
    const parts = [Buffer.alloc(4), this.bytes.content]
    parts[0]!.writeUInt32LE(this.bytes.length)
    this.bytes = new Bytes()
    return parts
  }

  #endRun(): void {
    if (this.#count === 0) return
    const { bytes } = this
    let at = bytes.extend(6)
    let header = this.#count * 2
    for (; header >= 0x80; header >>>= 7) bytes.buffer[at++] = header | 0x80
    bytes.buffer[at++] = header
    bytes.buffer[at++] = this.#level
    bytes.length = at
    this.#count = 0
  }
}

/** Returns the bytes after the runs. */
function readRuns(bytes: Buffer, levels: Uint8Array): Buffer {
  const end = 4 + bytes.readUInt32LE(0)
  let filled = 0
  for (let at = 4; at < end; ) {
    let header = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      byte = bytes[at++]!
      header |= (byte & 0x7f) << shift
    }
    levels.fill(bytes[at++]!, filled, filled + header / 2)
    filled += header / 2
  }
  if (filled !== levels.length) throw new Error('a page of a data file has a wrong number of levels')
  return bytes.subarray(end)
}

function packed(booleans: Buffer): Buffer {
  const bits = Buffer.alloc(Math.ceil(booleans.length / 8))
  for (let at = 0; at < booleans.length; at++) bits[at >> 3]! |= booleans[at]! << (at & 7)
  return bits
}

function unpacked(bits: Buffer, count: number): Buffer {
  const booleans = Buffer.alloc(count)
  for (let at = 0; at < count; at++) booleans[at] = (bits[at >> 3]! >> (at & 7)) & 1
  return booleans
}
