/**
 * Handles completed writes, and the work that the coordinator starts without a request: markers, completion, timeouts
 * and expiry.
 */
import { unreachable } from '../../base/invariant.ts'
import type { TransactionNews } from '../../engine/api/events.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { decided, identityAfter } from './end.ts'
import type { RequestNumber } from './events.ts'
import { copyOf, noPartitions, takePartition } from './partition-sets.ts'
import type { TopicPartition } from './requests.ts'
import { type AfterWrite, isDecided, type Transaction } from './state.ts'
import { respond, respondWithIdentity, type StepContext, write } from './step-context.ts'
import type { StoredTransaction } from './transaction-record.ts'

/** The retry delay for a failed write that the coordinator started itself (a completion or an abort). */
const retryMs = 1_000

/** Handles the outcome of the write in flight. */
export function settle(context: StepContext, error: KafkaErrorName): void {
  const { transaction } = context
  const { writing } = transaction
  if (writing === null) return
  transaction.writing = null
  if (error !== 'NONE') {
    refuse(context, writing.then, forClient(error))
    // A new producer retries its own request. Until then, the ongoing transaction keeps its timeout.
    const isOwn = writing.then.of === 'completion' || (writing.then.of === 'fence' && writing.then.request === null)
    if (isOwn) transaction.deadlineMs = context.at.monotonicMs + retryMs
    return
  }
  const before = transaction.stored
  transaction.stored = writing.value
  transaction.isTorn = false
  if (before?.state !== 'Ongoing' || writing.value?.state !== 'Ongoing') startClock(context)
  // Respond to the client before sending markers, because a durable decision is final.
  fulfil(context, writing.then)
  if (isDecided(transaction)) mark(context)
}

function fulfil(context: StepContext, then: AfterWrite): void {
  switch (then.of) {
    case 'init':
    case 'add':
    case 'end':
      respond(context, then.request, then.answer)
      return
    case 'fence':
      context.effects.push({ do: 'tell', news: then.news })
      if (then.request !== null) respondWithIdentity(context, then.request, 'CONCURRENT_TRANSACTIONS')
      return
    case 'expiry':
      context.effects.push({ do: 'tell', news: { of: 'expired' } })
      return
    case 'completion':
      return
    default:
      unreachable(then)
  }
}

/** Fails the request that waits for a write that will not complete. */
export function refuse(context: StepContext, then: AfterWrite, error: KafkaErrorName): void {
  switch (then.of) {
    case 'add':
      respond(context, then.request, { errors: then.answer.errors.map(() => error) })
      return
    case 'init':
    case 'end':
      respondWithIdentity(context, then.request, error)
      return
    case 'fence':
      if (then.request !== null) respondWithIdentity(context, then.request, error)
      return
    case 'completion':
    case 'expiry':
      return
    default:
      unreachable(then)
  }
}

/**
 * Maps a log error to the error that makes the client react correctly:
 * - COORDINATOR_NOT_AVAILABLE: retry soon. This includes a full disk, which an operator will fix.
 * - NOT_COORDINATOR: find the new coordinator.
 * - UNKNOWN_SERVER_ERROR: give up, because a record that is too large now will be too large on a retry.
 */
function forClient(error: KafkaErrorName): KafkaErrorName {
  if (error === 'MESSAGE_TOO_LARGE') return 'UNKNOWN_SERVER_ERROR'
  return error === 'NOT_LEADER_OR_FOLLOWER' ? 'NOT_COORDINATOR' : 'COORDINATOR_NOT_AVAILABLE'
}

/** Sends the markers of a decided transaction to all of its partitions. */
function mark(context: StepContext): void {
  const { transaction, effects } = context
  const { producerId, producerEpoch, state, partitions, version } = transaction.stored as StoredTransaction
  transaction.unmarked = copyOf(partitions)
  const isCommit = state === 'PrepareCommit'
  if (partitions.size > 0) {
    effects.push({
      do: 'mark',
      decision: { producerId, producerEpoch, isCommit, transactionVersion: version },
      partitions,
    })
  }
  completeWhenMarked(context)
}

export function marked({ transaction }: StepContext, partition: TopicPartition): void {
  takePartition(transaction.unmarked, partition)
}

export function completeWhenMarked(context: StepContext): void {
  const { transaction, at } = context
  const { stored, unmarked, writing } = transaction
  if (stored === null || !isDecided(transaction) || unmarked.size > 0 || writing !== null) return
  const next = identityAfter(stored)
  const value: StoredTransaction = {
    ...stored,
    ...next,
    state: stored.state === 'PrepareCommit' ? 'CompleteCommit' : 'CompleteAbort',
    previousProducerId: next.producerId === stored.producerId ? stored.previousProducerId : stored.producerId,
    nextProducerId: -1,
    partitions: noPartitions,
    updatedMs: at.nowMs,
  }
  write(context, value, { of: 'completion' })
}

/**
 * Aborts an ongoing transaction with a higher epoch, so that its producer can no longer write. The producer gets the
 * new epoch when it calls InitProducerId again.
 */
export function fence(
  context: StepContext,
  stored: StoredTransaction,
  request: RequestNumber | null,
  news: TransactionNews,
): void {
  const value = decided(stored, false, true, context.at.nowMs, null)
  write(context, value, { of: 'fence', request, news })
}

/** Resumes the transaction after the whole log has been replayed. */
export function loaded(context: StepContext, isTorn: boolean): void {
  const { transaction, at } = context
  const { stored } = transaction
  if (isDecided(transaction)) {
    mark(context)
  } else if (stored?.state === 'Ongoing') {
    transaction.isTorn = isTorn
    if (isTorn) abortUnasked(context, stored)
    // Clamped, so that a wall clock that was set back does not extend the timeout.
    const leftMs = Math.min(Math.max(stored.startMs + stored.timeoutMs - at.nowMs, 0), stored.timeoutMs)
    transaction.deadlineMs = at.monotonicMs + (at.isInDoubt === true ? stored.timeoutMs : leftMs)
  }
}

export function onTime(context: StepContext): void {
  const { transaction, at } = context
  const { stored, writing, deadlineMs } = transaction
  if (stored === null || writing !== null || at.monotonicMs < deadlineMs) return
  transaction.deadlineMs = Number.POSITIVE_INFINITY
  if (stored.state === 'Ongoing') abortUnasked(context, stored)
  else completeWhenMarked(context)
}

function abortUnasked(context: StepContext, stored: StoredTransaction): void {
  const { producerId, producerEpoch, timeoutMs } = stored
  const why = context.transaction.isTorn ? ({ of: 'torn' } as const) : ({ of: 'timed out', timeoutMs } as const)
  fence(context, stored, null, { ...why, producerId, producerEpoch })
}

function startClock({ transaction, at }: StepContext): void {
  const { stored } = transaction
  transaction.deadlineMs = stored?.state === 'Ongoing' ? at.monotonicMs + stored.timeoutMs : Number.POSITIVE_INFINITY
}

export function expire(context: StepContext): void {
  const { transaction, at } = context
  if (at.nowMs < (expiryMs(transaction) ?? Number.POSITIVE_INFINITY)) return
  write(context, null, { of: 'expiry' })
}

/** When an idle transactional id expires, by the wall clock. Null if the id is not idle. */
export function expiryMs(transaction: Transaction): number | null {
  const { stored, writing, settings } = transaction
  const isIdle = stored !== null && stored.state !== 'Ongoing' && !isDecided(transaction) && writing === null
  return isIdle ? stored.updatedMs + settings.expirationMs : null
}
