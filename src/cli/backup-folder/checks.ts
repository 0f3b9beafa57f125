/** Decides whether files, parts and backups are sound. Backups share files, so it reads each file once. */
import * as fs from 'node:fs/promises'
import { join } from 'node:path'
import { type Coverage, type History, problemsOf } from './coverage.ts'
import { type Backup, partsOf } from './folder.ts'
import { isIntact, type Part, type StoredFile } from './part.ts'

/** The checks that must understand a node's files. */
export interface Formats {
  /** Verifies a file by the checksums inside it. This finds what was already corrupt on the node's disk. */
  isSound(path: string): boolean
  coverageOf(parts: readonly Part[], isOfCluster: boolean): Promise<Coverage>
}

export class BackupChecks {
  readonly formats: Formats
  readonly #files = new Map<string, boolean>()
  readonly #coverages = new Map<Backup, Coverage>()

  constructor(formats: Formats) {
    this.formats = formats
  }

  /** Whether the file is unchanged since the backup. Without a stored verdict, it also checks that it was sound then. */
  async isGoodFile(backup: Backup, part: Part, file: StoredFile): Promise<boolean> {
    const path = join(part.path, file.path)
    const needsFormat = backup.problems === undefined && backup.scope !== 'store'
    const key = `${await inodeOf(path)} ${file.path} ${file.checksum} ${needsFormat}`
    const isGood =
      this.#files.get(key) ?? ((await isIntact(path, file)) && (!needsFormat || this.formats.isSound(path)))
    this.#files.set(key, isGood)
    return isGood
  }

  /** The paths of the part's files that are corrupt or lost. */
  async badFiles(backup: Backup, part: Part): Promise<ReadonlySet<string>> {
    const bad = new Set(damagedIn(backup, part))
    for (const file of part.manifest.files)
      if (!bad.has(file.path) && !(await this.isGoodFile(backup, part, file))) bad.add(file.path)
    return bad
  }

  /** Goes by the stored verdict, and reads no data. Null if the backup has none. */
  async wasSound(backup: Backup): Promise<boolean | null> {
    if (backup.problems?.length || (await partsOf(backup)).length < backup.parts.length) return false
    return backup.problems === undefined ? null : true
  }

  /** Reads all files. */
  async isSound(backup: Backup): Promise<boolean> {
    const wasSound = await this.wasSound(backup)
    if (wasSound === false) return false
    for (const part of await partsOf(backup)) if ((await this.badFiles(backup, part)).size > 0) return false
    return wasSound === true || backup.scope === 'store' || problemsOf(await this.#coverageOf(backup)).length === 0
  }

  /** Null if it is unknown. */
  async historyOf(backup: Backup): Promise<History | null> {
    if (backup.history !== undefined) return backup.history
    return backup.scope === 'store' ? historyOfStore(0) : (await this.#coverageOf(backup)).history
  }

  async #coverageOf(backup: Backup): Promise<Coverage> {
    const coverage =
      this.#coverages.get(backup) ?? (await this.formats.coverageOf(await partsOf(backup), backup.scope === 'cluster'))
    this.#coverages.set(backup, coverage)
    return coverage
  }
}

/** A stateless cluster skips ids at ordinary starts too, so only a recorded restore counts. */
export const historyOfStore = (restoredAtMs: number): History => ({ restoredAtMs, nextSegmentId: 0, index: 0 })

/** The files that the part's source had in a corrupt state, or had lost. */
export function damagedIn({ parts, lost = [] }: Backup, { manifest }: Part): ReadonlySet<string> {
  const { damaged = [] } = parts.find(({ nodeId }) => nodeId === manifest.nodeId) ?? {}
  const needed = new Set(lost)
  return new Set([...damaged, ...(manifest.vanished ?? []).filter(path => needed.has(path))])
}

/** The same for all hard links to a file. Where the file system does not say, it is the path. */
export async function inodeOf(path: string): Promise<string> {
  const found = await fs.stat(path, { bigint: true }).catch(() => null)
  return found === null || found.nlink < 2n || found.ino === 0n ? path : `${found.dev}:${found.ino}`
}
