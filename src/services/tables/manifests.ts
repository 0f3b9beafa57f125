/** Iceberg's manifests and manifest lists: Avro files whose schemas carry Iceberg's field ids. */
import avro from 'avsc'
import type { ColumnStatistics, DataFile } from '../../io/table-format.ts'
import type { TableSchema } from './metadata.ts'

/** Files are named by their path in the table's folder, and written as URLs below the table's location. */
export interface FileEntry {
  readonly path: string
  readonly bytes: number
  readonly rows: number
  readonly snapshotId: number
  readonly sequence: number
  /** The fields of the entry that hold the statistics of columns. */
  readonly statistics: object
}

export interface ManifestEntry {
  readonly path: string
  readonly bytes: number
  readonly snapshotId: number
  readonly sequence: number
  readonly oldestSequence: number
  /** The number of files with each status. */
  readonly files: readonly number[]
  readonly rows: readonly number[]
}

export const status = { existing: 0, added: 1, deleted: 2 } as const

const need = (id: number, name: string, type: unknown) => ({ name, type, 'field-id': id })
const may = (id: number, name: string, type: unknown) => ({ ...need(id, name, ['null', type]), default: null })
const record = (name: string, ...fields: object[]) => ({ type: 'record', name, fields })
const byColumn = (id: number, name: string, key: number, type: string) => {
  const items = record(`k${key}_v${key + 1}`, need(key, 'key', 'int'), need(key + 1, 'value', type))
  return may(id, name, { type: 'array', logicalType: 'map', items })
}

const fileFormat = containerOf(
  record(
    'manifest_entry',
    need(0, 'status', 'int'),
    may(1, 'snapshot_id', 'long'),
    may(3, 'sequence_number', 'long'),
    may(4, 'file_sequence_number', 'long'),
    need(
      2,
      'data_file',
      record(
        'r2',
        need(134, 'content', 'int'),
        need(100, 'file_path', 'string'),
        need(101, 'file_format', 'string'),
        need(102, 'partition', record('r102')),
        need(103, 'record_count', 'long'),
        need(104, 'file_size_in_bytes', 'long'),
        byColumn(108, 'column_sizes', 117, 'long'),
        byColumn(109, 'value_counts', 119, 'long'),
        byColumn(110, 'null_value_counts', 121, 'long'),
        byColumn(137, 'nan_value_counts', 138, 'long'),
        byColumn(125, 'lower_bounds', 126, 'bytes'),
        byColumn(128, 'upper_bounds', 129, 'bytes'),
      ),
    ),
  ),
)

const listFormat = containerOf(
  record(
    'manifest_file',
    need(500, 'manifest_path', 'string'),
    need(501, 'manifest_length', 'long'),
    need(502, 'partition_spec_id', 'int'),
    need(517, 'content', 'int'),
    need(515, 'sequence_number', 'long'),
    need(516, 'min_sequence_number', 'long'),
    need(503, 'added_snapshot_id', 'long'),
    need(504, 'added_files_count', 'int'),
    need(505, 'existing_files_count', 'int'),
    need(506, 'deleted_files_count', 'int'),
    need(512, 'added_rows_count', 'long'),
    need(513, 'existing_rows_count', 'long'),
    need(514, 'deleted_rows_count', 'long'),
    may(507, 'partitions', {
      type: 'array',
      'element-id': 508,
      items: record('r508', need(509, 'contains_null', 'boolean')),
    }),
  ),
)

export const pathOf = (url: string): string => url.split('/').slice(-2).join('/')

export function statisticsOf({ statistics }: DataFile): object {
  const pairs = (name: Exclude<keyof ColumnStatistics, 'id'>) =>
    statistics.flatMap(({ id, [name]: value }) =>
      value === undefined ? [] : [{ key: id, value: typeof value === 'number' ? value : Buffer.from(value) }],
    )
  return {
    // PyIceberg cannot list the entries without this.
    column_sizes: [],
    value_counts: pairs('values'),
    null_value_counts: pairs('nulls'),
    nan_value_counts: pairs('nans'),
    lower_bounds: pairs('lower'),
    upper_bounds: pairs('upper'),
  }
}

export const withoutBounds = ({ statistics }: FileEntry): object => ({
  ...statistics,
  lower_bounds: [],
  upper_bounds: [],
})

/** Whether a manifest has the bounds of files that have left the table, as those of release 0.7.0 do. */
export const hasDeletedBounds = (bytes: Buffer): boolean =>
  fileFormat.decode(bytes).some(entry => entry.status === status.deleted && entry.data_file.lower_bounds?.length > 0)

/** `byStatus` has the files of each status. */
export function encodeManifest(
  location: string,
  schema: TableSchema,
  byStatus: readonly (readonly FileEntry[])[],
  sync: Buffer,
): Buffer {
  const entries = byStatus.flatMap((files, status) =>
    files.map(({ path, bytes, rows, snapshotId, sequence, statistics }) => ({
      status,
      snapshot_id: snapshotId,
      sequence_number: sequence,
      file_sequence_number: sequence,
      data_file: {
        ...statistics,
        content: 0,
        file_path: `${location}/${path}`,
        file_format: 'PARQUET',
        partition: {},
        record_count: rows,
        file_size_in_bytes: bytes,
      },
    })),
  )
  const keys = { 'schema-id': schema['schema-id'], 'partition-spec': '[]', 'partition-spec-id': 0, content: 'data' }
  return fileFormat.encode({ ...keys, schema: JSON.stringify(schema) }, entries, sync)
}

/** The files that are part of the table. */
export const decodeManifest = (bytes: Buffer): FileEntry[] =>
  fileFormat
    .decode(bytes)
    .filter(entry => entry.status !== status.deleted)
    .map(({ snapshot_id, sequence_number, data_file }) => ({
      path: pathOf(data_file.file_path),
      bytes: data_file.file_size_in_bytes,
      rows: data_file.record_count,
      snapshotId: snapshot_id,
      sequence: sequence_number,
      statistics: data_file,
    }))

export function encodeManifestList(location: string, manifests: readonly ManifestEntry[], keys: object, sync: Buffer) {
  const entries = manifests.map(({ path, bytes, snapshotId, sequence, oldestSequence, files, rows }) => ({
    manifest_path: `${location}/${path}`,
    manifest_length: bytes,
    partition_spec_id: 0,
    content: 0,
    sequence_number: sequence,
    min_sequence_number: oldestSequence,
    added_snapshot_id: snapshotId,
    ...Object.fromEntries(Object.entries(status).map(([name, at]) => [`${name}_files_count`, files[at] ?? 0])),
    ...Object.fromEntries(Object.entries(status).map(([name, at]) => [`${name}_rows_count`, rows[at] ?? 0])),
    partitions: [],
  }))
  return listFormat.encode(keys, entries, sync)
}

export const decodeManifestList = (bytes: Buffer): ManifestEntry[] =>
  listFormat.decode(bytes).map(entry => ({
    path: pathOf(entry.manifest_path),
    bytes: entry.manifest_length,
    snapshotId: entry.added_snapshot_id,
    sequence: entry.sequence_number,
    oldestSequence: entry.min_sequence_number,
    files: Object.keys(status).map(name => entry[`${name}_files_count`]),
    rows: Object.keys(status).map(name => entry[`${name}_rows_count`]),
  }))

/** An Avro file of one block. avsc's own encoder would drop the field ids from the schema in the header. */
function containerOf(schema: object) {
  const [type, long, header] = [schema, 'long', { type: 'map', values: 'bytes' }].map(one =>
    avro.Type.forSchema(one as avro.Schema),
  ) as [avro.Type, avro.Type, avro.Type]
  const magic = Buffer.from('Obj\x01')
  return {
    encode(keys: object, values: readonly object[], sync: Buffer): Buffer {
      const all = { ...keys, 'format-version': 2, 'avro.codec': 'null', 'avro.schema': JSON.stringify(schema) }
      const texts = Object.entries(all).map(([key, text]) => [key, Buffer.from(String(text))])
      const block = Buffer.concat(values.map(value => type.toBuffer(value)))
      const body = values.length === 0 ? [] : [long.toBuffer(values.length), long.toBuffer(block.length), block, sync]
      return Buffer.concat([magic, header.toBuffer(Object.fromEntries(texts)), sync, ...body])
    },
    /** Reads only what `encode` wrote, which the checksum in the file's name has confirmed. */
    decode(bytes: Buffer) {
      let at = header.decode(bytes, magic.length).offset + 16
      const next = (of: avro.Type) => {
        const { value, offset } = of.decode(bytes, at)
        at = offset
        return value
      }
      if (at === bytes.length) return []
      const length = next(long)
      // The block's size in bytes.
      next(long)
      return Array.from({ length }, () => next(type))
    },
  }
}
