/** Finds, reads and removes the tables in the object store. Any node can do this, and failures of the store reject. */
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { TopicId } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import type { TableStore } from '../../engine/api/table-store.ts'
import { firstEntry, isPlainKey, type ObjectEntry, pagesOf } from '../../io/object-store.ts'
import { parseMetadata, type TableMetadata } from './metadata.ts'

export interface StoredTable {
  readonly version: number
  /** The URL of the metadata file. */
  readonly location: string
  readonly metadata: TableMetadata
  /** Tells the metadata file from that of a removed table with the same version. */
  readonly stamp: string
}

export interface Version extends ObjectEntry {
  readonly version: number
}

/** How much of a topic's name goes into its folder's name, which may have at most 255 bytes. */
export const nameLengthMax = 200

/** A table's folder. The id distinguishes topics of one name, and the name gives a tenant's tables a common prefix. */
export const folderOf = (tables: TableStore, topic: { readonly name: string; readonly id: TopicId }): string =>
  `${tables.folder}${topic.name.slice(0, nameLengthMax)}-${topic.id}/`

export const versionKey = (folder: string, version: number): string => `${folder}metadata/v${version}.metadata.json`

export const hintKey = (folder: string): string => `${folder}metadata/version-hint.text`

/** Whether tidelog writes a file with this path in a table's folder. */
const isTableFile = (path: string): boolean =>
  /^metadata\/(?:v[1-9]\d*\.metadata\.json|version-hint\.text)$/.test(path) ||
  /^(?:data|manifests)\/\d+-[0-9a-f]{16}-[^/]+\.(?:parquet|avro)$/.test(path)

/** The folders whose names begin with `start`, also of deleted topics. `name` may be cut; the table's progress has all of it. */
export async function* listTables({ store, folder: root }: TableStore, start = '') {
  const prefix = root + start.slice(0, nameLengthMax)
  const isOwn = (key: string) => isPlainKey(key) && isTableFile(key.slice(key.indexOf('/', root.length) + 1))
  for (let after = start && prefix; ; ) {
    const entry = await firstEntry(store, root, after, isOwn)
    if (entry === null || !entry.key.startsWith(prefix)) return
    const [, part, name, id] = /^(([^/]+)-([0-9a-f]{32})\/)/.exec(entry.key.slice(root.length)) ?? []
    after = part === undefined ? entry.key : `${root}${part}~`
    if (name !== undefined) yield { folder: `${root}${part}`, name, id: id as TopicId }
  }
}

/** The metadata files of a table, oldest first, and the store's time before they were listed. */
export async function listVersions({ store }: TableStore, folder: string) {
  const versions: Version[] = []
  let storeTimeMs: number | undefined
  for await (const page of pagesOf(store, `${folder}metadata/`)) {
    storeTimeMs ??= page.storeTimeMs
    for (const entry of page.entries) {
      const version = Number(/\/v([1-9]\d*)\.metadata\.json$/.exec(entry.key)?.[1])
      if (version > 0 && entry.key === versionKey(folder, version)) versions.push({ ...entry, version })
    }
  }
  return { versions: versions.sort((a, b) => a.version - b.version), storeTimeMs: storeTimeMs ?? Number.NaN }
}

/** The newest version, or null if there is no table. If `known` is still the newest, it is returned without a read. */
export async function readTable(
  tables: TableStore,
  folder: string,
  known: StoredTable | null = null,
): Promise<StoredTable | null> {
  const newest = (await listVersions(tables, folder)).versions.at(-1)
  if (newest === undefined) return null
  return newest.version === known?.version && known.stamp === stampOf(newest) ? known : readVersion(tables, newest)
}

export async function readVersion(tables: TableStore, entry: Version): Promise<StoredTable> {
  const { key, version } = entry
  const metadata = parseMetadata((await getFile(tables, key, entry.size)).toString(), key)
  return { version, location: tables.urlOf(key), metadata, stamp: stampOf(entry) }
}

export const stampOf = ({ size, changedMs }: ObjectEntry): string => `${size}-${changedMs}`

/**
 * Deletes a whole table. Its writer must have stopped. The newest version goes last among the metadata files, and all of
 * those before the data, so an interrupted removal leaves either the whole table or none. It can be repeated. Files of
 * other programs stay.
 */
export async function removeTable(tables: TableStore, folder: string): Promise<void> {
  if (!(await tables.confirmOwnership()))
    throw new TidelogError('REFUSED', 'this cluster cannot confirm that it owns the object store')
  const keys = (await listVersions(tables, folder)).versions.map(({ key }) => key)
  await removeFiles(tables, [hintKey(folder), ...keys.slice(0, -1)])
  await removeFiles(tables, keys.slice(-1))
  for await (const { entries } of pagesOf(tables.store, folder)) {
    const own = entries.map(({ key }) => key).filter(key => isTableFile(key.slice(folder.length)))
    await removeFiles(tables, own)
  }
}

export async function removeFiles({ store }: TableStore, keys: readonly string[]): Promise<void> {
  for (let at = 0; at < keys.length; at += 1000) {
    const [left] = await store.remove(keys.slice(at, at + 1000))
    if (left !== undefined) throw new TidelogError('STORE_DENIED', `the object store did not delete ${left}`)
  }
}

/** Reads a whole file. One that is larger than `size` takes a second request. */
export async function getFile(tables: TableStore, key: string, size = 1 << 20): Promise<Buffer> {
  const found = await tables.store.get(key, { last: Math.max(size, 1) })
  return found.size > size ? getFile(tables, key, found.size) : Buffer.concat(found.bytes.chunks)
}

export function putFile({ store }: TableStore, key: string, bytes: Uint8Array, onlyNew = false) {
  const body = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  return store.put(key, ropeOf(body), crc32c(body), onlyNew)
}
