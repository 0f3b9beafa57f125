/**
 * Bytes of new segments on their way from the thread that makes them to the one that writes them. All its memory is used again: new memory for each
 * stretch had the collectors of both threads at work beside producers.
 */

export class Outflow {
  /** What was not taken yet is in `[0, untakenBytes)`. */
  bytes = Buffer.alloc(0)
  untakenBytes = 0
  /** Other threads see these: one is being written while the other is filled. */
  readonly #handed: Buffer[] = [Buffer.alloc(0), Buffer.alloc(0)]

  /** Where there is a place for so many in `bytes`, which may be another by then. */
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

  /** They stay as they are until the take after the next one. */
  take(): Uint8Array {
    const older = this.#handed.shift() as Buffer
    const memory = older.length >= this.untakenBytes ? older : Buffer.from(new SharedArrayBuffer(this.bytes.length))
    this.#handed.push(memory)
    const count = this.bytes.copy(memory, 0, 0, this.untakenBytes)
    this.untakenBytes = 0
    return memory.subarray(0, count)
  }
}
