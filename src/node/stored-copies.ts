/**
 * The segments' side of a node's disk in production: what the chain's core writes goes to the partitions' logs, what it asks is
 * answered out of them. Recent batches are in memory; for older ones the answer is `later`, and the files are read meanwhile.
 */
import { holdMemory } from '../base/buffer-pool.ts'
import { isPassing, TidelogError } from '../base/errors.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import { invariant, unreachable } from '../base/invariant.ts'
import { NewestMap } from '../base/newest-map.ts'
import { flattenRope, type Rope, ropeOf } from '../base/rope.ts'
import type { ChainRecord, RestoredSegment } from '../chain/events.ts'
import type { Batch } from '../chain/messages.ts'
import { type BatchPayload, batchOf, payloadOf } from '../chain/payload.ts'
import { type Partition, type PartitionId, type PartitionKey, partitionKey, type Segment } from '../chain/segment.ts'
import { type Later, later, type ReplicaChecks, type SegmentFacts, type SegmentStore } from '../chain/store.ts'
import { sleep, type Timer } from '../io/clock.ts'
import type { CachedBatch } from '../log/batches-in-memory.ts'
import { appendToCopy, cutCopy, dropCopy, fenceCopy, learnOfCopy, openCopy, sealCopy } from '../log/copies.ts'
import { forwardedShare } from '../log/forwarding.ts'
import { type CachedBytes, lend, type Slab } from '../log/log-cache.ts'
import type { LogStore } from '../log/log-store.ts'
import { removePartitionFolder } from '../log/partition-files.ts'
import { PartitionLog } from '../log/partition-log.ts'
import { segmentPath } from '../log/paths.ts'
import type { ProducerState } from '../log/producers.ts'
import { type LocalLog, producersAtBaseOf, producersAtEndOf } from '../log/replay.ts'
import { type CopyRecord, SegmentCopy } from '../log/segment-copy.ts'
import { segmentSummary } from '../log/segment-summary.ts'
import { WriteOrder } from '../log/write-order.ts'
import { type BatchHeader, readBatchHeader } from '../wire/record-batch.ts'
import { recordOfChain } from './copy-records.ts'
import type { Node } from './node.ts'
import { StagedCopies } from './staged-copies.ts'

/** What a partition's log goes by; asked anew each time, as configs change. Of a topic that is not known here, the defaults. */
export interface CopySettings {
  readonly indexIntervalBytes: number
  readonly isRelaxed: boolean
  readonly hasCommits: boolean
  readonly fileDeleteDelayMs: number
}

/** Sees what the core writes to cache copies, within its step. The journal in the object store gets its batches so. */
export interface CacheWatcher {
  opened(partition: PartitionId, copy: SegmentCopy): void
  appended(copy: SegmentCopy, batch: Batch, bytes: Rope): void
}

export interface StoredCopiesParts {
  readonly store: LogStore
  readonly settingsOf: (topicId: TopicId) => CopySettings
  /** There once the store is asked anything. */
  readonly node: () => Pick<Node, 'metadata' | 'partitions' | 'written' | 'writtenEarly' | 'loaded'>
  readonly fail: (error: unknown) => void
  /** What requests may hold in memory until they are answered. Left out where nothing bounds that. */
  readonly requestBytesMax?: number | undefined
  /** What an archive knows of producers at the end of a segment that lies only there; waits for a store that is away. */
  readonly archivedProducers?: (partition: PartitionId, segment: SegmentId) => Promise<readonly ProducerState[]>
  /** The producers at the end of a segment, from the partition's batches; null when nothing waits for them any more. */
  readonly rebuildProducers?: (partition: PartitionId, segment: SegmentId) => Promise<readonly ProducerState[] | null>
}

/** A batch that this node gives its place: its bytes move into the log cache, and whoever sends them finds them there. */
export class NewPayload implements BatchPayload {
  readonly header: BatchHeader
  readonly mayWait: boolean
  bytes: Rope
  hold: () => () => void = () => () => {}
  #isStored = false
  #giveBack: (() => void) | null = null

  constructor(header: BatchHeader, bytes: Rope, mayWait = false) {
    this.header = header
    this.mayWait = mayWait
    this.bytes = bytes
  }

  /**
   * Nobody waits for what becomes of it, and the memory that it came in is used for something else from now on: what the core has not
   * written yet, as a segment is just ending, stays as it is until then. What is never written is left to the garbage collector.
   */
  keep(): void {
    if (!this.#isStored) this.#giveBack = holdMemory(this.bytes.chunks)
  }

  stored({ rope, slabs }: CachedBytes): void {
    this.bytes = rope
    this.hold = () => lend(slabs)
    this.#isStored = true
    this.#giveBack?.()
    this.#giveBack = null
  }
}

interface Stored {
  readonly log: PartitionLog
  readonly copy: SegmentCopy
}

interface Leaving {
  readonly log: PartitionLog
}

/** What was read from a file for the core, and is kept until it asks again. */
type Fetched =
  | { readonly kind: 'batches'; readonly from: Offset; readonly batches: readonly Batch[] }
  | { readonly kind: 'summary'; readonly end: Offset; readonly facts: SegmentFacts | null }
  | { readonly kind: 'producers'; readonly producers: readonly ProducerState[] | null }

/** Answers that wait for their question; beyond it the oldest is read again when it is asked for. */
const fetchedMax = 64
const removeRetryMs = 1000
/** Of the log cache: what this node writes, and as much of each other one, leaves room for partitions that wait for nobody. */
const stuckCacheShare = 1 / 4
/** Twice that is on its way to other nodes, and as much again waits for it: the last quarter is for requests that need no other node. */
const stuckRequestShare = 1 / 4

export class StoredCopies implements SegmentStore {
  readonly writes: WriteOrder
  checks: ReplicaChecks | undefined
  cacheWatcher: CacheWatcher | null = null
  readonly #parts: StoredCopiesParts
  readonly #logs = new Map<PartitionKey, PartitionLog>()
  readonly #copies = new Map<SegmentId, Stored>()
  /** Copies that were given up and have files yet. */
  readonly #leaving = new Map<SegmentId, Leaving>()
  /** Of copies that were given up; their files go a while later. */
  readonly #removals = new Map<Timer, () => Promise<void>>()
  /** Written by compaction, and not in the chain yet. */
  readonly staged: StagedCopies
  #isClosed = false
  readonly #fetching = new Set<string>()
  /** The core is being told of an answer, and takes up the messages that waited for one. */
  #isDelivering = false
  readonly #fetched = new NewestMap<string, Fetched>(fetchedMax)

  constructor(parts: StoredCopiesParts) {
    this.#parts = parts
    const { store, node } = parts
    this.writes = new WriteOrder(
      write => node().written(write),
      (batch, isSynced) => node().writtenEarly(batch.copy.id, batch.end, isSynced),
    )
    store.onCommitted = () => this.writes.tell()
    this.staged = new StagedCopies({ disk: store.io.disk, descriptors: store.descriptors })
  }

  // ── partitions

  /** The log of a partition; made when the first copy comes. */
  logOf(partition: PartitionId): PartitionLog {
    const key = partitionKey(partition)
    let log = this.#logs.get(key)
    if (log === undefined) {
      log = PartitionLog.empty(this.#optionsOf(partition))
      this.#logs.set(key, log)
    }
    // A start does not know yet whose the copies are that it finds.
    log.hasCommits = this.#parts.settingsOf(partition.topicId).hasCommits
    return log
  }

  /** The topic is deleted: the log goes, or will go with its last copy. */
  forget(partition: PartitionId): void {
    const key = partitionKey(partition)
    const log = this.#logs.get(key)
    if (log?.isGone !== true) return
    this.#logs.delete(key)
    log.store.unregister(log)
  }

  /** Takes over what a start found of a partition. */
  async recover(
    partition: PartitionId,
    records: readonly CopyRecord[],
    { logStartOffset, names }: { readonly logStartOffset: Offset; readonly names: ReadonlySet<string> },
  ): Promise<void> {
    const log = await PartitionLog.recover(this.#optionsOf(partition), records, logStartOffset, names)
    this.#logs.set(partitionKey(partition), log)
    for (const copy of log.copies) this.#copies.set(copy.id, { log, copy })
  }

  /** What was staged and is in the record now is a copy like others from here on. */
  adopt(partition: PartitionId, record: Partition | null): RestoredSegment[] {
    return this.staged
      .take(record)
      .map(segment => this.#restored(this.logOf(partition), this.load(partition, segment), true))
  }

  /** Takes up the complete files of a sealed segment that compaction or a repair has written. */
  load(partition: PartitionId, segment: Segment): SegmentCopy {
    const log = this.logOf(partition)
    const { descriptors } = log.store
    const path = segmentPath(log.folder, segment)
    const copy = SegmentCopy.flushed({ record: recordOfChain(partition, segment), path, descriptors, seal: null })
    log.insert(copy)
    this.#copies.set(copy.id, { log, copy })
    return copy
  }

  find(id: SegmentId): Stored | undefined {
    return this.#copies.get(id)
  }

  all(): SegmentCopy[] {
    return Array.from(this.#copies.values(), ({ copy }) => copy)
  }

  #optionsOf(partition: PartitionId) {
    const { store, settingsOf, node } = this.#parts
    const { topicId, index } = partition
    return {
      store,
      topicId,
      index,
      indexIntervalBytes: () => settingsOf(topicId).indexIntervalBytes,
      isRelaxed: () => settingsOf(topicId).isRelaxed,
      committedEnd: ({ id }: SegmentCopy) => node().partitions.committedEnd(partition, id),
      writes: this.writes,
    }
  }

  /** For the core's start. `isClean`: the life before this one stored all that it ever acknowledged. */
  restored(isClean: boolean): RestoredSegment[] {
    return Array.from(this.#copies.values(), ({ log, copy }) => this.#restored(log, copy, isClean))
  }

  #restored(log: PartitionLog, copy: SegmentCopy, isClean: boolean): RestoredSegment {
    const { id, base, facts, nextOffset, bytes } = copy
    return {
      partition: { topicId: log.topicId, index: log.index },
      segment: id,
      base,
      epoch: facts.epoch,
      fenceEpoch: facts.fenceEpoch,
      end: nextOffset,
      sealedEnd: facts.sealedEnd,
      // Nothing else goes there for good.
      commit: copy.progress.flushedEnd,
      standing: copy.holes.length > 0 || copy.progress.suspect ? 'damaged' : 'clean',
      isUnsynced: !isClean && facts.sealedEnd === null,
      producersAtBase: facts.sealedEnd === null ? facts.producersAtBase : null,
      producers: facts.sealedEnd === null ? log.producersOf(copy) : null,
      bytes,
    }
  }

  // ── what the core writes

  write(write: number, record: ChainRecord): void {
    switch (record.kind) {
      case 'open':
        this.#open(write, record)
        break
      case 'batch':
        this.#append(write, record.segment, record.batch)
        break
      case 'fence': {
        const { log, copy } = this.#copy(record.segment)
        fenceCopy(log, copy, record.epoch, write)
        break
      }
      case 'truncate': {
        const { log, copy } = this.#copy(record.segment)
        cutCopy(log, copy, record.end, write)
        break
      }
      case 'seal': {
        const { log, copy } = this.#copy(record.segment)
        sealCopy(log, copy, record.end, write)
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
    const known = this.#copies.get(id)
    if (known !== undefined) {
      learnOfCopy(known.log, known.copy, { epoch, producers }, write)
      return
    }
    const log = this.logOf(partition)
    const leaderEpoch = this.#parts.node().partitions.segmentRecord(partition, id)?.leaderEpoch ?? (-1 as const)
    const copy = openCopy(log, { id, base, epoch, leaderEpoch, producers, isCache }, write)
    this.#copies.set(id, { log, copy })
    if (isCache) this.cacheWatcher?.opened(partition, copy)
  }

  #append(write: number, id: SegmentId, batch: Batch): void {
    const { log, copy } = this.#copy(id)
    const payload = payloadOf(batch)
    const { header, bytes, mayWait = false } = payload
    const { cached } = appendToCopy(log, copy, { header, bytes, base: batch.base, mayWait }, write)
    if (payload instanceof NewPayload) payload.stored(cached)
    if (copy.isCache) this.cacheWatcher?.appended(copy, batch, cached.rope)
  }

  #drop(write: number, id: SegmentId): void {
    const { log, copy } = this.#copy(id)
    this.#copies.delete(id)
    const { clock } = this.#parts.store.io
    const leaving: Leaving = { log }
    this.#leaving.set(id, leaving)
    const removeLater = (remove: () => Promise<void>, delayMs: number) => {
      if (this.#isClosed) return
      const timer = clock.setTimer(delayMs, () => {
        this.#removals.delete(timer)
        remove().catch(error => {
          if (isPassing(error)) removeLater(remove, removeRetryMs)
          else this.#parts.fail(error)
        })
      })
      this.#removals.set(timer, remove)
    }
    dropCopy(log, copy, write, removeFiles => {
      const { fileDeleteDelayMs } = this.#parts.settingsOf(log.topicId)
      removeLater(() => this.#remove(id, leaving, removeFiles), copy.isCache ? 0 : fileDeleteDelayMs)
    })
  }

  /** Of a topic that is deleted the last copy takes the folder with it. */
  async #remove(id: SegmentId, leaving: Leaving, removeFiles: () => Promise<void>): Promise<void> {
    await removeFiles()
    // Else it had come back meanwhile, and was given up again.
    if (this.#leaving.get(id) !== leaving) return
    const { log } = leaving
    const isDeleted = this.#parts.node().metadata.topics.get(log.topicId)?.isDeleting !== false
    if (log.isGone && isDeleted) await removePartitionFolder(log.store, log.folder)
    this.#leaving.delete(id)
    if (isDeleted) this.forget(log)
  }

  /** Nobody reads any more, so the files of copies that were given up go now. What cannot go does so after the next start. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const [timer, remove] of this.#removals) {
      timer.cancel()
      await remove().catch(() => {})
    }
    this.#removals.clear()
  }

  /** Whether files are left of a copy that was given up. */
  hasFiles(id: SegmentId): boolean {
    return this.#leaving.has(id)
  }

  hasFilesOf(topicId: TopicId): boolean {
    for (const leaving of this.#leaving.values()) if (leaving.log.topicId === topicId) return true
    return false
  }

  #copy(id: SegmentId): Stored {
    const stored = this.#copies.get(id)
    invariant(stored !== undefined, 'a copy is opened before anything else is written of it')
    return stored
  }

  // ── what the core reads

  read(id: SegmentId, from: Offset, bytesMax: number): readonly Batch[] | Later {
    const stored = this.#copies.get(id)
    if (stored === undefined || from >= stored.copy.nextOffset) return []
    if (from >= stored.copy.cachedFrom) return fromMemory(stored.copy, from, bytesMax)
    const fetched = this.#take(`${id} batches ${from}`)
    if (fetched?.kind === 'batches') return fetched.batches
    return this.#fetch(id, `${id} batches ${from}`, async () => {
      const batches = await fromFile(stored, from, bytesMax)
      return { kind: 'batches', from, batches }
    })
  }

  summary(id: SegmentId, end: Offset): SegmentFacts | null | Later {
    const stored = this.#copies.get(id)
    if (stored === undefined || stored.copy.nextOffset < end) return null
    const atHand = segmentSummary(stored.copy, end)
    if (atHand !== null) return atHand
    const key = `${id} summary ${end}`
    const fetched = this.#take(key)
    if (fetched?.kind === 'summary') return fetched.facts
    return this.#fetch(id, key, async () => ({
      kind: 'summary',
      end,
      facts: await stored.log.summaryOf(stored.copy, end),
    }))
  }

  mayEnd(id: SegmentId, end: Offset): boolean {
    const stored = this.#copies.get(id)
    return stored === undefined || stored.log.store.straight.mayEnd(stored.copy, end)
  }

  /** How much groups may commit beyond that is their leader's matter. */
  hasRoom(partition: PartitionId, bytes: number): boolean {
    return this.#logs.get(partitionKey(partition))?.hasCommits === true || this.#parts.store.hasMemory(bytes)
  }

  /** The journal writes it again for as long as it is stuck: with a header for each batch, which may be as long as that. */
  get stuckBytesMax(): number {
    const { store, requestBytesMax = Number.POSITIVE_INFINITY } = this.#parts
    const { cacheBytes, journal } = store.settings
    const journalShare = (journal.bytesMax * forwardedShare) / 2
    return Math.min(cacheBytes * stuckCacheShare, journalShare, requestBytesMax * stuckRequestShare)
  }

  producersAtBase(id: SegmentId): readonly ProducerState[] | null | Later {
    const stored = this.#copies.get(id)
    if (stored === undefined) return null
    const { log, copy } = stored
    if (!copy.isFlushed && copy.facts.producersAtBase !== null) return copy.facts.producersAtBase
    return this.#producers(id, 'at base', () => copy.holding(() => producersAtBaseOf(localLogOf(log), copy)))
  }

  producersAtEnd(id: SegmentId, end: Offset): readonly ProducerState[] | null | Later {
    const stored = this.#copies.get(id)
    if (stored === undefined) return null
    const { log, copy } = stored
    if (!copy.isFlushed) return log.producersOf(copy, end)
    return this.#producers(id, 'at end', () => copy.holding(() => producersAtEndOf(localLogOf(log), copy)))
  }

  producersInArchive(partition: PartitionId, id: SegmentId): readonly ProducerState[] | Later {
    const { archivedProducers } = this.#parts
    if (archivedProducers === undefined) return []
    return this.#producers(id, 'archived', () => archivedProducers(partition, id))
  }

  producersRebuilt(partition: PartitionId, id: SegmentId): readonly ProducerState[] | null | Later {
    const { rebuildProducers, store } = this.#parts
    if (rebuildProducers === undefined) return null
    return this.#producers(id, 'rebuilt', () =>
      rebuildProducers(partition, id).catch(error => {
        if (!(error instanceof TidelogError) || error.code !== 'CORRUPT') throw error
        const what = `the partition of segment ${id} takes no records, as its producer state cannot be rebuilt: ${error.message}`
        store.hooks.report({ event: 'damage', what })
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

  /** An answer is there for one question: the next one may come much later. */
  #take(key: string): Fetched | undefined {
    const fetched = this.#fetched.get(key)
    this.#fetched.delete(key)
    return fetched
  }

  #fetch(id: SegmentId, key: string, task: () => Promise<Fetched>): Later {
    if (this.#fetching.has(key)) return later
    this.#fetching.add(key)
    // Two messages that wait for a file may take an answer from each other again and again. Where that answer comes from memory, they
    // would never leave the event loop, and the file would never be read.
    const fetching = this.#isDelivering ? sleep(this.#parts.store.io.clock, 0).then(task) : task()
    fetching.then(
      fetched => {
        this.#fetching.delete(key)
        this.#fetched.set(key, fetched)
        this.#isDelivering = true
        this.#parts.node().loaded(id)
        this.#isDelivering = false
      },
      error => {
        // Whoever asked asks again in time; a file that went meanwhile, or that is damaged, has no answer.
        this.#fetching.delete(key)
        if (!isPassing(error) && this.#copies.has(id))
          this.#parts.store.hooks.report({ event: 'damage', what: `segment ${id} cannot be read: ${String(error)}` })
      },
    )
    return later
  }
}

function localLogOf(log: PartitionLog): LocalLog {
  const { descriptors, io } = log.store
  const copyAt = (offset: Offset) => log.copyAt(offset)
  return { descriptors, logStartOffset: log.logStartOffset, copyAt, nowMs: io.clock.nowMs() }
}

/**
 * The core may give up these batches where they are, and write or send them elsewhere, in one step: until that is over their memory is
 * not used for anything else.
 */
function fromMemory(copy: SegmentCopy, from: Offset, bytesMax: number): Batch[] {
  const found: Batch[] = []
  const slabs: Slab[] = []
  let bytes = 0
  for (const batch of copy.batches.from(from)) {
    bytes += batch.body.length
    if (found.length > 0 && bytes > bytesMax) break
    found.push(chainBatch(copy, batch))
    for (const slab of batch.cached.slabs) if (slabs.at(-1) !== slab) slabs.push(slab)
  }
  void Promise.resolve().then(lend(slabs))
  return found
}

function chainBatch({ leaderEpoch }: SegmentCopy, { header, base, cached }: CachedBatch): Batch {
  const placed = header.baseOffset === base ? header : { ...header, baseOffset: base, leaderEpoch }
  return batchOf({ header: placed, bytes: cached.rope, hold: () => lend(cached.slabs) })
}

async function fromFile({ log, copy }: Stored, from: Offset, bytesMax: number): Promise<Batch[]> {
  const read = await log.readCopy(copy, { from, bytesMax, minOne: true }, copy.nextOffset)
  // Copied, as nobody knows when the core and the sockets are done with it.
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
