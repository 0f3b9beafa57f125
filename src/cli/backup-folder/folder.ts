/**
 * A directory of backups. Each backup is a subdirectory that is either a data directory or a copy of an object store,
 * with a manifest `backup.json` of its files. Immutable files that a backup shares with the previous one are hard
 * links. The backup in progress is named `unfinished` until all of it is synced.
 */
import * as fs from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { crc32c } from '../../base/crc32c.ts'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { copyFile, open, rename, rm, syncFile } from '../../platform/disk/held-files.ts'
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
  readonly store?: {
    readonly newestEra: number
    readonly isStateless: boolean
    readonly lacksVolumes: boolean
    readonly lacksTables?: boolean
  }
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
const checkedBytes = 1 << 20
const unfinishedName = 'unfinished'
const nameOfMoment = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(\.\d+)?$/

/** Whether a path from the broker is a valid data file name, and so is safe to write under a backup. */
export function isBackupPath(path: string): boolean {
  return /^(identity|metadata|checkpoint\.\d+|journal\/\d+\.journal|topics\/[0-9a-f]{32}-\d+\/\d{20}\.\d+\.(log|seal))$/.test(
    path,
  )
}

/** A folder that does not exist has no entries. */
export const namesIn = (folder: string): Promise<string[]> =>
  fs.readdir(folder).catch(error => {
    if (systemCode(error) === 'ENOENT') return []
    throw error
  })

/** Returns the names of the finished backups, oldest first. */
export async function backupsIn(folder: string): Promise<string[]> {
  const names = await namesIn(folder)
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

export async function readManifest(folder: string): Promise<Manifest | null> {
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
  readonly path: string
  /** The immutable files that this or an earlier attempt has completed, by path. */
  readonly has = new Map<string, StoredFile>()

  private constructor(path: string) {
    this.path = path
  }

  static async open(folder: string, name = unfinishedName): Promise<BackupInProgress> {
    const unfinished = new BackupInProgress(join(folder, name))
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

  /**
   * Takes a file from an earlier attempt, or else from the backup `before`, and returns whether it is there and synced.
   * An unchanged file becomes a hard link where the file system has them. Any other is verified, because a power loss
   * may have damaged it.
   */
  async reuse(file: StoredFile, before: Stored | null, isUnchanged: boolean): Promise<boolean> {
    const [from, to] = [join(before?.path ?? '', file.path), this.at(file.path)]
    if (this.has.get(file.path) !== file) {
      await this.clear(file.path)
      if (isUnchanged && (await succeeds(fs.link(from, to)))) return true
      if (!(await succeeds(copyFile(from, to, fs.constants.COPYFILE_FICLONE)))) return false
    }
    return (await succeeds(syncFile(to))) && (await isIntact(to, file))
  }

  /**
   * Prepares a path for a new file. Removes what an earlier attempt left there, because a write through a hard link
   * would change the older backup.
   */
  async clear(path: string): Promise<void> {
    await fs.mkdir(dirname(this.at(path)), { recursive: true })
    await rm(this.at(path), { force: true })
  }

  /** Records a completed immutable file, so that a later attempt need not copy it again. */
  async note(file: StoredFile): Promise<void> {
    if (!file.isFinal) return
    this.has.set(file.path, file)
    await fs.appendFile(join(this.path, progressName), `${JSON.stringify(file)}\n`)
  }

  /** Completes the backup, and gives the directory its final name. */
  async finish(manifest: Manifest): Promise<string> {
    await this.complete(manifest)
    return renameToFree(this.path, nameOfTime(manifest.takenAtMs))
  }

  /** Removes leftover files that the manifest does not list, and writes the manifest. */
  async complete(manifest: Manifest): Promise<void> {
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
  }
}

export const nameOfTime = (atMs: number): string =>
  new Date(atMs)
    .toISOString()
    .replace(/\.\d+Z$/, 'Z')
    .replaceAll(':', '-')

/** Durably renames a directory within its folder, and returns its new path. A name that is taken gets a number. */
export async function renameToFree(path: string, name: string): Promise<string> {
  const folder = dirname(path)
  const taken = new Set(await fs.readdir(folder))
  let free = name
  for (let number = 2; taken.has(free); number++) free = `${name}.${number}`
  await rename(path, join(folder, free))
  await syncFolder(folder)
  return join(folder, free)
}

/** Syncs the directories, innermost first. */
export async function syncFolders(folders: ReadonlySet<string>): Promise<void> {
  for (const folder of [...folders].sort((a, b) => b.length - a.length)) await syncFolder(folder)
}

/**
 * Removes the oldest backups until `count` are left, and returns their names. `made` always stays, even if a clock that
 * was ahead has given others later names.
 */
export async function keepNewest(folder: string, count: number, made: Stored): Promise<string[]> {
  const others = (await backupsIn(folder)).filter(name => name !== basename(made.path))
  const old = others.slice(0, Math.max(others.length + 1 - count, 0))
  for (const name of old) {
    // Remove the manifest first, so that a partly deleted directory does not count as a backup.
    await rm(join(folder, name, manifestName), { force: true })
    await syncFolder(join(folder, name))
    await rm(join(folder, name), { recursive: true, force: true })
  }
  return old
}

const succeeds = (call: Promise<void>): Promise<boolean> =>
  call.then(
    () => true,
    () => false,
  )

/** Whether the file can be read, and has the length and the checksum that a manifest states. */
export async function isIntact(path: string, { bytes, end, checksum }: StoredFile): Promise<boolean> {
  await using file = await open(path, 'r').catch(() => null)
  if (file === null || (await file.stat()).size !== bytes) return false
  const piece = Buffer.allocUnsafe(Math.min(checkedBytes, end))
  let sum = 0
  for (let at = 0; at < end; ) {
    const { bytesRead } = await file.read(piece, 0, Math.min(piece.length, end - at), at)
    if (bytesRead === 0) return false
    sum = crc32c(piece.subarray(0, bytesRead), sum)
    at += bytesRead
  }
  return sum === checksum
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

export function parsed(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}
