/** Lets merges pass over segments that cannot be read, which would otherwise hold up all later ones of the partition. */
import type { Offset } from '../../base/ids.ts'
import type { Partition, Segment } from '../../chain/segment.ts'
import type { Clock } from '../../io/clock.ts'
import type { PartitionApi } from '../api/storage.ts'

/** The segments are tried again after this time, because they may have been repaired. */
const againMs = 3_600_000

export class DamagedRuns {
  readonly #clock: Clock
  readonly #last = new WeakMap<PartitionApi, { readonly end: Offset; readonly untilMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  note(partition: PartitionApi, run: readonly Segment[]): void {
    this.#last.set(partition, { end: run.at(-1)?.end as Offset, untilMs: this.#clock.monotonicMs() + againMs })
  }

  /** The partition's metadata as if the log began after the damage. The same object if there is none. */
  behind(partition: PartitionApi, record: Partition): Partition {
    const last = this.#last.get(partition)
    const isOver = last === undefined || last.untilMs <= this.#clock.monotonicMs() || last.end <= record.logStartOffset
    return isOver ? record : { ...record, logStartOffset: last.end }
  }
}
