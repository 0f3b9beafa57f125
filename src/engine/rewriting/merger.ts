/**
 * Merges adjacent small segments that are only in the object store (`merge-policy.ts`). Segments that a journal
 * takeover has left in shared objects are rewritten into their own objects too. Each partition's leader does this, for a
 * few partitions at a time. Batches are copied unchanged. The merger also removes a partition's last expired records
 * from the object store (`expired.ts`).
 */

import { forEachConcurrently } from '../../base/concurrently.ts'
import { isClosed } from '../../base/errors.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { isDiskless, type Partition, type PartitionId, type Segment } from '../../chain/segment.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { isStoreError } from '../../io/object-store.ts'
import { WorkSliceCounter } from '../../io/steps.ts'
import { emptyBatchesOf } from '../../log/compaction/empty-batches.ts'
import { SegmentDeleted } from '../../log/compaction/round.ts'
import { isOfObject } from '../../objects/directory.ts'
import type { PartitionApi, Topic } from '../api/storage.ts'
import { isTopicUnchanged, proposeOrNull, type TieringTask } from '../tiering/deps.ts'
import { DamagedRuns } from './damaged-runs.ts'
import { type Expired, expiredInStore } from './expired.ts'
import { mergeRulesOf, mergesTiered, nextMerge } from './merge-policy.ts'
import { beginMerge, type SegmentRewriteDeps } from './rewrite.ts'

/** Each merge has one request in flight and one object in memory. Merges share eight connections with uploads. */
const partitionsAtOnce = 4
const failedAgainMs = 60_000
const damagedAgainMs = 3_600_000

interface Due {
  readonly topic: Topic
  readonly partition: PartitionApi
}

export class SegmentMerger implements TieringTask {
  readonly name = 'merging segments in the object store'
  readonly #deps: SegmentRewriteDeps
  /**
   * Partition metadata objects for which no merge can become due under these topic settings, however much time passes.
   */
  readonly #settled = new WeakMap<Partition, TopicSettings>()
  readonly #postponed = new WeakMap<PartitionApi, number>()
  readonly #damaged: DamagedRuns
  #isStoreAway = false

  constructor(deps: SegmentRewriteDeps) {
    this.#deps = deps
    this.#damaged = new DamagedRuns(deps.clock)
  }

  async check(): Promise<void> {
    const { topics, lifetime } = this.#deps
    const meter = new WorkSliceCounter()
    const due: Due[] = []
    for (const topic of topics()) {
      for (const partition of topic.partitions) {
        if (this.#runOf({ topic, partition }) !== null) due.push({ topic, partition })
        if (meter.isFullWith(1)) await lifetime.sleep(0)
      }
    }
    this.#isStoreAway = false
    await forEachConcurrently(partitionsAtOnce, due, one => this.#mergeAll(one))
  }

  #runOf({ topic, partition }: Due): readonly Segment[] | Expired | null {
    const { node, clock, isOpen, configuredSettingsOf } = this.#deps
    if (!knowsProducers(partition) || !isOpen() || !isTopicUnchanged(this.#deps, topic)) return null
    const record = node().metadata.partition(partition)
    if (record === null || this.#settled.get(record) === topic.settings) return null
    if ((this.#postponed.get(partition) ?? 0) > clock.monotonicMs()) return null
    const expired = expiredInStore(node().metadata, record)
    if (expired !== null) return expired
    const rules = mergeRulesOf(configuredSettingsOf(topic))
    const sound = this.#damaged.behind(partition, record)
    const run = nextMerge(sound, rules) ?? (mergesTiered(topic) ? nextMerge(sound, rules, 'released') : null)
    if (run === null) this.#settled.set(sound, topic.settings)
    return run
  }

  async #mergeAll(due: Due): Promise<void> {
    const { clock, report } = this.#deps
    let run = this.#runOf(due)
    try {
      for (; run !== null && !this.#isStoreAway; run = this.#runOf(due)) {
        if (!(await ('segment' in run ? this.#erase(due, run) : this.#merge(due, run)))) return
      }
    } catch (error) {
      if (error instanceof SegmentDeleted) return
      if (isClosed(error) || error instanceof InvariantViolation || !(error instanceof Error)) throw error
      // Store outages are reported separately, and the next scan retries.
      if (isStoreError(error)) {
        this.#isStoreAway = true
        return
      }
      if (isOfObject(error) && run !== null && !('segment' in run)) this.#damaged.note(due.partition, run)
      else
        this.#postponed.set(due.partition, clock.monotonicMs() + (isOfObject(error) ? damagedAgainMs : failedAgainMs))
      const what = `segments of ${due.topic.name}-${due.partition.index} were not merged: ${error.message}`
      report({ event: 'archive problem', what })
    }
  }

  async #erase(due: Due, { segment, isOnDisks }: Expired): Promise<boolean> {
    if (!isOnDisks) return this.#merge(due, [segment], true)
    const version = this.#deps.node().metadata.partition(due.partition)?.version ?? -1
    const about = { topicId: due.topic.id, partition: due.partition.index, version, segment: segment.id }
    return (await proposeOrNull(this.#deps, { do: 'forgetArchive', ...about }))?.ok === true
  }

  async #merge({ topic, partition }: Due, segments: readonly Segment[], isExpired = false): Promise<boolean> {
    const deps = this.#deps
    const id: PartitionId = { topicId: topic.id, index: partition.index }
    const isTieredMerge = !isExpired && !segments.some(isDiskless)
    const { reads, rewrite } = beginMerge(deps, { partition: id, segments, isTieredMerge })
    try {
      for (const segment of segments) {
        const all = isExpired ? emptyBatchesOf(segment) : reads.batchesOf(segment.id)
        for await (const batches of all) await rewrite.add(batches)
      }
      const cleanedTo = isExpired ? (segments.at(-1)?.end ?? null) : null
      return await rewrite.replace(cleanedTo, () => knowsProducers(partition) && isTopicUnchanged(deps, topic))
    } finally {
      await rewrite.end()
    }
  }
}

/**
 * Whether this node leads the partition and has its producer state. A new leader requests that state by the id of the
 * newest sealed segment, so the segment must not be replaced until then.
 */
const knowsProducers = (partition: PartitionApi) => partition.isReady && partition.lastStableOffset !== null
