/**
 * Reconciles this node with a change of a partition's metadata (the parameter `record`). Replicas of sealed segments
 * are truncated, verified and sealed (R6), and deleted ones are dropped. The old segment's writer stops, and the new
 * one's starts. Finished recoveries and repairs end. The metadata is authoritative and overrides any local state.
 */

import type { Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers/producers.ts'
import { noteDiscarded, producersAtEnd, verifyAndSeal } from './local-replicas.ts'
import { dropReplica, dropSurplus, evictCaches, noteRemovals } from './removal.ts'
import { fitRepair } from './repair.ts'
import { learnEpoch, markRelaxed, noteCommit, segmentRecord, stateOf } from './replica.ts'
import { isLeaseBound, isPerhapsLost, producersBefore, resumeWriting } from './resume.ts'
import { askProducers, beginWriting, type Carried, endWriting, refuseWaiting, stopWriting } from './roll.ts'
import { requestPlacement } from './roll-requests.ts'
import {
  hasChecksum,
  isDiskless,
  isOfEarlierGeneration,
  isReplica,
  isRewritten,
  mayAckUnsynced,
  mayLackCommitted,
  type Partition,
  type PartitionId,
  type PartitionKey,
  partitionKey,
  type Segment,
  unsealed,
} from './segment.ts'
import { noteRecovered } from './segment-recovery.ts'
import { type Chain, halt, type LocalSegment, type PartitionState, type StepContext, send } from './state.ts'
import { later } from './storage.ts'
import { highWatermarkOf } from './watermark.ts'
import { isFrozen } from './writer.ts'

export function onRecord(context: StepContext, partition: PartitionId, record: Partition | null): void {
  if (record === null) {
    forget(context, partitionKey(partition))
    return
  }
  const state = stateOf(context.chain, partition)
  // Metadata versions arrive in order, so one that is not newer is a duplicate.
  if (state.record !== null && record.version <= state.record.version) return
  const shown = highWatermarkOf(context.chain, state)
  const changed = changedSegments(state, record)
  state.record = record
  if (record.config.flush === 'relaxed') state.relaxedThrough = record.chain.at(-1)?.id ?? -1
  const written = state.writing
  const carried = endOldWriter(context, state, record)
  const here = producersHere(context, state, record)
  if (changed === null) fitAll(context, state, record)
  else for (const segment of changed) fitOne(context, record, segment)
  forgetOldProducers(context, record)
  if (context.chain.halted !== null) return
  beginNewWriter(context, state, record, carried, here)
  endEarlierGeneration(context, record)
  followFlush(context, record)
  if (written !== null && state.writing === null) passProducersOn(context, written, record)
  for (const segment of changed ?? record.chain) dropDeleted(context, segment)
  noteRecovered(context, state, record)
  for (const segment of changed ?? record.chain) fitRepair(context, state, segment)
  for (const segment of changed ?? record.chain) dropSurplus(context, segment)
  evictCaches(context, state, record)
  noteRemovals(context, state, record)
  const highWatermark = highWatermarkOf(context.chain, state)
  if (highWatermark > shown) context.effects.push({ do: 'readable', partition, highWatermark })
}

/**
 * Runs when the first lease arrives, which proves that the local metadata is current for this incarnation. It makes the
 * decisions that stale metadata could have got wrong: the condition of each replica, and which replicas are missing or
 * surplus.
 */
export function onFirstLease(context: StepContext): void {
  const { segments, partitions } = context.chain
  for (const state of partitions.values()) {
    for (const segment of state.record?.chain ?? []) {
      const local = segments.get(segment.id)
      if (local !== undefined) local.found = null
      fitRepair(context, state, segment)
      dropSurplus(context, segment)
    }
  }
}

/** Handles a deleted partition: stops all its work and drops its replicas. */
function forget(context: StepContext, key: PartitionKey): void {
  const { chain } = context
  const state = chain.partitions.get(key)
  if (state === undefined) return
  const writer = state.writing === null ? undefined : chain.writers.get(state.writing)
  if (writer !== undefined) {
    stopWriting(context, writer)
    chain.writers.delete(writer.segment)
    chain.unpublished.delete(writer.segment)
  }
  if (state.recovering !== null) chain.recoveries.delete(state.recovering)
  const { repairs, removals, unresumed } = chain
  for (const { id } of state.record?.chain ?? []) for (const work of [repairs, removals, unresumed]) work.delete(id)
  for (const id of [...state.copies]) {
    repairs.delete(id)
    dropReplica(context, chain.segments.get(id) as LocalSegment)
  }
  chain.partitions.delete(key)
}

// ── finding the changes

/**
 * Returns the segments that differ from the partition's previous metadata, so that the cost of a change does not depend
 * on the number of segments. Returns null if all segments must be checked: versions were skipped, segments were
 * removed, or this node has replicas that the metadata did not list.
 */
function changedSegments(state: PartitionState, record: Partition): readonly Segment[] | null {
  const before = state.record
  if (before === null || record.version !== before.version + 1 || state.hasStrays) return null
  // Retention removes the oldest segments. If this node has no replicas of them, the others need not be checked.
  const start = before.chain.findIndex(({ id }) => id === record.chain[0]?.id)
  if (start < 0 || before.chain.slice(0, start).some(({ id }) => state.copies.has(id))) return null
  const changed: Segment[] = []
  const count = Math.max(before.chain.length - start, record.chain.length)
  for (let i = 0; i < count; i++) {
    const old = before.chain[start + i]
    const now = record.chain[i]
    if (old !== undefined && old.id !== now?.id) return null
    if (now !== undefined && now !== old) changed.push(now)
  }
  return changed
}

// ── local replicas

function fitAll(context: StepContext, state: PartitionState, record: Partition): void {
  const { segments, repairs } = context.chain
  const byId = new Map(record.chain.map(segment => [segment.id, segment]))
  for (const segment of record.chain) fitOne(context, record, segment)
  state.hasStrays = false
  for (const id of [...state.copies]) {
    if (byId.has(id)) continue
    repairs.delete(id)
    fitStray(context, state, segments.get(id) as LocalSegment, record)
  }
}

function fitOne(context: StepContext, record: Partition, segment: Segment): void {
  const local = context.chain.segments.get(segment.id)
  if (local === undefined) return
  // Drop the local copy of a sealed diskless segment once the metadata no longer lists it. Until then it must be kept
  // to serve reads.
  if (isDiskless(segment) && segment.end !== null && !isReplica(segment, context.chain.self)) {
    dropReplica(context, local)
    return
  }
  judge(context.chain, local, segment, record)
  // This replica has no write epoch because a recovery's fence created it. Take the epoch from the metadata: if a crash
  // has lost the fence, the replica accepts the writer's appends as if it had never been fenced.
  if (local.epoch === 0) learnEpoch(local, segment)
  const isLastSealed = record.chain.at(-2) === segment
  // Seal the local replica of the newest sealed segment even if that segment is being deleted. The replica is dropped
  // only after the next writer has read its producer state.
  if (segment.end !== null && (segment.state === 'sealed' || isLastSealed)) sealLocal(context, local, segment)
  else if (segment.state === 'deleting') return
  else meetWriter(context, local, segment)
  const isRecent = record.chain.at(-1) === segment || record.chain.at(-2) === segment
  if (!isRecent) forgetProducers(local)
}

/**
 * Sets the condition of a replica found at startup. A corrupt replica that is the segment's only one still serves its
 * remaining records. If there are other replicas, one of them is intact, so this one is marked as damaged.
 */
function judge({ self, isCurrent }: Chain, local: LocalSegment, segment: Segment, { config }: Partition): void {
  const { found } = local
  if (found === null) return
  if (isCurrent) local.found = null
  const isOnly = segment.replicas.length === 1 && isReplica(segment, self)
  // The topic's config counts too, because sole replicas and those of release 0.5.0 are never marked as relaxed.
  const isRelaxed = local.relaxedBy !== null || (config.flush === 'relaxed' && mayAckUnsynced(segment))
  const isLacking = found.isUnsynced === true && isRelaxed
  if (found.standing === 'damaged' && !isOnly) local.standing = 'damaged'
  else if (found.standing === 'dirty' || isLacking) local.standing = 'dirty'
  else local.standing = 'clean'
}

function dropDeleted(context: StepContext, { id, state }: Segment): void {
  const local = state === 'deleting' ? context.chain.segments.get(id) : undefined
  if (local !== undefined) dropReplica(context, local)
}

/**
 * After a restart the replica does not know the commit offset. It must request that from the writer, which may have no
 * appends to send.
 */
function meetWriter({ chain }: StepContext, local: LocalSegment, { writer }: Segment): void {
  local.writer ??= writer
  if (local.standing === 'clean' && local.end > local.commit) chain.behind.add(local.id)
}

/**
 * Frees the producer state of the third-newest segment. That state is only passed from one segment to the next, so
 * older ones are never requested.
 */
function forgetOldProducers({ chain }: StepContext, record: Partition): void {
  const third = record.chain.at(-3)
  const local = third && chain.segments.get(third.id)
  if (local !== undefined) forgetProducers(local)
}

function fitStray(context: StepContext, state: PartitionState, local: LocalSegment, record: Partition): void {
  // The metadata does not list this segment. A cache copy is only created after the metadata has listed its segment, so
  // it is obsolete and safe to drop.
  if (local.isCache || isReplacedEmpty(local, record) || wasRewritten(local, record)) {
    dropReplica(context, local)
    return
  }
  if (isBeforeChain(local, record)) {
    dropReplica(context, local)
    return
  }
  state.hasStrays = true
  if (record.nextEpoch >= Math.max(local.epoch, local.fenceEpoch)) quarantine(context, local)
}

/** Closes a replica but keeps its data. Its segment has ended, but the metadata does not show why. */
function quarantine({ chain }: StepContext, local: LocalSegment): void {
  local.isClosed = true
  chain.behind.delete(local.id)
  forgetProducers(local)
}

/**
 * Whether the replica belongs to an empty segment that was replaced by another at the same base. A segment with a
 * committed record would have been sealed after its base, and its successor would start there. So nothing in this
 * replica was ever committed. Any other replica that the metadata does not list is kept, in case the metadata is wrong.
 */
function isReplacedEmpty(local: LocalSegment, { chain, config }: Partition): boolean {
  const epoch = Math.max(local.epoch, local.fenceEpoch)
  const isReplaced = chain.some(({ base, writeEpoch }) => base === local.base && writeEpoch > epoch)
  const isLoss = config.uncleanSeal && local.end > local.base
  return isReplaced && !isLoss && local.sealedEnd === null && Math.min(local.commit, local.end) === local.base
}

/**
 * Whether all records of the replica were deleted. That happens to a node that was down for so long that its replica was
 * replaced. Stale metadata cannot mislead here, because a chain's beginning only advances.
 */
function isBeforeChain({ base, end }: LocalSegment, { chain, logStartOffset }: Partition): boolean {
  const start = Math.min(chain[0]?.base ?? 0, logStartOffset)
  return base < start && end <= start
}

/**
 * Whether compaction or a merge has replaced this replica's segment, possibly with others. The new segment has all
 * the records that are still needed. A partial replica is recognized too: a segment that is older than the new
 * one and begins inside its offset range must have been replaced by it.
 */
function wasRewritten(local: LocalSegment, { chain, config }: Partition): boolean {
  const { id, base, sealedEnd } = local
  return chain.some(segment => {
    if (!isRewritten(segment) || segment.id <= id || segment.end === null) return false
    // With `uncleanSeal`, a segment can be sealed without its only replica, so a partial replica may be all that is
    // left of the lost records.
    if (sealedEnd === null) return !config.uncleanSeal && segment.base <= base && base < segment.end
    return segment.base <= base && sealedEnd <= segment.end
  })
}

/**
 * R6: truncates the replica above the segment's end, verifies it and seals it. A replica that cannot be sealed is not
 * served as complete, and waits for a repair.
 */
function sealLocal(context: StepContext, local: LocalSegment, segment: Segment): void {
  const { chain } = context
  const end = segment.end as Offset
  local.isClosed = true
  chain.behind.delete(local.id)
  const { record, relaxedThrough } = stateOf(chain, local.partition)
  // With `flush: relaxed`, a failover may lose committed records, but none that a replica still has.
  const mayLackUnsynced = local.id <= relaxedThrough && local.sealedEnd === null && (local.isCache || local.end <= end)
  if (knowsOtherEnd(local, end) && (mayLackUnsynced || mayLackCommitted(record as Partition, segment))) {
    // This replica knows of committed records beyond the segment's end, and cannot truncate those. Drop it, so that it
    // is copied again from a replica that ends where the metadata says.
    if (local.sealedEnd !== null || local.end > end) {
      noteDiscarded(context, local, segment)
      dropReplica(context, local)
      return
    }
    local.commit = end
  }
  if (local.sealedEnd !== null) {
    if (local.sealedEnd !== end) halt(context, `segment ${local.id} was sealed at ${local.sealedEnd} and not at ${end}`)
    return
  }
  if (local.commit > end && segment.replicas.length > 1) {
    halt(context, `segment ${local.id} is sealed at ${end}, below the commit offset ${local.commit} known here`)
    return
  }
  // The segment's only replica lost records that it had acknowledged, so this cache copy no longer matches it.
  if (local.isCache && local.commit > end) {
    noteDiscarded(context, local, segment)
    dropReplica(context, local)
    return
  }
  // A forced recovery shortened the segment to this replica's end while it was under repair, so nothing is left to
  // fetch.
  if (segment.sealReason === 'forced recovery' && !hasChecksum(segment)) chain.repairs.delete(local.id)
  if (local.standing === 'damaged' || chain.repairs.has(local.id)) return
  if (local.end >= end) verifyAndSeal(context, local, segment)
  if (local.standing === 'clean') noteCommit(chain, local, end)
}

const knowsOtherEnd = ({ sealedEnd, commit }: LocalSegment, end: Offset) =>
  sealedEnd === null ? commit > end : sealedEnd !== end

/** Retries the seal of a replica once the storage has loaded the data needed to verify it. */
export function sealLoaded(context: StepContext, id: SegmentId): void {
  const local = context.chain.segments.get(id)
  const segment = local && segmentRecord(context.chain, local.partition, id)
  if (local === undefined || segment === undefined || segment.state !== 'sealed' || local.sealedEnd !== null) return
  sealLocal(context, local, segment)
}

/**
 * Frees a replica's producer state. The state at its base can be read back from the storage once the seal is durable.
 */
function forgetProducers(local: LocalSegment): void {
  local.producers = null
  local.undo.length = 0
  if (local.isSealDurable) local.producersAtBase = null
}

/** Called when a replica's seal is durable. Frees its producer state unless it is one of the two newest segments. */
export function forgetIfOld({ chain }: StepContext, local: LocalSegment): void {
  const record = stateOf(chain, local.partition).record
  const isRecent = record?.chain.at(-1)?.id === local.id || record?.chain.at(-2)?.id === local.id
  if (record !== null && !isRecent) forgetProducers(local)
}

// ── the writer

function endOldWriter(context: StepContext, state: PartitionState, record: Partition): Carried | null {
  const { chain } = context
  const writer = state.writing === null ? undefined : chain.writers.get(state.writing)
  if (writer === undefined) return null
  const open = unsealed(record)
  if (open?.id !== writer.segment) {
    state.writing = null
    return endWriting(context, writer, record)
  }
  // A recovery has begun, so the metadata would refuse this writer's commands from now on.
  if (open.state !== 'open') stopWriting(context, writer)
  return null
}

function beginNewWriter(
  context: StepContext,
  state: PartitionState,
  record: Partition,
  carried: Carried | null,
  here: readonly ProducerState[] | null,
): void {
  const { chain } = context
  const open = unsealed(record)
  const { nodeId, incarnation } = chain.self
  const isMine = open?.state === 'open' && open.writer === nodeId && open.writerIncarnation === incarnation
  if (open === null || !isMine || chain.segments.has(open.id) || isPerhapsLost(chain, record, open)) {
    // This node will not write the new segment, for example because a recovery's fence arrived before this metadata.
    // Refuse the batches that were carried over from the previous segment.
    if (carried !== null) refuseWaiting(context, carried)
    resumeWriting(context, state, record)
    return
  }
  state.writing = open.id
  state.isShort = false
  const producers = carried?.producers ?? here ?? producersBefore(context, record, open)
  beginWriting(context, state.id, open, isLeaseBound(record, open), producers, carried)
  const writer = chain.writers.get(open.id)
  if (writer?.phase === 'starting') askProducers(context, writer)
}

/**
 * Stops the writer if its segment was opened before the cluster was restored to an older state (a new generation). That
 * includes a writer that has just started, because one metadata update can both open the segment and begin the
 * generation.
 */
function endEarlierGeneration(context: StepContext, record: Partition): void {
  const open = unsealed(record)
  const writer = open === null ? undefined : context.chain.writers.get(open.id)
  if (open !== null && writer !== undefined && isOfEarlierGeneration(record, open)) stopWriting(context, writer)
}

/**
 * Sends the producer state at the end of a diskless segment to the next writer, because only this node has it. That
 * writer may have asked before this node applied the seal, and would not ask again for seconds.
 */
function passProducersOn(context: StepContext, segment: SegmentId, record: Partition): void {
  const open = unsealed(record)
  const before = record.chain.at(-2)
  const local = context.chain.segments.get(segment)
  if (open === null || before?.id !== segment || !isDiskless(before) || local?.sealedEnd == null) return
  const producers = producersAtEnd(context, local)
  if (producers === null || producers === later) return
  send(context, open.writer, 'control', { type: 'producersReply', segment, end: local.sealedEnd, producers })
}

/**
 * Rolls the segment if the topic has become diskless or stopped being diskless, because new records then belong in the
 * next segment. Clears the mark of a clean replica whose topic is no longer relaxed.
 */
function followFlush(context: StepContext, record: Partition): void {
  const open = unsealed(record)
  const local = open === null ? undefined : context.chain.segments.get(open.id)
  if (local?.relaxedBy != null && !local.isClosed && local.standing === 'clean' && record.config.flush !== 'relaxed')
    markRelaxed(context, local, false)
  const writer = open === null ? undefined : context.chain.writers.get(open.id)
  if (writer === undefined || isFrozen(writer) || (writer.storedEnd !== null) === (record.config.flush === 'store'))
    return
  requestPlacement(context, writer, 'replicas wanted')
}

/**
 * Returns the producer state at the new segment's base, taken from a local replica of a replaced segment with the same
 * base. Null if there is none.
 */
function producersHere(
  { chain }: StepContext,
  state: PartitionState,
  record: Partition,
): readonly ProducerState[] | null {
  const open = unsealed(record)
  if (open === null || open.writer !== chain.self.nodeId || chain.segments.has(open.id)) return null
  for (const id of state.copies) {
    const local = chain.segments.get(id)
    if (local?.base === open.base && local.producersAtBase !== null) return local.producersAtBase
  }
  return null
}
