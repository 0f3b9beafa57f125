/**
 * Staged replicas: complete segments that compaction has written beside their source segments, and that the metadata
 * does not list yet. When the partition's metadata lists one, it becomes an ordinary replica, in the same step in which
 * reads stop using the old segments. Until then nothing depends on it, and it may be discarded.
 *
 * A crash leaves the files. The next incarnation finds them, and discards those that the metadata does not list once
 * the metadata is current (at its first lease). By then, every proposal of the previous incarnation has been accepted
 * or is permanently refused.
 */
import type { Offset, SegmentId } from '../base/ids.ts'
import type { Partition, PartitionId, Segment } from '../chain/segment.ts'
import type { Disk } from '../io/disk.ts'
import { folderOfPartition, segmentPath } from '../log/disk/paths.ts'
import type { FileNow } from '../log/files-now.ts'
import { removeSegmentFiles } from '../log/flushing/partition-files.ts'
import type { FileDescriptorCache } from '../log/segments/descriptors.ts'

export interface Staged {
  readonly partition: PartitionId
  readonly id: SegmentId
  readonly base: Offset
}

export interface StagedDeps {
  readonly disk: Disk
  readonly descriptors: FileDescriptorCache
}

export class StagedReplicas {
  /** Whether a restore may still fall back to the partition's staged replicas. */
  isUnsettled: (partition: PartitionId) => boolean = () => false
  readonly #deps: StagedDeps
  readonly #staged = new Map<SegmentId, Staged>()
  /** Staged replicas that the previous incarnation left, or whose removal has failed, as on a full disk. */
  readonly #former = new Map<SegmentId, Staged>()

  constructor(deps: StagedDeps) {
    this.#deps = deps
  }

  /** Stages a replica whose files are complete and durable. */
  add(staged: Staged): void {
    this.#staged.set(staged.id, staged)
  }

  /** Keeps a compacted segment that was found at startup, until the metadata shows whether it was accepted. */
  addFormer(staged: Staged): void {
    this.add(staged)
    this.#former.set(staged.id, staged)
  }

  has(id: SegmentId): boolean {
    return this.#staged.has(id)
  }

  /** Backups include staged files, because the journal may already have a command that refers to them. */
  filesNow(): FileNow[] {
    return [...this.#staged.values()].flatMap(({ partition, ...segment }) => {
      const path = segmentPath(folderOfPartition(partition.topicId, partition.index), segment)
      return ['log', 'seal'].map(ending => ({ path: `${path}.${ending}`, end: null, bytes: 0 }))
    })
  }

  /** Removes and returns the staged segments that the partition's metadata now lists. */
  take(record: Partition | null): readonly Segment[] {
    if (this.#staged.size === 0 || record === null) return none
    const named = record.chain.filter(({ id }) => this.#staged.has(id))
    for (const { id } of named) this.#forget(id)
    return named
  }

  /** Removes a staged replica's files, unless `take` has already made it an ordinary replica. */
  async discard(staged: Staged): Promise<void> {
    if (!this.#staged.has(staged.id)) return
    this.#forget(staged.id)
    await removeStaged(this.#deps, staged).catch(error => {
      this.#former.set(staged.id, staged)
      throw error
    })
  }

  /**
   * Discards the staged replicas that the previous incarnation left. Call it only when the metadata is current
   * (`Chain.isCurrent`) and `take` has seen the metadata of all partitions, except those that a restore has not settled.
   */
  async discardFormer(): Promise<void> {
    for (const [id, staged] of [...this.#former]) {
      if (!this.#former.has(id) || this.isUnsettled(staged.partition)) continue
      this.#staged.delete(id)
      await removeStaged(this.#deps, staged)
      // If the removal failed, the entry stays and the next call retries.
      this.#former.delete(id)
    }
  }

  #forget(id: SegmentId): void {
    this.#staged.delete(id)
    this.#former.delete(id)
  }
}

const none: readonly Segment[] = []

/**
 * Removes the files of a staged replica, even an unfinished one. If the topic is deleted, the folder is removed with
 * its last file.
 */
export async function removeStaged(deps: StagedDeps, { partition, ...segment }: Staged): Promise<void> {
  const folder = folderOfPartition(partition.topicId, partition.index)
  const path = segmentPath(folder, segment)
  await removeSegmentFiles(deps, folder, [`${path}.log.tmp`, `${path}.seal.tmp`, `${path}.log`], [`${path}.seal`])
}
