/**
 * Handles EndTxn. The client gets its response as soon as the decision is durable; the markers follow.
 *
 * With `transaction.version` 2 the marker has a higher epoch than the transaction's records, and the next transaction
 * uses that epoch. Delayed requests therefore cannot enter the next transaction, and an EndTxn with the previous epoch
 * is a retry.
 */
import { invariant } from '../../base/invariant.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { RequestNumber } from './events.ts'
import type { EndRequest, ProducerIdentity } from './requests.ts'
import { epochMax, isExhausted } from './state.ts'
import { none, respondWithIdentity, type StepContext, write } from './step-context.ts'
import type { StoredTransaction } from './transaction-record.ts'

export function end(context: StepContext, request: RequestNumber, asked: EndRequest, freshId: number | null): void {
  const { stored, writing, isTorn } = context.transaction
  if (stored === null) {
    respondWithIdentity(context, request, writing === null ? 'INVALID_PRODUCER_ID_MAPPING' : 'CONCURRENT_TRANSACTIONS')
    return
  }
  const outcome = asked.raisesEpoch ? judge(stored, asked) : judgeByEpoch(stored, asked)
  if (outcome === 'decide') {
    if (writing !== null || isTorn) respondWithIdentity(context, request, 'CONCURRENT_TRANSACTIONS')
    else decide(context, request, asked, stored, freshId)
  } else if (outcome === 'NONE') {
    respondWithIdentity(context, request, 'NONE', asked.raisesEpoch ? stored : none)
  } else {
    // The request may be a retry of the decision that is being written. It then succeeds once that write is durable.
    respondWithIdentity(context, request, writing === null ? outcome : 'CONCURRENT_TRANSACTIONS')
  }
}

type Judgement = 'decide' | KafkaErrorName

/** Validates an EndTxn under `transaction.version` 2. */
function judge(stored: StoredTransaction, asked: EndRequest): Judgement {
  const { isCommit } = asked
  if (followsDecided(stored, asked)) return 'CONCURRENT_TRANSACTIONS'
  const isRepeated = repeats(stored, asked)
  if (asked.producerId !== stored.producerId && !isRepeated) return 'INVALID_PRODUCER_ID_MAPPING'
  // The maximum epoch is never given to a producer or sent in a response.
  if (stored.producerEpoch === epochMax && !isDecidedState(stored)) return 'PRODUCER_FENCED'
  const isPresent = asked.producerId === stored.producerId && asked.producerEpoch === stored.producerEpoch
  switch (stored.state) {
    case 'Ongoing':
      return isPresent ? 'decide' : 'PRODUCER_FENCED'
    case 'Empty':
      if (!isPresent) return 'PRODUCER_FENCED'
      return isCommit ? 'INVALID_TXN_STATE' : 'decide'
    case 'PrepareCommit':
    case 'PrepareAbort':
      if (!isRepeated) return 'PRODUCER_FENCED'
      return isCommit === (stored.state === 'PrepareCommit') ? 'CONCURRENT_TRANSACTIONS' : 'INVALID_TXN_STATE'
    case 'CompleteCommit':
    case 'CompleteAbort':
      if (isRepeated) return isCommit === (stored.state === 'CompleteCommit') ? 'NONE' : 'INVALID_TXN_STATE'
      if (!isPresent) return 'PRODUCER_FENCED'
      // Aborting an empty transaction is allowed, because the producer may not know whether any of its writes arrived.
      return isCommit ? 'INVALID_TXN_STATE' : 'decide'
  }
}

function isDecidedState({ state }: StoredTransaction): boolean {
  return state === 'PrepareCommit' || state === 'PrepareAbort'
}

/**
 * Whether the EndTxn is for the producer's next transaction while the previous one is still in PrepareCommit or
 * PrepareAbort. This happens because the producer learns its next id and epoch before the markers are written.
 */
function followsDecided(stored: StoredTransaction, { producerId, producerEpoch }: ProducerIdentity): boolean {
  if (!isDecidedState(stored) || producerEpoch === epochMax) return false
  const next = identityAfter(stored)
  return producerId === next.producerId && producerEpoch === next.producerEpoch
}

/** Whether the request is a retry: the producer ended the latest transaction and missed the response. */
function repeats(stored: StoredTransaction, { producerId, producerEpoch }: ProducerIdentity): boolean {
  if (producerId === stored.producerId) return producerEpoch === stored.producerEpoch - 1
  return producerId === stored.previousProducerId && producerEpoch === epochMax - 1 && stored.producerEpoch === 0
}

/**
 * Validates an EndTxn before `transaction.version` 2. The producer keeps its epoch, so a retry looks the same as a new
 * request.
 */
function judgeByEpoch(stored: StoredTransaction, asked: EndRequest): Judgement {
  if (asked.producerId !== stored.producerId) return 'INVALID_PRODUCER_ID_MAPPING'
  if (asked.producerEpoch !== stored.producerEpoch || asked.producerEpoch === epochMax) return 'PRODUCER_FENCED'
  switch (stored.state) {
    case 'Ongoing':
      return 'decide'
    case 'Empty':
      return 'INVALID_TXN_STATE'
    case 'PrepareCommit':
    case 'PrepareAbort':
      return asked.isCommit === (stored.state === 'PrepareCommit') ? 'CONCURRENT_TRANSACTIONS' : 'INVALID_TXN_STATE'
    case 'CompleteCommit':
    case 'CompleteAbort':
      return asked.isCommit === (stored.state === 'CompleteCommit') ? 'NONE' : 'INVALID_TXN_STATE'
  }
}

function decide(
  context: StepContext,
  request: RequestNumber,
  { isCommit, raisesEpoch }: EndRequest,
  stored: StoredTransaction,
  freshId: number | null,
): void {
  const needsId = raisesEpoch && isExhausted(stored.producerEpoch)
  if (needsId && freshId === null) {
    respondWithIdentity(context, request, 'CONCURRENT_TRANSACTIONS')
    return
  }
  const value = decided(stored, isCommit, raisesEpoch, context.at.nowMs, needsId ? freshId : null)
  const next = raisesEpoch ? identityAfter(value) : none
  write(context, value, { of: 'end', request, answer: { error: 'NONE', ...next } })
}

export function decided(
  stored: StoredTransaction,
  isCommit: boolean,
  raisesEpoch: boolean,
  nowMs: number,
  nextProducerId: number | null,
): StoredTransaction {
  invariant(stored.producerEpoch < epochMax, 'a producer has an epoch that can be raised')
  return {
    ...stored,
    state: isCommit ? 'PrepareCommit' : 'PrepareAbort',
    producerEpoch: stored.producerEpoch + (raisesEpoch ? 1 : 0),
    formerEpoch: raisesEpoch ? stored.producerEpoch : stored.formerEpoch,
    nextProducerId: nextProducerId ?? -1,
    startMs: stored.state === 'Ongoing' ? stored.startMs : nowMs,
    updatedMs: nowMs,
    version: raisesEpoch ? 2 : 0,
  }
}

/** The producer id and epoch that apply once a decided transaction is complete. */
export function identityAfter({ producerId, producerEpoch, nextProducerId }: StoredTransaction): ProducerIdentity {
  return nextProducerId < 0 ? { producerId, producerEpoch } : { producerId: nextProducerId, producerEpoch: 0 }
}
