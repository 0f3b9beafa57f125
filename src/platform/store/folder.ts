/**
 * An object store backed by a plain folder, with one file for each object at the path of its key.
 *
 * Puts are atomic. The object is written to a temporary file in `.unfinished`, synced, and then linked to its key. The
 * link fails if the key exists.
 *
 * The folder may be unavailable for a time, as when a volume is unmounted. It is never recreated then, because it would
 * look like a store that has lost all its objects. An empty mount point is not mistaken for an empty store either,
 * because it has no `.unfinished`.
 *
 * Other accounts can read only `tables/`, for their query engines. So the root is open, and its other entries are closed.
 */
import { randomUUID } from 'node:crypto'
import { type FileHandle, mkdir, readdir, rmdir, stat } from 'node:fs/promises'
import { dirname, join, relative, resolve, sep } from 'node:path'
import { isDiskFull, systemCode, TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import { crc32cOfRope, emptyRope, type Rope, ropeOf } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import type { ListStart, ObjectEntry, ObjectRange, ObjectStore, StoreErrorCode } from '../../io/object-store.ts'
import { closedMode, tablesFolder } from '../disk/closed-folders.ts'
import { isDesktopFile } from '../disk/desktop-files.ts'
import { syncFolder } from '../disk/folder-sync.ts'
import { link, open, rename, unlink } from '../disk/held-files.ts'
import { makeSyncedFolder } from '../disk/new-folder.ts'
import { checkKey, listedMax, removedMax } from './keys.ts'
import { type TimeLimits, withinTime } from './time-limit.ts'

const unfinished = '.unfinished'
/** Temporary files of this age are deleted when the store is opened. A broker deletes them sooner. */
const leftoverMsMin = 24 * 3_600_000
const folderIsGone = 'the folder is gone'

type IfMissing = 'STORE_MISSING' | 'STORE_BUSY'
/** Restarts the timeout. A request may take thousands of file system calls, and a slow file server is not down. */
type OnProgress = () => void

export class FolderStore implements ObjectStore {
  readonly #root: string
  readonly traits = { deleteError: null as string | null, keepsVersions: false }
  readonly #clock: Clock
  readonly #limits: TimeLimits

  private constructor(root: string, clock: Clock, limits: TimeLimits) {
    this.#root = root
    this.#clock = clock
    this.#limits = limits
  }

  static async open(path: string, clock: Clock, limits: TimeLimits): Promise<FolderStore> {
    const store = new FolderStore(resolve(path), clock, limits)
    await store.#try(0, 'opening it', async onProgress => {
      if (await store.#isThere()) await store.#removeDrafts(leftoverMsMin, onProgress).catch(() => undefined)
    })
    return store
  }

  found(): Promise<void> {
    return this.#try(0, 'making it', () => makeSyncedFolder(join(this.#root, unfinished), closedMode))
  }

  put(key: string, body: Rope, crc32c: number, onlyNew: boolean): Promise<'stored' | 'exists'> {
    checkKey(key)
    if (crc32cOfRope(body, 0, body.length) !== crc32c) {
      return Promise.reject(new TidelogError('STORE_BUSY', `${key}: the bytes do not match their checksum`))
    }
    return this.#try(body.length, `writing ${key}`, async onProgress => {
      const path = join(this.#root, key)
      const draft = join(this.#root, unfinished, randomUUID())
      try {
        await writeWhole(draft, body, key.includes('/') ? 0o644 : 0o640)
        onProgress()
        return await this.#publish(draft, path, onlyNew, onProgress)
      } finally {
        // Remove the temporary file. This fails harmlessly if the file was renamed to its key.
        await unlink(draft).catch(() => undefined)
      }
    })
  }

  async #publish(draft: string, path: string, onlyNew: boolean, onProgress: OnProgress): Promise<'stored' | 'exists'> {
    // Deleting a folder's last object also removes the folder. That can happen between creating the folder and linking
    // the file, so retry.
    for (let attempt = 1; ; attempt++) {
      let outcome: 'stored' | 'exists' = 'stored'
      try {
        await this.#makeFolders(dirname(path))
        await (onlyNew ? link(draft, path) : rename(draft, path))
      } catch (error) {
        const code = systemCode(error)
        if (code === 'ENOENT' && attempt < 10) continue
        if (!onlyNew || code !== 'EEXIST') throw error
        outcome = 'exists'
      }
      // Sync even if the object already exists: the earlier put that created it may have failed before its sync, and
      // the caller relies on the object being durable.
      await this.#syncToRoot(dirname(path), onProgress)
      return outcome
    }
  }

  /**
   * Creates the folders below the root, but never the root itself: a missing root means that the volume is not mounted.
   */
  async #makeFolders(folder: string): Promise<void> {
    let at = this.#root
    for (const name of relative(this.#root, folder).split(sep)) {
      if (name === '') continue
      const mode = at === this.#root && name !== tablesFolder ? closedMode : 0o777
      at = join(at, name)
      try {
        await mkdir(at, mode)
      } catch (error) {
        if (systemCode(error) !== 'EEXIST') throw error
      }
    }
  }

  /**
   * Syncs the object's folder and all its parents up to the root. Another request or process may have created one of
   * them and not synced it yet.
   */
  async #syncToRoot(folder: string, onProgress: OnProgress): Promise<void> {
    for (let at = folder; at !== this.#root; at = dirname(at)) {
      await syncFolder(at)
      onProgress()
    }
    await syncFolder(this.#root)
  }

  get(key: string, range: ObjectRange): Promise<{ readonly bytes: Rope; readonly size: number }> {
    checkKey(key)
    const wanted = 'last' in range ? range.last : range.length
    const read = async () => {
      await using file = await open(join(this.#root, key), 'r')
      const { size } = await file.stat()
      const from = 'last' in range ? Math.max(0, size - range.last) : Math.min(range.from, size)
      const length = Math.min(wanted, size - from)
      return { bytes: length === 0 ? emptyRope : ropeOf(await readWhole(file, from, length)), size }
    }
    // Read again before reporting a missing object, because callers treat it as lost. The store may have been
    // unavailable during the first read and come back since.
    return this.#try(wanted, `reading ${key}`, read, 'STORE_MISSING').catch(error => {
      if (!(error instanceof TidelogError) || error.code !== 'STORE_MISSING') throw error
      return this.#try(wanted, `reading ${key}`, read, 'STORE_MISSING')
    })
  }

  list(folder: string, after: ListStart) {
    invariant(typeof after === 'string', 'a folder store gives no continuation tokens')
    return this.#try(0, `listing ${folder}`, async onProgress => {
      const entries: ObjectEntry[] = []
      await this.#checkThere()
      // Collect one entry more than a page holds, to learn whether more pages follow.
      await this.#walk('', { folder, after }, entries, onProgress)
      await this.#checkThere()
      const isAll = entries.length <= listedMax
      return { entries: entries.slice(0, listedMax), isAll, storeTimeMs: this.#clock.nowMs() }
    })
  }

  async #walk(parent: string, wanted: Listing, found: ObjectEntry[], onProgress: OnProgress): Promise<void> {
    const children = await readdir(join(this.#root, parent), { withFileTypes: true }).catch(error => {
      // A missing subfolder was removed during the listing, and counts as empty. A missing root is an error.
      if (parent !== '' && systemCode(error) === 'ENOENT') return []
      throw error
    })
    const keys = children
      .filter(child => (parent !== '' || child.name !== unfinished) && !isDesktopFile(child.name))
      .map(child => (child.isDirectory() ? `${parent}${child.name}/` : parent + child.name))
      .filter(key => mayHold(key, wanted))
      .sort(compareKeys)
    for (const key of keys) {
      if (found.length > listedMax) return
      onProgress()
      if (key.endsWith('/')) await this.#walk(key, wanted, found, onProgress)
      else found.push(...(await this.#entryOf(key)))
    }
  }

  async #entryOf(key: string): Promise<ObjectEntry[]> {
    try {
      const { size, mtimeMs } = await stat(join(this.#root, key))
      return [{ key, size, changedMs: Math.floor(mtimeMs) }]
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return []
      throw error
    }
  }

  remove(keys: readonly string[]): Promise<readonly string[]> {
    for (const key of keys) checkKey(key)
    if (keys.length > removedMax) return Promise.reject(new TidelogError('STORE_UNFIT', 'too many keys to remove'))
    return this.#try(0, 'removing objects', async onProgress => {
      await this.#checkThere()
      const failed: string[] = []
      let why: string | null = null
      const folders = new Set<string>()
      for (const key of keys) {
        const path = join(this.#root, key)
        await unlink(path).catch(error => {
          if (systemCode(error) === 'ENOENT') return
          failed.push(key)
          why = systemCode(error) ?? 'no reason given'
        })
        folders.add(dirname(path))
        onProgress()
      }
      for (const folder of folders) {
        await this.#leave(folder)
        onProgress()
      }
      await this.#checkThere()
      this.traits.deleteError = why
      return failed
    })
  }

  /**
   * Throws if the whole store is unavailable. Called before and after each operation that treats a missing file as
   * deleted, since an unmounted store makes every file look deleted.
   */
  async #checkThere(): Promise<void> {
    if (!(await this.#isThere())) throw new TidelogError('STORE_UNFIT', `store ${this.#root}: ${folderIsGone}`)
  }

  #isThere(): Promise<boolean> {
    return stat(join(this.#root, unfinished)).then(
      found => found.isDirectory(),
      error => {
        if (isMissing(error)) return false
        throw error
      },
    )
  }

  /** Makes the deletion durable, and removes folders that are now empty. */
  async #leave(folder: string): Promise<void> {
    for (let at = folder; at !== this.#root; at = dirname(at)) {
      const isGone = await rmdir(at).then(
        () => true,
        error => systemCode(error) === 'ENOENT',
      )
      if (isGone) continue
      try {
        await syncFolder(at)
        return
      } catch (error) {
        // A concurrent deletion of the last object may have removed the folder.
        if (systemCode(error) !== 'ENOENT') throw error
      }
    }
  }

  async close(): Promise<void> {}

  removeDrafts(ageMs: number): Promise<void> {
    return this.#try(0, 'removing unfinished objects', onProgress => this.#removeDrafts(ageMs, onProgress))
  }

  /** Tries every draft before it reports a failure. The folder itself stays, because it shows that the store is there. */
  async #removeDrafts(ageMs: number, onProgress: OnProgress): Promise<void> {
    const folder = join(this.#root, unfinished)
    let failure: unknown
    for (const name of await readdir(folder)) {
      onProgress()
      const path = join(folder, name)
      try {
        const found = await stat(path)
        // A time in the future comes from a wrong clock, and must not keep the file.
        const isOldAt = (nowMs: number) => Math.abs(nowMs - found.mtimeMs) > ageMs
        if (found.isFile() && isOldAt(this.#clock.nowMs()) && isOldAt(await this.#fileSystemMs())) await unlink(path)
      } catch (error) {
        if (!isMissing(error)) failure = error
      }
    }
    if (failure !== undefined) throw failure
  }

  /**
   * The time that a new file gets. A file server has a clock of its own, and a node that trusted only its own wrong
   * clock would delete the drafts of all running puts. A full disk gives no time, but no put succeeds on it either.
   */
  async #fileSystemMs(): Promise<number> {
    const path = join(this.#root, unfinished, randomUUID())
    try {
      await using file = await open(path, 'wx', 0o644)
      return (await file.stat()).mtimeMs
    } catch (error) {
      if (isDiskFull(error)) return this.#clock.nowMs()
      throw error
    } finally {
      await unlink(path).catch(() => undefined)
    }
  }

  /**
   * Runs `work` with a timeout, because a network file system may hang forever, and translates system errors into store
   * errors.
   *
   * `ifMissing` is the error code to throw for ENOENT if the store's own folder exists. For a read, ENOENT means a
   * missing object. Any other request has raced with a process that was creating or removing a folder, and can be
   * retried.
   */
  async #try<T>(
    bytes: number,
    doing: string,
    work: (onProgress: OnProgress) => Promise<T>,
    ifMissing: IfMissing = 'STORE_BUSY',
  ): Promise<T> {
    try {
      return await withinTime(this.#clock, this.#limits, bytes, doing, work)
    } catch (error) {
      if (error instanceof TidelogError) throw error
      const { code, why } = await this.#meaningOf(error, ifMissing)
      throw new TidelogError(code, `store ${this.#root}, ${doing}: ${why}`, error)
    }
  }

  async #meaningOf(error: unknown, ifMissing: IfMissing): Promise<{ code: StoreErrorCode; why: string }> {
    const why = error instanceof Error ? error.message : String(error)
    const system = systemCode(error)
    if (isDiskFull(error)) return { code: 'STORE_BUSY', why: 'it is full' }
    if (isMissing(error)) {
      if (!(await this.#isThere().catch(() => false))) return { code: 'STORE_UNFIT', why: folderIsGone }
      if (ifMissing === 'STORE_MISSING') return { code: ifMissing, why: 'no such object' }
      if (system === 'ENOTDIR') return { code: 'STORE_UNFIT', why }
      return { code: ifMissing, why: 'a folder or an unfinished object was created or removed meanwhile' }
    }
    if (system === 'EACCES' || system === 'EPERM' || system === 'EROFS') return { code: 'STORE_DENIED', why }
    const isUnfit = system === 'EEXIST' || system === 'EISDIR' || system === 'ENAMETOOLONG' || system === 'ENOTSUP'
    return { code: isUnfit ? 'STORE_UNFIT' : 'STORE_BUSY', why }
  }
}

function isMissing(error: unknown): boolean {
  const system = systemCode(error)
  return system === 'ENOENT' || system === 'ENOTDIR'
}

interface Listing {
  readonly folder: string
  readonly after: string
}

/**
 * Whether the listing includes this object. For a folder (its key ends with a slash), whether the listing may include
 * an object in it.
 */
function mayHold(key: string, { folder, after }: Listing): boolean {
  const isInside = key.startsWith(folder) || (key.endsWith('/') && folder.startsWith(key))
  return isInside && (compareKeys(key, after) > 0 || (key.endsWith('/') && after.startsWith(key)))
}

/** Sorts keys as S3 does. tidelog's keys are ASCII, so string order equals byte order. */
const compareKeys = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0)

async function writeWhole(path: string, body: Rope, mode: number): Promise<void> {
  await using file = await open(path, 'wx', mode)
  for (let at = 0; at < body.chunks.length; at += chunksPerWriteMax) {
    await writeChunks(file, body.chunks.slice(at, at + chunksPerWriteMax))
  }
  await file.sync()
}

/** The most buffers that one `writev` accepts (IOV_MAX on Linux and macOS). */
const chunksPerWriteMax = 1024

/** Repeats the write until all chunks are written. A write to a full disk may be partial. */
async function writeChunks(file: FileHandle, chunks: readonly Buffer[]): Promise<void> {
  let left = chunks.filter(chunk => chunk.length > 0)
  while (left.length > 0) {
    let { bytesWritten } = await file.writev(left)
    while (left[0] !== undefined && bytesWritten >= left[0].length) {
      bytesWritten -= left[0].length
      left = left.slice(1)
    }
    if (left[0] !== undefined && bytesWritten > 0) left = [left[0].subarray(bytesWritten), ...left.slice(1)]
  }
}

async function readWhole(file: FileHandle, from: number, length: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(length)
  let done = 0
  while (done < length) {
    const { bytesRead } = await file.read(bytes, done, length - done, from + done)
    if (bytesRead === 0) throw new TidelogError('STORE_BUSY', 'a file of the store became shorter while it was read')
    done += bytesRead
  }
  return bytes
}
