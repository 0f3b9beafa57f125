/**
 * The metadata commands for the journals that diskless topics keep in the object store: trimming, closing, and
 * recording a takeover by another node. Also applies the effects of all other commands on those journals.
 */

import type { Offset } from '../base/ids.ts'
import {
  isInDisklessJournal,
  type Partition,
  type PartitionId,
  type PartitionKey,
  partitionKey,
  type Segment,
  uploadedEnd,
} from '../chain/segment.ts'
import { changePartition, givenUp, withoutGone, withSealed, withSegment } from './chain-changes.ts'
import type { CommandOf } from './commands.ts'
import { type DisklessJournal, type DisklessJournalSegment, folderOfJournal } from './diskless-journals.ts'
import type { MetadataState } from './metadata-state.ts'
import { done, type Outcome, type Refused, refused } from './outcome.ts'
import { changeContext } from './topic-changes.ts'
import { folderOfShared, withUploadedRanges } from './uploaded-segments.ts'

/**
 * The limit on a journal's shared objects, which hold records of many partitions. It bounds the number of uploaded
 * ranges that a segment gets when another node takes the journal over.
 */
export const sharedObjectsMax = 64

/**
 * Records which of a journal's objects are still needed. Refused once the journal is closed, because a node that takes
 * it over may be reading the objects that the trim would delete.
 */
export function trimJournal(
  { journals }: MetadataState,
  { journal: id, version, from, shared, store }: CommandOf<'trimJournal'>,
): Outcome {
  const journal = journals.records.get(id)
  if (journal?.state !== 'open') return refused('STALE', 'the journal is closed')
  if (journal.version !== version) return refused('STALE', `the journal is at version ${journal.version}`)
  if (from < journal.from) return refused('INVALID', 'what was trimmed stays so')
  if (shared.length > sharedObjectsMax) return refused('INVALID', 'the journal has too many shared objects')
  journals.records.set(id, { ...journal, version: version + 1, from, shared, store })
  return done()
}

/**
 * Closes a journal. Its writer can no longer seal or roll the journal's open segments, and the writer's local cache of
 * its sealed segments is no longer trusted.
 */
export function closeJournal(metadata: MetadataState, id: number): Outcome {
  const journal = metadata.journals.records.get(id)
  if (journal?.state !== 'open') return done()
  metadata.journals.records.set(id, { ...journal, state: 'closed' })
  const changes = new PartitionUpdateBatch(metadata)
  for (const { partition: at, segment } of metadata.journals.segmentsOf(id)) {
    const partition = changes.get(at)
    if (partition?.chain.some(one => one.id === segment.id) !== true) continue
    const closed: Segment = segment.end === null ? { ...segment, state: 'sealing' } : withoutCache(segment)
    changes.set(at, withoutGone(withSegment(partition, closed)))
  }
  changes.apply()
  return done()
}

type Taken = CommandOf<'takeIn'>['segments'][number]

/**
 * Records the takeover of a closed journal: gives its segments their end offsets and uploaded ranges. Segments that are
 * already done or deleted are skipped, and the outcome counts the others. If the next segment's placement is missing or
 * stale, the controller opens that segment later.
 */
export function takeIn(metadata: MetadataState, { journal, segments, nowMs }: CommandOf<'takeIn'>): Outcome {
  const state = metadata.journals.records.get(journal)?.state
  if (state === 'open') return refused('INVALID', 'the journal is not closed')
  const changes = new PartitionUpdateBatch(metadata)
  const context = changeContext(metadata, nowMs)
  let { nextSegmentId } = context
  let count = 0
  for (const taken of segments) {
    const at = { topicId: taken.topicId, index: taken.partition }
    const partition = changes.get(at)
    const segment = partition?.chain.findLast(({ id }) => id === taken.segment)
    if (partition === null || segment?.journal !== journal || !isInDisklessJournal(segment)) continue
    const after = withTaken(partition, segment, taken)
    if ('ok' in after) return after
    count++
    const [next] = segment.end === null ? taken.next : []
    const first = next && ({ do: 'openFirst', version: after.version, next } as const)
    const opened = first && changePartition(after, first, { ...context, nextSegmentId })
    if (opened?.ok === true) nextSegmentId++
    changes.set(at, opened?.ok === true ? opened.partition : after)
  }
  metadata.nextSegmentId = nextSegmentId
  changes.apply()
  return done(count)
}

function withTaken(partition: Partition, segment: Segment, taken: Taken): Partition | Refused {
  const { archive, bytes, maxTimestamp, checksum, isCut } = taken
  const end = uploadedEnd({ archive, base: segment.base })
  const sealReason = isCut ? 'forced recovery' : 'recovery'
  const sealed: Segment =
    segment.end === null ? { ...segment, state: 'sealed', end, bytes, maxTimestamp, checksum, sealReason } : segment
  // Replace any ranges that the old writer had already uploaded.
  const uploaded = withUploadedRanges({ ...withoutCache(sealed), archive: [] }, archive)
  if ('ok' in uploaded) return uploaded
  const isShort = end < (segment.end ?? partition.logStartOffset)
  if (isShort && !isCut) return refused('INVALID', 'records that were committed are missing')
  if (segment.end !== null) return withSegment(partition, isShort ? givenUp(uploaded) : uploaded)
  return withSealed({ ...partition, logStartOffset: Math.min(partition.logStartOffset, end) as Offset }, uploaded)
}

const withoutCache = (segment: Segment): Segment => ({ ...segment, replicas: [], complete: [] })

/**
 * Runs after every successful command. Adds new journals to the metadata, closes those whose writer is gone, and lists
 * objects that are no longer needed for deletion.
 */
export function followJournals(metadata: MetadataState): void {
  const { journals } = metadata
  if (journals.isEmpty) return
  for (const id of journals.unrecorded()) {
    const [{ segment }] = journals.segmentsOf(id) as [DisklessJournalSegment]
    const writer = { nodeId: segment.writer, incarnation: segment.writerIncarnation }
    journals.records.set(id, { id, ...writer, store: '', state: 'open', version: 0, from: 0, shared: [] })
  }
  for (const journal of journals.records.values()) {
    if (journal.state === 'open' && !hasWriter(metadata, journal)) closeJournal(metadata, journal.id)
  }
  // `metadata.applied` does not include the current command yet.
  const applied = metadata.applied + 1
  for (const journal of journals.records.values()) {
    const { id, state } = journal
    if (state === 'open' || journals.pendingCount(id) > 0) continue
    if (state === 'closed') {
      journals.records.set(id, { ...journal, state: 'taken in', shared: [] })
      // List the journal's key prefix for deletion even if the journal was last on a volume (`--journal-store`),
      // because it may have been in the object store before.
      metadata.condemn(folderOfJournal(id), applied)
    }
    if (journals.isUsed(id)) continue
    journals.records.delete(id)
    metadata.condemn(folderOfShared(id), applied)
  }
}

function hasWriter({ nodes }: MetadataState, { nodeId, incarnation }: DisklessJournal): boolean {
  const node = nodes.get(nodeId)
  return node?.isUp === true && node.incarnation === incarnation
}

/** Collects changes of many partitions, so that they are applied together or not at all. */
class PartitionUpdateBatch {
  readonly #metadata: MetadataState
  readonly #changed = new Map<PartitionKey, { readonly id: PartitionId; readonly partition: Partition }>()

  constructor(metadata: MetadataState) {
    this.#metadata = metadata
  }

  get(id: PartitionId): Partition | null {
    return this.#changed.get(partitionKey(id))?.partition ?? this.#metadata.partition(id)
  }

  set(id: PartitionId, partition: Partition): void {
    this.#changed.set(partitionKey(id), { id, partition })
  }

  apply(): void {
    this.#metadata.putPartitions(this.#changed.values())
  }
}
