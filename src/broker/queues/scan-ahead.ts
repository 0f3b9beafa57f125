/** Reads a queue with priorities or key round-robin to the end of its partition, because the next record to deliver may be the last one. */
import { type Clock, sleep } from '../../io/clock.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import type { QueueReader } from './queue-reader.ts'

interface ScannedQueue {
  readonly core: SharePartitionQueue
  readonly reader: QueueReader
  settle(): void
}

/** How long a scan may hold up deliveries. After that, takes choose among the records read so far. */
const holdMsMax = 30_000
const againMs = 2

export class ScanAhead {
  readonly #queue: ScannedQueue
  readonly #canReadAhead: (end: number) => boolean
  readonly #clock: Clock
  readonly #fail: (error: unknown) => void
  /** Null while no scan runs in the background. */
  #holdsUntilMs: number | null = null

  constructor(
    queue: ScannedQueue,
    canReadAhead: (end: number) => boolean,
    clock: Clock,
    fail: (error: unknown) => void,
  ) {
    this.#queue = queue
    this.#canReadAhead = canReadAhead
    this.#clock = clock
    this.#fail = fail
  }

  get isHolding(): boolean {
    return this.#holdsUntilMs !== null && this.#clock.monotonicMs() < this.#holdsUntilMs
  }

  /** Waits until the records that exist now are read. Returns false if deliveries must still wait at `untilMs`. */
  async catchUp(untilMs: number): Promise<boolean> {
    const { reader } = this.#queue
    const { end } = reader
    if (this.#holdsUntilMs === null && this.#isBehind(end)) {
      await reader.scanTowards(end - 1)
      if (this.#isBehind(end)) this.#run().catch(this.#fail)
    }
    while (this.isHolding && this.#isBehind(end)) {
      if (this.#clock.monotonicMs() >= untilMs) return false
      await sleep(this.#clock, againMs)
    }
    return true
  }

  async #run(): Promise<void> {
    const { reader } = this.#queue
    this.#holdsUntilMs = this.#clock.monotonicMs() + holdMsMax
    try {
      while (this.#isBehind(reader.end)) {
        const miss = await reader.scanTowards(reader.end - 1)
        this.#queue.settle()
        // A record that cannot be read must not stop those before it.
        if (miss !== null && miss !== 'late') return
        await sleep(this.#clock, miss === null ? 0 : againMs)
      }
    } finally {
      this.#holdsUntilMs = null
    }
  }

  #isBehind(end: number): boolean {
    return this.#queue.core.reorders && this.#canReadAhead(end)
  }
}
