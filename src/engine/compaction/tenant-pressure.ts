/**
 * Compacts the topics of a tenant sooner as it nears its limit on bytes. The ordinary rules wait for more records, which
 * a full tenant cannot write.
 */
import type { Offset } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import type { CompactionRules, SealedSegment } from '../../log/compaction/plan.ts'
import type { PartitionApi, Topic } from '../api/storage.ts'

/** `stuck` is like `full`, and asks for a round even if the log is clean, because its tombstones may have expired. */
export type Pressure = 'none' | 'near' | 'full' | 'stuck'

const nearShare = 0.7
const nearDirtyRatio = 0.1
const restMsMin = 1000
const restMsMax = 86_400_000

export class TenantPressure {
  readonly #clock: Clock
  /** When each partition's last round ended. `restMs` doubles with each round that removes nothing. */
  readonly #rounds = new WeakMap<PartitionApi, { readonly atMs: number; readonly restMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  on({ fullness, settings }: Topic, partition: PartitionApi): Pressure {
    if (fullness() < 1) return fullness() < nearShare ? 'none' : 'near'
    const last = this.#rounds.get(partition)
    if (last === undefined) return 'stuck'
    const restMs = Math.min(Math.max(settings.deleteRetentionMs, last.restMs), restMsMax)
    return this.#clock.monotonicMs() - last.atMs > restMs ? 'stuck' : 'full'
  }

  noteRound(topic: Topic, partition: PartitionApi, removedRecords: number): void {
    const before =
      this.on(topic, partition) === 'stuck' && removedRecords === 0 ? this.#rounds.get(partition) : undefined
    this.#rounds.set(partition, { atMs: this.#clock.monotonicMs(), restMs: before ? 2 * before.restMs : restMsMin })
  }
}

export function rulesUnder(pressure: Pressure, rules: CompactionRules): CompactionRules {
  if (pressure === 'none') return rules
  const minDirtyRatio = pressure === 'near' ? Math.min(rules.minDirtyRatio, nearDirtyRatio) : 0
  return { ...rules, minDirtyRatio, takesNewest: true }
}

/** A round needs a dirty offset, so a stuck partition's last one counts as dirty. */
export function segmentsUnder(pressure: Pressure, sealed: readonly SealedSegment[]): readonly SealedSegment[] {
  const last = sealed.at(-1)
  if (pressure !== 'stuck' || last === undefined || last.cleanedTo < last.end) return sealed
  return sealed.with(-1, { ...last, cleanedTo: (last.end - 1) as Offset })
}
