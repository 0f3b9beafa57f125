/**
 * Handles InitProducerId, which a producer sends at its start or to recover from an error. A higher epoch fences the
 * previous producer with this transactional id, whose ongoing transaction is aborted first.
 */

import type { RequestNumber } from './events.ts'
import { noPartitions } from './partition-sets.ts'
import type { InitRequest, ProducerIdentity } from './requests.ts'
import { epochMax, isDecided, isExhausted } from './state.ts'
import { respondWithIdentity, type StepContext, write } from './step-context.ts'
import type { StoredTransaction } from './transaction-record.ts'
import { fence } from './writes.ts'

export function init(
  context: StepContext,
  request: RequestNumber,
  asked: InitRequest,
  freshId: number | null,
  isIdOutdated: boolean,
): void {
  const { transaction } = context
  const { stored, writing, settings } = transaction
  const { present, timeoutMs } = asked
  if (timeoutMs <= 0 || timeoutMs > settings.timeoutMsMax) {
    respondWithIdentity(context, request, 'INVALID_TRANSACTION_TIMEOUT')
  } else if (writing !== null || isDecided(transaction)) {
    respondWithIdentity(context, request, 'CONCURRENT_TRANSACTIONS')
  } else if (stored !== null && present !== null && !isKnown(stored, present)) {
    respondWithIdentity(context, request, 'PRODUCER_FENCED')
  } else if (stored?.state === 'Ongoing') {
    // A request with an older epoch is stale here, not a retry: a producer that had missed the response with its new
    // epoch could not have begun the ongoing transaction.
    if (present !== null && present.producerEpoch !== stored.producerEpoch) {
      respondWithIdentity(context, request, 'PRODUCER_FENCED')
    } else {
      const { producerId, producerEpoch } = stored
      fence(context, stored, request, { of: 'replaced', producerId, producerEpoch })
    }
  } else {
    begin(context, request, asked, stored, freshId, isIdOutdated && present === null)
  }
}

/**
 * Whether the request has the current producer id and epoch, or the previous ones because the producer missed a
 * response.
 */
function isKnown(stored: StoredTransaction, { producerId, producerEpoch }: ProducerIdentity): boolean {
  const { formerEpoch } = stored
  if (producerId === stored.producerId) return producerEpoch === stored.producerEpoch || producerEpoch === formerEpoch
  return producerId === stored.previousProducerId && isExhausted(producerEpoch) && producerEpoch === formerEpoch
}

function begin(
  context: StepContext,
  request: RequestNumber,
  { present, timeoutMs }: InitRequest,
  stored: StoredTransaction | null,
  freshId: number | null,
  renewsId: boolean,
): void {
  // A producer that missed the response with its new epoch gets that epoch again. The exception is the maximum epoch,
  // which is never given to a producer: it then gets a new producer id.
  const missedAnswer =
    present !== null &&
    stored !== null &&
    stored.producerEpoch < epochMax &&
    present.producerEpoch !== stored.producerEpoch
  const isNewId = !missedAnswer && (stored === null || renewsId || isExhausted(stored.producerEpoch))
  if (isNewId && freshId === null) {
    // A new producer id is needed but none was allocated, because the state changed after the caller checked. The
    // request is retried.
    respondWithIdentity(context, request, 'CONCURRENT_TRANSACTIONS')
    return
  }
  const next = identityOf(stored, isNewId ? freshId : null, missedAnswer)
  const before = present === null || stored === null ? -1 : stored.producerEpoch
  const value: StoredTransaction = {
    ...next,
    state: 'Empty',
    formerEpoch: missedAnswer ? stored.formerEpoch : before,
    previousProducerId: isNewId ? (stored?.producerId ?? -1) : (stored?.previousProducerId ?? -1),
    nextProducerId: -1,
    timeoutMs,
    partitions: noPartitions,
    startMs: -1,
    updatedMs: context.at.nowMs,
    version: stored?.version ?? 0,
  }
  write(context, value, { of: 'init', request, answer: { error: 'NONE', ...next } })
}

function identityOf(stored: StoredTransaction | null, freshId: number | null, missedAnswer: boolean): ProducerIdentity {
  if (freshId !== null || stored === null) return { producerId: freshId ?? -1, producerEpoch: 0 }
  const { producerId, producerEpoch } = stored
  return { producerId, producerEpoch: missedAnswer ? producerEpoch : producerEpoch + 1 }
}
