/**
 * What this node does in the object store: uploads sealed segments, lets go of files that the store has, reads them back, keeps copies of
 * the metadata there, and deletes. Each of these is a class beside this file; here they are put together, and given their turns.
 *
 * Order of life: made with the engine, `start` when the node takes part, `close` before it leaves.
 */

import type { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { type ArchivedRange, isStored, type PartitionId, writtenAs } from '../../chain/segment.ts'
import type { Timer } from '../../io/clock.ts'
import type { ObjectRange, ObjectStore } from '../../io/object-store.ts'
import type { ProducerState } from '../../log/producers.ts'
import { livesInStore } from '../../node/stored-metadata.ts'
import { isOfObject, loadParts } from '../../objects/directory.ts'
import { firstMendingNumber, type ObjectName, partitionObjectKey } from '../../objects/keys.ts'
import { type ArchiveDamage, ArchiveReader } from '../../objects/object-reader.ts'
import { completePart, endTimesOf } from '../../objects/part-scans.ts'
import { producersAtEnd } from '../../objects/producers-at-end.ts'
import { askAgain } from '../../objects/retry.ts'
import { withSecondAttempts } from '../../objects/second-attempts.ts'
import type { NodeProblem } from '../api/cluster-findings.ts'
import { within } from '../api/deadline.ts'
import type { Sweeping } from '../api/services.ts'
import { Cleaner } from './cleaner.ts'
import { Leaver } from './disablement.ts'
import { isClosed, Lifetime } from './lifetime.ts'
import { Releaser } from './local-retention.ts'
import { MetadataCopies, type MetadataCopiesParts } from './metadata-snapshots.ts'
import { MissingObjects } from './missing-objects.ts'
import type { ArchiveParts, ArchiveTask } from './parts.ts'
import { RelayObjects } from './relay-objects.ts'
import { Scrubber } from './scrub.ts'
import { type StoreFigures, StoreMeter } from './store-meter.ts'
import { Sweeper } from './sweep.ts'
import { type ArchiveShare, archiveShareOf } from './tiered-bytes.ts'
import { ArchivedReads } from './tiered-reads.ts'
import { UploadOrders } from './upload-orders.ts'
import { Uploader } from './uploader.ts'

export interface ArchiveOptions
  extends Omit<ArchiveParts, 'storeFor' | 'urgentStore' | 'life' | 'nextName' | 'nextMendingName'> {
  readonly store: ObjectStore
  /** As people write it, without secrets. */
  readonly storeUrl: string
  readonly older: MetadataCopiesParts['older']
  readonly saveMetadata: () => Promise<void>
  /** The disk cannot be trusted any more, or an invariant is broken; the process must stop. */
  readonly fail: (error: unknown) => void
}

/** While a partition waits for its producer state: when the log first says so, how often again, and the longest pause between tries. */
const producersTellMs = 500
const producersTellAgainMs = 60_000
const producersRetryMsMax = 2_000
const lastCopyMsMax = 2_000
const servingMsMax = 5_000

export class Archive {
  readonly parts: ArchiveParts
  readonly reader: ArchiveReader
  /** Whoever uploads, releases or deletes asks them first. */
  readonly copies: MetadataCopies
  readonly sweeper: Sweeper
  readonly relayObjects: RelayObjects
  readonly uploader: Uploader
  /** Of what else depends on the store. */
  otherWarning: () => string | null = () => null
  readonly #options: ArchiveOptions
  readonly #life: Lifetime
  readonly #missing: MissingObjects
  readonly #meter: StoreMeter
  readonly #tasks: ArchiveTask[]
  readonly #timers = new Set<Timer>()
  readonly #looks = new Set<Promise<void>>()
  #named = 0

  constructor(options: ArchiveOptions) {
    const { store, clock } = options
    this.#options = options
    this.#life = new Lifetime(clock)
    this.#meter = new StoreMeter(store, clock, this.#life)
    this.parts = {
      ...options,
      life: this.#life,
      storeFor: use => this.#meter.storeFor(use),
      urgentStore: withSecondAttempts(this.#meter.storeFor('journal'), clock),
      nextName: () => this.#nextName(0),
      nextMendingName: () => this.#nextName(firstMendingNumber),
    }
    const copied = {
      ...this.parts,
      storeUrl: options.storeUrl,
      older: options.older,
      saveMetadata: options.saveMetadata,
      store: withSecondAttempts(this.#meter.storeFor('metadata'), clock),
      onEmptied: () => scrubber.suspectAllOnDisks(),
    }
    this.copies = new MetadataCopies(copied)
    const scrubber: Scrubber = new Scrubber(this.parts, this.copies)
    this.reader = new ArchiveReader({
      store: this.parts.storeFor('read'),
      clock,
      clusterId: options.clusterId,
      cacheBytes: options.settings.blockCacheBytes,
      bytesPerSecondMax: () => options.settings.fetchBytesPerSecond,
      onDamage: damage => this.#tellDamage(damage),
    })
    this.relayObjects = new RelayObjects(this.parts)
    this.sweeper = new Sweeper(this.parts, this.copies)
    this.uploader = new Uploader(this.parts, {
      isOpen: () => this.copies.isOpen,
      onStored: (key, part) => this.reader.noteObject(key, [part]),
    })
    this.#missing = new MissingObjects(this.parts)
    this.#tasks = [
      this.#missing,
      new UploadOrders(this.parts, this.uploader),
      this.uploader,
      new Releaser(this.parts, this.copies, named => scrubber.suspect(named)),
      new Leaver(this.parts),
      new Cleaner(this.parts, this.copies),
      this.sweeper,
      this.relayObjects,
      scrubber,
    ]
  }

  /** Before `start`. */
  addTask(task: ArchiveTask): void {
    this.#tasks.push(task)
  }

  /** For a partition of this node. */
  readsOf(id: PartitionId): ArchivedReads {
    const { clock, settings, node } = this.#options
    return new ArchivedReads(id, { clock, node, reader: this.reader, fetchWaitMs: () => settings.fetchWaitMs })
  }

  /**
   * What idempotent producers had written at the end of a segment that lies only in the store: after a restore. The partition waits for as long
   * as the store is away: without its producers it would store retries twice, and show the records of open transactions as committed.
   */
  async producersAtEnd(id: PartitionId, segment: SegmentId): Promise<readonly ProducerState[]> {
    const { clock, clusterId, node } = this.#options
    const chain = node().metadata.partition(id)?.chain ?? []
    const last = chain.findIndex(one => one.id === segment)
    const archive = chain.slice(0, last + 1).flatMap(one => one.archive)
    const store = withSecondAttempts(this.parts.storeFor('read'), clock)
    const endedMs = endTimesOf(chain)
    let tellAtMs = clock.monotonicMs() + producersTellMs
    const wait = async (waitMs: number, error: TidelogError) => {
      if (clock.monotonicMs() >= tellAtMs) {
        tellAtMs = clock.monotonicMs() + producersTellAgainMs
        const what = `${this.#nameOf(id)} takes no records until its producer state can be read from the object store: ${error.message}`
        this.#options.report({ event: 'archive problem', what })
      }
      await this.#life.sleep(Math.min(waitMs, producersRetryMsMax))
    }
    const patient = { get: (key: string, range: ObjectRange) => askAgain(() => store.get(key, range), wait) }
    const partsOf = async (range: ArchivedRange) => {
      const { base, end, object } = range
      const key = partitionObjectKey({ clusterId, partition: id, base, object })
      // The store may damage a response.
      const load = () => loadParts(patient, key, range)
      const parts = await load().catch(error => (isOfObject(error) ? load() : Promise.reject(error)))
      return Promise.all(parts.map(part => completePart(patient, key, part, endedMs.get(end) ?? null)))
    }
    const ended = chain[last]
    // A restore may have cut off replicated segments behind the last stored one.
    const isStillStored =
      node().metadata.partition(id)?.config.flush === 'store' ||
      (ended === undefined ? 0 : writtenAs(ended)) >= node().metadata.restoredFrom
    const isComplete = ended !== undefined && isStored(ended) && ended.sealReason !== 'forced recovery' && isStillStored
    return producersAtEnd(archive.reverse(), ended?.end as Offset, partsOf, isComplete)
  }

  #nameOf({ topicId, index }: PartitionId): string {
    return `${this.#options.topics().find(({ id }) => id === topicId)?.name ?? topicId}-${index}`
  }

  #tellDamage({ partition, from, to, sentence }: ArchiveDamage): void {
    const what = `offsets ${from} to ${to - 1} of ${this.#nameOf(partition)} cannot be read from the object store: ${sentence}`
    this.#options.report({ event: 'archive problem', what })
  }

  get store(): StoreFigures {
    return this.#meter.figures
  }

  /** Told by whoever adds it up, so that it is known what it costs. */
  noteRoom(bytes: number): void {
    this.#meter.noteRoom(bytes)
  }

  /** Of one partition, with what its open segment holds here. */
  shareOf({ topicId, index }: PartitionId): ArchiveShare {
    const { node, copies } = this.#options
    const record = node().metadata.partition({ topicId, index })
    if (record === null) return { archivedBytes: 0, waitingBytes: 0, waitingSinceMs: null }
    const share = archiveShareOf(record)
    const last = record.chain.at(-1)
    const open = last?.end === null ? copies.logOf({ topicId, index }).copies.at(-1) : undefined
    if (last === undefined || open?.id !== last.id || open.isEmpty) return share
    const waitingSinceMs = share.waitingSinceMs ?? last.createdAtMs
    return { ...share, waitingBytes: share.waitingBytes + open.bytes, waitingSinceMs }
  }

  /** Why nothing is done in the store, for whoever runs the node; null when all is well. */
  get problem(): string | null {
    return this.copies.problem
  }

  missingObjects(): readonly NodeProblem[] {
    return this.#missing.problems()
  }

  /** Why requests to the store fail; null while they succeed. */
  get warning(): string | null {
    return this.#meter.warning ?? this.otherWarning()
  }

  /**
   * Clients come first: what is asked of the store in the beginning would take a start's time. In a cluster another node may write by now what
   * this one was to, so that the wait has an end. Then each task has its first look at once, and the next one a while after each has ended.
   */
  async start(serving: Promise<void>, tried: Promise<void> | undefined): Promise<void> {
    const served = serving.then(() => 'served')
    await within(this.#options.clock, servingMsMax, served)
    // The check decides only about a store that is new to the cluster. A start waits for takeovers, and those wait for the metadata's log.
    const { metadata } = this.#options.node()
    const isNeeded = metadata.storeUrl === this.#options.storeUrl && livesInStore(metadata)
    if (tried !== undefined && !isNeeded) await tried
    if (this.#life.isOver) return
    this.copies.start()
    for (const task of this.#tasks) this.#look(task)
  }

  /** For whoever runs the node. */
  get sweeping(): Sweeping {
    const { sweeper } = this
    const { isLeader } = this.#options.node()
    return { isLeader, figures: sweeper.figures, goOn: () => sweeper.goOn() }
  }

  /** Before a clean stop, while the node still leads. A store that is away holds it up for no longer than this. */
  async #copyLast(): Promise<void> {
    const copying = this.#life
      .within(() => this.copies.copyLast())
      .then(
        () => 'done',
        // Told before, where it lasts; the next start copies it.
        () => 'failed',
      )
    await within(this.#options.clock, lastCopyMsMax, copying)
  }

  async close(isClean: boolean): Promise<void> {
    if (isClean) await this.#copyLast()
    this.copies.close()
    this.#life.end()
    this.reader.close()
    for (const timer of this.#timers) timer.cancel()
    this.#timers.clear()
    await Promise.all(this.#looks)
  }

  #look(task: ArchiveTask): void {
    const look = this.#life
      .watch(task.name, task.look())
      .catch(error => this.#failed(task, error))
      .finally(() => {
        this.#looks.delete(look)
        if (this.#life.isOver) return
        const timer = this.#options.clock.setTimer(this.#options.settings.taskIntervalMs, () => {
          this.#timers.delete(timer)
          this.#look(task)
        })
        this.#timers.add(timer)
      })
    this.#looks.add(look)
  }

  #failed(task: ArchiveTask, error: unknown): void {
    if (isClosed(error)) return
    if (error instanceof InvariantViolation) this.#options.fail(error)
    else this.#options.report({ event: 'archive problem', what: `${task.name}: ${String(error)}` })
  }

  /** The metadata gave this life its incarnation when it registered. */
  #nextName(first: number): ObjectName {
    const { nodeId, incarnation } = this.#options.node().peer
    return { nodeId, incarnation, number: first + this.#named++ }
  }
}
