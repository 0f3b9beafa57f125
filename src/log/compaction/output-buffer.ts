/**
 * Buffers the bytes of new segments between the thread that builds them and the thread that writes them. All buffers
 * are reused, because allocating one for each chunk makes both threads collect garbage, which delays producers.
 */

export class SegmentOutputBuffer {
  /** The bytes that `take` has not yet returned are in `[0, untakenBytes)`. */
  bytes = Buffer.alloc(0)
  untakenBytes = 0
  /** Two buffers shared with other threads: one is written to disk while the other is filled. */
  readonly #handed: Buffer[] = [Buffer.alloc(0), Buffer.alloc(0)]

  /** Reserves `count` bytes and returns their position in `bytes`, which this call may replace with a larger buffer. */
  reserve(count: number): number {
    const start = this.untakenBytes
    this.untakenBytes += count
    if (this.untakenBytes > this.bytes.length) {
      const larger = Buffer.allocUnsafeSlow(this.untakenBytes * 2)
      larger.set(this.bytes.subarray(0, start))
      this.bytes = larger
    }
    return start
  }

  /** Returns the pending bytes. They stay valid until the second call of `take` after this one. */
  take(): Uint8Array {
    const older = this.#handed.shift() as Buffer
    const memory = older.length >= this.untakenBytes ? older : Buffer.from(new SharedArrayBuffer(this.bytes.length))
    this.#handed.push(memory)
    const count = this.bytes.copy(memory, 0, 0, this.untakenBytes)
    this.untakenBytes = 0
    return memory.subarray(0, count)
  }
}
