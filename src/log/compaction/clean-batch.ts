/**
 * Decides what compaction keeps of one batch. It keeps the newest record of each key, and tombstones and transaction
 * markers until they expire. Offsets, timestamps and the codec do not change. A batch that does not decode is kept as
 * it is.
 *
 * Tombstones are removed at the batch's **delete horizon** (KIP-534). The first round that sees them stores that time
 * in the base timestamp, and a later round acts on it. A consumer that reads the log from its start within
 * `delete.retention.ms` therefore sees every deletion.
 */
import type { Offset } from '../../base/ids.ts'
import { type Codecs, decompressedBytesMax, isPermanentDecompressionError } from '../../io/compute.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecOfBatch,
  deleteHorizonBit,
  noTimestamp,
  saturated,
} from '../../wire/record-batch.ts'
import { WireWriter } from '../../wire/writer.ts'
import { endOf } from '../segments/scan.ts'
import type { NewestOffsetBitmap } from './newest-offsets.ts'
import { keysAtOnce, type OffsetMap } from './offset-map.ts'
import { RecordIterator } from './record-iterator.ts'
import { type CompactionTransactionTracker, isControl } from './transactions.ts'

/** The inputs of a round's second pass. */
export interface CleanRules {
  readonly map: OffsetMap
  /**
   * The key map as a bitmap of surviving offsets. Null if the first pass met a malformed batch, or if the bitmap would
   * be too large.
   */
  readonly newest: NewestOffsetBitmap | null
  /** The key map does not cover this offset and later ones, so all those records are kept. */
  readonly mappedEnd: Offset
  readonly nowMs: number
  readonly deleteRetentionMs: number
  readonly keepsExpired: boolean
}

/** Uncompressed records, in `bytes[from, to)`. */
export interface Records {
  readonly bytes: Buffer
  readonly from: number
  readonly to: number
}

/** The surviving records of a batch that loses records or gets its delete horizon. */
export interface Kept {
  readonly records: readonly Uint8Array[]
  readonly count: number
  readonly maxTimestamp: number
  /** The delete horizon, or null if the batch has none. */
  readonly horizonMs: number | null
}

/** Returns the decompressed records of the batch at position `at`, or null if they cannot be decompressed. */
export function decompressRecords(header: BatchHeader, bytes: Buffer, at: number, codecs: Codecs): Records | null {
  const codec = codecOfBatch(header)
  const from = at + batchHeaderBytes
  const to = at + header.bytes
  if (codec === 'none') return { bytes, from, to }
  if (codec === null) return null
  try {
    const decompressed = codecs.decompress(codec, bytes.subarray(from, to), decompressedBytesMax)
    return { bytes: decompressed, from: 0, to: decompressed.length }
  } catch (error) {
    if (isPermanentDecompressionError(error)) return null
    throw error
  }
}

const walk = new RecordIterator(Buffer.alloc(0))
/** A second record iterator that runs ahead of `walk`, to prefetch the key map's slots for the upcoming keys. */
const scout = new RecordIterator(Buffer.alloc(0))
/** The offsets of the keys that `mapKeys` has queued for lookup. */
const offsets = new Float64Array(keysAtOnce)

export interface MappedBatch {
  /** The offset of the first record that did not fit in the map, or null if all did. */
  readonly fullAt: Offset | null
  /**
   * True if the batch is malformed: its records do not all decode, or their offsets do not ascend within the batch's
   * range.
   */
  readonly isOdd: boolean
}

/** Adds the keys of a batch's records at offset `from` or later to the map. */
export function mapKeys(map: OffsetMap, header: BatchHeader, records: Records, from: Offset): MappedBatch {
  const { bytes } = records
  const { baseOffset, recordCount } = header
  let isOdd = false
  let lastDelta = -1
  walk.restart(bytes, records.from, records.to)
  for (let i = 0; i < recordCount; ) {
    const end = Math.min(i + keysAtOnce, recordCount)
    let count = 0
    map.restart()
    try {
      for (; i < end; i++) {
        walk.next()
        isOdd ||= !(walk.offsetDelta > lastDelta)
        lastDelta = walk.offsetDelta
        const offset = baseOffset + lastDelta
        if (walk.keyFrom < 0 || offset < from) continue
        map.note(bytes, walk.keyFrom, walk.keyTo)
        offsets[count++] = offset
      }
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error
      // The keys before the malformed record are still added.
      i = recordCount
      isOdd = true
    }
    isOdd ||= lastDelta > header.lastOffsetDelta
    map.fetch()
    for (let key = 0; key < count; key++)
      if (!map.put(key, offsets[key] as number)) return { fullAt: offsets[key] as Offset, isOdd }
  }
  return { fullAt: null, isOdd }
}

/** Prefetches the map slots for the keys of the next records, at most `keysAtOnce` of them. */
function noteNext(map: OffsetMap, bytes: Buffer, recordsMax: number): void {
  map.restart()
  for (let left = Math.min(recordsMax, keysAtOnce); left > 0; left--) {
    scout.next()
    if (scout.keyFrom >= 0) map.note(bytes, scout.keyFrom, scout.keyTo)
  }
  map.fetch()
}

const newestFor = (header: BatchHeader, { newest }: CleanRules): NewestOffsetBitmap | null =>
  newest?.covers(header.baseOffset, endOf(header)) === true ? newest : null

/** Whether newer records supersede every record of a batch, as far as is known without decoding it. */
export const isReplaced = (header: BatchHeader, rules: CleanRules): boolean =>
  newestFor(header, rules)?.lastIn(header.baseOffset, endOf(header)) === -1

/**
 * Selects the records of a batch that survive. Returns `all` if the batch is unchanged, and null if nothing survives.
 */
export function filterBatch(
  header: BatchHeader,
  records: Records,
  rules: CleanRules,
  transactions: CompactionTransactionTracker,
): Kept | 'all' | null {
  try {
    return isControl(header) ? siftMarker(header, records, rules, transactions) : siftRecords(header, records, rules)
  } catch (error) {
    if (error instanceof ProtocolError) return 'all'
    throw error
  }
}

export const horizonOf = ({ attributes, baseTimestamp }: BatchHeader): number | null =>
  attributes & deleteHorizonBit ? baseTimestamp : null

/** Returns the key of a control batch's only record, or null if there is none. */
export function markerKey({ bytes, from, to }: Records): Buffer | null {
  walk.restart(bytes, from, to)
  try {
    walk.next()
  } catch (error) {
    if (error instanceof ProtocolError) return null
    throw error
  }
  return walk.keyFrom < 0 ? null : bytes.subarray(walk.keyFrom, walk.keyTo)
}

function siftMarker(
  header: BatchHeader,
  records: Records,
  { nowMs, deleteRetentionMs, keepsExpired }: CleanRules,
  transactions: CompactionTransactionTracker,
): Kept | 'all' | null {
  if (!transactions.isNeedless(header, markerKey(records))) return 'all'
  const horizonMs = horizonOf(header)
  if (horizonMs !== null) return horizonMs <= nowMs && !keepsExpired ? null : 'all'
  return rebased(header, records.bytes, [walk.start, walk.end], nowMs + deleteRetentionMs)
}

function siftRecords(header: BatchHeader, { bytes, from, to }: Records, rules: CleanRules): Kept | 'all' | null {
  const { map, mappedEnd, nowMs, deleteRetentionMs } = rules
  const { baseOffset, recordCount, baseTimestamp } = header
  const newest = newestFor(header, rules)
  const lastWanted = newest?.lastIn(baseOffset, endOf(header)) ?? Number.POSITIVE_INFINITY
  const horizonMs = horizonOf(header)
  const mayDelete = horizonMs !== null && horizonMs <= nowMs && !rules.keepsExpired
  /** Start and end positions of the kept records, in pairs. Adjacent records are merged into one range. */
  const stretches: number[] = []
  let stretchEnd = -1
  let count = 0
  let hasTombstones = false
  let hasUnmapped = false
  let magnitude = Math.abs(baseTimestamp)
  let maxTimestamp = noTimestamp
  walk.restart(bytes, from, to)
  scout.restart(bytes, from, to)
  for (let i = 0, key = 0; i < recordCount; i++) {
    if (newest === null && i % keysAtOnce === 0) {
      noteNext(map, bytes, recordCount - i)
      key = 0
    }
    walk.next()
    const offset = baseOffset + walk.offsetDelta
    if (offset > lastWanted) break
    const isBehind = offset >= mappedEnd
    const hasKey = walk.keyFrom >= 0
    const isNewest = newest !== null ? newest.has(offset) : isBehind || (hasKey && offset >= map.get(key))
    if (hasKey) key++
    const isWanted = isNewest && (isBehind || walk.hasValue || !mayDelete)
    if (!isWanted) continue
    if (walk.start === stretchEnd) stretches[stretches.length - 1] = walk.end
    else stretches.push(walk.start, walk.end)
    stretchEnd = walk.end
    count++
    hasTombstones ||= !walk.hasValue
    // Beyond the offsets that the key map covers, records that a tombstone deletes may still exist, so the batch gets
    // no delete horizon yet.
    hasUnmapped ||= isBehind
    const timestamp = baseTimestamp + walk.timestampDelta
    if (timestamp > maxTimestamp) maxTimestamp = timestamp
    magnitude = Math.max(magnitude, Math.abs(timestamp))
  }
  if (count === 0) return null
  // New deltas would round timestamps in nanoseconds, so such a batch keeps its tombstones.
  if (hasTombstones && !hasUnmapped && horizonMs === null && magnitude < 2 ** 52)
    return rebased(header, bytes, stretches, nowMs + deleteRetentionMs)
  if (count === recordCount) return 'all'
  // Copy the records unchanged: their timestamps and offsets are relative to the batch's base values, which do not
  // change.
  const records: Buffer[] = []
  for (let i = 0; i < stretches.length; i += 2) records.push(bytes.subarray(stretches[i], stretches[i + 1]))
  return { records, count, maxTimestamp: saturated(maxTimestamp), horizonMs }
}

/**
 * Re-encodes the kept records with timestamp deltas relative to the delete horizon, which becomes the batch's base
 * timestamp.
 */
function rebased(header: BatchHeader, bytes: Buffer, stretches: readonly number[], dueMs: number): Kept {
  // Cap the horizon so that timestamp deltas stay exact, even if `delete.retention.ms` is unlimited.
  const horizonMs = Math.min(dueMs, 2 ** 52)
  const to = new WireWriter((stretches.at(-1) as number) - (stretches[0] as number))
  let count = 0
  let maxTimestamp = noTimestamp
  for (let i = 0; i < stretches.length; i += 2) {
    walk.restart(bytes, stretches[i] as number, stretches[i + 1] as number)
    while (!walk.isOver) {
      walk.next()
      count++
      maxTimestamp = Math.max(maxTimestamp, header.baseTimestamp + walk.timestampDelta)
      walk.writeTo(to, header.baseTimestamp - horizonMs)
    }
  }
  return { records: to.finish().chunks, count, maxTimestamp, horizonMs }
}
