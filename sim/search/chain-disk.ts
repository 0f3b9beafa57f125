/**
 * A node's disk in the chain search: the durable segments, and the pending writes on top of them. All values are
 * immutable, so that thousands of states can share them.
 */
import type { Offset, SegmentId } from '../../src/base/ids.ts'
import { invariant } from '../../src/base/invariant.ts'
import type { ChainRecord, RestoredSegment } from '../../src/chain/events.ts'
import { producersAfter } from '../../src/chain/local-replicas.ts'
import type { Batch } from '../../src/chain/messages.ts'
import type { PartitionId } from '../../src/chain/segment.ts'
import { type Later, later, type SegmentStorage } from '../../src/chain/storage.ts'
import type { ProducerState } from '../../src/log/producers/producers.ts'

export interface HeldSegment {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly base: Offset
  readonly epoch: number
  readonly fenceEpoch: number
  readonly batches: readonly Batch[]
  readonly sealedEnd: Offset | null
  readonly producersAtBase: readonly ProducerState[] | null
  /** Whether a crash may have lost acknowledged batches (flush: relaxed). */
  readonly isDirty: boolean
}

export interface PendingWrite {
  readonly write: number
  readonly record: ChainRecord
}

export interface ChainDisk {
  /** The state that was reported to the core as durable, ordered by segment. */
  readonly durable: readonly HeldSegment[]
  /**
   * With flush: relaxed, the state that is sure to survive a crash: everything written up to the latest fence. Null if
   * all of `durable` survives.
   */
  readonly safe: readonly HeldSegment[] | null
  /** Unsynced writes in journal order. They become durable in that order, and a crash loses a suffix of them. */
  readonly pending: readonly PendingWrite[]
}

export const emptyDisk = (isRelaxed: boolean): ChainDisk => ({ durable: [], safe: isRelaxed ? [] : null, pending: [] })

export const endOf = (held: Pick<HeldSegment, 'base' | 'batches'>): Offset => held.batches.at(-1)?.end ?? held.base

export const heldOf = (segments: readonly HeldSegment[], id: SegmentId): HeldSegment | undefined =>
  segments.find(({ segment }) => segment === id)

export const withWrite = (disk: ChainDisk, pending: PendingWrite): ChainDisk => ({
  ...disk,
  pending: [...disk.pending, pending],
})

/**
 * Returns the disk after all pending writes complete. In every flush mode, a fence is really synced, together with all
 * writes before it.
 */
export function synced(disk: ChainDisk): ChainDisk {
  const durable = visibleOf(disk)
  const isFence = disk.pending.some(({ record }) => record.kind === 'fence')
  return { durable, safe: disk.safe !== null && isFence ? durable : disk.safe, pending: [] }
}

/** The segments as the node itself reads them: all writes, durable or not. */
export const visibleOf = (disk: ChainDisk): readonly HeldSegment[] => fold(disk.durable, disk.pending)

/**
 * Returns the disk after a crash, which keeps at least `safe`. With flush: relaxed, unsealed segments become dirty,
 * because their batches were acknowledged before the sync.
 */
export function crashed(disk: ChainDisk, isLuckless: boolean): ChainDisk {
  if (disk.safe === null) return { durable: disk.durable, safe: null, pending: [] }
  const left = (isLuckless ? disk.safe : disk.durable).map(held =>
    held.sealedEnd === null ? { ...held, isDirty: true } : held,
  )
  return { durable: left, safe: left, pending: [] }
}

function fold(segments: readonly HeldSegment[], writes: readonly PendingWrite[]): readonly HeldSegment[] {
  return writes.reduce((before, { record }) => applied(before, record), segments)
}

function applied(segments: readonly HeldSegment[], record: ChainRecord): readonly HeldSegment[] {
  const held = heldOf(segments, record.segment)
  if (record.kind === 'open')
    return held === undefined ? withOpened(segments, record) : reopened(segments, held, record)
  invariant(held !== undefined, 'a segment is opened before anything else is written of it')
  if (record.kind === 'drop') return segments.filter(each => each !== held)
  const next = changed(held, record)
  return segments.map(each => (each === held ? next : each))
}

function withOpened(segments: readonly HeldSegment[], record: Extract<ChainRecord, { kind: 'open' }>) {
  const { partition, segment, base, epoch, producers } = record
  const opened: HeldSegment = {
    partition,
    segment,
    base,
    epoch,
    fenceEpoch: 0,
    batches: [],
    sealedEnd: null,
    producersAtBase: producers,
    isDirty: false,
  }
  return [...segments, opened].sort((a, b) => a.segment - b.segment)
}

function reopened(
  segments: readonly HeldSegment[],
  held: HeldSegment,
  { epoch, producers }: Extract<ChainRecord, { kind: 'open' }>,
) {
  const next = {
    ...held,
    epoch: Math.max(held.epoch, epoch),
    producersAtBase: held.producersAtBase ?? producers,
  }
  return segments.map(each => (each === held ? next : each))
}

/** Applies a record to a segment. Throws if the record would modify immutable state. */
function changed(held: HeldSegment, record: Exclude<ChainRecord, { kind: 'open' | 'drop' }>): HeldSegment {
  switch (record.kind) {
    case 'batch':
      invariant(record.batch.base === endOf(held), 'a segment on disk has no holes')
      invariant(held.sealedEnd === null, 'I7 Immutable: nothing is appended to a sealed segment')
      return { ...held, batches: [...held.batches, record.batch] }
    case 'fence':
      invariant(record.epoch >= held.fenceEpoch, 'I11 FenceMonotonic: the fence epoch on a disk never decreases')
      return { ...held, fenceEpoch: record.epoch }
    case 'truncate':
      invariant(held.sealedEnd === null || record.end >= held.sealedEnd, 'I7 Immutable: a sealed segment is not cut')
      return { ...held, batches: held.batches.filter(batch => batch.end <= record.end) }
    case 'seal':
      invariant(
        held.sealedEnd === null || held.sealedEnd === record.end,
        'I7 Immutable: the end of a sealed segment never changes',
      )
      return { ...held, sealedEnd: record.end, isDirty: false }
  }
}

export function storageOf(segments: readonly HeldSegment[]): SegmentStorage {
  return {
    read(segment, from, bytesMax) {
      const found: Batch[] = []
      let bytes = 0
      for (const batch of heldOf(segments, segment)?.batches ?? []) {
        if (batch.end <= from) continue
        bytes += batch.bytes
        if (found.length > 0 && bytes > bytesMax) break
        found.push(batch)
      }
      return found
    },
    summary(segment, end) {
      const held = heldOf(segments, segment)
      if (held === undefined || endOf(held) < end) return null
      const batches = held.batches.filter(batch => batch.base < end)
      return {
        bytes: batches.reduce((sum, batch) => sum + batch.bytes, 0),
        maxTimestamp: batches.reduce((newest, batch) => Math.max(newest, batch.maxTimestamp), -1),
        // Concatenates the digits of the few batches' small checksums, so that the result is readable in a trace.
        checksum: batches.reduce((sum, batch) => sum * 10 + batch.crc, 0),
      }
    },
    mayEnd: () => true,
    hasRoom: () => true,
    stuckBytesMax: Number.POSITIVE_INFINITY,
    producersAtBase: segment => heldOf(segments, segment)?.producersAtBase ?? null,
    producersAtEnd(segment, end, nowMs) {
      const held = heldOf(segments, segment)
      const batches = held?.batches.filter(batch => batch.end <= end) ?? []
      return held === undefined ? null : producersAfter(held.producersAtBase, batches, nowMs)
    },
  }
}

/** Returns a storage with a cold cache: for any data that is not in memory, it calls `onAsked` and returns `later`. */
export function coldStoreOf(
  storage: SegmentStorage,
  commitAsWriter: (segment: SegmentId) => Offset | null,
  onAsked: () => void,
): SegmentStorage {
  const ask = (): Later => {
    onAsked()
    return later
  }
  return {
    read(segment, from, bytesMax) {
      const commit = commitAsWriter(segment)
      return commit !== null && from >= commit ? storage.read(segment, from, bytesMax) : ask()
    },
    summary: ask,
    mayEnd: () => true,
    hasRoom: () => true,
    stuckBytesMax: Number.POSITIVE_INFINITY,
    producersAtBase: ask,
    producersAtEnd: ask,
  }
}

export function restoredOf(disk: ChainDisk): readonly RestoredSegment[] {
  return disk.durable.map(held => ({
    partition: held.partition,
    segment: held.segment,
    base: held.base,
    epoch: held.epoch,
    fenceEpoch: held.fenceEpoch,
    end: endOf(held),
    sealedEnd: held.sealedEnd,
    standing: held.isDirty ? 'dirty' : 'clean',
    producersAtBase: held.sealedEnd === null ? held.producersAtBase : null,
    bytes: held.batches.length,
    producers: [],
  }))
}
