/**
 * The end of a copy: its bytes are dropped when the record says that the segment is deleted, and when they are gone for good
 * the record is told, until it says so itself.
 */
import type { SegmentId } from '../base/ids.ts'
import type { ProposalOutcome } from './events.ts'
import { segmentRecord, stateOf } from './replica.ts'
import { needsNoReplica, type Partition, type Segment } from './segment.ts'
import {
  type Chain,
  isDue,
  type LocalSegment,
  type PartitionState,
  propose,
  proposeAgain,
  type Removal,
  type Turn,
  write,
} from './state.ts'

export function dropCopy(turn: Turn, local: LocalSegment): void {
  const { chain } = turn
  const number = write(turn, { kind: 'drop', segment: local.id })
  chain.pending.push({ write: number, kind: 'drop', segment: local.id })
  chain.segments.delete(local.id)
  chain.behind.delete(local.id)
  // What was to be compared with it is nothing to begin another one with.
  if (chain.postponed.length > 0) forgetPostponed(chain, local.id)
  const { copies, caches } = stateOf(chain, local.partition)
  copies.delete(local.id)
  caches.delete(local.id)
}

function forgetPostponed({ postponed }: Chain, id: SegmentId): void {
  postponed.splice(0, postponed.length, ...postponed.filter(({ message }) => message.segment !== id))
}

/**
 * A sealed segment whose record does not name this node (any more), and of which others have all: the topic wants fewer copies, or wants
 * them elsewhere; or the archive has it, and no node has to. Before the first lease the record may be one from before this boot, and not show what a boot before it had told.
 */
export function dropSurplus(turn: Turn, segment: Segment): void {
  const { chain } = turn
  const local = chain.segments.get(segment.id)
  if (local === undefined || segment.state !== 'sealed' || !chain.isCurrent) return
  if (local.isCache || isNamed(turn, segment) || chain.repairs.has(segment.id)) return
  if ((segment.complete ?? []).length > 0 || needsNoReplica(segment)) dropCopy(turn, local)
}

/**
 * The cache copy of a sealed segment goes once the records can be read elsewhere. The newest stays while this node goes on writing the
 * partition, for consumers that are a little behind.
 */
export function evictCaches(turn: Turn, state: PartitionState, record: Partition): void {
  const { chain } = turn
  for (const id of state.caches) {
    const local = chain.segments.get(id) as LocalSegment
    const segment = segmentRecord(chain, state.id, id)
    if (segment?.state !== 'sealed' || ((segment.complete ?? []).length === 0 && !needsNoReplica(segment))) continue
    const isSound = local.standing === 'clean' && turn.store.checks?.isAvoided(id) !== true
    const isRecent = segment === record.chain.at(-2) && state.writing !== null && isSound
    if (!isRecent || chain.full.includes(chain.self.nodeId)) dropCopy(turn, local)
  }
}

/** A drop is durable: nothing of it can come back. */
export function onDropped(turn: Turn, segment: SegmentId): void {
  const removal = turn.chain.removals.get(segment)
  if (removal === undefined || removal.proposal !== null || isStillHere(turn, segment)) return
  tell(turn, removal)
}

const isStillHere = ({ chain }: Turn, segment: SegmentId) =>
  chain.segments.has(segment) || chain.pending.some(each => each.kind === 'drop' && each.segment === segment)

const isNamed = ({ chain }: Turn, { replicas }: Segment) => replicas.some(({ nodeId }) => nodeId === chain.self.nodeId)

function tell(turn: Turn, removal: Removal): void {
  const { partition, segment } = removal
  const { nodeId } = turn.chain.self
  removal.proposal = propose(turn, { do: 'removeReplica', partition, segment, nodeId })
}

/** Deleted segments that name this node, and of which it has nothing (any more). */
export function noteRemovals(turn: Turn, state: PartitionState, record: Partition): void {
  const { chain } = turn
  for (const segment of record.chain) {
    const { id } = segment
    // Deleted segments are the oldest.
    if (segment.state !== 'deleting') break
    if (!isNamed(turn, segment)) chain.removals.delete(id)
    else if (!chain.removals.has(id)) {
      const removal: Removal = { partition: state.id, segment: id, proposal: null, refusedMs: null }
      chain.removals.set(id, removal)
      if (!isStillHere(turn, id)) tell(turn, removal)
    }
  }
}

/**
 * A refusal may mean the request and not what it asks for: one that was answered too late to be remembered. Then it is asked anew, as
 * no change of the record may ever come that would bring it up again.
 */
export function onRemovalOutcome(turn: Turn, removal: Removal, outcome: ProposalOutcome): void {
  if (outcome.kind === 'unknown') return
  const { chain } = turn
  const segment = segmentRecord(chain, removal.partition, removal.segment)
  const isWanted = segment?.state === 'deleting' && isNamed(turn, segment)
  if (outcome.kind === 'done' || !isWanted) chain.removals.delete(removal.segment)
  else {
    removal.proposal = null
    removal.refusedMs = chain.pacedMs
  }
}

export function watchRemoval(turn: Turn, removal: Removal): void {
  const { proposal, refusedMs, segment } = removal
  if (proposal !== null) proposeAgain(turn, proposal)
  else if (refusedMs !== null && isDue(turn.chain, refusedMs, turn.chain.settings.proposeRetryMs)) {
    if (!isStillHere(turn, segment)) tell(turn, removal)
  }
}
