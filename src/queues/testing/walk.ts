/**
 * A seeded random walk of one queue beside a model that keeps one plain object for each offset.
 * Producers, consumers, retention, compaction, operators, failed writes and changes of leader take turns.
 */
import assert from 'node:assert/strict'
import { Prng } from '../../base/prng.ts'
import {
  decodeChange,
  decodeHandover,
  decodeRevived,
  decodeState,
  encodeChange,
  encodeHandover,
  encodeRevived,
  encodeState,
} from '../encoding.ts'
import { receiptHolder } from '../handover.ts'
import { pageSize } from '../offset-set.ts'
import { SharePartitionQueue } from '../queue.ts'
import { QueueState } from '../state.ts'
import type {
  Acknowledgement,
  AcquireRequest,
  FoundRecords,
  Handover,
  LockHolder,
  PartitionRead,
  QueueConfig,
  QueueStateChange,
  Range,
  RetryRules,
  RevivedRecord,
} from '../types.ts'
import { TestClock } from './harness.ts'
import { mergeChanges } from './merge-changes.ts'

interface Entry {
  readonly offset: number
  readonly key: number | null
  readonly headerDueMs: number
  readonly priority: number
  readonly rules: RetryRules | undefined
  wasPromoted?: boolean
  /** False for a marker, and after compaction. */
  exists: boolean
  status: 'open' | 'letterPending' | 'finished'
  /** The queue has confirmed that the record's end is durable. */
  isDurablyFinished: boolean
  /** The record has ended by a consumer's or the driver's doing, since the last durable retry. */
  hasEnded: boolean
  wasRetried: boolean
  /** It was retried after retention had deleted it, and has not been finished since. */
  isRevived: boolean
  /** Retention deleted it after its retry. */
  isSavedLate?: boolean
  lock: { member: string; lockId: number; endMs: number; formerOwner?: number; isCounted: boolean } | null
  failures: number
  notBeforeMs: number
}

const members = [receiptHolder, receiptHolder, 'b', 'c']
const lockMs = 100
const copyOf = ({ offset, key }: Entry) => ({
  offset,
  key,
  letterTopicId: '0'.repeat(32),
  letterPartition: 0,
  letterOffset: 0,
})

export function walk(seed: number, steps: number, QueueClass = SharePartitionQueue): ReadonlySet<string> {
  const run = new Walk(seed, QueueClass)
  try {
    for (let step = 0; step < steps; step++) run.step()
    run.drain()
  } catch (cause) {
    throw new Error(`seed ${seed}: ${(cause as Error).message}`, { cause })
  }
  return run.seen
}

class Walk {
  /** The noteworthy things that happened. */
  readonly seen = new Set<string>()
  readonly #prng: Prng
  readonly #QueueClass: typeof SharePartitionQueue
  readonly #clock = new TestClock()
  readonly #start: number
  readonly #entries: Entry[] = []
  readonly #batches: Range[] = []
  readonly #stored: QueueState
  /** Locks from before order per key was turned on. */
  readonly #unordered = new WeakSet<object>()
  /** Locks from before the limit for each key was set, while their keys may be unknown. */
  readonly #uncounted = new Set<object>()
  /** For each key with a ready record: its priority, and the keys that have started a record of that priority since. */
  readonly #passedOver = new Map<number | null, { priority: number; by: (number | null)[] }>()
  #ownerEpoch = 0
  #completed = 0
  #logStart: number
  #config: QueueConfig
  #queue: SharePartitionQueue
  #inFlight: QueueStateChange | null = null
  #lastSent: QueueStateChange | null = null
  /** All changes that were applied, merged. */
  #merged: QueueStateChange
  #staleRead: PartitionRead | null = null
  #storedRevived: readonly RevivedRecord[] = []
  #revivedInFlight: readonly RevivedRecord[] | null = null
  #onDurable: { version: number; run: () => void }[] = []

  constructor(seed: number, QueueClass: typeof SharePartitionQueue) {
    const prng = new Prng(seed)
    this.#prng = prng
    this.#QueueClass = QueueClass
    this.#start = prng.pick([0, pageSize - 20, 2 ** 50 - 30])
    this.#logStart = this.#start
    this.#stored = new QueueState(this.#start)
    this.#merged = { frontier: this.#start, finished: [], assigned: [], totals: this.#stored.totals }
    this.#config = this.#drawConfig(prng.chance(0.6))
    this.#queue = this.#load()
  }

  #drawConfig(delays: boolean): QueueConfig {
    const prng = this.#prng
    return {
      deliveryLimit: prng.between(1, 7),
      lockMs,
      locksMax: prng.pick([3, 10, 2000]),
      backoffMs: prng.pick([0, 20]),
      backoffMsMax: 120,
      order: prng.pick(['none', 'none', 'key']),
      keyConcurrency: prng.pick([0, 0, 1, 2, 3]),
      delays,
      deadLetters: prng.chance(0.6),
      isPaused: prng.chance(0.1),
      priorities: prng.chance(0.5),
    }
  }

  #load(handover: Handover | null = null): SharePartitionQueue {
    this.#ownerEpoch++
    this.#passedOver.clear()
    const state = decodeState(encodeState(this.#stored))
    const queue = new this.#QueueClass(
      state,
      this.#config,
      this.#clock,
      this.#prng.fork(),
      handover,
      this.#storedRevived,
    )
    queue.expireBelow(this.#logStart)
    this.#completed = queue.completed(0)
    return queue
  }

  step(): void {
    const draw = this.#prng.between(0, 204)
    if (draw < 14) this.#produce()
    else if (draw < 65) this.#take()
    else if (draw < 69) this.#cancel()
    else if (draw < 115) this.#acknowledge()
    else if (draw < 156) this.#write()
    else if (draw < 160) this.#handOver()
    else if (draw < 174) this.#pass(this.#prng.between(0, 60))
    else if (draw < 181) this.#writeLetters()
    else if (draw < 184) this.#leave(this.#prng.pick(['b', 'c']))
    else if (draw < 188) this.#crash()
    else if (draw < 191) this.#retry()
    else if (draw < 193) this.#compact()
    else if (draw < 194) this.#retain()
    else if (draw < 196) this.#configure(this.#drawConfig(this.#config.delays))
    else if (draw < 197) this.#queue.setMemory(this.#prng.pick(['free', 'free', 'short', 'full']))
    else if (draw < 200) this.#promote()
    else if (draw < 201) this.#clear()
    else if (this.#staleRead !== null) this.#queue.read(this.#staleRead)
    this.#checkSummary()
    this.#checkSlots()
  }

  /** With working consumers and no faults, every record ends. */
  drain(): void {
    this.#queue.setMemory('free')
    this.#configure({ ...this.#config, isPaused: false })
    for (let round = 0; this.#queue.summary(this.#end).lag > 0 || this.#queue.hasChange || this.#inFlight; round++) {
      assert.ok(round < 2000, 'the queue does not drain')
      this.#pass(lockMs / 4)
      this.#take()
      for (const { offset, lock } of this.#entries)
        if (lock !== null) this.#apply({ member: lock.member }, [{ from: offset, to: offset + 1, type: 'accept' }])
      this.#writeLetters()
      this.#write()
      this.#write()
    }
    assert.equal(this.#stored.summary(this.#end, 0).lag, 0)
    const merged = new QueueState(this.#start)
    merged.apply(this.#merged)
    assert.deepEqual(encodeState(merged), encodeState(this.#stored))
  }

  get #end(): number {
    return this.#start + this.#entries.length
  }

  #entriesOf({ from, to }: Range): Entry[] {
    return this.#entries.slice(from - this.#start, to - this.#start)
  }

  #isReadable(entry: Entry): boolean {
    return entry.isRevived || (entry.exists && entry.offset >= this.#logStart)
  }

  #isFinishedInStore({ offset }: Entry): boolean {
    return offset < this.#stored.frontier && !this.#stored.unfinished.has(offset)
  }

  #produce(): void {
    const prng = this.#prng
    const from = this.#end
    const exists = prng.chance(0.85)
    for (let left = prng.between(1, 7); left > 0; left--)
      this.#entries.push({
        offset: this.#end,
        key: prng.chance(0.8) ? prng.between(0, 5) : null,
        headerDueMs: this.#config.delays && prng.chance(0.3) ? this.#clock.wallMs + prng.between(-50, 400) : 0,
        priority: prng.pick([0, 0, 0, -1, 3, 10]),
        rules: prng.chance(0.5)
          ? undefined
          : prng.pick([{ deliveryLimit: prng.between(1, 9) }, { backoffMs: prng.pick([0, 150]) }]),
        exists,
        status: 'open',
        isDurablyFinished: false,
        hasEnded: false,
        wasRetried: false,
        isRevived: false,
        lock: null,
        failures: 0,
        notBeforeMs: 0,
      })
    this.#batches.push({ from, to: this.#end })
  }

  /** Reads a few batches from an offset on, and returns them. */
  #read(at: number): Range[] {
    const prng = this.#prng
    const queue = this.#queue
    assert.ok(at >= this.#logStart || queue.revived.offsets.has(at), 'the queue wants a deleted record')
    const batches = this.#batches.filter(({ to }) => to > at).slice(0, prng.between(1, 4))
    const range = { from: batches[0]?.from ?? 0, to: batches.at(-1)?.to ?? 0 }
    const opened = queue.decodesRecords
    const found: FoundRecords[] = []
    for (const { offset, key, headerDueMs, priority, exists } of this.#entriesOf(range)) {
      if (!exists) continue
      const from = !opened && found.at(-1)?.to === offset ? (found.pop() as FoundRecords).from : offset
      found.push({ from, to: offset + 1, ...(opened ? { key, priority, dueMs: headerDueMs } : {}) })
    }
    const read = { ...range, found, opened }
    queue.read(read)
    if (prng.chance(0.1)) this.#staleRead = read
    return batches
  }

  /** Reads some way ahead, and returns what a queue with priorities or turns would deliver next. */
  #mostUrgent(countMax: number): Range[] {
    const queue = this.#queue
    for (let left = this.#prng.pick([1, 100]); left > 0 && (queue.scanFrom() ?? this.#end) < this.#end; left--)
      this.#read(queue.scanFrom() as number)
    const inLog = (entries: Entry[]) => entries.filter(({ exists, offset }) => exists && offset >= this.#logStart)
    const order = queue.readyRanges(this.#entries.length).flatMap(range => this.#entriesOf(range))
    if (queue.scanFrom() === this.#end) {
      const ready = inLog(this.#entries).filter(({ offset }) => queue.jobAt(offset).state === 'ready')
      const expected = this.#byPriority(ready)
      // Turns decide the order between keys.
      const placeOf = (entry: Entry) => (this.#keyLimit > 0 ? (entry.key ?? -1) : 0)
      const byKey = (entries: Entry[]) => entries.toSorted((a, b) => placeOf(a) - placeOf(b))
      assert.deepEqual(byKey(inLog(order)), byKey(expected), 'the order of delivery is wrong')
      assert.deepEqual(inLog(order).map(this.#priorityOf), expected.map(this.#priorityOf), 'turns go before priorities')
      if (expected[0] !== ready[0]) this.seen.add('overtaken')
    }
    const ranges = queue.readyRanges(countMax)
    for (const { offset, exists } of order.slice(0, countMax)) if (!exists) this.#read(offset)
    return ranges
  }

  get #keyLimit(): number {
    return this.#config.order === 'key' ? 0 : (this.#config.keyConcurrency ?? 0)
  }

  readonly #priorityOf = ({ priority }: Entry) => (this.#config.priorities ? priority : 0)

  #byPriority(entries: readonly Entry[]): Entry[] {
    return entries.toSorted((a, b) => this.#priorityOf(b) - this.#priorityOf(a))
  }

  /** Whether the queue knows all that the model does. It cannot read the key or priority of a deleted record. */
  get #knowsKeys(): boolean {
    const isKnown = ({ offset, exists }: Entry) =>
      !this.#queue.isUnfinished(offset) || (exists && offset >= this.#logStart)
    return this.#keyLimit > 0 && this.#queue.scanFrom() === this.#end && this.#entries.every(isKnown)
  }

  /** The most urgent waiting records of each key are ready, as many as it has free slots. */
  #checkSlots(): void {
    if (!this.#knowsKeys) {
      this.#passedOver.clear()
      return
    }
    this.#uncounted.clear()
    for (const [key, entries] of Map.groupBy(this.#entries, entry => entry.key)) {
      const stateOf = ({ offset }: Entry) => this.#queue.jobAt(offset).state
      const waiting = this.#byPriority(entries.filter(entry => /ready|blocked/.test(stateOf(entry))))
      const free = key === null ? waiting.length : this.#keyLimit - entries.filter(({ lock }) => lock !== null).length
      const ready = waiting.filter(entry => stateOf(entry) === 'ready')
      assert.deepEqual(ready, waiting.slice(0, Math.max(free, 0)), 'the ready records of a key are wrong')
      if (ready.length < waiting.length) this.seen.add('held back by its key')
      const priority = ready[0] && this.#priorityOf(ready[0])
      if (priority === undefined) this.#passedOver.delete(key)
      else if (this.#passedOver.get(key)?.priority !== priority) this.#passedOver.set(key, { priority, by: [] })
    }
  }

  /** While a key is ready, another starts at most two records: one in the present round, and one in the next. */
  #checkTurn(entry: Entry): void {
    this.#passedOver.delete(entry.key)
    for (const { priority, by } of this.#passedOver.values()) {
      if (priority !== this.#priorityOf(entry)) continue
      assert.ok(by.filter(key => key === entry.key).length < 2, 'a key misses its turn')
      by.push(entry.key)
      this.seen.add('took turns')
    }
    if (entry.key === null) return
    const counted = this.#entries.filter(({ key, lock }) => key === entry.key && lock && !this.#uncounted.has(lock))
    assert.ok(counted.length < this.#keyLimit, 'a key passes its limit')
  }

  #limitOf({ rules }: Entry): number {
    return rules?.deliveryLimit ?? this.#config.deliveryLimit
  }

  #giveUpIfOutOfAttempts(take: AcquireRequest): boolean {
    const [first] = this.#queue.choose(take).acquired
    if (first === undefined) return false
    const entry = this.#entries[first.from - this.#start] as Entry
    const isSpent = entry.failures >= this.#limitOf(entry)
    assert.equal(this.#queue.giveUpIfOutOfAttempts(first), isSpent, 'the attempts that are left are wrong')
    if (!isSpent) return false
    entry.failures--
    this.#giveUp(entry, this.#queue.version)
    this.seen.add('spent by crashes')
    return true
  }

  #take(): void {
    const prng = this.#prng
    const queue = this.#queue
    const at = queue.nextRead()
    if (at === null || at >= this.#end) return
    const countMax = prng.between(1, 9)
    const batches = queue.reorders ? this.#mostUrgent(countMax) : this.#read(at)
    const offered = batches.flatMap(batch => this.#entriesOf(batch))
    const rulesOf = offered.some(({ rules }) => rules)
      ? (offset: number) => this.#entries[offset - this.#start]?.rules
      : undefined
    const permitted = prng.pick([1, 3, 1000, 1000])
    const storesCountFirst = prng.chance(0.3)
    const take = {
      member: prng.pick(members),
      countMax,
      batches,
      wholeBatches: prng.chance(0.5),
      rulesOf,
      storesCountFirst,
    }
    if (storesCountFirst && this.#giveUpIfOutOfAttempts(take)) return
    const taken = queue.take({ ...take, permitted })
    if (taken === null) return
    let count = 0
    let reached = -1
    for (const acquired of taken.acquired) {
      assert.ok(acquired.from < acquired.to)
      for (const entry of this.#entriesOf(acquired)) {
        assert.ok(offered.indexOf(entry) > reached, 'a take leaves the order of its batches')
        reached = offered.indexOf(entry)
        this.#checkDelivery(entry)
        assert.equal(acquired.deliveryCount, entry.failures + 1, 'the delivery count is wrong')
        if ((entry.failures > 0 || storesCountFirst) && entry.failures + 1 >= this.#limitOf(entry))
          assert.ok(taken.alone && taken.count === 1, 'a last attempt is not alone')
        entry.lock = {
          member: take.member,
          lockId: taken.lockId,
          endMs: this.#clock.elapsedMs + lockMs,
          isCounted: storesCountFirst,
        }
        count++
      }
    }
    assert.equal(taken.count, count)
    assert.ok(count <= permitted, 'the rate limit is passed')
    assert.ok(take.wholeBatches || count <= take.countMax)
    assert.ok(queue.summary(0).locked <= this.#config.locksMax, 'the lock limit is passed')
  }

  #checkDelivery(entry: Entry): void {
    assert.ok(this.#isReadable(entry), 'an offset without a record is delivered')
    assert.ok(!entry.isDurablyFinished, 'a durably finished record comes again')
    assert.equal(entry.status, 'open', 'a record that has ended comes again')
    assert.equal(entry.lock, null, 'a record has two locks')
    assert.ok(!this.#config.isPaused, 'a paused queue delivers')
    const dueMs = Math.max(entry.notBeforeMs, entry.wasRetried || entry.wasPromoted ? 0 : entry.headerDueMs)
    assert.ok(this.#clock.wallMs >= dueMs, 'a record is early')
    if (dueMs > 0) this.seen.add('delivered after a wait')
    if (this.#keyLimit > 0) this.#checkTurn(entry)
    if (this.#config.order === 'none' || entry.key === null) return
    for (const other of this.#entries) {
      if (other.key !== entry.key || other === entry || !this.#isReadable(other)) continue
      if (other.lock !== null) assert.ok(this.#unordered.has(other.lock), 'a key has two locks')
      // A retried record joins the end of its key's list.
      if (other.offset > entry.offset || other.wasRetried || entry.wasRetried) continue
      assert.ok(this.#isFinishedInStore(other), 'a record passes one with its key whose end is not durable')
      this.seen.add('delivered after its key')
    }
  }

  #configure(config: QueueConfig): void {
    if (this.#config.order === 'none') for (const { lock } of this.#entries) if (lock) this.#unordered.add(lock)
    if (this.#keyLimit === 0) for (const { lock } of this.#entries) if (lock) this.#uncounted.add(lock)
    this.#passedOver.clear()
    this.#config = config
    this.#queue.configure(config)
  }

  #acknowledge(): void {
    const prng = this.#prng
    const locked = this.#entries.filter(entry => entry.lock !== null)
    if (locked.length === 0) return
    const { offset, lock } = prng.pick(locked)
    const member = prng.chance(0.9) ? (lock?.member as string) : prng.pick(members)
    const lockId = (lock?.lockId as number) - prng.pick([0, 0, 0, 0, 1])
    const holder = prng.chance(0.5)
      ? { member }
      : { lockId, formerOwner: prng.chance(0.8) ? lock?.formerOwner : undefined }
    const acknowledgements: Acknowledgement[] = []
    for (let from = offset, left = prng.pick([1, 1, 2]); left > 0; left--) {
      const to = from + prng.pick([1, 1, 1, 2, 4])
      const type = prng.pick(['accept', 'accept', 'release', 'release', 'reject', 'renew', 'gap', 'giveBack'] as const)
      acknowledgements.push({ from, to, type, ...(prng.chance(0.3) ? { delayMs: prng.between(0, 200) } : {}) })
      from = to
    }
    this.#apply(holder, acknowledgements)
  }

  #apply(holder: LockHolder, acknowledgements: readonly Acknowledgement[]): void {
    const holds = ({ lock }: Entry) =>
      'member' in holder
        ? lock?.member === holder.member
        : lock?.lockId === holder.lockId && lock.formerOwner === holder.formerOwner
    const isHeld = acknowledgements.every(range => range.to <= this.#end && this.#entriesOf(range).every(holds))
    const result = this.#queue.acknowledge(holder, acknowledgements)
    assert.equal(result.outcome, isHeld ? 'ok' : 'notLocked', 'an acknowledgement has the wrong outcome')
    this.seen.add(result.outcome)
    if (result.outcome !== 'ok') return
    for (const { type, delayMs, ...range } of acknowledgements)
      for (const entry of this.#entriesOf(range)) {
        if (type === 'accept') this.#completed++
        if (type === 'renew') (entry.lock as { endMs: number }).endMs = this.#clock.elapsedMs + lockMs
        else if (type === 'giveBack') entry.lock = null
        else if (type === 'release') this.#fail(entry, delayMs)
        else if (type === 'reject') this.#giveUp(entry, result.version)
        else this.#finish(entry, result.version)
      }
  }

  #fail(entry: Entry, delayMs?: number): void {
    if (entry.failures + 1 >= this.#limitOf(entry)) {
      this.#giveUp(entry, this.#queue.version)
      return
    }
    const { backoffMs = this.#config.backoffMs } = entry.rules ?? {}
    const waitMs = delayMs ?? Math.min(backoffMs * 2 ** entry.failures, Math.max(backoffMs, 100))
    entry.lock = null
    entry.failures++
    entry.notBeforeMs = waitMs > 0 ? this.#clock.wallMs + waitMs : 0
  }

  #giveUp(entry: Entry, version: number): void {
    entry.failures++
    entry.lock = null
    if (this.#config.deadLetters) entry.status = 'letterPending'
    else this.#finish(entry, version)
  }

  #finish(entry: Entry, version: number): void {
    entry.lock = null
    entry.status = 'finished'
    entry.hasEnded = true
    entry.isRevived = false
    const { wasRetried } = entry
    const run = () => {
      if (!wasRetried && !entry.wasRetried) entry.isDurablyFinished = true
    }
    this.#onDurable.push({ version, run })
  }

  #pass(ms: number): void {
    this.#clock.advance(ms)
    const isDue = this.#entries.some(({ lock }) => lock !== null && lock.endMs <= this.#clock.elapsedMs)
    if (isDue) assert.equal(this.#queue.nextTickInMs(), 0, 'the timer misses the end of a lock')
    for (let ticks = 0; this.#queue.nextTickInMs() === 0; ticks++) {
      assert.ok(ticks < 1000, 'the ticks do not end')
      this.#queue.tick()
    }
    for (const entry of this.#entries) {
      if (entry.lock === null || entry.lock.endMs > this.#clock.elapsedMs) continue
      if (entry.lock.formerOwner === undefined) this.#fail(entry)
      else entry.lock = null
    }
  }

  #leave(member: string): void {
    this.#queue.releaseMember(member)
    while (this.#queue.nextTickInMs() === 0) this.#queue.tick()
    for (const entry of this.#entries) if (entry.lock?.member === member) this.#fail(entry, 0)
  }

  #writeLetters(): void {
    const letters = this.#queue.deadLetters(this.#prng.between(1, 4))
    this.#queue.deadLettersWritten(letters.map(letter => letter.offset))
    for (const { offset, deliveryCount } of letters) {
      const entry = this.#entries[offset - this.#start] as Entry
      assert.equal(entry.status, 'letterPending')
      assert.equal(deliveryCount, entry.failures)
      const isMarked = this.#stored.details.runAt(offset, offset + 1).dead !== null
      assert.ok(isMarked || entry.wasRetried, 'a letter is written before its mark is durable')
      this.#finish(entry, this.#queue.version)
      this.seen.add('dead letter')
    }
  }

  #retry(): void {
    if (this.#entries.length === 0) return
    const entry = this.#prng.pick(this.#entries)
    const { offset } = entry
    const isDeleted = offset < this.#logStart && entry.status === 'finished' && !this.#queue.isUnfinished(offset)
    if (!this.#isReadable(entry) && !isDeleted) return
    // The walk also retries records that were not dead.
    if (entry.status === 'finished' && this.#queue.summary(0).dead === 0) this.#completed--
    assert.equal(this.#queue.retry([offset, offset], [copyOf(entry)]), entry.status === 'finished' ? 1 : 0)
    if (entry.status !== 'finished') return
    entry.isRevived = isDeleted
    entry.isSavedLate = false
    if (isDeleted) this.seen.add('revived')
    Object.assign(entry, { status: 'open', isDurablyFinished: false, wasRetried: true, failures: 0, notBeforeMs: 0 })
    const run = () => {
      if (entry.status !== 'finished') entry.hasEnded = this.#isFinishedInStore(entry) && entry.hasEnded
    }
    this.#onDurable.push({ version: this.#queue.version, run })
    this.seen.add('retry')
  }

  #cancel(): void {
    if (this.#entries.length === 0) return
    const entry = this.#prng.pick(this.#entries.slice(-20))
    const state = this.#queue.stateOf(entry.offset)
    if (state === 'unread' || !this.#isReadable(entry)) return
    const expected = entry.lock !== null ? 'locked' : entry.status === 'open' ? 'waiting' : 'finished'
    assert.equal(state, expected, 'a cancellation has the wrong outcome')
    this.#queue.cancel(entry.offset)
    if (state !== 'waiting') return
    this.#finish(entry, this.#queue.version)
    this.seen.add('cancelled')
  }

  #promote(): void {
    const entry = this.#entries.findLast(({ offset }) => this.#queue.jobAt(offset).state === 'delayed')
    if (entry === undefined) return
    this.#queue.promote(entry.offset)
    assert.match(this.#queue.jobAt(entry.offset).state, /ready|blocked/)
    Object.assign(entry, { wasPromoted: true, notBeforeMs: 0 })
    this.seen.add('promoted')
  }

  #clear(): void {
    const queue = this.#queue
    const keepsDelayed = this.#prng.chance(0.5)
    const range = { from: this.#start, to: this.#start + this.#prng.between(0, this.#entries.length + 1) }
    const waiting: Entry[] = []
    this.#pass(0)
    for (const state of keepsDelayed ? (['ready', 'blocked'] as const) : (['ready', 'blocked', 'delayed'] as const)) {
      const listed = [...queue.held(state, 0)].flatMap(held => this.#entriesOf(held))
      assert.deepEqual(
        listed,
        this.#entries.filter(({ offset }) => queue.jobAt(offset).state === state),
        'a list is wrong',
      )
      waiting.push(...listed.filter(({ offset }) => offset < range.to))
    }
    assert.equal(queue.cancelWaiting(range, keepsDelayed).count, waiting.length, 'the cancelled count is wrong')
    for (const entry of waiting) this.#finish(entry, queue.version)
    if (waiting.length > 0) this.seen.add('cleared')
  }

  #compact(): void {
    if (this.#entries.length > 0) this.#prng.pick(this.#entries).exists = false
  }

  #retain(): void {
    const former = this.#logStart
    this.#logStart = Math.min(this.#logStart + this.#prng.between(0, 25), this.#end)
    const saved = this.#entriesOf({ from: former, to: this.#logStart }).filter(
      entry => entry.wasRetried && entry.exists && entry.status !== 'finished',
    )
    this.#queue.revive(saved.map(copyOf))
    // The model counts on it only in this owner, or once the list is stored.
    for (const entry of saved) Object.assign(entry, { isRevived: true, isSavedLate: true })
    this.#queue.expireBelow(this.#logStart)
  }

  /** Begins a write, or ends the one in flight. A write that fails may have been applied. */
  #write(): void {
    const change = this.#inFlight
    this.#inFlight = this.#queue.nextChange()
    if (this.#inFlight !== null && this.#inFlight !== this.#lastSent)
      this.#revivedInFlight = this.#queue.revived.unwritten()
    this.#lastSent = this.#inFlight ?? this.#lastSent
    if (change === null) return
    assert.equal(this.#inFlight, null, 'two changes are in flight')
    const fails = this.#prng.chance(0.2)
    if (!fails || this.#prng.chance(0.5)) this.#store(change)
    if (fails) this.#queue.writeFailed()
    else this.#queue.written()
    const { durableVersion, version } = this.#queue
    for (const waiter of this.#onDurable) if (waiter.version <= durableVersion) waiter.run()
    this.#onDurable = this.#onDurable.filter(waiter => waiter.version > durableVersion)
    if (durableVersion === version) this.#checkStoreIsCurrent()
  }

  #store(change: QueueStateChange): void {
    if (this.#revivedInFlight !== null) this.#storedRevived = decodeRevived(encodeRevived(this.#revivedInFlight))
    this.#stored.apply(decodeChange(encodeChange(change)))
    this.#merged = mergeChanges(this.#merged, change)
    for (const entry of this.#entries)
      if (this.#isReadable(entry) && !entry.hasEnded)
        assert.ok(!this.#isFinishedInStore(entry), 'an unfinished record has vanished')
  }

  #checkStoreIsCurrent(): void {
    for (const entry of this.#entries) {
      const { deliveryCount, dueMs, dead } = this.#stored.details.runAt(entry.offset, entry.offset + 1)
      assert.equal(dead !== null, entry.status === 'letterPending', 'the stored mark is wrong')
      if (!this.#isReadable(entry)) continue
      assert.equal(this.#isFinishedInStore(entry), entry.status === 'finished', 'the stored state is behind')
      if (entry.status === 'finished') continue
      assert.equal(
        deliveryCount,
        entry.failures + (entry.lock?.isCounted ? 1 : 0),
        'the stored delivery count is wrong',
      )
      if (entry.status === 'open')
        assert.ok(Math.max(dueMs, this.#clock.wallMs) >= entry.notBeforeMs, 'the stored due time is wrong')
    }
  }

  /** The model forgets what the store lacks. The checks of each write have shown that the store has what was promised. */
  #crash(handover: Handover | null = null): void {
    if (this.#inFlight !== null && this.#prng.chance(0.5)) this.#store(this.#inFlight)
    this.#inFlight = null
    this.#onDurable = []
    for (const entry of this.#entries) {
      const { deliveryCount, dueMs, dead } = this.#stored.details.runAt(entry.offset, entry.offset + 1)
      const wasEnding = entry.hasEnded
      entry.hasEnded = this.#isFinishedInStore(entry)
      entry.status = entry.hasEnded ? 'finished' : dead === null ? 'open' : 'letterPending'
      Object.assign(entry, { lock: null, failures: deliveryCount, notBeforeMs: dueMs })
      // A job whose end is not durable may have left the stored list, and then expires.
      const isListed = this.#storedRevived.some(({ offset }) => offset === entry.offset)
      entry.isRevived = !entry.hasEnded && (isListed || (entry.isRevived && !wasEnding && !entry.isSavedLate))
    }
    this.#queue = this.#load(handover)
    this.seen.add('crash')
  }

  /** A planned change of leader. The locks that receipts identify go on, and all others end. */
  #handOver(): void {
    this.#queue.uncountLocks()
    for (const { lock } of this.#entries) if (lock) lock.isCounted = false
    this.#queue.touch()
    while (this.#queue.hasChange || this.#inFlight !== null) this.#write()
    const locks = this.#queue.handoverLocks(this.#ownerEpoch)
    const kept = this.#entries.flatMap(entry =>
      entry.lock?.member === receiptHolder ? { entry, lock: entry.lock } : [],
    )
    for (const { lock } of kept) lock.formerOwner ??= this.#ownerEpoch
    this.#crash(decodeHandover(encodeHandover({ atMs: this.#clock.wallMs, locks, errors: [] })))
    for (const { entry, lock } of kept) entry.lock = lock
    if (kept.length > 0) this.seen.add('locks handed over')
  }

  #checkSummary(): void {
    const { ready, locked, delayed, blocked, deadLettersPending, lag } = this.#queue.summary(this.#end)
    assert.equal(locked, this.#entries.filter(entry => entry.lock !== null).length, 'the count of locks is wrong')
    assert.equal(
      deadLettersPending,
      this.#entries.filter(entry => entry.status === 'letterPending').length,
      'the count of letters is wrong',
    )
    assert.ok(Math.min(ready, delayed, blocked) >= 0 && ready + locked + delayed + blocked + deadLettersPending === lag)
    const open = this.#entries.filter(entry => this.#isReadable(entry) && entry.status !== 'finished')
    assert.ok(lag >= open.length, 'an unfinished record has vanished')
    assert.equal(this.#queue.completed(0), this.#completed, 'the count of completed records is wrong')
  }
}
