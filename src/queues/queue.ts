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
 * `nextTickInMs`, `nextRead`, `deadLetters` and `lost`. A fenced queue is discarded together with its locks.
 */
import { unreachable } from '../base/invariant.ts'
import type { Prng } from '../base/prng.ts'
import { type Clock, machineClock } from '../io/clock.ts'
import { cancelledCount, dueMsMax, supersededCount } from './details.ts'
import { handoverLocks, inheritedLocks, receiptHolder } from './handover.ts'
import { lettersOf, listed, statusOf, summaryOf } from './listing.ts'
import { abandonedMs, type Grant, type Lock, lostGrant } from './locks.ts'
import { none, OffsetSet, pageSize } from './offset-set.ts'
import { stepRanges, UnfinishedRecords } from './records.ts'
import { areValid, choose } from './requests.ts'
import { backoffMs, withRules } from './retries.ts'
import type { RevivedRecords } from './revived.ts'
import { type QueueState, uncovered } from './state.ts'
import type {
  Acknowledgement,
  AcknowledgeOutcome,
  AcquiredRange,
  AcquireRequest,
  Acquisition,
  DeadCause,
  DeadLetter,
  DeliveryState,
  FoundRecords,
  Handover,
  HandoverLock,
  JobState,
  JobStatus,
  ListedRange,
  ListedState,
  LockHolder,
  LostRecords,
  MemoryState,
  PartitionRead,
  QueueConfig,
  QueueStateChange,
  QueueSummary,
  Range,
  RevivedRecord,
} from './types.ts'

/** The most pages of due times that one `tick` processes. */
const duePagesPerTickMax = 2
/**
 * The most offsets by which one read advances the frontier (the first unread offset). A batch header may claim two
 * billion offsets.
 */
const admittedMax = 64 * pageSize
/** A queue may hold this many record keys even when memory is short, so that it can deliver and so free memory. */
const keysKeptMin = 4096
/** The longest timer for a delayed record's due time. The wall clock may jump, so a longer wait is split up. */
const dueWaitMsMax = 10_000

export class SharePartitionQueue {
  readonly revived: RevivedRecords
  /** Records whose last attempt ended in an expired lock or a crash. The driver reports them and empties the list. */
  readonly lost: LostRecords[] = []
  readonly #records: UnfinishedRecords
  readonly #clock: Clock
  readonly #prng: Prng
  #config: QueueConfig
  /** The queue reads and delivers nothing until this version of its state is durable. */
  #requiredVersion = 0
  /**
   * The last lock id issued. Ids start from the clock, because owner epochs and offsets repeat if an operator replaces
   * the data directory, and a worker's old receipt must not match another job's lock then.
   */
  #lastLockId: number
  #memory: MemoryState = 'free'
  /** The frontier may move up to here although there is no memory for keys. */
  #mustReadTo = 0
  /**
   * Unfinished offsets not yet checked for whether they are deliverable, because they were just loaded or their keys
   * no longer matter.
   */
  readonly #unclassified = new OffsetSet()

  /** `state` is the queue's state as loaded from the group coordinator. This object owns it from now on. */
  constructor(
    state: QueueState,
    config: QueueConfig,
    clock: Clock,
    prng: Prng,
    handover: Handover | null = null,
    revived: readonly RevivedRecord[] = [],
  ) {
    this.#records = new UnfinishedRecords(state, revived)
    this.revived = this.#records.revived
    this.#config = config
    this.#clock = clock
    this.#prng = prng
    this.#lastLockId = Math.floor(machineClock(clock).nowMs()) % 1e9
    this.#unclassified.addAll(state.unfinished)
    this.#rebuildIndexes()
    for (const lock of handover === null ? [] : [...inheritedLocks(handover, state, clock.nowMs())])
      this.#inheritLock(lock)
    const { superseded, locks } = this.#records
    for (const { from, to } of [...superseded.ranges(0, none)])
      for (let at = from; at < to; at++) if (!locks.offsets.has(at)) this.cancel(at)
    this.#records.listRevived()
    this.tick()
  }

  #inheritLock({ from, to, ownerEpoch, lockId, deliveryCount, leftMs, key, rules }: HandoverLock): void {
    const grant = { lockId, member: receiptHolder, lockMs: undefined, formerOwner: ownerEpoch, rules }
    this.#records.locks.add({ from, to }, grant, deliveryCount, this.#clock.monotonicMs() + leftMs)
    // Clear the stored due time: it has passed for the former owner, whatever this node's clock says.
    if (!this.isSuperseded(from))
      this.#records.state.details.set(from, to, { deliveryCount: deliveryCount - 1, dueMs: 0, dead: null })
    if (key === null) return
    this.#records.roundRobin?.learn(from, key, 0, true)
    // The record stays the first of its key, even if a retried record has a lower offset or retention has deleted it.
    this.#records.keys?.unread.delete(from, to)
    this.#records.keys?.append(from, key)
  }

  /** The locks to pass to the next owner. */
  handoverLocks(ownerEpoch: number): HandoverLock[] {
    return handoverLocks(this.#records, ownerEpoch, this.#clock.monotonicMs())
  }

  /** Forces a write even if nothing has changed. It stores the frontier, beyond which no lock can be inherited. */
  touch(): void {
    this.#records.passEmpty(this.#records.state.frontier)
  }

  isUnfinished(offset: number): boolean {
    return this.#records.state.unfinished.has(offset)
  }

  stateOf(offset: number): JobState {
    const { frontier, unfinished, details } = this.#records.state
    if (offset >= frontier) return 'unread'
    if (this.#records.locks.offsets.has(offset)) return 'locked'
    return unfinished.has(offset) && details.runAt(offset, offset + 1).dead === null ? 'waiting' : 'finished'
  }

  /** Cancels a record if it is waiting: it becomes finished without a delivery. */
  cancel(offset: number): void {
    if (this.stateOf(offset) === 'waiting') this.#records.finish({ from: offset, to: offset + 1 }, 'skipped')
  }

  /** Allows a locked record no further delivery. Unless its consumer accepts it, the record counts as cancelled. */
  supersede(offset: number, mark = supersededCount): void {
    if (this.stateOf(offset) !== 'locked' || this.isCancelled(offset)) return
    this.#records.superseded.add(offset, offset + 1)
    this.#records.assign(this.#records.locks.cut(offset, offset + 1), { deliveryCount: mark, dueMs: 0, dead: null })
  }

  /** Cancels a locked record: like `supersede`, but no newer record replaces it. */
  cancelLocked(offset: number): void {
    this.supersede(offset, cancelledCount)
  }

  isCancelled(offset: number): boolean {
    const { details } = this.#records.state
    return this.isSuperseded(offset) && details.runAt(offset, offset + 1).deliveryCount === cancelledCount
  }

  isSuperseded(offset: number): boolean {
    return this.#records.superseded.has(offset)
  }

  lockedAtMs(offset: number): number | null {
    return this.#records.locks.at(offset)?.grant.atMs ?? null
  }

  /** Cancels waiting records from the start of a range, at most up to the frontier. Resume at the offset `next`. */
  cancelWaiting(range: Range, keepsDelayed: boolean): { readonly next: number; readonly count: number } {
    const before = this.skipped
    return { next: this.#records.cancelWaiting(range, keepsDelayed), count: this.skipped - before }
  }

  /** Removes the due time of a waiting record. It still waits for earlier records with its key. */
  promote(offset: number): void {
    const run = this.#records.state.details.runAt(offset, offset + 1)
    if (run.dueMs === 0) return
    this.#records.assign(run, { ...run, dueMs: 0 })
    this.#records.offerIfFree(run)
  }

  jobAt(offset: number): JobStatus {
    return statusOf(this.#records, offset, this.#config.deliveryLimit, this.#clock)
  }

  /** The first offset at or after `from` that is unfinished or unread. */
  nextUnfinished(from: number): number {
    const { unfinished, frontier } = this.#records.state
    return Math.min(unfinished.next(from), Math.max(frontier, from))
  }

  held(state: ListedState, from: number): Iterable<ListedRange> {
    return listed(this.#records, state, from, this.#clock)
  }

  /** Applies a new config. Existing locks and due times are unchanged, and pending dead letters stay pending. */
  configure(config: QueueConfig): void {
    this.#config = config
    if (!this.#rebuildIndexes()) return
    if (this.hasKeys) this.#records.listRevived()
    else this.#classifyOffsets()
  }

  /** Returns whether the index of keys was replaced or removed. */
  #rebuildIndexes(): boolean {
    if (!this.#records.useIndexes(this.#config)) return false
    if (this.hasKeys) this.#unclassified.delete(0, none)
    else this.#unclassified.addAll(this.#records.state.unfinished)
    // Wait until earlier changes are durable. Key ordering does not track a record whose completion is not durable yet,
    // so later records with its key could overtake it.
    if (this.#records.keys !== null) this.#requiredVersion = this.version
    return true
  }

  /** Sets the node's memory state. A shortage stops only reading; all other work continues, and frees memory. */
  setMemory(state: MemoryState): void {
    this.#memory = state
  }

  /** Whether short memory keeps the queue from reading records or keys below `end`. */
  lacksMemory(end: number): boolean {
    if (this.#memory !== 'full' && this.#hasMemoryForKeys) return false
    return Math.min(this.#records.nextUnknown(), this.#records.state.frontier) < end
  }

  get #hasMemoryForKeys(): boolean {
    return this.#memory === 'free' || (this.#records.keyed?.size ?? 0) < keysKeptMin
  }

  get memoryBytes(): number {
    return this.#records.memoryBytes + this.#unclassified.memoryBytes
  }

  get decodesRecords(): boolean {
    return this.#config.delays || this.hasKeys || this.hasPriorities
  }

  get hasKeys(): boolean {
    return this.#records.keyed !== null
  }

  /** Whether any record may be the next to deliver, so that the driver should read to the end before a `take`. */
  get reorders(): boolean {
    return this.hasPriorities || this.#records.roundRobin !== null
  }

  get hasPriorities(): boolean {
    return this.#records.ready.hasPriorities
  }

  /**
   * The log offset that the driver should read to serve a `take`. Null if a `take` would acquire nothing, whatever the
   * partition holds.
   */
  nextRead(): number | null {
    return this.#freeLockCount() > 0 ? (this.firstReady() ?? this.scanFrom()) : null
  }

  /**
   * The next offset that the queue needs to read from the log: a record whose key or priority is unknown, or else the
   * first unread offset. Null while reading is paused.
   */
  scanFrom(): number | null {
    if (this.durableVersion < this.#requiredVersion || this.#unclassified.size > 0) return null
    const frontier = this.#memory === 'full' ? null : this.#records.state.frontier
    if (!this.#hasMemoryForKeys) return (frontier ?? none) < this.#mustReadTo ? frontier : null
    // Read unknown keys even when memory is full. Otherwise the records that fill the memory could never be delivered
    // and finished.
    const unknown = this.#records.nextUnknown()
    return unknown === none ? frontier : unknown
  }

  /** Lets the frontier pass `offset` even without memory for keys. The keys are then read later, as after a load. */
  need(offset: number): void {
    this.#mustReadTo = Math.max(this.#mustReadTo, offset + 1)
  }

  firstReady(from = 0): number | null {
    const offset = this.#records.ready.all.next(from)
    return offset === none ? null : offset
  }

  /** The next `countMax` offsets in the order of delivery, so that the driver can choose which batches to read. */
  readyRanges(countMax: number): Range[] {
    return (this.#records.roundRobin ?? this.#records.ready).first(countMax)
  }

  get readyCount(): number {
    return this.#records.ready.all.size
  }

  /**
   * Processes the result of any read of the partition, even a stale one. Marks offsets without a record as finished,
   * and adds new records to the queue.
   */
  read(read: PartitionRead): void {
    for (const gap of uncovered({ from: read.from, to: Math.min(read.to, this.#records.state.frontier) }, read.found))
      for (const part of this.revived.outside(gap)) this.#records.finishEmpty(part)
    if (this.decodesRecords && !read.opened) return
    const frontierBefore = this.#records.state.frontier
    // Use smaller steps with key round-robin, because that costs work for each offset.
    const stepMax = this.#records.roundRobin === null ? admittedMax : Math.min(admittedMax, pageSize)
    let admitted = 0
    let at = this.scanFrom()
    for (const found of read.found) {
      const to = Math.min(found.to, read.to)
      while (at !== null && at >= read.from && at < to && admitted < stepMax) {
        if (at < this.#records.state.frontier) this.#learnKeyAndPriority(at, found)
        else if (at < found.from) this.#records.passEmpty(Math.min(found.from, to))
        else this.#admitRecords({ from: at, to: Math.min(to, at + stepMax) }, found)
        if (at >= frontierBefore && at >= found.from) admitted += this.#records.state.frontier - at
        at = this.scanFrom()
      }
    }
    if (at === this.#records.state.frontier && at >= read.from && at < read.to && admitted < stepMax)
      this.#records.passEmpty(read.to)
  }

  #admitRecords({ from, to }: Range, found: FoundRecords): void {
    const dueMs = this.#config.delays ? Math.min(Math.ceil(found.dueMs ?? 0), dueMsMax) : 0
    const isDelayed = dueMs > Math.max(this.#dueNowMs(), 0)
    this.#records.state.frontier = to
    this.#records.state.unfinished.add(from, to)
    this.#records.ready.enter(from, to, found.priority ?? 0)
    if (!this.#hasMemoryForKeys) this.#records.keyed?.unread.add(from, to)
    else if (this.hasKeys) this.#records.learnKey({ from, to }, found)
    if (isDelayed) this.#records.assign({ from, to }, { deliveryCount: 0, dueMs, dead: null })
    else this.#records.offer(from, to)
  }

  #learnKeyAndPriority(offset: number, found: FoundRecords): void {
    const { keyed, ready } = this.#records
    ready.rank(offset, found.priority ?? 0)
    if (keyed?.unread.has(offset) !== true) return
    keyed.unread.delete(offset, offset + 1)
    this.#records.learnKey({ from: offset, to: offset + 1 }, found)
    this.#noteEarlierFailures(this.#records.state.details.runAt(offset, offset + 1))
    this.#records.offerIfFree({ from: offset, to: offset + 1 })
  }

  /** Acquires and locks ready records within the given batches. Only `storesCountFirst` needs a durable write. */
  take(take: AcquireRequest): Acquisition | null {
    const grant = {
      lockId: this.#lastLockId + 1,
      member: take.member,
      lockMs: take.lockMs,
      atMs: Math.floor(this.#clock.nowMs()),
      isCounted: take.storesCountFirst === true,
    }
    const { acquired, count, alone } = this.choose(take)
    if (count === 0) return null
    const endMs = this.#clock.monotonicMs() + (take.lockMs ?? this.#config.lockMs)
    for (const range of acquired) {
      this.#records.ready.delete(range.from, range.to)
      this.#records.roundRobin?.lock(range)
      const { rules, deliveryCount } = range
      this.#records.locks.add(range, rules === undefined ? grant : { ...grant, rules }, deliveryCount, endMs)
      if (grant.isCounted) this.#records.assign(range, { deliveryCount, dueMs: 0, dead: null })
    }
    return { lockId: ++this.#lastLockId, acquired, count, alone }
  }

  /** Returns the records that `take` would lock, without locking them. */
  choose(take: AcquireRequest): Omit<Acquisition, 'lockId'> {
    const { deliveryLimit } = this.#config
    const { ready, state } = this.#records
    return choose(take, {
      ready,
      details: state.details,
      freeLockCount: this.#freeLockCount(),
      deliveryLimit,
      reorders: this.reorders,
    })
  }

  /** Gives up on a record whose stored delivery count (`storesCountFirst`) has used all attempts. True if it did. */
  giveUpIfOutOfAttempts({ from, to, deliveryCount, rules }: AcquiredRange): boolean {
    if (deliveryCount <= (rules?.deliveryLimit ?? this.#config.deliveryLimit)) return false
    this.#records.roundRobin?.withdraw({ from, to }, false)
    this.#records.ready.delete(from, to)
    this.#markLost({ from, to, deliveryCount: deliveryCount - 1 }, { ...lostGrant, rules }, 'crash')
    return true
  }

  /** Reverts the delivery counts that `storesCountFirst` stored, because this owner is stopping without a crash. */
  uncountLocks(): void {
    for (const lock of this.#records.locks.ascending()) this.#revertDeliveryCount(lock)
  }

  #revertDeliveryCount(lock: Lock): void {
    if (lock.grant.isCounted && !this.isSuperseded(lock.from))
      this.#records.assign(lock, { deliveryCount: lock.deliveryCount - 1, dueMs: 0, dead: null })
  }

  get hasCountedLocks(): boolean {
    for (const { grant } of this.#records.locks.ascending()) if (grant.isCounted) return true
    return false
  }

  /** Whether this delivery is of a record that may have crashed its earlier consumers, and so should run alone. */
  isSuspect(offset: number, deliveryCount: number, limit = this.#config.deliveryLimit): boolean {
    const { endedWithoutAcknowledgement, failedBefore, locks } = this.#records
    if (deliveryCount >= limit && (failedBefore.has(offset) || locks.at(offset)?.grant.isCounted)) return true
    return deliveryCount > Math.min(2, limit - 1) && endedWithoutAcknowledgement.has(offset)
  }

  #noteEarlierFailures({ from, to, deliveryCount }: Range & DeliveryState): void {
    if (deliveryCount > 0) this.#records.failedBefore.add(from, to)
  }

  #freeLockCount(): number {
    if (this.#config.isPaused === true || this.durableVersion < this.#requiredVersion) return 0
    // Lock nothing until deleted records have expired, because the round-robin could pick one of them for its key.
    if (this.#records.roundRobin !== null && this.#records.isExpiring) return 0
    return this.#config.locksMax - this.#records.locks.offsets.size
  }

  /**
   * Undoes a `take` whose response was never sent. Its records that are still locked become deliverable again, and the
   * delivery does not count.
   */
  undoTake({ lockId, acquired }: Pick<Acquisition, 'lockId' | 'acquired'>): void {
    for (const { from, to } of acquired)
      for (let at = this.#records.locks.offsets.next(from); at < to; at = this.#records.locks.offsets.next(at)) {
        const end = Math.min((this.#records.locks.at(at) as Lock).to, to)
        this.acknowledge({ lockId }, [{ from: at, to: end, type: 'giveBack' }])
        at = end
      }
  }

  /** Applies all acknowledgements or none. They must ascend without overlap. */
  acknowledge(holder: LockHolder, acknowledgements: readonly Acknowledgement[]): AcknowledgeOutcome {
    if (!areValid(acknowledgements)) return { outcome: 'invalid' }
    if (!acknowledgements.every(range => this.#records.locks.areHeld(holder, range))) return { outcome: 'notLocked' }
    let mustWait = false
    for (const acknowledgement of acknowledgements) {
      mustWait ||= acknowledgement.type !== 'renew' && acknowledgement.type !== 'giveBack'
      for (let at = acknowledgement.from; at < acknowledgement.to; ) {
        const lock = this.#records.locks.cut(at, acknowledgement.to)
        at = lock.to
        this.#acknowledge(lock, acknowledgement)
      }
    }
    return { outcome: 'ok', version: mustWait ? this.version : 0 }
  }

  #acknowledge(lock: Lock, { type, delayMs }: Acknowledgement): void {
    if (type === 'renew') {
      this.#records.locks.renew(lock, this.#clock.monotonicMs() + (lock.grant.lockMs ?? this.#config.lockMs))
      return
    }
    this.#records.unlock(lock)
    if (type === 'accept') this.#records.finish(lock)
    else if (type === 'gap' || this.isSuperseded(lock.from)) this.#records.finish(lock, 'skipped')
    else if (type === 'release') this.#release(lock, delayMs)
    else if (type === 'reject') this.#giveUp(lock, 'rejected')
    else if (type === 'giveBack') this.#releaseUncounted(lock)
    else if (type === 'postpone') this.#requeue(lock, lock.deliveryCount - 1, delayMs ?? 0)
    else unreachable(type)
  }

  #release(lock: Lock, delayMs: number | undefined): void {
    this.#records.endedWithoutAcknowledgement.delete(lock.from, lock.to)
    this.#records.failedBefore.delete(lock.from, lock.to)
    this.#failDelivery(lock, delayMs ?? this.#backoffMs(lock))
  }

  #backoffMs({ deliveryCount, grant }: Lock): number {
    return backoffMs(deliveryCount, withRules(this.#config, grant.rules), this.#prng)
  }

  #releaseUncounted(lock: Lock): void {
    this.#revertDeliveryCount(lock)
    this.#records.offer(lock.from, lock.to)
    this.#records.expirePart(lock)
  }

  /**
   * Releases a member's locks without backoff. The deliveries count as failed, because these records may have crashed
   * the member.
   */
  releaseMember(member: string): void {
    this.#records.locks.abandon(member)
    this.#expireLocks()
  }

  #failDelivery(lock: Lock, waitMs: number): void {
    const { deliveryCount } = lock
    if (deliveryCount >= withRules(this.#config, lock.grant.rules).deliveryLimit) this.#giveUp(lock, 'deliveryLimit')
    else this.#requeue(lock, deliveryCount, waitMs)
  }

  #requeue(lock: Lock, deliveryCount: number, waitMs: number): void {
    const dueMs = waitMs > 0 ? Math.min(Math.ceil(this.#clock.nowMs() + waitMs), dueMsMax) : 0
    this.#records.assign(lock, { deliveryCount, dueMs, dead: null })
    if (dueMs === 0) this.#records.offer(lock.from, lock.to)
    this.#records.expirePart(lock)
  }

  #giveUp(lock: AcquiredRange, dead: DeadCause): void {
    if (this.#config.deadLetters) this.#records.assign(lock, { deliveryCount: lock.deliveryCount, dueMs: 0, dead })
    else this.#records.finish(lock, 'dead')
  }

  /** The dead letters to append. Each is returned again until its offset is passed to `deadLettersWritten`. */
  deadLetters(countMax: number): DeadLetter[] {
    return lettersOf(this.#records, countMax)
  }

  deadLettersWritten(offsets: Iterable<number>): void {
    for (const offset of offsets)
      if (this.#records.letters.has(offset)) this.#records.finish({ from: offset, to: offset + 1 }, 'dead')
  }

  /**
   * Requeues finished offsets with a delivery count of 0, and returns how many. With key ordering, each waits behind
   * the queued records with the same key. A deleted record is requeued only if `copies` has it.
   */
  retry(offsets: Iterable<number>, copies: readonly RevivedRecord[] = []): number {
    return this.#records.retry(offsets, copies)
  }

  /** Counts dead records as cancelled, and returns their offsets. The next change includes them, for `retried.ts`. */
  discard(offsets: Iterable<number>): number[] {
    const { state, unwritten } = this.#records
    const { assigned: finished } = state.retryChange(offsets)
    for (const { from, to } of finished) unwritten.note(from, to)
    this.forgetDead(Math.min(finished.length, state.totals.dead))
    return finished.map(({ from }) => from)
  }

  forgetDead(count: number): number {
    this.#records.count('dead', -count)
    this.#records.count('skipped', count)
    this.touch()
    return count
  }

  /**
   * Called when retention has deleted the records below `logStart`. Locked records can still be acknowledged, and
   * pending dead letters are kept.
   */
  expireBelow(logStart: number): void {
    this.#records.expireBelow(logStart)
  }

  /** Keeps retried records from expiring, by using their dead letters as copies. Call it before `expireBelow`. */
  revive(copies: readonly RevivedRecord[]): void {
    const saved = copies.filter(({ offset }) => offset >= this.#records.logStart && this.isUnfinished(offset))
    for (const copy of saved) this.revived.add(copy)
    this.#records.listRevived(saved)
    if (saved.length > 0) this.touch()
  }

  /** Expires a waiting record that retention has deleted, once the dead letter that held its copy is deleted too. */
  deadLetterDeleted(offset: number): void {
    if (this.revived.offsets.has(offset) && this.stateOf(offset) === 'waiting')
      this.#records.finish({ from: offset, to: offset + 1 }, 'expired')
  }

  /** Does a bounded amount of the background work that is due. */
  tick(): void {
    this.#classifyOffsets()
    this.#records.expire()
    this.#expireLocks()
    this.#records.freeKeys()
    const { details } = this.#records.state
    const nowMs = this.#dueNowMs()
    // Make delayed records deliverable once due. This needs no write: their stored due times are in the past, and delay
    // nothing after a reload.
    for (let pages = 0; pages < duePagesPerTickMax && details.earliestDueMs <= nowMs; pages++)
      for (const { from, to } of details.takeDue(nowMs)) this.#records.offer(from, to)
  }

  /**
   * The delay until `tick` should be called, or null if nothing is scheduled. For 0, the driver should still let other
   * work run first.
   */
  nextTickInMs(): number | null {
    if (this.#unclassified.size > 0 || this.#records.isBehind) return 0
    const lockEndMs = this.#records.locks.first?.timeMs ?? none
    const dueMs = this.#records.state.details.earliestDueMs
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

  #classifyOffsets(): void {
    for (let left = stepRanges; left > 0 && this.#unclassified.size > 0; left--) {
      const from = this.#unclassified.next(0)
      const run = this.#records.state.details.runAt(from, this.#unclassified.nextAbsent(from, from + pageSize))
      this.#unclassified.delete(from, run.to)
      this.#noteEarlierFailures(run)
      this.#records.offerIfFree(run)
      left -= (run.to - from) >>> 6
    }
  }

  #expireLocks(): void {
    const nowMs = this.#clock.monotonicMs()
    for (let left = stepRanges; left > 0; left--) {
      const lock = this.#records.locks.first
      if (lock === undefined || lock.timeMs > nowMs) return
      this.#records.unlock(lock)
      if (this.isSuperseded(lock.from)) this.#records.finish(lock, 'skipped')
      // The change of owner may have kept an inherited lock from reaching its worker, so that delivery does not count.
      else if (lock.grant.formerOwner !== undefined) this.#releaseUncounted(lock)
      else this.#failExpiredLock(lock)
      left -= (lock.to - lock.from) >>> 4
    }
  }

  #failExpiredLock(lock: Lock): void {
    this.#records.endedWithoutAcknowledgement.add(lock.from, lock.to)
    const { deliveryCount, grant } = lock
    const waitMs = lock.timeMs === abandonedMs ? 0 : this.#backoffMs(lock)
    const isLast = deliveryCount >= withRules(this.#config, grant.rules).deliveryLimit
    if (isLast && grant.lockId !== lostGrant.lockId) this.#markLost(lock, { ...grant, ...lostGrant }, 'lock')
    else this.#failDelivery(lock, waitMs)
  }

  #markLost({ from, to, deliveryCount }: AcquiredRange, grant: Grant, cause: LostRecords['cause']): void {
    this.lost.push({ from, to, cause })
    if (this.#config.storesFinalStates === true) {
      this.#records.locks.add({ from, to }, grant, deliveryCount, this.#clock.monotonicMs() + this.#config.lockMs)
      this.#records.roundRobin?.countLocks({ from, to }, 1)
    } else this.#giveUp({ from, to, deliveryCount }, 'deliveryLimit')
  }

  get hasChange(): boolean {
    return this.#records.unwritten.hasChange
  }

  /** All changes so far are durable once `durableVersion` has reached this value. */
  get version(): number {
    return this.#records.unwritten.version
  }

  get durableVersion(): number {
    return this.#records.unwritten.durableVersion
  }

  /**
   * Returns the next state change to write to the coordinator. Null while a change is in flight, until `written` or
   * `writeFailed` is called.
   */
  nextChange(): QueueStateChange | null {
    return this.#records.unwritten.next()
  }

  written(): void {
    this.#records.written()
  }

  /** Reports that writing the change failed. Nothing is undone, and `nextChange` returns the same change again. */
  writeFailed(): void {
    this.#records.unwritten.failed()
  }

  summary(endOffset: number): QueueSummary {
    return summaryOf(this.#records, endOffset)
  }

  /** How many offsets this owner has cancelled, or found without a record. */
  get skipped(): number {
    return this.#records.skipped
  }

  /**
   * The number of records accepted since the queue was created or reset, given how many offsets former owners skipped.
   * It is the finished records minus all other outcomes, so that accepting a record needs no stored counter.
   */
  completed(skippedBefore: number): number {
    const { frontier, restarts, unfinished, totals } = this.#records.state
    const finished = frontier - (restarts.at(-1)?.start ?? 0) - unfinished.size
    return finished - totals.dead - totals.expired - skippedBefore - this.skipped
  }
}
