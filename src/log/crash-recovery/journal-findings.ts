/**
 * What a start finds in the checkpoint table and the journal of one disk. The findings about a segment are kept until
 * its partition's log takes them over (`recovery.ts`).
 */

import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import { decodeOrThrowCorrupt } from '../disk/whole-file.ts'
import type { JournalFile } from '../journal/journal-files.ts'
import { type EntryHeader, entryKinds } from '../journal/journal-format.ts'
import { type JournalDamage, type ReplayEnd, replayJournal } from '../journal/journal-replay.ts'
import { type CheckpointTable, checkpointEntry } from '../segments/checkpoint.ts'
import { dropEntry, factsOf, replicaEntry } from '../segments/replica-facts.ts'
import {
  deduplicateBatches,
  type FoundBatch,
  type FoundRaft,
  type FoundReplica,
  type FoundSegment,
  newFound,
  takeCheckpoint,
  takeRow,
} from './found-segment.ts'
import { ReplayCache } from './replay-cache.ts'

interface ReplayObserver {
  readonly onEntry: (header: EntryHeader) => void
  readonly onDamage: (damage: JournalDamage) => void
  /** Called at the end, unless there was no journal file to replay. */
  readonly onReplayed: (summary: { readonly groups: number; readonly batches: number; readonly torn: boolean }) => void
}

export class JournalFindings {
  readonly raft: FoundRaft[] = []
  /** The number of lost ranges of the journal whose contents are unknown. */
  damage = 0
  /**
   * True if journal corruption may have destroyed Raft entries, and no later Raft entry exists that would reveal the
   * gap.
   */
  raftMayBeDamaged = false
  /** Whether corruption follows the last intact Raft log entry, and whether it follows the last intact term and vote. */
  readonly raftMayLack = { entries: false, vote: false }
  readonly #found = new Map<SegmentId, FoundSegment>()
  readonly #replayCache: ReplayCache

  constructor(replayCacheBytes: number) {
    this.#replayCache = new ReplayCache(replayCacheBytes)
  }

  /** The replicas without a seal file that recovery found on disk and that no partition's log has taken over yet. */
  foundReplicas(): FoundReplica[] {
    const replicas: FoundReplica[] = []
    for (const [id, { facts, base }] of this.#found) if (facts !== null) replicas.push({ ...facts, id, base })
    return replicas
  }

  /** Returns what recovery found about a segment, and forgets it. */
  takeFound(id: SegmentId): FoundSegment {
    const found = this.#found.get(id) ?? newFound()
    this.#found.delete(id)
    deduplicateBatches(found)
    return found
  }

  /** Returns a recovered batch's bytes from the replay cache, or null if they are not cached. */
  keptFound({ keptAt, length }: FoundBatch): Rope | null {
    const bytes = this.#replayCache.get(keptAt, length)
    return bytes === null ? null : { chunks: [bytes], length }
  }

  /** Reads a batch's bytes back from the journal. */
  async readFound(batch: FoundBatch): Promise<Rope> {
    const bytes = await this.#replayCache.read(batch.file.file, batch.position, batch.length)
    if (bytes.length < batch.length)
      throw new TidelogError('CORRUPT', `the journal file ${batch.file.name} became shorter while it was read`)
    return { chunks: [bytes], length: bytes.length }
  }

  /** Whether the segment's replica was dropped and its files may still exist. */
  wasDropped(id: SegmentId): boolean {
    return this.#found.get(id)?.dropped != null
  }

  /**
   * Whether the segment has a dropped replica whose files may still exist, and also a new replica that was opened after
   * the drop.
   */
  hasFormer(id: SegmentId): boolean {
    return this.wasDropped(id) && this.#found.get(id)?.facts !== null
  }

  /** Releases the journal entries of a segment that is no longer needed. Returns false if there were none. */
  discardFound(id: SegmentId): boolean {
    const { progress, batches, dropped } = this.takeFound(id)
    for (const batch of batches) batch.file.pins--
    if (dropped !== null) dropped.file.pins--
    return progress !== null || batches.length > 0
  }

  /** Releases the findings that no partition's log has taken over, and the replay cache. */
  discardRest(): void {
    for (const id of [...this.#found.keys()]) this.discardFound(id)
    this.#replayCache.forget()
  }

  /** Takes in the checkpoint table, before the journal is replayed. */
  takeTable(table: CheckpointTable | null): void {
    for (const row of table?.segments ?? []) this.#foundOf(row.segmentId as SegmentId, found => takeRow(found, row))
    for (const row of table?.copies ?? []) {
      this.#foundOf(row.segmentId as SegmentId, found => {
        found.base = row.base as Offset
        found.facts = factsOf(row, null)
      })
    }
  }

  async replay(live: readonly JournalFile[], durableThrough: number, observer: ReplayObserver): Promise<ReplayEnd> {
    let groups = 0
    let batches = 0
    const end = await replayJournal(live, durableThrough, {
      entry: (header, body, place) => {
        groups++
        observer.onEntry(header)
        if (header.kind === entryKinds.batch) {
          batches++
          this.#foundBatch(header, body, place)
        } else if (header.kind === entryKinds.checkpoint)
          this.#foundCheckpoint(header, body, place.groupSeq > durableThrough)
        else if (header.kind === entryKinds.copy) this.#foundReplica(header, body)
        else if (header.kind === entryKinds.cut) this.#foundCut(header)
        else if (header.kind === entryKinds.drop) this.#foundDrop(header, body, place.file)
        else {
          this.raftMayBeDamaged = false
          this.raftMayLack[header.kind === entryKinds.raftState ? 'vote' : 'entries'] = false
          place.file.pins++
          this.raft.push({ kind: header.kind, body: Buffer.from(body), file: place.file, sequence: header.sequence })
        }
      },
      damage: damage => {
        if (!damage.isComplete) {
          this.damage++
          this.raftMayBeDamaged = this.raftMayLack.entries = this.raftMayLack.vote = true
        }
        for (const { segmentId, base, end } of damage.lost) {
          this.#foundOf(segmentId as SegmentId, found => {
            found.lost.push({ base: base as Offset, end: end as Offset })
            found.damageSeen = this.damage
          })
        }
        observer.onDamage(damage)
      },
    })
    if (live.length > 0) observer.onReplayed({ groups, batches, torn: end.torn })
    return end
  }

  #foundBatch(header: EntryHeader, body: Buffer, place: { file: JournalFile; position: number }): void {
    this.#foundOf(header.segmentId as SegmentId, found => {
      found.damageSeen = this.damage
      if (found.progress !== null && header.end <= found.progress.flushedEnd) return
      place.file.pins++
      found.batches.push({
        base: header.base as Offset,
        end: header.end as Offset,
        length: header.length,
        file: place.file,
        position: place.position,
        keptAt: this.#replayCache.keep(body),
      })
    })
  }

  #foundReplica(header: EntryHeader, body: Buffer): void {
    const row = decodeOrThrowCorrupt(replicaEntry, body, 'a journal entry that describes a replica')
    this.#foundOf(header.segmentId as SegmentId, found => {
      found.damageSeen = this.damage
      found.base = header.base as Offset
      found.facts = factsOf(row, found.facts)
    })
  }

  #foundCut({ segmentId, end }: EntryHeader): void {
    this.#foundOf(segmentId as SegmentId, found => {
      found.damageSeen = this.damage
      found.knownEnd = Math.min(found.knownEnd, end) as Offset
      if (found.held !== null && found.held.end > end) found.held = { ...found.held, end: end as Offset }
      for (const batch of found.batches) if (batch.base >= end) batch.file.pins--
      found.batches = found.batches.filter(batch => batch.base < end)
      found.lost = found.lost.filter(lost => lost.base < end)
    })
  }

  #foundDrop({ segmentId, base }: EntryHeader, body: Buffer, file: JournalFile): void {
    const { topicId, partition } = decodeOrThrowCorrupt(dropEntry, body, 'a journal entry that drops a replica')
    const id = segmentId as SegmentId
    this.discardFound(id)
    file.pins++
    this.#foundOf(id, found => {
      found.dropped = { topicId, partition, base: base as Offset, file }
    })
  }

  #foundCheckpoint(header: EntryHeader, body: Buffer, isNew: boolean): void {
    const entry = decodeOrThrowCorrupt(checkpointEntry, body, 'a checkpoint entry of the journal')
    this.#foundOf(header.segmentId as SegmentId, found => {
      found.damageSeen = this.damage
      takeCheckpoint(found, entry, isNew)
    })
  }

  #foundOf(id: SegmentId, change: (found: FoundSegment) => void): void {
    let found = this.#found.get(id)
    if (found === undefined) {
      found = newFound()
      found.damageSeen = this.damage
      this.#found.set(id, found)
    }
    change(found)
  }
}
