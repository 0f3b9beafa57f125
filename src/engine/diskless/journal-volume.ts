/**
 * Manages this node's `--journal-store` volume. It decides whether the node's journal should be on the volume now, and
 * deletes journals whose takeover is complete. While the volume is unusable, the journal is in the object store, which
 * is slower but equally safe.
 */

import { crc32c } from '../../base/crc32c.ts'
import { ropeOf } from '../../base/rope.ts'
import { isStoreError, type ObjectStore, pagesOf } from '../../io/object-store.ts'
import type { MountedVolume, Volume } from '../../io/volume.ts'
import { isSeal, parseJournalKey } from '../../objects/keys.ts'
import { holdingBody } from '../../objects/upload-memory.ts'
import type { TieringTask } from '../tiering/deps.ts'
import { draftRemoval } from '../tiering/drafts.ts'
import { type DisklessDeps, whenStored } from './deps.ts'

/** A put that takes longer counts as failed. */
const silentMs = 3000
/**
 * How long the volume is avoided after a failure, because producers pause each time the journal moves back to the
 * volume.
 */
const restMs = 30_000
/** The size of the test write. It is large so that a nearly full volume fails the test. */
const trialBytes = 1 << 20

export class JournalVolume {
  /** Why the journal cannot be on the volume; null while it can. */
  problem: string | null = null
  readonly drafts: TieringTask
  readonly #deps: DisklessDeps
  readonly #volume: Volume
  readonly #onChange: () => void
  #mounted: MountedVolume | null = null
  #hasSeenId = false
  #trialMs = 0
  /**
   * The journals that the latest cleanup of the volume kept, because a takeover still needed them when it began. Null
   * before the first cleanup.
   */
  #spared: readonly number[] | null = null

  constructor(deps: DisklessDeps, volume: Volume, onChange: () => void) {
    this.#deps = deps
    this.#volume = volume
    this.#onChange = onChange
    this.drafts = draftRemoval(deps, () => this.#mounted?.store)
  }

  /** The mounted volume, or null unless it accepts writes. */
  get usable(): MountedVolume | null {
    return this.problem === null ? this.#mounted : null
  }

  /** Null unless the volume with this id is mounted on this node. */
  storeOf(id: string): ObjectStore | null {
    return this.#mounted?.id === id ? this.#mounted.store : null
  }

  /** Checks the volume. Call only once the local metadata includes this node's registration. */
  async check(): Promise<void> {
    try {
      await this.#open()
      await this.#tryAgain()
    } catch (error) {
      if (!isStoreError(error)) throw error
      this.#failed(error.message, restMs)
    }
  }

  /**
   * A folder without a volume id is treated as a new volume only if no known volume is missing. Otherwise it may be a
   * mount point with nothing mounted.
   */
  async #open(): Promise<void> {
    const { node, lifetime, random, report } = this.#deps
    const isMissed = [...node().metadata.journals.records.values()].some(one => one.state === 'closed' && one.store)
    const newId = isMissed || this.#hasSeenId ? null : Buffer.from(random.bytes(16)).toString('hex')
    const found = await lifetime.within(() => this.#volume.open(newId))
    if (found?.id !== this.#mounted?.id) {
      this.#mounted = found && { id: found.id, store: this.#watched(found.store) }
      this.#spared = null
      const kind = found?.id === newId ? 'new volume' : 'volume'
      if (found !== null) report({ event: 'archive', what: `${this.#volume.path} is the ${kind} ${found.id}` })
      this.#onChange()
    }
    if (found === null) this.#failed('it has no volume id, so it is taken for a volume that is not mounted', 0)
    else this.#hasSeenId = true
  }

  async #tryAgain(): Promise<void> {
    const { clock, nodeId, report } = this.#deps
    const store = this.#mounted?.store
    if (this.problem === null || store === undefined || clock.monotonicMs() < this.#trialMs) return
    const key = `check/${nodeId}`
    const bytes = Buffer.alloc(trialBytes)
    await store.put(key, ropeOf(bytes), crc32c(bytes), true)
    await store.remove([key])
    if (clock.monotonicMs() < this.#trialMs) return
    this.problem = null
    report({ event: 'archive', what: `the journal store ${this.#volume.path} works again` })
    this.#onChange()
  }

  #failed(why: string, forMs: number): void {
    const { clock, report } = this.#deps
    this.#trialMs = clock.monotonicMs() + forMs
    if (this.problem !== null) return
    this.problem = `the journal store ${this.#volume.path} cannot be used, and the object store acknowledges records instead: ${why}`
    report({ event: 'archive problem', what: this.problem })
    this.#onChange()
  }

  #watched(store: ObjectStore): ObjectStore {
    const { clock, lifetime } = this.#deps
    return {
      put: async (...request) => {
        const timer = clock.setTimer(silentMs, () => this.#failed(`a write takes more than ${silentMs} ms`, restMs))
        try {
          return await holdingBody(request[1], () => lifetime.within(() => store.put(...request)))
        } catch (error) {
          if (isStoreError(error)) this.#failed(error.message, restMs)
          throw error
        } finally {
          timer.cancel()
        }
      },
      get: (...request) => lifetime.within(() => store.get(...request)),
      list: (...request) => lifetime.within(() => store.list(...request)),
      remove: keys => lifetime.within(() => store.remove(keys)),
      removeDrafts: async ageMs => store.removeDrafts?.(ageMs),
      close: () => Promise.resolve(),
    }
  }

  /**
   * Deletes from the volume the objects of journals that no takeover needs, except the seal objects that fence their
   * writers. The controller cannot do this, because it may not have this volume mounted.
   */
  async sweep(): Promise<void> {
    const { node, clusterId } = this.#deps
    const store = this.#mounted?.store
    if (store === undefined || this.#spared?.some(id => this.#isOver(id)) === false) {
      this.#spared &&= this.#needed()
      return
    }
    const spared = this.#needed()
    try {
      for await (const { entries } of pagesOf(store, '')) {
        const { nextSegmentId } = node().metadata
        const garbage = entries.filter(entry => {
          const key = parseJournalKey(entry.key)
          const id = key?.clusterId === clusterId ? key.journal : undefined
          // Keep journals with a later id: they were created by metadata entries that this node has not applied yet.
          return id !== undefined && id < nextSegmentId && this.#isOver(id) && !isSeal(entry)
        })
        if (garbage.length === 0) continue
        await whenStored(this.#deps)
        await store.remove(garbage.map(({ key }) => key))
      }
      this.#spared = spared
    } catch (error) {
      // After a store error, the next periodic check retries the cleanup.
      if (!isStoreError(error)) throw error
    }
  }

  #needed(): number[] {
    return [...this.#deps.node().metadata.journals.records.keys()].filter(id => !this.#isOver(id))
  }

  #isOver(journal: number): boolean {
    return (this.#deps.node().metadata.journals.records.get(journal)?.state ?? 'taken in') === 'taken in'
  }
}
