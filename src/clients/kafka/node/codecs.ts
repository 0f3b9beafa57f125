/** Kafka's four codecs without a native package, so that the client also runs on Bun and Deno, and from a bundle. */
import { crc32 } from 'node:zlib'
import { compressWith, type Encoders } from '../../../platform/codecs/compress-with.ts'
import { type Decoders, decompressWith } from '../../../platform/codecs/decompress-with.ts'
import { decodeLz4Frame, encodeLz4Frame } from '../../../platform/codecs/lz4.ts'
import { decodeSnappyBlock, encodeSnappyBlock } from '../../../platform/codecs/snappy.ts'
import type { MessageCodecs } from '../../../wire/old-messages.ts'

const encoders: Encoders = { snappyBlock: encodeSnappyBlock, lz4Frame: encodeLz4Frame }
const decoders: Decoders = { snappyBlock: decodeSnappyBlock, lz4Frame: decodeLz4Frame }

export const portableCodecs: MessageCodecs = {
  compress: (codec, level, bytes) => compressWith(encoders, codec, level, bytes),
  decompress: (codec, bytes, bytesMax) => decompressWith(decoders, codec, bytes, bytesMax),
  crc32,
}
