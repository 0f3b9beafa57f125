/**
 * Passes locks from one owner of a queue to the next (decision 61). The stored state may be newer than the passed
 * locks, so the new owner accepts only those that still fit it.
 */

import { deliveryCountMax } from './details.ts'
import type { UnfinishedRecords } from './records.ts'
import type { QueueState } from './state.ts'
import type { Handover, HandoverLock } from './types.ts'

/** How far the wall clocks of two owners may differ without shortening a lock. */
const skewMsMax = 5_000

/** The member that holds the locks which clients identify by receipts. No member of a share group has this id. */
export const receiptHolder = ''

/** The locks that receipts identify. A share consumer's locks end with its session, which does not survive a move. */
export function handoverLocks(records: UnfinishedRecords, ownEpoch: number, monotonicMs: number): HandoverLock[] {
  const passed: HandoverLock[] = []
  for (const { from, to, grant, deliveryCount, timeMs } of records.locks.ascending()) {
    const leftMs = Math.ceil(timeMs - monotonicMs)
    if (grant.member !== receiptHolder || leftMs <= 0) continue
    const { formerOwner: ownerEpoch = ownEpoch, lockId, rules } = grant
    const lock = { ownerEpoch, lockId, deliveryCount, leftMs, ...(rules && { rules }) }
    if (records.keyed === null) passed.push({ ...lock, from, to, key: null })
    else for (let at = from; at < to; at++) passed.push({ ...lock, from: at, to: at + 1, key: records.heldKey(at) })
  }
  return passed
}

/** The parts of the passed locks whose time has not run out, and whose delivery has no outcome in `state`. */
export function* inheritedLocks({ atMs, locks }: Handover, state: QueueState, nowMs: number): Generator<HandoverLock> {
  for (const lock of locks) {
    const leftMs = Math.min(lock.leftMs, atMs + lock.leftMs + skewMsMax - nowMs)
    if (leftMs <= 0) continue
    for (const range of state.unfinished.ranges(lock.from, lock.to))
      for (const { from, to, deliveryCount, dead } of state.details.runs(range.from, range.to))
        if (dead === null && (deliveryCount === lock.deliveryCount - 1 || deliveryCount > deliveryCountMax))
          yield { ...lock, from, to, leftMs }
  }
}
