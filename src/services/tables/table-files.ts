/**
 * The data files and manifests in one table's folder (docs/formats/tables.md). A name begins with the version for which
 * the file was written, and ends with its checksum.
 */
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { TableStore } from '../../engine/api/table-store.ts'
import type { Random } from '../../io/random.ts'
import {
  decodeManifest,
  decodeManifestList,
  type FileEntry,
  hasDeletedBounds,
  type ManifestEntry,
  pathOf,
} from './manifests.ts'
import { checksumText, type Snapshot } from './metadata.ts'
import { getFile, putFile } from './stored-tables.ts'

/** How often a data file's rows were merged, and between which times they were written to the table. */
export interface Origin {
  readonly merges: number
  readonly fromMs: number
  readonly toMs: number
}

/** The files of a snapshot. Each commit rewrites the open manifest, and leaves the sealed ones as they are. */
export interface Layout {
  /** Oldest first. */
  readonly sealed: readonly ManifestEntry[]
  readonly open: readonly FileEntry[]
}

const fieldsOf = (path: string) => path.split('-').slice(2, -1)

export const dataLabel = ({ merges, fromMs, toMs }: Origin): string => `${merges}-${fromMs}-${toMs}`

export function originOf({ path }: FileEntry): Origin {
  const [merges = 0, fromMs = 0, toMs = 0] = fieldsOf(path).map(Number)
  return { merges, fromMs, toMs }
}

export function mergedOrigin(files: readonly FileEntry[]): Origin {
  const all = (name: keyof Origin) => files.map(file => originOf(file)[name])
  return { merges: Math.max(...all('merges')) + 1, fromMs: Math.min(...all('fromMs')), toMs: Math.max(...all('toMs')) }
}

/** The label of a sealed manifest. It has the lowest `toMs` of the files, so that retention need not read the manifest. */
export const sealedLabel = (files: readonly FileEntry[]): string =>
  `sealed-${Math.min(...files.map(file => originOf(file).toMs))}`

export const oldestMsOf = ({ path }: ManifestEntry): number => Number(fieldsOf(path)[1])

/** The version for which a file was written, or NaN for a file that tidelog did not write. */
export const versionOfFile = (path: string): number =>
  Number(/^(?:data|manifests)\/(\d+)-[0-9a-f]{16}-[\w-]+-[0-9a-f]{8}\.(?:parquet|avro)$/.exec(path)?.[1])

export class TableFiles {
  readonly tables: TableStore
  readonly folder: string
  readonly random: Random

  constructor(tables: TableStore, folder: string, random: Random) {
    this.tables = tables
    this.folder = folder
    this.random = random
  }

  get location(): string {
    return this.tables.urlOf(this.folder.slice(0, -1))
  }

  /** Returns the path of the new file. */
  async put(kind: 'data' | 'manifests', version: number, label: string, bytes: Uint8Array): Promise<string> {
    const name = `${version}-${this.random.bytes(8).toString('hex')}-${label}-${checksumText(crc32c(bytes))}`
    const path = `${kind}/${name}.${kind === 'data' ? 'parquet' : 'avro'}`
    await putFile(this.tables, this.folder + path, bytes)
    return path
  }

  async get({ path, bytes }: { readonly path: string; readonly bytes?: number }): Promise<Buffer> {
    const found = await getFile(this.tables, this.folder + path, bytes)
    if (path.includes(`-${checksumText(crc32c(found))}.`)) return found
    throw new TidelogError('CORRUPT', `${this.folder}${path} in the object store does not match its checksum`)
  }

  async manifestsOf(snapshot: Snapshot | undefined): Promise<ManifestEntry[]> {
    return snapshot === undefined ? [] : decodeManifestList(await this.get({ path: pathOf(snapshot['manifest-list']) }))
  }

  async filesOf(manifest: ManifestEntry): Promise<FileEntry[]> {
    return decodeManifest(await this.get(manifest)).sort((a, b) => originOf(a).fromMs - originOf(b).fromMs)
  }

  /** Whether the rows that a snapshot has expired have left values in its open manifest. */
  async hasExpiredValues(snapshot: Snapshot | undefined): Promise<boolean> {
    const open = snapshot?.summary['operation'] === 'delete' ? (await this.manifestsOf(snapshot)).at(-1) : undefined
    return open !== undefined && hasDeletedBounds(await this.get(open))
  }

  /** The open manifest is the last of the list. */
  async layoutOf(snapshot: Snapshot | undefined): Promise<Layout> {
    const sealed = await this.manifestsOf(snapshot)
    const open = sealed.pop()
    return { sealed, open: open === undefined ? [] : await this.filesOf(open) }
  }
}
