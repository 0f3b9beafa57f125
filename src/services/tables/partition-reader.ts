/**
 * Reads a partition's committed batches from a table's position on. After a restore or another loss, a partition gives
 * old offsets to new records, so a position also has a leader epoch, as a Kafka consumer's does.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import { hiddenBy } from '../../broker/records/decode-records.ts'
import type { ReadResult } from '../../broker/records/fetch-read.ts'
import { leaderEpochsPerGeneration } from '../../chain/segment.ts'
import { endOfFormerEpoch } from '../../engine/api/epoch-end.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  controlBit,
  deleteHorizonBit,
  readBatchHeader,
} from '../../wire/record-batch.ts'
import type { Position } from './metadata.ts'

export type PartitionEpochs = Pick<PartitionApi, 'index' | 'logStartOffset' | 'endOfEpoch' | 'epochOf'>

export interface PartitionSource {
  readonly partition: PartitionEpochs
  /** Reads as `read_committed`, from whichever node leads the partition. */
  read(from: Offset, bytesMax: number): Promise<ReadResult>
  catchUp(): Promise<boolean>
}

export interface ReadBatch {
  /** The batch, or null if it gives no rows: it is a marker, aborted or empty. */
  readonly bytes: Buffer | null
  /** The batch's highest timestamp. */
  readonly timestampMs: number
  readonly after: Position
}

export interface Read {
  /** Where the batches begin. It differs from the given position after a loss, or if the topic has deleted records. */
  readonly start: Position
  /** How many offsets before `start` the topic deleted too early. */
  readonly missed: number
  readonly batches: readonly ReadBatch[]
  /** The last stable offset. */
  readonly end: number
}

const abandonedMax = 8
const marksMax = 12

/** The offset of the next record that the table needs. */
export const resumeOffset = (partition: PartitionEpochs, position: Position | undefined): number =>
  startOf(partition, position).start.offset

function startOf(partition: PartitionEpochs, position: Position | undefined): Pick<Read, 'start' | 'missed'> {
  const { logStartOffset: offset } = partition
  const kept = position && pastAbandoned(partition, afterLoss(partition, position))
  if (kept !== undefined && kept.offset >= offset) return { start: kept, missed: 0 }
  const start = { generation: 0, ...kept, offset, epoch: partition.epochOf(offset), crc: 0 }
  return { start, missed: offset - (kept?.offset ?? offset) }
}

/** Moves a position back to where the partition's records differ from those that the table has read. */
function afterLoss(partition: PartitionEpochs, position: Position): Position {
  if (endOfFormerEpoch(partition, position.epoch) === null) return position
  // If a cluster takes its store back from one that was restored from it, the table has read a generation that this log
  // never had.
  const isOfLog = ({ epoch }: Pick<Position, 'epoch'>) => !isNewGeneration(partition.endOfEpoch(epoch).epoch, epoch)
  const shared = [...(position.abandoned ?? []), position].findLast(isOfLog) ?? position
  const { epoch, endOffset } = partition.endOfEpoch(shared.epoch)
  if (shared === position && endOffset >= position.offset) return position
  const abandoned = shared === position ? withAbandoned(position) : (position.abandoned ?? [])
  const offset = Math.min(shared.offset, endOffset)
  return { ...position, offset, epoch, crc: 0, generation: position.generation + 1, abandoned }
}

/**
 * Moves a position forward past records that both this log and the table have. A restored copy of this cluster may have
 * moved the position back over them.
 */
function pastAbandoned(partition: PartitionEpochs, position: Position): Position {
  return (position.abandoned ?? []).reduce<Position>((furthest, one) => {
    const { epoch } = partition.endOfEpoch(one.epoch)
    const offset = Math.min(one.offset, endOfFormerEpoch(partition, one.epoch) ?? one.offset)
    const isOfLog = epoch >= position.epoch && epoch >= 0 && !isNewGeneration(epoch, one.epoch)
    const isFurther = offset > Math.max(furthest.offset, partition.logStartOffset)
    return isOfLog && isFurther ? { ...position, offset, epoch, crc: 0 } : furthest
  }, position)
}

/** Returns a position's marks, with the position itself as the newest. Older marks are thinned out to keep the limit. */
function withMark({ offset, crc, marks = [] }: Position) {
  const all = marks.filter(([at]) => at < offset)
  if (crc !== 0) all.push([offset, crc])
  if (all.length <= marksMax) return all
  const distance = (at: number) => offset + 1 - (all[at]?.[0] ?? 0)
  const gaps = all.slice(2).map((_, at) => distance(at) / distance(at + 2))
  return all.toSpliced(gaps.indexOf(Math.min(...gaps)) + 1, 1)
}

const isNewGeneration = (before: number, epoch: number) => before >= 0 && epoch - before >= leaderEpochsPerGeneration

function withAbandoned({ offset, epoch, abandoned = [] }: Position) {
  const isKnown = abandoned.some(one => one.epoch >= epoch && one.offset >= offset)
  return isKnown ? abandoned : [...abandoned.slice(1 - abandonedMax), { offset, epoch }]
}

/** Rejects if the partition cannot be read now. */
export async function readPartition(
  source: PartitionSource,
  position: Position | undefined,
  bytesMax: number,
): Promise<Read> {
  const { partition } = source
  for (let isCurrent = false; ; isCurrent = true) {
    const { start, missed } = startOf(partition, position)
    const { error, bytes, aborted = [], lastStableOffset: end } = await copyOf(source, start.offset, bytesMax)
    const headers = headersIn(bytes)
    const [first] = headers
    // An empty batch that covers a gap can have the epoch of an earlier segment.
    const epoch = first?.recordCount ? first.leaderEpoch : Math.max(first?.leaderEpoch ?? -1, start.epoch)
    // A later epoch may have begun with a loss. This node can rule that out only if its metadata has that epoch.
    const isKnown = epoch > start.epoch && partition.endOfEpoch(epoch).epoch >= 0
    const isVerified = start.epoch < 0 || epoch === start.epoch || (isKnown && afterLoss(partition, start) === start)
    if (error === 'NONE' && isVerified && end >= 0) return { start, missed, end, batches: batchesOf(start) }
    const mayBeOutdated = error === 'NONE' || error === 'OFFSET_OUT_OF_RANGE'
    if (mayBeOutdated && !isCurrent && (await source.catchUp())) continue
    if (error === 'NONE' && epoch < start.epoch) throw differs(partition, start.offset)
    throw unreadable(partition, start.offset, error === 'NONE' ? 'its leader is changing' : error)

    function batchesOf(after: Position): ReadBatch[] {
      const isHidden = hiddenBy(aborted)
      const marks = withMark(after)
      let at = 0
      return headers.flatMap(header => {
        const batch = bytes.subarray(at, at + header.bytes)
        at += header.bytes
        const hasRows = !isHidden(header) && (header.attributes & controlBit) === 0 && header.recordCount > 0
        const offset = endOf(header)
        if (offset <= after.offset) return []
        const epoch = Math.max(header.leaderEpoch, after.epoch)
        const more = isNewGeneration(after.epoch, epoch) && { abandoned: withAbandoned(after) }
        const timestampMs = Math.max(after.timestampMs ?? -1, header.maxTimestamp)
        after = { ...after, ...more, offset, epoch, crc: crcOf(header), timestampMs, marks }
        return [{ bytes: hasRows ? batch : null, timestampMs: header.maxTimestamp, after }]
      })
    }
  }
}

/**
 * A data directory that was rolled back to a copy gives old offsets to new records within one epoch. If the partition
 * has such a record before the position, this returns the last mark that it shares with the table, or else the start of
 * the log. It rejects until the operator has accepted the loss, which begins a generation.
 */
export async function afterRollback(source: PartitionSource, position: Position): Promise<Position | null> {
  const { partition } = source
  if (!(await hasOtherBatch(source, position))) return null
  const isCurrent = await source.catchUp()
  if (!(await hasOtherBatch(source, position))) return null
  const { start } = startOf(partition, position)
  const isAccepted = endOfFormerEpoch(partition, start.epoch + leaderEpochsPerGeneration - 1) !== null
  if (!isCurrent || !isAccepted) throw differs(partition, start.offset - 1)
  const back = (offset: number, epoch: number, crc: number) => {
    const abandoned = (start.abandoned ?? []).filter(one => one.offset <= offset)
    return { ...start, offset, epoch, crc, generation: position.generation + 1, abandoned }
  }
  for (const [offset, crc] of start.marks?.toReversed() ?? []) {
    const header = offset < start.offset ? await batchBefore(source, offset) : undefined
    if (header?.crc === crc && endOf(header) === offset) return back(offset, header.leaderEpoch, crc)
  }
  return back(partition.logStartOffset, partition.epochOf(partition.logStartOffset), 0)
}

async function hasOtherBatch(source: PartitionSource, position: Position): Promise<boolean> {
  const { offset, epoch, crc, timestampMs = Number.POSITIVE_INFINITY } = startOf(source.partition, position).start
  const header = await batchBefore(source, offset)
  if (!header?.recordCount || header.leaderEpoch > epoch) return false
  return header.maxTimestamp > timestampMs || (crc !== 0 && ![0, crc].includes(crcOf(header)))
}

async function batchBefore(source: PartitionSource, offset: number): Promise<BatchHeader | undefined> {
  if (offset <= source.partition.logStartOffset) return undefined
  const { error, bytes } = await copyOf(source, offset - 1, 1)
  if (error !== 'NONE') throw unreadable(source.partition, offset - 1, error)
  return headersIn(bytes).find(({ baseOffset }) => baseOffset < offset)
}

/** The checksum of a batch, or 0 if compaction has changed the batch. */
function crcOf({ attributes, recordCount, lastOffsetDelta, crc }: BatchHeader): number {
  return recordCount === lastOffsetDelta + 1 && (attributes & deleteHorizonBit) === 0 ? crc : 0
}

const endOf = ({ baseOffset, lastOffsetDelta }: BatchHeader) => baseOffset + lastOffsetDelta + 1

/** Reads batches and copies them, because the log reuses its memory. */
async function copyOf(source: PartitionSource, from: number, bytesMax: number) {
  const found = await source.read(from as Offset, bytesMax)
  const bytes = Buffer.concat(found.records.chunks)
  found.release?.()
  return { ...found, bytes }
}

function headersIn(bytes: Buffer): BatchHeader[] {
  const headers: BatchHeader[] = []
  for (let at = 0; at + batchHeaderBytes <= bytes.length; ) {
    const header = readBatchHeader(bytes, at)
    at += header.bytes
    if (at <= bytes.length) headers.push(header)
  }
  return headers
}

export const unreadable = ({ index }: PartitionEpochs, offset: number, why: string) =>
  new TidelogError('REFUSED', `partition ${index} cannot be read at offset ${offset}: ${why}`)

const differs = ({ index }: PartitionEpochs, offset: number) =>
  new TidelogError(
    'REFUSED',
    `the table has read other records than partition ${index} has at offset ${offset}, so a copy of this cluster may be writing to the same object store. Stop any such copy, restart this node, and do what 'tidelog cluster health' says. If this error stays, see "Backups and restores" in docs/tables.md`,
  )
