/** Finds the end of a Zstandard frame (RFC 8878, 3.1), which Node's decoder does not report. */
import { isSkippableFrame, zstdMagic } from '../../wire/codec-start.ts'
import { corrupt } from './codec-errors.ts'

export interface ZstdFrame {
  readonly bytes: Buffer
  /** The position at which the next frame begins. */
  readonly end: number
  /** True for a skippable frame, which holds no compressed content. */
  readonly isSkippable: boolean
}

/** Throws `CORRUPT` if there is no complete frame at `at`. */
export function zstdFrameAt(bytes: Buffer, at: number): ZstdFrame {
  const left = bytes.length - at
  const magic = left < 8 ? 0 : bytes.readUInt32LE(at)
  const isSkippable = isSkippableFrame(magic)
  if (!isSkippable && magic !== zstdMagic) throw corrupt('zstd', 'a frame has no header')
  const end = isSkippable ? at + 8 + bytes.readUInt32LE(at + 4) : endOfBlocks(bytes, at)
  if (end > bytes.length) throw corrupt('zstd', 'a frame is cut short')
  return { bytes: bytes.subarray(at, end), end, isSkippable }
}

const dictionaryIdBytes = [0, 1, 2, 4] as const
const contentSizeBytes = [0, 2, 4, 8] as const
/** An RLE block stores one byte, whatever its decompressed size. */
const repeated = 1

function endOfBlocks(bytes: Buffer, frameAt: number): number {
  const descriptor = bytes[frameAt + 4] as number
  const isSingleSegment = (descriptor & 0x20) !== 0
  const sizeBytes = contentSizeBytes[descriptor >>> 6] as number
  // A single-segment frame has no window descriptor, and always has a content size field.
  const fieldBytes = isSingleSegment ? Math.max(sizeBytes, 1) : 1 + sizeBytes
  let at = frameAt + 5 + fieldBytes + (dictionaryIdBytes[descriptor & 3] as number)
  for (let isLast = false; !isLast; ) {
    if (at + 3 > bytes.length) throw corrupt('zstd', 'a frame is cut short')
    const block = bytes.readUIntLE(at, 3)
    isLast = (block & 1) !== 0
    at += 3 + (((block >>> 1) & 3) === repeated ? 1 : block >>> 3)
  }
  return at + (descriptor & 4 ? 4 : 0)
}
