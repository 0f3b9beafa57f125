/**
 * This node's work for topics with `tidelog.flush=store` (docs/internals/diskless.md): it writes its journal, uploads
 * and evicts its cache copies, and takes over closed journals. Each job has its own file in this folder. None of it
 * runs while the cluster has no journal.
 */

import { isClosed } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import type { Rope } from '../../base/rope.ts'
import type { Batch } from '../../chain/messages.ts'
import { isInDisklessJournal, type PartitionId } from '../../chain/segment.ts'
import type { DisklessJournalSegment } from '../../cluster/diskless-journals.ts'
import type { Timer } from '../../io/clock.ts'
import { isStoreError } from '../../io/object-store.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { CacheWatcher } from '../../node/local-replicas.ts'
import { SegmentUploader, type UploadHooks } from '../tiering/uploader.ts'
import { cachedBytes, dueUploads, evict } from './cache-copies.ts'
import type { DisklessDeps } from './deps.ts'
import type { DisklessJournalPlace } from './gatherer.ts'
import { JournalVolume } from './journal-volume.ts'
import { type Admittance, DisklessJournalWriter } from './journal-writer.ts'
import { StoreReachability } from './store-reachability.ts'
import { DisklessTakeovers } from './takeovers.ts'

export interface DisklessFigures {
  /** Bytes that are appended but not acknowledged yet. */
  readonly waitingBytes: number
  /** Bytes in the journal's objects that have not been trimmed yet. */
  readonly journalBytes: number
  readonly cacheBytes: number
  readonly closedJournals: number
  readonly takeovers: number
}

const checkMsMax = 1000
/** The health report shows a problem once producers have waited this long. */
const warnMs = 10_000
/**
 * The journal is closed after the disk has been full for this long. On a full disk the cache copies cannot be flushed
 * for upload, whereas the takeover of a closed journal needs no cache copies.
 */
const fullMsMax = 30_000
const drainMsMax = 2000
const leaveMsMax = 5000
/** The check interval of a node that is stopping, whose hand-over waits for the uploads. */
const leaveCheckMs = 50

export class DisklessService implements CacheWatcher {
  readonly #deps: DisklessDeps
  readonly #takeovers: DisklessTakeovers
  readonly #uploader: SegmentUploader
  readonly #reach: StoreReachability
  readonly #opened = new WeakMap<SegmentReplica, { readonly journal: number; readonly applied: number }>()
  readonly #waiters = new Set<() => void>()
  readonly #work = new Map<string, Promise<void>>()
  readonly #volume: JournalVolume | null
  #writer: DisklessJournalWriter | null = null
  #timer: Timer | null = null
  #isStarted = false
  /**
   * Whether the local metadata includes this node's registration, and therefore every journal that was closed earlier.
   */
  #isCaughtUp = false
  #isLeaving = false
  #hadRoomMs = 0

  constructor(deps: DisklessDeps, hooks: UploadHooks) {
    this.#deps = deps
    this.#volume = deps.volume && new JournalVolume(deps, deps.volume, () => this.#writer?.followPlace())
    this.#takeovers = new DisklessTakeovers(deps, ({ store }) =>
      store === '' ? deps.urgentStore : (this.#volume?.storeOf(store) ?? null),
    )
    this.#reach = new StoreReachability(
      deps,
      () => (this.#writer?.stillMs ?? 0) >= checkMsMax || this.#takeovers.count > 0,
    )
    const cached = {
      due: () => dueUploads(deps, this.#segments()),
      onFailed: (segment: SegmentId, why: string) => this.#writer?.close(`segment ${segment} ${why}`),
    }
    this.#uploader = new SegmentUploader({ ...deps, storeFor: () => deps.storeFor('journal') }, { ...hooks, cached })
  }

  /** Call once the node is registered. */
  start(): void {
    this.#isStarted = true
    this.changed()
  }

  /** Call after the metadata has changed. */
  changed(): void {
    if (!this.#isStarted) return
    const { metadata, peer } = this.#deps.node()
    if (!this.#isCaughtUp && metadata.nodes.get(peer.nodeId)?.incarnation === peer.incarnation) {
      this.#isCaughtUp = true
      this.#takeovers.start()
      if (this.hasVolume) this.#checkIn(0)
    }
    const { records } = metadata.journals
    if (this.#isCaughtUp && this.#usesJournals) this.#watchStore()
    let closed = 0
    for (const { state } of records.values()) if (state === 'closed') closed++
    if (closed > this.#takeovers.count) this.#checkIn(0)
  }

  #watchStore(): void {
    const { storeCheck, node } = this.#deps
    if (!storeCheck.isPassed) this.#run('the check of the store', () => storeCheck.whenPassed(() => this.#usesJournals))
    if (!node().isAlone) this.#run('the watch of the store', () => this.#reach.watch(() => this.#usesJournals))
  }

  /**
   * Whether this node could take over a journal now. `volume` is the id of the journal's volume, or empty for the
   * object store.
   */
  async reachesStore(volume: string): Promise<boolean> {
    return (volume === '' || this.#volume?.storeOf(volume) != null) && this.#reach.probe()
  }

  get #usesJournals(): boolean {
    const { journals, isStateless } = this.#deps.node().metadata
    return isStateless || journals.records.size > 0
  }

  /**
   * Why the object store cannot fence writers, or null. Always null for a cluster with plain tiered storage, which
   * needs no fencing.
   */
  get #unfitness(): string | null {
    return this.#usesJournals ? this.#deps.storeCheck.problem : null
  }

  get isWaiting(): boolean {
    return (this.#writer?.waitingBytes ?? 0) > 0
  }

  /** Before a graceful shutdown, waits briefly so that batches with acks=0 reach the object store too. */
  async drain(): Promise<void> {
    const { clock, lifetime } = this.#deps
    const untilMs = clock.monotonicMs() + drainMsMax
    while (this.isWaiting && !lifetime.isOver && clock.monotonicMs() < untilMs) await lifetime.sleep(20)
  }

  get hasVolume(): boolean {
    return this.#volume !== null
  }

  /**
   * Before a graceful stop, moves the journal from the `--journal-store` volume to the object store, so that its
   * takeover needs no volume. From now on, sealed segments are uploaded without delay.
   */
  async leave(): Promise<void> {
    if (this.#isLeaving) return
    const { clock, lifetime } = this.#deps
    const untilMs = clock.monotonicMs() + leaveMsMax
    this.#isLeaving = true
    this.#writer?.followPlace()
    if (this.#writer !== null) this.#checkIn(leaveCheckMs)
    while (this.#writer?.mayBeOnVolume === true && !lifetime.isOver && clock.monotonicMs() < untilMs)
      await lifetime.sleep(20)
  }

  /** Call after `lifetime` has ended. */
  async close(): Promise<void> {
    this.#isStarted = false
    this.#timer?.cancel()
    this.#writer?.stop()
    await Promise.all(this.#work.values())
  }

  /**
   * Returns why the object store cannot support diskless topics, or null if it can. Once the cluster has a journal,
   * each writer tests its own store instead.
   */
  async whyUnfit(): Promise<string | null> {
    const { node, storeCheck } = this.#deps
    if (node().metadata.journals.records.size > 0 && storeCheck.problem === null) return null
    try {
      return (await storeCheck.whyUnfit()) ?? (await storeCheck.whyWithoutCluster())
    } catch (error) {
      if (isStoreError(error) || isClosed(error))
        return `the object store cannot be tested: ${(error as Error).message}`
      throw error
    }
  }

  // ── appends

  opened(partition: PartitionId, replica: SegmentReplica): void {
    const { partitions, metadata } = this.#deps.node()
    const journal = partitions.segmentRecord(partition, replica.id)?.journal
    if (journal !== undefined) this.#opened.set(replica, { journal, applied: metadata.applied })
  }

  appended(replica: SegmentReplica, batch: Batch, bytes: Rope): void {
    const opened = this.#opened.get(replica)
    if (opened !== undefined) this.#writerOf(opened.journal)?.append(replica.id, batch, bytes, opened.applied)
  }

  /** Whether a batch for a segment of this journal may be appended now. */
  admits(journal: number, bytes: number): Admittance {
    return this.#writer?.id === journal ? this.#writer.admits(bytes) : 'take'
  }

  /** Calls `waiter` when the result of `admits` may have changed. */
  onRoom(waiter: () => void): () => void {
    this.#waiters.add(waiter)
    return () => this.#waiters.delete(waiter)
  }

  mixedObjects(): readonly string[] {
    return this.#writer?.gatherer.mixedObjects() ?? []
  }

  expireProducers(segment: SegmentId, beforeMs: number): void {
    this.#writer?.expireProducers(segment, beforeMs)
  }

  /** A node has one open journal at a time. */
  #writerOf(id: number): DisklessJournalWriter | null {
    if (this.#writer?.id === id) return this.#writer
    const journal = this.#deps.node().metadata.journals.records.get(id)
    if (journal?.state !== 'open') return null
    this.#writer?.stop()
    const wanted = () => this.#wantedPlace()
    this.#writer = new DisklessJournalWriter(this.#deps, journal, wanted, () => {
      for (const waiter of this.#waiters) waiter()
    })
    this.#hadRoomMs = this.#deps.clock.monotonicMs()
    if (this.#timer === null) this.#checkIn(checkMsMax)
    return this.#writer
  }

  /**
   * Chooses between the volume and the object store for the journal. A node that is stopping or draining uses the
   * object store, because its volume may disappear with the node.
   */
  #wantedPlace(): DisklessJournalPlace {
    const { node, nodeId, urgentStore } = this.#deps
    const isStaying = !this.#isLeaving && node().metadata.nodes.get(nodeId)?.state === 'active'
    return (isStaying ? this.#volume?.usable : null) ?? { id: '', store: urgentStore }
  }

  // ── for operators

  get figures(): DisklessFigures {
    return {
      waitingBytes: this.#writer?.waitingBytes ?? 0,
      journalBytes: this.#writer?.gatherer.untrimmedBytes ?? 0,
      cacheBytes: this.#segments().reduce((sum, one) => sum + cachedBytes(this.#deps, one), 0),
      closedJournals: this.#takeovers.count,
      takeovers: this.#takeovers.completed,
    }
  }

  /**
   * Whether producers have waited at least `warnMs` for the object store, or would have to because the store cannot
   * fence writers.
   */
  get isStalled(): boolean {
    return (this.#writer?.stillMs ?? 0) >= warnMs || this.#unfitness !== null
  }

  /** A problem with diskless topics on this node, for the operator; null if there is none. */
  get warning(): string | null {
    return (
      this.#unfitness ??
      this.#takeovers.problem ??
      (this.isStalled ? 'topics with tidelog.flush=store wait for the object store' : null) ??
      this.#volume?.problem ??
      null
    )
  }

  // ── in the background

  #segments(): DisklessJournalSegment[] {
    return this.#writer === null ? [] : this.#deps.node().metadata.journals.segmentsOf(this.#writer.id)
  }

  #checkIn(delayMs: number): void {
    this.#timer?.cancel()
    this.#timer = this.#deps.clock.setTimer(Math.min(delayMs, this.#deps.settings.taskIntervalMs), () => {
      this.#timer = null
      if (this.#deps.node().isOver || this.#deps.lifetime.isOver) return
      this.#takeovers.check()
      this.#checkOwnJournal()
      this.#checkVolume()
      if (this.#writer !== null || this.#takeovers.count > 0 || this.hasVolume)
        this.#checkIn(this.#isLeaving ? leaveCheckMs : checkMsMax)
    })
  }

  #checkVolume(): void {
    const volume = this.#volume
    if (volume === null || !this.#isCaughtUp) return
    this.#run('the volume', () => volume.check())
    this.#run('the sweep of the volume', () => volume.sweep())
    this.#run('the removal of drafts', () => volume.drafts.check())
  }

  #checkOwnJournal(): void {
    const { node, nodeId, clock } = this.#deps
    const writer = this.#writer
    if (writer === null) return
    if (node().metadata.journals.records.get(writer.id)?.state !== 'open') {
      writer.stop()
      this.#writer = null
      return
    }
    writer.check()
    const corrupt = this.#deps.corruptSegments().find(id => {
      const found = node().metadata.journals.segment(writer.id, id)
      return found !== undefined && isInDisklessJournal(found.segment)
    })
    if (corrupt !== undefined) writer.close(`the cache copy of segment ${corrupt} is corrupt`)
    if (node().freeSpaceOf(nodeId) !== 'none') this.#hadRoomMs = clock.monotonicMs()
    else if (clock.monotonicMs() - this.#hadRoomMs > fullMsMax) writer.close('the disk is full')
    this.#run('uploads', () => this.#uploader.check())
    this.#run('eviction', async () => {
      while (await evict(this.#deps, this.#segments()));
    })
  }

  /** Starts a task unless one with this name is still running. */
  #run(name: string, task: () => Promise<void>): void {
    if (this.#work.has(name)) return
    const { fail, report } = this.#deps
    const failed = (error: unknown) => {
      if (error instanceof InvariantViolation) fail(error)
      else if (!isClosed(error))
        report({ event: 'archive problem', what: `${name} of stored segments: ${String(error)}` })
    }
    this.#work.set(
      name,
      this.#deps.lifetime
        .watch(`${name} of stored segments`, task())
        .catch(failed)
        .finally(() => this.#work.delete(name)),
    )
  }
}
