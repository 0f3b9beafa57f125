/**
 * The acquisition locks of a queue, held as offset ranges and indexed by offset, by member and by expiry time. They are
 * stored only for a handover to the next owner.
 */
import { none, OffsetSet } from './offset-set.ts'
import { type Timed, TimeHeap } from './time-heap.ts'
import type { LockHolder, Range, RetryRules } from './types.ts'

/** The fields shared by all locks that a member acquires in one `take` call. */
export interface Grant {
  readonly lockId: number
  readonly member: string
  readonly lockMs: number | undefined
  /** The wall time of the take. An inherited lock has none. */
  readonly atMs?: number
  /** The owner epoch under which an inherited lock was granted. */
  readonly formerOwner?: number
  /** The record's own retry rules. A record that has any gets its own copy of the grant. */
  readonly rules?: RetryRules | undefined
  /** Whether the stored delivery count includes this delivery. */
  readonly isCounted?: boolean
}

/** `timeMs` is the lock's expiry time on the monotonic clock. */
export interface Lock extends Timed {
  readonly from: number
  to: number
  readonly grant: Grant
  /** How often the locked records have been delivered, including this delivery. */
  readonly deliveryCount: number
}

/** The expiry time given to a lock whose member has left. Such a lock has no holder, and only waits to be released. */
export const abandonedMs = Number.NEGATIVE_INFINITY

/** The grant that keeps a lost record locked while the driver stores its final state. No receipt has this lock id. */
export const lostGrant = {
  lockId: -1,
  member: 'the holder of lost records',
  lockMs: undefined,
  isCounted: false,
} as const

/**
 * Locks are indexed in buckets of this many offsets, and no lock spans two buckets. That bounds both the search for a
 * lock and the work to release it.
 */
const bucketSize = 1024
const bucketOf = (offset: number): number => Math.floor(offset / bucketSize)
const lockBytes = 250

export class AcquisitionLocks {
  readonly offsets = new OffsetSet()
  readonly #buckets = new Map<number, Lock[]>()
  readonly #byMember = new Map<string, Set<Lock>>()
  readonly #byEnd = new TimeHeap<Lock>()
  #count = 0

  get memoryBytes(): number {
    return this.#count * lockBytes + this.offsets.memoryBytes
  }

  /** The lock that expires first. */
  get first(): Lock | undefined {
    return this.#byEnd.first
  }

  add({ from, to }: Range, grant: Grant, deliveryCount: number, endMs: number): void {
    this.offsets.add(from, to)
    for (let at = from; at < to; ) {
      const end = Math.min((bucketOf(at) + 1) * bucketSize, to)
      this.#insert({ from: at, to: end, grant, deliveryCount, timeMs: endMs, heapIndex: -1 })
      at = end
    }
  }

  at(offset: number): Lock | undefined {
    const bucket = this.#buckets.get(bucketOf(offset))
    const lock = bucket?.[positionOf(bucket, offset)]
    return lock !== undefined && lock.from <= offset ? lock : undefined
  }

  /** The locks that have not been abandoned, in offset order. */
  *ascending(start = 0): Generator<Lock> {
    for (let at = this.offsets.next(start); at !== none; ) {
      const lock = this.at(at) as Lock
      if (lock.timeMs !== abandonedMs) yield lock
      at = this.offsets.next(lock.to)
    }
  }

  /**
   * Whether the holder has locked every offset of the range. Stops at the first offset without such a lock, so a huge
   * range costs nothing extra.
   */
  areHeld(holder: LockHolder, { from, to }: Range): boolean {
    for (let at = from; at < to; ) {
      const lock = this.at(at)
      if (lock === undefined || lock.timeMs === abandonedMs) return false
      if ('member' in holder ? lock.grant.member !== holder.member : lock.grant.lockId !== holder.lockId) return false
      if ('lockId' in holder && lock.grant.formerOwner !== holder.formerOwner) return false
      at = lock.to
    }
    return true
  }

  /** Splits the lock that contains `from` at the bounds of the range, and returns the part inside the range. */
  cut(from: number, to: number): Lock {
    const whole = this.at(from) as Lock
    const lock = whole.from < from ? this.#split(whole, from) : whole
    if (lock.to > to) this.#split(lock, to)
    return lock
  }

  renew(lock: Lock, endMs: number): void {
    this.#byEnd.set(lock, endMs)
  }

  abandon(member: string): void {
    for (const lock of this.#byMember.get(member) ?? []) this.#byEnd.set(lock, abandonedMs)
  }

  delete(lock: Lock): void {
    const bucket = this.#buckets.get(bucketOf(lock.from)) as Lock[]
    if (bucket.length === 1) this.#buckets.delete(bucketOf(lock.from))
    else bucket.splice(positionOf(bucket, lock.from), 1)
    const held = this.#byMember.get(lock.grant.member) as Set<Lock>
    held.delete(lock)
    if (held.size === 0) this.#byMember.delete(lock.grant.member)
    this.#byEnd.delete(lock)
    this.offsets.delete(lock.from, lock.to)
    this.#count--
  }

  /** Splits a lock at `offset`, and returns the upper part. */
  #split(lock: Lock, offset: number): Lock {
    const { to, grant, deliveryCount, timeMs } = lock
    const upper = { from: offset, to, grant, deliveryCount, timeMs, heapIndex: -1 }
    lock.to = offset
    this.#insert(upper)
    return upper
  }

  #insert(lock: Lock): void {
    const bucket = this.#buckets.get(bucketOf(lock.from))
    if (bucket === undefined) this.#buckets.set(bucketOf(lock.from), [lock])
    else bucket.splice(positionOf(bucket, lock.from), 0, lock)
    const held = this.#byMember.get(lock.grant.member)
    if (held === undefined) this.#byMember.set(lock.grant.member, new Set([lock]))
    else held.add(lock)
    this.#byEnd.set(lock, lock.timeMs)
    this.#count++
  }
}

/** The position of the first lock that ends after `offset`. */
function positionOf(bucket: readonly Lock[], offset: number): number {
  let low = 0
  for (let high = bucket.length; low < high; ) {
    const middle = (low + high) >>> 1
    if ((bucket[middle] as Lock).to <= offset) low = middle + 1
    else high = middle
  }
  return low
}
