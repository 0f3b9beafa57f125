/**
 * The partitions of one consumer that a fetch need not look at. A partition is idle while the consumer is at its end and nothing has
 * changed: it is then watched instead of read, so that a fetch costs only what has changed. Any change makes it active again, and it
 * takes the ordinary path until the start of a later fetch finds it at its end.
 *
 * A partition does not report everything that a fetch depends on. `begin` covers the rest.
 */
import type { TopicId } from '../../base/ids.ts'
import type { FetchRequest } from '../../wire/messages/fetch.ts'
import { type Found, isLedAsFound, type Wanted } from './fetch-read.ts'

/** What a consumer wants of one partition. */
export interface FetchPartition {
  /** Empty where the request names topics by id. */
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  fetchOffset: number
  bytesMax: number
  currentLeaderEpoch: number
  /** What the session's last answer said; -1 forces the next one to say it. */
  toldHighWatermark: number
  toldLogStart: number
  /** Partitions are read in the order of their ranks. */
  rank?: number
  /** What it was when it last became idle. */
  idle?: Idle | undefined
}

export function askedPartition(
  topic: string,
  topicId: TopicId,
  asked: FetchRequest['topics'][number]['partitions'][number],
): FetchPartition {
  return {
    topic,
    topicId,
    partition: asked.partition,
    fetchOffset: asked.fetchOffset,
    bytesMax: asked.partitionMaxBytes,
    currentLeaderEpoch: asked.currentLeaderEpoch,
    toldHighWatermark: -1,
    toldLogStart: -1,
    rank: 0,
    idle: undefined,
  }
}

/** What a partition was when it became idle. */
export interface Idle {
  readonly asked: FetchPartition
  readonly wanted: Wanted
  readonly found: Found
  readonly unsubscribe: () => void
}

/** Rare states come without a report, such as a replica that turns out to be corrupt. All partitions are looked at this often. */
export const fullScanMs = 5_000

export class IdlePartitions {
  /** Fetches that are being served for this consumer. Only one that is alone may skip partitions. */
  fetches = 0
  readonly #active = new Set<FetchPartition>()
  readonly #idle = new Set<Idle>()
  #woken: Idle[] = []
  #onWake: ((idle: Idle) => void) | null = null
  #conditions: readonly unknown[] = []
  #scannedMs = Number.NEGATIVE_INFINITY

  get size(): number {
    return this.#idle.size
  }

  /** Those that were idle at `begin` or later, and have changed since. */
  get woken(): readonly Idle[] {
    return this.#woken
  }

  /** As they were found when they became idle. */
  get all(): Iterable<Idle> {
    return this.#idle
  }

  /**
   * A fetch begins; returns the active partitions in their order. `conditions`: what else its results depend on, such as the ACLs.
   * If one of them is not as at the last fetch, all partitions are active.
   */
  begin(conditions: readonly unknown[], nowMs: number): FetchPartition[] {
    const isSame = conditions.every((condition, i) => condition === this.#conditions[i])
    // A node that the controller declares down loses all its partitions at once, and none of them reports it.
    const [sample] = this.#idle
    if (!isSame || nowMs - this.#scannedMs >= fullScanMs || (sample !== undefined && !isLedAsFound(sample.wanted))) {
      this.activateAll()
      this.#conditions = conditions
      this.#scannedMs = nowMs
    }
    this.forgetWoken()
    return [...this.#active].sort(byRank)
  }

  /** The fetch has taken them among its active partitions. */
  forgetWoken(): void {
    this.#woken = []
  }

  /** The caller has just seen that the consumer is at the end of this active partition. */
  makeIdle(asked: FetchPartition, wanted: Wanted, found: Found): void {
    const idle = { asked, wanted, found, unsubscribe: wanted.partition!.onChange(() => this.activate(asked)) }
    asked.idle = idle
    this.#active.delete(asked)
    this.#idle.add(idle)
  }

  /** It is new, or has changed, or the consumer wants something else of it. */
  activate(asked: FetchPartition): void {
    this.#active.add(asked)
    const { idle } = asked
    if (idle === undefined || !this.#idle.delete(idle)) return
    idle.unsubscribe()
    this.#woken.push(idle)
    this.#onWake?.(idle)
  }

  /** Also to be called when the consumer is forgotten: nothing is watched afterwards. */
  activateAll(): void {
    for (const { asked } of this.#idle) this.activate(asked)
  }

  remove(asked: FetchPartition): void {
    this.activate(asked)
    this.#active.delete(asked)
  }

  /** For a fetch that waits: calls back for each of `woken`, now and later. Returns the unsubscriber. */
  onWake(listener: (idle: Idle) => void): () => void {
    this.#onWake = listener
    for (const idle of this.#woken) listener(idle)
    return () => {
      this.#onWake = null
    }
  }
}

export const byRank = (a: FetchPartition, b: FetchPartition): number => (a.rank ?? 0) - (b.rank ?? 0)
