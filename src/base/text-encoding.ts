/**
 * Converts text as editors save it to UTF-8 without a byte-order mark, chunk by chunk. The input is UTF-8 with or
 * without a mark, or UTF-16, which some Windows programs write by default.
 */
import { Buffer } from 'node:buffer'

export type TextEncoding = 'utf-8' | 'utf-16le' | 'utf-16be'

const noBytes = Buffer.alloc(0)
const marks: readonly (readonly [TextEncoding, Buffer])[] = [
  ['utf-8', Buffer.from([0xef, 0xbb, 0xbf])],
  ['utf-16le', Buffer.from([0xff, 0xfe])],
  ['utf-16be', Buffer.from([0xfe, 0xff])],
]
/**
 * Detects UTF-16 without a byte-order mark: two ASCII characters, each paired with a zero byte. No UTF-8 text begins
 * like that.
 */
const unmarked: readonly (readonly [TextEncoding, RegExp])[] = [
  ['utf-16le', /^[\t\n\r -~]\0[\t\n\r -~]\0/],
  ['utf-16be', /^\0[\t\n\r -~]\0[\t\n\r -~]/],
]
const headBytesMax = 4
const lf = 0x0a

/** Detects the encoding from the first bytes of a text, and returns it with the length of the byte-order mark. */
export function textEncodingOf(text: Uint8Array): { readonly encoding: TextEncoding; readonly markBytes: number } {
  const head = Buffer.from(text.subarray(0, headBytesMax))
  const marked = marks.find(([, mark]) => head.subarray(0, mark.length).equals(mark))
  if (marked !== undefined) return { encoding: marked[0], markBytes: marked[1].length }
  const start = head.toString('latin1')
  return { encoding: unmarked.find(([, pattern]) => pattern.test(start))?.[0] ?? 'utf-8', markBytes: 0 }
}

/** Thrown for input that starts as UTF-16 but is not valid UTF-16. */
export class InvalidUtf16Error extends Error {
  override readonly name = 'InvalidUtf16Error'
}

/** Streaming converter to UTF-8. Input that is detected as UTF-8 passes through without validation. */
export class Utf8Decoder {
  #head = noBytes
  #encoding: TextEncoding | null = null
  #decoder: InstanceType<typeof TextDecoder> | null = null

  push(chunk: Buffer): Buffer {
    if (this.#encoding !== null) return this.#decode(chunk)
    this.#head = Buffer.concat([this.#head, chunk])
    // Detect the encoding early at a line feed, so that a short first line is not held back until the next one arrives.
    return this.#head.length < headBytesMax && this.#head.at(-1) !== lf ? noBytes : this.#begin()
  }

  /** Ends the input and returns the bytes that are still buffered. */
  end(): Buffer {
    const rest = this.#encoding === null ? this.#begin() : noBytes
    return this.#decoder === null ? rest : Buffer.concat([rest, this.#decode(noBytes, true)])
  }

  #begin(): Buffer {
    const { encoding, markBytes } = textEncodingOf(this.#head)
    this.#encoding = encoding
    if (encoding !== 'utf-8') this.#decoder = new TextDecoder(encoding, { fatal: true, ignoreBOM: true })
    const head = this.#head.subarray(markBytes)
    this.#head = noBytes
    return this.#decode(head)
  }

  #decode(chunk: Buffer, isLast = false): Buffer {
    if (this.#decoder === null) return chunk
    try {
      return Buffer.from(this.#decoder.decode(chunk, { stream: !isLast }))
    } catch (cause) {
      throw new InvalidUtf16Error('it starts as UTF-16 but is not valid UTF-16', { cause })
    }
  }
}
