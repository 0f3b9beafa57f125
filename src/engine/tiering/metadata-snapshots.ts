/**
 * Metadata snapshots in the object store, from which a cluster is restored when its disks are lost. The Raft leader
 * uploads them:
 *
 *     list m/ ──► put ──► read back ──► list m/ ──► remove all but the newest three … (again when the log is long)
 *
 * Every listing, from the first after a start, also shows whether this cluster instance still owns the store
 * (`ownership-check.ts`). If it does not, all work in the store stops: `isOpen` becomes false, and uploads, local
 * retention and deletions check it first.
 *
 * Changes go to the store as a log (`metadata-log.ts`), so snapshots are rare.
 *
 * A graceful shutdown uploads a last snapshot, so that the latest changes are not lost with the disk.
 */

import { nextBackoffMs } from '../../base/backoff.ts'
import { TidelogError } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import { crc32cOfRope } from '../../base/rope.ts'
import { isUploaded, type PartitionId } from '../../chain/segment.ts'
import { disksLostInRecoveries } from '../../cluster/departures.ts'
import { encodeMetadataInSteps, toFile } from '../../cluster/snapshot.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { isDenied, isStoreError } from '../../io/object-store.ts'
import { runSteps } from '../../io/steps.ts'
import { metadataSnapshotKey } from '../../objects/keys.ts'
import { encodeClusterSnapshot, type ScrubPosition, type TopicWatermarks } from '../../objects/metadata-snapshot.ts'
import {
  type MetadataListing,
  newestEra,
  olderDirectory,
  type SnapshotKey,
  type Stopped,
  type StoreOwnership,
} from '../../objects/store-ownership.ts'
import type { Topic } from '../api/storage.ts'
import type { MetadataSnapshotsView, TieringDeps } from './deps.ts'
import { MetadataLogUploader } from './metadata-log.ts'
import { hasCaughtUp, OwnershipCheck, type OwnershipCheckDeps } from './ownership-check.ts'
import { StoreGrowthWarnings } from './store-warnings.ts'

export interface MetadataSnapshotsDeps
  extends OwnershipCheckDeps,
    Pick<TieringDeps, 'settings' | 'topics' | 'nextName'> {
  readonly lifetime: Pick<ServiceLifetime, 'watch'>
}

interface StoredSnapshot {
  readonly readable: number
  readonly scrubbed: ScrubPosition | null
}

const keptSnapshots = 3
/** Interval between snapshots when only high watermarks have changed. They serve only the report of a restore. */
const watermarksMs = 900_000
/** Minimum pause between two uploads that a caller is waiting for. */
const wantedMs = 250
/** Replaces `wantedMs` after a failed upload. */
const wantedRetryMsMax = 1000
/** Interval between snapshots when only the scrubber's progress has changed. */
const scrubbedMs = 86_400_000
const retryMsMin = 100
const retryMsMax = 30_000

export class MetadataSnapshots implements MetadataSnapshotsView {
  /**
   * How far the scrubber has verified the object store. It is saved in snapshots, so that scrubbing resumes there after
   * a restart or a change of Raft leader.
   */
  scrubbed: ScrubPosition | null = null
  /**
   * True if this node, as Raft leader, found newer metadata of its own era in the store, so its data directory is
   * stale.
   */
  isOlder = false
  readonly #lifetime: ServiceLifetime
  readonly #deps: MetadataSnapshotsDeps
  readonly #warnings: StoreGrowthWarnings
  readonly #log: MetadataLogUploader
  readonly #check: OwnershipCheck
  #turning: Promise<void> = Promise.resolve()
  #turnedMs = Number.NEGATIVE_INFINITY
  #isEnding = false
  #isOpen = false
  #problem: string | null = null
  /** The problem with the object store that this node's last ownership check as a Raft follower found, or null. */
  #suspicion: string | null = null
  /** Set when this node, as leader, finds that it may not use the store. It stays set until the node restarts. */
  #isStopped = false
  #trouble: string | null = null
  #retryMs = retryMsMin
  #wasLeader = false
  /** How many disks the cluster had declared lost when the latest round of snapshot work (`#turn`) began. */
  #lostDisks = 0
  /** The newest snapshot that was read back from the store. */
  #stored: StoredSnapshot | null = null
  #storedMs = 0
  #listedApplied = -1

  constructor(deps: MetadataSnapshotsDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#warnings = new StoreGrowthWarnings(deps.report)
    this.#log = new MetadataLogUploader(deps)
    this.#check = new OwnershipCheck(deps, this.#log, {
      onStopped: ownership => this.#end(ownership),
      onScrubbed: position => {
        this.scrubbed = position
      },
    })
  }

  /** Whether this node may upload, delete local replicas of uploaded segments, and delete objects. */
  get isOpen(): boolean {
    return this.#isOpen
  }

  /** The reason why this node may no longer use the store, worded for the operator. Null if there is none. */
  get problem(): string | null {
    return this.#problem
  }

  /**
   * Whether the metadata in the store records the segment as fully uploaded, in the same objects as the current
   * metadata. A call asks for that metadata to be uploaded, so perhaps only a later call sees the result.
   */
  saysUploaded({ topicId, index }: PartitionId, id: SegmentId): boolean {
    const topics = this.#log.storedTopics()
    const partition = this.#isOpen ? topics?.get(topicId)?.partitions[index] : undefined
    const segment = partition?.chain.find(one => one.id === id)
    if (segment === undefined || !isUploaded(segment)) return false
    const { chain = [] } = this.#deps.node().metadata.partition({ topicId, index }) ?? {}
    const { archive = [] } = chain.find(one => one.id === id) ?? {}
    return archive.every(({ object }, i) => object === segment.archive[i]?.object)
  }

  /** Whether the store has at least `applied` commands. */
  hasCommands(applied: number): boolean {
    return this.#isOpen && this.#deps.node().stored.has(applied)
  }

  /**
   * Checks again that this cluster instance still owns the store. Called before each delete. Also returns false if the
   * store does not respond.
   */
  async checkAgain(): Promise<boolean> {
    if (!this.#isOpen || this.#wasRecovered) return false
    try {
      this.#judge(await this.#check.list())
    } catch (error) {
      if (!isStoreError(error)) throw error
      return false
    }
    return this.#isOpen
  }

  /**
   * Whether a disaster recovery has happened since the latest round of snapshot work (`#turn`). The store may then have
   * newer metadata than the state that the cluster resumed from.
   */
  get #wasRecovered(): boolean {
    return disksLostInRecoveries(this.#deps.node().metadata) !== this.#lostDisks
  }

  get #isOver(): boolean {
    return this.#lifetime.isOver || this.#isStopped
  }

  start(): void {
    this.#deps.node().stored.copier = { onCommand: encoded => this.#log.onCommand(encoded), wake: () => this.#wake() }
    this.#schedule(0)
  }

  /**
   * Moves the next upload forward for a caller that waits for it. During a round (`#turn`) there is no timer, and
   * waiting callers are checked when the round ends.
   */
  #wake(): void {
    if (!this.#lifetime.isScheduled || !this.#log.isWanted) return
    this.#lifetime.unschedule()
    this.#schedule(this.#untilWantedMs)
  }

  get #untilWantedMs(): number {
    const pauseMs = this.#trouble === null ? wantedMs : wantedRetryMsMax
    return Math.max(0, this.#turnedMs + pauseMs - this.#deps.clock.monotonicMs())
  }

  /**
   * Before a graceful shutdown, uploads the changes since the newest snapshot. Tries once, and rejects with the store's
   * error.
   */
  async uploadLast(): Promise<void> {
    this.#isEnding = true
    this.#lifetime.unschedule()
    await this.#turning
    if (this.#isOpen && !this.#isOver && hasCaughtUp(this.#deps.node())) await this.#lead()
  }

  /** Requests in flight end when the store's connections are closed. */
  close(): void {
    this.#lifetime.end()
    this.#isOpen = false
  }

  #schedule(delayMs: number): void {
    if (this.#isOver || this.#isEnding) return
    this.#lifetime.schedule(delayMs, () => {
      this.#turnedMs = this.#deps.clock.monotonicMs()
      this.#turning = this.#turn().then(nextMs =>
        this.#schedule(this.#log.isWanted ? Math.min(nextMs, this.#untilWantedMs) : nextMs),
      )
    })
  }

  /**
   * Runs one round: checks that the cluster owns the store and, on the Raft leader, uploads metadata that is due.
   * Resolves with the delay until the next round.
   */
  async #turn(): Promise<number> {
    const { clock, settings } = this.#deps
    const beganMs = clock.monotonicMs()
    try {
      await this.#deps.lifetime.watch('metadata snapshots', this.#work())
      this.#told(null)
      this.#retryMs = retryMsMin
      // The interval runs from the start of one round to the start of the next, so that a slow store does not widen the
      // window of changes that may be lost.
      const isQuick = !this.#isOpen && this.#suspicion === null
      return Math.max(retryMsMin, isQuick ? 0 : settings.metadataMs - (clock.monotonicMs() - beganMs))
    } catch (error) {
      if (!this.#lifetime.isOver) this.#told(error instanceof Error ? error.message : String(error))
      this.#retryMs = nextBackoffMs(this.#retryMs, retryMsMax)
      return this.#retryMs
    } finally {
      if (!this.#lifetime.isOver) this.#warnings.note(this.#deps.store.traits)
    }
  }

  async #work(): Promise<void> {
    const node = this.#deps.node()
    if (!node.isRegistered || this.#isOver) return
    const isLeader = hasCaughtUp(node)
    if (isLeader && (!this.#wasLeader || this.#wasRecovered)) this.#stored = null
    this.#lostDisks = disksLostInRecoveries(node.metadata)
    this.#wasLeader = isLeader
    if (isLeader) await this.#lead()
    else if (node.leader !== node.peer.nodeId) await this.#follow()
  }

  /**
   * Only the Raft leader uploads snapshots, but its followers upload segments, so they must also check that the cluster
   * still owns the store.
   */
  async #follow(): Promise<void> {
    const { applied, storeUrl } = this.#deps.node().metadata
    // No Raft leader has had an object store yet, as during the rolling restart that adds a store to a running cluster.
    if (storeUrl === '') return
    if (this.#isOpen && applied === this.#listedApplied) return
    const found = await this.#check.list()
    const ownership =
      !this.#isOpen && (await this.#check.isBackupWithTables(found)) ? olderDirectory : this.#judge(found)
    // This follower may not know its current era yet, or the leader may not have uploaded its first snapshot. So a
    // problem is reported only when two checks in a row see one, and any later check can clear it.
    const why = ownership.kind === 'stopped' ? ownership.why : found.snapshots.length === 0 ? nothingOfCluster : null
    this.#isOpen = ownership.kind === 'sound' && why === null && !this.#isOver
    this.#problem = this.#suspicion === null ? null : why
    this.#suspicion = why
    if (this.#isOpen) this.#listedApplied = applied
  }

  async #lead(): Promise<void> {
    if (this.#stored === null) {
      this.#isOpen = false
      this.#problem = null
      this.#log.close()
      if (!(await this.#check.mayBegin())) return
    } else {
      if (this.#log.isOpen) await this.#log.put(() => this.#isCurrent())
      if (this.#isOver || this.#stored === null || !(this.#log.needsSnapshot || this.#isDue())) return
    }
    const { era } = this.#deps.node().metadata
    const onStored = this.#log.beginSnapshot()
    const { key, snapshot } = await this.#put()
    const found = await this.#check.list()
    // Earlier snapshots must still be listed. Only the very first upload may find none.
    const isFirst = this.#stored === null
    const others = found.snapshots.filter(one => one.key !== key)
    this.#judge(isFirst ? found : { ...found, snapshots: others })
    // The store was emptied. Remove the new snapshot, or the next start would find it and not notice that the other
    // objects are gone.
    if (this.#isStopped && others.length === 0) await this.#deps.store.remove([key])
    if (this.#isOver) return
    const listed = found.snapshots.find(one => one.key === key)
    if (listed === undefined) {
      throw new TidelogError('STORE_UNFIT', 'the object store does not list objects that were uploaded earlier')
    }
    const isCurrent = newestEra(found) === era
    if (isCurrent) onStored(listed.size)
    await this.#prune(found.snapshots)
    // If another node of this cluster has claimed a newer era, clearing `#stored` makes the next round begin that era.
    this.#stored = isCurrent ? snapshot : null
    this.#storedMs = this.#deps.clock.monotonicMs()
    this.#isOpen = !this.#isOver
    if (isCurrent) await this.#log.prune(found.snapshots.slice(-keptSnapshots)[0] as SnapshotKey)
  }

  /**
   * Checks, after an upload to the metadata log, that no later era is claimed and that a snapshot of this era exists.
   * Otherwise this leader starts over, or stops using the store.
   */
  async #isCurrent(): Promise<boolean> {
    const { era } = this.#deps.node().metadata
    const found = await this.#check.list()
    this.#judge(found)
    if (!this.#isOver && newestEra(found) === era && found.snapshots.at(-1)?.era === era) return true
    this.#stored = null
    return false
  }

  #isDue(): boolean {
    const { clock, topics } = this.#deps
    const stored = this.#stored as StoredSnapshot
    const agoMs = this.#isEnding ? Number.POSITIVE_INFINITY : clock.monotonicMs() - this.#storedMs
    if (agoMs >= scrubbedMs && stored.scrubbed !== this.scrubbed) return true
    return agoMs >= watermarksMs && stored.readable !== sumOf(watermarksOf(topics()))
  }

  async #put(): Promise<{ readonly key: string; readonly snapshot: StoredSnapshot }> {
    const { store, clusterId, node, topics, nextName } = this.#deps
    const { metadata, raft } = node()
    // Capture everything that goes into the snapshot before the first `await`.
    const term = raft.termOf(raft.applied) ?? raft.term
    const snapshot = { index: raft.applied, term, membership: raft.membership, checksum: 0 }
    const hardState = { term: raft.term, votedFor: raft.votedFor }
    const readable = watermarksOf(topics())
    const { scrubbed } = this
    const stored = { readable: sumOf(readable), scrubbed }
    const { era, applied } = metadata
    const data = await runSteps(this.#deps.clock, encodeMetadataInSteps(metadata))
    const { body, crc32c } = encodeClusterSnapshot(
      clusterId,
      toFile({ ...snapshot, data }, hardState),
      readable,
      scrubbed,
    )
    const key = metadataSnapshotKey(clusterId, { era, applied, ...nextName() })
    this.#check.hasPut = true
    await store.put(key, body, crc32c, false)
    const { bytes, size } = await store.get(key, { from: 0, length: body.length })
    if (size !== body.length || crc32cOfRope(bytes, 0, bytes.length) !== crc32c) {
      await store.remove([key])
      throw new TidelogError('STORE_UNFIT', 'the object store returned different bytes than were uploaded')
    }
    return { key, snapshot: stored }
  }

  /** Deletes all but the newest snapshots. Any that remain are deleted after the next snapshot. */
  async #prune(snapshots: readonly SnapshotKey[]): Promise<void> {
    const old = snapshots.slice(0, -keptSnapshots).slice(0, removedMax)
    try {
      if (old.length > 0) await this.#deps.store.remove(old.map(({ key }) => key))
    } catch (error) {
      // Credentials without delete permission must not block uploads.
      if (!isDenied(error)) throw error
    }
  }

  #judge(found: MetadataListing): StoreOwnership {
    const ownership = this.#check.ownership(found)
    if (ownership.kind === 'stopped') this.#end(ownership)
    return ownership
  }

  /** Stops using the store. If this node is the leader, the stop is permanent. */
  #end(ownership: Stopped): void {
    this.#isOpen = false
    if (hasCaughtUp(this.#deps.node())) this.#stop(ownership)
  }

  #stop({ why, isOlder = false }: Stopped): void {
    this.#problem = why
    this.#isStopped = true
    this.#isOpen = false
    if (isOlder) {
      this.isOlder = true
      this.#deps.older.note()
      // Save the metadata file, from which the next start learns the cluster's disk ids. Errors are ignored here,
      // because the code that writes the file reports a disk failure.
      this.#deps.saveMetadata().catch(() => {})
    }
    this.#deps.report({ event: 'archive problem', what: why })
  }

  #told(trouble: string | null): void {
    if (trouble === this.#trouble) return
    this.#trouble = trouble
    if (trouble !== null)
      this.#deps.report({ event: 'archive problem', what: `no metadata snapshot is uploaded: ${trouble}` })
  }
}

/** The error for a store without this cluster's data. No other node could read what this node would upload there. */
const nothingOfCluster =
  "this node's object store has no data of the cluster: it differs from the other nodes' store, or a volume is not mounted; correct --store"

/** The most keys that one delete request removes. The rest are removed after the next snapshot. */
const removedMax = 1000

const watermarksOf = (topics: readonly Topic[]): readonly TopicWatermarks[] =>
  topics.map(({ id, partitions }) => ({ topicId: id, offsets: partitions.map(one => one.highWatermark) }))

const sumOf = (topics: readonly TopicWatermarks[]): number =>
  topics.reduce((sum, { offsets }) => offsets.reduce((all: number, one) => all + one, sum), 0)
