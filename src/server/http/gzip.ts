/** Compresses responses with gzip for clients that accept it (RFC 9110, 12.5.3). */
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { constants, createGzip, gzip } from 'node:zlib'

const inWorker = promisify(gzip)
/** The fastest level is enough: responses repeat names and numbers so much that they still shrink to a tenth. */
const options = { level: constants.Z_BEST_SPEED }

/** Compresses off the event loop. */
export function gzipText(text: string): Promise<Buffer> {
  return inWorker(text, options)
}

/** Compresses a text while it is being generated. */
export async function gzipStream(pieces: AsyncIterable<string>): Promise<Buffer> {
  const parts: Buffer[] = []
  await pipeline(pieces, createGzip(options), async (source: AsyncIterable<Buffer>) => {
    for await (const part of source) parts.push(part)
  })
  return Buffer.concat(parts)
}

/**
 * Whether an `Accept-Encoding` header such as `gzip;q=0.5, br` allows gzip. A named coding takes precedence over `*`.
 */
export function acceptsGzip(accepted: string | string[] | undefined): boolean {
  const weights = new Map<string, number>()
  for (const one of String(accepted ?? '')
    .toLowerCase()
    .split(',')) {
    const [coding = '', ...parameters] = one.split(';').map(part => part.trim())
    const weight = parameters.find(parameter => parameter.startsWith('q='))?.slice(2) ?? '1'
    weights.set(coding, Number(weight))
  }
  return (weights.get('gzip') ?? weights.get('x-gzip') ?? weights.get('*') ?? 0) > 0
}
