/**
 * Checkpoints record how much of each segment file is durable (docs/formats/checkpoint.md). After each flush, a
 * checkpoint entry is written to the journal. Before journal files are freed, the contents of those entries are saved
 * as one table, `checkpoint.<n>`.
 */
import type { Offset, Position, SegmentId } from '../../base/ids.ts'
import type { Disk } from '../../io/disk.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  int64,
  message,
  struct,
  tagged,
  uint32,
} from '../../wire/messages/schema.ts'
import { onDisk } from '../../wire/on-disk.ts'
import { loadWhole, saveWhole } from '../disk/whole-file.ts'
import { producerSchema } from '../producers/producer-schema.ts'
import type { AbortedRange } from '../producers/transactions.ts'
import { replicaRow } from './replica-facts.ts'
import type { IndexPoint } from './segment-index.ts'

export const holeSchema = struct({ from: int64, to: int64 })
/** An aborted transaction. `lastOffset` is the offset of its abort marker. */
export const abortedSchema = struct({
  producerId: int64,
  firstOffset: int64,
  lastOffset: int64,
  lastStableOffset: int64,
})

/**
 * True if every batch header states the real maximum timestamp of its records (`engine/partition/record-validation.ts`
 * explains how exactly). Release 0.1.0 stored the headers unchecked, and does not know this field.
 */
export const timesSettled = tagged(0, 0, bool, false)

const progress = {
  segmentId: int64,
  /** Below this offset everything is in the segment file, synced. */
  flushedEnd: int64,
  /** The file's length at `flushedEnd`. Later bytes are not trusted. */
  flushedBytes: int64,
  /** CRC-32C over the first 21 bytes of each batch in order. */
  checksum: uint32,
  maxTimestamp: int64,
  /** Base offset of the first batch with `maxTimestamp`. */
  maxTimestampBase: int64,
  records: int64,
  /**
   * All lower offsets were durable, in the file or in the journal, when this was written. The recovered log must reach
   * at least this far.
   */
  durableEnd: int64,
  /** The tail may have been lost to corruption; appends are refused. */
  suspect: bool,
  /** Offsets lost to corruption, in order. */
  holes: array(holeSchema),
}

/**
 * `heldEnd` and `heldBytes` give the offset and file length up to which the segment file is synced beyond `flushedEnd`.
 * These "held" batches may still be truncated. Both fields are -1 if there are none.
 */
const nothingHeld = { heldEnd: -1, heldBytes: -1 } as const

/**
 * The body of a checkpoint entry: the flush progress, and the producers of the batches just flushed. Before segments
 * are deleted, an entry lists all producers as of `flushedEnd` instead.
 */
export const checkpointEntry = message({
  name: 'CheckpointEntry',
  versions: [0, 0],
  ...onDisk,
  body: {
    ...progress,
    producers: array(producerSchema),
    allProducers: bool,
    timesSettled,
    /** Transactions whose abort marker is among the batches just flushed. */
    aborted: tagged(1, 0, array(abortedSchema), []),
    heldEnd: tagged(2, 0, int64, nothingHeld.heldEnd),
    heldBytes: tagged(3, 0, int64, nothingHeld.heldBytes),
    hasExactTimes: tagged(4, 0, bool, false),
  },
})

/**
 * The checkpoint table's row for one replica without a seal file, with all its producers and a subset of its index
 * entries.
 */
const tableRow = struct({
  ...progress,
  producers: array(producerSchema),
  points: array(struct({ offset: int64, position: int64, maxTimestampBefore: int64 })),
  timesSettled,
  /** True if `producers` is complete. False if this replica never received the producer state. */
  knowsProducers: tagged(1, 0, bool, true),
  /** Transactions whose abort marker is in the file. */
  aborted: tagged(2, 0, array(abortedSchema), []),
  heldEnd: tagged(3, 0, int64, nothingHeld.heldEnd),
  heldBytes: tagged(4, 0, int64, nothingHeld.heldBytes),
  hasExactTimes: tagged(5, 0, bool, false),
})

export const checkpointTable = message({
  name: 'CheckpointTable',
  versions: [0, 0],
  ...onDisk,
  body: {
    /** The oldest journal file that is still needed. */
    fromFileSeq: int64,
    /** The journal's commit groups up to this number were synced when the checkpoint table was written. */
    durableThrough: int64,
    segments: array(tableRow),
    /** On a cluster node, the epochs, fences and seals of its replicas that have no seal file. */
    copies: tagged(0, 0, array(replicaRow), []),
    /**
     * The incarnation of the node that wrote the table; 0 if not recorded. If the identity file has a lower
     * incarnation, it is older than this table.
     */
    boot: tagged(1, 0, int64, 0),
  },
})

export type CheckpointEntry = Body<typeof checkpointEntry>
export type CheckpointRow = Body<typeof checkpointTable>['segments'][number]
export type CheckpointReplica = Body<typeof checkpointTable>['copies'][number]
export interface CheckpointTable {
  readonly fromFileSeq: number
  readonly durableThrough: number
  readonly segments: readonly CheckpointRow[]
  readonly copies: readonly CheckpointReplica[]
  readonly boot: number
}

/** The flush progress of one replica's segment file, which checkpoints record for recovery. */
export interface Progress {
  readonly segmentId: SegmentId
  readonly flushedEnd: Offset
  readonly flushedBytes: Position
  readonly checksum: number
  readonly maxTimestamp: number
  readonly maxTimestampBase: Offset
  readonly records: number
  readonly suspect: boolean
  readonly holes: readonly Hole[]
  readonly timesSettled: boolean
  /** True if `hasExactTime` is known to hold for every batch. A lookup by time then needs no margin. */
  readonly hasExactTimes: boolean
}

export interface Hole {
  readonly from: Offset
  readonly to: Offset
}

/** The end of the batches that a segment file holds, synced, but that may still be truncated. */
export interface Held {
  readonly end: Offset
  /** The file position of `end`. After a truncation, the file itself may be longer. */
  readonly bytes: Position
}

type HeldRow = Pick<CheckpointEntry, 'heldEnd' | 'heldBytes'>

export function heldRow({ held, progress }: { readonly held: Held; readonly progress: Progress }): HeldRow {
  return held.end > progress.flushedEnd ? { heldEnd: held.end, heldBytes: held.bytes } : nothingHeld
}

/**
 * Returns the offset and position up to which the segment file is synced but may still be truncated: the higher of this
 * checkpoint row's value and `known`, from earlier checkpoints. Only a truncation lowers that offset.
 */
export function toHeld({ heldEnd, heldBytes }: HeldRow, known: Held | null): Held | null {
  if (heldEnd <= (known?.end ?? -1)) return known
  return { end: heldEnd as Offset, bytes: heldBytes as Position }
}

export function toPoints(rows: CheckpointRow['points']): IndexPoint[] {
  return rows.map(row => ({ ...row, offset: row.offset as Offset, position: row.position as Position }))
}

export const toAborted = (rows: CheckpointRow['aborted']): AbortedRange[] =>
  rows.map(({ producerId, firstOffset, lastOffset }) => ({
    producerId,
    firstOffset: firstOffset as Offset,
    lastOffset: lastOffset as Offset,
  }))
/** `lastStableOffset` is stored as -1 and never read: code that needs it derives it from the open transactions. */
export const fromAborted = (ranges: readonly AbortedRange[]): CheckpointRow['aborted'] =>
  ranges.map(range => ({ ...range, lastStableOffset: -1 }))

const prefix = 'checkpoint.'

/** Only the table says where the journal begins, so the journal is useless without it. */
const corruptAdvice =
  'restore a standalone broker from a backup into another directory; without one, and in a cluster, move the files checkpoint.* and those in journal/ elsewhere and start with --accept-data-loss, which gives up the topics that only this journal has, and the records of unsealed segments that only this node has'

/**
 * Loads the newest checkpoint table and its number. A crash may leave an older table beside it, which the next save
 * removes.
 */
export async function loadCheckpointTable(disk: Disk): Promise<{ number: number; table: CheckpointTable | null }> {
  const number = Math.max(0, ...(await tableNumbers(disk)))
  return {
    number,
    table: number === 0 ? null : await loadWhole(disk, `${prefix}${number}`, checkpointTable, corruptAdvice),
  }
}

/** Saves a checkpoint table. Once it is durable, removes older tables and their leftover temporary files. */
export async function saveCheckpointTable(
  disk: Disk,
  number: number,
  table: Draft<typeof checkpointTable>,
): Promise<void> {
  await saveWhole(disk, `${prefix}${number}`, checkpointTable, table)
  for (const name of await disk.list('.')) {
    const old = /^checkpoint\.(\d+)(\.tmp)?$/.exec(name)
    if (old !== null && Number(old[1]) < number) await disk.remove(name)
  }
}

async function tableNumbers(disk: Disk): Promise<number[]> {
  const names = await disk.list('.')
  return names.filter(name => /^checkpoint\.\d+$/.test(name)).map(name => Number(name.slice(prefix.length)))
}
