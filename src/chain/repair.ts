/**
 * Makes this node's copy of a sealed segment complete, on the controller's order: from the end of what is here, or from the
 * start where what is here is damaged, read piece by piece from a holder, checked against the record, sealed, and only then
 * told to the record. Copies elsewhere are not touched, so a repair never lessens their number. A store that checks its replicas
 * (`ReplicaChecks`) decides when a damaged one may go, and when a sealed one may be counted.
 */

import type { Offset, SegmentId } from '../base/ids.ts'
import { truncate, verifyAndSeal } from './copies.ts'
import type { ChainEvent, ProposalOutcome } from './events.ts'
import type { MessageOf } from './messages.ts'
import { dropCopy } from './removal.ts'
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
  send,
  type Turn,
} from './state.ts'
import { later } from './store.ts'

export function onRepair(
  turn: Turn,
  { partition, segment: id, sources }: Extract<ChainEvent, { type: 'repair' }>,
): void {
  const { chain } = turn
  const segment = segmentRecord(chain, partition, id)
  if (segment?.state !== 'sealed' || isDone(turn, segment)) return
  const others = sources.filter(nodeId => nodeId !== chain.self.nodeId)
  const known = chain.repairs.get(id)
  if (known !== undefined) {
    known.sources = others
    return
  }
  // A replica is made anew: a cache copy would be gone after the next start.
  const local = chain.segments.get(id)
  if (local?.isCache === true) dropCopy(turn, local)
  const repair: Repair = {
    partition,
    segment: id,
    sources: others,
    source: 0,
    askedMs: chain.pacedMs,
    nextMs: chain.pacedMs,
    isReading: false,
    proposal: null,
    shownAt: null,
  }
  chain.repairs.set(id, repair)
  goOn(turn, repair, segment)
}

/** Nothing is left to do for it here. A copy can only be made of what can be checked. */
function isDone(turn: Turn, segment: Segment): boolean {
  if (needsNoReplica(segment)) return true
  const isHere = isRecorded(turn, segment)
  return hasChecksum(segment) ? isHere : !isHere
}

/** The record says that this very disk has all of it, and it has. */
function isRecorded({ chain }: Turn, segment: Segment): boolean {
  const local = chain.segments.get(segment.id)
  const isHere = local?.isSealDurable === true && local.standing === 'clean'
  return isHere && isCountedOn(chain, segment)
}

function isCountedOn({ self }: Chain, segment: Segment): boolean {
  return isReplica(segment, self) && (segment.complete ?? []).includes(self.nodeId)
}

/**
 * After a change of the segment's record. A repair may be over; and one may begin without an order, where the record counts on a
 * copy that this node finds it has not: damaged, or acknowledged and lost (flush: relaxed). Nobody else can know. Before the first lease
 * the record may be one from before this boot, and count on what was given up since.
 */
export function fitRepair(turn: Turn, state: PartitionState, segment: Segment): void {
  const { chain } = turn
  const known = chain.repairs.get(segment.id)
  if (known !== undefined) endShown(turn, known)
  const isOver = segment.state !== 'sealed' || isDone(turn, segment)
  if (isOver && chain.repairs.size > 0) chain.repairs.delete(segment.id)
  if (segment.state !== 'sealed' || !chain.isCurrent || !isCountedOn(chain, segment) || isHeld(chain, segment)) return
  const local = chain.segments.get(segment.id)
  const isLacking = local === undefined || local.standing === 'damaged' || local.end < segment.end!
  if (isLacking) turn.store.checks?.lacks(state.id, segment.id)
  const sources = (segment.complete ?? []).filter(nodeId => nodeId !== chain.self.nodeId)
  if (sources.length > 0) onRepair(turn, { type: 'repair', partition: state.id, segment: segment.id, sources })
}

function isHeld({ segments }: Chain, { id }: Segment): boolean {
  const local = segments.get(id)
  return local !== undefined && local.sealedEnd !== null && local.standing === 'clean'
}

function goOn(turn: Turn, repair: Repair, segment: Segment): void {
  if (!hasChecksum(segment)) {
    tellChecksum(turn, repair, segment)
    return
  }
  if (keepsDamaged(turn, segment)) return
  const local = usableCopy(turn, segment)
  if (local === null || local.end < segment.end!) readNext(turn, repair, local?.end ?? segment.base)
  else if (local.isSealDurable) tell(turn, repair)
  else if (local.sealedEnd === null && local.durableEnd >= segment.end!) finishCopy(turn, repair, local, segment)
}

/** Whether a damaged copy is here that must not be replaced yet. One that the store has rebuilt is clean from here on. */
function keepsDamaged({ chain, store }: Turn, { id }: Segment): boolean {
  const local = chain.segments.get(id)
  if (local?.standing !== 'damaged') return false
  const verdict = store.checks?.whatOfDamaged(id)
  if (verdict === 'rebuilt') {
    local.standing = 'clean'
    local.found = null
  }
  return verdict === 'keep'
}

/** This node has the only copies that there are, or one of them. */
function tellChecksum(turn: Turn, repair: Repair, { id, end }: Segment): void {
  const facts = turn.store.summary(id, end as Offset)
  if (facts === later || repair.proposal !== null) return
  const { partition } = repair
  if (facts === null) turn.chain.repairs.delete(id)
  else repair.proposal = propose(turn, { do: 'setChecksum', partition, segment: id, checksum: facts.checksum })
}

/** What is here and can be gone on with; null: the copy begins anew. */
function usableCopy(turn: Turn, segment: Segment): LocalSegment | null {
  const local = turn.chain.segments.get(segment.id)
  if (local === undefined || local.standing === 'damaged') return null
  local.isClosed = true
  if (local.sealedEnd === null && local.end > segment.end!) truncate(turn, local, segment.end!)
  return local
}

/** A damaged copy is given up when there is something in its place, not before. */
function newCopy(
  turn: Turn,
  { partition }: Repair,
  segment: Segment,
  producers: LocalSegment['producersAtBase'],
): LocalSegment {
  const damaged = turn.chain.segments.get(segment.id)
  if (damaged !== undefined) dropCopy(turn, damaged)
  const local = openLocal(turn, partition, segment.id, segment.base, segment.writeEpoch, producers)
  local.isClosed = true
  // There may have been one here that was fenced. After a crash this one must not obey a writer that does not know that it is over.
  raiseFence(turn, local, stateOf(turn.chain, partition).record?.nextEpoch ?? segment.writeEpoch, null)
  return local
}

/** Without room for it nothing is asked for; the next tick looks again. */
function readNext(turn: Turn, repair: Repair, from: Offset): void {
  const { chain, store } = turn
  const source = repair.sources[repair.source % Math.max(1, repair.sources.length)]
  if (source === undefined || repair.isReading || chain.pacedMs < repair.nextMs) return
  const bytesMax = chain.settings.appendBytesMax
  if (!store.hasRoom(repair.partition, bytesMax)) return
  repair.isReading = true
  repair.askedMs = chain.pacedMs
  send(turn, source, 'data', { type: 'read', segment: repair.segment, epoch: null, from, bytesMax })
}

export function onCopyRead(turn: Turn, message: MessageOf<'readReply'>): void {
  const { chain } = turn
  const repair = chain.repairs.get(message.segment)
  const segment = repair && segmentRecord(chain, repair.partition, message.segment)
  if (repair === undefined || segment === undefined || segment.end === null || message.epoch !== null) return
  if (keepsDamaged(turn, segment)) return
  const usable = usableCopy(turn, segment)
  if (message.from !== (usable?.end ?? segment.base) || message.from >= segment.end) return
  repair.isReading = false
  const batches = message.batches.filter(batch => batch.end <= segment.end!)
  if (batches[0]?.base !== message.from) {
    askAnother(turn, repair)
    return
  }
  const bytes = batches.reduce((sum, batch) => sum + batch.bytes, 0)
  // A batch may be longer than what was asked for, and others may have taken the room meanwhile.
  if (!turn.store.hasRoom(repair.partition, bytes)) {
    repair.nextMs = chain.pacedMs + chain.settings.resendMs
    return
  }
  const local = usable ?? newCopy(turn, repair, segment, message.producers)
  learnProducers(turn, local, message.producers)
  takeBatches(turn, local, batches, 'copy')
  repair.nextMs = chain.pacedMs + Math.floor((bytes * 1000) / chain.settings.repairBytesPerSecond)
  if (local.end < segment.end) readNext(turn, repair, local.end)
}

/** At once would be a loop among sources that have nothing. */
function askAnother({ chain }: Turn, repair: Repair): void {
  repair.source = (repair.source + 1) % Math.max(1, repair.sources.length)
  repair.isReading = false
  repair.nextMs = chain.pacedMs + chain.settings.resendMs
}

/** All bytes are durable: they are checked, and sealed if they are what the record says. */
export function onCopied(turn: Turn, local: LocalSegment): void {
  const repair = turn.chain.repairs.get(local.id)
  const segment = repair && segmentRecord(turn.chain, repair.partition, local.id)
  if (repair === undefined || segment === undefined || segment.end === null) return
  if (local.sealedEnd === null && local.durableEnd >= segment.end) finishCopy(turn, repair, local, segment)
}

function finishCopy(turn: Turn, repair: Repair, local: LocalSegment, segment: Segment): void {
  // Whoever gave it, or this disk, is wrong: from the start, from another one.
  if (verifyAndSeal(turn, local, segment) === 'damaged') askAnother(turn, repair)
}

/** The store has what it takes to check the copy. */
export function resumeRepair(turn: Turn, id: SegmentId): void {
  const repair = turn.chain.repairs.get(id)
  const segment = repair && segmentRecord(turn.chain, repair.partition, id)
  if (repair?.proposal === null && segment?.state === 'sealed') goOn(turn, repair, segment)
}

/** The verified copy is durable, and may be counted on. */
export function onSealDurable(turn: Turn, local: LocalSegment): void {
  const repair = turn.chain.repairs.get(local.id)
  if (repair !== undefined) tell(turn, repair)
}

function tell(turn: Turn, repair: Repair): void {
  if (repair.proposal !== null) return
  const { partition, segment } = repair
  const local = turn.chain.segments.get(segment)
  const wasSealedAtStart = local?.openedBy === 0 && local.atStart === null
  // The next tick asks again.
  if (turn.store.checks?.mayCount(segment, wasSealedAtStart) === false) return
  repair.proposal = propose(turn, { do: 'addReplica', partition, segment, replica: turn.chain.self })
}

/** The outcome may come before the record that shows it: until then the copy is under way, and not one too many. */
export function onRepairOutcome(turn: Turn, repair: Repair, outcome: ProposalOutcome): void {
  if (outcome.kind === 'unknown') return
  repair.shownAt = outcome.kind === 'done' ? outcome.value : 0
  endShown(turn, repair)
}

function endShown({ chain }: Turn, { partition, segment, shownAt }: Repair): void {
  const version = stateOf(chain, partition).record?.version ?? 0
  if (shownAt !== null && version >= shownAt) chain.repairs.delete(segment)
}

export function watchRepair(turn: Turn, repair: Repair): void {
  const { chain } = turn
  if (repair.shownAt !== null) {
    endShown(turn, repair)
    return
  }
  if (repair.proposal !== null) {
    proposeAgain(turn, repair.proposal)
    return
  }
  const segment = segmentRecord(chain, repair.partition, repair.segment)
  if (segment?.state !== 'sealed') {
    chain.repairs.delete(repair.segment)
    return
  }
  const { resendMs } = chain.settings
  if (repair.isReading && isDue(chain, repair.askedMs, resendMs)) askAnother(turn, repair)
  goOn(turn, repair, segment)
}
