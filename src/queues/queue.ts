/**
 * The queue of one share group and partition, at the partition's leader. The frontier is the first offset that the
 * queue has not read yet. docs/internals/queues.md explains the design.
 *
 *   frontier ─ read ─▶ delayed or blocked ─▶ ready ─ take ─▶ locked ─ accept ─▶ finished
 *                             ▲                ▲               │                   ▲
 *                             └──── release, or the lock ends ─┤                   │
 *                                                              └─ give up ─▶ dead letter pending
 *
 * The driver reads the partition, sets one timer and persists the changes. After every call it checks `hasChange`,
 * `nextTickInMs`, `nextRead` and `deadLetters`. A fenced queue is discarded together with its locks.
 */
import { unreachable } from '../base/invariant.ts'
import type { Prng } from '../base/prng.ts'
import type { Clock } from '../io/clock.ts'
import { dueMsMax, plain } from './details.ts'
import { inheritedLocks, passedLocks, receiptHolder } from './handover.ts'
import { blockedMax, PerKeyOrdering } from './key-order.ts'
import { delayedFrom, lockedFrom } from './listing.ts'
import { AcquisitionLocks, abandonedMs, type Lock } from './locks.ts'
import { none, OffsetSet, pageSize } from './offset-set.ts'
import { areValid, choose } from './requests.ts'
import { backoffMs } from './retries.ts'
import { RevivedRecords } from './revived.ts'
import { type QueueState, uncovered } from './state.ts'
import type {
  Acknowledged,
  Acknowledgement,
  Change,
  DeadCause,
  DeadLetter,
  Details,
  Found,
  Handover,
  Held,
  Holder,
  JobState,
  PassedLock,
  QueueConfig,
  Range,
  Read,
  Revived,
  Summary,
  Take,
  Taken,
} from './types.ts'
import { UnwrittenQueueChanges } from './unwritten.ts'

/** Limits on each kind of background work in one `tick`: this many offset ranges, or `stepPages` pages of due times. */
const stepRanges = 2048
const stepPages = 2
/**
 * The most offsets by which one read advances the frontier (the first unread offset). A batch header may claim two
 * billion offsets.
 */
const admittedMax = 64 * pageSize
/** The longest timer for a delayed record's due time. The wall clock may jump, so a longer wait is split up. */
const dueWaitMsMax = 10_000

export class SharePartitionQueue {
  readonly revived: RevivedRecords
  readonly #state: QueueState
  readonly #clock: Clock
  readonly #prng: Prng
  #config: QueueConfig
  readonly #unwritten: UnwrittenQueueChanges
  readonly #locks = new AcquisitionLocks()
  /**
   * Unfinished offsets that can be delivered: they have no lock, due time or dead-letter mark, and wait for no earlier
   * record with the same key.
   */
  readonly #ready = new OffsetSet()
  /** Offsets that are ready to be written to the dead-letter topic, because their dead-letter mark is durable. */
  readonly #letters = new OffsetSet()
  /** Offsets whose last failed delivery may have ended without an acknowledgement. */
  readonly #unanswered = new OffsetSet()
  #keys: PerKeyOrdering | null = null
  /** The queue reads and delivers nothing until this version of its state is durable. */
  #requiredVersion = 0
  /**
   * Starts from the clock. Owner epochs and offsets repeat if an operator replaces the data directory, and a worker's old
   * receipt must not match another job's lock then.
   */
  #lastLockId: number
  #isMemoryFull = false
  #logStart = 0
  /**
   * Below this offset, the unfinished records that retention deleted have been processed. It catches up with
   * `#logStart` in steps.
   */
  #expiredTo = 0
  /**
   * Unfinished offsets not yet checked for whether they are deliverable, because they were just loaded or key ordering
   * was turned off.
   */
  readonly #unsorted = new OffsetSet()

  /** `state` is the queue's state as loaded from the group coordinator. This object owns it from now on. */
  constructor(
    state: QueueState,
    config: QueueConfig,
    clock: Clock,
    prng: Prng,
    handover: Handover | null = null,
    revived: readonly Revived[] = [],
  ) {
    this.revived = new RevivedRecords(revived.filter(({ offset }) => state.unfinished.has(offset)))
    this.#state = state
    this.#config = config
    this.#clock = clock
    this.#prng = prng
    this.#lastLockId = Math.floor(clock.nowMs()) % 1e9
    this.#unwritten = new UnwrittenQueueChanges(state)
    this.#unsorted.addAll(state.unfinished)
    for (const { from, to } of state.details.deadRanges()) this.#letters.add(from, to)
    if (config.order === 'key') this.#orderByKey()
    for (const lock of handover === null ? [] : [...inheritedLocks(handover, state, clock.nowMs())]) this.#inherit(lock)
    this.#listRevived()
    this.tick()
  }

  #inherit({ from, to, ownerEpoch, lockId, deliveryCount, leftMs, key }: PassedLock): void {
    const grant = { lockId, member: receiptHolder, lockMs: undefined, formerOwner: ownerEpoch }
    this.#locks.add({ from, to }, grant, deliveryCount, this.#clock.monotonicMs() + leftMs)
    // The stored due time has passed for the former owner, whatever this node's clock says.
    this.#state.details.set(from, to, { deliveryCount: deliveryCount - 1, dueMs: 0, dead: null })
    if (key === null) return
    // The record stays the first of its key, even if a retried record has a lower offset or retention has deleted it.
    this.#keys?.unread.delete(from, to)
    this.#keys?.append(from, key)
  }

  /** The locks to pass to the next owner. */
  passedLocks(ownerEpoch: number): PassedLock[] {
    return passedLocks(this.#locks, this.#keys, ownerEpoch, this.#clock.monotonicMs())
  }

  /** Causes a write even if nothing has changed. It stores the frontier, beyond which no lock can be inherited. */
  touch(): void {
    this.#passEmpty(this.#state.frontier)
  }

  isUnfinished(offset: number): boolean {
    return this.#state.unfinished.has(offset)
  }

  stateOf(offset: number): JobState {
    const { frontier, unfinished, details } = this.#state
    if (offset >= frontier) return 'unread'
    if (this.#locks.offsets.has(offset)) return 'locked'
    return unfinished.has(offset) && details.runAt(offset, offset + 1).dead === null ? 'waiting' : 'finished'
  }

  /** Finishes a record if it is waiting. */
  cancel(offset: number): void {
    if (this.stateOf(offset) === 'waiting') this.#finish({ from: offset, to: offset + 1 })
  }

  held(state: 'locked' | 'delayed', from: number): Iterable<Held> {
    return state === 'locked' ? lockedFrom(this.#locks, from, this.#clock) : delayedFrom(this.#state, from)
  }

  /** Applies a new config. Existing locks and due times are unchanged, and pending dead letters stay pending. */
  configure(config: QueueConfig): void {
    this.#config = config
    if (config.order === 'key' && this.#keys === null) {
      this.#orderByKey()
      this.#listRevived()
    }
    if (config.order === 'none' && this.#keys !== null) {
      this.#unsorted.addAll(this.#keys.unread)
      this.#unsorted.addAll(this.#keys.blocked)
      this.#keys = null
      this.#sort()
    }
  }

  #orderByKey(): void {
    this.#keys = new PerKeyOrdering()
    this.#keys.unread.addAll(this.#state.unfinished)
    this.#ready.delete(0, none)
    this.#unsorted.delete(0, none)
    // Wait until earlier changes are durable. Key ordering does not track a record whose completion is not durable yet,
    // so later records with its key could overtake it.
    this.#requiredVersion = this.version
  }

  /** The keys of revived records cannot be read from the partition. */
  #listRevived(records = this.revived.all()): void {
    for (const { offset, key } of records) {
      this.#keys?.unread.delete(offset, offset + 1)
      if (key !== null && this.#keys?.listed.has(offset) === false) this.#keys.append(offset, key)
      this.#offerIfFree({ from: offset, to: offset + 1 })
    }
  }

  /**
   * While the node's queues use too much memory, this queue admits no new records from the log. All other work
   * continues, and frees memory.
   */
  setMemoryFull(isFull: boolean): void {
    this.#isMemoryFull = isFull
  }

  get memoryBytes(): number {
    const sets = this.#ready.memoryBytes + this.#letters.memoryBytes + this.#unsorted.memoryBytes
    const parts = this.#state.memoryBytes + this.#locks.memoryBytes + this.#unwritten.memoryBytes
    return sets + parts + this.#unanswered.memoryBytes + this.revived.memoryBytes + (this.#keys?.memoryBytes ?? 0)
  }

  get opensBatches(): boolean {
    return this.#config.delays || this.#keys !== null
  }

  /**
   * The log offset that the driver should read to serve a `take`. Null if a `take` would acquire nothing, whatever the
   * partition holds.
   */
  nextRead(): number | null {
    return this.#lockRoom() > 0 ? (this.firstReady() ?? this.scanFrom()) : null
  }

  /**
   * The next offset that the queue needs to read from the log: a record whose key is unknown, or else the first unread
   * offset. Null while reading is paused.
   */
  scanFrom(): number | null {
    if (this.durableVersion < this.#requiredVersion || this.#unsorted.size > 0) return null
    if (this.#keys !== null && this.#keys.blocked.size >= blockedMax) return null
    // Read unknown keys even when memory is full. Otherwise the records that fill the memory could never be delivered
    // and finished.
    const unread = this.#keys?.unread.next(this.#logStart) ?? none
    if (unread !== none) return unread
    return this.#isMemoryFull ? null : this.#state.frontier
  }

  firstReady(from = 0): number | null {
    const offset = this.#ready.next(from)
    return offset === none ? null : offset
  }

  /**
   * Returns the first `countMax` deliverable offsets as ranges, so that the driver can choose which batches to read.
   */
  readyRanges(countMax: number): Range[] {
    const ranges: Range[] = []
    for (let left = countMax, from = this.#ready.next(0); left > 0 && from !== none; ) {
      const to = this.#ready.nextAbsent(from, from + left)
      ranges.push({ from, to })
      left -= to - from
      from = this.#ready.next(to)
    }
    return ranges
  }

  /**
   * Processes the result of any read of the partition, even a stale one. Marks offsets without a record as finished,
   * and adds new records to the queue.
   */
  read(read: Read): void {
    for (const gap of uncovered({ from: read.from, to: Math.min(read.to, this.#state.frontier) }, read.found))
      for (const part of this.revived.outside(gap)) this.#finishEmpty(part)
    if (this.opensBatches && !read.opened) return
    const frontierBefore = this.#state.frontier
    let admitted = 0
    let at = this.scanFrom()
    for (const found of read.found) {
      const to = Math.min(found.to, read.to)
      while (at !== null && at >= read.from && at < to && admitted < admittedMax) {
        if (at < this.#state.frontier) this.#learnKey(at, found)
        else if (at < found.from) this.#passEmpty(Math.min(found.from, to))
        else this.#admit({ from: at, to: Math.min(to, at + admittedMax) }, found)
        if (at >= frontierBefore && at >= found.from) admitted += this.#state.frontier - at
        at = this.scanFrom()
      }
    }
    if (at === this.#state.frontier && at >= read.from && at < read.to && admitted < admittedMax)
      this.#passEmpty(read.to)
  }

  /**
   * Marks offsets without a record as finished, as after compaction. Skips locked offsets and pending dead letters,
   * which finish through an acknowledgement or the dead-letter write.
   */
  #finishEmpty(gap: Range): void {
    this.#keys?.unread.delete(gap.from, gap.to)
    for (const range of this.#state.unfinished.ranges(gap.from, gap.to))
      for (const run of this.#unlockedRuns(range)) if (run.dead === null) this.#finish(run)
  }

  #passEmpty(to: number): void {
    this.#unwritten.note(this.#state.frontier, to)
    this.#state.frontier = to
  }

  #admit({ from, to }: Range, found: Found): void {
    const dueMs = this.#config.delays ? Math.min(Math.ceil(found.dueMs ?? 0), dueMsMax) : 0
    const isDelayed = dueMs > Math.max(this.#dueNowMs(), 0)
    this.#state.frontier = to
    this.#state.unfinished.add(from, to)
    if (this.#keys !== null && typeof found.key === 'number')
      for (let offset = from; offset < to; offset++) this.#keys.append(offset, found.key)
    if (isDelayed) this.#assign({ from, to }, { deliveryCount: 0, dueMs, dead: null })
    else this.#offer(from, to)
  }

  #learnKey(offset: number, found: Found): void {
    const keys = this.#keys as PerKeyOrdering
    keys.unread.delete(offset, offset + 1)
    if (typeof found.key === 'number') keys.append(offset, found.key)
    this.#suspect(this.#state.details.runAt(offset, offset + 1))
    this.#offerIfFree({ from: offset, to: offset + 1 })
  }

  /** Acquires and locks ready records within the given batches. This needs no durable write. */
  take(take: Take): Taken | null {
    const grant = { lockId: this.#lastLockId + 1, member: take.member, lockMs: take.lockMs }
    const { acquired, count, alone } = this.choose(take)
    if (count === 0) return null
    const endMs = this.#clock.monotonicMs() + (take.lockMs ?? this.#config.lockMs)
    for (const range of acquired) {
      this.#ready.delete(range.from, range.to)
      this.#locks.add(range, grant, range.deliveryCount, endMs)
    }
    return { lockId: ++this.#lastLockId, acquired, count, alone }
  }

  /** What `take` would lock. */
  choose(take: Take): Omit<Taken, 'lockId'> {
    const { deliveryLimit } = this.#config
    return choose(take, { ready: this.#ready, details: this.#state.details, room: this.#lockRoom(), deliveryLimit })
  }

  /** Whether this delivery is of a record that may have crashed its earlier consumers, and so should run alone. */
  isSuspect(offset: number, deliveryCount: number): boolean {
    return deliveryCount > Math.min(2, this.#config.deliveryLimit - 1) && this.#unanswered.has(offset)
  }

  #lockRoom(): number {
    if (this.#config.isPaused === true || this.durableVersion < this.#requiredVersion) return 0
    return this.#config.locksMax - this.#locks.offsets.size
  }

  /**
   * Undoes a `take` whose response was never sent. Its records that are still locked become deliverable again, and the
   * delivery does not count.
   */
  undoTake({ lockId, acquired }: Pick<Taken, 'lockId' | 'acquired'>): void {
    for (const { from, to } of acquired)
      for (let at = this.#locks.offsets.next(from); at < to; at = this.#locks.offsets.next(at)) {
        const end = Math.min((this.#locks.at(at) as Lock).to, to)
        this.acknowledge({ lockId }, [{ from: at, to: end, type: 'giveBack' }])
        at = end
      }
  }

  /** Applies all acknowledgements or none. They must ascend without overlap. */
  acknowledge(holder: Holder, acknowledgements: readonly Acknowledgement[]): Acknowledged {
    if (!areValid(acknowledgements)) return { outcome: 'invalid' }
    if (!acknowledgements.every(range => this.#locks.areHeld(holder, range))) return { outcome: 'notLocked' }
    let mustWait = false
    for (const acknowledgement of acknowledgements) {
      mustWait ||= acknowledgement.type !== 'renew' && acknowledgement.type !== 'giveBack'
      for (let at = acknowledgement.from; at < acknowledgement.to; ) {
        const lock = this.#locks.cut(at, acknowledgement.to)
        at = lock.to
        this.#acknowledge(lock, acknowledgement)
      }
    }
    return { outcome: 'ok', version: mustWait ? this.version : 0 }
  }

  #acknowledge(lock: Lock, { type, delayMs }: Acknowledgement): void {
    if (type === 'renew') {
      this.#locks.renew(lock, this.#clock.monotonicMs() + (lock.grant.lockMs ?? this.#config.lockMs))
      return
    }
    this.#locks.delete(lock)
    if (type === 'release') this.#unanswered.delete(lock.from, lock.to)
    if (type === 'accept' || type === 'gap') this.#finish(lock)
    else if (type === 'release') this.#fail(lock, delayMs ?? backoffMs(lock.deliveryCount, this.#config, this.#prng))
    else if (type === 'reject') this.#giveUp(lock, 'rejected')
    else if (type === 'giveBack') this.#giveBack(lock)
    else unreachable(type)
  }

  #giveBack(lock: Lock): void {
    this.#offer(lock.from, lock.to)
    this.#expirePart(lock)
  }

  /**
   * Releases a member's locks without backoff. The deliveries count as failed, because these records may have crashed
   * the member.
   */
  releaseMember(member: string): void {
    this.#locks.abandon(member)
    this.#endLocks()
  }

  #fail(lock: Lock, waitMs: number): void {
    const { deliveryCount } = lock
    if (deliveryCount >= this.#config.deliveryLimit) {
      this.#giveUp(lock, 'deliveryLimit')
      return
    }
    const dueMs = waitMs > 0 ? Math.min(Math.ceil(this.#clock.nowMs() + waitMs), dueMsMax) : 0
    this.#assign(lock, { deliveryCount, dueMs, dead: null })
    if (dueMs === 0) this.#offer(lock.from, lock.to)
    this.#expirePart(lock)
  }

  #giveUp(lock: Lock, dead: DeadCause): void {
    if (this.#config.deadLetters) this.#assign(lock, { deliveryCount: lock.deliveryCount, dueMs: 0, dead })
    else this.#finish(lock, 'dead')
  }

  /** The dead letters to append. Each is returned again until its offset is passed to `deadLettersWritten`. */
  deadLetters(countMax: number): DeadLetter[] {
    const letters: DeadLetter[] = []
    for (let at = this.#letters.next(0); at !== none && letters.length < countMax; at = this.#letters.next(at + 1)) {
      const { deliveryCount, dead } = this.#state.details.runAt(at, at + 1)
      letters.push({ offset: at, deliveryCount, cause: dead as DeadCause })
    }
    return letters
  }

  deadLettersWritten(offsets: Iterable<number>): void {
    for (const offset of offsets) if (this.#letters.has(offset)) this.#finish({ from: offset, to: offset + 1 }, 'dead')
  }

  /**
   * Requeues finished offsets with a delivery count of 0, and returns how many. With key ordering, each waits behind
   * the queued records with the same key. A deleted record is requeued only if `copies` has it.
   */
  retry(offsets: Iterable<number>, copies: readonly Revived[] = []): number {
    const deleted = new Map(copies.filter(({ offset }) => offset < this.#logStart).map(copy => [copy.offset, copy]))
    const { assigned: wanted } = this.#state.retryChange(offsets)
    const assigned = wanted.filter(({ from }) => from >= this.#logStart || deleted.has(from))
    for (const { from, to } of assigned) {
      this.#state.unfinished.add(from, to)
      this.#assign({ from, to }, plain)
      if (this.#keys?.listed.has(from)) this.#keys.ended.delete(from, to)
      else this.#keys?.unread.add(from, to)
      const copy = deleted.get(from)
      if (copy !== undefined) this.revived.add(copy)
      if (copy !== undefined) this.#listRevived([copy])
      else this.#offer(from, to)
    }
    // Keep the `dead` counter from going negative. It does not include a retried dead letter that predates an offset
    // reset or is a duplicate.
    this.#count('dead', -Math.min(assigned.length, this.#state.totals.dead))
    return assigned.length
  }

  /**
   * Called when retention has deleted the records below `logStart`. Locked records can still be acknowledged, and
   * pending dead letters are kept.
   */
  expireBelow(logStart: number): void {
    if (logStart <= this.#logStart) return
    this.#logStart = logStart
    for (const { from, to } of this.revived.outside({ from: 0, to: logStart })) this.#ready.delete(from, to)
    if (this.#state.frontier < logStart) {
      this.#count('expired', logStart - this.#state.frontier)
      this.#passEmpty(logStart)
    }
    this.#expire()
  }

  /** Saves retried records from expiry. Call it before `expireBelow` passes them. */
  revive(copies: readonly Revived[]): void {
    const saved = copies.filter(({ offset }) => offset >= this.#logStart && this.isUnfinished(offset))
    for (const copy of saved) this.revived.add(copy)
    this.#listRevived(saved)
    if (saved.length > 0) this.touch()
  }

  /** Expires a waiting revived record, because its dead letter is deleted too. */
  letterLost(offset: number): void {
    if (this.revived.offsets.has(offset) && this.stateOf(offset) === 'waiting')
      this.#finish({ from: offset, to: offset + 1 }, 'expired')
  }

  /** Does a bounded amount of the background work that is due. */
  tick(): void {
    this.#sort()
    this.#expire()
    this.#endLocks()
    this.#freeKeys()
    const { details } = this.#state
    const nowMs = this.#dueNowMs()
    // Make delayed records deliverable once due. This needs no write: their stored due times are in the past, and delay
    // nothing after a reload.
    for (let pages = 0; pages < stepPages && details.earliestDueMs <= nowMs; pages++)
      for (const { from, to } of details.takeDue(nowMs)) this.#offer(from, to)
  }

  /**
   * The delay until `tick` should be called, or null if nothing is scheduled. For 0, the driver should still let other
   * work run first.
   */
  nextTickInMs(): number | null {
    if (this.#unsorted.size > 0 || this.#expiredTo < this.#logStart || (this.#keys?.ended.size ?? 0) > 0) return 0
    const lockEndMs = this.#locks.first?.timeMs ?? none
    const dueMs = this.#state.details.earliestDueMs
    const waitMs = Math.min(
      lockEndMs - this.#clock.monotonicMs(),
      dueMs === none ? none : Math.min(dueMs - this.#dueNowMs(), dueWaitMsMax),
    )
    return waitMs === none ? null : Math.max(Math.ceil(waitMs), 0)
  }

  /** The current time for comparing with due times. While the clock is not trusted, no record becomes due. */
  #dueNowMs(): number {
    return this.#clock.trust?.() === 'none' ? Number.NEGATIVE_INFINITY : this.#clock.nowMs()
  }

  #sort(): void {
    for (let left = stepRanges; left > 0 && this.#unsorted.size > 0; left--) {
      const from = this.#unsorted.next(0)
      const run = this.#state.details.runAt(from, this.#unsorted.nextAbsent(from, from + pageSize))
      this.#unsorted.delete(from, run.to)
      this.#suspect(run)
      this.#offerIfFree(run)
      left -= (run.to - from) >>> 6
    }
  }

  /** The stored state does not say why deliveries failed, so a loaded record's last attempt counts as a suspect. */
  #suspect({ from, to, deliveryCount }: Range & Details): void {
    if (deliveryCount >= Math.max(this.#config.deliveryLimit - 1, 1)) this.#unanswered.add(from, to)
  }

  #expire(): void {
    const { unfinished, details } = this.#state
    for (let left = stepRanges; left > 0 && this.#expiredTo < this.#logStart; left--) {
      const from = unfinished.next(this.#expiredTo)
      if (from >= this.#logStart) {
        this.#expiredTo = this.#logStart
        return
      }
      const run = details.runAt(from, unfinished.nextAbsent(from, Math.min(from + pageSize, this.#logStart)))
      if (run.dead === null) for (const part of this.#unlockedRuns(run)) this.#expirePart(part)
      this.#expiredTo = run.to
      left -= (run.to - from) >>> 6
    }
  }

  #endLocks(): void {
    const nowMs = this.#clock.monotonicMs()
    for (let left = stepRanges; left > 0; left--) {
      const lock = this.#locks.first
      if (lock === undefined || lock.timeMs > nowMs) return
      this.#locks.delete(lock)
      // The change of owner may have kept an inherited lock from reaching its worker, so that delivery does not count.
      if (lock.grant.formerOwner !== undefined) this.#giveBack(lock)
      else this.#failUnanswered(lock)
      left -= (lock.to - lock.from) >>> 4
    }
  }

  #failUnanswered(lock: Lock): void {
    this.#unanswered.add(lock.from, lock.to)
    this.#fail(lock, lock.timeMs === abandonedMs ? 0 : backoffMs(lock.deliveryCount, this.#config, this.#prng))
  }

  #freeKeys(): void {
    const keys = this.#keys
    for (let left = stepRanges; keys !== null && left > 0 && keys.ended.size > 0; left--) {
      const next = keys.remove(keys.ended.next(0))
      if (next !== null) this.#offerIfFree({ from: next, to: next + 1 })
    }
  }

  get hasChange(): boolean {
    return this.#unwritten.hasChange
  }

  /** All changes so far are durable once `durableVersion` has reached this value. */
  get version(): number {
    return this.#unwritten.version
  }

  get durableVersion(): number {
    return this.#unwritten.durableVersion
  }

  /**
   * Returns the next state change to write to the coordinator. Null while a change is in flight, until `written` or
   * `writeFailed` is called.
   */
  nextChange(): Change | null {
    return this.#unwritten.next()
  }

  written(): void {
    const { finished, assigned } = this.#unwritten.written()
    for (const { from, to, dead } of assigned) {
      if (dead === null) continue
      for (const run of this.#state.details.runs(from, to)) if (run.dead !== null) this.#letters.add(run.from, run.to)
    }
    const keys = this.#keys
    if (keys === null) return
    for (const range of finished) {
      // `retry` may have made an offset unfinished again while the change that finished it was being written.
      for (const { from, to } of uncovered(range, [...this.#state.unfinished.ranges(range.from, range.to)])) {
        keys.unread.delete(from, to)
        for (const listed of keys.listed.ranges(from, to)) keys.ended.add(listed.from, listed.to)
      }
    }
    this.#freeKeys()
  }

  /** Reports that writing the change failed. Nothing is undone, and `nextChange` returns the same change again. */
  writeFailed(): void {
    this.#unwritten.failed()
  }

  summary(endOffset: number): Summary {
    const { frontier, unfinished, details, totals } = this.#state
    const unseen = Math.max(endOffset - frontier, 0)
    const locked = this.#locks.offsets.size
    const idle = unfinished.size - locked - details.timedCount - details.deadCount
    const ready = this.#keys === null ? idle : this.#ready.size
    const oldest = Math.min(
      this.#ready.next(this.#logStart),
      this.#locks.offsets.next(this.#logStart),
      unseen > 0 ? frontier : none,
    )
    return {
      ready: ready + unseen,
      locked,
      delayed: details.timedCount,
      blocked: idle - ready,
      deadLettersPending: details.deadCount,
      ...totals,
      lag: unfinished.size + unseen,
      startOffset: Math.min(unfinished.next(this.#logStart), frontier),
      frontier,
      oldestOffset: oldest === none ? null : oldest,
    }
  }

  /**
   * Makes offsets deliverable, except those that key ordering holds back. The offsets must be unfinished and have no
   * lock, due time or dead-letter mark.
   */
  #offer(from: number, to: number): void {
    this.#ready.add(Math.max(from, this.#logStart), to)
    if (from < this.#logStart)
      for (const range of this.revived.offsets.ranges(from, to)) this.#ready.add(range.from, range.to)
    if (this.#keys === null) return
    for (const held of [this.#keys.unread, this.#keys.blocked])
      for (const range of held.ranges(from, to)) this.#ready.delete(range.from, range.to)
  }

  #offerIfFree({ from, to }: Range): void {
    for (const range of this.#state.unfinished.ranges(from, to))
      for (const run of this.#unlockedRuns(range))
        if (run.dueMs === 0 && run.dead === null) this.#offer(run.from, run.to)
  }

  *#unlockedRuns(range: Range): Generator<Range & Details> {
    for (const { from, to } of uncovered(range, [...this.#locks.offsets.ranges(range.from, range.to)]))
      yield* this.#state.details.runs(from, to)
  }

  /** Expires the part of an unlocked range that retention has deleted. */
  #expirePart({ from, to }: Range): void {
    if (from >= this.#logStart) return
    for (const part of this.revived.outside({ from, to: Math.min(to, this.#logStart) })) this.#finish(part, 'expired')
  }

  #assign({ from, to }: Range, details: Details): void {
    this.#state.details.set(from, to, details)
    this.#unwritten.note(from, to)
  }

  /**
   * Marks offsets as finished. They block later records with the same key until this is durable, so their keys must
   * still be read if unknown.
   */
  #finish({ from, to }: Range, total?: 'dead' | 'expired'): void {
    this.#state.finish(from, to)
    this.#ready.delete(from, to)
    this.#letters.delete(from, to)
    this.#unanswered.delete(from, to)
    this.revived.delete(from, to)
    this.#unwritten.note(from, to)
    if (total !== undefined) this.#count(total, to - from)
  }

  #count(total: 'dead' | 'expired', count: number): void {
    const { totals } = this.#state
    this.#state.totals = { ...totals, [total]: totals[total] + count }
  }
}
