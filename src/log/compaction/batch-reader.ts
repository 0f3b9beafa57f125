/**
 * Splits the pieces of sealed segment files into whole batches, and verifies each batch's checksum, offset and leader
 * epoch. One `SegmentBatchReader` handles several files in sequence and reuses its buffer for all of them.
 */
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { FilePiece, SealedFile } from '../../io/compaction.ts'
import {
  type BatchHeader,
  batchCrcFrom,
  batchHeaderBytes,
  batchPrefixBytes,
  readBatchHeader,
} from '../../wire/record-batch.ts'
import { endOf } from '../segments/scan.ts'

export class SegmentBatchReader {
  #bytes = Buffer.alloc(0)
  /** Where the batch that `next` found begins in `bytes`, and where it ends. */
  #at = 0
  #next = 0
  /** How many bytes of `#bytes` are filled. */
  #filled = 0
  #file: SealedFile | null = null
  #position = 0
  #expected = 0

  /** The buffer that holds the current batch. It is valid until the next `add`. */
  get bytes(): Buffer {
    return this.#bytes
  }

  get at(): number {
    return this.#at
  }

  add({ file, position, bytes }: FilePiece): void {
    if (position === 0) {
      this.#filled = 0
      this.#position = 0
      this.#expected = file.base
    }
    this.#file = file
    if (position !== this.#position) throw this.#corrupt()
    this.#position += bytes.length
    const left = this.#filled - this.#next
    const rest = position === 0 ? 0 : left
    if (rest + bytes.length > this.#bytes.length) {
      const larger = Buffer.allocUnsafeSlow(Math.max(rest + bytes.length, this.#bytes.length * 2))
      larger.set(this.#bytes.subarray(this.#next, this.#next + rest))
      this.#bytes = larger
    } else this.#bytes.copyWithin(0, this.#next, this.#next + rest)
    // Use `copy`, because `set` copies shared memory word by word, which takes ten times as long.
    Buffer.from(bytes.buffer).copy(this.#bytes, rest, bytes.byteOffset, bytes.byteOffset + bytes.length)
    this.#filled = rest + bytes.length
    this.#next = 0
  }

  /**
   * Returns the header of the next batch. Returns null if the file has ended or the next batch continues in the next
   * piece.
   */
  next(): BatchHeader | null {
    const file = this.#file
    if (file === null) return null
    const at = this.#next
    const bytes = this.#bytes
    const left = this.#filled - at
    const leftOfFile = file.bytes - this.#position + left
    if (leftOfFile === 0) {
      if (this.#expected !== file.end) throw this.#corrupt()
      return null
    }
    if (left < batchHeaderBytes) {
      if (leftOfFile < batchHeaderBytes) throw this.#corrupt()
      return null
    }
    const length = bytes.readInt32BE(at + 8) + batchPrefixBytes
    if (!(length >= batchHeaderBytes && length <= leftOfFile)) throw this.#corrupt()
    if (length > left) return null
    const header = readBatchHeader(bytes, at)
    const end = endOf(header)
    const isSound =
      header.magic === 2 &&
      header.baseOffset === this.#expected &&
      header.leaderEpoch === file.leaderEpoch &&
      header.lastOffsetDelta >= 0 &&
      end <= file.end &&
      crc32c(bytes.subarray(at + batchCrcFrom, at + length)) === header.crc
    if (!isSound) throw this.#corrupt()
    this.#expected = end
    this.#at = at
    this.#next = at + length
    return header
  }

  #corrupt(): TidelogError {
    return new TidelogError('CORRUPT', `${this.#file?.path} cannot be read at offset ${this.#expected}`)
  }
}
