/**
 * A folder of backups: one folder for each moment, which is a data directory or has the objects of a store, with the list `backup.json` of what is in it. What a backup
 * shares with the one before are the same files (hard links): they never change. The one that is being made is called `unfinished`
 * until all of it is on stable storage.
 */
import * as fs from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { CliError } from '../terminal/failure.ts'

export interface StoredFile {
  readonly path: string
  /** How long it is; behind `end` are only zeros. */
  readonly bytes: number
  readonly end: number
  /** CRC-32C up to `end`. */
  readonly checksum: number
  /** It never changes any more. */
  readonly isFinal: boolean
  /** Of an object, as its store listed it. */
  readonly changedMs?: number
}

export interface Manifest {
  /** 2 for the backup of an object store. */
  readonly version: 1 | 2
  readonly takenAtMs: number
  readonly clusterId: string
  readonly nodeId: number
  /** That the cluster had, this one among them. */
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

export interface Made extends Stored {
  readonly newBytes: number
  /** Files that are corrupt at the broker, or objects that its store lacks. */
  readonly damaged: readonly string[]
}

export const disklessNote =
  'a backup has no records of diskless topics; after the loss of all disks, tidelog start --store URL --restore brings them back, and a start from the backup does not; tidelog backup --store URL copies them'

const manifestName = 'backup.json'
/** Lines of what an unfinished backup has for good. */
const progressName = 'backup.part'
const unfinishedName = 'unfinished'
const nameOfMoment = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(\.\d+)?$/

/** Whether a path of the broker's may be written below a backup. */
export function isBackupPath(path: string): boolean {
  return /^(identity|metadata|checkpoint\.\d+|journal\/\d+\.journal|topics\/[0-9a-f]{32}-\d+\/\d{20}\.\d+\.(log|seal))$/.test(
    path,
  )
}

/** Finished backups, the oldest first. */
export async function backupsIn(folder: string): Promise<string[]> {
  const names = await fs.readdir(folder).catch(error => {
    if (systemCode(error) === 'ENOENT') return []
    throw error
  })
  const order = (name: string) => name.replace(/Z\.(\d+)$/, (_, number) => `Z.${number.padStart(6, '0')}`)
  return names.filter(name => nameOfMoment.test(name)).sort((a, b) => (order(a) < order(b) ? -1 : 1))
}

/** A backup by its own folder, or the newest of a folder of backups. */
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

/** The backup that is being made. */
export class Unfinished {
  readonly #folder: string
  readonly path: string
  /** What an attempt before this one has for good, by path. */
  readonly has = new Map<string, StoredFile>()

  private constructor(folder: string) {
    this.#folder = folder
    this.path = join(folder, unfinishedName)
  }

  static async open(folder: string): Promise<Unfinished> {
    const unfinished = new Unfinished(folder)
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

  /** It need not be copied again, whatever becomes of this attempt. */
  async note(file: StoredFile): Promise<void> {
    if (!file.isFinal) return
    this.has.set(file.path, file)
    await fs.appendFile(join(this.path, progressName), `${JSON.stringify(file)}\n`)
  }

  /** All is there, and gets its name. Files that belong to no backup any more go. */
  async finish(manifest: Manifest): Promise<string> {
    await fs.rm(join(this.path, progressName), { force: true })
    const wanted = new Set([manifestName, ...manifest.files.map(({ path }) => path)])
    const folders = new Set<string>([this.path])
    for (const entry of await fs.readdir(this.path, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name)
      if (entry.isDirectory()) folders.add(path)
      else if (!wanted.has(path.slice(this.path.length + 1).replaceAll('\\', '/'))) await fs.rm(path)
    }
    await writeSynced(join(this.path, manifestName), `${JSON.stringify(manifest)}\n`)
    await syncFolders(folders)
    const name = await this.#freeName(manifest.takenAtMs)
    await fs.rename(this.path, join(this.#folder, name))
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

/** The innermost first. */
export async function syncFolders(folders: ReadonlySet<string>): Promise<void> {
  for (const folder of [...folders].sort((a, b) => b.length - a.length)) await syncFolder(folder)
}

/** Removes the oldest, so that `count` are left. */
export async function keepNewest(folder: string, count: number): Promise<string[]> {
  const old = (await backupsIn(folder)).slice(0, -count)
  for (const name of old) {
    // Without its list it is no backup any more, however far this comes.
    await fs.rm(join(folder, name, manifestName), { force: true })
    await fs.rm(join(folder, name), { recursive: true, force: true })
  }
  return old
}

/** The same file under another name, or a copy where the file system has no such names. */
export async function linkOrCopy(from: string, to: string): Promise<void> {
  await fs.mkdir(dirname(to), { recursive: true })
  await fs.rm(to, { force: true })
  await fs.link(from, to).catch(() => copy(from, to))
}

/** Shares the bytes where the file system can. */
export async function copy(from: string, to: string): Promise<void> {
  await fs.mkdir(dirname(to), { recursive: true })
  await fs.rm(to, { force: true })
  await fs.copyFile(from, to, fs.constants.COPYFILE_FICLONE)
}

export async function writeSynced(path: string, content: string | Uint8Array): Promise<void> {
  const file = await fs.open(path, 'w')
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
