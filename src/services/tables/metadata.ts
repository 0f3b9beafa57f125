/** A table's metadata file (Iceberg format 2), and the writer's progress in its properties (docs/formats/tables.md). */
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Column, Columns } from '../../io/table-format.ts'

export interface TableMetadata {
  readonly 'format-version': 2
  readonly 'table-uuid': string
  readonly location: string
  readonly 'last-sequence-number': number
  readonly 'last-updated-ms': number
  readonly 'last-column-id': number
  readonly 'current-schema-id': number
  readonly schemas: readonly TableSchema[]
  readonly 'current-snapshot-id'?: number
  /** Oldest first. The last is the current one. */
  readonly snapshots: readonly Snapshot[]
  readonly properties: Readonly<Record<string, string>>
}

export interface TableSchema {
  readonly type: 'struct'
  readonly 'schema-id': number
  readonly fields: readonly Column[]
}

export interface Snapshot {
  /** Below 2^48, so that readers in JavaScript keep it exact. */
  readonly 'snapshot-id': number
  readonly 'parent-snapshot-id'?: number
  /** The version of the metadata file that added the snapshot. */
  readonly 'sequence-number': number
  readonly 'timestamp-ms': number
  readonly 'manifest-list': string
  readonly 'schema-id': number
  readonly summary: Readonly<Record<string, string>>
}

/** How far the table has read one partition. */
export interface Position {
  /** The offset of the next record. */
  readonly offset: number
  /** The leader epoch of the batch before `offset`, or else of the log's start. */
  readonly epoch: number
  /** The checksum of that batch; 0 if it cannot be compared. */
  readonly crc: number
  readonly generation: number
  /** Where the table stood before the latest losses and cluster generations, oldest first. */
  readonly abandoned?: readonly Pick<Position, 'offset' | 'epoch'>[]
  /** The highest timestamp that the table has read. */
  readonly timestampMs?: number
  /** Earlier values of `offset` and `crc`, oldest first. They show which records a rolled-back partition still shares. */
  readonly marks?: readonly (readonly [offset: number, crc: number])[]
}

/** Offsets that the topic deleted before the table had read them. */
export interface Gap {
  readonly partition: number
  readonly from: number
  readonly to: number
  readonly atMs: number
}

export interface Progress {
  readonly topic: string
  readonly topicId: string
  /** When the table's first version was written. */
  readonly createdMs?: number
  /** By partition. The table has read nothing of a partition without an entry. */
  readonly positions: Readonly<Record<number, Position>>
  /** The number of rows that were written with an error. */
  readonly errorRows: number
  readonly lastError: string | null
  /** The zone in which the table last read a time without an offset. It applies while the topic sets none. */
  readonly assumedZone?: string
  /** Set once the names of the columns were corrected. From then on, no name passes to another field. */
  readonly hasCorrectedNames?: true
  /** The number of offsets in all gaps. */
  readonly missedOffsets: number
  /** The latest gaps, oldest first. */
  readonly gaps: readonly Gap[]
}

export const progressProperty = 'tidelog.progress'
export const sourcesProperty = 'tidelog.column-sources'
export const formatProperty = 'tidelog.format'
export const tableFormatVersion = '1'

export const checksumText = (crc: number): string => crc.toString(16).padStart(8, '0')

const endingOf = (start: string) => `,"tidelog.checksum":"${checksumText(crc32c(Buffer.from(start)))}"}}`

/** The last property is the checksum of all text before it, because a damaged offset would skip or repeat records. */
export function encodeMetadata({ properties, ...rest }: TableMetadata): Buffer {
  const start = JSON.stringify({ ...rest, properties }).slice(0, -2)
  return Buffer.from(start + endingOf(start))
}

export function parseMetadata(text: string, key: string): TableMetadata {
  const start = text.slice(0, -endingOf('').length)
  if (text !== start + endingOf(start))
    throw new TidelogError('CORRUPT', `${key} in the object store is damaged, or another program has written it`)
  const metadata: TableMetadata = JSON.parse(`${start}}}`)
  if (metadata.properties[formatProperty] === tableFormatVersion) return metadata
  throw new TidelogError('FORMAT', `${key} in the object store was written by a newer release`)
}

export const progressOf = ({ properties }: TableMetadata): Progress => JSON.parse(properties[progressProperty] ?? '')

export const columnsOf = (metadata: TableMetadata): Columns => ({
  fields: metadata.schemas.at(-1)?.fields ?? [],
  lastId: metadata['last-column-id'],
  sources: metadata.properties[sourcesProperty] ?? '',
})

/** The size of the current snapshot. `bytes` counts its data files. */
export function totalsOf({ snapshots }: Pick<TableMetadata, 'snapshots'>) {
  const total = (name: string) => Number(snapshots.at(-1)?.summary[`total-${name}`] ?? 0)
  return { rows: total('records'), files: total('data-files'), bytes: total('files-size') }
}
