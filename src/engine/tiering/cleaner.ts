/**
 * Deletes the objects that the metadata has marked for deletion ("condemned") because no segment refers to them any
 * more. The Raft leader does this, in an order that is safe for every restore and every reader:
 *
 *     condemned ──► no metadata snapshot in the store needs it, every live node knows, `file.delete.delay.ms` has passed
 *               ──► list m/: does this cluster still own the store? ──► delete ──► forgetObjects
 *
 * If the node is killed before the last step, the metadata keeps keys without objects. These are deleted again, and a
 * missing object counts as deleted.
 */

import { TidelogError } from '../../base/errors.ts'
import type { LogIndex, NodeId } from '../../base/ids.ts'
import { isStoreError, pagesOf } from '../../io/object-store.ts'
import { isRecordsKey, isSeal, spreadKey } from '../../objects/keys.ts'
import { proposeOrNull, type TieringDeps, type TieringTask } from './deps.ts'
import type { MetadataSnapshots } from './metadata-snapshots.ts'

/** The maximum number of keys in one store request or one command. */
const keysMax = 1000
/**
 * After this many failed deletions a key is skipped until the node restarts. The key stays marked for deletion and
 * blocks no others.
 */
const attemptsMax = 10

interface Seen {
  readonly sinceMs: number
  /** An index of the Raft log. A node whose log has reached it knows that the object is marked for deletion. */
  readonly index: LogIndex
  attempts: number
}

export type CleanerSnapshots = Pick<MetadataSnapshots, 'isOpen' | 'hasCommands' | 'checkAgain'>

export class ObjectCleaner implements TieringTask {
  readonly name = 'deleting in the object store'
  readonly #deps: TieringDeps
  readonly #snapshots: CleanerSnapshots
  readonly #seen = new Map<string, Seen>()

  constructor(deps: TieringDeps, snapshots: CleanerSnapshots) {
    this.#deps = deps
    this.#snapshots = snapshots
  }

  async check(): Promise<void> {
    this.#note()
    const due = this.#due()
    for (let from = 0; from < due.length; from += keysMax) {
      const keys = due.slice(from, from + keysMax)
      // Check that this cluster still owns the store just before deleting. A restore that began earlier is detected
      // here, and a later one finds snapshots that do not need these objects.
      if (!this.#deps.node().isLeader || !(await this.#snapshots.checkAgain())) return
      const left = await this.#remove(keys)
      if (left === null) return
      const failed = new Set(left)
      const gone = keys.filter(key => !failed.has(key))
      if (gone.length > 0 && !(await this.#forget(gone))) return
    }
  }

  /** Brings `#seen` up to date with the metadata's list of objects marked for deletion. */
  #note(): void {
    const { node, clock } = this.#deps
    const { condemned } = node().metadata
    const index = node().raft.applied
    for (const key of this.#seen.keys()) if (!condemned.has(key)) this.#seen.delete(key)
    for (const key of condemned.keys()) {
      if (!this.#seen.has(key)) this.#seen.set(key, { sinceMs: clock.monotonicMs(), index, attempts: 0 })
    }
  }

  /** The keys that may be deleted now. There may be very many, so the inputs of the decision are gathered only once. */
  #due(): string[] {
    const { node, clock, topics } = this.#deps
    const { metadata, isLeader } = node()
    if (!isLeader || !this.#snapshots.isOpen) return []
    const now = clock.monotonicMs()
    const heard = this.#heardThrough()
    const delays = new Map(topics().map(({ id, settings }) => [id as string, settings.fileDeleteDelayMs]))
    const due: string[] = []
    for (const [key, applied] of metadata.condemned) {
      const seen = this.#seen.get(key)
      if (seen === undefined || seen.attempts >= attemptsMax || seen.index > heard) continue
      // A deleted topic has no readers, so it needs no delay.
      const delayMs = delays.get(topicIn(key)) ?? 0
      // The metadata in the store must not need the object either.
      if (now - seen.sinceMs >= delayMs && this.#snapshots.hasCommands(applied)) due.push(key)
    }
    return due
  }

  /** The Raft log index that every live node has reached. */
  #heardThrough(): number {
    const { metadata, peer, raft } = this.#deps.node()
    const up = [...metadata.nodes].filter(([nodeId, { isUp }]) => isUp && nodeId !== peer.nodeId)
    const through = (nodeId: NodeId) => raft.followers.get(nodeId) ?? 0
    return Math.min(raft.applied, ...up.map(([nodeId]) => through(nodeId)))
  }

  /**
   * Deletes objects and returns the entries that could not be deleted. Returns null if the store is unreachable; the
   * next scan retries.
   */
  async #remove(entries: readonly string[]): Promise<readonly string[] | null> {
    const { clusterId, storeFor } = this.#deps
    const store = storeFor('delete')
    const keys = new Map(entries.map(entry => [spreadKey(clusterId, entry), entry]))
    const objects = [...keys.keys()].filter(key => !key.endsWith('/'))
    try {
      const left = objects.length === 0 ? [] : await store.remove(objects)
      const failed = left.map(key => keys.get(key) as string)
      for (const [key, entry] of keys) {
        if (key.endsWith('/') && !(await this.#removeFolder(key))) failed.push(entry)
      }
      for (const entry of failed) this.#noteFailure(entry)
      return failed
    } catch (error) {
      if (isStoreError(error)) return null
      throw error
    }
  }

  /**
   * Deletes a folder's objects, and returns whether all deletions succeeded. Objects that a stale listing omits are
   * left to the sweep, and those of other programs stay.
   */
  async #removeFolder(folder: string): Promise<boolean> {
    const store = this.#deps.storeFor('delete')
    let isWhole = true
    for await (const { entries } of pagesOf(store, folder, '', isRecordsKey)) {
      const keys = entries.filter(entry => !isSeal(entry)).map(({ key }) => key)
      if (keys.length > 0) {
        if (!(await this.#snapshots.checkAgain())) throw new TidelogError('STORE_BUSY', 'its deletion is not confirmed')
        isWhole = (await store.remove(keys)).length === 0 && isWhole
      }
    }
    return isWhole
  }

  #noteFailure(key: string): void {
    const seen = this.#seen.get(key)
    if (seen === undefined || ++seen.attempts !== attemptsMax) return
    this.#deps.report({
      event: 'archive problem',
      what: `the object store does not delete ${spreadKey(this.#deps.clusterId, key)}; it stays there`,
    })
  }

  async #forget(keys: readonly string[]): Promise<boolean> {
    return (await proposeOrNull(this.#deps, { do: 'forgetObjects', keys }))?.ok === true
  }
}

/** Extracts the topic id from a key of the form `p/<topic id>-<partition>/…`. */
const topicIn = (key: string): string => key.slice(2, key.indexOf('-'))
