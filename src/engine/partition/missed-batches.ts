/**
 * Remembers refused batches of idempotent producers until they are retried. A partition with state for a producer
 * detects a sequence gap itself, but one without that state accepts any first sequence number. Such a partition would
 * accept the second of two pipelined batches after refusing the first for lack of replicas or capacity. The retry of
 * the first would then be out of order, or be mistaken for a duplicate and lost.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { LeaderEpoch } from '../../base/ids.ts'
import { isLaterSequence } from '../../log/producers/producers.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'

interface RefusedSequence extends RefusalTime {
  readonly epoch: number
  readonly sequence: number
}

/**
 * When a batch was refused. The leader epoch matters because another leader may have appended the batch since, and the
 * partition then has state for its producer.
 */
export interface RefusalTime {
  readonly leaderEpoch: LeaderEpoch
  readonly nowMs: number
}

/** How long a refused batch is remembered while waiting for its retry. */
const rememberedMs = 60_000
/** Producers remembered per partition; beyond it the oldest is forgotten. */
const producersMax = 1000

export class RefusedProducerBatches {
  readonly #missed = new BoundedMap<number, RefusedSequence>(producersMax)

  get isEmpty(): boolean {
    return this.#missed.size === 0
  }

  /** Forgets the batches that were refused in other leader epochs. Pass null if another node leads. */
  follow(leaderEpoch: LeaderEpoch | null): void {
    for (let one = this.#missed.oldest; one !== undefined; one = this.#missed.oldest) {
      const [producerId, missed] = one
      if (missed.leaderEpoch === leaderEpoch) return
      this.#missed.delete(producerId)
    }
  }

  /** Records a batch that was refused. Markers and coordinators' writes have no sequence number and are ignored. */
  note({ producerId, producerEpoch, baseSequence }: BatchHeader, at: RefusalTime): void {
    if (producerId < 0 || baseSequence < 0) return
    const known = this.#missed.get(producerId)
    if (known?.epoch === producerEpoch && isLaterSequence(baseSequence, known.sequence) && isWaitedFor(known, at))
      return
    this.#missed.set(producerId, { epoch: producerEpoch, sequence: baseSequence, ...at })
  }

  /**
   * Whether a batch follows a refused batch of its producer that has not been retried yet. The refused batch is
   * forgotten when its retry arrives, or when `isStored` finds its sequence number in the log. It was then a late copy,
   * from a connection that the producer had given up, and nobody will retry it.
   */
  followsRefused(header: BatchHeader, at: RefusalTime, isStored?: (sequence: number) => boolean): boolean {
    const { producerId, producerEpoch, baseSequence } = header
    const missed = baseSequence < 0 ? undefined : this.#missed.get(producerId)
    if (missed === undefined) return false
    const isAfter = missed.epoch === producerEpoch && isLaterSequence(baseSequence, missed.sequence)
    if (isAfter && isWaitedFor(missed, at) && isStored?.(missed.sequence) !== true) return true
    this.#missed.delete(producerId)
    return false
  }
}

function isWaitedFor(missed: RefusedSequence, { leaderEpoch, nowMs }: RefusalTime): boolean {
  return missed.leaderEpoch === leaderEpoch && nowMs - missed.nowMs < rememberedMs
}
