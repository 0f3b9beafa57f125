/**
 * Merges small segments of a tiered topic that still have their replicas. The result is in both tiers too:
 *
 *     batches from the store ─┬─► new objects ────────────────────────┬─► mergeSealed
 *                             └─► new files ──► sent to the replicas ─┘
 *
 * A node that has all the segments does this, because their seal files have the producer state and the aborted
 * transactions. It need not be the leader, since the newest sealed segment is never merged.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { Partition, PartitionId, Segment } from '../../chain/segment.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { CopiedSegment } from '../../log/compaction/copied-segment.ts'
import type { NewSegment } from '../../log/compaction/new-segment.ts'
import { type CompactedSegment, SegmentDeleted } from '../../log/compaction/round.ts'
import type { SealBody } from '../../log/segments/seal-file.ts'
import type { PartitionApi, Topic } from '../api/storage.ts'
import { DamagedRuns } from '../rewriting/damaged-runs.ts'
import { commonHolders, localMergeRulesOf, nextMerge } from '../rewriting/merge-policy.ts'
import { beginMerge, type Rewritten, type SegmentRewriteDeps } from '../rewriting/rewrite.ts'
import { isTopicUnchanged } from '../tiering/deps.ts'

/** How the compactor, which owns the staging of replicas, takes part in a merge. */
export interface Staging {
  takeId(): Promise<SegmentId>
  discard(segment: NewSegment): Promise<void>
  /** Returns false or rejects with OVERLOADED only if its command can no longer be applied. */
  replace(made: CompactedSegment, uploaded: Rewritten, isWanted: (record: Partition) => boolean): Promise<boolean>
}

export class ReplicatedMerges {
  readonly damaged: DamagedRuns
  readonly #deps: SegmentRewriteDeps
  /** Partition metadata objects for which this node has no merge to do under these topic settings. */
  readonly #settled = new WeakMap<Partition, TopicSettings>()

  constructor(deps: SegmentRewriteDeps) {
    this.#deps = deps
    this.damaged = new DamagedRuns(deps.clock)
  }

  /** The segments that this node should merge now, or null. */
  dueIn(topic: Topic, partition: PartitionApi): readonly Segment[] | null {
    const { node, nodeId, replicas, configuredSettingsOf } = this.#deps
    const record = node().metadata.partition(partition)
    if (record === null || this.#settled.get(record) === topic.settings) return null
    const sound = this.damaged.behind(partition, record)
    const run = nextMerge(sound, localMergeRulesOf(configuredSettingsOf(topic)), 'replicated')
    const holders = commonHolders(run ?? [])
    if (run === null || (holders.find(one => one === run[0]?.writer) ?? Math.min(...holders)) !== nodeId) {
      this.#settled.set(sound, topic.settings)
      return null
    }
    // The result goes to the nodes that have the last segment. A merge is never urgent, so it waits for a repair or for
    // a node that is down, instead of leaving records with fewer replicas.
    const copies = run.at(-1)?.complete?.length ?? 0
    const isAtHand = ({ id, complete }: Segment) =>
      (complete ?? []).length <= copies &&
      replicas.find(id)?.replica.isFlushed === true &&
      replicas.checks?.isAvoided(id) !== true &&
      (complete ?? []).every(one => one === nodeId || node().isLive(one))
    return run.every(isAtHand) ? run : null
  }

  /** Returns whether the segments were replaced. */
  async merge(topic: Topic, partition: PartitionId, segments: readonly Segment[], staging: Staging): Promise<boolean> {
    const deps = this.#deps
    const { reads, rewrite } = beginMerge(deps, { partition, segments, isTieredMerge: true })
    const log = deps.replicas.logOf(partition)
    const summary = summaryOf(await this.#sealsOf(segments))
    const { base, leaderEpoch } = segments[0]!
    const segment = { id: await staging.takeId(), base, end: summary.end as Offset, leaderEpoch }
    const copy = new CopiedSegment(log, segment, topic.settings.indexIntervalBytes)
    const write = async () => {
      for (const { id } of segments) {
        for await (const batches of reads.batchesOf(id)) {
          await copy.add(batches)
          await rewrite.add(batches)
        }
      }
      const { checksum } = await copy.finish(summary)
      return { ...(await rewrite.finish(null)), checksum }
    }
    try {
      const uploaded = await write().catch(async error => {
        await copy.settle()
        await staging.discard(segment).catch(() => {})
        throw error
      })
      const made = { ...segment, ...uploaded, old: segments.map(({ id }) => id), gone: { records: 0, bytes: 0 } }
      // A segment's metadata object is replaced when it is released, moved or deleted.
      const isWanted = ({ chain }: Partition) =>
        isTopicUnchanged(deps, topic) && deps.isOpen() && segments.every(one => chain.includes(one))
      return await rewrite.replaceBy(() => staging.replace(made, uploaded, isWanted))
    } finally {
      await rewrite.end()
    }
  }

  /** Only the first and the last seal keep their producer state, because a long run may have many producers in each. */
  async #sealsOf(segments: readonly Segment[]): Promise<SealBody[]> {
    const seals: SealBody[] = []
    for (const [i, { id }] of segments.entries()) {
      const replica = this.#deps.replicas.find(id)?.replica
      if (replica === undefined) throw new SegmentDeleted()
      const { body } = await replica.holding(() => replica.seal())
      if (body.holes.length > 0) throw new TidelogError('CORRUPT', `${replica.logPath} lacks some of its records`)
      seals.push(i === 0 || i === segments.length - 1 ? body : { ...body, producers: [], producersAtBase: null })
    }
    return seals
  }
}

function summaryOf(seals: readonly SealBody[]): SealBody {
  const { base, producersAtBase } = seals[0]!
  const { maxTimestamp, maxTimestampBase } = seals.reduce((a, b) => (b.maxTimestamp > a.maxTimestamp ? b : a))
  return {
    ...seals.at(-1)!,
    base,
    producersAtBase,
    maxTimestamp,
    maxTimestampBase,
    aborted: seals.flatMap(({ aborted }) => aborted),
    knowsProducers: seals.every(one => one.knowsProducers),
    timesSettled: seals.every(one => one.timesSettled),
    hasExactTimes: seals.every(one => one.hasExactTimes),
    // Nothing is compacted, but a start recognizes the files of a staged replica by this field.
    cleanedTo: base,
  }
}
