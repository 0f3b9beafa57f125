/**
 * Makes the client library decompress records with the broker's decoders. The library's own decoders stop after the
 * first of several zstd frames, and after the first of several Java snappy streams.
 */
import { constants } from 'node:buffer'
import { compressionsAlgorithms } from '@platformatic/kafka'
import { decompress } from '../../platform/compute/decompress.ts'

type Input = Parameters<typeof compressionsAlgorithms.zstd.decompressSync>[0]

for (const codec of ['gzip', 'snappy', 'lz4', 'zstd'] as const) {
  const decompressSync = (data: Input) =>
    decompress(codec, Buffer.isBuffer(data) ? data : data.buffer, constants.MAX_LENGTH)
  Object.assign(compressionsAlgorithms[codec], { decompressSync })
}
