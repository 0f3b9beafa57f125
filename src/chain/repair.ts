/**
 * Completes this node's replica of a sealed segment, on the controller's order. It reads piece by piece from a node
 * with a complete replica, starting at the local end, or at the base if the local data is damaged. It then verifies the
 * checksum against the metadata, seals the replica, and only then proposes `addReplica`.
 *
 * Repairs pause between pieces while the node lacks little, and take what the disk gives when it is far behind. They
 * share the storage's `repairBytesMax` evenly, so that none waits for another, which an operator may have throttled.
 *
 * Other replicas are not touched, so a repair never reduces their number. A storage that verifies its replicas
 * (`ReplicaChecks`) decides when a damaged one may be dropped, and when a sealed one may be counted as complete.
 */

import type { Offset, SegmentId } from '../base/ids.ts'
import { slackOf } from '../log/disk/background-throttle.ts'
import type { ChainEvent, ProposalOutcome } from './events.ts'
import { noteDiscarded, truncate, verifyAndSeal } from './local-replicas.ts'
import type { MessageOf } from './messages.ts'
import { dropReplica } from './removal.ts'
import { learnProducers, openLocal, raiseFence, segmentRecord, stateOf, takeBatches } from './replica.ts'
import { hasChecksum, isReplica, needsNoReplica, type Segment } from './segment.ts'
import {
  type Chain,
  isDue,
  type LocalSegment,
  type PartitionState,
  propose,
  proposeAgain,
  type Repair,
  type StepContext,
  send,
} from './state.ts'
import { later } from './storage.ts'

/** The backlog of a node's repairs, as time at `repairBytesPerSecond`, between which their pauses shrink to nothing. */
const backlogMs = { keepsUp: 250, behind: 1000 }
/** While the storage's flusher is behind, all repairs together get this share of `repairBytesPerSecond`. */
const rateShareBehindFlusher = 1 / 4
/** Smaller pieces would cost more in messages than they save in waiting. */
const pieceBytesMin = 64 << 10

export function onRepair(
  context: StepContext,
  { partition, segment: id, sources }: Extract<ChainEvent, { type: 'repair' }>,
): void {
  const { chain } = context
  const segment = segmentRecord(chain, partition, id)
  if (segment?.state !== 'sealed' || isDone(context, segment)) return
  const others = sources.filter(nodeId => nodeId !== chain.self.nodeId)
  const known = chain.repairs.get(id)
  if (known !== undefined) {
    known.sources = others
    return
  }
  // A writer's cache copy of the segment cannot become the replica, because a restart deletes it.
  const local = chain.segments.get(id)
  if (local?.isCache === true) dropReplica(context, local)
  const missingBytes = missingBytesOf(segment, chain.segments.get(id))
  const repair: Repair = {
    partition,
    segment: id,
    sources: others,
    source: 0,
    askedMs: chain.pacedMs,
    nextMs: chain.pacedMs,
    isReading: false,
    missingBytes,
    pieceBytes: Math.min(missingBytes, pieceBytesMin),
    unsyncedBytes: 0,
    isBehind: false,
    proposal: null,
    shownAt: null,
  }
  chain.repairs.set(id, repair)
  goOn(context, repair, segment)
}

/** An estimate, which takes all records of the segment to be equally large. */
function missingBytesOf({ base, end, bytes }: Segment, local: LocalSegment | undefined): number {
  if (local === undefined || local.standing === 'damaged') return bytes
  return local.end < end! ? Math.ceil((bytes * (end! - local.end)) / Math.max(1, end! - base)) : 0
}

/**
 * Whether this node has no repair work for the segment. If the metadata lacks the segment's checksum, no new replica
 * can be made, because it could not be verified. The only work then is for a node with a complete replica to report the
 * checksum.
 */
function isDone(context: StepContext, segment: Segment): boolean {
  if (needsNoReplica(segment)) return true
  const isHere = isRecorded(context, segment)
  return hasChecksum(segment) ? isHere : !isHere
}

/** Whether the metadata lists this disk as a complete replica, and the replica really is sealed and clean. */
function isRecorded({ chain }: StepContext, segment: Segment): boolean {
  const local = chain.segments.get(segment.id)
  const isHere = local?.isSealDurable === true && local.standing === 'clean'
  return isHere && isCountedOn(chain, segment)
}

function isCountedOn({ self }: Chain, segment: Segment): boolean {
  return isReplica(segment, self) && (segment.complete ?? []).includes(self.nodeId)
}

/**
 * Updates repairs after a change of the segment's metadata, and ends a finished repair. Starts one without the
 * controller's order if the metadata counts the local replica as complete although it is damaged or has lost
 * acknowledged data (`flush: relaxed`); no other node can know that.
 *
 * Such a repair waits for this node's first lease, because stale metadata may count a replica that has since been given
 * up.
 */
export function fitRepair(context: StepContext, state: PartitionState, segment: Segment): void {
  const { chain } = context
  const known = chain.repairs.get(segment.id)
  if (known !== undefined) endShown(context, known)
  const isOver = segment.state !== 'sealed' || isDone(context, segment)
  if (isOver && chain.repairs.size > 0) chain.repairs.delete(segment.id)
  if (segment.state !== 'sealed' || !chain.isCurrent || !isCountedOn(chain, segment) || isHeld(chain, segment)) return
  const local = chain.segments.get(segment.id)
  const isLacking = local === undefined || local.standing === 'damaged' || local.end < segment.end!
  if (isLacking) context.storage.checks?.lacks(state.id, segment.id)
  const sources = (segment.complete ?? []).filter(nodeId => nodeId !== chain.self.nodeId)
  if (sources.length > 0) onRepair(context, { type: 'repair', partition: state.id, segment: segment.id, sources })
}

function isHeld({ segments }: Chain, { id }: Segment): boolean {
  const local = segments.get(id)
  return local !== undefined && local.sealedEnd !== null && local.standing === 'clean'
}

function goOn(context: StepContext, repair: Repair, segment: Segment): void {
  if (!hasChecksum(segment)) {
    tellChecksum(context, repair, segment)
    return
  }
  if (keepsDamaged(context, segment)) return
  const local = usableReplica(context, segment)
  if (local === null || local.durableEnd >= local.end) repair.unsyncedBytes = 0
  if (local === null || local.end < segment.end!) readNext(context, repair, local?.end ?? segment.base)
  else if (local.isSealDurable) tell(context, repair)
  else if (local.sealedEnd === null && local.durableEnd >= segment.end!) finishCopy(context, repair, local, segment)
}

/**
 * Whether the local replica is damaged and must not be replaced yet. If its files have been rebuilt meanwhile, marks
 * the replica as clean.
 */
function keepsDamaged({ chain, storage }: StepContext, { id }: Segment): boolean {
  const local = chain.segments.get(id)
  if (local?.standing !== 'damaged') return false
  const verdict = storage.checks?.whatOfDamaged(id)
  if (verdict === 'rebuilt') {
    local.standing = 'clean'
    local.found = null
  }
  return verdict === 'keep'
}

/** Proposes the checksum of a segment whose metadata lacks one. This node has one of its complete replicas. */
function tellChecksum(context: StepContext, repair: Repair, { id, end }: Segment): void {
  const facts = context.storage.summary(id, end as Offset)
  if (facts === later || repair.proposal !== null) return
  const { partition } = repair
  if (facts === null) context.chain.repairs.delete(id)
  else repair.proposal = propose(context, { do: 'setChecksum', partition, segment: id, checksum: facts.checksum })
}

/** Returns the local replica if the repair can continue from it, or null if copying must start from the base. */
function usableReplica(context: StepContext, segment: Segment): LocalSegment | null {
  const local = context.chain.segments.get(segment.id)
  if (local === undefined || local.standing === 'damaged') return null
  local.isClosed = true
  if (local.sealedEnd === null && local.end > segment.end!) {
    noteDiscarded(context, local, segment)
    truncate(context, local, segment.end!)
  }
  return local
}

/** Creates an empty replica. A damaged one is dropped only now, when there is data to replace it. */
function newReplica(
  context: StepContext,
  { partition }: Repair,
  segment: Segment,
  producers: LocalSegment['producersAtBase'],
): LocalSegment {
  const damaged = context.chain.segments.get(segment.id)
  if (damaged !== undefined) {
    noteDiscarded(context, damaged, segment)
    dropReplica(context, damaged)
  }
  const local = openLocal(context, partition, segment.id, segment.base, segment.writeEpoch, producers)
  local.isClosed = true
  // An earlier replica of the segment on this node may have been fenced, so fence the new one too. After a crash it
  // must not accept appends from a writer that does not know that the segment has ended.
  raiseFence(context, local, stateOf(context.chain, partition).record?.nextEpoch ?? segment.writeEpoch, null)
  return local
}

/**
 * Requests the next batches of the segment from a source replica. If the local storage has no capacity for them,
 * nothing is requested, and the next tick checks again.
 */
function readNext(context: StepContext, repair: Repair, from: Offset): void {
  const { chain, storage } = context
  const source = repair.sources[repair.source % Math.max(1, repair.sources.length)]
  if (source === undefined || repair.isReading || chain.pacedMs < repair.nextMs) return
  const shareBytes = Math.max(pieceBytesMin, Math.floor((storage.repairBytesMax ?? Infinity) / chain.repairs.size))
  const bytesMax = Math.min(shareBytes, chain.settings.appendBytesMax)
  if (yieldsToStore(context, repair, shareBytes) || !storage.hasRoom(repair.partition, bytesMax)) return
  repair.isReading = true
  repair.askedMs = chain.pacedMs
  send(context, source, 'data', { type: 'read', segment: repair.segment, epoch: null, from, bytesMax })
}

/**
 * A copy passes through the journal and the log cache, which producers need. So it waits while half of its share is not
 * synced yet, and while the flusher is behind. The second wait is limited, because producers may keep the flusher behind.
 */
function yieldsToStore({ chain, storage }: StepContext, repair: Repair, shareBytes: number): boolean {
  if (2 * repair.unsyncedBytes >= shareBytes) return true
  const waitMs = msFor(chain, repair.pieceBytes * chain.repairs.size) / rateShareBehindFlusher
  return !isDue(chain, repair.askedMs, waitMs) && storage.isFlusherBehind === true
}

export function onCopyRead(context: StepContext, message: MessageOf<'readReply'>): void {
  const { chain } = context
  const repair = chain.repairs.get(message.segment)
  const segment = repair && segmentRecord(chain, repair.partition, message.segment)
  if (repair === undefined || segment === undefined || segment.end === null || message.epoch !== null) return
  if (keepsDamaged(context, segment)) return
  const usable = usableReplica(context, segment)
  if (message.from !== (usable?.end ?? segment.base) || message.from >= segment.end) return
  repair.isReading = false
  const batches = message.batches.filter(batch => batch.end <= segment.end!)
  if (batches[0]?.base !== message.from) {
    askAnother(context, repair)
    return
  }
  const bytes = batches.reduce((sum, batch) => sum + batch.bytes, 0)
  // Check the capacity again: a batch may be larger than requested, and other writes may have used the space meanwhile.
  if (!context.storage.hasRoom(repair.partition, bytes)) {
    repair.nextMs = chain.pacedMs + chain.settings.resendMs
    return
  }
  const local = usable ?? newReplica(context, repair, segment, message.producers)
  learnProducers(context, local, message.producers)
  takeBatches(context, local, batches, 'copy')
  repair.unsyncedBytes += bytes
  repair.pieceBytes = bytes
  const slack = slackOfRepairs(chain)
  repair.isBehind = slack === 0
  repair.nextMs = chain.pacedMs + Math.floor(msFor(chain, bytes) * slack)
  if (local.end < segment.end) readNext(context, repair, local.end)
}

/** The time that `bytes` take at the configured rate. */
const msFor = ({ settings }: Chain, bytes: number) => (bytes * 1000) / settings.repairBytesPerSecond

function slackOfRepairs(chain: Chain): number {
  let backlogBytes = 0
  for (const { missingBytes } of chain.repairs.values()) backlogBytes += missingBytes
  return slackOf(msFor(chain, backlogBytes), backlogMs.keepsUp, backlogMs.behind)
}

/** Switches to the next source after a delay. An immediate retry would spin among sources that have nothing. */
function askAnother({ chain }: StepContext, repair: Repair): void {
  repair.source = (repair.source + 1) % Math.max(1, repair.sources.length)
  repair.isReading = false
  repair.nextMs = chain.pacedMs + chain.settings.resendMs
}

/** Called when copied batches are durable. Requests more, or verifies the whole replica and seals it. */
export function onCopied(context: StepContext, local: LocalSegment): void {
  const repair = context.chain.repairs.get(local.id)
  const segment = repair && segmentRecord(context.chain, repair.partition, local.id)
  if (repair === undefined || segment === undefined || segment.end === null) return
  if (local.sealedEnd !== null || local.durableEnd < Math.min(local.end, segment.end)) return
  if (local.durableEnd >= segment.end) finishCopy(context, repair, local, segment)
  else if (repair.proposal === null) goOn(context, repair, segment)
}

function finishCopy(context: StepContext, repair: Repair, local: LocalSegment, segment: Segment): void {
  // Verify the copied replica. If its checksum is wrong, either the source or this disk has bad data, so start over
  // with another source.
  if (verifyAndSeal(context, local, segment) === 'damaged') askAnother(context, repair)
}

/** Resumes a repair once the storage has loaded the data needed to verify the replica. */
export function resumeRepair(context: StepContext, id: SegmentId): void {
  const repair = context.chain.repairs.get(id)
  const segment = repair && segmentRecord(context.chain, repair.partition, id)
  if (repair?.proposal === null && segment?.state === 'sealed') goOn(context, repair, segment)
}

/** Called when the verified replica's seal is durable, so that it can be reported as complete. */
export function onSealDurable(context: StepContext, local: LocalSegment): void {
  const repair = context.chain.repairs.get(local.id)
  if (repair !== undefined) tell(context, repair)
}

function tell(context: StepContext, repair: Repair): void {
  if (repair.proposal !== null) return
  const { partition, segment } = repair
  const local = context.chain.segments.get(segment)
  const wasSealedAtStart = local?.openedBy === 0 && local.atStart === null
  // The storage's integrity checks do not yet allow this replica to count as complete. The next tick tries again.
  if (context.storage.checks?.mayCount(segment, wasSealedAtStart) === false) return
  repair.proposal = propose(context, { do: 'addReplica', partition, segment, replica: context.chain.self })
}

/**
 * Handles the outcome of the repair's metadata command, which may arrive before this node has applied the change. The
 * repair stays active until then, so that the new replica is not dropped as surplus.
 */
export function onRepairOutcome(context: StepContext, repair: Repair, outcome: ProposalOutcome): void {
  if (outcome.kind === 'unknown') return
  repair.shownAt = outcome.kind === 'done' ? outcome.value : 0
  endShown(context, repair)
}

function endShown({ chain }: StepContext, { partition, segment, shownAt }: Repair): void {
  const version = stateOf(chain, partition).record?.version ?? 0
  if (shownAt !== null && version >= shownAt) chain.repairs.delete(segment)
}

export function watchRepair(context: StepContext, repair: Repair): void {
  const { chain } = context
  if (repair.shownAt !== null) {
    endShown(context, repair)
    return
  }
  if (repair.proposal !== null) {
    proposeAgain(context, repair.proposal)
    return
  }
  const segment = segmentRecord(chain, repair.partition, repair.segment)
  if (segment?.state !== 'sealed') {
    chain.repairs.delete(repair.segment)
    return
  }
  // A new replica counts only once it is flushed, so the flusher's pauses would be the repair's.
  if (repair.isBehind) context.storage.hurryFlush?.(repair.partition)
  const { resendMs } = chain.settings
  if (repair.isReading && isDue(chain, repair.askedMs, resendMs)) askAnother(context, repair)
  goOn(context, repair, segment)
}
