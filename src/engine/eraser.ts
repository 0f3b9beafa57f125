/**
 * Drives erasure on this node, and tracks how far it has come (docs/internals/journal.md). The bytes of a deleted record
 * leave in stages:
 *
 *     a coordinator's log ──► the trimmed part of a segment ──► whole segments ─┬─► the journal
 *                                                                               └─► objects that await deletion
 *
 * An item that enters a stage may have waited in an earlier one. So it gets the age of the oldest item that the earlier
 * stages had at the previous check.
 */

import { canWait } from '../base/faults.ts'
import type { Offset } from '../base/ids.ts'
import { isDiskless, type Partition as PartitionRecord } from '../chain/segment.ts'
import { type ErasureSettings, erasureWaitMs, rewriteWaitMs } from '../config/erasure-settings.ts'
import type { Clock } from '../io/clock.ts'
import { ServiceLifetime } from '../io/lifetime.ts'
import { Turns } from '../io/turns.ts'
import type { ClusterNote } from '../wire/internal/cluster-findings.ts'
import { batchHeaderBytes } from '../wire/record-batch.ts'
import type { Erasure } from './api/services.ts'
import type { Compactor } from './compaction/compactor.ts'
import { segmentToEmpty } from './compaction/emptied-segment.ts'
import type { LedPartition } from './compaction/planner.ts'
import type { TrimmerDeps } from './compaction/trimmer.ts'
import type { OpenTopic } from './open-topics.ts'
import { newTrimScan, type OldestTrim, TrimmedRecords } from './trimmed-records.ts'

export interface EraserDeps extends TrimmerDeps {
  readonly clock: Clock
  readonly settings: ErasureSettings
  readonly compactor: Pick<Compactor, 'eraseSoon'>
  readonly topics: () => readonly OpenTopic[]
  readonly hasStore: boolean
  /** The shared objects of this node's diskless journal that hold records of segments which have left it. */
  readonly mixedObjects: () => readonly string[]
  readonly isBackingUp: () => boolean
  readonly fail: (error: unknown) => void
}

/** The wall times before which every deleted record is erased. Null while that is unknown. */
export type ErasedThrough = Readonly<Partial<Record<Place, number | null>>>

type Place = 'disk' | 'store'
/** A segment id, a topic id or the key of an object. */
type Key = number | string

const checksPerDeadline = 32
const checkMsMax = 60_000
/** The number of the check that erases the journal at once, since records may have been deleted during a downtime. */
const catchUpChecks = 4
const unknownMs = Number.NEGATIVE_INFINITY

/**
 * The items that await erasure in one stage, each with the earliest monotonic time at which it may have been deleted.
 */
class Stage {
  #waiting = new Map<Key, number>()
  sinceMs = unknownMs

  /** A new item gets its time from `floors`, or else `floorMs`. */
  update(keys: Iterable<Key>, floorMs: number, floors?: ReadonlyMap<Key, number>): void {
    const before = this.#waiting
    this.#waiting = new Map()
    this.sinceMs = Number.POSITIVE_INFINITY
    for (const key of keys) {
      const sinceMs = before.get(key) ?? floors?.get(key) ?? floorMs
      this.#waiting.set(key, sinceMs)
      this.sinceMs = Math.min(this.sinceMs, sinceMs)
    }
  }
}

export class Eraser implements Erasure {
  readonly waitMs: number
  readonly checkMs: number
  readonly #lifetime: ServiceLifetime
  readonly #deps: EraserDeps
  readonly #logs = new Set<() => number>()
  readonly #trimmed: TrimmedRecords
  #oldestTrims: Readonly<Record<Place, OldestTrim>> = newTrimScan()
  readonly #onDisk = new Stage()
  readonly #inStore = new Stage()
  readonly #mixed = new Stage()
  readonly #condemned = new Stage()
  /** When the last check with current metadata began, or earlier if a coordinator's log had something to erase. */
  #floorMs = unknownMs
  /** The erasure progress on disk when the running backup began, or Infinity. A backup keeps the files of that time. */
  #backupSinceMs = Number.POSITIVE_INFINITY
  #startedMs = Number.POSITIVE_INFINITY
  #checks = 0
  #journalCheck: Promise<void> | null = null

  constructor(deps: EraserDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.waitMs = erasureWaitMs(deps.settings.withinMs)
    this.checkMs = Math.min(deps.settings.withinMs / checksPerDeadline, checkMsMax)
    this.#trimmed = new TrimmedRecords(deps, this.#lifetime, rewriteWaitMs(deps.settings.withinMs))
  }

  start(): void {
    this.#startedMs = this.#deps.clock.monotonicMs()
    this.#lifetime.repeatOrFail(this.checkMs, () => this.#check(), this.#deps.fail)
  }

  stop(): void {
    this.#lifetime.end()
  }

  /** After `stop`, resolves when the eraser no longer reads the disk. */
  close(): Promise<void> {
    return this.#trimmed.settle()
  }

  get failures(): readonly string[] {
    return this.#lifetime.failures
  }

  track(sinceMs: () => number): () => void {
    this.#logs.add(sinceMs)
    return () => this.#logs.delete(sinceMs)
  }

  get erasedThrough(): ErasedThrough {
    const { clock, hasStore } = this.#deps
    const wallMs = (place: Place) => {
      const sinceMs = this.#sinceMs(place)
      return sinceMs === unknownMs ? null : clock.nowMs() - (clock.monotonicMs() - sinceMs)
    }
    return { disk: wallMs('disk'), ...(hasStore && { store: wallMs('store') }) }
  }

  notes(): ClusterNote[] {
    const { clock, node, settings, logManager, hasStore } = this.#deps
    const isLate = (sinceMs: number) => clock.monotonicMs() - Math.max(sinceMs, this.#startedMs) > settings.withinMs
    const { peer, isLeader } = node()
    const ofTrim = (place: Place) =>
      isLate(this.#oldestTrims[place].sinceMs)
        ? `the trimmed part of a segment of ${this.#oldestTrims[place].name} waits for other nodes, for disk space, for the object store or for backups; the log of the node that compacts it names any failure`
        : null
    const causeOnDisk = () => {
      if (logManager.room.isFull) return 'its disk is full'
      if (isLate(this.#backupSinceMs)) return 'a running backup keeps their files'
      if (isLate(this.#floorMs)) return 'it has no lease, or a coordinator cannot rewrite its log'
      const trim = ofTrim('disk')
      if (trim !== null) return trim
      if (!isLate(this.#onDisk.sinceMs)) return 'its journal waits for disk space, or for other nodes'
      return 'their segments wait for other nodes, for disk space or for file.delete.delay.ms'
    }
    const late = 'still has records that were deleted more than tidelog.erase.within.ms ago'
    const messages: string[] = []
    if (isLate(this.#sinceMs('disk'))) messages.push(`node ${peer.nodeId} ${late}: ${causeOnDisk()}`)
    // Only the controller reports what the shared metadata shows. Other nodes report only their own journals.
    const storeSinceMs = isLeader ? this.#sinceMs('store') : this.#mixed.sinceMs
    if (hasStore && isLate(storeSinceMs) && !isLate(this.#floorMs))
      messages.push(
        `the object store ${late}: ${(isLeader && ofTrim('store')) || `check that node ${peer.nodeId} can write and delete there`}`,
      )
    return messages.map(message => ({ code: 'ERASURE_LATE', message }))
  }

  #sinceMs(place: Place): number {
    const floorMs = Math.min(this.#floorMs, this.#oldestTrims[place].sinceMs)
    if (place === 'store') return Math.min(floorMs, this.#inStore.sinceMs, this.#mixed.sinceMs, this.#condemned.sinceMs)
    return Math.min(floorMs, this.#onDisk.sinceMs, this.#deps.logManager.eraser.sinceMs, this.#backupSinceMs)
  }

  async #check(): Promise<void> {
    const { clock, node, logManager, settings } = this.#deps
    // Records that have waited for a rewrite have less time left for the journal.
    const isOld = clock.monotonicMs() - logManager.eraser.sinceMs >= rewriteWaitMs(settings.withinMs)
    const waitMs = isOld ? this.waitMs / 2 : this.waitMs
    const dueMs = clock.monotonicMs() - (++this.#checks === catchUpChecks ? 0 : waitMs)
    // Not awaited: a journal that waits for its disk must not hold up the partitions.
    this.#journalCheck ??= logManager.eraser.check(dueMs).finally(() => {
      this.#journalCheck = null
    })
    if (node().chain?.isCurrent === true && (node().isAlone || node().isLeased)) await this.#scan()
  }

  async #scan(): Promise<void> {
    const { clock, node, replicas, topics, logManager, compactor, mixedObjects, isBackingUp } = this.#deps
    const floorMs = Math.min(clock.monotonicMs(), ...Array.from(this.#logs, sinceMs => sinceMs()))
    const onDisk: number[] = []
    const inStore: Key[] = []
    // A deleted segment may wait for its roll, so it inherits only the age of its own partition's trims.
    const floors = new Map<Key, number>()
    const toEmpty: LedPartition[] = []
    const trims = newTrimScan()
    const turns = new Turns(clock)
    // A wrong wall clock is harmless here, because only records that are already deleted are erased.
    const openedBeforeMs = clock.nowMs() - this.waitMs
    for (const topic of topics()) {
      for (const partition of topic.partitions) {
        if (turns.isOver()) await turns.next()
        if (this.#lifetime.isOver) return
        const id = { topicId: topic.id, index: partition.index }
        const record = node().metadata.partition(id)
        if (record === null || record.logStartOffset === 0) continue
        const deletedMs = Math.min(this.#floorMs, this.#trimmed.sinceMsOf(partition))
        for (const { id, base, nextOffset, bytes } of partition.log.replicas) {
          if (base >= record.logStartOffset) break
          const isReplaced = !record.chain.some(segment => segment.id === id)
          if (isReplaced || isDeleted(record, nextOffset, bytes)) onDisk.push(id)
          if (!isReplaced) floors.set(id, deletedMs)
        }
        for (const segment of deletedInStore(record, partition.highWatermark)) {
          inStore.push(segment)
          floors.set(segment, deletedMs)
        }
        this.#trimmed.note(trims, { topic, partition, id }, record, this.#floorMs)
        const kept = segmentToEmpty(node().metadata, record)
        if (kept !== null && kept.createdAtMs <= openedBeforeMs) toEmpty.push({ topic, partition, id })
        await partition.releaseDeleted(openedBeforeMs).catch(error => {
          if (!canWait(error)) throw error
        })
      }
    }
    const { metadata } = node()
    compactor.eraseSoon(toEmpty, trims.due)
    this.#trimmed.read(trims, this.#deps.fail)
    for (const { id, isDeleting } of metadata.topics.values()) if (isDeleting) inStore.push(id)
    this.#backupSinceMs = isBackingUp() ? this.#sinceMs('disk') : Number.POSITIVE_INFINITY
    const beforeMs = (place: Place) => Math.min(this.#floorMs, this.#oldestTrims[place].sinceMs)
    this.#condemned.update(metadata.condemned.keys(), Math.min(beforeMs('store'), this.#inStore.sinceMs))
    this.#mixed.update(mixedObjects(), Math.min(beforeMs('store'), this.#inStore.sinceMs))
    this.#inStore.update(inStore, beforeMs('store'), floors)
    this.#onDisk.update([...onDisk, ...replicas.droppedWithFiles()], beforeMs('disk'), floors)
    this.#oldestTrims = { disk: trims.disk, store: trims.store }
    this.#floorMs = floorMs
    logManager.eraser.setFloor(Math.min(floorMs, trims.disk.sinceMs, this.#onDisk.sinceMs))
  }
}

/** Whether a segment has records, and all of them are deleted. */
const isDeleted = ({ logStartOffset }: PartitionRecord, end: Offset, bytes: number) =>
  end <= logStartOffset && bytes > batchHeaderBytes

function* deletedInStore(record: PartitionRecord, highWatermark: Offset): Generator<number> {
  for (const segment of record.chain) {
    const { id, base, end, bytes, archive } = segment
    if (base >= record.logStartOffset) return
    const isInStore = archive.length > 0 || isDiskless(segment)
    if (isInStore && isDeleted(record, end ?? highWatermark, end === null ? Number.POSITIVE_INFINITY : bytes)) yield id
  }
}
