/**
 * Checks a queue against what its clients saw. All times are simulator times. Two deliveries of one partition are
 * ordered by owner epoch and lock id. Deliveries to a share consumer, which lack those, are ordered by time.
 */
import type { JobOptions } from '../../../src/wire/job-options.ts'

export interface Job extends JobOptions {
  /** When its producer got the confirmation, if it did. */
  addedMs?: number
  readonly serial: number
  readonly key: string | null
  /** The time at which the job becomes due, or 0 if it has no delay. */
  readonly dueMs: number
  /** No worker may receive the job before this time. For a transactional job, it is when the commit was sent. */
  visibleFromMs: number
}

/** One record of a job in the log. A producer retry may store the same job twice. */
export interface Stored {
  readonly job: Job
  readonly partition: number
  readonly offset: number
}

export interface Delivery extends Stored {
  /** The leader locked the record between `askedMs` and `lockedMs`. */
  readonly askedMs: number
  readonly lockedMs: number
  readonly ownerEpoch: number | null
  readonly lockId: number | null
  readonly count: number
  /**
   * No other worker may get the record or its key before this time: the lock's earliest expiry, or when this worker
   * gave the record up.
   */
  heldUntilMs: number
  end: End | null
  /** The worker, if it runs on while its acceptances wait for a shared sync. */
  sharingWorker?: string
}

export interface End {
  readonly type: 'accept' | 'release' | 'reject'
  readonly sentMs: number
  /** The minimum redelivery delay that a release requests. */
  readonly delayMs: number
  confirmedMs: number | null
}

export interface Letter {
  /** The job's serial number, or null if the dead letter does not include the record. */
  readonly serial: number | null
  readonly partition: number
  readonly offset: number
  readonly writtenMs: number
}

/** An operator's action that brings finished records back: all of them, or those with a dead letter. */
export interface Revival {
  readonly of: 'all' | 'dead'
  readonly beganMs: number
  /** The action cannot take effect after this time. */
  endedMs: number
}

/** A request to cancel the record at an offset, which may have taken effect. */
export interface Cancellation {
  readonly partition: number
  readonly offset: number
  /** When the queue confirmed that it has cancelled the record. */
  readonly confirmedMs: number | null
}

export interface QueueRules {
  readonly isOrdered: boolean
  readonly keyConcurrency?: number
  readonly deliveryLimit: number
  /** True if leaders change only by plan, so that every lock with a receipt must outlast its owner. */
  readonly keepsLocks?: boolean
  /** True if leaders can always read to the end of their partitions, and no response is lost. */
  readonly keepsPriorities?: boolean
  /** Whether to check that keys take turns. This needs the conditions of `keepsPriorities`, and no priorities. */
  readonly keepsTurns?: boolean
}

export interface Violation {
  readonly kind: string
  readonly text: string
}

/** Tolerance for wall-clock times, which are whole milliseconds. */
const roundingMs = 2
/** The manual's promise: so many finished jobs of a worker may come again after a crash. */
const repeatedMax = 16

export class QueueOracle {
  readonly jobs: Job[] = []
  readonly deliveries: Delivery[] = []
  readonly revivals: Revival[] = []
  readonly cancellations: Cancellation[] = []
  /** A restore may have lost the dead letters written before this time. */
  lettersLostMs = Number.NEGATIVE_INFINITY
  readonly #rules: QueueRules

  constructor(rules: QueueRules) {
    this.#rules = rules
  }

  /** Returns the records of `log` whose last delivery was not accepted. */
  unaccepted(log: readonly Stored[]): Stored[] {
    const byRecord = Map.groupBy(this.deliveries, nameOf)
    return log.filter(record => {
      const all = byRecord.get(nameOf(record)) ?? []
      if (this.#cancellationsOf(record).length > 0) return false
      return !all.some(one => one.end?.type === 'accept' && !all.some(other => isAfter(other, one)))
    })
  }

  /** Yields all violations. `log` and `letters` are the final contents of the jobs topic and the dead-letter topic. */
  *violations(log: readonly Stored[], letters: readonly Letter[]): Generator<Violation> {
    const lettersAt = Map.groupBy(letters, ({ partition, offset }) => `${partition} ${offset}`)
    const diedMs = ({ job, partition, offset }: Stored) => {
      const own = lettersAt.get(`${partition} ${offset}`)?.filter(({ serial }) => (serial ?? job.serial) === job.serial)
      return Math.min(...(own ?? []).map(({ writtenMs }) => writtenMs))
    }
    for (const delivery of this.deliveries) {
      yield* this.#checkOne(delivery)
      const cancelledMs = Math.min(...this.#cancellationsOf(delivery).flatMap(({ confirmedMs }) => confirmedMs ?? []))
      if (cancelledMs < delivery.askedMs && !this.#mayBeRevived(diedMs(delivery), 0, delivery.lockedMs))
        yield violation('cancelled job delivered', delivery)
    }
    for (const [former, later] of pairsOf(this.deliveries, nameOf)) {
      if (this.#isHeld(former, later)) yield violation('two locks on a record', former, later)
      // No retry brings an accepted job back, whatever letters it has.
      const deadMs = former.end?.type === 'accept' ? null : diedMs(later)
      if (!this.#mayBeRevived(deadMs, former.askedMs, later.lockedMs)) yield* checkRepeat(former, later)
      const acceptedMs = later.end?.type === 'accept' ? later.end.confirmedMs : null
      if (acceptedMs === null || acceptedMs >= former.askedMs) continue
      if (!this.#mayBeRevived(diedMs(later), later.askedMs, former.lockedMs))
        yield violation('former owner delivers an accepted job', later, former)
    }
    for (const lost of this.lostAcceptances())
      if (lost.length > repeatedMax) yield violation('too many finished jobs came again', ...lost)
    if (this.#rules.isOrdered) yield* this.#checkKeys(log, diedMs)
    if (this.#rules.keepsPriorities) yield* this.#checkPriorities()
    if (this.#rules.keyConcurrency) yield* this.#checkKeyLimit(this.#rules.keyConcurrency)
    if (this.#rules.keepsTurns) yield* this.#checkTurns()
  }

  /**
   * For each worker with shared syncs and each owner, the jobs that it had finished and a later owner delivered again.
   * Owners of two partitions may fail at different times, so only a run with one partition checks a worker's total.
   */
  lostAcceptances(): Delivery[][] {
    const lost = new Set<Delivery>()
    for (const [former, later] of pairsOf(this.deliveries, nameOf))
      if (former.sharingWorker !== undefined && former.ownerEpoch !== later.ownerEpoch) lost.add(former)
    return [...Map.groupBy(lost, one => `${one.sharingWorker} ${one.partition} ${one.ownerEpoch}`).values()]
  }

  /** Checks that no job of lower priority precedes the first delivery of a job without a delay or a limited key. */
  *#checkPriorities(): Generator<Violation> {
    for (const [urgent] of Map.groupBy(this.deliveries, nameOf).values() as Iterable<[Delivery]>) {
      const { priority = 0, addedMs = Number.POSITIVE_INFINITY, dueMs, key } = urgent.job
      if (urgent.count > 1 || dueMs > 0 || (key !== null && (this.#rules.isOrdered || this.#rules.keyConcurrency)))
        continue
      for (const other of this.deliveries) {
        const isRival = other.partition === urgent.partition && other.ownerEpoch === urgent.ownerEpoch
        if (isRival && (other.job.priority ?? 0) < priority && addedMs < other.askedMs && isAfter(urgent, other))
          yield violation('urgent job passed over', other, urgent)
      }
    }
  }

  *#checkKeyLimit(limit: number): Generator<Violation> {
    const keyed = this.deliveries.filter(({ job }) => job.key !== null)
    for (const ofKey of Map.groupBy(keyed, keyOf).values())
      for (const later of ofKey) {
        const isBefore = (one: Delivery) =>
          isAfter(later, one) ||
          (later.lockId !== null && one.lockId === later.lockId && one.ownerEpoch === later.ownerEpoch)
        const held = ofKey.filter(one => one !== later && isBefore(one) && this.#isHeld(one, later))
        if (held.length >= limit) yield violation('key over its limit', ...held, later)
      }
  }

  /**
   * A job without a key or a delay is ready until its first delivery. While it is the oldest such job, each key starts
   * at most two jobs: one in the present round, and one in the next.
   */
  *#checkTurns(): Generator<Violation> {
    const seen = this.deliveries.filter(({ lockId }) => lockId !== null)
    for (const [waiting] of Map.groupBy(this.deliveries, nameOf).values() as Iterable<[Delivery]>) {
      const { addedMs = Number.POSITIVE_INFINITY, dueMs, key } = waiting.job
      if (key !== null || dueMs > 0 || waiting.count > 1 || waiting.lockId === null) continue
      const isRival = (one: Delivery) => one.partition === waiting.partition && one.ownerEpoch === waiting.ownerEpoch
      const keyless = this.deliveries.filter(one => one.job.key === null && one.partition === waiting.partition)
      const earlier = keyless.filter(
        one => one !== waiting && one.askedMs <= waiting.lockedMs && !isAfter(one, waiting),
      )
      const sinceMs = Math.max(addedMs, ...earlier.map(({ lockedMs }) => lockedMs))
      const passing = seen.filter(one => isRival(one) && sinceMs < one.askedMs && isAfter(waiting, one))
      for (const ofKey of Map.groupBy(passing, keyOf).values())
        if (ofKey.length > 2) yield violation('key missed its turn', ...ofKey, waiting)
    }
  }

  #cancellationsOf({ partition, offset }: Stored): Cancellation[] {
    return this.cancellations.filter(one => one.partition === partition && one.offset === offset)
  }

  /** Whether `former` still held its lock when `later` was delivered. After a fault, a new owner may void all locks. */
  #isHeld(former: Delivery, later: Delivery): boolean {
    const isInherited = this.#rules.keepsLocks === true && former.lockId !== null
    return (isInherited || former.ownerEpoch === later.ownerEpoch) && later.lockedMs < former.heldUntilMs
  }

  *#checkOne(delivery: Delivery): Generator<Violation> {
    const { job, lockedMs, count } = delivery
    if (lockedMs < job.visibleFromMs) yield violation('uncommitted job delivered', delivery)
    if (lockedMs + roundingMs < job.dueMs) yield violation('job delivered early', delivery)
    if (count > (job.attempts ?? this.#rules.deliveryLimit)) yield violation('delivery limit exceeded', delivery)
  }

  *#checkKeys(log: readonly Stored[], diedMs: (record: Stored) => number): Generator<Violation> {
    const keyed = this.deliveries.filter(({ job }) => job.key !== null)
    for (const [former, later] of pairsOf(keyed, keyOf))
      if (former.offset !== later.offset && this.#isHeld(former, later))
        yield violation('two locks on a key', former, later)
    // Checks key order only among records still in the log, because a deleted record may have freed its key without any
    // worker.
    const byRecord = Map.groupBy(keyed, nameOf)
    const deliveriesOf = (record: Stored) => byRecord.get(nameOf(record)) ?? []
    for (const records of Map.groupBy(log, keyOf).values()) {
      for (const [at, next] of records.entries()) {
        const previous = records[at - 1]
        if (previous === undefined || previous.job.key === null) continue
        const deadMs = Math.min(diedMs(previous), diedMs(next))
        const earlier = deliveriesOf(previous)
        for (const delivery of deliveriesOf(next)) {
          const hasEnded =
            this.#cancellationsOf(previous).length > 0 ||
            earlier.some(one => this.#mayHaveEnded(one, delivery.lockedMs))
          if (!hasEnded && diedMs(previous) > delivery.lockedMs + roundingMs)
            yield violation('key out of order', delivery)
          for (const again of earlier.filter(one => isAfter(one, delivery)))
            if (!this.#mayBeRevived(deadMs, delivery.askedMs, again.lockedMs, true))
              yield violation('key out of order', delivery, again)
        }
      }
    }
  }

  /**
   * Whether this delivery may have finished its record by `byMs`. A reject or an exhausted delivery limit counts only
   * if the dead letter may have been lost. Otherwise the dead letter must prove it.
   */
  #mayHaveEnded({ job, end, count, lockedMs }: Delivery, byMs: number): boolean {
    const type = end !== null && end.sentMs <= byMs ? end.type : null
    if (type === 'accept') return true
    return (
      byMs < this.lettersLostMs &&
      lockedMs <= byMs &&
      (type === 'reject' || count >= (job.attempts ?? this.#rules.deliveryLimit))
    )
  }

  /**
   * Whether an operator action may have revived the record between `fromMs` and `toMs`. With `staysBehind`, any earlier
   * retry counts too, because a retried record can wait behind its key indefinitely.
   */
  #mayBeRevived(diedMs: number | null, fromMs: number, toMs: number, staysBehind = false): boolean {
    return this.revivals.some(({ of, beganMs, endedMs }) => {
      if (beganMs > toMs || (of === 'dead' && (diedMs === null || diedMs > endedMs))) return false
      return endedMs >= fromMs || (of === 'dead' && staysBehind)
    })
  }
}

function* checkRepeat(former: Delivery, later: Delivery): Generator<Violation> {
  const { end } = former
  if (end?.confirmedMs == null) return
  if (end.type !== 'release') yield violation('finished job came again', former, later)
  else if (later.lockedMs + roundingMs < end.sentMs + end.delayMs) yield violation('retry too early', former, later)
  else if (later.count <= former.count) yield violation('failed delivery forgotten', former, later)
}

function isAfter(later: Delivery, former: Delivery): boolean {
  if (later.ownerEpoch === null || former.ownerEpoch === null) return false
  if (later.ownerEpoch !== former.ownerEpoch) return later.ownerEpoch > former.ownerEpoch
  if (later.lockId !== null && former.lockId !== null) return later.lockId > former.lockId
  return later.askedMs > former.lockedMs
}

function* pairsOf(deliveries: readonly Delivery[], groupOf: (one: Delivery) => string) {
  for (const group of Map.groupBy(deliveries, groupOf).values())
    for (const former of group) for (const later of group) if (isAfter(later, former)) yield [former, later] as const
}

export const nameOf = ({ job, partition, offset }: Stored): string => `job ${job.serial} at ${partition}/${offset}`

const keyOf = ({ job, partition }: Stored) => `${partition} ${job.key}`

function violation(kind: string, ...deliveries: readonly Delivery[]): Violation {
  const texts = deliveries.map(delivery => {
    const { count, ownerEpoch, lockId, lockedMs, end } = delivery
    const lock = `delivery ${count}, owner ${ownerEpoch}, lock ${lockId}, at ${Math.round(lockedMs)} ms`
    return `${nameOf(delivery)} (${lock}${end === null ? '' : `, ${end.type} at ${Math.round(end.sentMs)} ms`})`
  })
  return { kind, text: texts.join(', then ') }
}
