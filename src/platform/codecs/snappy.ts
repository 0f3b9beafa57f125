/** Snappy's blocks without native code: https://github.com/google/snappy/blob/main/format_description.txt. */
import { findMatches, Output } from './matches.ts'

/** The low two bits of a tag. A match's kind says how many bytes its distance has. */
const literal = 0
const match1 = 1
const match2 = 2

/** Takes at most 64 KiB. */
export function encodeSnappyBlock(bytes: Buffer): Buffer {
  const output = new Output(32 + bytes.length + (bytes.length >>> 2))
  let rest = bytes.length
  for (; rest > 0x7f; rest >>>= 7) output.byte(rest | 0x80)
  output.byte(rest)
  const writeLiterals = (from: number, length: number) => {
    if (length === 0) return
    output.byte((length > 60 ? 61 : length - 1) << 2)
    if (length > 60) output.at = output.bytes.writeUInt16LE(length - 1, output.at)
    output.literals(bytes, from, length)
  }
  const last = findMatches(bytes, (from, at, distance, length) => {
    writeLiterals(from, at - from)
    for (let left = length; left > 0; left -= 64) {
      const isShort = left >= 4 && left < 12 && distance < 2048
      output.byte(
        isShort ? match1 | ((left - 4) << 2) | ((distance >>> 8) << 5) : match2 | ((Math.min(left, 64) - 1) << 2),
      )
      output.byte(distance)
      if (!isShort) output.byte(distance >>> 8)
    }
  })
  writeLiterals(last, bytes.length - last)
  return output.written()
}

/** `outputBytes` is the number with which the block begins. */
export function decodeSnappyBlock(block: Buffer, outputBytes: number): Buffer {
  const output = new Output(outputBytes)
  let at = block.findIndex(byte => byte < 0x80) + 1
  const read = (count: number) => {
    if (count > block.length - at) throw new Error('a tag is cut short')
    at += count
    return block.readUIntLE(at - count, count)
  }
  while (at < block.length) {
    const tag = block[at++] as number
    const kind = tag & 3
    const size = tag >>> 2
    if (kind === literal) {
      const length = 1 + (size < 60 ? size : read(size - 59))
      output.literals(block, at, length)
      at += length
    } else if (kind === match1) output.match(((size >>> 3) << 8) | read(1), 4 + (size & 7), 0)
    else output.match(read(kind === match2 ? 2 : 4), 1 + size, 0)
  }
  return output.whole()
}
