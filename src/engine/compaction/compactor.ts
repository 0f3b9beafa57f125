/**
 * The log compaction service. It compacts one partition at a time: the dirtiest that is due among those assigned to
 * this node (`cluster/compacting-node.ts`). New segments are written beside the old ones (`log/compaction/`), and then
 * swapped in (`segment-swapper.ts`).
 *
 * Segments in the object store are read from there and replaced there instead (`round-store.ts`). Between rounds, the
 * service swaps in merged segments of tiered topics (`replicated-merges.ts`), and those from which the eraser wants
 * deleted records removed (`emptied-segment.ts`, `trimmer.ts`).
 */

import { isClosed, systemCode, TidelogError } from '../../base/errors.ts'
import { canWait, isFatal, isUndecided } from '../../base/faults.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import {
  isDiskless,
  isReplica,
  type PartitionId,
  type Partition as PartitionRecord,
  type Segment,
  writesToCache,
} from '../../chain/segment.ts'
import { type CompactionSettings, compactionSettings } from '../../config/compaction-settings.ts'
import type { Pending } from '../../io/calendar.ts'
import type { LastOfProducer } from '../../io/compaction.ts'
import { ServiceLifetime, taskFailure } from '../../io/lifetime.ts'
import { isStoreError } from '../../io/object-store.ts'
import { Turns } from '../../io/turns.ts'
import { CompactionPace } from '../../log/compaction/pace.ts'
import type { Plan } from '../../log/compaction/plan.ts'
import { findHorizon, type RoundDeps, runRound, SegmentDeleted } from '../../log/compaction/round.ts'
import { newestBatch } from '../../log/producers/producers.ts'
import type { BrokerEvent } from '../api/events.ts'
import type { HoldList } from '../api/holds.ts'
import type { PartitionApi, Topic } from '../api/storage.ts'
import { mergesTiered } from '../rewriting/merge-policy.ts'
import { isTopicUnchanged } from '../tiering/deps.ts'
import { CompactionBacklog } from './backlog.ts'
import { segmentToEmpty, writeEmptied } from './emptied-segment.ts'
import {
  compactsHere,
  gather,
  knowsProducers,
  type LedPartition,
  type PlannerDeps,
  placeOf,
  prospectOf,
} from './planner.ts'
import { CompactedReplicaReceiver } from './replica-receiver.ts'
import { ReplicatedMerges } from './replicated-merges.ts'
import { roundStoreOf } from './round-store.ts'
import { SegmentSwapper, type SwapperDeps, staleMs } from './segment-swapper.ts'
import { TenantPressure } from './tenant-pressure.ts'
import { isForTombstones, TombstoneSchedule } from './tombstone-schedule.ts'
import { SegmentTrimmer, type TrimmerDeps } from './trimmer.ts'

export interface CompactorDeps extends SwapperDeps, TrimmerDeps {
  readonly holds: HoldList
  readonly isRetentionPaused?: () => boolean
  /** Undefined for the defaults. */
  readonly settings: CompactionSettings | undefined
  /**
   * The time between two rounds for a partition's tombstones, and between two erasures of its trimmed records. Omitted
   * or infinite if there are none.
   */
  readonly erasureWaitMs?: number
  readonly topics: () => readonly Topic[]
  readonly onEvent: (event: BrokerEvent) => void
  readonly fail: (error: unknown) => void
}

/** Compaction totals since the node started. */
export interface CompactionCounts {
  readonly rounds: number
  /** The number of segments rewritten. */
  readonly segments: number
  /** The number of records removed; `bytes` is their size. */
  readonly records: number
  readonly bytes: number
}

/** A partition whose trimmed records are due for erasure. */
export interface DueTrim extends LedPartition {
  /** Called with an offset below which the partition has no records. */
  readonly onErased: (offset: Offset) => void
}

interface Candidate extends LedPartition {
  readonly plan: Plan
}

/**
 * The retry delay for a partition whose compaction failed, for example on a full disk. `damagedAgainMs` applies if its
 * data is corrupt.
 */
const failedAgainMs = 60_000
const damagedAgainMs = 3_600_000
/**
 * After the object store has failed a round, compaction avoids the store for this many times `log.cleaner.backoff.ms`.
 */
const storeRests = 4
/**
 * The minimum interval between scans for partitions to compact, even if one is due sooner, because each scan visits all
 * partitions.
 */
const checkMsMin = 1000
/** How long merges, or erasures of trimmed records, go on before the next round. */
const turnMs = 2000
/** A scan visits all partitions, so its list of due rounds is worked off for this long for each of them. */
const listMsPerPartition = 2

export class Compactor {
  counts: CompactionCounts = { rounds: 0, segments: 0, records: 0, bytes: 0 }
  /** Receives the segments that other nodes have compacted. */
  readonly received: CompactedReplicaReceiver
  readonly backlog: CompactionBacklog
  readonly #lifetime: ServiceLifetime
  readonly #deps: CompactorDeps
  readonly #settings: CompactionSettings
  readonly #pressure: TenantPressure
  readonly #tombstones: TombstoneSchedule
  /** The partitions whose newest sealed segment has only deleted records. */
  #toEmpty: LedPartition[] = []
  #toTrim: DueTrim[] = []
  /** Like `#postponed`, for the erasure of trimmed records. */
  readonly #trimAgainMs = new WeakMap<PartitionApi, number>()
  readonly #swapper: SegmentSwapper
  readonly #trimmer: SegmentTrimmer
  readonly #merges: ReplicatedMerges | null
  /** Like `#postponed`, for merges. */
  readonly #mergeAgainMs = new WeakMap<PartitionApi, number>()
  /** For each partition whose compaction is postponed, the time until which it is skipped. */
  #postponed = new WeakMap<PartitionApi, number>()
  /** For each partition, the last logged reason why its compaction is due but cannot begin. */
  readonly #obstacles = new WeakMap<PartitionApi, string>()
  /** For each partition, the last unexpected error. It counts until a success, or until its retry is overdue. */
  readonly #failures = new Map<PartitionApi, { readonly message: string; readonly retryMs: number }>()
  /** The delay until some partition may be due for compaction, as computed by the last scan. */
  #againMs = 0
  /** A topic whose round, at the last scan, waited only for a roll or the flusher. */
  #imminent: string | null = null
  /** The `log.cleaner.backoff.ms` with which the current idle period began; null while compaction is working. */
  #restsForMs: number | null = null
  #working: Promise<void> | null = null
  /**
   * Set after a compaction round has failed waiting for the object store. Until this time no round uses the store, so
   * that topics on local disks still get compacted.
   */
  #storeAgainMs = 0

  constructor(deps: CompactorDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.logManager.io.clock)
    this.#settings = deps.settings ?? compactionSettings
    this.backlog = new CompactionBacklog(deps.logManager.io.clock, deps)
    this.#swapper = new SegmentSwapper(deps, this.#lifetime, this.backlog.slack)
    this.#trimmer = new SegmentTrimmer(deps, this.#lifetime, this.#swapper, () => this.#planning)
    this.#pressure = new TenantPressure(deps.logManager.io.clock)
    this.#tombstones = new TombstoneSchedule(deps.logManager.io.clock, deps.erasureWaitMs ?? Number.POSITIVE_INFINITY)
    this.#merges = deps.rewriting === undefined ? null : new ReplicatedMerges(deps.rewriting)
    this.received = new CompactedReplicaReceiver(deps, this.#settings.silentMsMax)
    this.#lifetime.onEnd(deps.logManager.io.clock.calendar?.follow({ catchUp: () => this.#catchUp() }))
  }

  /** Call once this incarnation is registered with the cluster. */
  start(): void {
    if (!this.#lifetime.isOver && this.#working === null) this.#checkForWork()
  }

  /** Resolves when compaction no longer touches the disk. */
  async close(): Promise<void> {
    this.#lifetime.end()
    await this.#working
  }

  get failures(): readonly string[] {
    return [...this.#failures.values()].map(({ message }) => message)
  }

  /** Ends the idle period early if `log.cleaner.backoff.ms` has been lowered since it began. */
  settingsChanged(): void {
    if (this.#lifetime.isOver || this.#restsForMs === null || this.#restsForMs <= this.#settings.idleMs) return
    this.#lifetime.unschedule()
    this.#postponed = new WeakMap()
    this.#lifetime.schedule(0, () => this.#checkForWork())
    this.#restsForMs = null
  }

  /**
   * Schedules the emptying of the newest sealed segment, and the erasure of trimmed records, in those of the partitions
   * that this node compacts.
   */
  eraseSoon(toEmpty: readonly LedPartition[], toTrim: readonly DueTrim[]): void {
    const nowMs = this.#deps.logManager.io.clock.monotonicMs()
    const isOwn = ({ partition, id }: LedPartition) => compactsHere(this.#planning, partition, id)
    const againMs = ({ partition }: DueTrim) => this.#trimAgainMs.get(partition) ?? 0
    this.#toEmpty = toEmpty.filter(isOwn)
    // The partition whose last attempt is the oldest is taken first.
    this.#toTrim = toTrim.filter(one => againMs(one) <= nowMs && isOwn(one)).sort((a, b) => againMs(b) - againMs(a))
    if (this.#toEmpty.length + this.#toTrim.length === 0 || this.#lifetime.isOver || this.#restsForMs === null) return
    this.#lifetime.unschedule()
    this.#checkForWork()
  }

  async #catchUp(): Promise<Pending> {
    if (this.#restsForMs !== null) {
      this.#lifetime.unschedule()
      this.#postponed = new WeakMap()
      this.#checkForWork()
    }
    await this.#working
    return this.#imminent && `the compaction of ${this.#imminent}`
  }

  #checkForWork(): void {
    this.#restsForMs = null
    this.#working = this.#work()
      .catch(error => {
        if (!isClosed(error)) this.#deps.fail(error)
      })
      .finally(() => {
        if (this.#lifetime.isOver) return
        this.#restsForMs = this.#settings.idleMs
        const waitMs = Math.min(this.#settings.idleMs, Math.max(this.#againMs, checkMsMin))
        this.#lifetime.schedule(waitMs, () => this.#checkForWork())
      })
  }

  /** Compacts and merges in turns, until nothing is due. */
  async #work(): Promise<void> {
    this.#againMs = Number.POSITIVE_INFINITY
    this.#imminent = null
    await this.#tidyUp()
    for (;;) {
      const beganMs = this.#deps.logManager.io.clock.monotonicMs()
      while (this.#toEmpty.length > 0 && !this.#lifetime.isOver) await this.#empty(this.#toEmpty.pop() as LedPartition)
      await this.#trimSome()
      const hasCompacted = this.#settings.isOn && (await this.#compactSome())
      if (this.#lifetime.isOver) return
      const hasMerged = await this.#mergeSome()
      for (const [partition, { retryMs }] of this.#failures) if (retryMs < beganMs) this.#failures.delete(partition)
      if (!hasMerged && !hasCompacted && this.#toTrim.length === 0) return
    }
  }

  /** Erases trimmed records for about `turnMs`. If that fails or must wait, the eraser asks again. */
  async #trimSome(): Promise<void> {
    const { clock } = this.#deps.logManager.io
    for (const untilMs = clock.monotonicMs() + turnMs; clock.monotonicMs() <= untilMs && !this.#lifetime.isOver; ) {
      const due = this.#toTrim.pop()
      if (due === undefined) return
      const beganMs = clock.monotonicMs()
      if ((this.#trimAgainMs.get(due.partition) ?? 0) > beganMs) continue
      try {
        const erasedTo = await this.#trimmer.erase(due)
        if (erasedTo !== null) due.onErased(erasedTo)
        this.#trimAgainMs.set(due.partition, beganMs + (erasedTo === null ? 0 : (this.#deps.erasureWaitMs ?? 0)))
      } catch (error) {
        const delayMs = this.#report(due, error, true, 'trimmed records were not erased: ')
        // A later trim may pass a corrupt batch, so the next attempt must come within the deadline.
        this.#trimAgainMs.set(
          due.partition,
          clock.monotonicMs() + Math.min(delayMs, this.#deps.erasureWaitMs ?? delayMs),
        )
      }
    }
  }

  /** Scans all partitions, and runs some of the rounds that are due, the dirtiest first. Returns whether one was due. */
  async #compactSome(): Promise<boolean> {
    const { clock } = this.#deps.logManager.io
    const { due, scanned } = await this.#scan()
    const untilMs = clock.monotonicMs() + scanned * listMsPerPartition
    for (const [i, candidate] of due.sort((a, b) => b.plan.dirtyRatio - a.plan.dirtyRatio).entries()) {
      if (this.#lifetime.isOver || (i > 0 && clock.monotonicMs() >= untilMs)) break
      // Time has passed since the scan, and the topic's configs may have changed.
      if (i > 0 && !isTopicUnchanged(this.#deps, candidate.topic)) continue
      const plan =
        i === 0 ? candidate.plan : await this.#planOf(candidate).catch(error => this.#leave(candidate, error))
      if (plan !== null && !this.#lifetime.isOver) await this.#compact({ ...candidate, plan })
    }
    return due.length > 0
  }

  /** Replaces the partition's newest sealed segment with an empty one. If that fails, the eraser asks again. */
  async #empty(led: LedPartition): Promise<void> {
    const { partition, id } = led
    const { node, replicas, logManager } = this.#deps
    const record = node().metadata.partition(id)
    const old = record && segmentToEmpty(node().metadata, record)
    if (record === null || old === null || (this.#postponed.get(partition) ?? 0) > logManager.io.clock.monotonicMs())
      return
    const isWanted = (now: PartitionRecord) =>
      segmentToEmpty(node().metadata, now)?.id === old.id &&
      replicas.checks?.isAvoided(old.id) !== true &&
      knowsProducers(this.#planning, partition, id)
    if (!isWanted(record) || !gather(this.#planning, id, record, [old]).isAtHand) return
    try {
      const producers = await replicas.producersAfter(old.id)
      if (producers === null) return
      const { base, end, leaderEpoch } = old
      const segment = { id: await this.#swapper.takeId(0), base, end: end as Offset, leaderEpoch }
      const made = await writeEmptied(replicas.logOf(id), old, segment, producers).catch(async error => {
        await this.#swapper.discard(id, segment).catch(() => {})
        throw error
      })
      await this.#swapper.replace(id, { made, isWanted, check: () => this.#check(partition, id) })
    } catch (error) {
      this.#leave(led, error, true)
    }
  }

  /** Merges for about `turnMs`, and returns whether more may be due. */
  async #mergeSome(): Promise<boolean> {
    const { clock } = this.#deps.logManager.io
    const merges = this.#merges
    if (merges === null) return false
    const untilMs = clock.monotonicMs() + turnMs
    const turns = new Turns(clock)
    let hasMerged = false
    for (const topic of this.#deps.topics().filter(mergesTiered)) {
      for (const partition of topic.partitions) {
        if (turns.isOver()) await turns.next()
        if (this.#lifetime.isOver || !this.#planning.isStoreOpen) return false
        if ((this.#mergeAgainMs.get(partition) ?? 0) > clock.monotonicMs()) continue
        const id = { topicId: topic.id, index: partition.index }
        const run = merges.dueIn(topic, partition)
        if (run !== null && (await this.#merge(merges, { topic, partition, id }, run))) hasMerged = true
        if (run !== null && clock.monotonicMs() > untilMs) return true
      }
    }
    return hasMerged
  }

  async #merge(
    merges: ReplicatedMerges,
    { topic, partition, id }: LedPartition,
    segments: readonly Segment[],
  ): Promise<boolean> {
    const { logManager, rewriting } = this.#deps
    const check = () => rewriting?.lifetime.check()
    try {
      return await merges.merge(topic, id, segments, {
        takeId: () => this.#takeId(segments, topic),
        discard: segment => this.#swapper.discard(id, segment),
        replace: (made, { archive }, isWanted) => this.#swapper.replace(id, { made, archive, isWanted, check }),
      })
    } catch (error) {
      if (isFatal(error) || isClosed(error)) throw error
      if (error instanceof SegmentDeleted || this.#lifetime.isOver) return false
      const nowMs = logManager.io.clock.monotonicMs()
      const code = error instanceof TidelogError ? error.code : systemCode(error)
      // Outages of the store and of other nodes are reported separately.
      if (isStoreError(error) || isUndecided(error) || code === 'OVERLOADED') {
        const againMs = nowMs + storeRests * this.#settings.idleMs
        this.#mergeAgainMs.set(partition, againMs)
        if (isStoreError(error)) this.#storeAgainMs = againMs
        return false
      }
      this.#noteFailure(partition, error, failedAgainMs)
      if (code === 'CORRUPT' || code === 'ENOENT') merges.damaged.note(partition, segments)
      else this.#mergeAgainMs.set(partition, nowMs + failedAgainMs)
      const what = `segments of ${topic.name}-${id.index} were not merged: ${(error as Error).message}`
      rewriting?.report({ event: 'archive problem', what })
      return false
    }
  }

  async #tidyUp(): Promise<void> {
    try {
      // Delete compaction output left by an earlier process only once the segment chains are up to date. A registered
      // node's metadata can still be at its last snapshot, which lacks the segments that the node compacted since.
      if (this.#deps.node().chain?.isCurrent === true) await this.#deps.replicas.staged.discardFormer()
      await this.received.sweep()
    } catch (error) {
      // The next scan removes the remaining files.
      if (!canWait(error)) throw error
    }
  }

  async #scan(): Promise<{ readonly due: Candidate[]; readonly scanned: number }> {
    const nowMs = this.#deps.logManager.io.clock.monotonicMs()
    const due: Candidate[] = []
    let scanned = 0
    const turns = new Turns(this.#deps.logManager.io.clock)
    this.backlog.beginScan()
    for (const topic of this.#deps.topics()) {
      if (!topic.settings.compacts || topic.internal) continue
      for (const partition of topic.partitions) {
        const id = { topicId: topic.id, index: partition.index }
        scanned++
        if (!partition.isReady && !compactsHere(this.#planning, partition, id)) continue
        this.backlog.keep(partition)
        if ((this.#postponed.get(partition) ?? 0) > nowMs) continue
        const led = { topic, partition, id }
        const plan = await this.#planOf(led).catch(error => this.#leave(led, error))
        const segments = this.#deps.node().metadata.partition(id)?.chain.length ?? 1
        if (turns.isOver(segments)) await turns.next()
        if (this.#lifetime.isOver) return { due: [], scanned }
        if (plan !== null) due.push({ ...led, plan })
      }
    }
    this.backlog.endScan()
    return { due, scanned }
  }

  /**
   * Plans the partition's next compaction round. Returns null if none is due, or if a due round cannot begin. Each
   * reason why it cannot is logged once.
   */
  async #planOf({ topic, partition, id }: LedPartition): Promise<Plan | null> {
    const { onEvent } = this.#deps
    const pressure = this.#pressure.on(topic, partition)
    const prospect = await prospectOf(this.#planning, topic, partition, id, pressure)
    const { plan, obstacle: why, againMs, uncompacted } = prospect
    if (uncompacted !== undefined) this.backlog.note(partition, id, uncompacted, plan !== null)
    if (plan === null) this.#againMs = Math.min(this.#againMs, pressure === 'none' ? againMs : 0)
    if (plan === null && why === null && againMs === 0) this.#imminent = topic.name
    if (why === null) this.#obstacles.delete(partition)
    else if (this.#obstacles.get(partition) !== why) {
      this.#obstacles.set(partition, why)
      onEvent({ event: 'compaction failed', topic: topic.name, partition: partition.index, why })
    }
    return plan
  }

  get #planning(): PlannerDeps {
    const { logManager, replicas, node, rewriting, holds } = this.#deps
    const isRetentionPaused = this.#deps.isRetentionPaused?.() === true
    const { clock } = logManager.io
    const isStoreOpen = rewriting?.isOpen() === true && clock.monotonicMs() >= this.#storeAgainMs
    return { clock, node: node(), replicas, isStoreOpen, holds, isRetentionPaused, tombstones: this.#tombstones }
  }

  /**
   * The last batch of each producer. A follower reads this from the log, because its replication state machine forgets
   * the producers at a restart.
   */
  #producersOf(partition: PartitionApi, id: PartitionId): LastOfProducer[] {
    if (partition.isReady)
      return partition.producers().map(({ producerId, producerEpoch: epoch, end }) => ({ producerId, epoch, end }))
    const open = this.#deps.node().metadata.partition(id)?.chain.at(-1)
    const stored = open === undefined ? undefined : this.#deps.replicas.find(open.id)
    const known = stored?.log.producersOf(stored.replica)
    if (known == null) throw new SegmentDeleted()
    return known.map(one => ({ producerId: one.producerId, epoch: one.epoch, end: newestBatch(one)?.end ?? null }))
  }

  async #compact(candidate: Candidate): Promise<void> {
    const { topic, partition, id, plan } = candidate
    const { compute } = this.#deps
    try {
      const log = this.#deps.replicas.logOf(id)
      const { segmentBytes, indexIntervalBytes, deleteRetentionMs } = topic.settings
      const isWanted = (record: PartitionRecord, old: readonly SegmentId[]) => this.#isWanted(id, record, old, 'store')
      const check = () => this.#check(partition, id)
      const deps: RoundDeps = {
        isRetentionPaused: this.#deps.isRetentionPaused?.() === true,
        store: await roundStoreOf(this.#deps.rewriting ?? null, id, plan, isWanted),
        log,
        compute,
        pace: new CompactionPace(log.logManager, this.backlog.slack),
        mapBytesMax: this.#settings.mapBytesMax,
        segmentBytes,
        indexIntervalBytes,
        deleteRetentionMs,
        abortedIn: (from, to) => partition.abortedIn(from, to),
        producers: this.#producersOf(partition, id),
        check,
        takeId: () => this.#takeId(plan.segments, topic),
        replace: made =>
          this.#swapper.replace(id, { made, check, isWanted: record => this.#isWanted(id, record, made.old, 'disk') }),
        discard: segment => this.#swapper.discard(id, segment),
      }
      if (isForTombstones(plan) && !this.#tombstones.isKnown(partition, plan))
        return this.#tombstones.noteRead(partition, await findHorizon(plan, deps))
      const { horizon, ...done } = await runRound(plan, deps)
      this.#failures.delete(partition)
      this.#tombstones.noteRound(partition, plan, horizon)
      this.#pressure.noteRound(topic, partition, done.records)
      const { rounds, segments, records, bytes } = this.counts
      this.counts = {
        rounds: rounds + 1,
        segments: segments + done.segments,
        records: records + done.records,
        bytes: bytes + done.bytes,
      }
      // No segment was rewritten: the partition's metadata changed during the round, or the key map is too small for
      // one record.
      if (done.segments === 0) this.#postpone(partition, this.#settings.idleMs)
      else this.#deps.onEvent({ event: 'compaction', topic: topic.name, partition: partition.index, ...done })
    } catch (error) {
      if ((isStoreError(error) || isUndecided(error)) && plan.segments.some(({ place }) => place !== 'disk'))
        this.#storeAgainMs = this.#deps.logManager.io.clock.monotonicMs() + storeRests * this.#settings.idleMs
      this.#leave(candidate, error)
    }
  }

  /** Postpones a partition after an error, so that it does not block the compaction of others. */
  #leave(led: LedPartition, error: unknown, isCheap = false): null {
    this.#postpone(led.partition, this.#report(led, error, isCheap))
    return null
  }

  /** Logs an error, and returns the delay before the next attempt. Rethrows an error that must stop the node. */
  #report({ topic, partition, id }: LedPartition, error: unknown, isCheap: boolean, prefix = ''): number {
    if (isFatal(error) || isClosed(error)) throw error
    // A round can fail with this error without awaiting any I/O, so an immediate retry would block the event loop.
    if (this.#lifetime.isOver || error instanceof SegmentDeleted) return staleMs
    // The eraser asks for the cheap tasks, and may check only once a minute.
    this.#noteFailure(partition, error, isCheap ? 2 * failedAgainMs : failedAgainMs)
    const code = error instanceof TidelogError ? error.code : systemCode(error)
    const why = error instanceof Error ? error.message : String(error)
    const isDamaged = code === 'CORRUPT' || code === 'ENOENT'
    const isSoonOver =
      (isCheap && !isDamaged) ||
      code === 'OVERLOADED' ||
      isStoreError(error) ||
      (isDamaged && this.#haveRepaired(id, why))
    this.#deps.onEvent({ event: 'compaction failed', topic: topic.name, partition: partition.index, why: prefix + why })
    return isSoonOver ? this.#settings.idleMs : isDamaged ? damagedAgainMs : failedAgainMs
  }

  #noteFailure(partition: PartitionApi, error: unknown, delayMs: number): void {
    const retryMs = this.#deps.logManager.io.clock.monotonicMs() + delayMs
    if (!canWait(error)) this.#failures.set(partition, { message: taskFailure('compaction', error), retryMs })
  }

  /**
   * Reports the segment file that an error message names as unreadable. Returns whether the replica can be repaired.
   */
  #haveRepaired(id: PartitionId, message: string): boolean {
    const { replicas, logManager } = this.#deps
    const replica = replicas.logOf(id).replicas.find(({ logPath }) => message.includes(logPath))
    if (replica === undefined) return false
    logManager.descriptors.onUnreadable(replica.logPath)
    return replicas.checks?.isAvoided(replica.id) === true
  }

  #postpone(partition: PartitionApi, delayMs: number): void {
    this.#postponed.set(partition, this.#deps.logManager.io.clock.monotonicMs() + delayMs)
  }

  #check(partition: PartitionApi, id: PartitionId): void {
    this.#lifetime.check()
    const record = this.#deps.node().metadata.partition(id)
    const open = record?.chain.at(-1)
    // Compaction continues across rolls, even though the local replica learns of the next segment slightly later than
    // the metadata does.
    const goesOn = open !== undefined && writesToCache(open) && isReplica(open, this.#deps.node().peer)
    if (!partition.isReady && !goesOn) throw new SegmentDeleted()
  }

  #takeId(segments: readonly Pick<Segment, 'bytes'>[], { settings }: Topic): Promise<SegmentId> {
    const bytes = segments.reduce((sum, one) => sum + one.bytes, 0)
    return this.#swapper.takeId(Math.min(bytes, settings.segmentBytes))
  }

  /**
   * Whether the `old` segments may still be replaced. False if tiered storage was enabled or disabled for the topic
   * meanwhile, because the new segment is then in the wrong tier. Also false while a new leader may be requesting the
   * producer state of the newest sealed segment, because that request names the segment's id.
   */
  #isWanted(
    { topicId, index }: PartitionId,
    { chain }: PartitionRecord,
    old: readonly SegmentId[],
    target: 'disk' | 'store',
  ): boolean {
    // Refuse while the local replica of an old segment is corrupt: if its seal file is lost, the swap would lose that
    // file's contents on all replicas.
    if (old.some(id => this.#deps.replicas.checks?.isAvoided(id) === true)) return false
    const topic = this.#deps.topics().find(one => one.id === topicId)
    const partition = topic?.partitions[index]
    const hasProducers = partition !== undefined && knowsProducers(this.#planning, partition, { topicId, index })
    if (old.at(-1) === chain.at(-2)?.id && !hasProducers) return false
    if (topic?.settings.compacts !== true) return false
    // A segment that moves from the object store back to disk inherits the open segment's replicas. A diskless open
    // segment has none, only a cache copy.
    if (target === 'disk' && isDiskless(chain.at(-1) ?? {})) return false
    const isInPlace = (segment: Segment) =>
      ['stored', 'tiered'].includes(placeOf(segment, topic.settings)) === (target === 'store')
    return old.every(one => chain.some(other => other.id === one && other.state === 'sealed' && isInPlace(other)))
  }
}
