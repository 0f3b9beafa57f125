/**
 * Reads the files that record how long a log file must be: its seal file, the checkpoints of its data directory, and
 * Kafka's index. A log file alone cannot show that its end is missing.
 */
import { existsSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { decodeWhole } from '../../log/disk/whole-file.ts'
import { checkpointTable } from '../../log/segments/checkpoint.ts'
import { readSeal } from './seal.ts'
import { InspectedFile } from './source.ts'

export interface Seal {
  readonly end: number
  readonly bytes: number
  readonly holes: readonly { readonly from: number; readonly to: number }[]
}

/** Returns null if the seal file is missing or unreadable. */
export function sealBeside(source: InspectedFile): Seal | null {
  const path = source.path.replace(/\.log$/, '.seal')
  if (!existsSync(path)) return null
  using seal = InspectedFile.open(path)
  return readSeal(seal).body
}

/** Assumes that the segment file is at its usual path: `<data directory>/topics/<partition>/<file>`. */
const dataDirOf = (source: InspectedFile) => join(dirname(source.path), '..', '..')

/**
 * Whether the segment file is in a data directory. If so, the journal has any records that are incomplete at the end of
 * an open segment.
 */
export function isInDataDir(source: InspectedFile): boolean {
  return existsSync(join(dataDirOf(source), 'identity'))
}

/**
 * How many bytes of the segment file are synced according to the newest checkpoint. Returns 0 if no checkpoint lists
 * the segment.
 */
export function durableBytesOf(source: InspectedFile, segmentId: number): number {
  const folder = dataDirOf(source)
  if (!isInDataDir(source)) return 0
  const numbers = readdirSync(folder).map(name => Number(/^checkpoint\.(\d+)$/.exec(name)?.[1] ?? 0))
  const newest = join(folder, `checkpoint.${Math.max(...numbers, 0)}`)
  if (!existsSync(newest)) return 0
  using table = InspectedFile.open(newest)
  try {
    const { segments } = decodeWhole(table.read(0, table.bytes), newest, checkpointTable)
    return segments.find(row => row.segmentId === segmentId)?.flushedBytes ?? 0
  } catch (error) {
    // A corrupt checkpoint is reported when that file is inspected, not as a problem of the segment.
    if (error instanceof TidelogError) return 0
    throw error
  }
}

const indexEntryBytes = 8

/**
 * The file position of the last batch in Kafka's `.index` file for this log. Returns null if there is no index file.
 */
export function lastIndexedPosition(source: InspectedFile): number | null {
  const path = source.path.replace(/\.log$/, '.index')
  if (!/\.log$/.test(source.path) || !existsSync(path)) return null
  using index = InspectedFile.open(path)
  const bytes = index.read(0, index.bytes)
  // Take the maximum, because preallocated entries are zeros. Only the first real entry can have position 0.
  let last = 0
  for (let at = 4; at < bytes.length - (bytes.length % indexEntryBytes); at += indexEntryBytes) {
    last = Math.max(last, bytes.readUInt32BE(at))
  }
  return last
}
