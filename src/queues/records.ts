/**
 * The unfinished records of a queue: their stored state, the indexes on it that the leader keeps in memory, and the
 * transitions that keep all of them in step. `queue.ts` decides which transition a record takes.
 */
import { defaultDeliveryState, deliveryCountMax } from './details.ts'
import { PerKeyOrdering } from './key-order.ts'
import { KeyRoundRobin } from './key-round-robin.ts'
import { AcquisitionLocks, type Lock } from './locks.ts'
import { none, OffsetSet, pageSize } from './offset-set.ts'
import { ReadyOffsets } from './ready.ts'
import { RevivedRecords } from './revived.ts'
import { type QueueState, uncovered } from './state.ts'
import type { DeliveryState, FoundRecords, QueueConfig, Range, RevivedRecord } from './types.ts'
import { UnwrittenQueueChanges } from './unwritten.ts'

/** The most offset ranges for each kind of background work in one step. */
export const stepRanges = 2048

/** How a record can end other than by being accepted. */
type Total = 'dead' | 'expired' | 'skipped'

export class UnfinishedRecords {
  readonly revived: RevivedRecords
  readonly state: QueueState
  readonly unwritten: UnwrittenQueueChanges
  readonly locks = new AcquisitionLocks()
  /**
   * Unfinished offsets that can be delivered: they have no lock, due time or dead-letter mark, and wait for no other
   * record with the same key.
   */
  readonly ready = new ReadyOffsets()
  /** Offsets that are ready to be written to the dead-letter topic, because their dead-letter mark is durable. */
  readonly letters = new OffsetSet()
  /** Offsets whose last failed delivery may have ended without an acknowledgement. */
  readonly endedWithoutAcknowledgement = new OffsetSet()
  /** Locked offsets that get no further delivery and no dead letter. */
  readonly superseded = new OffsetSet()
  keys: PerKeyOrdering | null = null
  /** Null while `keys` is set. */
  roundRobin: KeyRoundRobin | null = null
  logStart = 0
  /**
   * Below this offset, the unfinished records that retention deleted have been processed. It catches up with
   * `logStart` in steps.
   */
  #expiredTo = 0
  /** Offsets that failed under a former owner. The stored state does not say how. */
  readonly failedBefore = new OffsetSet()
  /** How many offsets this owner has cancelled, or found without a record. */
  skipped = 0

  constructor(state: QueueState, revived: readonly RevivedRecord[]) {
    this.revived = new RevivedRecords(revived.filter(({ offset }) => state.unfinished.has(offset)))
    this.state = state
    this.unwritten = new UnwrittenQueueChanges(state)
    for (const { from, to } of state.details.deadRanges()) this.letters.add(from, to)
    for (const page of state.pageNumbers())
      state.details.eachRun(page, (from, to, flags) => {
        if (flags >>> 2 > deliveryCountMax) this.superseded.add(from, to)
      })
  }

  get memoryBytes(): number {
    const sets = this.letters.memoryBytes + this.endedWithoutAcknowledgement.memoryBytes + this.failedBefore.memoryBytes
    const parts = this.state.memoryBytes + this.locks.memoryBytes + this.unwritten.memoryBytes
    return sets + parts + this.ready.memoryBytes + this.revived.memoryBytes + (this.keyed?.memoryBytes ?? 0)
  }

  /** The index of keys, if the queue needs one. */
  get keyed(): PerKeyOrdering | KeyRoundRobin | null {
    return this.keys ?? this.roundRobin
  }

  /** Sets up the indexes that a config needs. Returns whether the index of keys was replaced or removed. */
  useIndexes({ order, keyConcurrency = 0, priorities = false }: QueueConfig): boolean {
    const limit = order === 'key' ? 0 : keyConcurrency
    const isRoundRobinCurrent = limit === this.roundRobin?.limit && priorities === this.ready.hasPriorities
    this.ready.usePriorities(priorities, this.state.unfinished)
    if (order === 'key' ? this.keys !== null : limit > 0 ? isRoundRobinCurrent : this.keyed === null) return false
    const roundRobin = limit > 0 ? new KeyRoundRobin(limit, this.ready) : null
    // The keys of locked records are kept, because retention may have deleted those records.
    for (
      let at = this.locks.offsets.next(0);
      roundRobin !== null && at !== none;
      at = this.locks.offsets.next(at + 1)
    ) {
      const key = this.heldKey(at)
      if (key !== null) roundRobin.learn(at, key, 0, true)
    }
    this.roundRobin = roundRobin
    this.keys = order === 'key' ? new PerKeyOrdering() : null
    this.keyed?.unread.addAll(this.state.unfinished)
    if (this.keyed !== null) this.ready.delete(0, none)
    return true
  }

  /** The first unfinished offset in the log whose key or priority is still to be read. */
  nextUnknown(): number {
    return Math.min(this.keyed?.unread.next(this.logStart) ?? none, this.ready.unranked.next(this.logStart))
  }

  learnKey({ from, to }: Range, { key = null, priority = 0 }: FoundRecords): void {
    const { keys, roundRobin, ready, locks } = this
    if (keys !== null && key !== null) for (let at = from; at < to; at++) keys.append(at, key)
    if (roundRobin === null) return
    for (let at = from; at < to; at++)
      roundRobin.learn(at, key, ready.hasPriorities ? priority : 0, locks.offsets.has(at))
  }

  /** The key whose other records a locked record keeps waiting. */
  heldKey(offset: number): number | null {
    return this.keys?.keyOfFirst(offset) ?? this.roundRobin?.keyOf(offset) ?? null
  }

  /** Whether `expire` has work left. */
  get isExpiring(): boolean {
    return this.#expiredTo < this.logStart
  }

  /** Whether `expire` or `freeKeys` has work left. */
  get isBehind(): boolean {
    return this.isExpiring || (this.keys?.ended.size ?? 0) > 0
  }

  /**
   * Makes offsets deliverable, except those that their keys hold back. The offsets must be unfinished and have no
   * lock, due time or dead-letter mark.
   */
  offer(from: number, to: number): void {
    this.#offer(Math.max(from, this.logStart), to)
    if (from < this.logStart)
      for (const range of this.revived.offsets.ranges(from, to)) this.#offer(range.from, range.to)
    if (this.keys === null) return
    for (const held of [this.keys.unread, this.keys.blocked])
      for (const range of held.ranges(from, to)) this.ready.delete(range.from, range.to)
  }

  #offer(from: number, to: number): void {
    if (this.roundRobin === null) this.ready.add(from, to)
    else this.roundRobin.offer(from, to)
  }

  unlock(lock: Lock): void {
    this.locks.delete(lock)
    this.roundRobin?.countLocks(lock, -1)
  }

  offerIfFree({ from, to }: Range): void {
    for (const range of this.state.unfinished.ranges(from, to))
      for (const run of this.unlockedRuns(range)) if (run.dueMs === 0 && run.dead === null) this.offer(run.from, run.to)
  }

  *unlockedRuns(range: Range): Generator<Range & DeliveryState> {
    for (const { from, to } of uncovered(range, [...this.locks.offsets.ranges(range.from, range.to)]))
      yield* this.state.details.runs(from, to)
  }

  /** Expires the part of an unlocked range that retention has deleted. */
  expirePart({ from, to }: Range): void {
    if (from >= this.logStart) return
    for (const part of this.revived.outside({ from, to: Math.min(to, this.logStart) })) this.finish(part, 'expired')
  }

  assign({ from, to }: Range, details: DeliveryState): void {
    this.state.details.set(from, to, details)
    this.unwritten.note(from, to)
  }

  /**
   * Marks offsets as finished. They block later records with the same key until this is durable, so their keys must
   * still be read if unknown.
   */
  finish({ from, to }: Range, total?: Total): void {
    this.roundRobin?.withdraw({ from, to }, true)
    this.state.finish(from, to)
    this.ready.finish(from, to)
    this.failedBefore.delete(from, to)
    this.letters.delete(from, to)
    if (this.superseded.size > 0) this.superseded.delete(from, to)
    this.endedWithoutAcknowledgement.delete(from, to)
    this.revived.delete(from, to)
    this.unwritten.note(from, to)
    if (total !== undefined) this.count(total, to - from)
  }

  /**
   * Marks offsets without a record as finished, as after compaction. Skips locked offsets and pending dead letters,
   * which finish through an acknowledgement or the dead-letter write.
   */
  finishEmpty(gap: Range): void {
    this.keyed?.unread.delete(gap.from, gap.to)
    this.ready.unranked.delete(gap.from, gap.to)
    for (const range of this.state.unfinished.ranges(gap.from, gap.to))
      for (const run of this.unlockedRuns(range)) if (run.dead === null) this.finish(run, 'skipped')
  }

  passEmpty(to: number, total: Total = 'skipped'): void {
    this.count(total, to - this.state.frontier)
    this.unwritten.note(this.state.frontier, to)
    this.state.frontier = to
  }

  count(total: Total, count: number): void {
    const { totals } = this.state
    if (total === 'skipped') this.skipped += count
    else this.state.totals = { ...totals, [total]: totals[total] + count }
  }

  /** The keys of revived records cannot be read from the partition. */
  listRevived(records = this.revived.all()): void {
    for (const { offset, key } of records) {
      if (this.roundRobin?.unread.has(offset)) this.roundRobin.learn(offset, key, 0, this.locks.offsets.has(offset))
      this.keyed?.unread.delete(offset, offset + 1)
      if (key !== null && this.keys?.listed.has(offset) === false) this.keys.append(offset, key)
      this.offerIfFree({ from: offset, to: offset + 1 })
    }
  }

  expire(): void {
    const { unfinished, details } = this.state
    for (let left = stepRanges; left > 0 && this.#expiredTo < this.logStart; left--) {
      const from = unfinished.next(this.#expiredTo)
      if (from >= this.logStart) {
        this.#expiredTo = this.logStart
        return
      }
      const run = details.runAt(from, unfinished.nextAbsent(from, Math.min(from + pageSize, this.logStart)))
      if (run.dead === null) for (const part of this.unlockedRuns(run)) this.expirePart(part)
      this.#expiredTo = run.to
      left -= (run.to - from) >>> (this.roundRobin === null ? 6 : 3)
    }
  }

  freeKeys(): void {
    const keys = this.keys
    for (let left = stepRanges; keys !== null && left > 0 && keys.ended.size > 0; left--) {
      const next = keys.remove(keys.ended.next(0))
      if (next !== null) this.offerIfFree({ from: next, to: next + 1 })
    }
  }

  retry(offsets: Iterable<number>, copies: readonly RevivedRecord[] = []): number {
    const deleted = new Map(copies.filter(({ offset }) => offset < this.logStart).map(copy => [copy.offset, copy]))
    const { assigned: wanted } = this.state.retryChange(offsets)
    const assigned = wanted.filter(({ from }) => from >= this.logStart || deleted.has(from))
    for (const { from, to } of assigned) {
      this.state.unfinished.add(from, to)
      this.ready.enter(from, to, null)
      this.assign({ from, to }, defaultDeliveryState)
      if (this.keys?.listed.has(from)) this.keys.ended.delete(from, to)
      else this.keyed?.unread.add(from, to)
      const copy = deleted.get(from)
      if (copy !== undefined) this.revived.add(copy)
      if (copy !== undefined) this.listRevived([copy])
      else this.offer(from, to)
    }
    // Keep the `dead` counter from going negative. It does not include a retried dead letter that predates an offset
    // reset or is a duplicate.
    this.count('dead', -Math.min(assigned.length, this.state.totals.dead))
    return assigned.length
  }

  expireBelow(logStart: number): void {
    if (logStart <= this.logStart) return
    this.logStart = logStart
    for (const { from, to } of this.revived.outside({ from: 0, to: logStart })) this.ready.delete(from, to)
    if (this.state.frontier < logStart) this.passEmpty(logStart, 'expired')
    this.expire()
  }

  written(): void {
    const { finished, assigned } = this.unwritten.written()
    for (const { from, to, dead } of assigned) {
      if (dead === null) continue
      for (const run of this.state.details.runs(from, to)) if (run.dead !== null) this.letters.add(run.from, run.to)
    }
    const keys = this.keys
    if (keys === null) return
    for (const range of finished) {
      // `retry` may have made an offset unfinished again while the change that finished it was being written.
      for (const { from, to } of uncovered(range, [...this.state.unfinished.ranges(range.from, range.to)])) {
        keys.unread.delete(from, to)
        for (const listed of keys.listed.ranges(from, to)) keys.ended.add(listed.from, listed.to)
      }
    }
    this.freeKeys()
  }

  /** Cancels the waiting records of a range, in one bounded step. Returns the offset at which to go on. */
  cancelWaiting({ from, to }: Range, keepsDelayed: boolean): number {
    const start = Math.min(this.state.unfinished.next(from), Math.max(this.state.frontier, from))
    const end = Math.max(Math.min(start + pageSize, to, this.state.frontier), from)
    for (const range of this.state.unfinished.ranges(start, end))
      for (const run of this.unlockedRuns(range))
        if (run.dead === null && !(keepsDelayed && run.dueMs > 0)) this.finish(run, 'skipped')
    return end
  }
}
