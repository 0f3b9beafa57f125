/**
 * The format of a metadata snapshot in the object store (docs/formats/objects.md). It holds the file `metadata` as it
 * would be on disk at that moment, and the high watermark of every partition. A restore uses the watermarks to report
 * what it could not bring back.
 */
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { Offset, TopicId } from '../base/ids.ts'
import { flattenRope, type Rope, ropeFrom } from '../base/rope.ts'
import type { PartitionId } from '../chain/segment.ts'
import { fromFile, metadataFile, type SavedMetadata } from '../cluster/snapshot.ts'
import { offset } from '../cluster/state/record-schemas.ts'
import { decodeWhole, encodeWhole } from '../log/disk/whole-file.ts'
import { array, bytes, type Draft, int64, message, records, struct, tagged, uuid } from '../wire/messages/schema.ts'
import { onDisk } from '../wire/on-disk.ts'
import type { ClusterId } from './keys.ts'

const fields = {
  clusterId: uuid,
  /** The complete contents of the file `metadata`. */
  metadata: bytes,
  /**
   * The high watermarks of each topic that is not deleted, by partition. -1 if the node that took the snapshot did not
   * know the value.
   */
  highWatermarks: array(struct({ topicId: uuid, offsets: array(offset) })),
  /** The scrubber's next position, and the time at which it got there; -1 if it has not started. */
  scrubNext: tagged(0, 0, int64, -1),
  scrubbedAtMs: tagged(1, 0, int64, -1),
}

const head = { name: 'ClusterCopy', ...onDisk, versions: [0, 0] } as const
export const clusterSnapshot = message({ ...head, body: fields })
/**
 * Encodes the same bytes as `clusterSnapshot` without concatenating the chunks of the metadata file, which may have
 * tens of megabytes.
 */
const clusterSnapshotInPieces = message({ ...head, body: { ...fields, metadata: records } })

/** The scrubber's progress: `next` is the index of the next object to verify, among all objects in metadata order. */
export interface ScrubPosition {
  readonly next: number
  /** When the previous object was verified. */
  readonly atMs: number
}

export interface ClusterSnapshot {
  readonly clusterId: ClusterId
  readonly saved: SavedMetadata
  readonly highWatermark: (id: PartitionId) => number
  readonly scrubbed: ScrubPosition | null
}

export interface TopicWatermarks {
  readonly topicId: TopicId
  readonly offsets: readonly Offset[]
}

export function encodeClusterSnapshot(
  clusterId: ClusterId,
  file: Draft<typeof metadataFile>,
  highWatermarks: readonly TopicWatermarks[],
  scrubbed: ScrubPosition | null = null,
): { readonly body: Rope; readonly crc32c: number } {
  const metadata = ropeFrom(encodeWhole(metadataFile, file))
  const place = scrubbed === null ? {} : { scrubNext: scrubbed.next, scrubbedAtMs: scrubbed.atMs }
  const chunks = encodeWhole(clusterSnapshotInPieces, {
    clusterId: clusterId as TopicId,
    metadata,
    highWatermarks,
    ...place,
  })
  return { body: ropeFrom(chunks), crc32c: chunks.reduce((sum, chunk) => crc32c(chunk, sum), 0) }
}

/** Throws if the snapshot is invalid. `key` is used in the error message. */
export function decodeClusterSnapshot(body: Rope, key: string, clusterId: ClusterId): ClusterSnapshot {
  const snapshot = decodeWhole(flattenRope(body), key, clusterSnapshot)
  if (snapshot.clusterId !== clusterId) throw new TidelogError('CORRUPT', `${key} is of another cluster`)
  const known = new Map(snapshot.highWatermarks.map(({ topicId, offsets }) => [topicId, offsets]))
  return {
    clusterId,
    saved: fromFile(decodeWhole(snapshot.metadata, key, metadataFile)),
    highWatermark: ({ topicId, index }) => known.get(topicId)?.[index] ?? -1,
    scrubbed: snapshot.scrubNext < 0 ? null : { next: snapshot.scrubNext, atMs: snapshot.scrubbedAtMs },
  }
}
