/**
 * A directory of backups. Each backup is a subdirectory that is either a data directory or a copy of an object store,
 * with a manifest `backup.json` of its files. Immutable files that a backup shares with the previous one are hard
 * links. The backup in progress is named `unfinished` until all of it is synced.
 */
import * as fs from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { copyFile, open, rename, rm } from '../../platform/disk/held-files.ts'
import { CliError } from '../terminal/failure.ts'

export interface StoredFile {
  readonly path: string
  /** The file's length. The bytes after `end` are zeros. */
  readonly bytes: number
  readonly end: number
  /** CRC-32C up to `end`. */
  readonly checksum: number
  /** True if the file is immutable. */
  readonly isFinal: boolean
  /** For an object, its modification time as the store listed it. */
  readonly changedMs?: number
}

export interface Manifest {
  /** 2 for the backup of an object store. */
  readonly version: 1 | 2
  readonly takenAtMs: number
  readonly clusterId: string
  readonly nodeId: number
  /** Number of nodes in the cluster, including this one. */
  readonly nodes: number
  readonly hasDisklessTopics?: boolean
  readonly store?: { readonly newestEra: number; readonly isStateless: boolean; readonly lacksVolumes: boolean }
  readonly program: string
  readonly files: readonly StoredFile[]
}

export interface Stored {
  readonly path: string
  readonly manifest: Manifest
}

export interface FinishedBackup extends Stored {
  readonly newBytes: number
  /** Files that are corrupt at the broker, or objects that its store lacks. */
  readonly damaged: readonly string[]
}

export const disklessNote =
  'a backup has no records of diskless topics; after the loss of all disks, tidelog start --store URL --restore brings them back, and a start from the backup does not; tidelog backup --store URL copies them'

const manifestName = 'backup.json'
/** Lists the files that an unfinished backup has completed, one per line. */
const progressName = 'backup.part'
const unfinishedName = 'unfinished'
const nameOfMoment = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(\.\d+)?$/

/** Whether a path from the broker is a valid data file name, and so is safe to write under a backup. */
export function isBackupPath(path: string): boolean {
  return /^(identity|metadata|checkpoint\.\d+|journal\/\d+\.journal|topics\/[0-9a-f]{32}-\d+\/\d{20}\.\d+\.(log|seal))$/.test(
    path,
  )
}

/** Returns the names of the finished backups, oldest first. */
export async function backupsIn(folder: string): Promise<string[]> {
  const names = await fs.readdir(folder).catch(error => {
    if (systemCode(error) === 'ENOENT') return []
    throw error
  })
  const order = (name: string) => name.replace(/Z\.(\d+)$/, (_, number) => `Z.${number.padStart(6, '0')}`)
  return names.filter(name => nameOfMoment.test(name)).sort((a, b) => (order(a) < order(b) ? -1 : 1))
}

/** Returns the backup at `folder`, or the newest one if `folder` is a directory of backups. */
export async function findBackup(folder: string): Promise<Stored> {
  const own = await readManifest(folder)
  if (own !== null) return { path: folder, manifest: own }
  const newest = (await backupsIn(folder)).at(-1)
  const manifest = newest === undefined ? null : await readManifest(join(folder, newest))
  if (newest === undefined || manifest === null)
    throw new CliError(exitCodes.notFound, `${folder} has no backup; create one with tidelog backup`)
  return { path: join(folder, newest), manifest }
}

async function readManifest(folder: string): Promise<Manifest | null> {
  const text = await fs.readFile(join(folder, manifestName), 'utf8').catch(error => {
    if (['ENOENT', 'ENOTDIR'].includes(systemCode(error) ?? '')) return null
    throw error
  })
  if (text === null) return null
  const manifest = parsed(text) as Manifest | null
  if ((manifest?.version === 1 || manifest?.version === 2) && Array.isArray(manifest.files)) return manifest
  throw new CliError(
    exitCodes.runtime,
    `${join(folder, manifestName)} cannot be read: it is corrupt, or from a newer tidelog`,
  )
}

/** The backup in progress. */
export class BackupInProgress {
  readonly #folder: string
  readonly path: string
  /** The immutable files that this or an earlier attempt has completed, by path. */
  readonly has = new Map<string, StoredFile>()

  private constructor(folder: string) {
    this.#folder = folder
    this.path = join(folder, unfinishedName)
  }

  static async open(folder: string): Promise<BackupInProgress> {
    const unfinished = new BackupInProgress(folder)
    await fs.mkdir(unfinished.path, { recursive: true })
    const lines = await fs.readFile(join(unfinished.path, progressName), 'utf8').catch(() => '')
    for (const line of lines.split('\n')) {
      const file = parsed(line) as StoredFile | null
      if (file !== null) unfinished.has.set(file.path, file)
    }
    return unfinished
  }

  at(path: string): string {
    return join(this.path, path)
  }

  /** Records a completed immutable file, so that a later attempt need not copy it again. */
  async note(file: StoredFile): Promise<void> {
    if (!file.isFinal) return
    this.has.set(file.path, file)
    await fs.appendFile(join(this.path, progressName), `${JSON.stringify(file)}\n`)
  }

  /**
   * Completes the backup: removes leftover files that the manifest does not list, writes the manifest and gives the
   * directory its final name.
   */
  async finish(manifest: Manifest): Promise<string> {
    await rm(join(this.path, progressName), { force: true })
    const wanted = new Set([manifestName, ...manifest.files.map(({ path }) => path)])
    const folders = new Set<string>([this.path])
    for (const entry of await fs.readdir(this.path, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name)
      if (entry.isDirectory()) folders.add(path)
      else if (!wanted.has(path.slice(this.path.length + 1).replaceAll('\\', '/'))) await rm(path)
    }
    await writeSynced(join(this.path, manifestName), `${JSON.stringify(manifest)}\n`)
    await syncFolders(folders)
    const name = await this.#freeName(manifest.takenAtMs)
    await rename(this.path, join(this.#folder, name))
    await syncFolder(this.#folder)
    return join(this.#folder, name)
  }

  async #freeName(takenAtMs: number): Promise<string> {
    const name = new Date(takenAtMs)
      .toISOString()
      .replace(/\.\d+Z$/, 'Z')
      .replaceAll(':', '-')
    const taken = new Set(await fs.readdir(this.#folder))
    for (let number = 1; ; number++) {
      const free = number === 1 ? name : `${name}.${number}`
      if (!taken.has(free)) return free
    }
  }
}

/** Syncs the directories, innermost first. */
export async function syncFolders(folders: ReadonlySet<string>): Promise<void> {
  for (const folder of [...folders].sort((a, b) => b.length - a.length)) await syncFolder(folder)
}

/** Removes the oldest backups until `count` are left, and returns their names. */
export async function keepNewest(folder: string, count: number): Promise<string[]> {
  const old = (await backupsIn(folder)).slice(0, -count)
  for (const name of old) {
    // Remove the manifest first, so that a partly deleted directory does not count as a backup.
    await rm(join(folder, name, manifestName), { force: true })
    await rm(join(folder, name), { recursive: true, force: true })
  }
  return old
}

/** Creates a hard link, or a copy if the file system does not support links. */
export async function linkOrCopy(from: string, to: string): Promise<void> {
  await fs.mkdir(dirname(to), { recursive: true })
  await rm(to, { force: true })
  await fs.link(from, to).catch(() => copy(from, to))
}

/** Copies a file, as a reflink if the file system supports that. */
export async function copy(from: string, to: string): Promise<void> {
  await fs.mkdir(dirname(to), { recursive: true })
  await rm(to, { force: true })
  await copyFile(from, to, fs.constants.COPYFILE_FICLONE)
}

export async function writeSynced(path: string, content: string | Uint8Array): Promise<void> {
  const file = await open(path, 'w')
  try {
    await file.writeFile(content)
    await file.sync()
  } finally {
    await file.close()
  }
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}
