/**
 * Local retention: deletes the local replicas of old segments that are in the object store. This order protects the
 * last copy of the data:
 *
 * 1. The whole segment is uploaded and read back (`uploader.ts`).
 * 2. A metadata snapshot in the store records the upload.
 * 3. The objects are checked to still exist. Days may have passed since step 2, in which the bucket may have been
 *    emptied or may have expired objects.
 * 4. The metadata records that no node has to keep the segment.
 * 5. The files are deleted.
 *
 * The newest sealed segment stays, because its seal file has the producer state with which the open segment begins.
 */

import {
  isUploaded,
  type PartitionId,
  type Partition as PartitionRecord,
  type Segment,
  uploadedBytes,
} from '../../chain/segment.ts'
import { deletionTimeMs } from '../../io/clock.ts'
import { isStoreError } from '../../io/object-store.ts'
import { WorkSliceCounter } from '../../io/steps.ts'
import { retainedFrom } from '../../log/retention.ts'
import { isOfObject } from '../../objects/directory.ts'
import type { SegmentFacts, Topic } from '../api/storage.ts'
import {
  isTopicUnchanged,
  type MetadataSnapshotsView,
  proposeOrNull,
  type TieringDeps,
  type TieringTask,
} from './deps.ts'
import { directoryOf, type ReferencedObject } from './referenced-object.ts'

export class LocalRetention implements TieringTask {
  readonly name = 'local retention'
  readonly #deps: TieringDeps
  readonly #snapshots: Pick<MetadataSnapshotsView, 'saysUploaded'>
  readonly #onSuspect: (named: ReferencedObject) => void
  /** Partition metadata objects in which no segment can become due for local deletion, however much time passes. */
  readonly #settled = new WeakSet<PartitionRecord>()

  /**
   * `onSuspect` is called if an object seems to be missing or corrupt. The local files that could replace it are kept.
   */
  constructor(
    deps: TieringDeps,
    snapshots: Pick<MetadataSnapshotsView, 'saysUploaded'>,
    onSuspect: (named: ReferencedObject) => void,
  ) {
    this.#deps = deps
    this.#snapshots = snapshots
    this.#onSuspect = onSuspect
  }

  async check(): Promise<void> {
    try {
      await this.#releaseAll()
    } catch (error) {
      // A store outage is reported separately, and the next scan retries.
      if (!isStoreError(error)) throw error
    }
  }

  async #releaseAll(): Promise<void> {
    const { topics, node, lifetime } = this.#deps
    const meter = new WorkSliceCounter()
    for (const topic of topics()) {
      if (!hasLocalRetention(topic)) continue
      for (const { index } of topic.partitions) {
        const id = { topicId: topic.id, index }
        const record = node().metadata.partition(id)
        if (record === null || this.#settled.has(record)) continue
        await this.#release(topic, id, this.#due(topic, id, record))
        if (meter.isFullWith(record.chain.length)) await lifetime.sleep(0)
      }
    }
  }

  #due({ settings, partitions }: Topic, id: PartitionId, record: PartitionRecord): Segment[] {
    const newest = record.chain.findLast(({ end }) => end !== null)
    const uploaded = record.chain.filter(one => one !== newest && one.replicas.length > 0 && isWhole(one))
    if (uploaded.length === 0) {
      this.#settled.add(record)
      return []
    }
    const facts = partitions[id.index]?.segments() ?? []
    const { localRetentionMs: retentionMs, localRetentionBytes: retentionBytes } = settings
    const start = localStart(facts, record, { retentionMs, retentionBytes }, deletionTimeMs(this.#deps.clock))
    return uploaded.filter(one => one.end !== null && one.end <= start && this.#snapshots.saysUploaded(id, one.id))
  }

  /**
   * Releases the local replicas of uploaded segments for deletion. Stops at any concurrent change of the partition or
   * of the topic's configs; the next scan decides again.
   */
  async #release(topic: Topic, { topicId, index }: PartitionId, segments: readonly Segment[]): Promise<void> {
    const { node } = this.#deps
    for (const { id: segment, archive } of segments) {
      if (!(await this.#areThere({ topicId, index }, archive))) continue
      const version = node().metadata.partition({ topicId, index })?.version
      if (version === undefined || !isTopicUnchanged(this.#deps, topic)) return
      const command = { do: 'releaseCopies', topicId, partition: index, version, segment } as const
      if ((await proposeOrNull(this.#deps, command))?.ok !== true) return
    }
  }

  async #areThere(partition: PartitionId, archive: Segment['archive']): Promise<boolean> {
    for (const range of archive) {
      try {
        await directoryOf(this.#deps, { partition, range })
      } catch (error) {
        if (!isOfObject(error)) throw error
        this.#onSuspect({ partition, range })
        return false
      }
    }
    return true
  }
}

function hasLocalRetention({ settings }: Topic): boolean {
  const isInStore = settings.isTiered || settings.flush === 'store'
  return isInStore && (settings.localRetentionMs >= 0 || settings.localRetentionBytes >= 0)
}

/** The lowest offset that local retention must keep on disk. */
function localStart(
  facts: readonly SegmentFacts[],
  { logStartOffset, chain }: PartitionRecord,
  rules: { readonly retentionMs: number; readonly retentionBytes: number },
  nowMs: number,
) {
  const onDisk = facts.flatMap((segment, i) => {
    const { base, end, bytes, maxTimestamp, place, state } = segment
    if (end === null || state === 'deleting' || place === 'store') return []
    return [{ base, end, bytes, maxTimestamp, sealedAtMs: chain[i + 1]?.createdAtMs ?? nowMs }]
  })
  const open = facts.findLast(({ end }) => end === null)
  return retainedFrom(onDisk, open?.bytes ?? 0, logStartOffset, rules, nowMs)
}

/**
 * Whether the whole segment is uploaded. False if corruption left a hole in the upload, because the local files may
 * then have more than the store.
 */
function isWhole(segment: Segment): boolean {
  return segment.state === 'sealed' && isUploaded(segment) && uploadedBytes(segment) === segment.bytes
}
