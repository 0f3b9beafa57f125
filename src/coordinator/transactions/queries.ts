/** Read-only queries about transactions, for admin requests and partition leaders. */
import type { EndedTransaction } from '../../objects/holes.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { TransactionCommitHistory } from './commit-history.ts'
import { eachPartition, hasPartition } from './partition-sets.ts'
import type { DescribedTransaction, ListedTransaction, ListFilter, TopicPartition } from './requests.ts'
import { isDecided, type Transaction } from './state.ts'
import type { StoredTransaction } from './transaction-record.ts'

export type TransactionView = Pick<Transaction, 'transactionalId' | 'stored' | 'writing'>

/**
 * For a decided transaction, lists only the partitions that have no marker yet. `error` is returned if nothing is
 * stored for the id.
 */
export function describeTransaction(
  transactionalId: string,
  transaction: Transaction | null,
  error: KafkaErrorName,
): DescribedTransaction {
  const stored = transaction === null || isLeaving(transaction) ? null : transaction.stored
  if (transaction === null || stored === null) {
    const nothing = { state: '', timeoutMs: 0, startMs: 0, producerId: 0, producerEpoch: 0, partitions: [] } as const
    return { error, transactionalId, ...nothing }
  }
  const { state, timeoutMs, startMs, producerId, producerEpoch } = stored
  const partitions = [...eachPartition(isDecided(transaction) ? transaction.unmarked : stored.partitions)]
  return { error: 'NONE', transactionalId, state, timeoutMs, startMs, producerId, producerEpoch, partitions }
}

/** Whether the transaction's tombstone is being written. */
function isLeaving({ writing }: TransactionView): boolean {
  return writing !== null && writing.value === null
}

export function isListed(filter: ListFilter, nowMs: number): (transaction: TransactionView) => boolean {
  const states = new Set(filter.states)
  const producerIds = new Set(filter.producerIds)
  const { durationMs, pattern } = filter
  return transaction => {
    const { stored, transactionalId } = transaction
    if (stored === null || isLeaving(transaction)) return false
    if (states.size > 0 && !states.has(stored.state)) return false
    if (producerIds.size > 0 && !producerIds.has(stored.producerId)) return false
    if (durationMs >= 0 && nowMs - stored.startMs < durationMs) return false
    return pattern === null || pattern.matches(transactionalId)
  }
}

/**
 * A partition of `__transaction_state`, with the leader epoch in which the requester believes that the receiving node
 * leads it.
 */
export interface LedLog {
  readonly index: number
  readonly leaderEpoch: number
}

/** An open transaction, as the leader of one of its partitions describes it to the coordinators. */
export type OpenInPartition = EndedTransaction & TopicPartition

export interface TransactionStatus {
  /** The transaction's timeout if its coordinator is going to end it in that partition; otherwise -1. */
  readonly timeoutMs: number
  readonly isCommitted: boolean
}

/**
 * Returns the coordinator's view of each transaction that a partition leader reports in `open`, in order: whether the
 * coordinator will still end it, and whether it was committed.
 */
export function statusesOf(
  transactions: Iterable<TransactionView>,
  open: readonly OpenInPartition[],
): TransactionStatus[] {
  const wanted = byProducerId(transactions, open)
  return open.map(one => {
    const stored = wanted.get(one.producerId) ?? null
    if (stored === null) return { timeoutMs: -1, isCommitted: false }
    // A coordinator with an earlier producer epoch cannot end the transaction, because the partition would refuse its
    // marker.
    const isCurrent = stored.producerId !== one.producerId || stored.producerEpoch >= one.producerEpoch
    if (isCurrent && hasPartition(stored.partitions, one)) return { timeoutMs: stored.timeoutMs, isCommitted: false }
    const commits = new TransactionCommitHistory()
    commits.note(stored)
    return { timeoutMs: -1, isCommitted: commits.has(one) }
  })
}

/** A transaction that a restore left open. Only a restore from backups names its partition. */
export type LeftOpen = EndedTransaction & Partial<TopicPartition>

/**
 * Whether the coordinator is about to write each transaction's commit marker. After a restore from backups, a partition
 * does not know when its transaction was open, which would identify it with transaction version 1.
 */
export function areCommitting(transactions: Iterable<TransactionView>, left: readonly LeftOpen[]): boolean[] {
  const wanted = byProducerId(transactions, left)
  return left.map(({ producerId, producerEpoch, topic = '', partition = -1 }) => {
    const stored = wanted.get(producerId)
    if (stored?.state !== 'PrepareCommit' || !hasPartition(stored.partitions, { topic, partition })) return false
    if (stored.version < 2) return stored.producerId === producerId && stored.producerEpoch === producerEpoch
    const commits = new TransactionCommitHistory()
    commits.note(stored)
    return commits.has({ producerId, producerEpoch, openMs: 0 })
  })
}

/** Whether each transaction is its producer's ongoing one, as far as its partition and epoch tell. */
export function areOngoing(transactions: Iterable<TransactionView>, left: readonly LeftOpen[]): boolean[] {
  const wanted = byProducerId(transactions, left)
  return left.map(({ producerId, producerEpoch, topic = '', partition = -1 }) => {
    const stored = wanted.get(producerId)
    if (stored?.state !== 'Ongoing' || !hasPartition(stored.partitions, { topic, partition })) return false
    return stored.producerId === producerId && stored.producerEpoch === producerEpoch
  })
}

function byProducerId(transactions: Iterable<TransactionView>, open: readonly EndedTransaction[]) {
  const wanted = new Map<number, StoredTransaction | null>(open.map(({ producerId }) => [producerId, null]))
  for (const { stored } of transactions) {
    if (stored === null) continue
    for (const id of [stored.producerId, stored.previousProducerId]) if (wanted.has(id)) wanted.set(id, stored)
  }
  return wanted
}

export function listed({ transactionalId, stored }: TransactionView): ListedTransaction {
  const { producerId, state } = stored as StoredTransaction
  return { transactionalId, producerId, transactionState: state }
}
