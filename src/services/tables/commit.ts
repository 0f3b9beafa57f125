/**
 * Commits the next version of a table. One conditional put of its metadata file decides between writers, and makes the
 * files and the offsets that they hold current together. No file is deleted here: a put without a response may still
 * succeed, and `sweep.ts` finds what a lost race has left.
 */
import { TidelogError } from '../../base/errors.ts'
import type { TableSettings } from '../../config/topic-settings.ts'
import { type Clock, deletionTimeMs } from '../../io/clock.ts'
import { guidText } from '../../io/schemas.ts'
import type { Columns, DataFile } from '../../io/table-format.ts'
import {
  encodeManifest,
  encodeManifestList,
  type FileEntry,
  type ManifestEntry,
  statisticsOf,
  withoutBounds,
} from './manifests.ts'
import {
  encodeMetadata,
  formatProperty,
  type Progress,
  progressProperty,
  type Snapshot,
  sourcesProperty,
  type TableMetadata,
  type TableSchema,
  tableFormatVersion,
  totalsOf,
} from './metadata.ts'
import { hintKey, listVersions, putFile, removeFiles, type StoredTable, stampOf, versionKey } from './stored-tables.ts'
import { dataLabel, type Layout, type Origin, sealedLabel, type TableFiles } from './table-files.ts'
import { isLarge, keepMs, keptSnapshots, sumOf } from './upkeep.ts'

export interface Change {
  readonly columns: Columns
  readonly progress: Progress
  /** Null if the table's files stay the same. */
  readonly files: FileChange | null
}

export interface FileChange {
  readonly layout: Layout
  readonly added: readonly (DataFile & Origin)[]
  /** The files that leave the table. All are in `layout.open`. */
  readonly removed: readonly FileEntry[]
}

export interface CommitDeps {
  readonly files: TableFiles
  readonly clock: Clock
  readonly fileBytesMax: number
  /** Returns the table's current settings. */
  settings(): TableSettings
}

/** The number of files in a sealed manifest. */
const sealedFiles = 100

/** Returns null if another writer has changed the table. After that or a rejection, read the table again. */
export async function commit(deps: CommitDeps, base: StoredTable | null, change: Change): Promise<StoredTable | null> {
  const { tables, folder } = deps.files
  const version = (base?.version ?? 0) + 1
  const metadata = await nextMetadata(deps, base?.metadata ?? null, version, change)
  const key = versionKey(folder, version)
  if ((await putFile(tables, key, encodeMetadata(metadata), true)) === 'exists') return null
  // The put also succeeds if that version was swept long ago, or if the table was removed.
  const { versions, storeTimeMs } = await listVersions(tables, folder)
  const own = versions.at(-1)
  if (own?.version !== version) return null
  const isExtension = base === null || versions.some(one => one.version === base.version && stampOf(one) === base.stamp)
  if (!isExtension) {
    // A sweep keeps the predecessor of a new version. If it is missing all the same, the table has been removed.
    const isOfRemoved = storeTimeMs - own.changedMs < keepMs / 2 && versions[0] === own
    if (isOfRemoved && (await tables.confirmOwnership())) await removeFiles(tables, [key])
    return null
  }
  await writeHint(deps.files, version)
  return { version, location: tables.urlOf(key), metadata, stamp: stampOf(own) }
}

/** Writes the version hint, for readers that open the table by its folder. The writer never reads it. */
export const writeHint = ({ tables, folder }: TableFiles, version: number) =>
  putFile(tables, hintKey(folder), Buffer.from(String(version)))

async function nextMetadata(deps: CommitDeps, base: TableMetadata | null, version: number, change: Change) {
  const { files, clock } = deps
  const { columns, progress } = change
  // Readers refuse a history whose times go back.
  const timeMs = Math.max(clock.nowMs(), (base?.['last-updated-ms'] ?? 0) + 1)
  const last = base?.schemas.at(-1)
  const schema: TableSchema =
    last !== undefined && JSON.stringify(last.fields) === JSON.stringify(columns.fields)
      ? last
      : { type: 'struct', 'schema-id': (last?.['schema-id'] ?? -1) + 1, fields: columns.fields }
  const isMoved = base !== null && base.location !== files.location
  const added = change.files && (await nextSnapshot(deps, base, { version, timeMs, schema, isMoved }, change.files))
  const all = [...(isMoved && added ? [] : (base?.snapshots ?? [])), ...(added ? [added] : [])]
  const snapshots = keptSnapshots(all, deletionTimeMs(clock), deps.settings().historyMs)
  const isUsed = (one: TableSchema) => one !== schema && snapshots.some(used => used['schema-id'] === one['schema-id'])
  const current = snapshots.at(-1)?.['snapshot-id']
  return {
    'format-version': 2 as const,
    'table-uuid': base?.['table-uuid'] ?? guidText(files.random.bytes(16).toString('hex')),
    location: isMoved && !added && snapshots.length > 0 ? base.location : files.location,
    'last-sequence-number': version,
    'last-updated-ms': timeMs,
    'last-column-id': columns.lastId,
    'current-schema-id': schema['schema-id'],
    schemas: [...(base?.schemas.filter(isUsed) ?? []), schema],
    'default-spec-id': 0,
    'partition-specs': [{ 'spec-id': 0, fields: [] }],
    'last-partition-id': 999,
    'default-sort-order-id': 0,
    'sort-orders': [{ 'order-id': 0, fields: [] }],
    ...(current !== undefined && { 'current-snapshot-id': current }),
    refs: current === undefined ? {} : { main: { 'snapshot-id': current, type: 'branch' } },
    snapshots,
    'snapshot-log': snapshots.map(one => ({ 'snapshot-id': one['snapshot-id'], 'timestamp-ms': one['timestamp-ms'] })),
    'metadata-log': [],
    properties: {
      // Iceberg's own tools then refuse to delete the table's files.
      'gc.enabled': 'false',
      [formatProperty]: tableFormatVersion,
      [progressProperty]: JSON.stringify(progress),
      [sourcesProperty]: columns.sources,
    },
  }
}

interface Next {
  readonly version: number
  readonly timeMs: number
  readonly schema: TableSchema
  /** The store was copied to another place, so the URLs in all manifests are outdated. */
  readonly isMoved: boolean
}

async function nextSnapshot(
  { files, fileBytesMax }: CommitDeps,
  base: TableMetadata | null,
  { version: sequence, timeMs, schema, isMoved }: Next,
  { layout, removed, ...change }: FileChange,
): Promise<Snapshot> {
  const { location, random } = files
  const snapshotId = random.bytes(6).readUIntBE(0, 6) || 1
  const putManifest = async (label: string, ...byStatus: (readonly FileEntry[])[]): Promise<ManifestEntry> => {
    const bytes = encodeManifest(location, schema, byStatus, random.bytes(16))
    return {
      path: await files.put('manifests', sequence, label, bytes),
      bytes: bytes.length,
      snapshotId,
      sequence,
      oldestSequence: Math.min(sequence, ...byStatus.flat().map(file => file.sequence)),
      files: byStatus.map(some => some.length),
      rows: byStatus.map(some => sumOf(some, 'rows')),
    }
  }
  const seal = (some: readonly FileEntry[]) => putManifest(sealedLabel(some), some)

  const added: FileEntry[] = []
  for (const file of change.added) {
    const path = await files.put('data', sequence, dataLabel(file), file.bytes)
    added.push({
      path,
      bytes: file.bytes.length,
      rows: file.rows,
      snapshotId,
      sequence,
      statistics: statisticsOf(file),
    })
  }
  const manifests: ManifestEntry[] = []
  for (const manifest of layout.sealed) manifests.push(isMoved ? await seal(await files.filesOf(manifest)) : manifest)
  let open = layout.open.filter(file => !removed.includes(file))
  // Small files are sealed only if merges keep failing.
  const sealable = open.length < 3 * sealedFiles ? open.filter(file => isLarge(file, fileBytesMax)) : open
  if (sealable.length >= sealedFiles) {
    const sealed = sealable.slice(0, sealedFiles)
    manifests.push(await seal(sealed))
    open = open.filter(file => !sealed.includes(file))
  }
  // Bounds are values of rows, and an idle table keeps this manifest for ever.
  const deleted = removed.map(file => ({ ...file, snapshotId, statistics: withoutBounds(file) }))
  manifests.push(await putManifest('open', open, added, deleted))

  const parent = base?.['current-snapshot-id']
  const ids = {
    'snapshot-id': snapshotId,
    ...(parent && { 'parent-snapshot-id': parent }),
    'sequence-number': sequence,
  }
  const list = encodeManifestList(location, manifests, ids, random.bytes(16))
  const before = totalsOf(base ?? { snapshots: [] })
  const counts = {
    'added-data-files': added.length,
    'added-records': sumOf(added, 'rows'),
    'added-files-size': sumOf(added, 'bytes'),
    'deleted-data-files': removed.length,
    'deleted-records': sumOf(removed, 'rows'),
    'removed-files-size': sumOf(removed, 'bytes'),
    'total-data-files': before.files + added.length - removed.length,
    'total-records': before.rows + sumOf(added, 'rows') - sumOf(removed, 'rows'),
    'total-files-size': before.bytes + sumOf(added, 'bytes') - sumOf(removed, 'bytes'),
    'total-delete-files': 0,
    'total-position-deletes': 0,
    'total-equality-deletes': 0,
  }
  const grown = counts['total-records'] - before.rows
  if (added.length > 0 && removed.length > 0 && grown !== 0)
    throw new TidelogError('CORRUPT', 'a merged file does not have the rows of its parts')
  return {
    ...ids,
    'timestamp-ms': timeMs,
    'manifest-list': `${location}/${await files.put('manifests', sequence, 'list', list)}`,
    'schema-id': schema['schema-id'],
    summary: {
      operation: grown > 0 ? 'append' : grown < 0 ? 'delete' : 'replace',
      ...Object.fromEntries(Object.entries(counts).map(([name, count]) => [name, String(count)])),
    },
  }
}
