/**
 * Recognizes requests that may be meant for an earlier transaction. Before `transaction.version` 2 a producer keeps its
 * epoch, so nothing in the request itself tells (docs/internals/relay.md#late-requests).
 */
import type { ProducerIdentity } from './requests.ts'
import type { StoredTransaction } from './transaction-record.ts'

/** What a client's connection proves about a request. */
export interface SentAfter {
  /** The client sent the request after this time of the cluster's clock. */
  readonly clusterMs: number
  /** Whether the connection's previous request added to a transaction of this id. */
  readonly isInTransaction: boolean
}

export interface Requester {
  readonly connection: { readonly signal: AbortSignal }
  /** Absent on a standalone broker. */
  readonly sentAfter?: (() => SentAfter) | undefined
}

/** Whether a request must be refused in this state. It is asked before each attempt of the request. */
export type IsLate = (stored: StoredTransaction, nowMs: number) => boolean

/** An EndTxn must not end a transaction that may have begun after it was sent, or that began while it waited. */
export function lateEnd(asked: ProducerIdentity, requester: Requester | null): IsLate {
  let hasWaitedForBegin = false
  return (stored, nowMs) => {
    if (!isOf(asked, stored)) return false
    hasWaitedForBegin ||= stored.state !== 'Ongoing'
    return stored.state === 'Ongoing' && (hasWaitedForBegin || beganLater(stored, requester?.sentAfter?.(), nowMs))
  }
}

/**
 * An add must not begin a transaction if it may belong to the previous one. The producer would not know of the new
 * transaction, whose timeout would fence it.
 */
export function lateAdd(asked: ProducerIdentity, requester: Requester | null): IsLate {
  return (stored, nowMs) => {
    if (!isOf(asked, stored) || (stored.state !== 'CompleteCommit' && stored.state !== 'CompleteAbort')) return false
    const sent = requester?.sentAfter?.()
    return sent?.isInTransaction === true || beganLater(stored, sent, nowMs)
  }
}

const isOf = ({ producerId, producerEpoch }: ProducerIdentity, stored: StoredTransaction) =>
  producerId === stored.producerId && producerEpoch === stored.producerEpoch

/** A start in the future comes from a clock that was set back since. No retry could be later than that. */
const beganLater = ({ startMs }: StoredTransaction, sent: SentAfter | undefined, nowMs: number) =>
  sent !== undefined && startMs > sent.clusterMs && startMs <= nowMs
