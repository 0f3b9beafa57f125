/** Lists the locked and the delayed records of a queue, in offset order. */
import type { Clock } from '../io/clock.ts'
import { assignmentOf } from './details.ts'
import type { AcquisitionLocks } from './locks.ts'
import { pageOf } from './offset-set.ts'
import type { QueueState } from './state.ts'
import type { Held } from './types.ts'

export function* lockedFrom(locks: AcquisitionLocks, start: number, clock: Clock): Generator<Held> {
  const wallAheadMs = clock.nowMs() - clock.monotonicMs()
  for (const { from, to, deliveryCount, timeMs } of locks.ascending(start))
    yield { from: Math.max(from, start), to, deliveryCount, untilMs: Math.round(timeMs + wallAheadMs) }
}

export function* delayedFrom(state: QueueState, start: number): Generator<Held> {
  for (const number of state.pageNumbers()) {
    if (number < pageOf(start)) continue
    const delayed: Held[] = []
    state.details.eachRun(number, (from, to, flags, dueMs) => {
      if (dueMs === 0 || to <= start) return
      const { deliveryCount } = assignmentOf(from, to, flags, dueMs)
      delayed.push({ from: Math.max(from, start), to, deliveryCount, untilMs: dueMs })
    })
    yield* delayed
  }
}
