/** Turns the progress of segment files into checkpoints (`checkpoint.ts`): an entry of the journal, or rows of the checkpoint table. */
import { emptyRope, type Rope, ropeOf } from '../base/rope.ts'
import { encodeRecord } from '../wire/on-disk.ts'
import {
  type CheckpointCopy,
  type CheckpointEntry,
  type CheckpointRow,
  checkpointEntry,
  fromAborted,
  heldRow,
  indexPointsMax,
} from './checkpoint.ts'
import { rowOf } from './copy-facts.ts'
import type { JournalEntry } from './journal.ts'
import { entryKinds } from './journal-format.ts'
import type { PartitionLog } from './partition-log.ts'
import type { ProducerState } from './producers.ts'
import type { SegmentCopy } from './segment-copy.ts'
import type { AbortedRange } from './transactions.ts'

export class CheckpointNote implements JournalEntry {
  readonly kind = entryKinds.checkpoint
  readonly segmentId: number
  readonly base: number
  readonly end: number
  readonly #copy: SegmentCopy
  readonly #facts: Omit<CheckpointEntry, 'durableEnd'>
  #body: Rope = emptyRope
  #bodyEnd = -1

  readonly durable: () => void

  /** `producers`: those of the last run, or all that there are. `aborted`: those of the last run. */
  constructor(
    copy: SegmentCopy,
    producers: readonly ProducerState[],
    {
      allProducers = false,
      aborted = [],
      durable = () => {},
    }: { allProducers?: boolean; aborted?: readonly AbortedRange[]; durable?: () => void } = {},
  ) {
    this.segmentId = copy.id
    this.base = copy.base
    this.end = copy.progress.flushedEnd
    this.#copy = copy
    this.#facts = { ...copy.progress, ...heldRow(copy), producers, allProducers, aborted: fromAborted(aborted) }
    const { flushedBytes } = copy.progress
    this.durable = () => {
      copy.vouchedBytes = flushedBytes
      durable()
    }
  }

  /**
   * Made when the entry is written, not when it is queued: it must vouch for every group before its own. Its length does not
   * depend on that.
   */
  get body(): Rope {
    const { durableEnd } = this.#copy
    if (durableEnd !== this.#bodyEnd) {
      this.#body = ropeOf(encodeRecord(checkpointEntry, { ...this.#facts, durableEnd }))
      this.#bodyEnd = durableEnd
    }
    return this.#body
  }

  placed(): void {}
  written(): void {}
}

/** A partition's part of a checkpoint table. */
export function checkpointRows(log: PartitionLog): CheckpointRow[] {
  const rows: CheckpointRow[] = []
  for (const copy of log.unflushed()) {
    if (copy.isCache) continue
    const { progress, held } = copy
    const isFirst = rows.length === 0
    if (!isFirst && held.bytes === 0 && !progress.suspect && progress.holes.length === 0) continue
    rows.push({
      ...progress,
      ...heldRow(copy),
      knowsProducers: copy.producers !== null,
      durableEnd: copy.durableEnd,
      producers: [...(copy.producers?.values() ?? [])],
      aborted: fromAborted(copy.aborted),
      points: copy.index?.thinned(indexPointsMax).filter(point => point.position < progress.flushedBytes) ?? [],
    })
  }
  return rows
}

/**
 * Of the copies that have no seal file. One whose batches are still on their way into the journal is not complete: without power it would
 * be told so by the table, and lack them; or have what was cut off, where it is the cut that is on its way.
 */
export function copyRows(log: PartitionLog): CheckpointCopy[] {
  const rows: CheckpointCopy[] = []
  for (const { id, base, facts, durableEnd, cutsUnderWay, isCache } of log.unflushed()) {
    if (isCache) continue
    const isComplete = facts.sealedEnd !== null && facts.sealedEnd <= durableEnd && cutsUnderWay === 0
    rows.push({ segmentId: id, base, ...rowOf(isComplete ? facts : { ...facts, sealedEnd: null }) })
  }
  return rows
}
