/**
 * Decompresses the records of a batch synchronously with the native codecs, within the node's memory budget. For use in
 * a worker thread, or on input that is known to be small.
 */
import { TidelogError } from '../../base/errors.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { Codec } from '../../io/compute.ts'
import { noMemory } from '../codecs/codec-errors.ts'
import { type Decoders, decompressWith } from '../codecs/decompress-with.ts'
import { nativeCodec } from './native-codecs.ts'

const decoders: Decoders = {
  snappyBlock: block => nativeCodec('snappy').uncompressSync(block) as Buffer,
  lz4Frame: frame => nativeCodec('lz4').decompressFrameSync(frame),
}

/**
 * Throws `CORRUPT` for malformed input, `TOO_LARGE` if the output would exceed `bytesMax`, and `NO_MEMORY` if it would
 * exceed the budget of a memory limit first. A batch that killed the broker would do so again after each start.
 */
export function decompress(codec: Codec, bytes: Buffer, bytesMax: number): Buffer {
  const affordableBytes = codec === 'none' ? bytesMax : withinBudget('ceiling', bytesMax)
  try {
    // The window does not follow the memory limit, or a small node would take a valid frame for a corrupt one.
    return decompressWith(decoders, codec, bytes, affordableBytes, bytesMax)
  } catch (error) {
    const isTooLarge = error instanceof TidelogError && error.code === 'TOO_LARGE'
    throw isTooLarge && affordableBytes < bytesMax ? noMemory(codec, affordableBytes) : error
  }
}
