/**
 * Tracks which disk writes of the replication state machine (the core in `chain/`) are durable. The writes are numbered
 * 1, 2, 3 … The journal syncs them almost in order, but urgent entries overtake batches. The core is notified of a
 * write only when all earlier ones are durable too.
 */
import type { BatchInMemory } from './segments/segment-replica.ts'

export class DurableWriteTracker {
  readonly #onDurable: (write: number) => void
  readonly #onWritten: (batch: BatchInMemory, isSynced: boolean) => void
  /** All writes up to this number are durable. */
  #through = 0
  #told = 0
  /** Writes beyond `#through` that are already durable. */
  readonly #early = new Set<number>()

  /**
   * `onWritten` is called when a batch of a topic with `tidelog.flush=relaxed` has been written, or when a batch that
   * need not wait for earlier writes has been synced.
   */
  constructor(
    onDurable: (write: number) => void,
    onWritten: (batch: BatchInMemory, isSynced: boolean) => void = () => {},
  ) {
    this.#onDurable = onDurable
    this.#onWritten = onWritten
  }

  done(write: number): void {
    if (write !== this.#through + 1) {
      this.#early.add(write)
      return
    }
    this.#through = write
    while (this.#early.size > 0 && this.#early.delete(this.#through + 1)) this.#through++
  }

  /** Completes a write for which nothing had to be written to disk. */
  skip(write: number): void {
    this.done(write)
    // Notify asynchronously, because the calling state machine is still handling an event.
    void Promise.resolve().then(() => this.tell())
  }

  written(batch: BatchInMemory): void {
    this.#onWritten(batch, false)
  }

  /**
   * Like `done`, but calls `onWritten` for a synced batch at once, even if earlier writes are still pending. An offset
   * commit must not wait for producers' writes, which may be pending for a long time on a full disk.
   */
  doneBeforeOthers(batch: BatchInMemory): void {
    this.done(batch.write)
    if (batch.write > this.#through) this.#onWritten(batch, true)
  }

  /**
   * Reports to `onDurable` the number up to which all writes are durable. Called once for each group commit of the
   * journal.
   */
  tell(): void {
    if (this.#told === this.#through) return
    this.#told = this.#through
    this.#onDurable(this.#through)
  }
}
