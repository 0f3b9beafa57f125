/**
 * Checks from the first bytes of compressed records whether Kafka's consumers can decompress them. Java's decoders
 * accept less than the codecs' own tools can write, and a consumer that reaches such a batch is stuck there forever.
 * The broker therefore rejects the batch while the producer still has it. Problems that these bytes do not reveal are
 * not checked here.
 */
import { xxHash32 } from '../base/xxhash32.ts'
import type { Codec } from '../io/compute.ts'

/** The longest prefix that is inspected: an LZ4 frame header with a content size. */
export const codecStartBytes = 19

/**
 * Returns why consumers cannot decompress the records, or null if no problem is visible. `start` holds their first
 * bytes, at most `codecStartBytes`.
 */
export function whyUnreadable(codec: Codec, start: Buffer): string | null {
  switch (codec) {
    case 'gzip':
      return start.length >= 3 && start.readUInt16BE(0) === 0x1f8b && start[2] === 8 ? null : 'it is not a gzip stream'
    case 'lz4':
      return whyNotLz4(start)
    case 'zstd':
      return whyNotZstd(start)
    case 'snappy':
      return start.subarray(0, snappyStream.length).equals(snappyStream)
        ? "it is in snappy's stream format; Kafka has bare blocks, or the framing of Java's library"
        : null
    case 'none':
      return null
  }
}

/** The stream identifier of snappy's framing format: a chunk that contains "sNaPpY". */
const snappyStream = Buffer.from([0xff, 6, 0, 0, 0x73, 0x4e, 0x61, 0x50, 0x70, 0x59])

// LZ4: https://github.com/lz4/lz4/blob/dev/doc/lz4_Frame_format.md

function whyNotLz4(start: Buffer): string | null {
  if (start.length < 7 || start.readUInt32LE(0) !== 0x184d2204) return 'it is not an LZ4 frame (magic 0x184d2204)'
  const flags = start[4] as number
  if (flags >>> 6 !== 1) return `it is a frame of version ${flags >>> 6}; version 1 can be read`
  if ((flags & 0x20) === 0) {
    return 'its blocks depend on each other, which Java clients cannot read; with Python: block_linked=False'
  }
  if ((flags & 1) !== 0) return 'it needs a dictionary'
  const blockSize = start[5] as number
  if ((flags & 2) !== 0 || (blockSize & 0x8f) !== 0 || blockSize < 0x40) return 'its frame descriptor is not valid'
  const checksumAt = flags & 8 ? 14 : 6
  const checksum = (xxHash32(start.subarray(4, checksumAt)) >>> 8) & 0xff
  return start[checksumAt] === checksum ? null : 'the checksum of its frame descriptor is wrong'
}

// Zstandard: RFC 8878.

export const zstdMagic = 0xfd2fb528
/** The largest window that Java's decoder accepts. */
const zstdWindowBytesMax = 2 ** 27

function whyNotZstd(start: Buffer): string | null {
  const magic = start.length < 6 ? 0 : start.readUInt32LE(0)
  // Accept a skippable frame, because the frame after it is beyond the inspected bytes. Accept a pre-standard Zstandard
  // frame too, because Java clients can read it.
  if (isSkippableFrame(magic) || (magic >= 0xfd2fb524 && magic < zstdMagic)) return null
  if (magic !== zstdMagic) return 'it is not a Zstandard frame'
  const descriptor = start[4] as number
  if ((descriptor & 8) !== 0) return 'its frame header is not valid'
  if (dictionaryId(start, descriptor) !== 0) return 'it needs a dictionary'
  // With the single-segment flag, the window size is the content size. The limit on a batch's decompressed size already
  // covers that.
  if ((descriptor & 0x20) !== 0) return null
  const window = start[5] as number
  const windowBytes = 2 ** (10 + (window >>> 3)) * (1 + (window & 7) / 8)
  if (windowBytes <= zstdWindowBytesMax) return null
  return `it needs a window of ${windowBytes / 2 ** 20} MiB; Java clients have ${zstdWindowBytesMax / 2 ** 20}`
}

function dictionaryId(start: Buffer, descriptor: number): number {
  const bytes = [0, 1, 2, 4][descriptor & 3] as number
  const at = descriptor & 0x20 ? 5 : 6
  return bytes === 0 || at + bytes > start.length ? 0 : start.readUIntLE(at, bytes)
}

export function isSkippableFrame(magic: number): boolean {
  return magic >= 0x184d2a50 && magic <= 0x184d2a5f
}
