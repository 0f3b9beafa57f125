/**
 * Looks for objects that belong to nobody (`objects/orphans.ts`) and deletes them: a folder of the store a minute, by Raft's leader, and more
 * often where they are to go so soon that a round through all would take longer. It has brakes, since a mistake here would cost data:
 *
 * - the first round of each life only counts;
 * - an orphan is old by the store's own clock;
 * - before each deletion the store is asked whether this cluster still counts;
 * - where more than a few are to go at once, nothing does any more, unless whoever runs the node allows it (`goOn`).
 */

import { mayDeleteByAge } from '../../io/clock.ts'
import { isStoreError, type ObjectStore, pagesOf } from '../../io/object-store.ts'
import { isSeal, type PartitionObject, parseJournalKey, parsePartitionKey } from '../../objects/keys.ts'
import { Orphans } from '../../objects/orphans.ts'
import type { SweepFigures } from '../api/services.ts'
import type { MetadataCopies } from './metadata-snapshots.ts'
import type { ArchiveParts, ArchiveTask } from './parts.ts'

const foldersCount = 256
const folderMsMax = 60_000
/** More than this many in a folder, and more than that share of it, are no accident of single uploads. */
const orphansMax = 100
const orphanShareMax = 0.01
const keysMax = 1000
const examplesMax = 10

interface Look {
  readonly objects: number
  readonly orphans: readonly string[]
}

export class Sweeper implements ArchiveTask {
  readonly name = 'the sweep of the object store'
  readonly #parts: ArchiveParts
  readonly #copies: Pick<MetadataCopies, 'isOpen' | 'lookAgain'>
  readonly #orphans = new Map<number, number>()
  #folder = 0
  /** Folders that were only counted. */
  #counted = 0
  #lookedMs = Number.NEGATIVE_INFINITY
  #removed = 0
  #stopped: string | null = null
  #stoppedAt = 0
  #examples: readonly string[] = []
  /** Folders that may lose as much as there is. */
  #allowed = 0
  /** How often somebody has allowed it. */
  #wishes = 0

  constructor(parts: ArchiveParts, copies: Pick<MetadataCopies, 'isOpen' | 'lookAgain'>) {
    this.#parts = parts
    this.#copies = copies
  }

  get figures(): SweepFigures {
    const orphans = [...this.#orphans.values()].reduce((sum, count) => sum + count, 0)
    return { orphans, removed: this.#removed, stopped: this.#stopped, examples: this.#examples }
  }

  /** Somebody has looked, and wants them gone: for one round through all folders, from the one on where it stopped. */
  goOn(): void {
    if (this.#stopped === null) return
    this.#wishes++
    this.#stopped = null
    this.#examples = []
    this.#allowed = foldersCount
    this.#folder = this.#stoppedAt
  }

  async look(): Promise<void> {
    const { clock, node, settings } = this.#parts
    const now = clock.monotonicMs()
    const folderMs = Math.min(settings.sweepAgeMs / foldersCount, folderMsMax)
    if (!node().isLeader || !this.#copies.isOpen || now - this.#lookedMs < folderMs) return
    // A folder has no clock of its own: it tells this machine's time.
    if (!mayDeleteByAge(clock)) return
    this.#lookedMs = now
    const wishes = this.#wishes
    try {
      await this.#sweep(this.#folder)
    } catch (error) {
      // The same folder again, when the next one is due.
      if (isStoreError(error)) return
      throw error
    }
    // It has been told meanwhile where to go on.
    if (wishes !== this.#wishes) return
    this.#folder = (this.#folder + 1) % foldersCount
    this.#allowed = Math.max(0, this.#allowed - 1)
  }

  async #sweep(folder: number): Promise<void> {
    const found = await this.#list(folder)
    const { length } = found.orphans
    this.#orphans.set(folder, length)
    if (this.#counted < foldersCount) {
      this.#counted++
      return
    }
    if (length === 0 || this.#stopped !== null) return
    if (this.#allowed === 0 && length > orphansMax && length > found.objects * orphanShareMax) {
      this.#stop(folder, found)
      return
    }
    await this.#remove(folder, found.orphans)
  }

  #stop(folder: number, { orphans, objects }: Look): void {
    this.#stoppedAt = folder
    this.#examples = orphans.slice(0, examplesMax)
    this.#stopped = `${orphans.length} of ${objects} objects in a folder of the object store belong to no topic, as far as this cluster knows`
    const what = `${this.#stopped}; that is more than failed uploads leave behind, so this node deletes no orphaned objects until you run tidelog store sweep --yes`
    this.#parts.report({ event: 'archive problem', what })
  }

  async #list(folder: number): Promise<Look> {
    const { clusterId, settings, node } = this.#parts
    const store = this.#parts.storeFor('delete')
    const prefix = `${folder.toString(16).padStart(2, '0')}/${clusterId}/`
    const known = new Orphans(node().metadata)
    const orphans: string[] = []
    let objects = 0
    for await (const { entries, storeTimeMs } of pagesOf(store, prefix)) {
      for (const { key, size, changedMs } of entries) {
        const object = parsePartitionKey(key) ?? parseJournalKey(key)
        if (object === null || object.clusterId !== clusterId || isSeal({ key, size })) continue
        objects++
        if (storeTimeMs - changedMs > settings.sweepAgeMs && isOrphan(known, key)) orphans.push(key)
      }
    }
    return { objects, orphans }
  }

  async #remove(folder: number, keys: readonly string[]): Promise<void> {
    const store: ObjectStore = this.#parts.storeFor('delete')
    for (let from = 0; from < keys.length; from += keysMax) {
      if (!(await this.#copies.lookAgain())) return
      // By the newest state, which may have changed while the store was asked.
      const known = new Orphans(this.#parts.node().metadata)
      const some = keys.slice(from, from + keysMax).filter(key => isOrphan(known, key))
      if (some.length === 0) continue
      const left = await store.remove(some)
      this.#removed += some.length - left.length
      this.#orphans.set(folder, (this.#orphans.get(folder) ?? 0) - (some.length - left.length))
    }
  }
}

function isOrphan(known: Orphans, key: string): boolean {
  const ofJournal = parseJournalKey(key)
  return ofJournal === null ? known.has(parsePartitionKey(key) as PartitionObject) : known.hasOfJournal(ofJournal)
}
