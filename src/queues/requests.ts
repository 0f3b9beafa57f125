/** The rules for a consumer's requests to a queue: which records a take gets, and which acknowledgements are valid. */
import { type DeliveryStates, deliveryCountMax } from './details.ts'
import { none } from './offset-set.ts'
import type { ReadyOffsets } from './ready.ts'
import { takeLimit } from './retries.ts'
import type { Acknowledgement, AcquiredRange, AcquireRequest, Acquisition } from './types.ts'

interface Supply {
  readonly ready: ReadyOffsets
  readonly details: DeliveryStates
  /** How many more records may be locked. */
  readonly freeLockCount: number
  readonly deliveryLimit: number
  /** Whether the take's batches may be out of offset order. */
  readonly reorders: boolean
}

export function choose(take: AcquireRequest, supply: Supply): Omit<Acquisition, 'lockId'> {
  const { batches, countMax, wholeBatches, rulesOf } = take
  const { details, freeLockCount, reorders } = supply
  const ready = supply.ready.all
  const acquired: AcquiredRange[] = []
  let count = 0
  let limit = Math.min(freeLockCount, take.permitted ?? none, wholeBatches ? none : countMax)
  let at = 0
  for (const batch of batches) {
    if (count >= countMax) break
    if (reorders) at = 0
    for (at = ready.next(Math.max(at, batch.from)); at < batch.to && count < limit; at = ready.next(at)) {
      const end = rulesOf === undefined ? Math.min(batch.to, at + limit - count) : at + 1
      const run = details.runAt(at, ready.nextAbsent(at, end))
      const rules = rulesOf?.(at, batch)
      const deliveryLimit = rules?.deliveryLimit ?? supply.deliveryLimit
      // Counted ahead, an only attempt would be lost to another record's crash.
      const allowed =
        take.storesCountFirst && deliveryLimit === 1 ? 0 : takeLimit(run.deliveryCount, deliveryLimit, countMax)
      // This record has failed often, so it may only be delivered with few others. Leave it to start a later, smaller
      // `take`.
      if (allowed !== none && count >= Math.max(allowed, 1)) return { acquired, count, alone: false }
      limit = Math.min(limit, Math.max(allowed, 1))
      const to = Math.min(run.to, at + limit - count)
      const deliveryCount = Math.min(run.deliveryCount + 1, deliveryCountMax)
      const last = acquired.at(-1)
      if (rules !== undefined) acquired.push({ from: at, to, deliveryCount, rules })
      else if (last?.to === at && last.deliveryCount === deliveryCount && last.rules === undefined)
        acquired[acquired.length - 1] = { ...last, to }
      else acquired.push({ from: at, to, deliveryCount })
      count += to - at
      at = to
      if (allowed === 0) return { acquired, count, alone: true }
    }
  }
  return { acquired, count, alone: false }
}

const types: ReadonlySet<string> = new Set(['accept', 'release', 'reject', 'renew', 'gap', 'giveBack', 'postpone'])

export function areValid(acknowledgements: readonly Acknowledgement[]): boolean {
  let end = 0
  for (const { from, to, type, delayMs = 0 } of acknowledgements) {
    if (!Number.isInteger(from) || !Number.isInteger(to) || from < end || to <= from) return false
    if (!types.has(type) || !Number.isFinite(delayMs) || delayMs < 0) return false
    end = to
  }
  return true
}
