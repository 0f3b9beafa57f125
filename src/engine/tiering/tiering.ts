/**
 * Tiered storage on this node: uploads sealed segments, deletes local files that the store has, reads records back,
 * keeps metadata snapshots in the store, and deletes objects. Each job is a class in this folder. This file assembles
 * them and schedules their tasks.
 *
 * Lifecycle: created with the engine, `start` once the node takes part in the cluster, `close` before it leaves.
 */

import { isClosed, type TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { isDiskless, type PartitionId, type UploadedRange, writtenAs } from '../../chain/segment.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { within } from '../../io/waits.ts'
import type { ProducerState } from '../../log/producers/producers.ts'
import { isDurableInStore } from '../../node/stored-metadata.ts'
import { isOfObject, loadParts } from '../../objects/directory.ts'
import { withSecondAttempts } from '../../objects/hedged-requests.ts'
import { firstRepairNumber, type ObjectName, partitionObjectKey } from '../../objects/keys.ts'
import { type ObjectCorruption, ObjectReader } from '../../objects/object-reader.ts'
import { completePart, endTimesOf } from '../../objects/part-scans.ts'
import { producersAtEnd } from '../../objects/producers-at-end.ts'
import { retryingStore } from '../../objects/retry.ts'
import { Replacements } from '../../restore/replacements.ts'
import type { NodeProblem } from '../../wire/internal/cluster-findings.ts'
import type { LostObjects, Sweeping } from '../api/services.ts'
import type { TableStore } from '../api/table-store.ts'
import { ObjectCleaner } from './cleaner.ts'
import { confirmMetadata, type TieringDeps, type TieringTask } from './deps.ts'
import { TieringDisablement } from './disablement.ts'
import { draftRemoval } from './drafts.ts'
import { LocalRetention } from './local-retention.ts'
import { MetadataSnapshots, type MetadataSnapshotsDeps } from './metadata-snapshots.ts'
import { type DetectorDeps, MissingObjectDetector } from './missing-objects.ts'
import { RelayObjects } from './relay-objects.ts'
import type { ReuploadDeps } from './reupload.ts'
import { ObjectScrubber } from './scrub.ts'
import { ObjectStoreRequestMeter, type StoreStats } from './store-meter.ts'
import { StoreNotes } from './store-notes.ts'
import { OrphanSweeper } from './sweep.ts'
import { type TieredBytes, tieredBytesOf } from './tiered-bytes.ts'
import { TieredReads } from './tiered-reads.ts'
import { UploadAssigner } from './upload-assigner.ts'
import { SegmentUploader } from './uploader.ts'

export interface TieringOptions
  extends Omit<TieringDeps, 'storeFor' | 'urgentStore' | 'lifetime' | 'nextName' | 'nextRepairName'> {
  readonly store: ObjectStore
  /** The store's URL as the operator writes it, without secrets. */
  readonly storeUrl: string
  /** The prefix of object keys in the URLs that readers of tables use. */
  readonly readerUrl: string
  readonly older: MetadataSnapshotsDeps['older']
  readonly lostObjects: (deps: ReuploadDeps, partitions: readonly PartitionId[]) => Promise<readonly LostObjects[]>
  readonly reuploadErased: DetectorDeps['reuploadErased']
  readonly saveMetadata: () => Promise<void>
  /** Stops the process: the disk can no longer be trusted, or an invariant is broken. */
  readonly fail: (error: unknown) => void
}

/**
 * While a partition waits for its producer state: the delay before the first log message, the interval between later
 * ones, and the longest pause between retries.
 */
const producersTellMs = 500
const producersTellAgainMs = 60_000
const producersRetryMsMax = 2_000
const lastSnapshotMsMax = 2_000
const servingMsMax = 5_000

export class Tiering {
  readonly deps: TieringDeps
  readonly reader: ObjectReader
  /** The metadata snapshots. Uploads, local retention and deletions first check here that the store may be used. */
  readonly snapshots: MetadataSnapshots
  readonly sweeper: OrphanSweeper
  readonly relayObjects: RelayObjects
  readonly uploader: SegmentUploader
  readonly tables: TableStore
  readonly storeNotes: StoreNotes
  /** Supply the health warnings of other components that depend on the store. */
  readonly otherWarnings: (() => string | null)[] = []
  readonly #options: TieringOptions
  readonly #lifetime: ServiceLifetime
  readonly #missing: MissingObjectDetector
  readonly #meter: ObjectStoreRequestMeter
  readonly #tasks: TieringTask[]
  #running: Promise<void>[] = []
  #named = 0

  constructor(options: TieringOptions) {
    const { store, clock } = options
    this.#options = options
    this.#lifetime = new ServiceLifetime(clock)
    this.storeNotes = new StoreNotes(options)
    this.#meter = new ObjectStoreRequestMeter(store, clock, this.#lifetime, options.topics, this.storeNotes)
    this.deps = {
      ...options,
      lifetime: this.#lifetime,
      storeFor: use => this.#meter.storeFor(use),
      urgentStore: withSecondAttempts(this.#meter.storeFor('journal'), clock),
      nextName: () => this.#nextName(0),
      nextRepairName: () => this.#nextName(firstRepairNumber),
    }
    const copied = {
      ...this.deps,
      storeUrl: options.storeUrl,
      older: options.older,
      saveMetadata: options.saveMetadata,
      store: withSecondAttempts(this.#meter.storeFor('metadata'), clock),
      onEmptied: () => scrubber.suspectAllOnDisks(),
    }
    this.snapshots = new MetadataSnapshots(copied)
    const scrubber: ObjectScrubber = new ObjectScrubber(this.deps, this.snapshots)
    this.reader = new ObjectReader({
      store: this.deps.storeFor('read'),
      clock,
      clusterId: options.clusterId,
      cacheBytes: options.settings.blockCacheBytes,
      bytesPerSecondMax: () => options.settings.fetchBytesPerSecond,
      onDamage: damage => this.#tellDamage(damage),
      confirmMetadata: () => confirmMetadata(options),
    })
    this.tables = {
      store: this.deps.storeFor('table'),
      folder: `tables/${options.clusterId}/`,
      urlOf: key => options.readerUrl + key,
      isOwned: () => this.snapshots.isOpen,
      confirmOwnership: () => this.snapshots.checkAgain(),
    }
    this.relayObjects = new RelayObjects(this.deps)
    this.sweeper = new OrphanSweeper(this.deps, this.snapshots, () => this.#missing.suspect())
    this.uploader = new SegmentUploader(this.deps, {
      isOpen: () => this.snapshots.isOpen,
      onStored: (key, part) => this.reader.noteObject(key, [part]),
    })
    const { reuploadErased } = options
    this.#missing = new MissingObjectDetector({ ...this.deps, reuploadErased, isOpen: () => this.snapshots.isOpen })
    this.#tasks = [
      this.#missing,
      new UploadAssigner(this.deps, this.uploader),
      this.uploader,
      new LocalRetention(this.deps, this.snapshots, named => scrubber.suspect(named)),
      new TieringDisablement(this.deps),
      new ObjectCleaner(this.deps, this.snapshots),
      this.sweeper,
      this.relayObjects,
      scrubber,
    ]
    if (store.removeDrafts !== undefined) this.addTask(draftRemoval(this.deps, () => store))
  }

  /** Must be called before `start`. */
  addTask(task: TieringTask): void {
    this.#tasks.push(task)
  }

  /** Returns the reader for a partition's records in the object store. */
  readsOf(id: PartitionId): TieredReads {
    const { clock, settings, node } = this.#options
    return new TieredReads(id, { clock, node, reader: this.reader, fetchWaitMs: () => settings.fetchWaitMs })
  }

  /**
   * Reads the producer state at the end of a segment that exists only in the store, as after a restore. The partition
   * waits for as long as the store is unreachable. Without that state it would store retried batches twice, and expose
   * the records of open transactions as committed.
   */
  async producersAtEnd(id: PartitionId, segment: SegmentId): Promise<readonly ProducerState[]> {
    const { clock, clusterId, node } = this.#options
    const chain = node().metadata.partition(id)?.chain ?? []
    const last = chain.findIndex(one => one.id === segment)
    const archive = chain.slice(0, last + 1).flatMap(one => one.archive)
    const store = withSecondAttempts(this.deps.storeFor('read'), clock)
    const endedMs = endTimesOf(chain)
    let tellAtMs = clock.monotonicMs() + producersTellMs
    const wait = async (waitMs: number, error: TidelogError) => {
      if (clock.monotonicMs() >= tellAtMs) {
        tellAtMs = clock.monotonicMs() + producersTellAgainMs
        const what = `${this.#nameOf(id)} takes no records until its producer state can be read from the object store: ${error.message}`
        this.#options.report({ event: 'archive problem', what })
      }
      await this.#lifetime.sleep(Math.min(waitMs, producersRetryMsMax))
    }
    const patient = retryingStore(store, wait)
    const replacements = new Replacements(patient, clusterId, id, chain)
    // After the restore of a backup, the controller may not have uploaded a replaced object again yet.
    const replacedPartsOf = async (range: UploadedRange) => {
      const writer = (await replacements.rebuild(range))?.writer
      return writer === undefined ? [] : [writer.finish(null, false, writer.scan.found ?? undefined).part]
    }
    const partsOf = async (range: UploadedRange) => {
      const { base, end, object } = range
      const key = partitionObjectKey({ clusterId, partition: id, base, object })
      // Retry once, because the store may corrupt a response.
      const load = () => loadParts(patient, key, range)
      const parts = await load()
        .catch(error => (isOfObject(error) ? load() : Promise.reject(error)))
        .catch(error => (isOfObject(error) ? replacedPartsOf(range) : Promise.reject(error)))
      return Promise.all(parts.map(part => completePart(patient, key, part, endedMs.get(end) ?? null)))
    }
    const ended = chain[last]
    // The producer state of a diskless segment may be incomplete if the topic later switched to replicated segments,
    // because a restore may have truncated those.
    const isStillStored =
      node().metadata.partition(id)?.config.flush === 'store' ||
      (ended === undefined ? 0 : writtenAs(ended)) >= node().metadata.restoredFrom
    const isComplete =
      ended !== undefined && isDiskless(ended) && ended.sealReason !== 'forced recovery' && isStillStored
    return producersAtEnd(archive.reverse(), ended?.end as Offset, partsOf, isComplete)
  }

  #nameOf({ topicId, index }: PartitionId): string {
    return `${this.#options.topics().find(({ id }) => id === topicId)?.name ?? topicId}-${index}`
  }

  #tellDamage({ partition, from, to, sentence }: ObjectCorruption): void {
    const what = `offsets ${from} to ${to - 1} of ${this.#nameOf(partition)} cannot be read from the object store: ${sentence}`
    this.#options.report({ event: 'archive problem', what })
  }

  get store(): StoreStats {
    return this.#meter.figures
  }

  /**
   * Records the total size of the stored data, for the cost metrics. The code that sums up all partitions calls this.
   */
  noteRoom(bytes: number): void {
    this.#meter.noteRoom(bytes)
  }

  /** The uploaded and waiting bytes of one partition. Waiting bytes include the local replica of its open segment. */
  shareOf({ topicId, index }: PartitionId): TieredBytes {
    const { node, replicas } = this.#options
    const record = node().metadata.partition({ topicId, index })
    if (record === null) return { uploadedBytes: 0, waitingBytes: 0, waitingSinceMs: null }
    const share = tieredBytesOf(record)
    const last = record.chain.at(-1)
    const open = last?.end === null ? replicas.logOf({ topicId, index }).replicas.at(-1) : undefined
    if (last === undefined || open?.id !== last.id || open.isEmpty) return share
    const waitingSinceMs = share.waitingSinceMs ?? last.createdAtMs
    return { ...share, waitingBytes: share.waitingBytes + open.bytes, waitingSinceMs }
  }

  /** The reason why this node does not use the store, worded for the operator. Null if there is none. */
  get problem(): string | null {
    return this.snapshots.problem
  }

  missingObjects(): readonly NodeProblem[] {
    return this.#missing.problems()
  }

  /**
   * Like the health report, this looks for missing objects only in a restored cluster. `isStopped` means that another
   * node has found that the cluster may not use the store.
   */
  async lostObjects(partitions: readonly PartitionId[], isStopped: boolean): Promise<readonly LostObjects[]> {
    const isOpen = () => !isStopped && this.snapshots.isOpen
    return this.#missing.isRestored ? this.#options.lostObjects({ ...this.deps, isOpen }, partitions) : []
  }

  /** Why requests to the store fail; null while they succeed. */
  get warning(): string | null {
    return this.#meter.warning ?? this.otherWarnings.map(source => source()).find(text => text !== null) ?? null
  }

  /**
   * Starts the background tasks once the node serves clients, because their first store requests would slow down the
   * start. That wait has a time limit, because in a cluster another node may by now lead the partitions whose readiness
   * this node awaits. Each task then runs at once, and again a fixed interval after each run ends.
   */
  async start(serving: Promise<void>, tried: Promise<void> | undefined): Promise<void> {
    const served = serving.then(() => 'served')
    await within(this.#options.clock, servingMsMax, served)
    // Wait for the store's startup test only if the cluster does not depend on this store yet. Otherwise startup waits
    // for journal takeovers, which need the metadata log that is started here.
    const { metadata } = this.#options.node()
    const isNeeded = metadata.storeUrl === this.#options.storeUrl && isDurableInStore(metadata)
    if (tried !== undefined && !isNeeded) await tried
    if (this.#lifetime.isOver) return
    this.snapshots.start()
    this.#running = this.#tasks.map(task => this.#repeat(task))
  }

  /** The status and controls of the sweep for orphaned objects, for the operator. */
  get sweeping(): Sweeping {
    const { sweeper } = this
    const { isLeader } = this.#options.node()
    return { isLeader, figures: sweeper.figures, goOn: () => sweeper.goOn() }
  }

  /**
   * Uploads a last metadata snapshot before a graceful shutdown, while the node still leads. An unreachable store
   * delays the shutdown by at most `lastSnapshotMsMax`.
   */
  async #uploadLastSnapshot(): Promise<void> {
    const copying = this.#lifetime
      .within(() => this.snapshots.uploadLast())
      .then(
        () => 'done',
        // Ignore a failed upload: a lasting failure has been reported already, and the next start uploads the changes.
        () => 'failed',
      )
    await within(this.#options.clock, lastSnapshotMsMax, copying)
  }

  async close(isClean: boolean): Promise<void> {
    if (isClean) await this.#uploadLastSnapshot()
    this.snapshots.close()
    this.#lifetime.end()
    this.reader.close()
    await Promise.all(this.#running)
  }

  async #repeat(task: TieringTask): Promise<void> {
    while (!this.#lifetime.isOver) {
      await this.#lifetime.watch(task.name, task.check()).catch(error => this.#failed(task, error))
      await this.#lifetime.sleep(this.#options.settings.taskIntervalMs).catch(() => {})
    }
  }

  #failed(task: TieringTask, error: unknown): void {
    if (isClosed(error)) return
    if (error instanceof InvariantViolation) this.#options.fail(error)
    else this.#options.report({ event: 'archive problem', what: `${task.name}: ${String(error)}` })
  }

  /**
   * Returns a new object name. Names are unique because they include the incarnation that this process got when it
   * registered.
   */
  #nextName(first: number): ObjectName {
    const { nodeId, incarnation } = this.#options.node().peer
    return { nodeId, incarnation, number: first + this.#named++ }
  }
}
