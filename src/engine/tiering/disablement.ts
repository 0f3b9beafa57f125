/**
 * Handles topics whose tiered storage was disabled. For each segment that nodes still have on disk, the uploaded
 * objects are removed from the metadata and then deleted (`cleaner.ts`). Segments that only the object store had were
 * deleted with the config change (`config/tiering-rules.ts`).
 *
 * Only the topic's owner can ask for that, in the topic's own configs. A topic that merely lost a broker's default for
 * `remote.storage.enable` keeps its objects until retention deletes them.
 *
 * The store may have the only intact copy of a segment. Such corruption on disk can go unnoticed in the metadata,
 * because reads fall back to the store. So a local replica is fully read and verified first.
 */
import { systemCode, TidelogError } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import { hasChecksum, isDiskless, type PartitionId, type Segment } from '../../chain/segment.ts'
import { deletesOnDisable } from '../../config/tiering-rules.ts'
import { WorkSliceCounter } from '../../io/steps.ts'
import { sumOfFile } from '../../log/compaction/file-sum.ts'
import type { Topic } from '../api/storage.ts'
import { isTopicUnchanged, proposeOrNull, type TieringDeps, type TieringTask } from './deps.ts'
import { holdersOf } from './upload-queue.ts'

export class TieringDisablement implements TieringTask {
  readonly name = 'disabling tiered storage for topics'
  readonly #deps: TieringDeps
  /**
   * Segments that stay in the object store because the local replica is incomplete. They are checked again after a
   * restart.
   */
  readonly #kept = new Set<SegmentId>()

  constructor(deps: TieringDeps) {
    this.#deps = deps
  }

  async check(): Promise<void> {
    const { topics, node, lifetime } = this.#deps
    const meter = new WorkSliceCounter()
    for (const topic of topics()) {
      if (topic.internal || topic.settings.isTiered || topic.settings.flush === 'store') continue
      for (const { index } of topic.partitions) {
        const id = { topicId: topic.id, index }
        const chain = node().metadata.partition(id)?.chain ?? []
        if (isDisabledByOwner(topic) || chain.some(isDiskless)) await this.#leave(id, topic)
        if (meter.isFullWith(chain.length + 1)) await lifetime.sleep(0)
      }
    }
  }

  /**
   * Removes the partition's uploaded objects from the metadata. Stops at any concurrent change of the partition or of
   * the topic's configs; the next scan decides again.
   */
  async #leave(id: PartitionId, topic: Topic): Promise<void> {
    for (const segment of this.#due(id)) {
      if (!(await this.#isWhole(id, segment))) {
        this.#kept.add(segment.id)
        const what = `tiered storage is disabled for ${topic.name}-${id.index}, except for offsets ${segment.base} to ${(segment.end ?? 0) - 1}: this disk lacks some of them`
        this.#deps.report({ event: 'archive problem', what })
        continue
      }
      if (!isTopicUnchanged(this.#deps, topic)) return
      const version = this.#deps.node().metadata.partition(id)?.version ?? -1
      const about = { topicId: id.topicId, partition: id.index, version, segment: segment.id }
      if ((await proposeOrNull(this.#deps, { do: 'forgetArchive', ...about }))?.ok !== true) return
    }
  }

  /** The segments whose local replica this node must verify before their objects are deleted. One node verifies each. */
  #due(id: PartitionId): readonly Segment[] {
    const { node, nodeId, replicas } = this.#deps
    const { metadata } = node()
    const record = metadata.partition(id)
    if (record === null) return []
    const isFlushed = (segment: SegmentId) =>
      replicas.logOf(id).replicas.find(one => one.id === segment)?.isFlushed === true
    return record.chain.filter(
      segment =>
        segment.state === 'sealed' &&
        segment.archive.length > 0 &&
        !isDiskless(segment) &&
        (segment.complete ?? []).length >= segment.ackQuorum &&
        !this.#kept.has(segment.id) &&
        holdersOf(metadata, record, segment)[0] === nodeId &&
        isFlushed(segment.id),
    )
  }

  async #isWhole(id: PartitionId, segment: Segment): Promise<boolean> {
    const { replicas, compute, lifetime } = this.#deps
    const log = replicas.logOf(id)
    const replica = log.replicas.find(one => one.id === segment.id)
    if (replica?.isFlushed !== true) return false
    try {
      // Check that the file still exists, because a deleted file stays readable while it is open.
      const names = await log.logManager.io.disk.list(log.folder)
      if (!names.some(name => replica.logPath.endsWith(`/${name}`))) return false
      const { bytes, checksum } = await sumOfFile(replica, log, compute, () => lifetime.check())
      return bytes === segment.bytes && (!hasChecksum(segment) || checksum === segment.checksum)
    } catch (error) {
      if (systemCode(error) === 'ENOENT' || (error instanceof TidelogError && error.code === 'CORRUPT')) return false
      throw error
    }
  }
}

const isDisabledByOwner = ({ configs }: Topic) => configs.has('remote.storage.enable') || deletesOnDisable(configs)
