/**
 * What crash recovery finds about one segment in the checkpoint table and the journal. It is kept here until the
 * partition's log takes it over (`recovery.ts`).
 */

import type { Offset, Position, SegmentId, TopicId } from '../../base/ids.ts'
import type { JournalFile } from '../journal/journal-files.ts'
import type { entryKinds } from '../journal/journal-format.ts'
import { toProducers } from '../producers/producer-schema.ts'
import type { ProducerState } from '../producers/producers.ts'
import type { AbortedRange } from '../producers/transactions.ts'
import {
  type CheckpointEntry,
  type CheckpointRow,
  type Held,
  type Progress,
  toAborted,
  toHeld,
  toPoints,
} from '../segments/checkpoint.ts'
import type { ReplicaFacts } from '../segments/replica-facts.ts'
import type { IndexPoint } from '../segments/segment-index.ts'

/** The position in the journal of a batch that its segment file may lack. */
export interface FoundBatch {
  readonly base: Offset
  readonly end: Offset
  readonly length: number
  readonly file: JournalFile
  readonly position: number
  /** The batch's position in the `ReplayCache`, which keeps short batches in memory during recovery. */
  readonly keptAt: number
}

/** What recovery found about this node's replica of one segment. */
export interface FoundSegment {
  progress: Progress | null
  points: IndexPoint[]
  /**
   * The complete producer state, from the checkpoint table or from an entry with `allProducers`. Null if there is
   * neither.
   */
  producersInTable: readonly ProducerState[] | null
  /** The producer states that later checkpoint entries recorded on top of `producersInTable`, in order. */
  producersSince: ProducerState[]
  /** Transactions whose abort marker is in the file. */
  aborted: AbortedRange[]
  batches: FoundBatch[]
  /** Offsets of batches that are known to be lost, in order. */
  lost: { readonly base: Offset; readonly end: Offset }[]
  /**
   * The end of the uncommitted batches beyond `progress` that bypassed the journal, so that only the segment file has
   * them.
   */
  held: Held | null
  /** The log was once durable up to this offset, so any missing lower offset is lost. */
  knownEnd: Offset
  /**
   * How many corrupt journal ranges of unknown contents recovery had found when it read this segment's latest entry. A
   * later corruption may have destroyed the segment's tail.
   */
  damageSeen: number
  /** The replica's state as recorded on disk. Null if only the metadata knows the replica. */
  facts: ReplicaFacts | null
  /** The base offset; valid only if `facts` is set. */
  base: Offset
  /**
   * Set if the replica was dropped and nothing was flushed for the segment since. Any files that it still has must be
   * deleted.
   */
  dropped: DroppedReplica | null
}

/** A replica that the journal or the checkpoint table records. */
export interface FoundReplica extends ReplicaFacts {
  readonly id: SegmentId
  readonly base: Offset
}

/**
 * A journal entry that recovery found: an entry of the metadata's Raft log, or Raft's term and vote. They are kept in
 * journal order.
 */
export interface FoundRaft {
  readonly kind: typeof entryKinds.raftEntry | typeof entryKinds.raftState
  readonly body: Buffer
  readonly file: JournalFile
  /** Its sequence number among all entries of the journal. */
  readonly sequence: number
}

export interface DroppedReplica {
  readonly topicId: TopicId
  readonly partition: number
  readonly base: Offset
  /** The journal file with the drop entry. It stays pinned until the replica's files are deleted. */
  readonly file: JournalFile
}

export function newFound(): FoundSegment {
  return {
    progress: null,
    points: [],
    producersInTable: null,
    producersSince: [],
    aborted: [],
    batches: [],
    lost: [],
    held: null,
    knownEnd: 0 as Offset,
    damageSeen: 0,
    base: 0 as Offset,
    facts: null,
    dropped: null,
  }
}

export function takeRow(found: FoundSegment, row: CheckpointRow): void {
  found.progress = toProgress(row)
  found.held = toHeld(row, null)
  found.knownEnd = Math.max(row.durableEnd, row.heldEnd) as Offset
  found.points = [...toPoints(row.points), pointOf(found.progress)]
  found.producersInTable = row.knowsProducers ? toProducers(row.producers) : null
  found.aborted = toAborted(row.aborted)
}

function pointOf(progress: Progress): IndexPoint {
  return { offset: progress.flushedEnd, position: progress.flushedBytes, maxTimestampBefore: progress.maxTimestamp }
}

function toProgress(
  row: Omit<CheckpointRow, 'points' | 'producers' | 'knowsProducers' | 'aborted' | 'heldEnd' | 'heldBytes'>,
): Progress {
  return {
    segmentId: row.segmentId as SegmentId,
    flushedEnd: row.flushedEnd as Offset,
    flushedBytes: row.flushedBytes as Position,
    checksum: row.checksum,
    maxTimestamp: row.maxTimestamp,
    maxTimestampBase: row.maxTimestampBase as Offset,
    records: row.records,
    suspect: row.suspect,
    holes: row.holes.map(hole => ({ from: hole.from as Offset, to: hole.to as Offset })),
    timesSettled: row.timesSettled,
    hasExactTimes: row.hasExactTimes,
  }
}

/**
 * Removes the duplicates that forwarding (`log/flushing/forwarding.ts`) creates: a batch counts at its first position.
 * A corrupt batch is lost only if no other occurrence is intact.
 */
export function deduplicateBatches(found: FoundSegment): void {
  if (found.lost.length > 0) {
    const bases = new Set(found.batches.map(({ base }) => base))
    found.lost = found.lost.filter(({ base }) => !bases.has(base)).sort((a, b) => a.base - b.base)
  }
  if (found.batches.every(({ base }, i) => base > (found.batches[i - 1]?.base ?? -1))) return
  found.batches = found.batches
    .sort((a, b) => a.base - b.base)
    .filter((batch, i, sorted) => {
      const isFirst = batch.base !== sorted[i - 1]?.base
      if (!isFirst) batch.file.pins--
      return isFirst
    })
}

/** Applies a checkpoint entry of the journal. `isNews` is true if it was written after the checkpoint table. */
export function takeCheckpoint(found: FoundSegment, entry: CheckpointEntry, isNew: boolean): void {
  // A checkpoint means that the new replica has a file, which was created only after the dropped replica's files
  // were deleted.
  if (found.dropped !== null) found.dropped.file.pins--
  found.dropped = null
  found.held = toHeld(entry, found.held)
  found.knownEnd = Math.max(found.knownEnd, entry.durableEnd, entry.heldEnd) as Offset
  const known = found.progress?.flushedEnd ?? -1
  if (entry.allProducers && entry.flushedEnd >= known) {
    found.producersInTable = toProducers(entry.producers)
    found.producersSince = []
  }
  // A newer checkpoint with the same `flushedEnd` is still applied: it may record an accepted loss or a truncated
  // file.
  if (entry.flushedEnd < known || (entry.flushedEnd === known && !isNew)) return
  const progress = toProgress(entry)
  if (entry.flushedEnd > known) found.points.push(pointOf(progress))
  found.aborted.push(...toAborted(entry.aborted))
  found.progress = progress
  if (!entry.allProducers) found.producersSince.push(...toProducers(entry.producers))
  for (const batch of found.batches) if (batch.end <= progress.flushedEnd) batch.file.pins--
  found.batches = found.batches.filter(batch => batch.end > progress.flushedEnd)
}
