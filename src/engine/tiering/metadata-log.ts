/**
 * The Raft leader's writer of the metadata log in the object store. It buffers the commands that the store lacks, and
 * `metadata-snapshots.ts` decides when they are uploaded:
 *
 *     snapshot ──► put commands ──► list m/: no later era? ──► stored (`node/stored-metadata.ts`) ──► put commands …
 *
 * Each leader begins with a snapshot, so it needs nothing from the previous leader.
 */

import type { TopicId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { decodeCommand } from '../../cluster/commands.ts'
import type { Topic } from '../../cluster/state/topics.ts'
import { isDenied, type ObjectStore } from '../../io/object-store.ts'
import type { Node } from '../../node/node.ts'
import type { StoredMark } from '../../node/stored-metadata.ts'
import type { ClusterId } from '../../objects/keys.ts'
import {
  isAfter,
  type LogPosition,
  listLogAfter,
  logPages,
  putCommands,
  readCommands,
} from '../../objects/metadata-log.ts'

export interface MetadataLogUploaderDeps {
  readonly store: ObjectStore
  readonly clusterId: ClusterId
  readonly node: () => Pick<Node, 'metadata' | 'isLeader' | 'stored'>
}

/** The metadata commands that follow this Raft leader's snapshot and are not uploaded yet. */
interface Tail {
  readonly era: number
  /** The number of the first command in `commands`. */
  first: number
  readonly commands: Buffer[]
  bytes: number
}

/** A new snapshot is due after this many log objects, which limits what a restore must read. */
const objectsMax = 1000
/** The log may grow to at least this size before a new snapshot is due. */
const logBytesMin = 64 << 10
/**
 * The limit on commands buffered while the store is unreachable. Beyond it they are dropped, and a snapshot replaces
 * them.
 */
const waitingBytesMax = 64 << 20

export class MetadataLogUploader {
  readonly #deps: MetadataLogUploaderDeps
  #tail: Tail | null = null
  /** Whether the snapshot that `#tail` follows is in the store. */
  #isOpen = false
  #objectsLeft = 0
  #bytesLeft = 0
  #storedTopics: ReadonlyMap<TopicId, Topic> | null = null
  #isWaitingForTopics = false

  constructor(deps: MetadataLogUploaderDeps) {
    this.#deps = deps
  }

  /** Whether commands can be uploaded. If not, a snapshot must come first. */
  get isOpen(): boolean {
    return this.#isOpen && this.#tail?.era === this.#deps.node().metadata.era
  }

  get needsSnapshot(): boolean {
    return !this.isOpen || this.#objectsLeft <= 0 || this.#bytesLeft <= 0
  }

  /** Whether anything is waiting for this leader's next upload. */
  get isWanted(): boolean {
    const { isLeader, stored } = this.#deps.node()
    return isLeader && (!this.isOpen || !stored.has(stored.wanted))
  }

  onCommand(encoded: Buffer): void {
    const tail = this.#tail
    if (tail === null) return
    const { isLeader, metadata } = this.#deps.node()
    const follows = metadata.applied === tail.first + tail.commands.length
    if (isLeader && follows && tail.bytes < withinBudget('ceiling', waitingBytesMax)) {
      tail.commands.push(encoded)
      tail.bytes += encoded.length
    } else this.close()
  }

  /** Stops logging commands until the next snapshot. */
  close(): void {
    this.#tail = null
    this.#isOpen = false
  }

  /**
   * Call just before the current metadata is uploaded as a snapshot. Call the returned function once the snapshot is
   * stored and the store is known to have no later era.
   */
  beginSnapshot(): (bytes: number) => void {
    const { metadata, stored } = this.#deps.node()
    const { era, applied, nextProducerId } = metadata
    // A metadata log that is already being written continues across the snapshot, so that a restore can fall back to
    // the previous snapshot.
    if (!this.isOpen) {
      this.close()
      this.#tail = { era, first: applied + 1, commands: [], bytes: 0 }
    }
    const tail = this.#tail
    return bytes => {
      this.#isOpen = tail === this.#tail
      this.#objectsLeft = objectsMax
      this.#bytesLeft = Math.max(bytes, logBytesMin)
      stored.advance({ applied, nextProducerId })
    }
  }

  /**
   * Uploads the commands that the store lacks. `isCurrent` checks in the store whether this era is still the newest.
   */
  async put(isCurrent: () => Promise<boolean>): Promise<void> {
    const { store, clusterId, node } = this.#deps
    const tail = this.#tail
    if (tail === null || tail.commands.length === 0) return
    const { era, first, bytes } = tail
    const commands = [...tail.commands]
    const mark: StoredMark = { applied: first + commands.length - 1, nextProducerId: node().metadata.nextProducerId }
    await putCommands(store, clusterId, { era, first, commands })
    // Check the era after the put. A restore first claims a new era and then lists the metadata log, so either the
    // restore finds this object, or this check finds the restore's claim.
    if (!(await isCurrent())) return this.close()
    tail.commands.splice(0, commands.length)
    tail.first += commands.length
    tail.bytes -= bytes
    this.#objectsLeft--
    this.#bytesLeft -= bytes
    node().stored.advance(mark)
  }

  /**
   * Deletes the log objects that the oldest snapshot in the store already covers. Any that remain are deleted after the
   * next snapshot.
   */
  async prune(oldest: LogPosition): Promise<void> {
    const { store, clusterId } = this.#deps
    try {
      for await (const page of logPages(store, clusterId)) {
        const old = page.filter(one => !isAfter(one, oldest)).map(({ key }) => key)
        const isStuck = old.length > 0 && (await store.remove(old)).length > 0
        if (isStuck || old.length < page.length) return
      }
    } catch (error) {
      if (!isDenied(error)) throw error
    }
  }

  /** The last command of the stored metadata log after `snapshot`; null if there is none. */
  async lastCommand(snapshot: LogPosition): Promise<{ readonly applied: number; readonly requestId: TopicId } | null> {
    const { store, clusterId } = this.#deps
    const keys = (await listLogAfter(store, clusterId, snapshot)).filter(({ era }) => era === snapshot.era)
    const newest = keys.toSorted((a, b) => a.last - b.last).at(-1)
    if (newest === undefined) return null
    const last = (await readCommands(store, clusterId, newest)).at(-1)
    return last === undefined ? null : { applied: newest.last, requestId: decodeCommand(last).requestId }
  }

  /**
   * Returns the topics according to metadata that is already in the object store; works on any node. If the current
   * metadata is not stored yet, requests its upload for a later call and returns an earlier result, or null.
   */
  storedTopics(): ReadonlyMap<TopicId, Topic> | null {
    const { metadata, stored } = this.#deps.node()
    if (stored.has(metadata.applied)) return metadata.topics
    if (!this.#isWaitingForTopics) {
      const topics = new Map(metadata.topics)
      this.#isWaitingForTopics = true
      stored.when(metadata.applied, () => {
        this.#storedTopics = topics
        this.#isWaitingForTopics = false
      })
    }
    return this.#storedTopics
  }
}
