/**
 * Builds checkpoints (`log/segments/checkpoint.ts`) from the flush progress of segment files: journal entries, and rows
 * of the checkpoint table.
 */
import { emptyRope, type Rope, ropeOf } from '../../base/rope.ts'
import { encodeRecord } from '../../wire/on-disk.ts'
import type { JournalEntry } from '../journal/journal-entry.ts'
import { entryKinds } from '../journal/journal-format.ts'
import type { ProducerState } from '../producers/producers.ts'
import type { AbortedRange } from '../producers/transactions.ts'
import {
  type CheckpointEntry,
  type CheckpointReplica,
  type CheckpointRow,
  checkpointEntry,
  fromAborted,
  heldRow,
} from '../segments/checkpoint.ts'
import { rowOf } from '../segments/replica-facts.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

export class CheckpointJournalEntry implements JournalEntry {
  readonly kind = entryKinds.checkpoint
  readonly segmentId: number
  readonly base: number
  readonly end: number
  readonly #replica: SegmentReplica
  readonly #facts: Omit<CheckpointEntry, 'durableEnd'>
  #body: Rope = emptyRope
  #bodyEnd = -1

  readonly durable: () => void

  /**
   * `producers` are the producers of the batches just flushed, or with `allProducers` the complete state. `aborted` are
   * the transactions whose abort marker was just flushed.
   */
  constructor(
    replica: SegmentReplica,
    producers: readonly ProducerState[],
    {
      allProducers = false,
      aborted = [],
      durable = () => {},
    }: { allProducers?: boolean; aborted?: readonly AbortedRange[]; durable?: () => void } = {},
  ) {
    this.segmentId = replica.id
    this.base = replica.base
    this.end = replica.progress.flushedEnd
    this.#replica = replica
    this.#facts = { ...replica.progress, ...heldRow(replica), producers, allProducers, aborted: fromAborted(aborted) }
    const { flushedBytes } = replica.progress
    this.durable = () => {
      replica.vouchedBytes = flushedBytes
      durable()
    }
  }

  /**
   * The body is encoded when the entry is written rather than when it is queued, because its `durableEnd` must cover
   * every earlier commit group of the journal. The body's length does not depend on that value.
   */
  get body(): Rope {
    const { durableEnd } = this.#replica
    if (durableEnd !== this.#bodyEnd) {
      this.#body = ropeOf(encodeRecord(checkpointEntry, { ...this.#facts, durableEnd }))
      this.#bodyEnd = durableEnd
    }
    return this.#body
  }

  placed(): void {}
  written(): void {}
}

/** What the checkpoint table needs of a partition's log. */
export interface CheckpointedLog {
  /** The replicas that have no seal file yet. */
  unflushed(): Iterable<SegmentReplica>
}

/**
 * A row of the table may have `rowPointsMin` index points. That of a large segment may have one for each `pointBytesMin`,
 * or fewer if that would add more than `tablePointsMax` to the table, which is written again and again. Thinning keeps
 * between half and all of those.
 */
const rowPointsMin = 64
const pointBytesMin = 32 << 10
const tablePointsMax = 16_384

/** The rows of a checkpoint table for the segment files that have no seal file. */
export function checkpointRows(logs: ReadonlySet<CheckpointedLog>): CheckpointRow[] {
  let bytes = 0
  for (const log of logs) for (const { progress } of log.unflushed()) bytes += progress.flushedBytes
  return [...logs].flatMap(log => rowsOf(log, Math.max(bytes / tablePointsMax, pointBytesMin)))
}

function rowsOf(log: CheckpointedLog, pointBytes: number): CheckpointRow[] {
  const rows: CheckpointRow[] = []
  for (const replica of log.unflushed()) {
    if (replica.isCache) continue
    const { progress, held } = replica
    const isFirst = rows.length === 0
    if (!isFirst && held.bytes === 0 && !progress.suspect && progress.holes.length === 0) continue
    const points = replica.index?.thinned(Math.max(progress.flushedBytes / pointBytes, rowPointsMin)) ?? []
    rows.push({
      ...progress,
      ...heldRow(replica),
      knowsProducers: replica.producers !== null,
      durableEnd: replica.durableEnd,
      producers: [...(replica.producers?.values() ?? [])],
      aborted: fromAborted(replica.aborted),
      points: points.filter(point => point.position < progress.flushedBytes),
    })
  }
  return rows
}

/**
 * The checkpoint table's rows for the replicas that have no seal file. A replica is not recorded as sealed while some
 * of its batches, or a truncation, are not yet durable in the journal. Otherwise, after a power loss, the table could
 * list a replica as complete that lacks those batches or still has the truncated ones.
 */
export function replicaRows(log: CheckpointedLog): CheckpointReplica[] {
  const rows: CheckpointReplica[] = []
  for (const { id, base, facts, durableEnd, cutsUnderWay, isCache } of log.unflushed()) {
    if (isCache) continue
    const isComplete = facts.sealedEnd !== null && facts.sealedEnd <= durableEnd && cutsUnderWay === 0
    rows.push({ segmentId: id, base, ...rowOf(isComplete ? facts : { ...facts, sealedEnd: null }) })
  }
  return rows
}
