/**
 * What follows from the partition's record when this node applies a change of it: copies of sealed segments are cut, checked
 * and sealed (R6), deleted ones dropped; the writer of an old segment ends and that of the new one begins; recoveries and
 * repairs that are over end. The record is the truth: whatever this node believed is measured by it.
 */

import type { Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers.ts'
import { producersAtEnd, verifyAndSeal } from './copies.ts'
import { noteRecovered } from './recoverer.ts'
import { dropCopy, dropSurplus, evictCaches, noteRemovals } from './removal.ts'
import { fitRepair } from './repair.ts'
import { learnEpoch, noteCommit, segmentRecord, stateOf } from './replica.ts'
import { isLeaseBound, isPerhapsLost, producersBefore, resumeWriting } from './resume.ts'
import { askProducers, beginWriting, type Carried, endWriting, refuseWaiting, stopWriting } from './roll.ts'
import {
  hasChecksum,
  isOfEarlierLife,
  isReplica,
  isStored,
  mayAckUnsynced,
  mayLackCommitted,
  type Partition,
  type PartitionId,
  type PartitionKey,
  partitionKey,
  type Segment,
  unsealed,
} from './segment.ts'
import { type Chain, halt, type LocalSegment, type PartitionState, send, type Turn } from './state.ts'
import { later } from './store.ts'
import { highWatermarkOf } from './watermark.ts'
import { askPlace, isFrozen } from './writer.ts'

export function onRecord(turn: Turn, partition: PartitionId, record: Partition | null): void {
  if (record === null) {
    forget(turn, partitionKey(partition))
    return
  }
  const state = stateOf(turn.chain, partition)
  // Each version comes once and in order; anything else is an echo.
  if (state.record !== null && record.version <= state.record.version) return
  const shown = highWatermarkOf(turn.chain, state)
  const changed = changedSegments(state, record)
  state.record = record
  const written = state.writing
  const carried = endOldWriter(turn, state, record)
  const here = producersHere(turn, state, record)
  if (changed === null) fitAll(turn, state, record)
  else for (const segment of changed) fitOne(turn, record, segment)
  forgetOldProducers(turn, record)
  if (turn.chain.halted !== null) return
  beginNewWriter(turn, state, record, carried, here)
  endEarlierLife(turn, record)
  followFlush(turn, record)
  if (written !== null && state.writing === null) passProducersOn(turn, written, record)
  for (const segment of changed ?? record.chain) dropDeleted(turn, segment)
  noteRecovered(turn, state, record)
  for (const segment of changed ?? record.chain) fitRepair(turn, state, segment)
  for (const segment of changed ?? record.chain) dropSurplus(turn, segment)
  evictCaches(turn, state, record)
  noteRemovals(turn, state, record)
  const highWatermark = highWatermarkOf(turn.chain, state)
  if (highWatermark > shown) turn.effects.push({ do: 'readable', partition, highWatermark })
}

/**
 * The first lease: from here on the records are those of this boot. What an older one might have told wrong is settled now: what copies
 * are by their records, which are missing, and which are too many.
 */
export function onFirstLease(turn: Turn): void {
  const { segments, partitions } = turn.chain
  for (const state of partitions.values()) {
    for (const segment of state.record?.chain ?? []) {
      const local = segments.get(segment.id)
      if (local !== undefined) local.found = null
      fitRepair(turn, state, segment)
      dropSurplus(turn, segment)
    }
  }
}

/** The partition is gone by decision, and so is all that was held of it. */
function forget(turn: Turn, key: PartitionKey): void {
  const { chain } = turn
  const state = chain.partitions.get(key)
  if (state === undefined) return
  const writer = state.writing === null ? undefined : chain.writers.get(state.writing)
  if (writer !== undefined) {
    stopWriting(turn, writer)
    chain.writers.delete(writer.segment)
    chain.unpublished.delete(writer.segment)
  }
  if (state.recovering !== null) chain.recoveries.delete(state.recovering)
  const { repairs, removals, unresumed } = chain
  for (const { id } of state.record?.chain ?? []) for (const work of [repairs, removals, unresumed]) work.delete(id)
  for (const id of [...state.copies]) {
    repairs.delete(id)
    dropCopy(turn, chain.segments.get(id) as LocalSegment)
  }
  chain.partitions.delete(key)
}

// ── what has changed

/**
 * The segments of the record that are not the very ones of the version before, so that a change costs what it changes and not
 * what the chain is long. Null where that is not all: versions were skipped, segments are gone, or there are copies that the
 * record did not name.
 */
function changedSegments(state: PartitionState, record: Partition): readonly Segment[] | null {
  const before = state.record
  if (before === null || record.version !== before.version + 1 || state.hasStrays) return null
  // Retention takes segments off the front, of which this node has nothing any more.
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

// ── copies

function fitAll(turn: Turn, state: PartitionState, record: Partition): void {
  const { segments, repairs } = turn.chain
  const byId = new Map(record.chain.map(segment => [segment.id, segment]))
  for (const segment of record.chain) fitOne(turn, record, segment)
  state.hasStrays = false
  for (const id of [...state.copies]) {
    if (byId.has(id)) continue
    repairs.delete(id)
    fitStray(turn, state, segments.get(id) as LocalSegment, record)
  }
}

function fitOne(turn: Turn, record: Partition, segment: Segment): void {
  const local = turn.chain.segments.get(segment.id)
  if (local === undefined) return
  // The record of a stored segment names its cache copy for as long as that is to be kept and read.
  if (isStored(segment) && segment.end !== null && !isReplica(segment, turn.chain.self)) {
    dropCopy(turn, local)
    return
  }
  judge(turn.chain, local, segment, record)
  // A fence made the copy, and perhaps was lost with a crash: then it is open for its writer, like one that was never fenced.
  if (local.epoch === 0) learnEpoch(local, segment)
  const isLastSealed = record.chain.at(-2) === segment
  // What is to be deleted is dropped when the next writer has looked what the copy knows of the producers.
  if (segment.end !== null && (segment.state === 'sealed' || isLastSealed)) sealLocal(turn, local, segment)
  else if (segment.state === 'deleting') return
  else meetWriter(turn, local, segment)
  const isRecent = record.chain.at(-1) === segment || record.chain.at(-2) === segment
  if (!isRecent) forgetProducers(local)
}

/** Of the only copy what is left is served; where there are others, one of them is whole. */
function judge({ self, isCurrent }: Chain, local: LocalSegment, segment: Segment, { config }: Partition): void {
  const { found } = local
  if (found === null) return
  if (isCurrent) local.found = null
  const isOnly = segment.replicas.length === 1 && isReplica(segment, self)
  const isLacking = found.isUnsynced === true && config.flush === 'relaxed' && mayAckUnsynced(segment)
  if (found.standing === 'damaged' && !isOnly) local.standing = 'damaged'
  else if (found.standing === 'dirty' || isLacking) local.standing = 'dirty'
  else local.standing = 'clean'
}

function dropDeleted(turn: Turn, { id, state }: Segment): void {
  const local = state === 'deleting' ? turn.chain.segments.get(id) : undefined
  if (local !== undefined) dropCopy(turn, local)
}

/** After a start nothing is known to be committed: the writer is asked, even if it has nothing to send. */
function meetWriter({ chain }: Turn, local: LocalSegment, { writer }: Segment): void {
  local.writer ??= writer
  if (local.standing === 'clean' && local.end > local.commit) chain.behind.add(local.id)
}

/** Producers' states are carried from a segment to the next; nobody asks for older ones. */
function forgetOldProducers({ chain }: Turn, record: Partition): void {
  const third = record.chain.at(-3)
  const local = third && chain.segments.get(third.id)
  if (local !== undefined) forgetProducers(local)
}

function fitStray(turn: Turn, state: PartitionState, local: LocalSegment, record: Partition): void {
  // A cache copy is made from the record, so it is never ahead of it.
  if (local.isCache || isReplacedEmpty(local, record) || isCompacted(local, record)) {
    dropCopy(turn, local)
    return
  }
  state.hasStrays = true
  if (record.nextEpoch >= Math.max(local.epoch, local.fenceEpoch)) quarantine(turn, local)
}

/** Kept as it is: it is over, but nothing says why. */
function quarantine({ chain }: Turn, local: LocalSegment): void {
  local.isClosed = true
  chain.behind.delete(local.id)
  forgetProducers(local)
}

/**
 * An empty segment that was replaced by another at the same base. A segment with a record in it would have been sealed behind
 * its base, and its successor would begin there; so nothing in this copy was ever committed. Anything else that the record
 * does not name is kept: it is not for a copy to decide that the record is right.
 */
function isReplacedEmpty(local: LocalSegment, { chain, config }: Partition): boolean {
  const epoch = Math.max(local.epoch, local.fenceEpoch)
  const isReplaced = chain.some(({ base, writeEpoch }) => base === local.base && writeEpoch > epoch)
  const isLoss = config.uncleanSeal && local.end > local.base
  return isReplaced && !isLoss && local.sealedEnd === null && local.commit === local.base
}

/**
 * Compaction made another segment of it, and perhaps of others: that has all of it that anybody may still want. So it is with a copy in
 * part: only what compaction replaced can begin inside its segment, and be older.
 */
function isCompacted(local: LocalSegment, { chain, config }: Partition): boolean {
  const { id, base, sealedEnd } = local
  return chain.some(segment => {
    if (segment.sealReason !== 'compaction' || segment.id <= id || segment.end === null) return false
    // Where a segment may be ended without its only copy, a part may be all that is left of what was lost.
    if (sealedEnd === null) return !config.uncleanSeal && segment.base <= base && base < segment.end
    return segment.base <= base && sealedEnd <= segment.end
  })
}

/** R6: cut above the end, check, seal. What cannot be sealed is not served as complete, and waits for a repair. */
function sealLocal(turn: Turn, local: LocalSegment, segment: Segment): void {
  const { chain } = turn
  const end = segment.end as Offset
  local.isClosed = true
  chain.behind.delete(local.id)
  if (knowsOtherEnd(local, end) && mayLackCommitted(stateOf(chain, local.partition).record as Partition, segment)) {
    // What was committed here cannot be cut off: the replica is made anew from one that ends where the record says.
    if (local.sealedEnd !== null || local.end > end) {
      dropCopy(turn, local)
      return
    }
    local.commit = end
  }
  if (local.sealedEnd !== null) {
    if (local.sealedEnd !== end) halt(turn, `segment ${local.id} was sealed at ${local.sealedEnd} and not at ${end}`)
    return
  }
  if (local.commit > end && segment.replicas.length > 1) {
    halt(turn, `segment ${local.id} is sealed at ${end}, below the commit offset ${local.commit} known here`)
    return
  }
  // The only replica has lost what it acknowledged.
  if (local.isCache && local.commit > end) {
    dropCopy(turn, local)
    return
  }
  // The segment was cut down to this replica, which was being completed: nothing is left to fetch.
  if (segment.sealReason === 'forced recovery' && !hasChecksum(segment)) chain.repairs.delete(local.id)
  if (local.standing === 'damaged' || chain.repairs.has(local.id)) return
  if (local.end >= end) verifyAndSeal(turn, local, segment)
  if (local.standing === 'clean') noteCommit(chain, local, end)
}

const knowsOtherEnd = ({ sealedEnd, commit }: LocalSegment, end: Offset) =>
  sealedEnd === null ? commit > end : sealedEnd !== end

/** The store has what it takes to check a copy that the record had sealed before. */
export function sealLoaded(turn: Turn, id: SegmentId): void {
  const local = turn.chain.segments.get(id)
  const segment = local && segmentRecord(turn.chain, local.partition, id)
  if (local === undefined || segment === undefined || segment.state !== 'sealed' || local.sealedEnd !== null) return
  sealLocal(turn, local, segment)
}

/** What they were at the base stands in the sealed copy. */
function forgetProducers(local: LocalSegment): void {
  local.producers = null
  local.undo.length = 0
  if (local.isSealDurable) local.producersAtBase = null
}

/** The seal of a copy is durable, and there may be newer ones by now. */
export function forgetIfOld({ chain }: Turn, local: LocalSegment): void {
  const record = stateOf(chain, local.partition).record
  const isRecent = record?.chain.at(-1)?.id === local.id || record?.chain.at(-2)?.id === local.id
  if (record !== null && !isRecent) forgetProducers(local)
}

// ── the writer

function endOldWriter(turn: Turn, state: PartitionState, record: Partition): Carried | null {
  const { chain } = turn
  const writer = state.writing === null ? undefined : chain.writers.get(state.writing)
  if (writer === undefined) return null
  const open = unsealed(record)
  if (open?.id !== writer.segment) {
    state.writing = null
    return endWriting(turn, writer, record)
  }
  // Somebody recovers it: from here on the record refuses what this writer would ask for.
  if (open.state !== 'open') stopWriting(turn, writer)
  return null
}

function beginNewWriter(
  turn: Turn,
  state: PartitionState,
  record: Partition,
  carried: Carried | null,
  here: readonly ProducerState[] | null,
): void {
  const { chain } = turn
  const open = unsealed(record)
  const { nodeId, incarnation } = chain.self
  const isMine = open?.state === 'open' && open.writer === nodeId && open.writerIncarnation === incarnation
  if (open === null || !isMine || chain.segments.has(open.id) || isPerhapsLost(chain, record, open)) {
    // A fence came before this record: somebody recovers the segment that would have been this node's.
    if (carried !== null) refuseWaiting(turn, carried)
    resumeWriting(turn, state, record)
    return
  }
  state.writing = open.id
  state.isShort = false
  const producers = carried?.producers ?? here ?? producersBefore(turn, record, open)
  beginWriting(turn, state.id, open, isLeaseBound(record, open), producers, carried)
  const writer = chain.writers.get(open.id)
  if (writer?.phase === 'starting') askProducers(turn, writer)
}

/** Also of what this node has just begun to write: a record may tell of both at once. */
function endEarlierLife(turn: Turn, record: Partition): void {
  const open = unsealed(record)
  const writer = open === null ? undefined : turn.chain.writers.get(open.id)
  if (open !== null && writer !== undefined && isOfEarlierLife(record, open)) stopWriting(turn, writer)
}

/**
 * Only this node knows the producers at the end of its stored segment. The next writer may have asked before this node had applied the seal,
 * and would not ask again for seconds.
 */
function passProducersOn(turn: Turn, segment: SegmentId, record: Partition): void {
  const [open, before, local] = [unsealed(record), record.chain.at(-2), turn.chain.segments.get(segment)]
  if (open === null || before?.id !== segment || !isStored(before) || local?.sealedEnd == null) return
  const producers = producersAtEnd(turn, local)
  if (producers === null || producers === later) return
  send(turn, open.writer, 'control', { type: 'producersReply', segment, end: local.sealedEnd, producers })
}

/** The topic has become a stored one, or is none any more: what comes from here on belongs in the next segment. */
function followFlush(turn: Turn, record: Partition): void {
  const open = unsealed(record)
  const writer = open === null ? undefined : turn.chain.writers.get(open.id)
  if (writer === undefined || isFrozen(writer) || (writer.storedEnd !== null) === (record.config.flush === 'store'))
    return
  askPlace(turn, writer, 'replicas wanted')
}

/** What a copy of a segment that began at the same offset, and is being replaced, knows of the producers there. */
function producersHere({ chain }: Turn, state: PartitionState, record: Partition): readonly ProducerState[] | null {
  const open = unsealed(record)
  if (open === null || open.writer !== chain.self.nodeId || chain.segments.has(open.id)) return null
  for (const id of state.copies) {
    const local = chain.segments.get(id)
    if (local?.base === open.base && local.producersAtBase !== null) return local.producersAtBase
  }
  return null
}
