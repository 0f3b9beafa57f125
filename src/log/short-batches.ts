/**
 * The newest short batches that a start has met in the journal. Those of thousands of partitions lie there in turns, and are taken partition by
 * partition: to read each again took a third of such a start.
 *
 * Bound: `bytes`, in a circle. What was overwritten is read from the journal.
 */

/** Longer ones are worth a read of their own. */
const shortBytesMax = 4 << 10
const notKept = -1

export class ShortBatches {
  readonly #bytes: number
  #memory: Buffer | null = null
  /** Counts on, around the circle. */
  #end = 0

  constructor(bytes: number) {
    this.#bytes = Math.floor(bytes)
  }

  /** Copies it; the number to ask for it by. */
  keep(batch: Buffer): number {
    if (batch.length > Math.min(shortBytesMax, this.#bytes)) return notKept
    this.#memory ??= Buffer.allocUnsafeSlow(this.#bytes)
    const left = this.#bytes - (this.#end % this.#bytes)
    const at = batch.length > left ? this.#end + left : this.#end
    this.#memory.set(batch, at % this.#bytes)
    this.#end = at + batch.length
    return at
  }

  /** Null where it is not here. The bytes stay as they are until more is kept. */
  get(at: number, length: number): Buffer | null {
    if (at === notKept || this.#memory === null || this.#end - at > this.#bytes) return null
    return this.#memory.subarray(at % this.#bytes, (at % this.#bytes) + length)
  }

  /** Nothing more is asked for; the memory may go. */
  forget(): void {
    this.#memory = null
  }
}
