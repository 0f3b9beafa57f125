/** Describes, lists and counts the records of a queue. Nothing here changes it. */
import type { Clock } from '../io/clock.ts'
import { assignmentOf } from './details.ts'
import type { Lock } from './locks.ts'
import { none, pageOf, pageSize } from './offset-set.ts'
import type { UnfinishedRecords } from './records.ts'
import { type QueueState, uncovered } from './state.ts'
import type { DeadCause, DeadLetter, JobStatus, ListedRange, ListedState, QueueSummary } from './types.ts'

export function statusOf(records: UnfinishedRecords, offset: number, deliveryLimit: number, clock: Clock): JobStatus {
  const { frontier, unfinished, details } = records.state
  const lock = records.locks.at(offset)
  if (lock !== undefined) {
    const isLastAttempt = lock.deliveryCount >= (lock.grant.rules?.deliveryLimit ?? deliveryLimit)
    return { state: 'locked', deliveries: lock.deliveryCount, untilMs: endOf(lock, clock), isLastAttempt }
  }
  const { deliveryCount: deliveries, dueMs: untilMs, dead } = details.runAt(offset, offset + 1)
  const as = (state: JobStatus['state']) => ({ state, deliveries, untilMs, isLastAttempt: false })
  if (!unfinished.has(offset)) return as(offset >= frontier ? 'unread' : 'finished')
  if (dead !== null) return as('dead')
  if (untilMs > 0) return as('delayed')
  return as(records.keyed === null || records.ready.all.has(offset) ? 'ready' : 'blocked')
}

const endOf = ({ timeMs }: Lock, clock: Clock) => Math.round(clock.nowMs() + Math.max(timeMs - clock.monotonicMs(), 0))

/** The records in one state from the offset `start` on, in offset order. */
export function* listed(
  records: UnfinishedRecords,
  state: ListedState,
  start: number,
  clock: Clock,
): Generator<ListedRange> {
  if (state === 'delayed') return yield* delayedFrom(records.state, start)
  if (state === 'locked') {
    for (const lock of records.locks.ascending(start)) {
      const { from, to, deliveryCount } = lock
      yield { from: Math.max(from, start), to, deliveryCount, untilMs: endOf(lock, clock) }
    }
    return
  }
  if (state === 'blocked' && records.keyed === null) return
  const ready = records.ready.all
  const set = state === 'ready' ? ready : records.state.unfinished
  for (let at = set.next(start); at !== none; ) {
    const range = { from: at, to: set.nextAbsent(at, at + pageSize) }
    for (const part of state === 'ready' ? [range] : uncovered(range, [...ready.ranges(at, range.to)]))
      for (const { from, to, deliveryCount, dueMs, dead } of records.unlockedRuns(part))
        if (dueMs === 0 && dead === null) yield { from, to, deliveryCount, untilMs: 0 }
    at = set.next(range.to)
  }
}

function* delayedFrom(state: QueueState, start: number): Generator<ListedRange> {
  for (const number of state.pageNumbers()) {
    if (number < pageOf(start)) continue
    const delayed: ListedRange[] = []
    state.details.eachRun(number, (from, to, flags, dueMs) => {
      if (dueMs === 0 || to <= start) return
      const { deliveryCount } = assignmentOf(from, to, flags, dueMs)
      delayed.push({ from: Math.max(from, start), to, deliveryCount, untilMs: dueMs })
    })
    yield* delayed
  }
}

export function lettersOf({ letters, state }: UnfinishedRecords, countMax: number): DeadLetter[] {
  const found: DeadLetter[] = []
  for (let at = letters.next(0); at !== none && found.length < countMax; at = letters.next(at + 1)) {
    const { deliveryCount, dead } = state.details.runAt(at, at + 1)
    found.push({ offset: at, deliveryCount, cause: dead as DeadCause })
  }
  return found
}

export function summaryOf(records: UnfinishedRecords, endOffset: number): QueueSummary {
  const { frontier, unfinished, details, totals } = records.state
  const unseen = Math.max(endOffset - frontier, 0)
  const locked = records.locks.offsets.size
  const idle = unfinished.size - locked - details.timedCount - details.deadCount
  const ready = records.keyed === null ? idle : records.ready.all.size
  const oldest = Math.min(
    records.ready.all.next(records.logStart),
    records.locks.offsets.next(records.logStart),
    unseen > 0 ? frontier : none,
  )
  return {
    ready: ready + unseen,
    locked,
    delayed: details.timedCount,
    blocked: idle - ready,
    deadLettersPending: details.deadCount,
    ...totals,
    lag: unfinished.size + unseen,
    startOffset: Math.min(unfinished.next(records.logStart), frontier),
    frontier,
    oldestOffset: oldest === none ? null : oldest,
  }
}
