/** Finds zstd in `node:zlib`. Older versions of Bun and Deno lack it, and a named import would fail to load there. */
import zlib from 'node:zlib'
import { TidelogError } from '../../base/errors.ts'

/** Throws `REFUSED` if the runtime has no zstd. */
export function zstdFunctions() {
  const { zstdCompressSync: compress, zstdDecompressSync: decompress } = zlib
  if (compress === undefined || decompress === undefined)
    throw new TidelogError('REFUSED', 'records: this runtime has no zstd in node:zlib; upgrade it')
  return { compress, decompress }
}
