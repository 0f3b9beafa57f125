/**
 * Compresses the records of a batch synchronously. If a codec has several formats, it uses the one that every Kafka
 * client can read.
 */
import { constants, gzipSync } from 'node:zlib'
import { unreachable } from '../../base/invariant.ts'
import type { Codec } from '../../io/compute.ts'
import { zstdFunctions } from './zstd-functions.ts'

/** The encoders that Node lacks. */
export interface Encoders {
  snappyBlock(bytes: Buffer): Buffer
  /** The frame's blocks must be independent of each other, because Java clients cannot read dependent blocks. */
  lz4Frame(bytes: Buffer): Buffer
}

/** Level -1 means the default level for gzip, but a fast level for zstd. Null selects the default for both. */
export function compressWith(encoders: Encoders, codec: Codec, level: number | null, bytes: Buffer): Buffer {
  switch (codec) {
    case 'none':
      return bytes
    case 'gzip':
      return gzipSync(bytes, { level: level ?? constants.Z_DEFAULT_COMPRESSION })
    case 'zstd':
      return zstdFunctions().compress(bytes, {
        params: { [constants.ZSTD_c_compressionLevel]: level ?? zstdLevelDefault },
      })
    case 'snappy':
      return snapXerial(encoders, bytes)
    case 'lz4':
      return encoders.lz4Frame(bytes)
    default:
      return unreachable(codec)
  }
}

const zstdLevelDefault = 3

/** The header of xerial's snappy framing, which Java clients require: magic, version, oldest compatible version. */
export const xerialHeader = Buffer.from([0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0, 0, 0, 0, 1, 0, 0, 0, 1])
/** The uncompressed size of one block, as Java's library writes it. */
const xerialBlockBytes = 32 * 1024

function snapXerial(encoders: Encoders, bytes: Buffer): Buffer {
  const chunks: Buffer[] = [xerialHeader]
  for (let at = 0; at < bytes.length; at += xerialBlockBytes) {
    const block = encoders.snappyBlock(bytes.subarray(at, at + xerialBlockBytes))
    const length = Buffer.alloc(4)
    length.writeInt32BE(block.length)
    chunks.push(length, block)
  }
  return Buffer.concat(chunks)
}
