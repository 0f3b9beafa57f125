/**
 * Reads complete, untruncated records: a single record, or an export. An export goes partition by partition, and holds
 * only one scan step in memory at a time.
 */

import type { Done } from '../../../engine/api/refusals.ts'
import type { ExportFormat, FieldPaths, RecordPreview, ScanOutput } from '../../../io/record-scan.ts'
import type { Gateway } from '../gateway.ts'
import { PartitionScan, stepBytesMax, stepBytesMin } from './partition-scan.ts'
import { type PartitionPosition, placesOf, type Selection } from './selection.ts'

const unfiltered = { search: null, hidesAborted: false }

export interface RecordAddress {
  readonly topic: string
  readonly partition: number
  readonly offset: number
}

export type OneRecord =
  | { readonly record: RecordPreview; readonly bytes: Uint8Array }
  /** Why there is no record at that offset. */
  | { readonly record: null; readonly why: string }

export async function readOne(
  gateway: Gateway,
  { topic, partition, offset }: RecordAddress,
  output: ScanOutput,
  signal: AbortSignal,
): Promise<Done<OneRecord>> {
  const selection = { topic, partitions: [partition], isNewestFirst: false, from: null, filter: unfiltered }
  const found = await placesOf(gateway, selection, 1, signal)
  if (found.error !== 'NONE') return found
  const { source, range, problem } = found.places[0] as PartitionPosition
  if (problem !== null) return problem
  const none = (why: string) => ({ error: 'NONE', record: null, why }) as const
  const deleted = 'retention or a trim has deleted it'
  if (offset < range.start) return none(`${deleted}; the partition begins at offset ${range.start}`)
  if (offset >= range.end) return none(`the partition ends before offset ${range.end}`)
  const scan = new PartitionScan(source, { ...range, end: offset + 1 }, offset, false, stepBytesMin)
  const done = await scan.step({ filter: unfiltered, output, recordsMax: 1, bytesMax: 1 })
  if (done.error !== 'NONE') return done
  if (done.scanned === null) return none(deleted)
  const [entry] = done.scanned.entries
  if (entry === undefined) return none('compaction has removed it, or the offset is that of a transaction marker')
  if ('problem' in entry) return none(`its batch cannot be decoded: ${entry.problem}`)
  return { error: 'NONE', record: entry, bytes: done.scanned.bytes }
}

export interface ExportSteps {
  /** Returns the next lines, which may be empty, or null at the end. After an error the export is incomplete. */
  next(): Promise<Done<{ readonly lines: Uint8Array | null }>>
}

/**
 * Starts an export of every selected record, up to the partitions' current end offsets. The output is always oldest
 * first.
 */
export async function beginExport(
  gateway: Gateway,
  asked: Selection,
  { format, columns }: { readonly format: ExportFormat; readonly columns: readonly FieldPaths[] },
  signal: AbortSignal,
): Promise<Done<ExportSteps>> {
  const selection = withTimeAsRange(asked)
  const found = await placesOf(gateway, selection, Number.POSITIVE_INFINITY, signal)
  if (found.error !== 'NONE') return found
  const problem = found.places.find(place => place.problem !== null)?.problem
  if (problem) return problem
  const { topic, filter, isNewestFirst } = selection
  const left = found.places.toReversed().map(({ source, range, position }) => {
    const [start, end] = isNewestFirst ? [range.start, Math.min(position, range.end)] : [position, range.end]
    const scan = new PartitionScan(source, { ...range, end }, start, false, stepBytesMax)
    return { scan, output: { as: format, topic, partition: source.partition, columns } }
  })
  return {
    error: 'NONE',
    async next() {
      while (left.at(-1)?.scan.isDone === true) left.pop()
      const { scan, output } = left.at(-1) ?? {}
      if (scan === undefined || output === undefined) return { error: 'NONE', lines: null }
      const now = gateway.readable(topic)
      if (now.error === 'NONE' && now.topic.id !== found.topic.id) {
        return { error: 'UNKNOWN_TOPIC_ID', message: `The topic ${topic} was deleted meanwhile.` }
      }
      const done = await scan.step({ filter, output, recordsMax: 100_000, bytesMax: 4 * stepBytesMax })
      return done.error === 'NONE' ? { error: 'NONE', lines: done.scanned?.bytes ?? new Uint8Array() } : done
    },
  }
}

/** Timestamps may be out of order, so the records up to a time, or from it, are not those on one side of an offset. */
function withTimeAsRange(selection: Selection): Selection {
  const { from, filter, isNewestFirst } = selection
  if (from === null || !('timeMs' in from)) return selection
  const { sinceMs = from.timeMs, untilMs = from.timeMs } = filter
  const limit = isNewestFirst
    ? { untilMs: Math.min(untilMs, from.timeMs) }
    : { sinceMs: Math.max(sinceMs, from.timeMs) }
  return { ...selection, from: null, filter: { ...filter, ...limit } }
}
