/**
 * Removes local replicas. When the metadata marks a segment as deleted, the node drops its replica. Once the drop is
 * durable, the node proposes `removeReplica`, and retries until the metadata shows it.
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
  type StepContext,
  write,
} from './state.ts'

export function dropReplica(context: StepContext, local: LocalSegment): void {
  const { chain } = context
  const number = write(context, { kind: 'drop', segment: local.id })
  chain.pending.push({ write: number, kind: 'drop', segment: local.id })
  chain.segments.delete(local.id)
  chain.behind.delete(local.id)
  // Discard the messages that wait for a disk read of this replica. Processing them after the drop could create a new
  // replica.
  if (chain.postponed.length > 0) forgetPostponed(chain, local.id)
  const { copies, caches } = stateOf(chain, local.partition)
  copies.delete(local.id)
  caches.delete(local.id)
}

function forgetPostponed({ postponed }: Chain, id: SegmentId): void {
  postponed.splice(0, postponed.length, ...postponed.filter(({ message }) => message.segment !== id))
}

/**
 * Drops the replica of a sealed segment that no longer lists this node, provided that another node has a complete
 * replica or none is needed. That happens when the topic wants fewer replicas, after a reassignment, or once the
 * segment is in tiered storage.
 *
 * Nothing is dropped before this node's first lease. Until then the metadata may be stale and lack a replica that an
 * earlier incarnation of this node added.
 */
export function dropSurplus(context: StepContext, segment: Segment): void {
  const { chain } = context
  const local = chain.segments.get(segment.id)
  if (local === undefined || segment.state !== 'sealed' || !chain.isCurrent) return
  if (local.isCache || isNamed(context, segment) || chain.repairs.has(segment.id)) return
  if ((segment.complete ?? []).length > 0 || needsNoReplica(segment)) dropReplica(context, local)
}

/**
 * Drops the cache copies of sealed segments once their records can be read from a replica or the object store. The
 * newest one stays while this node still writes the partition, for consumers that lag slightly.
 */
export function evictCaches(context: StepContext, state: PartitionState, record: Partition): void {
  const { chain } = context
  for (const id of state.caches) {
    const local = chain.segments.get(id) as LocalSegment
    const segment = segmentRecord(chain, state.id, id)
    if (segment?.state !== 'sealed' || ((segment.complete ?? []).length === 0 && !needsNoReplica(segment))) continue
    const isSound = local.standing === 'clean' && context.storage.checks?.isAvoided(id) !== true
    const isRecent = segment === record.chain.at(-2) && state.writing !== null && isSound
    if (!isRecent || chain.full.includes(chain.self.nodeId)) dropReplica(context, local)
  }
}

/**
 * Called when a drop is durable, so that the replica cannot reappear after a crash. Proposes its removal from the
 * metadata.
 */
export function onDropped(context: StepContext, segment: SegmentId): void {
  const removal = context.chain.removals.get(segment)
  if (removal === undefined || removal.proposal !== null || isStillHere(context, segment)) return
  tell(context, removal)
}

const isStillHere = ({ chain }: StepContext, segment: SegmentId) =>
  chain.segments.has(segment) || chain.pending.some(each => each.kind === 'drop' && each.segment === segment)

const isNamed = ({ chain }: StepContext, { replicas }: Segment) =>
  replicas.some(({ nodeId }) => nodeId === chain.self.nodeId)

function tell(context: StepContext, removal: Removal): void {
  const { partition, segment } = removal
  const { nodeId } = context.chain.self
  removal.proposal = propose(context, { do: 'removeReplica', partition, segment, nodeId })
}

/**
 * For each deleted segment that still lists this node as a replica, starts removing that entry from the metadata. The
 * command is proposed once no local data of the segment is left.
 */
export function noteRemovals(context: StepContext, state: PartitionState, record: Partition): void {
  const { chain } = context
  for (const segment of record.chain) {
    const { id } = segment
    // Deleted segments are at the start of the chain.
    if (segment.state !== 'deleting') break
    if (!isNamed(context, segment)) chain.removals.delete(id)
    else if (!chain.removals.has(id)) {
      const removal: Removal = { partition: state.id, segment: id, proposal: null, refusedMs: null }
      chain.removals.set(id, removal)
      if (!isStillHere(context, id)) tell(context, removal)
    }
  }
}

/**
 * Handles the outcome of `removeReplica`. The command may have been refused only because its request id was too old for
 * the metadata to deduplicate. It is then proposed again as a new request, because there may be no later metadata
 * change to trigger a retry.
 */
export function onRemovalOutcome(context: StepContext, removal: Removal, outcome: ProposalOutcome): void {
  if (outcome.kind === 'unknown') return
  const { chain } = context
  const segment = segmentRecord(chain, removal.partition, removal.segment)
  const isWanted = segment?.state === 'deleting' && isNamed(context, segment)
  if (outcome.kind === 'done' || !isWanted) chain.removals.delete(removal.segment)
  else {
    removal.proposal = null
    removal.refusedMs = chain.pacedMs
  }
}

export function watchRemoval(context: StepContext, removal: Removal): void {
  const { proposal, refusedMs, segment } = removal
  if (proposal !== null) proposeAgain(context, proposal)
  else if (refusedMs !== null && isDue(context.chain, refusedMs, context.chain.settings.proposeRetryMs)) {
    if (!isStillHere(context, segment)) tell(context, removal)
  }
}
