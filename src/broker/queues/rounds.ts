/**
 * Stores the changes of one group's queues at its coordinator. One numbered round is in flight at a time, and carries the changes of all
 * partitions; acknowledgements that arrive meanwhile share the next one.
 */
import type { QueueStore, QueueWrite } from '../../coordinator/groups/share/queue-store.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { coordinatorMoved } from '../../wire/moved-errors.ts'

export interface Changing {
  /** Null if there is nothing to store. One of the following calls ends each change. */
  nextWrite(): QueueWrite | null
  written(): void
  /** The outcome is open, and the change will be sent again. Returns false to give it up. */
  delayed(): boolean
  refused(): void
}

export interface RoundsParts {
  readonly store: QueueStore
  readonly clock: Clock
  readonly fail: (error: unknown) => void
}

/** Further changes wait for the next round. */
const roundBytesMax = 512 << 10
const retryMs = 50

export class Rounds {
  readonly #parts: RoundsParts
  /** By group, while it has a round in flight or about to begin. */
  readonly #changing = new Map<string, Set<Changing>>()
  readonly #running = new Set<Promise<void>>()
  #round = 0
  #isClosed = false

  constructor(parts: RoundsParts) {
    this.#parts = parts
  }

  add(groupId: string, queue: Changing): void {
    if (this.#changing.get(groupId)?.add(queue) !== undefined) return
    const queues = new Set([queue])
    this.#changing.set(groupId, queues)
    const running = this.#run(groupId, queues)
      .catch(this.#parts.fail)
      .finally(() => this.#running.delete(running))
    this.#running.add(running)
  }

  get isBusy(): boolean {
    return this.#running.size > 0
  }

  /** What fails from now on is not sent again. */
  close(): void {
    this.#isClosed = true
  }

  /** Resolves when no group has changes left. */
  async flushed(): Promise<'flushed'> {
    while (this.#running.size > 0) await Promise.all(this.#running)
    return 'flushed'
  }

  async #run(groupId: string, queues: Set<Changing>): Promise<void> {
    let writes = new Map<Changing, QueueWrite>()
    try {
      // The rest of the request that made the first change joins the round.
      await null
      while (queues.size > 0) {
        writes = collect(queues)
        await this.#send(groupId, ++this.#round, writes)
      }
    } finally {
      // Only after a fault: a queue whose change has no outcome would never write again.
      for (const queue of writes.keys()) queue.refused()
      this.#changing.delete(groupId)
    }
  }

  /** Removes each change from `writes` when it has an outcome. */
  async #send(groupId: string, round: number, writes: Map<Changing, QueueWrite>): Promise<void> {
    const { store, clock } = this.#parts
    while (writes.size > 0) {
      const errors = await store.write(groupId, round, [...writes.values()])
      for (const [i, queue] of [...writes.keys()].entries()) {
        const error = errors[i] ?? 'UNKNOWN_SERVER_ERROR'
        if (coordinatorMoved.has(error) && !this.#isClosed && queue.delayed()) continue
        writes.delete(queue)
        if (error === 'NONE') queue.written()
        else queue.refused()
      }
      if (writes.size > 0) await sleep(clock, retryMs)
    }
  }
}

function collect(queues: Set<Changing>): Map<Changing, QueueWrite> {
  const writes = new Map<Changing, QueueWrite>()
  let bytes = 0
  for (const queue of queues) {
    if (bytes >= roundBytesMax) break
    queues.delete(queue)
    const write = queue.nextWrite()
    if (write === null) continue
    writes.set(queue, write)
    bytes += write.change.length
  }
  return writes
}
