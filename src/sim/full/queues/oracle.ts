/**
 * Checks a queue against what its clients saw. Times are the simulator's. Two deliveries of one partition are ordered by their owner
 * epochs and lock ids; where a share consumer knows neither, only by time.
 */

export interface Job {
  readonly serial: number
  readonly key: string | null
  /** 0 without a delay. */
  readonly dueMs: number
  /** No worker may get it before: for a transaction, the time at which its commit was sent. */
  visibleFromMs: number
}

/** One copy of a job in the log. A retry of a producer may store a second one. */
export interface Stored {
  readonly job: Job
  readonly partition: number
  readonly offset: number
}

export interface Delivery extends Stored {
  /** The leader locked the record between these times. */
  readonly askedMs: number
  readonly lockedMs: number
  readonly ownerEpoch: number | null
  readonly lockId: number | null
  readonly count: number
  /** Nobody else may get the record or its key before: the lock's earliest end, or when the worker let go. */
  heldUntilMs: number
  end: End | null
}

export interface End {
  readonly type: 'accept' | 'release' | 'reject'
  readonly sentMs: number
  /** The least wait that a release asks for. */
  readonly delayMs: number
  confirmedMs: number | null
}

export interface Letter {
  /** Null if the letter has no copy of the record. */
  readonly serial: number | null
  readonly partition: number
  readonly offset: number
  readonly writtenMs: number
}

/** An operator's action that brings finished records back: all of them, or those with a dead letter. */
export interface Revival {
  readonly of: 'all' | 'dead'
  readonly beganMs: number
  /** It takes no effect after this. */
  endedMs: number
}

export interface QueueRules {
  readonly isOrdered: boolean
  readonly deliveryLimit: number
}

export interface Violation {
  readonly kind: string
  readonly text: string
}

/** Wall times are whole milliseconds. */
const roundingMs = 2

export class QueueOracle {
  readonly jobs: Job[] = []
  readonly deliveries: Delivery[] = []
  readonly revivals: Revival[] = []
  /** A restore may have lost letters from before this time. */
  lettersLostMs = Number.NEGATIVE_INFINITY
  readonly #rules: QueueRules

  constructor(rules: QueueRules) {
    this.#rules = rules
  }

  /** The records of the log that no worker has accepted at their last delivery. */
  unaccepted(log: readonly Stored[]): Stored[] {
    const byRecord = Map.groupBy(this.deliveries, nameOf)
    return log.filter(record => {
      const all = byRecord.get(nameOf(record)) ?? []
      return !all.some(one => one.end?.type === 'accept' && !all.some(other => isAfter(other, one)))
    })
  }

  /** `log` and `letters` are what the two topics hold at the end. */
  *violations(log: readonly Stored[], letters: readonly Letter[]): Generator<Violation> {
    const lettersAt = Map.groupBy(letters, ({ partition, offset }) => `${partition} ${offset}`)
    const diedMs = ({ job, partition, offset }: Stored) => {
      const own = lettersAt.get(`${partition} ${offset}`)?.filter(({ serial }) => (serial ?? job.serial) === job.serial)
      return Math.min(...(own ?? []).map(({ writtenMs }) => writtenMs))
    }
    for (const delivery of this.deliveries) yield* this.#checkOne(delivery)
    for (const [former, later] of pairsOf(this.deliveries, nameOf)) {
      if (isHeld(former, later)) yield violation('two locks on a record', former, later)
      if (!this.#mayBeRevived(diedMs(later), former.askedMs, later.lockedMs)) yield* checkRepeat(former, later)
      const acceptedMs = later.end?.type === 'accept' ? later.end.confirmedMs : null
      if (acceptedMs === null || acceptedMs >= former.askedMs) continue
      if (!this.#mayBeRevived(diedMs(later), later.askedMs, former.lockedMs))
        yield violation('former owner delivers an accepted job', later, former)
    }
    if (this.#rules.isOrdered) yield* this.#checkKeys(log, diedMs)
  }

  *#checkOne(delivery: Delivery): Generator<Violation> {
    const { job, lockedMs, count } = delivery
    if (lockedMs < job.visibleFromMs) yield violation('uncommitted job delivered', delivery)
    if (lockedMs + roundingMs < job.dueMs) yield violation('job delivered early', delivery)
    if (count > this.#rules.deliveryLimit) yield violation('delivery limit exceeded', delivery)
  }

  *#checkKeys(log: readonly Stored[], diedMs: (record: Stored) => number): Generator<Violation> {
    const keyed = this.deliveries.filter(({ job }) => job.key !== null)
    for (const [former, later] of pairsOf(keyed, keyOf))
      if (former.offset !== later.offset && isHeld(former, later)) yield violation('two locks on a key', former, later)
    // A record that was deleted may have freed its key without a worker.
    const byRecord = Map.groupBy(keyed, nameOf)
    const deliveriesOf = (record: Stored) => byRecord.get(nameOf(record)) ?? []
    for (const records of Map.groupBy(log, keyOf).values()) {
      for (const [at, next] of records.entries()) {
        const previous = records[at - 1]
        if (previous === undefined || previous.job.key === null) continue
        const deadMs = Math.min(diedMs(previous), diedMs(next))
        const earlier = deliveriesOf(previous)
        for (const delivery of deliveriesOf(next)) {
          const hasEnded = earlier.some(one => this.#mayHaveEnded(one, delivery.lockedMs))
          if (!hasEnded && diedMs(previous) > delivery.lockedMs + roundingMs)
            yield violation('key out of order', delivery)
          for (const again of earlier.filter(one => isAfter(one, delivery)))
            if (!this.#mayBeRevived(deadMs, delivery.askedMs, again.lockedMs, true))
              yield violation('key out of order', delivery, again)
        }
      }
    }
  }

  /** A death counts only where its letter may be lost. Otherwise the letter must show it. */
  #mayHaveEnded({ end, count, lockedMs }: Delivery, byMs: number): boolean {
    const type = end !== null && end.sentMs <= byMs ? end.type : null
    if (type === 'accept') return true
    return byMs < this.lettersLostMs && lockedMs <= byMs && (type === 'reject' || count >= this.#rules.deliveryLimit)
  }

  /** `staysBehind`: a retried record waits behind its key, however long ago the retry was. */
  #mayBeRevived(diedMs: number, fromMs: number, toMs: number, staysBehind = false): boolean {
    return this.revivals.some(({ of, beganMs, endedMs }) => {
      if (beganMs > toMs || (of === 'dead' && diedMs > endedMs)) return false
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

/** A new owner voids all locks. */
function isHeld(former: Delivery, later: Delivery): boolean {
  return former.ownerEpoch === later.ownerEpoch && later.lockedMs < former.heldUntilMs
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
