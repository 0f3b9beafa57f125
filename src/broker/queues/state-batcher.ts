/**
 * Stores the state changes of a group's queues at its coordinator. Each group has one numbered write request (a round)
 * in flight, which carries the changes of all its partitions. Acknowledgements that arrive meanwhile share the next
 * round. Acknowledgements with `mayWait` are held back for a moment, so that one worker's jobs share a round too
 * (decision 77).
 */
import type { QueueStorage, QueueWrite } from '../../coordinator/groups/share/queue-storage.ts'
import { type Clock, sleep, type Timer } from '../../io/clock.ts'
import { coordinatorMoved } from '../../wire/kafka-errors.ts'
import { sharingJobsMax } from '../../wire/queue-frames.ts'

export interface ChangeSource {
  /** Returns the next change to store, or null. Its outcome is reported through `written`, `delayed` or `refused`. */
  nextWrite(): QueueWrite | null
  written(): void
  /** Called when the outcome is unknown and the change is about to be resent. Return false to abandon it. */
  delayed(): boolean
  refused(): void
  /** Called when the change that `hold` delayed must be written. */
  endHold(): void
}

export interface QueueStateBatcherDeps {
  readonly queueStorage: QueueStorage
  readonly clock: Clock
  readonly fail: (error: unknown) => void
}

/** Size limit of one write request to the coordinator. Further changes wait for the next request. */
const roundBytesMax = 512 << 10
const retryMs = 50
/**
 * A hold ends at this many acknowledgements. That is half of what a worker may leave unconfirmed, so the worker keeps
 * running while a round is in flight.
 */
const heldAcknowledgementsMax = sharingJobsMax / 2
const holdMsMax = 10

export class QueueStateBatcher {
  readonly #deps: QueueStateBatcherDeps
  /**
   * The queues with unsent changes, by group. An entry exists while the group's write request is in flight or about to
   * be sent.
   */
  readonly #pendingByGroup = new Map<string, Set<ChangeSource>>()
  readonly #held = new Map<string, { readonly queues: Set<ChangeSource>; readonly timer: Timer; count: number }>()
  readonly #running = new Set<Promise<void>>()
  #round = 0
  #isClosed = false

  constructor(deps: QueueStateBatcherDeps) {
    this.#deps = deps
  }

  add(groupId: string, queue: ChangeSource): void {
    if (this.#pendingByGroup.get(groupId)?.add(queue) !== undefined) return
    const queues = new Set([queue])
    this.#pendingByGroup.set(groupId, queues)
    const running = this.#run(groupId, queues)
      .catch(this.#deps.fail)
      .finally(() => this.#running.delete(running))
    this.#running.add(running)
    this.#endHold(groupId)
  }

  /**
   * Holds back an acknowledgement's write until the group has enough of them, `holdMsMax` has passed, or a round begins
   * anyway.
   */
  hold(groupId: string, queue: ChangeSource): void {
    let held = this.#held.get(groupId)
    if (held === undefined) {
      held = { queues: new Set(), timer: this.#deps.clock.setTimer(holdMsMax, () => this.#endHold(groupId)), count: 0 }
      this.#held.set(groupId, held)
    }
    held.queues.add(queue)
    if (++held.count >= heldAcknowledgementsMax) this.#endHold(groupId)
  }

  #endHold(groupId: string): void {
    const held = this.#held.get(groupId)
    if (held === undefined) return
    this.#held.delete(groupId)
    held.timer.cancel()
    try {
      for (const queue of held.queues) queue.endHold()
    } catch (error) {
      this.#deps.fail(error)
    }
  }

  get isBusy(): boolean {
    return this.#running.size > 0
  }

  /** Stops retrying failed writes. */
  close(): void {
    this.#isClosed = true
    for (const groupId of this.#held.keys()) this.#endHold(groupId)
  }

  /** Resolves when no group has changes left. */
  async flushed(): Promise<'flushed'> {
    while (this.#running.size > 0) await Promise.all(this.#running)
    return 'flushed'
  }

  async #run(groupId: string, queues: Set<ChangeSource>): Promise<void> {
    let writes = new Map<ChangeSource, QueueWrite>()
    try {
      // Yield once, so that the remaining changes of the same client request join this write.
      await null
      while (queues.size > 0) {
        writes = collectWrites(queues)
        await this.#send(groupId, ++this.#round, writes)
      }
    } finally {
      // `writes` is non-empty only after an exception. Unload those queues, because a queue whose change has no outcome
      // would never write again.
      for (const queue of writes.keys()) queue.refused()
      this.#pendingByGroup.delete(groupId)
    }
  }

  /** Sends the changes to the coordinator, with retries, and removes each from `writes` once it has an outcome. */
  async #send(groupId: string, round: number, writes: Map<ChangeSource, QueueWrite>): Promise<void> {
    const { queueStorage, clock } = this.#deps
    while (writes.size > 0) {
      const errors = await queueStorage.write(groupId, round, [...writes.values()])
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

function collectWrites(queues: Set<ChangeSource>): Map<ChangeSource, QueueWrite> {
  const writes = new Map<ChangeSource, QueueWrite>()
  let bytes = 0
  for (const queue of queues) {
    if (bytes >= roundBytesMax) break
    queues.delete(queue)
    const write = queue.nextWrite()
    if (write === null) continue
    writes.set(queue, write)
    bytes += [write.change, write.handover, write.lastError, write.revived, write.retried].reduce(
      (sum, part) => sum + (part?.length ?? 0),
      0,
    )
  }
  return writes
}
