/**
 * Batches of idempotent producers that were refused, and come again. A partition that knows a producer finds a gap by its sequence; one
 * that does not takes any sequence as a beginning, and would take the second of two pipelined batches when there were too few replicas, or
 * too little room, for the first. Its retry would then be out of order, or pass for a duplicate and be lost.
 */
import type { LeaderEpoch } from '../../base/ids.ts'
import { NewestMap } from '../../base/newest-map.ts'
import { isLaterSequence } from '../../log/producers.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'

interface Missed extends Moment {
  readonly epoch: number
  readonly sequence: number
}

/** When others have led since, they may have the batch, and the partition knows its producer. */
export interface Moment {
  readonly leaderEpoch: LeaderEpoch
  readonly nowMs: number
}

/** How long the retry of a refused batch is waited for. */
const rememberedMs = 60_000
/** Producers remembered per partition; beyond it the oldest is forgotten. */
const producersMax = 1000

export class MissedBatches {
  readonly #missed = new NewestMap<number, Missed>(producersMax)

  get isEmpty(): boolean {
    return this.#missed.size === 0
  }

  /** Lets go of what was refused in other terms. Null: another node leads. */
  follow(leaderEpoch: LeaderEpoch | null): void {
    for (let one = this.#missed.oldest; one !== undefined; one = this.#missed.oldest) {
      const [producerId, missed] = one
      if (missed.leaderEpoch === leaderEpoch) return
      this.#missed.delete(producerId)
    }
  }

  /** A batch was refused, and is not in the log. Markers and what coordinators write have no sequence. */
  note({ producerId, producerEpoch, baseSequence }: BatchHeader, at: Moment): void {
    if (producerId < 0 || baseSequence < 0) return
    const known = this.#missed.get(producerId)
    if (known?.epoch === producerEpoch && isLaterSequence(baseSequence, known.sequence) && isWaitedFor(known, at))
      return
    this.#missed.set(producerId, { epoch: producerEpoch, sequence: baseSequence, ...at })
  }

  /** Whether a batch comes after one that is still missing. The missing one itself is forgotten when it comes. */
  isAfterMissed({ producerId, producerEpoch, baseSequence }: BatchHeader, at: Moment): boolean {
    const missed = baseSequence < 0 ? undefined : this.#missed.get(producerId)
    if (missed === undefined) return false
    if (missed.epoch === producerEpoch && isLaterSequence(baseSequence, missed.sequence) && isWaitedFor(missed, at))
      return true
    this.#missed.delete(producerId)
    return false
  }
}

function isWaitedFor(missed: Missed, { leaderEpoch, nowMs }: Moment): boolean {
  return missed.leaderEpoch === leaderEpoch && nowMs - missed.nowMs < rememberedMs
}
