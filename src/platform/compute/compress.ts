/** Compresses the records of a batch synchronously with the native codecs, for use in a worker thread. */
import type { Codec } from '../../io/compute.ts'
import { compressWith, type Encoders } from '../codecs/compress-with.ts'
import { nativeCodec } from './native-codecs.ts'

const encoders: Encoders = {
  snappyBlock: bytes => nativeCodec('snappy').compressSync(bytes),
  lz4Frame: bytes => nativeCodec('lz4').compressFrameSync(bytes),
}

/** A null level selects the codec's default. */
export const compress = (codec: Codec, level: number | null, bytes: Buffer): Buffer =>
  compressWith(encoders, codec, level, bytes)
