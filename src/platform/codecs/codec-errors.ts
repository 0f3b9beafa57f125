/** The errors for compressed records that cannot be decompressed. */
import { TidelogError } from '../../base/errors.ts'
import type { Codec } from '../../io/compute.ts'

export function corrupt(codec: Codec, cause: unknown): TidelogError {
  const why = cause instanceof Error ? cause.message : String(cause)
  return new TidelogError('CORRUPT', `records: their ${codec} data is malformed (${why})`, cause)
}

export function tooLarge(codec: Codec, bytesMax: number): TidelogError {
  return new TidelogError('TOO_LARGE', `records: their ${codec} data decompresses to more than ${bytesMax} bytes`)
}

export function noMemory(codec: Codec, bytesMax: number): TidelogError {
  const why = `decompresses to more than ${bytesMax / 2 ** 20} MiB, the most that this node's memory limit allows`
  return new TidelogError('NO_MEMORY', `records: their ${codec} data ${why}; give the node 1 GiB or more`)
}
