/**
 * Checks that a partition never gives a committed offset to another record without a cut (`chain/cuts.ts`). It compares
 * each leader's segments with the high watermark of an earlier leader, so it needs no list of the ways to lose records.
 * It only reads, and therefore does not change what a seed does.
 */
import type { TopicId } from '../../src/base/ids.ts'
import { undecided } from '../../src/chain/cuts.ts'
import { type Cut, isRewritten, type Partition, partitionKey } from '../../src/chain/segment.ts'
import { offsetsTopicName } from '../../src/cluster/commands.ts'
import type { Metadata } from '../../src/cluster/metadata.ts'
import type { Storage } from '../../src/engine/api/storage.ts'

interface Committed {
  readonly end: number
  /** The leader epoch of the last record. */
  readonly leaderEpoch: number
  readonly cuts: readonly Cut[]
  readonly cluster: Cluster
}

interface Cluster extends Pick<Metadata, 'restoredFrom' | 'isStateless'> {
  /** The id of the groups' topic. */
  readonly groups: TopicId | undefined
}

interface Run {
  count(what: string): void
  broken(kind: string, text: string): void
}

export class OffsetReuseChecker {
  /** By partition. */
  readonly #committed = new Map<string, Committed>()
  readonly #run: Run

  constructor(run: Run) {
    this.#run = run
  }

  /** Checks the partitions that the node leads, and remembers their high watermarks. */
  check(storage: Pick<Storage, 'topics'>, metadata: Metadata): void {
    const { restoredFrom, isStateless, byName } = metadata
    const cluster = { restoredFrom, isStateless, groups: byName.get(offsetsTopicName) }
    for (const { id: topicId, name, partitions } of storage.topics()) {
      for (const { index, isReady, highWatermark: end } of partitions) {
        const record = isReady ? metadata.partition({ topicId, index }) : null
        if (record === null) continue
        const key = partitionKey({ topicId, index })
        const before = this.#committed.get(key)
        if (before !== undefined && needsCuts(before.cluster, cluster))
          this.#compare(`${name}-${index}`, before, record)
        const last = record.chain.findLast(({ base }) => base < end) ?? record
        this.#committed.set(key, { end, leaderEpoch: last.leaderEpoch, cuts: record.cuts ?? [], cluster })
      }
    }
  }

  /** For a stateless cluster whose store is replaced by a backup. It cannot notice that, and its groups go back too. */
  forget(): void {
    this.#committed.clear()
  }

  #compare(name: string, before: Committed, { chain, cuts = [] }: Partition): void {
    // A rewritten segment may have the leader epoch of later records.
    const next = chain.find(segment => segment.leaderEpoch > before.leaderEpoch && !isRewritten(segment))
    if (next === undefined || next.base >= before.end) return
    this.#run.count('offsets reused')
    const isNew = (cut: Cut) =>
      !before.cuts.some(old => old.leaderEpoch === cut.leaderEpoch && old.offset === cut.offset)
    if (cuts.some(cut => cut.offset !== undecided && cut.offset <= next.base && isNew(cut))) return
    this.#run.broken('offsets reused without a cut', `offsets ${next.base} to ${before.end - 1} of ${name}`)
  }
}

/** Whether a loss between the two states must have a cut. */
function needsCuts(before: Cluster, now: Cluster): boolean {
  if (now.restoredFrom === before.restoredFrom) return true
  // A restore without groups needs none, and a stateless cluster returns to a single moment, with its groups.
  return now.groups !== undefined && now.groups === before.groups && !now.isStateless
}
