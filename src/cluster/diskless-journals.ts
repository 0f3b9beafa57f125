/**
 * The metadata of the journals that diskless topics keep in the object store (docs/internals/diskless.md). A journal
 * belongs to one incarnation of a node, and begins with the first diskless segment that this incarnation opens. It
 * takes that segment's id, so no cluster generation reuses it. It is written as small numbered objects, which are later
 * merged into larger shared objects.
 *
 *     open ──(its writer is gone, or closeJournal)──► closed ──(takeIn)──► taken in ──(no range is in its shared objects)──► gone
 *
 * This file has the journals' metadata and an index of their segments. The commands are in
 * `diskless-journal-changes.ts`.
 */
import type { NodeId, SegmentId } from '../base/ids.ts'
import { isInDisklessJournal, type Partition, type PartitionId, type Segment } from '../chain/segment.ts'
import { changedSegments, isShared } from './uploaded-segments.ts'

export type DisklessJournalState = 'open' | 'closed' | 'taken in'

export interface DisklessJournal {
  readonly id: number
  readonly nodeId: NodeId
  readonly incarnation: number
  /**
   * The id of the volume (`--journal-store`) that holds the journal's newest, numbered objects, or empty for the
   * cluster's object store. The shared objects into which they are merged are always in the object store.
   */
  readonly store: string
  readonly state: DisklessJournalState
  /** Increases with every `trimJournal` command. */
  readonly version: number
  /** The number of the first journal object that another node must read if the writer fails. */
  readonly from: number
  /**
   * The larger objects into which the journal objects before `from` were merged, oldest first. Another node must read
   * them too if the writer fails.
   */
  readonly shared: readonly string[]
}

export interface DisklessJournalSegment {
  readonly partition: PartitionId
  readonly segment: Segment
}

interface Uses {
  readonly segments: Map<SegmentId, DisklessJournalSegment>
  /** How many of the segments have records that exist only in the journal. */
  pending: number
}

export class DisklessJournalRegistry {
  readonly records = new Map<number, DisklessJournal>()
  /** The segments that use each journal, by journal id. Derived from the partitions' segment chains. */
  readonly #uses = new Map<number, Uses>()

  /** The journal that this incarnation of the node writes to. */
  openOf(nodeId: NodeId, incarnation: number): DisklessJournal | undefined {
    for (const one of this.records.values()) {
      if (one.state === 'open' && one.nodeId === nodeId && one.incarnation === incarnation) return one
    }
    return undefined
  }

  /** The segments that have records in the journal's objects or are cached on its writer's disk, oldest first. */
  segmentsOf(id: number): DisklessJournalSegment[] {
    return [...(this.#uses.get(id)?.segments.values() ?? [])].sort((a, b) => a.segment.id - b.segment.id)
  }

  /** Returns undefined if the segment is gone or no longer needs the journal. */
  segment(id: number, segment: SegmentId): DisklessJournalSegment | undefined {
    return this.#uses.get(id)?.segments.get(segment)
  }

  isUsed(id: number): boolean {
    return this.#uses.has(id)
  }

  pendingCount(id: number): number {
    return this.#uses.get(id)?.pending ?? 0
  }

  /** The ids of journals that segments refer to but that are not in `records` yet. */
  unrecorded(): number[] {
    return [...this.#uses.keys()].filter(id => !this.records.has(id)).sort((a, b) => a - b)
  }

  get isEmpty(): boolean {
    return this.records.size + this.#uses.size === 0
  }

  partitionChanged(partition: PartitionId, before: Partition | null, after: Partition | null): void {
    if (this.isEmpty && before !== null && after?.chain.at(-1)?.journal === undefined) return
    const { old, now } = changedSegments(before?.chain ?? [], after?.chain ?? [])
    for (const segment of old) this.#remove(segment)
    for (const segment of now) this.#add(partition, segment)
  }

  #add(partition: PartitionId, segment: Segment): void {
    const { journal, replicas, state, archive } = segment
    if (journal === undefined) return
    const isPending = isInDisklessJournal(segment)
    if (!isPending && replicas.length === 0 && (state === 'deleting' || !archive.some(isShared))) return
    const uses = this.#uses.get(journal) ?? { segments: new Map(), pending: 0 }
    this.#uses.set(journal, uses)
    uses.segments.set(segment.id, { partition, segment })
    if (isPending) uses.pending++
  }

  #remove(segment: Segment): void {
    const { journal = 0 } = segment
    const uses = this.#uses.get(journal)
    if (uses?.segments.delete(segment.id) !== true) return
    if (isInDisklessJournal(segment)) uses.pending--
    if (uses.segments.size === 0) this.#uses.delete(journal)
  }
}

/** The key prefix of a journal's numbered objects, as it appears in the metadata's list of objects to delete. */
export const folderOfJournal = (id: number): string => `j/${id}/`
