/**
 * Brings the log up to a group's state in memory, which is never rolled back. One write is under way at a time, and has the newest
 * record of each key that has changed since the last. The keys of a failed write go into the next one.
 *
 * A response waits until its member's records are durable. When the write fails it is an error, which for the member is the same as a
 * lost response.
 */
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { Step } from '../model/membership.ts'

/**
 * The order within a write, of which a load may find only the beginning. The group epoch is first and the target epoch follows the
 * targets, so half a change is a group whose assignor has yet to run. A static member's former id goes before its new one comes, and a
 * member's epoch is never ahead of the target epoch.
 */
const order = ['epoch', 'own', 'tombstone', 'member', 'target', 'targetEpoch', 'current'] as const

export interface Change {
  readonly place: (typeof order)[number]
  readonly record: KindRecord
}

type Waiter = (step: Step, error: KafkaErrorName) => void

class Batch {
  /** By key. */
  readonly changes = new Map<string, Change>()
  readonly memberIds = new Set<string>()
  readonly whenDurable: (() => void)[] = []
  readonly waiters: Waiter[] = []
}

/** A failed write is tried again after this time, unless a request needs it sooner. */
const retryMs = 500

export class Writer {
  /** By key. */
  readonly #durable = new Map<string, KindRecord>()
  readonly #onWritten: Waiter
  #next = new Batch()
  #underWay: Batch | null = null
  #retryAtMs: number | null = null

  /** `onWritten` may add changes before the next write begins. */
  constructor(onWritten: Waiter) {
    this.#onWritten = onWritten
  }

  get isUnderWay(): boolean {
    return this.#underWay !== null
  }

  get isBehind(): boolean {
    return this.#underWay !== null || this.#next.changes.size > 0
  }

  get hasRecords(): boolean {
    return this.#durable.size > 0
  }

  get retryAtMs(): number | null {
    return this.#retryAtMs
  }

  apply(record: KindRecord): void {
    if (record.value === null) this.#durable.delete(nameOf(record))
    else this.#durable.set(nameOf(record), record)
  }

  records(): KindRecord[] {
    return [...this.#durable.values()]
  }

  /** `memberId`: whose responses wait for it. */
  change(change: Change, memberId: string | null): void {
    this.#next.changes.set(nameOf(change.record), change)
    if (memberId !== null) this.#next.memberIds.add(memberId)
  }

  /** Runs when the changes so far are durable, however many attempts that takes. */
  whenDurable(action: () => void): void {
    this.#next.whenDurable.push(action)
  }

  /** Calls `waiter` when the member's changes so far are durable, or with the error of an attempt. */
  afterChangesOf(step: Step, memberId: string, waiter: Waiter): void {
    const batch = [this.#next, this.#underWay].find(each => each?.memberIds.has(memberId))
    if (batch) batch.waiters.push(waiter)
    else waiter(step, 'NONE')
  }

  flush(step: Step): void {
    const batch = this.#next
    if (this.#underWay !== null || batch.changes.size === 0) return
    if (batch.waiters.length === 0 && step.at.monotonicMs < (this.#retryAtMs ?? 0)) return
    this.#underWay = batch
    this.#next = new Batch()
    this.#retryAtMs = null
    const byPlace = Map.groupBy(batch.changes.values(), ({ place }) => place)
    const records = order.flatMap(place => byPlace.get(place) ?? []).map(({ record }) => record)
    step.write(records, (later, error) => this.#written(later, batch, error))
  }

  /** Fails everything that waits. */
  refuse(step: Step, error: KafkaErrorName): void {
    for (const batch of [this.#underWay, this.#next])
      for (const waiter of batch?.waiters.splice(0) ?? []) waiter(step, error)
  }

  #written(step: Step, batch: Batch, error: KafkaErrorName): void {
    if (error === 'NONE') {
      for (const action of batch.whenDurable) action()
      for (const waiter of batch.waiters) waiter(step, error)
    } else {
      this.refuse(step, error)
      this.#putBack(batch)
      this.#retryAtMs = step.at.monotonicMs + retryMs
    }
    this.#underWay = null
    this.#onWritten(step, error)
    this.flush(step)
  }

  #putBack(failed: Batch): void {
    const { changes, memberIds, whenDurable } = this.#next
    for (const [name, change] of changes) failed.changes.set(name, change)
    for (const memberId of memberIds) failed.memberIds.add(memberId)
    for (const action of whenDurable) failed.whenDurable.push(action)
    this.#next = failed
  }
}

function nameOf({ key }: KindRecord): string {
  return key.toString('latin1')
}
