/**
 * Handles AddPartitionsToTxn. A transaction's partitions are durable before its first record reaches them, so the
 * coordinator that completes the transaction knows where to send the markers.
 */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { RequestNumber } from './events.ts'
import { hasPartition, noPartitions, partitionsBytes, withPartitions } from './partition-sets.ts'
import type { AddPartitionsRequest } from './requests.ts'
import { epochMax, isDecided, type Transaction } from './state.ts'
import { respond, type StepContext, write } from './step-context.ts'
import type { StoredTransaction } from './transaction-record.ts'

export function add(context: StepContext, request: RequestNumber, asked: AddPartitionsRequest): void {
  const { transaction, at } = context
  const { partitions, verifyOnly } = asked
  const answerAll = (error: KafkaErrorName) => respond(context, request, { errors: partitions.map(() => error) })
  const refusal = refusalOf(transaction, asked)
  if (refusal !== 'NONE') {
    answerAll(refusal)
    return
  }
  const stored = transaction.stored as StoredTransaction
  const known = stored.state === 'Ongoing' ? stored.partitions : noPartitions
  if (verifyOnly) {
    const errors = partitions.map(each => (hasPartition(known, each) ? 'NONE' : 'TRANSACTION_ABORTABLE'))
    respond(context, request, { errors })
    return
  }
  if (partitions.every(each => hasPartition(known, each))) {
    answerAll('NONE')
    return
  }
  const all = withPartitions(known, partitions)
  if (partitionsBytes(all) > transaction.settings.partitionBytesMax) {
    answerAll('RECORD_LIST_TOO_LARGE')
    return
  }
  write(
    context,
    {
      ...stored,
      state: 'Ongoing',
      partitions: all,
      startMs: stored.state === 'Ongoing' ? stored.startMs : at.nowMs,
      updatedMs: at.nowMs,
      version: asked.version,
    },
    { of: 'add', request, answer: { errors: partitions.map(() => 'NONE') } },
  )
}

function refusalOf(transaction: Transaction, asked: AddPartitionsRequest): KafkaErrorName {
  const { stored, writing } = transaction
  const { producerId, producerEpoch, verifyOnly } = asked
  if (stored === null) return writing === null ? 'INVALID_PRODUCER_ID_MAPPING' : 'CONCURRENT_TRANSACTIONS'
  const isBusy = writing !== null || isDecided(transaction)
  // A producer that ended its transaction may know its next id and epoch before they are durable here.
  if (producerId !== stored.producerId) return isBusy ? 'CONCURRENT_TRANSACTIONS' : 'INVALID_PRODUCER_ID_MAPPING'
  if (producerEpoch !== stored.producerEpoch || producerEpoch === epochMax) {
    return isBusy ? 'CONCURRENT_TRANSACTIONS' : 'PRODUCER_FENCED'
  }
  // A pending add never removes partitions from the transaction, so a verify-only request need not wait for it.
  if (isDecided(transaction) || (writing !== null && !verifyOnly)) return 'CONCURRENT_TRANSACTIONS'
  if (transaction.isTorn) return 'CONCURRENT_TRANSACTIONS'
  return 'NONE'
}
