/**
 * Checks that a partition never gives a committed offset to another record without a cut (`chain/cuts.ts`). It compares
 * each leader's segments with the high watermark of an earlier leader, so it needs no list of the ways to lose records.
 * It only reads, and therefore does not change what a seed does.
 */
import { recordedCuts } from '../../base/feature-levels.ts'
import { undecided } from '../../chain/cuts.ts'
import { type Cut, isRewritten, type Partition, partitionKey } from '../../chain/segment.ts'
import { offsetsTopicName } from '../../cluster/commands.ts'
import type { Engine } from '../../engine/engine.ts'

interface Committed {
  readonly end: number
  /** The leader epoch of the last record. */
  readonly leaderEpoch: number
  readonly cuts: readonly Cut[]
  readonly needsCuts: boolean
}

export class OffsetReuseChecker {
  /** By partition. */
  readonly #committed = new Map<string, Committed>()
  readonly #run: { count(what: string): void; broken(kind: string, text: string): void }

  constructor(run: { count(what: string): void; broken(kind: string, text: string): void }) {
    this.#run = run
  }

  /** Checks the partitions that the node leads, and remembers their high watermarks. */
  check(engine: Engine): void {
    const { metadata } = engine.node
    const needsCuts = metadata.featureLevel >= recordedCuts || metadata.byName.has(offsetsTopicName)
    for (const { id: topicId, name, partitions } of engine.topics()) {
      for (const { index, isReady, highWatermark: end } of partitions) {
        const record = isReady ? metadata.partition({ topicId, index }) : null
        if (record === null) continue
        const key = partitionKey({ topicId, index })
        const before = this.#committed.get(key)
        if (needsCuts && before?.needsCuts === true) this.#compare(`${name}-${index}`, before, record)
        const last = record.chain.findLast(({ base }) => base < end) ?? record
        this.#committed.set(key, { end, leaderEpoch: last.leaderEpoch, cuts: record.cuts ?? [], needsCuts })
      }
    }
  }

  #compare(name: string, before: Committed, { chain, cuts = [] }: Partition): void {
    // A rewritten segment may have the leader epoch of later records.
    const next = chain.find(segment => segment.leaderEpoch > before.leaderEpoch && !isRewritten(segment))
    if (next === undefined || next.base >= before.end) return
    this.#run.count('offsets reused')
    const isNew = (cut: Cut) => !before.cuts.some(old => old.leaderEpoch === cut.leaderEpoch && old.offset === cut.offset)
    if (cuts.some(cut => cut.offset !== undecided && cut.offset <= next.base && isNew(cut))) return
    this.#run.broken('offsets reused without a cut', `offsets ${next.base} to ${before.end - 1} of ${name}`)
  }
}
