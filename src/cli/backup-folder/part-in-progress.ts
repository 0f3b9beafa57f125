/**
 * A part that is being written. It takes files from an interrupted attempt and from the node's previous part. Unchanged
 * files become hard links, so no existing file is ever written: a path is cleared before it gets new content.
 */
import * as fs from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { closedMode } from '../../platform/disk/closed-folders.ts'
import { copyFile, open, rm, syncFile } from '../../platform/disk/held-files.ts'
import {
  isIntact,
  type Manifest,
  manifestName,
  type Part,
  parsed,
  type StoredFile,
  syncFolders,
  writeSynced,
} from './part.ts'

export interface PreviousPart extends Part {
  /** Whether a file may be reused. */
  readonly isUsable: (file: StoredFile) => Promise<boolean>
}

/** Lists the immutable files that have been downloaded, one per line. */
const progressName = 'backup.part'

export class PartInProgress {
  readonly path: string
  /** The paths of the files that were taken whole from the previous part. */
  readonly unchanged = new Set<string>()
  /** The paths of the files that share blocks with the previous part. */
  readonly shared = new Set<string>()
  readonly #previous: PreviousPart | null
  readonly #had: ReadonlyMap<string, StoredFile>
  readonly #noted = new Map<string, StoredFile>()

  private constructor(path: string, previous: PreviousPart | null) {
    this.path = path
    this.#previous = previous
    this.#had = new Map(previous?.manifest.files.map(file => [file.path, file]))
  }

  static async open(path: string, previous: PreviousPart | null): Promise<PartInProgress> {
    const part = new PartInProgress(path, previous)
    // The folder of all backups may have existed, and be open to other accounts.
    await fs.mkdir(path, { recursive: true, mode: closedMode })
    const lines = await fs.readFile(part.at(progressName), 'utf8').catch(() => '')
    for (const line of lines.split('\n')) {
      const file = parsed(line) as StoredFile | null
      if (file !== null) part.#noted.set(file.path, file)
    }
    return part
  }

  at(path: string): string {
    return join(this.path, path)
  }

  /** The version of a file that is here already, and where it is. */
  known(path: string): { readonly file: StoredFile; readonly place: string } | null {
    const noted = this.#noted.get(path)
    if (noted !== undefined) return { file: noted, place: this.at(path) }
    const file = this.#had.get(path)
    return file === undefined ? null : { file, place: join(this.#previous?.path ?? '', path) }
  }

  /** Takes a known file as it is, and returns whether it is there, sound and synced. */
  async takeWhole(file: StoredFile): Promise<boolean> {
    const to = this.at(file.path)
    // A power loss may have damaged what an interrupted attempt left.
    if (this.#noted.has(file.path)) return (await succeeds(syncFile(to))) && isIntact(to, file)
    const from = await this.#sourceOf(file)
    if (from === null) return false
    if (await succeeds(fs.link(from, to))) this.shared.add(file.path)
    else if (!(await this.#copy(from, file))) return false
    this.unchanged.add(file.path)
    return true
  }

  /** Takes a known file as the beginning of a new one, and returns whether it is there. */
  async takeBeginning(file: StoredFile): Promise<boolean> {
    const from = this.#noted.has(file.path) ? null : await this.#sourceOf(file)
    return from !== null && this.#copy(from, file)
  }

  async #sourceOf(file: StoredFile): Promise<string | null> {
    if (this.#previous === null || !(await this.#previous.isUsable(file))) return null
    await this.clear(file.path)
    return join(this.#previous.path, file.path)
  }

  /** A plain copy would allocate the zeros at the end of a journal file. */
  async #copy(from: string, file: StoredFile): Promise<boolean> {
    const to = this.at(file.path)
    if (await succeeds(copyFile(from, to, fs.constants.COPYFILE_FICLONE_FORCE))) {
      this.shared.add(file.path)
      await syncFile(to)
      return true
    }
    await using target = await open(to, 'w', 0o644)
    if (!(await isIntact(from, file, piece => target.writeFile(piece)))) return false
    await target.truncate(file.bytes)
    await target.sync()
    return true
  }

  /** Prepares a path for a new file. What an earlier attempt left there may be a hard link to an older backup. */
  async clear(path: string): Promise<void> {
    this.shared.delete(path)
    await fs.mkdir(dirname(this.at(path)), { recursive: true })
    await rm(this.at(path), { force: true })
  }

  /** Records a downloaded immutable file, so that a later attempt need not download it again. */
  async note(file: StoredFile): Promise<void> {
    if (!file.isFinal) return
    this.#noted.set(file.path, file)
    await fs.appendFile(this.at(progressName), `${JSON.stringify(file)}\n`)
  }

  /** Removes the files that the manifest does not list. They would mislead a check, which reads a file's neighbors. */
  async removeLeftovers({ files }: Manifest): Promise<void> {
    const wanted = new Set([progressName, ...files.map(({ path }) => path)])
    for (const entry of await fs.readdir(this.path, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name)
      if (!entry.isDirectory() && !wanted.has(path.slice(this.path.length + 1).replaceAll('\\', '/'))) await rm(path)
    }
  }

  /** Writes the manifest, and syncs all folders. */
  async complete(manifest: Manifest): Promise<void> {
    await rm(this.at(progressName), { force: true })
    await writeSynced(this.at(manifestName), `${JSON.stringify(manifest)}\n`)
    const entries = await fs.readdir(this.path, { recursive: true, withFileTypes: true })
    const folders = entries.filter(entry => entry.isDirectory()).map(entry => join(entry.parentPath, entry.name))
    await syncFolders(new Set([this.path, ...folders]))
  }
}

const succeeds = (call: Promise<void>): Promise<boolean> =>
  call.then(
    () => true,
    () => false,
  )
