/**
 * Converts a stream with a byte-order mark to UTF-8 without one, chunk by chunk. Other input passes through unchanged
 * and without validation, because it may be records.
 */
import { Buffer } from 'node:buffer'
import { encodingOf } from './byte-order-mark.ts'

const noBytes = Buffer.alloc(0)
const utf8Mark = Buffer.from('\ufeff')
const lf = 0x0a

/** Thrown for input that starts as UTF-16 but is not valid UTF-16. */
export class InvalidUtf16Error extends Error {
  override readonly name = 'InvalidUtf16Error'
}

export class Utf8Decoder {
  /** The first bytes, until they show whether there is a mark. */
  #head: Buffer | null = noBytes
  #decoder: InstanceType<typeof TextDecoder> | null = null

  push(chunk: Buffer): Buffer {
    if (this.#head === null) return this.#decode(chunk)
    this.#head = Buffer.concat([this.#head, chunk])
    // A short first line must not be held back until the next one arrives.
    return this.#head.length < utf8Mark.length && this.#head.at(-1) !== lf ? noBytes : this.#begin(this.#head)
  }

  /** Ends the input and returns the bytes that are still buffered. */
  end(): Buffer {
    const rest = this.#head === null ? noBytes : this.#begin(this.#head)
    return Buffer.concat([rest, this.#decode(noBytes, true)])
  }

  #begin(head: Buffer): Buffer {
    this.#head = null
    const encoding = encodingOf(head)
    if (encoding !== 'utf-8') this.#decoder = new TextDecoder(encoding, { fatal: true })
    return utf8Mark.equals(head.subarray(0, utf8Mark.length)) ? head.subarray(utf8Mark.length) : this.#decode(head)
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
