/**
 * Tracks which of a consumer's partitions a fetch can skip. A partition is idle while the consumer is at its end and
 * nothing has changed. An idle partition is watched instead of read, so the cost of a fetch depends only on what has
 * changed. Any change makes the partition active again, and it is read normally until a later fetch starts with the
 * consumer at its end.
 *
 * Partitions do not signal every change that affects a fetch. `begin` checks for the others.
 */
import type { TopicId } from '../../base/ids.ts'
import type { FetchRequest, FetchResponse } from '../../wire/messages/fetch.ts'
import { isLeaderUnchanged, type PartitionRead, type ReadResult } from './fetch-read.ts'

/** A consumer's fetch state for one partition. */
export interface FetchPartition {
  /** Empty if the request identifies topics by id. */
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  fetchOffset: number
  bytesMax: number
  currentLeaderEpoch: number
  /** The high watermark in the session's last response. -1 forces the next response to include this partition. */
  toldHighWatermark: number
  toldLogStart: number
  /** Partitions are read in the order of their ranks. */
  rank?: number
  /** The partition's state when it last became idle. */
  idle?: IdlePartitionState | undefined
}

export function requestedPartition(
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

/** A partition's state at the time it became idle. */
export interface IdlePartitionState {
  readonly asked: FetchPartition
  readonly wanted: PartitionRead
  readonly found: ReadResult
  readonly unsubscribe: () => void
  /** What a response says for `found`. Only a consumer without a session gets it, again in every response. */
  response: FetchResponse['responses'][number]['partitions'][number] | undefined
}

/**
 * Interval at which all partitions are read, idle or not. Some rare changes are not signalled, such as a replica that
 * turns out to be corrupt.
 */
export const fullScanMs = 5_000

export class IdlePartitions {
  /** Number of this consumer's fetches in progress. A fetch may skip partitions only if it is the only one. */
  fetches = 0
  readonly #active = new Set<FetchPartition>()
  readonly #idle = new Set<IdlePartitionState>()
  #woken: IdlePartitionState[] = []
  #onWake: ((idle: IdlePartitionState) => void) | null = null
  #conditions: readonly unknown[] = []
  #scannedMs = Number.NEGATIVE_INFINITY

  get size(): number {
    return this.#idle.size
  }

  /** The partitions that were idle at or after the last `begin`, and have changed since. */
  get woken(): readonly IdlePartitionState[] {
    return this.#woken
  }

  /** The idle partitions, with their state when they became idle. */
  get all(): Iterable<IdlePartitionState> {
    return this.#idle
  }

  /**
   * Starts a fetch, and returns the active partitions in read order. `conditions` are the other inputs that the results
   * depend on, such as the ACLs. If any of them differs from the last fetch, all partitions become active.
   */
  begin(conditions: readonly unknown[], nowMs: number): FetchPartition[] {
    const isSame = conditions.every((condition, i) => condition === this.#conditions[i])
    // When the controller declares this node down, it loses the leadership of all its partitions at once, and no
    // partition signals that change. Checking one sample partition detects it.
    const [sample] = this.#idle
    if (
      !isSame ||
      nowMs - this.#scannedMs >= fullScanMs ||
      (sample !== undefined && !isLeaderUnchanged(sample.wanted))
    ) {
      this.activateAll()
      this.#conditions = conditions
      this.#scannedMs = nowMs
    }
    this.forgetWoken()
    return [...this.#active].sort(byRank)
  }

  /** Clears `woken`, after the fetch has added those partitions to its active ones. */
  forgetWoken(): void {
    this.#woken = []
  }

  /** Marks an active partition as idle. The caller has just verified that the consumer is at its end. */
  makeIdle(asked: FetchPartition, wanted: PartitionRead, found: ReadResult): void {
    const unsubscribe = wanted.partition!.onChange(() => this.activate(asked))
    const idle = { asked, wanted, found, unsubscribe, response: undefined }
    asked.idle = idle
    this.#active.delete(asked)
    this.#idle.add(idle)
  }

  /** Marks a partition as active because it is new, it has changed, or the consumer's request for it has changed. */
  activate(asked: FetchPartition): void {
    this.#active.add(asked)
    const { idle } = asked
    if (idle === undefined || !this.#idle.delete(idle)) return
    idle.unsubscribe()
    this.#woken.push(idle)
    this.#onWake?.(idle)
  }

  /** Makes all partitions active, which stops watching them. Also call it when the consumer's state is dropped. */
  activateAll(): void {
    for (const { asked } of this.#idle) this.activate(asked)
  }

  remove(asked: FetchPartition): void {
    this.activate(asked)
    this.#active.delete(asked)
  }

  /**
   * For a waiting fetch: calls `listener` for each partition in `woken`, now and later. Returns a function that
   * unsubscribes.
   */
  onWake(listener: (idle: IdlePartitionState) => void): () => void {
    this.#onWake = listener
    for (const idle of this.#woken) listener(idle)
    return () => {
      this.#onWake = null
    }
  }
}

export const byRank = (a: FetchPartition, b: FetchPartition): number => (a.rank ?? 0) - (b.rank ?? 0)
