/**
 * Delayed fetches, which wait for more data. A change in a partition wakes the fetches that read it. Each fetch then
 * counts only the new bytes in the changed partitions, and counts them once however often it is woken. A waiting fetch
 * holds no records; it reads again when the wait ends.
 *
 * One record can wake thousands of fetches, so they continue in turns.
 */

import type { Offset } from '../../base/ids.ts'
import { onAbort } from '../../base/on-abort.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { Turns } from '../../io/turns.ts'
import { isLeaderUnchanged, measureBatches, type PartitionRead, type ReadResult, readableEnd } from './fetch-read.ts'
import type { IdlePartitions } from './idle-partitions.ts'

export interface WaitRequest {
  readonly wanted: readonly PartitionRead[]
  /** The results of the read that preceded the wait. */
  readonly found: readonly ReadResult[]
  /**
   * The partitions that the fetch skipped as idle. One that changes is watched like those in `wanted`, and gets the
   * next index after them.
   */
  readonly idle?: IdlePartitions | null
  /** How many more bytes are needed to end the wait. */
  readonly bytesMissing: number
  readonly waitMs: number
  readonly signal: AbortSignal
}

/** Limit on the partitions watched for all waiting fetches. Each takes about 300 bytes. */
const watchedMaxDefault = 500_000
/** While the limit on watched partitions is exceeded, a new fetch watches none, and waits at most this long. */
const unwatchedWaitMs = 500
/** With at most this many waiting fetches, a woken fetch continues without yielding to the event loop. */
const unpacedFetchesMax = 200
/**
 * Fetches that end within this time share one allowance of work (`Turns`), so that only a burst of them yields to the
 * event loop, and a steady flow never does.
 */
const burstMs = 2
/** The cost of one fetch response, in the work items by which `Turns` decides when to yield to the event loop. */
const workItemsPerFetch = 10

export class DelayedFetches {
  readonly #clock: Clock
  readonly #watchedMax: number
  #watched = 0
  #waiting = 0
  #burst: { readonly turns: Turns; readonly endMs: number } | null = null

  constructor(clock: Clock, watchedMax = watchedMaxDefault) {
    this.#clock = clock
    this.#watchedMax = watchedMax
  }

  /** Number of partitions currently watched. */
  get watched(): number {
    return this.#watched
  }

  /**
   * Resolves when enough bytes have arrived, when an error or a leader change must be reported, or when the wait
   * expires. Returns the indexes of the partitions that changed.
   */
  async until(request: WaitRequest): Promise<ReadonlySet<number>> {
    const { wanted, found, signal } = request
    const isOverWatchLimit = this.#watched + wanted.length > this.#watchedMax
    const wait = new DelayedFetch(request.bytesMissing)
    const end = () => wait.end()
    const timer = this.#clock.setTimer(
      isOverWatchLimit ? Math.min(request.waitMs, unwatchedWaitMs) : request.waitMs,
      end,
    )
    const stopListening = onAbort(signal, end)
    const watching = isOverWatchLimit ? 0 : wanted.length
    this.#watched += watching
    this.#waiting++
    try {
      if (signal.aborted) wait.end()
      if (!isOverWatchLimit) wait.watch(wanted, found, request.idle ?? null)
      const changed = await wait.ended
      if (this.#waiting <= unpacedFetchesMax) return changed
      const turns = this.#turnsOfCurrentBurst()
      if (turns.isOver(workItemsPerFetch + wanted.length)) await turns.next()
      return changed
    } finally {
      this.#waiting--
      this.#watched -= watching
      timer.cancel()
      stopListening()
      wait.unwatch()
    }
  }

  #turnsOfCurrentBurst(): Turns {
    const nowMs = this.#clock.monotonicMs()
    if (this.#burst === null || nowMs >= this.#burst.endMs)
      this.#burst = { turns: new Turns(this.#clock), endMs: nowMs + burstMs }
    return this.#burst.turns
  }
}

interface Watch {
  readonly position: number
  readonly partition: PartitionApi
  readonly wanted: PartitionRead
  /** Bytes below this offset are already counted. */
  countedTo: Offset
  queued: boolean
}

class DelayedFetch {
  readonly ended: Promise<ReadonlySet<number>>
  readonly #resolve: (changed: ReadonlySet<number>) => void
  readonly #reject: (error: unknown) => void
  readonly #unsubscribers: (() => void)[] = []
  readonly #changed = new Set<number>()
  readonly #queue: Watch[] = []
  #bytesMissing: number
  #counting = false

  constructor(bytesMissing: number) {
    this.#bytesMissing = bytesMissing
    const { promise, resolve, reject } = Promise.withResolvers<ReadonlySet<number>>()
    this.ended = promise
    this.#resolve = resolve
    this.#reject = reject
  }

  watch(wanted: readonly PartitionRead[], found: readonly ReadResult[], idle: IdlePartitions | null): void {
    let position = 0
    for (; position < wanted.length; position++) this.#watchOne(position, wanted[position]!, found[position]!, false)
    if (idle !== null)
      this.#unsubscribers.push(idle.onWake(one => this.#watchOne(position++, one.wanted, one.found, true)))
  }

  #watchOne(position: number, want: PartitionRead, found: ReadResult, hasChanged: boolean): void {
    const { partition, from } = want
    if (partition === null) return
    const seen = (want.isCommitted ? found.lastStableOffset : found.highWatermark) as Offset
    const countedTo = Math.max(from, seen) as Offset
    const watch: Watch = { position, partition, wanted: want, countedTo, queued: false }
    this.#unsubscribers.push(partition.onChange(() => this.#onChange(watch)))
    // The partition may have changed between the read and this subscription.
    if (hasChanged || readableEnd(partition, want) !== seen || !isLeaderUnchanged(want)) this.#onChange(watch)
  }

  unwatch(): void {
    for (const unsubscribe of this.#unsubscribers) unsubscribe()
    this.#unsubscribers.length = 0
  }

  end(): void {
    this.#resolve(this.#changed)
  }

  #onChange(watch: Watch): void {
    this.#changed.add(watch.position)
    if (watch.queued) return
    watch.queued = true
    this.#queue.push(watch)
    if (this.#counting) return
    this.#counting = true
    // Defer to a microtask, so that all changes of the current synchronous run are counted together.
    void Promise.resolve().then(() => this.#checkChangedPartitions())
  }

  async #checkChangedPartitions(): Promise<void> {
    try {
      for (let watch = this.#queue.pop(); watch !== undefined; watch = this.#queue.pop()) {
        watch.queued = false
        if (!this.#canEndWithoutRead(watch) && !(await this.#countNewBytes(watch))) continue
        // `#counting` stays set, so that later partition changes do not start counting bytes for this finished wait.
        return this.end()
      }
    } catch (error) {
      this.#reject(error)
    }
    this.#counting = false
  }

  #canEndWithoutRead({ partition, wanted, countedTo }: Watch): boolean {
    return (this.#bytesMissing <= 1 && readableEnd(partition, wanted) > countedTo) || !isLeaderUnchanged(wanted)
  }

  /**
   * Counts the new bytes from `countedTo` onwards, and returns whether the wait should end. A batch that did not fit
   * into one read is counted by the next.
   */
  async #countNewBytes(watch: Watch): Promise<boolean> {
    const { partition } = watch
    if (watch.wanted.isFollowed && watch.countedTo > partition.highWatermark) return false
    // Read at least once, because only a read reveals that the partition was deleted or its log start offset has moved.
    do {
      const { records, error, release } = await partition.read({
        from: watch.countedTo,
        bytesMax: this.#bytesMissing,
        minOne: true,
        to: readableEnd(partition, watch.wanted),
      })
      const counted = error === 'NONE' ? measureBatches(records).end : null
      release?.()
      if (error !== 'NONE') return true
      if (counted === null || counted <= watch.countedTo) break
      this.#bytesMissing -= records.length
      watch.countedTo = counted
    } while (this.#bytesMissing > 0 && watch.countedTo < readableEnd(partition, watch.wanted))
    return this.#bytesMissing <= 0
  }
}
