/**
 * The `--journal-store` volume, which holds journal objects in a folder. `journals/<id>/` is a `FolderStore`, so the
 * volume's id is part of every path. A request to a volume that was unmounted or swapped therefore fails, instead of
 * finding an empty journal.
 */
import { readdir } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { systemCode, TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import type { MountedVolume, Volume } from '../../io/volume.ts'
import { syncFolder } from '../disk/folder-sync.ts'
import { rename, rm } from '../disk/held-files.ts'
import { FolderStore } from './folder.ts'
import { defaultTimeLimits, withinTime } from './time-limit.ts'

const journals = 'journals'

export class FolderJournalVolume implements Volume {
  readonly path: string
  readonly #clock: Clock
  #mounted: MountedVolume | null = null

  constructor(path: string, clock: Clock) {
    this.path = resolve(path)
    this.#clock = clock
  }

  async open(newId: string | null): Promise<MountedVolume | null> {
    try {
      return await withinTime(this.#clock, defaultTimeLimits, 0, `opening ${this.path}`, () => this.#open(newId))
    } catch (error) {
      if (error instanceof TidelogError) throw error
      throw new TidelogError('STORE_UNFIT', (error as Error).message, error)
    }
  }

  async #open(newId: string | null): Promise<MountedVolume | null> {
    let id = await this.#readId()
    if (id === null && newId !== null) {
      await this.#format(newId)
      id = await this.#readId()
    }
    if (id === null) return null
    if (this.#mounted?.id === id) return this.#mounted
    // Another node may have just initialized the volume, and not synced these folders yet.
    for (const folder of [this.path, dirname(this.path)]) await syncFolder(folder)
    this.#mounted = { id, store: await this.#storeAt(join(this.path, journals, id)) }
    return this.#mounted
  }

  async #readId(): Promise<string | null> {
    const names = await readdir(join(this.path, journals)).catch(error =>
      systemCode(error) === 'ENOENT' ? [] : Promise.reject(error),
    )
    const ids = names.filter(name => /^[0-9a-f]{32}$/.test(name))
    if (ids.length === 1 || names.length === 0) return ids[0] ?? null
    const what = ids.length === 0 ? 'files of something else' : 'the journals of several volumes'
    throw new TidelogError('STORE_UNFIT', `${join(this.path, journals)} has ${what}`)
  }

  /**
   * Initializes the volume with an id. If several nodes do this at once, only one succeeds, because a rename does not
   * replace a non-empty folder.
   */
  async #format(id: string): Promise<void> {
    const draft = join(this.path, `.new-${id}`)
    try {
      await (await this.#storeAt(join(draft, id))).found()
      await rename(draft, join(this.path, journals))
    } catch (error) {
      // The error code does not tell whether another node was first: Windows says EPERM.
      if ((await this.#readId()) === null) throw error
    } finally {
      await rm(draft, { recursive: true, force: true })
    }
  }

  #storeAt(path: string): Promise<FolderStore> {
    return FolderStore.open(path, this.#clock, defaultTimeLimits)
  }
}
