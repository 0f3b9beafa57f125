/**
 * Decides when a partition without new records gets a round for its tombstones. Only the batches state when those are
 * due, so this node knows it from its last round. After a start or a leader change, it first reads the segments.
 */
import { type Clock, deletionTimeMs } from '../../io/clock.ts'
import type { Plan } from '../../log/compaction/plan.ts'
import type { Horizon } from '../../log/compaction/round.ts'
import type { PartitionApi } from '../api/storage.ts'

interface Known {
  horizon: Horizon | null
  /** The earliest monotonic time of the next round for tombstones. Rounds are spaced, as each reads the whole log. */
  notBeforeMs: number
}

/** The longest wait before reading a partition to find its horizon. An ordinary round may find it first, for free. */
const readAfterMsMax = 600_000

export class TombstoneSchedule {
  readonly #clock: Clock
  readonly #waitMs: number
  readonly #known = new WeakMap<PartitionApi, Known>()

  /** With an infinite `waitMs`, tombstones go only in ordinary rounds. */
  constructor(clock: Clock, waitMs: number) {
    this.#clock = clock
    this.#waitMs = waitMs
  }

  /** Whether the clean segments need a round, or must be read because their horizon is unknown. */
  isDue(partition: PartitionApi, clean: Plan): boolean {
    const nowMs = deletionTimeMs(this.#clock)
    if (!Number.isFinite(this.#waitMs) || !Number.isFinite(nowMs)) return false
    const known = this.#of(partition)
    const dueMs = this.isKnown(partition, clean) ? (known.horizon as Horizon).dueMs : nowMs
    return dueMs <= nowMs && this.#clock.monotonicMs() >= known.notBeforeMs
  }

  isKnown(partition: PartitionApi, { dirtyFrom }: Plan): boolean {
    return (this.#of(partition).horizon?.end ?? -1) >= dirtyFrom
  }

  noteRound(partition: PartitionApi, plan: Plan, horizon: Horizon | null): void {
    if (horizon === null) this.#known.delete(partition)
    else if (!isForTombstones(plan)) this.#known.set(partition, { horizon, notBeforeMs: 0 })
    else this.#known.set(partition, { horizon, notBeforeMs: this.#clock.monotonicMs() + this.#waitMs })
  }

  /** Notes the result of reading the clean segments. */
  noteRead(partition: PartitionApi, horizon: Horizon | null): void {
    if (horizon === null) this.#known.delete(partition)
    else this.#of(partition).horizon = horizon
  }

  #of(partition: PartitionApi): Known {
    const notBeforeMs = this.#clock.monotonicMs() + Math.min(this.#waitMs, readAfterMsMax)
    const known = this.#known.get(partition) ?? { horizon: null, notBeforeMs }
    this.#known.set(partition, known)
    return known
  }
}

export const isForTombstones = ({ segments, dirtyFrom }: Plan): boolean => dirtyFrom === segments.at(-1)?.end
