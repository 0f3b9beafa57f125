/**
 * Chooses a record's partition. Keyed records are partitioned as by the Java client. Records without a key stick to one
 * partition for a whole batch.
 */
import { compatibilityPartitioner } from '@platformatic/kafka'

export class Partitioner {
  readonly #count: number
  #sticky: number

  constructor(count: number) {
    this.#count = count
    this.#sticky = Math.floor(Math.random() * count)
  }

  of(key: Buffer | null): number {
    if (key === null) return this.#sticky
    return compatibilityPartitioner({ topic: '' }, key) % this.#count
  }

  /** Moves on to the next partition for records without a key. */
  nextBatch(): void {
    this.#sticky = (this.#sticky + 1) % this.#count
  }
}
