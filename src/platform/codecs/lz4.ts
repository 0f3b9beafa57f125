/** LZ4's frames and blocks without native code: https://github.com/lz4/lz4/tree/dev/doc. */
import { xxHash32 } from '../../base/xxhash32.ts'
import { findMatches, Output } from './matches.ts'

/** As Java clients write it: magic, independent blocks without checksums, blocks of 64 KiB, the header's checksum. */
const frameHeader = Buffer.from([0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82])
const blockBytes = 64 * 1024
/** Added to the length of a block that is not compressed. */
const plainBit = 2 ** 31

export function encodeLz4Frame(bytes: Buffer): Buffer {
  const chunks: Buffer[] = [frameHeader]
  for (let at = 0; at < bytes.length; at += blockBytes) {
    const plain = bytes.subarray(at, at + blockBytes)
    const packed = encodeBlock(plain)
    const isPlain = packed.length >= plain.length
    const head = Buffer.allocUnsafe(4)
    head.writeUInt32LE(isPlain ? plainBit + plain.length : packed.length)
    chunks.push(head, isPlain ? plain : packed)
  }
  return Buffer.concat([...chunks, Buffer.alloc(4)])
}

function encodeBlock(bytes: Buffer): Buffer {
  const output = new Output(16 + bytes.length + (bytes.length >>> 7))
  const writeRestOf = (length: number) => {
    for (let rest = length - 15; rest >= 0; rest -= 255) output.byte(Math.min(rest, 255))
  }
  const writeLiterals = (from: number, length: number, matchSize: number) => {
    output.byte((Math.min(length, 15) << 4) | Math.min(matchSize, 15))
    writeRestOf(length)
    output.literals(bytes, from, length)
  }
  const last = findMatches(bytes, (from, at, distance, length) => {
    writeLiterals(from, at - from, length - 4)
    output.byte(distance)
    output.byte(distance >>> 8)
    writeRestOf(length - 4)
  })
  writeLiterals(last, bytes.length - last, 0)
  return output.written()
}

/** `outputBytes` is the sum of the lengths in the frame's blocks. A read past the frame's end throws. */
export function decodeLz4Frame(frame: Buffer, outputBytes: number): Buffer {
  const flags = frame.readUInt8(4)
  const sizeCode = frame.readUInt8(5)
  if ((flags & 0xc3) !== 0x40 || (sizeCode & 0xcf) !== 0x40) throw new Error('its frame descriptor is not supported')
  const [isIndependent, hasBlockChecksums, hasSize, hasChecksum] = [0x20, 0x10, 0x08, 0x04].map(
    bit => (flags & bit) !== 0,
  )
  let at = hasSize ? 14 : 6
  if (frame[at] !== ((xxHash32(frame.subarray(4, at++)) >>> 8) & 0xff))
    throw new Error('its header has a wrong checksum')
  if (hasSize && frame.readBigUInt64LE(6) !== BigInt(outputBytes)) throw new Error('its header has a wrong size')
  const readWord = () => {
    at += 4
    return frame.readUInt32LE(at - 4)
  }
  const output = new Output(outputBytes)
  for (let head = readWord(); head !== 0; head = readWord()) {
    const block = frame.subarray(at, at + (head % plainBit))
    at += block.length
    if (hasBlockChecksums && readWord() !== xxHash32(block)) throw new Error('a block has a wrong checksum')
    if (head >= plainBit) output.literals(block, 0, block.length)
    else decodeBlock(block, output, isIndependent ? output.at : 0)
  }
  if (hasChecksum && readWord() !== xxHash32(output.whole())) throw new Error('its content has a wrong checksum')
  return output.whole()
}

function decodeBlock(block: Buffer, output: Output, floor: number): void {
  let at = 0
  const readByte = () => {
    if (at >= block.length) throw new Error('a block is cut short')
    return block[at++] as number
  }
  const readLength = (start: number) => {
    let length = start
    if (start === 15) for (let more = 255; more === 255; length += more) more = readByte()
    return length
  }
  for (;;) {
    const token = readByte()
    const length = readLength(token >>> 4)
    output.literals(block, at, length)
    at += length
    if (at === block.length) return
    output.match(readByte() | (readByte() << 8), 4 + readLength(token & 15), floor)
  }
}
