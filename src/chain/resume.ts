/**
 * After a restart, a node resumes the open segments of which it has the only replica. The metadata assigns them to the
 * new incarnation when it registers (`cluster/chain-changes.ts`). Everything in such a replica is committed, because
 * the replica alone is the quorum. No client or other node can have seen any part of the segment that the replica
 * lacks.
 *
 * If the disk may have lost records (`flush: relaxed`) or is damaged, consumers must be able to detect that. The node
 * then recovers the segment as if another node had written it, and continues in the next one under a new leader epoch.
 * It does the same if the segment may lack batches that it had acknowledged in the previous one (`mayLackCarried`).
 */
import type { SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers/producers.ts'
import { producersAtEnd } from './local-replicas.ts'
import { byProducerId, learnEpoch, learnProducers, noteCommit } from './replica.ts'
import { addWriter, askProducers, startWriting } from './roll.ts'
import {
  isDiskless,
  isGivenUp,
  isOfEarlierGeneration,
  isReleased,
  type Partition,
  type PartitionId,
  partitionKey,
  predecessor,
  type Segment,
  unsealed,
  writesToCache,
} from './segment.ts'
import { onRecover } from './segment-recovery.ts'
import type { Chain, LocalSegment, PartitionState, StepContext } from './state.ts'
import { later } from './storage.ts'

/**
 * Whether the writer may act only while it has a lease. That applies to a sole replica with `uncleanSeal`: the segment
 * may be sealed without that replica, and no other node can fence its writer.
 */
export const isLeaseBound = ({ config }: Partition, segment: Segment): boolean =>
  segment.replicas.length === 1 && config.uncleanSeal && !isDiskless(segment)

/**
 * Whether a segment that was opened for an earlier incarnation of this node is missing on disk, although it may have
 * had acknowledged records: with `flush: relaxed`, or carried over from the previous segment.
 */
export function isPerhapsLost(chain: Chain, record: Partition, open: Segment): boolean {
  if (chain.segments.has(open.id)) return false
  const mayLackOwn = chain.mayHaveLost && record.config.flush !== 'sync' && isOfEarlierStart(chain, open)
  return mayLackOwn || mayLackCarried(chain, open)
}

const isOfEarlierStart = ({ self }: Chain, { replicas }: Segment): boolean =>
  replicas.some(each => each.nodeId === self.nodeId && each.incarnation !== self.incarnation)

/**
 * Whether an earlier incarnation may have crashed while it carried batches over to this sole replica, after it had
 * acknowledged them with acks=1. The replica's write epoch is on disk only once it has them (`Writer.carriedEnd`).
 */
function mayLackCarried(chain: Chain, open: Segment): boolean {
  if (chain.isStandalone || open.replicas.length > 1 || isDiskless(open)) return false
  const local = chain.segments.get(open.id)
  return local === undefined ? isOfEarlierStart(chain, open) : local.atStart?.epoch === 0
}

/**
 * Resumes writing the open segment. Does nothing unless the metadata assigns its only replica to this incarnation and
 * no writer runs yet.
 */
export function resumeWriting(context: StepContext, state: PartitionState, record: Partition): void {
  const { chain } = context
  const { self } = chain
  const open = unsealed(record)
  const isMine = open?.writer === self.nodeId && open.writerIncarnation === self.incarnation
  if (open === null || !isMine || open.replicas.length > 1 || chain.writers.has(open.id)) return
  // A segment from before a cluster restore, or one that this node holds only as a cache copy, cannot be resumed. The
  // controller orders its recovery.
  if (isOfEarlierGeneration(record, open) || writesToCache(open) || isDiskless(open)) return
  const local = chain.segments.get(open.id)
  // A recovery is in progress, even if the metadata does not show it yet.
  if (open.state !== 'open' || (local !== undefined && local.fenceEpoch > open.writeEpoch)) return
  // Sealed on disk but open in the metadata: this disk comes from a newer backup than the metadata, and a new cluster
  // generation is about to begin.
  if (local?.sealedEnd != null) return
  if (local?.standing !== 'clean' || mayLackCarried(chain, open)) {
    recoverFirst(context, state, open)
    return
  }
  const producers = producersHeld(context, record, open, local)
  // With `later`, `resumeLoaded` tries again once the storage has loaded the producer state.
  if (producers !== later) goOn(context, state, record, open, local, producers)
}

function goOn(
  context: StepContext,
  state: PartitionState,
  record: Partition,
  open: Segment,
  local: LocalSegment,
  producers: readonly ProducerState[] | null,
): void {
  const { chain } = context
  const held = { end: local.end, bytes: local.atStart?.bytes ?? 0 }
  const writer = addWriter(chain, state.id, open, isLeaseBound(record, open), held)
  state.writing = open.id
  state.isShort = false
  learnEpoch(local, open)
  local.writer = chain.self.nodeId
  local.atStart = null
  noteCommit(chain, local, local.end)
  if (producers === null) {
    askProducers(context, writer)
    return
  }
  if (local.end === local.base) learnProducers(context, local, producers)
  local.producers = byProducerId(producers)
  startWriting(context, writer)
}

/**
 * Returns the producer state at the replica's end. Null means that the replica is empty and the state must be requested
 * from other nodes. State that is lost counts as empty, so that the loss does not get any producer refused.
 */
function producersHeld(
  context: StepContext,
  record: Partition,
  open: Segment,
  { id, base, end, atStart, producersAtBase }: LocalSegment,
): readonly ProducerState[] | null | typeof later {
  if (end === base) return producersAtBase ?? producersBefore(context, record, open)
  return atStart?.producers ?? context.storage.producersAtEnd(id, end, context.chain.wallMs) ?? []
}

/**
 * Returns the producer state at the base of `segment`. Null means that it must be requested from the nodes that have
 * the previous segment.
 */
export function producersBefore(
  context: StepContext,
  record: Partition,
  segment: Segment,
): readonly ProducerState[] | null {
  const before = predecessor(record, segment.id)
  if (before === undefined || isGivenUp(before)) return []
  const local = context.chain.segments.get(before.id)
  const known = local === undefined ? null : producersAtEnd(context, local)
  if (known !== null && known !== later) return known
  // The producer state is lost if retention deleted the previous segment. If no replica is left, only tiered storage
  // can still have it.
  return before.state === 'deleting' || (isReleased(before) && context.storage.producersInStore === undefined)
    ? []
    : null
}

function recoverFirst(context: StepContext, { id: partition }: PartitionState, { id: segment }: Segment): void {
  const { self, unresumed } = context.chain
  unresumed.set(segment, partition)
  const next = { writer: self.nodeId, writerIncarnation: self.incarnation, replicas: [self], ackQuorum: 1 }
  onRecover(context, { type: 'recover', partition, segment, next, spares: [] })
}

/**
 * Restarts the recoveries of this node's sole replicas that ended without sealing the segment. Their metadata command
 * can be refused merely because its request id was too old for the metadata to deduplicate.
 */
export function watchUnresumed(context: StepContext): void {
  const { recoveries, unresumed } = context.chain
  for (const [segment, partition] of unresumed) {
    if (recoveries.has(segment)) continue
    unresumed.delete(segment)
    resumeAgain(context, partition)
  }
}

/** Retries resuming a segment once the storage has loaded its producer state. */
export function resumeLoaded(context: StepContext, segment: SegmentId): void {
  const local = context.chain.segments.get(segment)
  if (local?.atStart != null) resumeAgain(context, local.partition)
}

function resumeAgain(context: StepContext, partition: PartitionId): void {
  const state = context.chain.partitions.get(partitionKey(partition))
  if (state?.record != null) resumeWriting(context, state, state.record)
}
