/**
 * Deletes what the metadata has condemned: objects that no record names any more. Raft's leader does it, in an order that no restore and no
 * reader can be hurt by:
 *
 *     condemned ──► every copy of the metadata in the store does without it, every live node has heard, `file.delete.delay.ms` has passed
 *               ──► list m/: does this cluster still count? ──► delete ──► forgetObjects
 *
 * A node that is killed in between leaves keys without objects, which are deleted again: absent counts as deleted.
 */

import { TidelogError } from '../../base/errors.ts'
import type { LogIndex, NodeId } from '../../base/ids.ts'
import { isStoreError, pagesOf } from '../../io/object-store.ts'
import { isSeal, keyOfCondemned } from '../../objects/keys.ts'
import type { MetadataCopies } from './metadata-snapshots.ts'
import { type ArchiveParts, type ArchiveTask, decided } from './parts.ts'

/** Of one request to the store, and of one command. */
const keysMax = 1000
/** What fails so often stays on the list until another life tries, and holds nobody up. */
const attemptsMax = 10

interface Seen {
  readonly sinceMs: number
  /** Of Raft's log: whoever has as much has heard of it. */
  readonly index: LogIndex
  attempts: number
}

export type DeletingCopies = Pick<MetadataCopies, 'isOpen' | 'everyCopyHas' | 'lookAgain'>

export class Cleaner implements ArchiveTask {
  readonly name = 'deleting in the object store'
  readonly #parts: ArchiveParts
  readonly #copies: DeletingCopies
  readonly #seen = new Map<string, Seen>()

  constructor(parts: ArchiveParts, copies: DeletingCopies) {
    this.#parts = parts
    this.#copies = copies
  }

  async look(): Promise<void> {
    this.#note()
    const due = this.#due()
    for (let from = 0; from < due.length; from += keysMax) {
      const keys = due.slice(from, from + keysMax)
      // In this order: a restore that began before it is seen, and one that begins later finds copies that do without these objects.
      if (!this.#parts.node().isLeader || !(await this.#copies.lookAgain())) return
      const left = await this.#remove(keys)
      if (left === null) return
      const failed = new Set(left)
      const gone = keys.filter(key => !failed.has(key))
      if (gone.length > 0 && !(await this.#forget(gone))) return
    }
  }

  /** What came on the list, and what left it. */
  #note(): void {
    const { node, clock } = this.#parts
    const { condemned } = node().metadata
    const index = node().raft.applied
    for (const key of this.#seen.keys()) if (!condemned.has(key)) this.#seen.delete(key)
    for (const key of condemned.keys()) {
      if (!this.#seen.has(key)) this.#seen.set(key, { sinceMs: clock.monotonicMs(), index, attempts: 0 })
    }
  }

  /** There may be very many: what it takes to judge them is gathered once. */
  #due(): string[] {
    const { node, clock, topics } = this.#parts
    const { metadata, isLeader } = node()
    if (!isLeader || !this.#copies.isOpen) return []
    const now = clock.monotonicMs()
    const heard = this.#heardThrough()
    const delays = new Map(topics().map(({ id, settings }) => [id as string, settings.fileDeleteDelayMs]))
    const due: string[] = []
    for (const [key, applied] of metadata.condemned) {
      const seen = this.#seen.get(key)
      if (seen === undefined || seen.attempts >= attemptsMax || seen.index > heard) continue
      // Nobody reads a topic that is deleted.
      const delayMs = delays.get(topicIn(key)) ?? 0
      // Asking makes copies until all of them do without it.
      if (now - seen.sinceMs >= delayMs && this.#copies.everyCopyHas(applied)) due.push(key)
    }
    return due
  }

  /** How far every node that is up has Raft's log. */
  #heardThrough(): number {
    const { metadata, peer, raft } = this.#parts.node()
    const up = [...metadata.nodes].filter(([nodeId, { isUp }]) => isUp && nodeId !== peer.nodeId)
    const through = (nodeId: NodeId) => raft.followers.get(nodeId) ?? 0
    return Math.min(raft.applied, ...up.map(([nodeId]) => through(nodeId)))
  }

  /** Resolves to those that are not gone; null: the store is away, and is asked at the next look. */
  async #remove(entries: readonly string[]): Promise<readonly string[] | null> {
    const { clusterId, storeFor } = this.#parts
    const store = storeFor('delete')
    const keys = new Map(entries.map(entry => [keyOfCondemned(clusterId, entry), entry]))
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

  /** Whether all of it is gone. What an old list does not show is left to the sweep. */
  async #removeFolder(folder: string): Promise<boolean> {
    const store = this.#parts.storeFor('delete')
    let isWhole = true
    for await (const { entries } of pagesOf(store, folder)) {
      const keys = entries.filter(entry => !isSeal(entry)).map(({ key }) => key)
      if (keys.length > 0) {
        if (!(await this.#copies.lookAgain())) throw new TidelogError('STORE_BUSY', 'its deletion is not confirmed')
        isWhole = (await store.remove(keys)).length === 0 && isWhole
      }
    }
    return isWhole
  }

  #noteFailure(key: string): void {
    const seen = this.#seen.get(key)
    if (seen === undefined || ++seen.attempts !== attemptsMax) return
    this.#parts.report({
      event: 'archive problem',
      what: `the object store does not delete ${keyOfCondemned(this.#parts.clusterId, key)}; it stays there`,
    })
  }

  async #forget(keys: readonly string[]): Promise<boolean> {
    return (await decided(this.#parts, { do: 'forgetObjects', keys }))?.ok === true
  }
}

/** Of `p/<topic id>-<partition>/…`. */
const topicIn = (key: string): string => key.slice(2, key.indexOf('-'))
