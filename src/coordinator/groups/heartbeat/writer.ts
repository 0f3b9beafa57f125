/**
 * Persists a group's in-memory state, which is never rolled back. One write is in flight at a time. It contains the
 * newest record of each key that changed since the previous write. The keys of a failed write go into the next one.
 *
 * A response waits until its member's records are durable. If the write fails, the member gets an error, which has the
 * same effect as a lost response.
 */
import { ownCopy } from '../../../base/own-copy.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { Step } from '../model/membership.ts'

/**
 * The order of records within a write. It matters because a new coordinator may find only a prefix of the write in the
 * log.
 *
 * - The group epoch is first and the target epoch follows the targets, so a partial write looks as if the assignor had
 *   not run yet.
 * - A static member's former id is deleted before its new id is written.
 * - A member's epoch is never ahead of the target epoch.
 */
const order = ['epoch', 'own', 'tombstone', 'member', 'target', 'targetEpoch', 'current'] as const

export interface Change {
  readonly place: (typeof order)[number]
  readonly record: KindRecord
}

type Waiter = (step: Step, error: KafkaErrorName) => void

class PendingGroupWrite {
  /** The newest change of each record key. */
  readonly changes = new Map<string, Change>()
  readonly memberIds = new Set<string>()
  readonly whenDurable: (() => void)[] = []
  readonly waiters: Waiter[] = []
}

/** A failed write is tried again after this time, unless a request needs it sooner. */
const retryMs = 500

export class GroupStateWriter {
  /** The newest durable record of each key. */
  readonly #durable = new Map<string, KindRecord>()
  readonly #onWritten: Waiter
  #next = new PendingGroupWrite()
  #underWay: PendingGroupWrite | null = null
  #retryAtMs: number | null = null

  /** `onWritten` is called when a write completes or fails. It may queue changes for the next write. */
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
    else this.#durable.set(nameOf(record), { ...record, key: ownCopy(record.key), value: ownCopy(record.value) })
  }

  records(): KindRecord[] {
    return [...this.#durable.values()]
  }

  /** Queues a change. If `memberId` is given, responses to that member wait until the change is durable. */
  change(change: Change, memberId: string | null): void {
    this.#next.changes.set(nameOf(change.record), change)
    if (memberId !== null) this.#next.memberIds.add(memberId)
  }

  /** Runs `action` once all changes so far are durable, however many attempts that takes. */
  whenDurable(action: () => void): void {
    this.#next.whenDurable.push(action)
  }

  /** Calls `waiter` once the member's changes so far are durable, or with the error if a write fails. */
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
    this.#next = new PendingGroupWrite()
    this.#retryAtMs = null
    const byPlace = Map.groupBy(batch.changes.values(), ({ place }) => place)
    const records = order.flatMap(place => byPlace.get(place) ?? []).map(({ record }) => record)
    step.write(records, (later, error) => this.#written(later, batch, error))
  }

  /** Fails all waiters with `error`. */
  refuse(step: Step, error: KafkaErrorName): void {
    for (const batch of [this.#underWay, this.#next])
      for (const waiter of batch?.waiters.splice(0) ?? []) waiter(step, error)
  }

  #written(step: Step, batch: PendingGroupWrite, error: KafkaErrorName): void {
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

  #putBack(failed: PendingGroupWrite): void {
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
