/**
 * The production storage for a node's segment replicas. It passes the writes of the replication state machine (the core
 * in `chain/`) to the partitions' logs, and serves the core's queries from them. Recent batches are in memory. For
 * older ones a query returns `later`, and the files are read meanwhile.
 */

import { BoundedMap } from '../base/bounded-map.ts'
import { holdMemory } from '../base/buffer-pool.ts'
import { isClosed, isTransient, TidelogError } from '../base/errors.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import { invariant, unreachable } from '../base/invariant.ts'
import { flattenRope, type Rope, ropeOf } from '../base/rope.ts'
import type { ChainRecord, RestoredSegment } from '../chain/events.ts'
import type { Batch } from '../chain/messages.ts'
import { type BatchPayload, batchOf, payloadOf } from '../chain/payload.ts'
import { type Partition, type PartitionId, type PartitionKey, partitionKey, type Segment } from '../chain/segment.ts'
import { type Later, later, type ReplicaChecks, type SegmentFacts, type SegmentStorage } from '../chain/storage.ts'
import { sleep, type Timer } from '../io/clock.ts'
import { type LocalLog, producersAtBaseOf, producersAtEndOf } from '../log/crash-recovery/producer-replay.ts'
import { segmentPath } from '../log/disk/paths.ts'
import { DurableWriteTracker } from '../log/durable-write-tracker.ts'
import { forwardedShare } from '../log/flushing/forwarding.ts'
import { removePartitionFolder } from '../log/flushing/partition-files.ts'
import type { LogManager } from '../log/log-manager.ts'
import { PartitionLog } from '../log/partition-log.ts'
import type { ProducerState } from '../log/producers/producers.ts'
import {
  appendToReplica,
  dropReplica,
  fenceReplica,
  markReplica,
  openReplica,
  sealReplica,
  truncateReplica,
  updateReplica,
} from '../log/replicas.ts'
import { type CachedBytes, lend, type Slab } from '../log/segments/log-cache.ts'
import type { BatchInMemory } from '../log/segments/segment-replica.ts'
import { type ReplicaRecord, SegmentReplica } from '../log/segments/segment-replica.ts'
import { segmentSummary } from '../log/segments/segment-summary.ts'
import { type BatchHeader, readBatchHeader } from '../wire/record-batch.ts'
import type { Node } from './node.ts'
import { recordOfChain } from './replica-records.ts'
import { StagedReplicas } from './staged-replicas.ts'

/**
 * The settings of a partition's log. They are fetched on each use, because configs change. An unknown topic gets the
 * defaults.
 */
export interface ReplicaSettings {
  readonly indexIntervalBytes: number
  readonly isRelaxed: boolean
  readonly hasCommits: boolean
  readonly fileDeleteDelayMs: number
}

/**
 * Is notified synchronously of each write to a cache copy (a segment that this node writes without being a replica).
 * The journal in the object store gets its batches this way.
 */
export interface CacheWatcher {
  opened(partition: PartitionId, replica: SegmentReplica): void
  appended(replica: SegmentReplica, batch: Batch, bytes: Rope): void
}

export interface LocalReplicasDeps {
  readonly logManager: LogManager
  readonly settingsOf: (topicId: TopicId) => ReplicaSettings
  /** Returns the node, which is created after this object but before its first use. */
  readonly node: () => Pick<Node, 'metadata' | 'partitions' | 'written' | 'writtenEarly' | 'loaded'>
  readonly fail: (error: unknown) => void
  readonly warn?: (message: string) => void
  /** The memory budget of requests that are waiting for their response. Absent if there is no limit. */
  readonly requestBytesMax?: number | undefined
  /**
   * Reads the producer state at the end of a segment that exists only in the object store. Waits while the store is
   * unreachable.
   */
  readonly producersInStore?: (partition: PartitionId, segment: SegmentId) => Promise<readonly ProducerState[]>
  /**
   * Rebuilds the producer state at the end of a segment from the partition's batches. Resolves to null if it is no
   * longer needed.
   */
  readonly rebuildProducers?: (partition: PartitionId, segment: SegmentId) => Promise<readonly ProducerState[] | null>
}

/**
 * A produced batch to which this node assigns offsets. Its bytes move into the log cache, and replication sends them
 * from there.
 */
export class ProducedBatchPayload implements BatchPayload {
  readonly header: BatchHeader
  readonly mayWait: boolean
  bytes: Rope
  hold: () => () => void = () => () => {}
  #isStored = false
  #release: (() => void) | null = null

  constructor(header: BatchHeader, bytes: Rope, mayWait = false) {
    this.header = header
    this.mayWait = mayWait
    this.bytes = bytes
  }

  /**
   * Pins the batch's memory for an acks=0 request, whose buffer is reused from now on. This protects a batch that is
   * not in the log yet because a segment is rolling. A batch that is never written is left to the garbage collector.
   */
  keep(): void {
    if (!this.#isStored) this.#release = holdMemory(this.bytes.chunks)
  }

  stored({ rope, slabs }: CachedBytes): void {
    this.bytes = rope
    this.hold = () => lend(slabs)
    this.#isStored = true
    this.#release?.()
    this.#release = null
  }
}

interface LocalReplica {
  readonly log: PartitionLog
  readonly replica: SegmentReplica
}

interface DroppedReplicaFiles {
  readonly log: PartitionLog
}

/** The result of a file read for the replication state machine, kept until the state machine repeats its query. */
type Fetched =
  | { readonly kind: 'batches'; readonly from: Offset; readonly batches: readonly Batch[] }
  | { readonly kind: 'summary'; readonly end: Offset; readonly facts: SegmentFacts | null }
  | { readonly kind: 'producers'; readonly producers: readonly ProducerState[] | null }

/**
 * The most file read results that are kept for the state machine to pick up. Beyond that the oldest is dropped, and is
 * read again when needed.
 */
const fetchedMax = 64
const removeRetryMs = 1000
/**
 * The share of the log cache that this node's uncommitted batches may take. Those replicated from each other writer may
 * take the same share. That leaves space for partitions that are not waiting for other nodes.
 */
const stuckCacheShare = 1 / 4
/**
 * The share of the request memory budget for uncommitted batches. Up to twice this share is in flight to replicas, and
 * one more share waits to be sent. The last quarter of the budget is for requests that need no other node.
 */
const stuckRequestShare = 1 / 4
/**
 * Producers' batches wait behind what repairs have requested, on the connection and in the journal's queue. An ordinary
 * cloud volume writes this much in 30 ms. A small cache or journal lowers it to `repairShare` of its size.
 */
const repairBytesMax = 4 << 20
const repairShare = 1 / 16

export class LocalReplicas implements SegmentStorage {
  readonly writes: DurableWriteTracker
  checks: ReplicaChecks | undefined
  cacheWatcher: CacheWatcher | null = null
  readonly #deps: LocalReplicasDeps
  readonly #logs = new Map<PartitionKey, PartitionLog>()
  readonly #replicas = new Map<SegmentId, LocalReplica>()
  /** Dropped replicas whose files still exist. */
  readonly #leaving = new Map<SegmentId, DroppedReplicaFiles>()
  /** The keys of `#leaving` by topic. */
  readonly #leavingOf = new Map<TopicId, Set<SegmentId>>()
  /** The timers for the delayed deletion of dropped replicas' files. */
  readonly #removals = new Map<Timer, () => Promise<void>>()
  /** Segments that compaction has written, and that the metadata does not list yet. */
  readonly staged: StagedReplicas
  #isClosed = false
  readonly #fetching = new Set<string>()
  /**
   * True while the state machine is being notified of a finished file read, and is handling the messages that waited
   * for it.
   */
  #isDelivering = false
  readonly #fetched = new BoundedMap<string, Fetched>(fetchedMax)

  constructor(deps: LocalReplicasDeps) {
    this.#deps = deps
    const { logManager, node } = deps
    this.writes = new DurableWriteTracker(
      write => node().written(write),
      (batch, isSynced) => node().writtenEarly(batch.replica.id, batch.end, isSynced),
    )
    logManager.onCommitted = () => this.writes.tell()
    this.staged = new StagedReplicas({ disk: logManager.io.disk, descriptors: logManager.descriptors })
  }

  // ── partitions

  /** Returns a partition's log, and creates it on first use. */
  logOf(partition: PartitionId): PartitionLog {
    const key = partitionKey(partition)
    let log = this.#logs.get(key)
    if (log === undefined) {
      log = PartitionLog.empty(this.#optionsOf(partition))
      this.#logs.set(key, log)
    }
    // Set on each call, because at startup the metadata may not have the topics of the recovered replicas yet.
    log.hasCommits = this.#deps.settingsOf(partition.topicId).hasCommits
    return log
  }

  /**
   * Called when the topic is deleted. Removes the log now if it is empty; otherwise that happens with its last replica.
   */
  forget(partition: PartitionId): void {
    const key = partitionKey(partition)
    const log = this.#logs.get(key)
    if (log?.isGone !== true) return
    this.#logs.delete(key)
    log.logManager.unregister(log)
  }

  /** Recovers a partition's log from what was found at startup. */
  async recover(
    partition: PartitionId,
    records: readonly ReplicaRecord[],
    { logStartOffset, names }: { readonly logStartOffset: Offset; readonly names: ReadonlySet<string> },
  ): Promise<void> {
    const log = await PartitionLog.recover(this.#optionsOf(partition), records, logStartOffset, names)
    this.#logs.set(partitionKey(partition), log)
    for (const replica of log.replicas) this.#replicas.set(replica.id, { log, replica })
  }

  /** Turns the compacted segments that the partition's metadata now lists into ordinary replicas. */
  adopt(partition: PartitionId, record: Partition | null): RestoredSegment[] {
    return this.staged
      .take(record)
      .map(segment => this.#restored(this.logOf(partition), this.load(partition, segment), true))
  }

  /** Opens the complete files of a sealed segment that compaction or a repair has written. */
  load(partition: PartitionId, segment: Segment): SegmentReplica {
    const log = this.logOf(partition)
    const { descriptors } = log.logManager
    const path = segmentPath(log.folder, segment)
    const replica = SegmentReplica.flushed({ record: recordOfChain(partition, segment), path, descriptors, seal: null })
    log.insert(replica)
    this.#replicas.set(replica.id, { log, replica })
    return replica
  }

  find(id: SegmentId): LocalReplica | undefined {
    return this.#replicas.get(id)
  }

  all(): SegmentReplica[] {
    return Array.from(this.#replicas.values(), ({ replica }) => replica)
  }

  #optionsOf(partition: PartitionId) {
    const { logManager, settingsOf, node } = this.#deps
    const { topicId, index } = partition
    return {
      logManager,
      topicId,
      index,
      indexIntervalBytes: () => settingsOf(topicId).indexIntervalBytes,
      isRelaxed: () => settingsOf(topicId).isRelaxed,
      committedEnd: ({ id }: SegmentReplica) => node().partitions.committedEnd(partition, id),
      writes: this.writes,
    }
  }

  /**
   * The replicas with which the replication state machine starts. `isClean` is true if the previous incarnation
   * persisted everything that it ever acknowledged.
   */
  restored(isClean: boolean): RestoredSegment[] {
    return Array.from(this.#replicas.values(), ({ log, replica }) => this.#restored(log, replica, isClean))
  }

  #restored(log: PartitionLog, replica: SegmentReplica, isClean: boolean): RestoredSegment {
    const { id, base, facts, nextOffset, bytes } = replica
    return {
      partition: { topicId: log.topicId, index: log.index },
      segment: id,
      base,
      epoch: facts.epoch,
      fenceEpoch: facts.fenceEpoch,
      end: nextOffset,
      sealedEnd: facts.sealedEnd,
      // Only committed batches are flushed, so the flushed end is committed.
      commit: replica.progress.flushedEnd,
      standing: replica.holes.length > 0 || replica.progress.suspect ? 'damaged' : 'clean',
      isUnsynced: !isClean && facts.sealedEnd === null,
      isRelaxed: facts.isRelaxed === true,
      producersAtBase: facts.sealedEnd === null ? facts.producersAtBase : null,
      producers: facts.sealedEnd === null ? log.producersOf(replica) : null,
      bytes,
    }
  }

  // ── writes of the replication state machine

  write(write: number, record: ChainRecord): void {
    switch (record.kind) {
      case 'open':
        this.#open(write, record)
        break
      case 'batch':
        this.#append(write, record.segment, record.batch)
        break
      case 'fence': {
        const { log, replica } = this.#replica(record.segment)
        fenceReplica(log, replica, record.epoch, write)
        break
      }
      case 'truncate': {
        const { log, replica } = this.#replica(record.segment)
        truncateReplica(log, replica, record.end, write)
        break
      }
      case 'seal': {
        const { log, replica } = this.#replica(record.segment)
        sealReplica(log, replica, record.end, write)
        break
      }
      case 'drop':
        this.#drop(write, record.segment)
        break
      default:
        unreachable(record)
    }
  }

  #open(write: number, record: Extract<ChainRecord, { kind: 'open' }>): void {
    const { partition, segment: id, base, epoch, producers, isCache = false } = record
    const known = this.#replicas.get(id)
    if (known !== undefined) {
      if (record.isRelaxed !== undefined) markReplica(known.log, known.replica, record.isRelaxed, write)
      else updateReplica(known.log, known.replica, { epoch, producers }, write)
      return
    }
    const log = this.logOf(partition)
    const leaderEpoch = this.#deps.node().partitions.segmentRecord(partition, id)?.leaderEpoch ?? (-1 as const)
    const replica = openReplica(log, { id, base, epoch, leaderEpoch, producers, isCache }, write)
    this.#replicas.set(id, { log, replica })
    if (isCache) this.cacheWatcher?.opened(partition, replica)
  }

  #append(write: number, id: SegmentId, batch: Batch): void {
    const { log, replica } = this.#replica(id)
    const payload = payloadOf(batch)
    const { header, bytes, mayWait = false } = payload
    const { cached } = appendToReplica(log, replica, { header, bytes, base: batch.base, mayWait }, write)
    if (payload instanceof ProducedBatchPayload) payload.stored(cached)
    if (replica.isCache) this.cacheWatcher?.appended(replica, batch, cached.rope)
  }

  #drop(write: number, id: SegmentId): void {
    const { log, replica } = this.#replica(id)
    this.#replicas.delete(id)
    const { clock } = this.#deps.logManager.io
    const leaving: DroppedReplicaFiles = { log }
    this.#leaving.set(id, leaving)
    this.#leavingOf.set(log.topicId, (this.#leavingOf.get(log.topicId) ?? new Set<SegmentId>()).add(id))
    const removeLater = (remove: () => Promise<void>, delayMs: number) => {
      if (this.#isClosed) return
      const timer = clock.setTimer(delayMs, () => {
        this.#removals.delete(timer)
        remove().catch(error => {
          if (isTransient(error)) removeLater(remove, removeRetryMs)
          else this.#deps.fail(error)
        })
      })
      this.#removals.set(timer, remove)
    }
    dropReplica(log, replica, write, removeFiles => {
      const { fileDeleteDelayMs } = this.#deps.settingsOf(log.topicId)
      removeLater(
        () => this.#remove(id, leaving, removeFiles),
        replica.isCache || replica.isBlank ? 0 : fileDeleteDelayMs,
      )
    })
  }

  /** Removes a dropped replica's files. The last replica of a deleted topic's partition also removes the folder. */
  async #remove(id: SegmentId, leaving: DroppedReplicaFiles, removeFiles: () => Promise<void>): Promise<void> {
    await removeFiles()
    // The segment may have been reopened and dropped again meanwhile.
    if (this.#leaving.get(id) !== leaving) return
    const { log } = leaving
    const isDeleted = this.#deps.node().metadata.topics.get(log.topicId)?.isDeleting !== false
    if (log.isGone && isDeleted) await removePartitionFolder(log.logManager, log.folder)
    this.#leaving.delete(id)
    const ofTopic = this.#leavingOf.get(log.topicId)
    if (ofTopic?.delete(id) && ofTopic.size === 0) this.#leavingOf.delete(log.topicId)
    if (isDeleted) this.forget(log)
  }

  /**
   * Deletes the files of dropped replicas now, because there are no more readers. Files that cannot be deleted are
   * removed after the next start.
   */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const [timer, remove] of this.#removals) {
      timer.cancel()
      await remove().catch(() => {})
    }
    this.#removals.clear()
  }

  /** Whether a dropped replica still has files. */
  hasFiles(id: SegmentId): boolean {
    return this.#leaving.has(id)
  }

  droppedWithFiles(): Iterable<SegmentId> {
    return this.#leaving.keys()
  }

  hasFilesOf(topicId: TopicId): boolean {
    return this.#leavingOf.has(topicId)
  }

  #replica(id: SegmentId): LocalReplica {
    const stored = this.#replicas.get(id)
    invariant(stored !== undefined, 'a copy is opened before anything else is written of it')
    return stored
  }

  // ── reads of the replication state machine

  read(id: SegmentId, from: Offset, bytesMax: number): readonly Batch[] | Later {
    const stored = this.#replicas.get(id)
    if (stored === undefined || from >= stored.replica.nextOffset) return []
    if (from >= stored.replica.cachedFrom) return fromMemory(stored.replica, from, bytesMax)
    const fetched = this.#take(`${id} batches ${from}`)
    if (fetched?.kind === 'batches') return fetched.batches
    return this.#fetch(id, `${id} batches ${from}`, async () => {
      const batches = await fromFile(stored, from, bytesMax)
      return { kind: 'batches', from, batches }
    })
  }

  summary(id: SegmentId, end: Offset): SegmentFacts | null | Later {
    const stored = this.#replicas.get(id)
    if (stored === undefined || stored.replica.nextOffset < end) return null
    const atHand = segmentSummary(stored.replica, end)
    if (atHand !== null) return atHand
    const key = `${id} summary ${end}`
    const fetched = this.#take(key)
    if (fetched?.kind === 'summary') return fetched.facts
    return this.#fetch(id, key, async () => ({
      kind: 'summary',
      end,
      facts: await stored.log.summaryOf(stored.replica, end),
    }))
  }

  mayEnd(id: SegmentId, end: Offset): boolean {
    const stored = this.#replicas.get(id)
    return stored === undefined || stored.log.logManager.straight.mayEnd(stored.replica, end)
  }

  /** Offset commits are always accepted here, because their partition leader limits them. */
  hasRoom(partition: PartitionId, bytes: number): boolean {
    return this.#logs.get(partitionKey(partition))?.hasCommits === true || this.#deps.logManager.hasMemory(bytes)
  }

  /**
   * The limit on uncommitted bytes while replicas do not respond. The journal must keep copying such batches to its
   * newer files. Each needs an entry header that may be as long as the batch, so they get only half of the budget for
   * that copying.
   */
  get stuckBytesMax(): number {
    const { logManager, requestBytesMax = Number.POSITIVE_INFINITY } = this.#deps
    const { cacheBytes, journal } = logManager.settings
    const journalShare = (journal.bytesMax * forwardedShare) / 2
    return Math.min(cacheBytes * stuckCacheShare, journalShare, requestBytesMax * stuckRequestShare)
  }

  get repairBytesMax(): number {
    const { cacheBytes, journal } = this.#deps.logManager.settings
    return Math.min(repairBytesMax, Math.min(cacheBytes, journal.bytesMax) * repairShare)
  }

  get isFlusherBehind(): boolean {
    const { flusher, isDiskFull } = this.#deps.logManager
    return isDiskFull || flusher.isBehind
  }

  noteDiscarded({ topicId, index }: PartitionId, from: Offset, to: Offset): void {
    const name = `${this.#deps.node().metadata.topics.get(topicId)?.name ?? topicId}-${index}`
    this.#deps.warn?.(
      `this node discards records that may have been acknowledged, as their partition has continued without them: offsets ${from} to ${to - 1} of ${name}`,
    )
  }

  hurryFlush(partition: PartitionId): void {
    const { flusher, settings } = this.#deps.logManager
    const unflushedBytes = this.#logs.get(partitionKey(partition))?.flush.unflushedBytes ?? 0
    if (unflushedBytes >= settings.flush.runBytes) flusher.skipPauses()
  }

  producersAtBase(id: SegmentId): readonly ProducerState[] | null | Later {
    const stored = this.#replicas.get(id)
    if (stored === undefined) return null
    const { log, replica } = stored
    if (!replica.isFlushed && replica.facts.producersAtBase !== null) return replica.facts.producersAtBase
    return this.#producers(id, 'at base', () => replica.holding(() => producersAtBaseOf(localLogOf(log), replica)))
  }

  producersAtEnd(id: SegmentId, end: Offset): readonly ProducerState[] | null | Later {
    const stored = this.#replicas.get(id)
    if (stored === undefined) return null
    const { log, replica } = stored
    if (!replica.isFlushed) return log.producersOf(replica, end)
    return this.#producers(id, 'at end', () => replica.holding(() => producersAtEndOf(localLogOf(log), replica)))
  }

  /** The producer state at the end of a segment whose replica here is flushed. Null if this disk does not have it. */
  async producersAfter(id: SegmentId): Promise<readonly ProducerState[] | null> {
    const stored = this.#replicas.get(id)
    if (stored?.replica.isFlushed !== true) return null
    const { log, replica } = stored
    const next = log.replicas.find(one => one.base === replica.end)?.facts.producersAtBase ?? null
    return (await replica.holding(() => producersAtEndOf(localLogOf(log), replica))) ?? next
  }

  producersInStore(partition: PartitionId, id: SegmentId): readonly ProducerState[] | Later {
    const { producersInStore } = this.#deps
    if (producersInStore === undefined) return []
    return this.#producers(id, 'archived', () => producersInStore(partition, id))
  }

  producersRebuilt(partition: PartitionId, id: SegmentId): readonly ProducerState[] | null | Later {
    const { rebuildProducers, logManager } = this.#deps
    if (rebuildProducers === undefined) return null
    return this.#producers(id, 'rebuilt', () =>
      rebuildProducers(partition, id).catch(error => {
        if (!(error instanceof TidelogError) || error.code !== 'CORRUPT') throw error
        const what = `the partition of segment ${id} takes no records, as its producer state cannot be rebuilt: ${error.message}`
        logManager.hooks.report({ event: 'damage', what })
        return null
      }),
    )
  }

  #producers<T extends readonly ProducerState[] | null>(
    id: SegmentId,
    which: string,
    load: () => Promise<T>,
  ): T | Later {
    const key = `${id} producers ${which}`
    const fetched = this.#take(key)
    if (fetched?.kind === 'producers') return fetched.producers as T
    return this.#fetch(id, key, async () => ({ kind: 'producers', producers: await load() }))
  }

  /**
   * Removes and returns the result of a file read. It is not kept, because the next query for it may come much later.
   */
  #take(key: string): Fetched | undefined {
    const fetched = this.#fetched.get(key)
    this.#fetched.delete(key)
    return fetched
  }

  #fetch(id: SegmentId, key: string, task: () => Promise<Fetched>): Later {
    if (this.#fetching.has(key)) return later
    this.#fetching.add(key)
    // Yield to the event loop first. Two waiting messages may keep consuming each other's loaded result and requesting
    // it again. If that result comes from memory, this would starve the event loop, and the file that they wait for
    // would never be read.
    const fetching = this.#isDelivering ? sleep(this.#deps.logManager.io.clock, 0).then(task) : task()
    fetching.then(
      fetched => {
        this.#fetching.delete(key)
        this.#fetched.set(key, fetched)
        this.#isDelivering = true
        this.#deps.node().loaded(id)
        this.#isDelivering = false
      },
      error => {
        // The state machine retries the query later. A file that was deleted meanwhile or is corrupt yields no result.
        this.#fetching.delete(key)
        if (!isClosed(error) && !isTransient(error) && this.#replicas.has(id))
          this.#deps.logManager.hooks.report({
            event: 'damage',
            what: `segment ${id} cannot be read: ${String(error)}`,
          })
      },
    )
    return later
  }
}

function localLogOf(log: PartitionLog): LocalLog {
  const { descriptors, io } = log.logManager
  const replicaAt = (offset: Offset) => log.replicaAt(offset)
  return { descriptors, logStartOffset: log.logStartOffset, replicaAt, nowMs: io.clock.nowMs() }
}

/**
 * Returns cached batches. While it handles one event, the state machine may truncate them here and write or send them
 * to another segment or node, so their memory is held until that event is handled.
 */
function fromMemory(replica: SegmentReplica, from: Offset, bytesMax: number): Batch[] {
  const found: Batch[] = []
  const slabs: Slab[] = []
  let bytes = 0
  for (const batch of replica.batches.from(from)) {
    bytes += batch.body.length
    if (found.length > 0 && bytes > bytesMax) break
    found.push(chainBatch(replica, batch))
    for (const slab of batch.cached.slabs) if (slabs.at(-1) !== slab) slabs.push(slab)
  }
  void Promise.resolve().then(lend(slabs))
  return found
}

function chainBatch({ leaderEpoch }: SegmentReplica, { header, base, cached }: BatchInMemory): Batch {
  const placed = header.baseOffset === base ? header : { ...header, baseOffset: base, leaderEpoch }
  return batchOf({ header: placed, bytes: cached.rope, hold: () => lend(cached.slabs) })
}

async function fromFile({ log, replica }: LocalReplica, from: Offset, bytesMax: number): Promise<Batch[]> {
  const read = await log.readReplica(replica, { from, bytesMax, minOne: true }, replica.nextOffset)
  // Copy the bytes, because it is unknown when the state machine and the sockets will be done with them.
  const bytes = Buffer.from(flattenRope(read.records))
  read.release?.()
  const found: Batch[] = []
  for (let at = 0; at < bytes.length; ) {
    const header = readBatchHeader(bytes, at)
    found.push(batchOf({ header, bytes: ropeOf(bytes.subarray(at, at + header.bytes)) }))
    at += header.bytes
  }
  return found
}
