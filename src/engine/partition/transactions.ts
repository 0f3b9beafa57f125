/**
 * A partition's transaction state: its last stable offset, and its open and aborted transactions. The open transactions
 * come from the newest replica and the replication core (`chain/`). Each segment, local or remote, lists the
 * transactions whose abort marker it contains.
 */
import { TidelogError } from '../../base/errors.ts'
import { isWorthARetry } from '../../base/faults.ts'
import type { Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { asksForProducers, producerOf } from '../../chain/queries.ts'
import { type Segment, segmentAt } from '../../chain/segment.ts'
import { isLost as hasNoReplica } from '../../cluster/chain-changes.ts'
import type { SegmentTransactions } from '../../log/producers/transactions.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import { buildMarker } from '../../wire/control-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { AbortedTransaction, Batch, OpenTransaction, TransactionMarker } from '../api/storage.ts'
import { isInGap } from './gaps.ts'
import type { PartitionState } from './state.ts'

/** The transactions of an offset range that ends at `end`, or at the log end if that is null. */
type Stretch = SegmentTransactions & {
  readonly end: Offset | null
  readonly isLost?: boolean
  readonly isGivenUp?: boolean
}

/** The result for an offset range whose transactions neither a replica nor the object store knows. */
const lost = { aborted: [], open: [], isLost: true }

export class PartitionTransactions {
  readonly #state: PartitionState
  /** The last stable offset while the high watermark is `base`, the start of the open segment. */
  #atBase: { readonly base: Offset; readonly stable: Offset } | null = null

  constructor(state: PartitionState) {
    this.#state = state
  }

  /**
   * The last stable offset. Null if this node does not know which transactions are open, because it is still fetching
   * the producer state or has no replica of the open segment.
   */
  stableEnd(highWatermark: Offset): Offset | null {
    const { node, id, log, record } = this.#state
    if (node.chain !== null && asksForProducers(node.chain, id)) return null
    const newest = record?.chain.at(-1)
    if (newest === undefined) return highWatermark
    if (this.#atBase?.base === highWatermark) return this.#atBase.stable
    // The metadata may list the next segment a moment before its local replica exists.
    const last = log.replicas.at(-1)
    const replica = this.#replicaOf(newest) ?? (last !== undefined && last.nextOffset >= highWatermark ? last : null)
    if (replica === null) return highWatermark === 0 ? highWatermark : null
    return replica.producers === null ? null : replica.stableEnd(highWatermark)
  }

  /**
   * Derives the last stable offset from the previous segment's open transactions. A follower needs this until the open
   * segment's first batch arrives, which brings the producer state.
   */
  async learnStableEnd(): Promise<void> {
    const { last, highWatermark: base, logStartOffset } = this.#state
    if (last?.base !== base || base <= logStartOffset) return
    const before = await this.#stretchAt((base - 1) as Offset).catch(error => {
      if (isWorthARetry(error)) return null
      throw error
    })
    if (before?.end !== base || before.ended !== undefined || before.isLost || before.isGivenUp) return
    this.#atBase = { base, stable: before.open[0]?.firstOffset ?? base }
  }

  openOf(producerId: number): OpenTransaction | null {
    const { node, id } = this.#state
    const state = node.chain === null ? undefined : producerOf(node.chain, id, producerId)
    if (state === undefined || state.transactionStart < 0) return null
    return { producerEpoch: state.epoch, firstOffset: state.transactionStart as Offset }
  }

  mayHaveAborted(from: Offset): boolean {
    const segment = this.#segmentAt(from)
    return segment === null || (this.#completeReplicaOf(segment)?.mayNameTransactions ?? true)
  }

  /**
   * Rejects with CORRUPT if the outcome of a transaction with records in `[from, to)` may be lost, instead of treating
   * it as committed.
   */
  async abortedIn(from: Offset, to: Offset): Promise<readonly AbortedTransaction[]> {
    const found = new Map<string, AbortedTransaction>()
    let openBefore = new Map<number, Offset>()
    for (let at: Offset | null = from; at !== null; ) {
      const { aborted, open, ended, end, hasGap, isLost, isGivenUp }: Stretch = await this.#stretchAt(at)
      // If a transaction is open before a range of given-up records, it may have lost its marker or some records there,
      // so it is reported as aborted.
      for (const [producerId, firstOffset] of isGivenUp === true ? openBefore : []) {
        if (firstOffset < to) found.set(`${producerId} ${firstOffset}`, { producerId, firstOffset })
      }
      const isAnyCarried = [...openBefore.values()].some(firstOffset => firstOffset < to)
      if (isLost === true || (hasGap === true && isAnyCarried))
        throw new TidelogError('CORRUPT', `the outcome of a transaction is lost, at offset ${at} or later`)
      for (const { producerId, lastOffset, ...range } of aborted) {
        // A segment without producer state does not know where the transaction began, so use the first offset found in
        // the earlier segments.
        const isCarried = range.firstOffset <= at && at <= lastOffset
        const carried = isCarried ? openBefore.get(producerId) : undefined
        const firstOffset = Math.min(range.firstOffset, carried ?? range.firstOffset) as Offset
        if (firstOffset < to && lastOffset >= from)
          found.set(`${producerId} ${firstOffset}`, { producerId, firstOffset })
      }
      const goOn = ended === undefined ? [] : [...openBefore].filter(([producerId]) => !ended.has(producerId))
      openBefore = new Map([...open.map(one => [one.producerId, one.firstOffset] as const), ...goOn])
      // Continue while a transaction that began before `to` is still open, because a later segment has its outcome.
      const isOver = end !== null && end >= to && ![...openBefore.values()].some(firstOffset => firstOffset < to)
      // Stop if `end` does not advance: without an open segment the log ends with a sealed one, which later offsets
      // would find again.
      at = isOver || end === null || end <= at ? null : end
    }
    return [...found.values()].sort((a, b) => a.firstOffset - b.firstOffset)
  }

  async ofOwnReplica(within: Offset): Promise<SegmentTransactions | null> {
    const { id, node } = this.#state
    const segment = node.partitions.readLimit(id, within).kind === 'here' ? this.#segmentAt(within) : null
    const replica = segment && this.#completeReplicaOf(segment)
    return replica === null || segment?.end === null ? null : replica.holding(() => replica.transactions())
  }

  async #stretchAt(offset: Offset): Promise<Stretch> {
    const segment = this.#segmentAt(offset)
    if (segment === null) return { aborted: [], open: [], end: null }
    const { id, node, others, tieredReads } = this.#state
    if (isInGap(segment, offset)) return { aborted: [], open: [], end: segment.end, isGivenUp: true }
    const limit = node.partitions.readLimit(id, offset)
    const replica = this.#completeReplicaOf(segment)
    const isHere = replica !== null && (limit.kind === 'here' || segment.end === null)
    const own = isHere ? await replica.holding(() => replica.transactions()).catch(nullIfCorrupt) : null
    if (own !== null && own.hasGap !== true) return { ...own, end: segment.end }
    // The best incomplete result so far, used if no other source has a better one.
    let partial: Stretch | null = isHere ? { ...(own ?? lost), end: segment.end } : null
    if (tieredReads?.covers(offset) === true) {
      const { known, end } = await tieredReads.transactionsAt(offset)
      if (known !== null && known.hasGap !== true) return { ...known, end }
      if (own === null) partial = { ...(known ?? lost), end }
    }
    if (hasNoReplica(segment, node.metadata)) return partial ?? { ...lost, end: segment.end }
    const nodeIds = segment.end === null && isHere ? [] : (segment.complete ?? segment.replicas.map(one => one.nodeId))
    const holders = nodeIds.filter(nodeId => nodeId !== node.peer.nodeId)
    const told = holders.length === 0 ? null : ((await others()?.transactions(id, holders, offset)) ?? null)
    if (told !== null) return { ...told, end: segment.end }
    if (partial !== null && (holders.length === 0 || partial.isLost !== true)) return partial
    throw new TidelogError('OVERLOADED', 'a segment on other nodes is unavailable at the moment')
  }

  /** The segment that contains `offset`, or the newest segment for the log end offset. */
  #segmentAt(offset: Offset): Segment | null {
    const record = this.#state.record
    return record === null ? null : (segmentAt(record, offset) ?? record.chain.at(-1) ?? null)
  }

  /**
   * Returns this node's replica of the segment. Null if the replica lacks the end of a sealed segment, because the
   * transactions in the missing part are unknown.
   */
  #completeReplicaOf(segment: Segment): SegmentReplica | null {
    const replica = this.#replicaOf(segment)
    return replica !== null && !replica.isFlushed && replica.nextOffset < (segment.end ?? 0) ? null : replica
  }

  #replicaOf({ id }: Segment): SegmentReplica | null {
    return this.#state.log.replicas.findLast(replica => replica.id === id) ?? null
  }
}

function nullIfCorrupt(error: unknown): null {
  if (error instanceof TidelogError && error.code === 'CORRUPT') return null
  throw error
}

export function markerBatch(marker: TransactionMarker, nowMs: number): Batch {
  const bytes = buildMarker(marker, marker, nowMs)
  const { isCommit, coordinatorEpoch, transactionVersion = 1 } = marker
  const transaction = { isCommit, coordinatorEpoch, isAboveRecords: transactionVersion >= 2 }
  return { header: readBatchHeader(bytes), bytes: ropeOf(bytes), transaction }
}
