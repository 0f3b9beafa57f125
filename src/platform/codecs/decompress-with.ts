/**
 * Decompresses the records of a batch synchronously, with a limit on the output. Output that would exceed the limit is
 * refused before it is allocated. With every codec, input that no encoder could have written is refused as corrupt.
 */
import { constants, gunzipSync, type ZlibOptions, type ZstdOptions } from 'node:zlib'
import { TidelogError } from '../../base/errors.ts'
import { unreachable } from '../../base/invariant.ts'
import type { Codec } from '../../io/compute.ts'
import { corrupt, tooLarge } from './codec-errors.ts'
import { xerialHeader } from './compress-with.ts'
import { zstdFrameAt } from './zstd-frame.ts'
import { zstdFunctions } from './zstd-functions.ts'

/**
 * The decoders that Node lacks. `outputBytes` is the size that the input claims, and is within the limit. A decoder
 * that is unavailable throws a `TidelogError`. Any other error means that the input is malformed.
 */
export interface Decoders {
  snappyBlock(block: Buffer, outputBytes: number): Buffer
  lz4Frame(frame: Buffer, outputBytes: number): Buffer
}

/**
 * Throws `CORRUPT` for malformed input, and `TOO_LARGE` if the output would exceed `bytesMax`. A zstd frame may have a
 * window that suits an output of `windowBytes`.
 */
export function decompressWith(
  decoders: Decoders,
  codec: Codec,
  bytes: Buffer,
  bytesMax: number,
  windowBytes = bytesMax,
): Buffer {
  switch (codec) {
    case 'none':
      if (bytes.length > bytesMax) throw tooLarge(codec, bytesMax)
      return bytes
    case 'gzip':
      return inflate(codec, bytesMax, () => gunzipSync(bytes, gzipOptions(bytesMax)))
    case 'zstd':
      return unzstdFrames(bytes, bytesMax, zstdWindowLogFor(windowBytes))
    case 'snappy':
      return hasXerialHeader(bytes) ? unsnapXerial(decoders, bytes, bytesMax) : unsnapBlock(decoders, bytes, bytesMax)
    case 'lz4':
      return unlz4Frame(decoders, bytes, bytesMax)
    default:
      return unreachable(codec)
  }
}

/** Use a limit of at least 1, because zlib takes 0 as unlimited. `inflate` still refuses the one byte too many. */
function gzipOptions(bytesMax: number): ZlibOptions {
  return { maxOutputLength: Math.max(bytesMax, 1) }
}

/**
 * Decodes frame by frame, because Node decodes only the first frame and silently ignores the rest. Programs that flush,
 * or concatenate compressed data, write several frames.
 */
function unzstdFrames(bytes: Buffer, bytesMax: number, windowLog: number): Buffer {
  const { decompress } = zstdFunctions()
  const outputs: Buffer[] = []
  let outputBytes = 0
  for (let at = 0; at < bytes.length || at === 0; ) {
    const frame = zstdFrameAt(bytes, at)
    at = frame.end
    if (frame.isSkippable) continue
    const left = bytesMax - outputBytes
    const output = inflate('zstd', left, () => decompress(frame.bytes, zstdOptions(left, windowLog)))
    outputs.push(output)
    outputBytes += output.length
  }
  return outputs.length === 1 ? (outputs[0] as Buffer) : Buffer.concat(outputs, outputBytes)
}

/**
 * RFC 8878 (3.1.1.1.2) asks every decoder to accept windows of 8 MiB. Larger ones are accepted only if the output may
 * be that large.
 */
const zstdWindowLogMin = 23
const zstdWindowLogMax = 27

const zstdWindowLogFor = (bytesMax: number) =>
  Math.min(Math.max(Math.ceil(Math.log2(bytesMax + 1)), zstdWindowLogMin), zstdWindowLogMax)

function zstdOptions(bytesMax: number, windowLog: number): ZstdOptions {
  return { maxOutputLength: Math.max(bytesMax, 1), params: { [constants.ZSTD_d_windowLogMax]: windowLog } }
}

function inflate(codec: Codec, bytesMax: number, run: () => Buffer): Buffer {
  let output: Buffer
  try {
    output = run()
  } catch (error) {
    if (error instanceof TidelogError) throw error
    if ((error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') throw tooLarge(codec, bytesMax)
    throw corrupt(codec, error)
  }
  if (output.length > bytesMax) throw tooLarge(codec, bytesMax)
  return output
}

// Snappy. Java clients write xerial's framing; librdkafka and others write a bare block.

/** Only the magic is compared, because the version fields after it may differ from ours. */
const xerialMagic = xerialHeader.subarray(0, 8)

function hasXerialHeader(bytes: Buffer): boolean {
  return bytes.length >= xerialHeader.length && bytes.subarray(0, xerialMagic.length).equals(xerialMagic)
}

function unsnapXerial(decoders: Decoders, bytes: Buffer, bytesMax: number): Buffer {
  const blocks: Buffer[] = []
  let outputBytes = 0
  let at = xerialHeader.length
  while (at < bytes.length) {
    if (bytes.length - at < 4) throw corrupt('snappy', 'a block length is cut short')
    // Streams may follow each other, each with its header.
    if (hasXerialHeader(bytes.subarray(at))) {
      at += xerialHeader.length
      continue
    }
    const length = bytes.readInt32BE(at)
    at += 4
    if (length <= 0 || length > bytes.length - at) throw corrupt('snappy', `a block of ${length} bytes`)
    const block = unsnapBlock(decoders, bytes.subarray(at, at + length), bytesMax - outputBytes)
    blocks.push(block)
    outputBytes += block.length
    at += length
  }
  return blocks.length === 1 ? (blocks[0] as Buffer) : Buffer.concat(blocks, outputBytes)
}

function unsnapBlock(decoders: Decoders, bytes: Buffer, bytesMax: number): Buffer {
  const outputBytes = snappyOutputBytes(bytes)
  if (outputBytes > bytesMax) throw tooLarge('snappy', bytesMax)
  return inflate('snappy', bytesMax, () => decoders.snappyBlock(bytes, outputBytes))
}

/**
 * Reads the decompressed size with which a snappy block begins, an unsigned 32-bit varint. The decoder allocates that
 * many bytes.
 */
function snappyOutputBytes(bytes: Buffer): number {
  let length = 0
  for (let i = 0; i < 5 && i < bytes.length; i++) {
    const byte = bytes[i] as number
    length += (byte & 0x7f) * 2 ** (7 * i)
    if (byte < 0x80) return length
  }
  throw corrupt('snappy', 'no length at its start')
}

// LZ4's frame format: https://github.com/lz4/lz4/blob/dev/doc/lz4_Frame_format.md. The native decoder has no output
// limit, so the output size is measured first. That walks the blocks token by token, which reads a few bytes of each
// and copies nothing.

const lz4Magic = 0x184d2204

function unlz4Frame(decoders: Decoders, bytes: Buffer, bytesMax: number): Buffer {
  const { outputBytes, end } = measureLz4(bytes, bytesMax)
  if (outputBytes > bytesMax) throw tooLarge('lz4', bytesMax)
  // Pass only the frame that was measured, because a decoder may continue with a following frame.
  return inflate('lz4', bytesMax, () => decoders.lz4Frame(bytes.subarray(0, end), outputBytes))
}

/**
 * Returns where the frame ends and its decompressed size. Stops early, with some size above `bytesMax`, once that limit
 * is exceeded.
 */
function measureLz4(bytes: Buffer, bytesMax: number): { outputBytes: number; end: number } {
  if (bytes.length < 7 || bytes.readUInt32LE(0) !== lz4Magic) throw corrupt('lz4', 'no frame header')
  const flags = bytes[4] as number
  const hasBlockChecksums = (flags & 0x10) !== 0
  const hasContentSize = (flags & 0x08) !== 0
  const hasContentChecksum = (flags & 0x04) !== 0
  const hasDictionaryId = (flags & 0x01) !== 0
  let at = 7 + (hasContentSize ? 8 : 0) + (hasDictionaryId ? 4 : 0)
  if (hasContentSize && bytes.length >= 14) {
    const declared = bytes.readUInt32LE(6) + bytes.readUInt32LE(10) * 2 ** 32
    if (declared > bytesMax) return { outputBytes: declared, end: at }
  }
  let total = 0
  while (total <= bytesMax) {
    if (bytes.length - at < 4) throw corrupt('lz4', 'no end mark')
    const head = bytes.readUInt32LE(at)
    at += 4
    if (head === 0) break
    const length = head & 0x7fff_ffff
    const isPlain = head >>> 31 === 1
    if (length > bytes.length - at) throw corrupt('lz4', `a block of ${length} bytes`)
    total += isPlain ? length : lz4BlockOutputBytes(bytes, at, at + length, bytesMax - total)
    at += length + (hasBlockChecksums ? 4 : 0)
  }
  return { outputBytes: total, end: Math.min(at + (hasContentChecksum ? 4 : 0), bytes.length) }
}

/** Sums the literal and match lengths of a block: token, literals, match offset, and so on. */
function lz4BlockOutputBytes(bytes: Buffer, from: number, end: number, bytesMax: number): number {
  let total = 0
  let at = from
  while (at < end && total <= bytesMax) {
    const token = bytes[at++] as number
    let literals = token >>> 4
    if (literals === 15) {
      let more = 255
      while (more === 255 && at < end) literals += more = bytes[at++] as number
    }
    at += literals
    total += literals
    if (at >= end) break
    at += 2
    let match = (token & 0x0f) + 4
    if (match === 19) {
      let more = 255
      while (more === 255 && at < end) match += more = bytes[at++] as number
    }
    total += match
  }
  return total
}
