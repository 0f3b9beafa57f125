/**
 * Fetches that wait for more. A partition that changes wakes those that want it; each then counts only what is new in the
 * partitions that changed, once, however often it is woken. Nothing is held while waiting: the fetch reads again at the end.
 */
import type { Offset } from '../../base/ids.ts'
import { onAbort } from '../../base/on-abort.ts'
import type { PartitionStore } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { type Found, isLedAsFound, readableEnd, type Wanted, wholeBatches } from './fetch-read.ts'
import type { IdlePartitions } from './idle-partitions.ts'

export interface WaitRequest {
  readonly wanted: readonly Wanted[]
  /** What was found just now. */
  readonly found: readonly Found[]
  /** The fetch's other partitions. Each is watched like the wanted ones once it changes, at the next place behind them. */
  readonly idle?: IdlePartitions | null
  /** How many more bytes are worth an answer. */
  readonly bytesMissing: number
  readonly waitMs: number
  readonly signal: AbortSignal
}

/** How many partitions may be watched for waiting fetches: some 300 bytes each. */
const watchedMaxDefault = 500_000
/** At that bound a fetch watches nothing and looks again after so long. */
const unwatchedWaitMs = 500

export class FetchWaits {
  readonly #clock: Clock
  readonly #watchedMax: number
  #watched = 0

  constructor(clock: Clock, watchedMax = watchedMaxDefault) {
    this.#clock = clock
    this.#watchedMax = watchedMax
  }

  /** Partitions being watched now. */
  get watched(): number {
    return this.#watched
  }

  /**
   * Resolves when there is enough, when something else happened that the client should know, or when the time is over;
   * with the places of the partitions that changed.
   */
  async until(request: WaitRequest): Promise<ReadonlySet<number>> {
    const { wanted, found, signal } = request
    const crowded = this.#watched + wanted.length > this.#watchedMax
    const wait = new FetchWait(request.bytesMissing)
    const end = () => wait.end()
    const timer = this.#clock.setTimer(crowded ? Math.min(request.waitMs, unwatchedWaitMs) : request.waitMs, end)
    const stopListening = onAbort(signal, end)
    const watching = crowded ? 0 : wanted.length
    this.#watched += watching
    try {
      if (signal.aborted) wait.end()
      if (!crowded) wait.watch(wanted, found, request.idle ?? null)
      return await wait.ended
    } finally {
      this.#watched -= watching
      timer.cancel()
      stopListening()
      wait.unwatch()
    }
  }
}

interface Watch {
  readonly place: number
  readonly partition: PartitionStore
  readonly wanted: Wanted
  /** Bytes below are counted. */
  countedTo: Offset
  queued: boolean
}

class FetchWait {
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

  watch(wanted: readonly Wanted[], found: readonly Found[], idle: IdlePartitions | null): void {
    let place = 0
    for (; place < wanted.length; place++) this.#watchOne(place, wanted[place]!, found[place]!, false)
    if (idle !== null)
      this.#unsubscribers.push(idle.onWake(one => this.#watchOne(place++, one.wanted, one.found, true)))
  }

  #watchOne(place: number, want: Wanted, found: Found, hasChanged: boolean): void {
    const { partition, from } = want
    if (partition === null) return
    const seen = (want.isCommitted ? found.lastStableOffset : found.highWatermark) as Offset
    const countedTo = Math.max(from, seen) as Offset
    const watch: Watch = { place, partition, wanted: want, countedTo, queued: false }
    this.#unsubscribers.push(partition.onChange(() => this.#onChange(watch)))
    // It may have changed since it was read.
    if (hasChanged || readableEnd(partition, want) !== seen || !isLedAsFound(want)) this.#onChange(watch)
  }

  unwatch(): void {
    for (const unsubscribe of this.#unsubscribers) unsubscribe()
    this.#unsubscribers.length = 0
  }

  end(): void {
    this.#resolve(this.#changed)
  }

  #onChange(watch: Watch): void {
    this.#changed.add(watch.place)
    if (watch.queued) return
    watch.queued = true
    this.#queue.push(watch)
    if (this.#counting) return
    this.#counting = true
    // What else changes in this turn is counted together.
    void Promise.resolve().then(() => this.#count())
  }

  async #count(): Promise<void> {
    try {
      for (let watch = this.#queue.pop(); watch !== undefined; watch = this.#queue.pop()) {
        watch.queued = false
        if (!this.#isPlainlyEnough(watch) && !(await this.#isEnough(watch))) continue
        // Nothing more is counted: `#counting` stays set.
        return this.end()
      }
    } catch (error) {
      this.#reject(error)
    }
    this.#counting = false
  }

  #isPlainlyEnough({ partition, wanted, countedTo }: Watch): boolean {
    return (this.#bytesMissing <= 1 && readableEnd(partition, wanted) > countedTo) || !isLedAsFound(wanted)
  }

  /** Counts on from where it stopped, so that a batch that did not fit into one read is counted by the next. */
  async #isEnough(watch: Watch): Promise<boolean> {
    const { partition } = watch
    if (watch.wanted.isFollowed && watch.countedTo > partition.highWatermark) return false
    // Read at least once: that the partition is gone, or its start has moved, shows there.
    do {
      const { records, error, release } = await partition.read({
        from: watch.countedTo,
        bytesMax: this.#bytesMissing,
        minOne: true,
        to: readableEnd(partition, watch.wanted),
      })
      const counted = error === 'NONE' ? wholeBatches(records).end : null
      release?.()
      if (error !== 'NONE') return true
      if (counted === null || counted <= watch.countedTo) break
      this.#bytesMissing -= records.length
      watch.countedTo = counted
    } while (this.#bytesMissing > 0 && watch.countedTo < readableEnd(partition, watch.wanted))
    return this.#bytesMissing <= 0
  }
}
