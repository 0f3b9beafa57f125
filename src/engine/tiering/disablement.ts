/**
 * Topics that have left the object store: what is there of their segments is forgotten, and then deleted (`cleaner.ts`), where nodes have
 * them. What only the store had went with the change of the topic's configs (`tiering-rules.ts`).
 *
 * The store may have the only sound copy: readers are given that, and the record does not tell. So a disk's copy is read first, all of it.
 */
import { systemCode, TidelogError } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import { hasChecksum, isStored, type PartitionId, type Segment } from '../../chain/segment.ts'
import { untiering } from '../../cluster/commands.ts'
import { StepMeter } from '../../io/steps.ts'
import { sumOfFile } from '../../log/compaction/file-sum.ts'
import type { Topic } from '../api/storage.ts'
import { type ArchiveParts, type ArchiveTask, decided, isAsBefore } from './parts.ts'
import { holdersOf } from './upload-queue.ts'

export class Leaver implements ArchiveTask {
  readonly name = 'disabling tiered storage for topics'
  readonly #parts: ArchiveParts
  /** Segments that stay there, as this disk lacks some of them. Another life looks again. */
  readonly #kept = new Set<SegmentId>()

  constructor(parts: ArchiveParts) {
    this.#parts = parts
  }

  /** The level is raised when a topic leaves: a start of this program alone must not keep anybody from going back to the one before. */
  async look(): Promise<void> {
    const { topics, node, life } = this.#parts
    const meter = new StepMeter()
    if (node().metadata.featureLevel < untiering) return
    for (const topic of topics()) {
      if (topic.internal || topic.settings.isTiered || topic.settings.flush === 'store') continue
      for (const { index } of topic.partitions) {
        const id = { topicId: topic.id, index }
        await this.#leave(id, topic)
        if (meter.isFullWith(node().metadata.partition(id)?.chain.length ?? 1)) await life.sleep(0)
      }
    }
  }

  /** Whatever else changes the partition or the topic's configs meanwhile ends it: the next look decides anew. */
  async #leave(id: PartitionId, topic: Topic): Promise<void> {
    for (const segment of this.#due(id)) {
      if (!(await this.#isWhole(id, segment))) {
        this.#kept.add(segment.id)
        const what = `tiered storage is disabled for ${topic.name}-${id.index}, except for offsets ${segment.base} to ${(segment.end ?? 0) - 1}: this disk lacks some of them`
        this.#parts.report({ event: 'archive problem', what })
        continue
      }
      if (!isAsBefore(this.#parts, topic)) return
      const version = this.#parts.node().metadata.partition(id)?.version ?? -1
      const about = { topicId: id.topicId, partition: id.index, version, segment: segment.id }
      if ((await decided(this.#parts, { do: 'forgetArchive', ...about }))?.ok !== true) return
    }
  }

  /** Each is one node's to look at, which has its file. */
  #due(id: PartitionId): readonly Segment[] {
    const { node, nodeId, copies } = this.#parts
    const { metadata } = node()
    const record = metadata.partition(id)
    if (record === null) return []
    const isFlushed = (segment: SegmentId) =>
      copies.logOf(id).copies.find(one => one.id === segment)?.isFlushed === true
    return record.chain.filter(
      segment =>
        segment.state === 'sealed' &&
        segment.archive.length > 0 &&
        !isStored(segment) &&
        (segment.complete ?? []).length >= segment.ackQuorum &&
        !this.#kept.has(segment.id) &&
        holdersOf(metadata, record, segment)[0] === nodeId &&
        isFlushed(segment.id),
    )
  }

  async #isWhole(id: PartitionId, segment: Segment): Promise<boolean> {
    const { copies, compute, life } = this.#parts
    const log = copies.logOf(id)
    const copy = log.copies.find(one => one.id === segment.id)
    if (copy?.isFlushed !== true) return false
    try {
      // One that was removed can be read as long as somebody has it open.
      const names = await log.store.io.disk.list(log.folder)
      if (!names.some(name => copy.logPath.endsWith(`/${name}`))) return false
      const { bytes, checksum } = await sumOfFile(copy, log, compute, () => life.check())
      return bytes === segment.bytes && (!hasChecksum(segment) || checksum === segment.checksum)
    } catch (error) {
      if (systemCode(error) === 'ENOENT' || (error instanceof TidelogError && error.code === 'CORRUPT')) return false
      throw error
    }
  }
}
