/**
 * A hole is the placeholder for a segment that was never uploaded although later ones were: an object without records,
 * which shows readers which offsets are lost. A transaction whose other records survive may have ended in the hole. Its
 * marker is lost, so the placeholder's directory records its outcome, like the directory of any other object:
 *
 *     open before the hole ──► listed after the hole, as open or aborted: it continues
 *                          └─► not listed: committed if a coordinator's log says so, else aborted
 *
 * Directories do not list commits, and a commit marker after the hole is no evidence for this transaction. That marker
 * may end the producer's next transaction, which wrote nothing to the partition, or it may have been resent. So it may
 * also follow a transaction that was aborted in the hole.
 */
import type { LeaderEpoch, Offset, SegmentId } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import { byProducerId, type ProducerState } from '../log/producers/producers.ts'
import type { OpenRange, SegmentTransactions } from '../log/producers/transactions.ts'
import type { ObjectPart } from './object-format.ts'

export interface Hole {
  readonly partition: PartitionId
  /** The id of the lost segment. */
  readonly id: SegmentId
  readonly leaderEpoch: LeaderEpoch
  readonly base: Offset
  readonly end: Offset
  /** When the segment began. */
  readonly createdAtMs: number
}

/** What the object store has before and after a lost segment (a hole). */
export interface Sides {
  /**
   * The index entry of the uploaded range that ends where the lost offsets begin. Null if there is none or it is
   * corrupt.
   */
  readonly before: ObjectPart | null
  /** The producer state at the start of the hole, as far as it is known. */
  readonly producers: readonly ProducerState[]
  /** The index entries of the intact uploaded ranges of the next segment that has records. */
  readonly behind: readonly ObjectPart[]
}

/** A transaction whose marker may be lost. */
export interface EndedTransaction {
  readonly producerId: number
  readonly producerEpoch: number
  /**
   * A time at which the transaction was open. With older protocols, the epoch does not distinguish a producer's
   * transactions.
   */
  readonly openMs: number
}

/** The outcomes that the transaction coordinators have logged. */
export interface TransactionOutcomes {
  /** Adds whole batches from one partition of `__transaction_state`, in log order. */
  note(log: number, batches: Buffer): void
  /** Whether the coordinator's log records a commit of this transaction. False if the outcome is unknown. */
  isCommitted(ended: EndedTransaction): boolean
}

export type KnownOutcomes = Pick<TransactionOutcomes, 'isCommitted'>

export interface KnownInHole {
  readonly transactions: SegmentTransactions
  /**
   * The producers whose transaction ended in the hole, in the state that a marker at the hole's end would have left.
   */
  readonly producers: readonly ProducerState[]
  /** How many transactions with a lost marker are treated as committed, and how many as aborted. */
  readonly committed: number
  readonly aborted: number
}

/** Derives the transaction state for a range of lost offsets. `outcomes` is called only if it is needed. */
export async function knownInHole(
  hole: Hole,
  sides: Sides,
  outcomes: () => Promise<KnownOutcomes>,
): Promise<KnownInHole> {
  const { before, producers: atBase, behind } = sides
  if (before === null) return { transactions: { aborted: [], open: [] }, producers: [], committed: 0, aborted: 0 }
  const inTransaction = byProducerId(atBase.filter(({ transactionStart }) => transactionStart >= 0))
  const endedBut = (open: readonly OpenRange[]) => {
    const goOn = new Set(open.map(({ producerId }) => producerId))
    const ended = [...inTransaction.values()].filter(({ producerId }) => !goOn.has(producerId))
    return ended.map(state => ({ ...state, batches: [], transactionStart: -1 as const, unsequencedEnd: hole.end }))
  }
  // The lost offsets are the rest of a partly uploaded segment. The directory of its last object already lists the
  // outcomes of transactions whose marker is lost, and which ones continue after the segment.
  if (before.segmentId === hole.id) {
    const { aborted, open } = before
    return { transactions: { aborted, open }, producers: endedBut(open), committed: 0, aborted: 0 }
  }
  const open = before.open.filter(range => behind.some(part => isNamed(range, part)))
  const ended = before.open.filter(range => !open.includes(range))
  const known = ended.length === 0 ? null : await outcomes()
  const lastOffset = (hole.end - 1) as Offset
  const isCommitted = ({ producerId }: OpenRange) => {
    const producerEpoch = inTransaction.get(producerId)?.epoch ?? -1
    return known?.isCommitted({ producerId, producerEpoch, openMs: hole.createdAtMs }) === true
  }
  const aborted = ended.filter(range => !isCommitted(range)).map(range => ({ ...range, lastOffset }))
  return {
    transactions: { aborted, open },
    producers: endedBut(open),
    committed: ended.length - aborted.length,
    aborted: aborted.length,
  }
}

function isNamed({ producerId, firstOffset }: OpenRange, { open, aborted }: ObjectPart): boolean {
  const isIt = (other: OpenRange) => other.producerId === producerId && other.firstOffset === firstOffset
  return open.some(isIt) || aborted.some(isIt)
}
