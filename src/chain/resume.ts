/**
 * A node that starts again goes on in the open segments of which it has the only copy: the record gives them to its new boot as it
 * registers (`cluster/chain-changes.ts`). All that such a copy holds is committed, as what is durable on one of one copies is; and
 * nobody else can have acknowledged, read or kept anything of the segment that is not there.
 *
 * Where the disk may have lost something (flush: relaxed), or is damaged, readers must learn of it. Then this node recovers the
 * segment, like one that another wrote, and goes on in the next, under a new leader epoch.
 */
import type { SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers.ts'
import { producersAtEnd } from './copies.ts'
import { onRecover } from './recoverer.ts'
import { learnEpoch, learnProducers, noteCommit, tableOf } from './replica.ts'
import { addWriter, askProducers, startWriting } from './roll.ts'
import {
  isGivenUp,
  isOfEarlierLife,
  isReleased,
  isStored,
  type Partition,
  type PartitionId,
  partitionKey,
  predecessor,
  type Segment,
  unsealed,
  writesToCache,
} from './segment.ts'
import type { Chain, LocalSegment, PartitionState, Turn } from './state.ts'
import { later } from './store.ts'

/** Nobody can fence the writer of the only copy, and the topic would rather lose that than wait. */
export const isLeaseBound = ({ config }: Partition, segment: Segment): boolean =>
  segment.replicas.length === 1 && config.uncleanSeal && !isStored(segment)

/** Nothing is here of a segment that was opened for an earlier boot: with flush: relaxed it may have been acknowledged. */
export function isPerhapsLost(
  { mayHaveLost, segments, self }: Chain,
  { config }: Partition,
  { id, replicas }: Segment,
): boolean {
  if (!mayHaveLost || config.flush === 'sync' || segments.has(id)) return false
  return replicas.some(each => each.nodeId === self.nodeId && each.incarnation !== self.incarnation)
}

/** Does nothing where the record does not give this boot the only copy, or it is written already. */
export function resumeWriting(turn: Turn, state: PartitionState, record: Partition): void {
  const { chain } = turn
  const { self } = chain
  const open = unsealed(record)
  const isMine = open?.writer === self.nodeId && open.writerIncarnation === self.incarnation
  if (open === null || !isMine || open.replicas.length > 1 || chain.writers.has(open.id)) return
  // The controller has it recovered.
  if (isOfEarlierLife(record, open) || writesToCache(open) || isStored(open)) return
  const local = chain.segments.get(open.id)
  // Somebody recovers it: so the record will say, if it does not yet.
  if (open.state !== 'open' || (local !== undefined && local.fenceEpoch > open.writeEpoch)) return
  // Sealed here and open in the record: this disk is a newer backup than the metadata, and a new life is about to begin.
  if (local?.sealedEnd != null) return
  if (local?.standing !== 'clean') {
    recoverFirst(turn, state, open)
    return
  }
  const producers = producersHeld(turn, record, open, local)
  // Taken up again when the store has them.
  if (producers !== later) goOn(turn, state, record, open, local, producers)
}

function goOn(
  turn: Turn,
  state: PartitionState,
  record: Partition,
  open: Segment,
  local: LocalSegment,
  producers: readonly ProducerState[] | null,
): void {
  const { chain } = turn
  const held = { end: local.end, bytes: local.atStart?.bytes ?? 0 }
  const writer = addWriter(chain, state.id, open, isLeaseBound(record, open), held)
  state.writing = open.id
  state.isShort = false
  learnEpoch(local, open)
  local.writer = chain.self.nodeId
  local.atStart = null
  noteCommit(chain, local, local.end)
  if (producers === null) {
    askProducers(turn, writer)
    return
  }
  if (local.end === local.base) learnProducers(turn, local, producers)
  local.producers = tableOf(producers)
  startWriting(turn, writer)
}

/** At the copy's end. Null: it is empty, and others know. What nobody knows any more cannot be held against a producer. */
function producersHeld(
  turn: Turn,
  record: Partition,
  open: Segment,
  { id, base, end, atStart, producersAtBase }: LocalSegment,
): readonly ProducerState[] | null | typeof later {
  if (end === base) return producersAtBase ?? producersBefore(turn, record, open)
  return atStart?.producers ?? turn.store.producersAtEnd(id, end, turn.chain.wallMs) ?? []
}

/** The producers' state where `segment` begins; null: ask those who have what is before it. */
export function producersBefore(turn: Turn, record: Partition, segment: Segment): readonly ProducerState[] | null {
  const before = predecessor(record, segment.id)
  if (before === undefined || isGivenUp(before)) return []
  const local = turn.chain.segments.get(before.id)
  const known = local === undefined ? null : producersAtEnd(turn, local)
  if (known !== null && known !== later) return known
  // Retention takes what it knew of producers with it, and so does the loss of every copy; only an archive may know them then.
  return before.state === 'deleting' || (isReleased(before) && turn.store.producersInArchive === undefined) ? [] : null
}

function recoverFirst(turn: Turn, { id: partition }: PartitionState, { id: segment }: Segment): void {
  const { self, unresumed } = turn.chain
  unresumed.set(segment, partition)
  const next = { writer: self.nodeId, writerIncarnation: self.incarnation, replicas: [self], ackQuorum: 1 }
  onRecover(turn, { type: 'recover', partition, segment, next, spares: [] })
}

/** A recovery that was refused because it came too late to be told from one that was applied is begun anew. */
export function watchUnresumed(turn: Turn): void {
  const { recoveries, unresumed } = turn.chain
  for (const [segment, partition] of unresumed) {
    if (recoveries.has(segment)) continue
    unresumed.delete(segment)
    resumeAgain(turn, partition)
  }
}

/** The store has what it takes to go on in a segment. */
export function resumeLoaded(turn: Turn, segment: SegmentId): void {
  const local = turn.chain.segments.get(segment)
  if (local?.atStart != null) resumeAgain(turn, local.partition)
}

function resumeAgain(turn: Turn, partition: PartitionId): void {
  const state = turn.chain.partitions.get(partitionKey(partition))
  if (state?.record != null) resumeWriting(turn, state, state.record)
}
