/**
 * How the record of one partition changes: each command as a pure function of the record. A command that the chain proposes
 * (chain/events.ts) is conditional on the segment that it means, on that segment's state and on an epoch, so it holds whoever
 * sends it and however late: two recoveries, a writer that wakes up, a retry that was applied before. Commands of the
 * controller and of the writer's housekeeping are conditional on the partition's version instead.
 *
 *     createPartition → openFirst → sealAndOpen … (beginRecovery → completeRecovery) …
 *     sealed segments: addReplica, removeReplica, removeSurplus, setArchived → releaseCopies or forgetArchive, replaceSealed
 *                      giveUpSegments, advanceStart → deleting → gone
 *
 * A refusal leaves the record as it is. So does a change that is there already: it is done again by doing nothing.
 */

import type { DiskId, LeaderEpoch, NodeId, Offset, SegmentId } from '../base/ids.ts'
import { unreachable } from '../base/invariant.ts'
import type { ChainCommand } from '../chain/events.ts'
import {
  type ArchivedRange,
  ackQuorumOf,
  archivedBytes,
  archivedEnd,
  hasChecksum,
  isArchived,
  isGivenUp,
  isOfEarlierLife,
  isStored,
  needsNoReplica,
  type Partition,
  type Placement,
  type Replica,
  type ReplicationConfig,
  type SealReason,
  type Segment,
  unsealed,
  wantedOfOpen,
  writesToCache,
} from '../chain/segment.ts'
import { withArchive, withoutArchive, withoutCopies } from './archived-segments.ts'
import { withArrival } from './assignment.ts'
import { type Refused, refused } from './outcome.ts'
import type { NodeRole } from './record-tables.ts'

/** A node as it is registered now. */
export interface RegisteredNode {
  readonly diskId: DiskId
  readonly incarnation: number
  /** Left out for `both`. */
  readonly role?: NodeRole
}

/** What a change needs to know besides the record. */
export interface ChangeContext {
  readonly nodes: ReadonlyMap<NodeId, RegisteredNode>
  /** When it was proposed: for people and for retention. */
  readonly nowMs: number
  /** The id of a segment that the change makes; it is used up if `Changed.takesSegmentId`. */
  readonly nextSegmentId: SegmentId
  /** The journal of this writer; `fresh` where it has none yet. Left out where no topic is stored. */
  readonly journalOf?: (next: Placement, fresh: SegmentId) => number
}

export interface Changed {
  readonly ok: true
  /** The very record that went in when nothing had to change. */
  readonly partition: Partition
  /**
   * Of `beginRecovery` the recovery's epoch; of what opens or makes a segment, its id; of `addReplica` the version of the record that
   * shows it; of `giveUpSegments` how many were given up; else 0.
   */
  readonly value: number
  readonly takesSegmentId: boolean
}

type Bare<Command> = Command extends unknown ? Omit<Command, 'partition'> : never
type ChainChange = Bare<ChainCommand>
type ChangeOf<Name extends ChainCommand['do']> = Extract<ChainChange, { readonly do: Name }>

/** What takes the place of a run of sealed segments: the same offsets, fewer bytes. */
export interface Compacted {
  readonly bytes: number
  readonly maxTimestamp: number
  readonly checksum: number
  /** All of them complete. */
  readonly replicas: readonly Replica[]
  /** Where it has everything, no copies are needed. */
  readonly archive?: readonly ArchivedRange[] | undefined
  /** Taken for it before; 0 or left out: the next one. */
  readonly id?: SegmentId | undefined
}

interface Versioned {
  /** The partition's version that the proposer saw. */
  readonly version: number
}

export type PartitionChange =
  | ChainChange
  | { readonly do: 'markIncomplete'; readonly segment: SegmentId; readonly replica: Replica }
  | ({ readonly do: 'openFirst'; readonly next: Placement } & Versioned)
  | ({ readonly do: 'removeSurplus'; readonly segment: SegmentId; readonly nodeId: NodeId } & Versioned)
  | ({ readonly do: 'replaceSealed'; readonly old: readonly SegmentId[]; readonly compacted: Compacted } & Versioned)
  | ({
      readonly do: 'setArchived'
      readonly segment: SegmentId
      readonly archive: readonly ArchivedRange[]
    } & Versioned)
  | ({ readonly do: 'releaseCopies' | 'forgetArchive'; readonly segment: SegmentId } & Versioned)
  | { readonly do: 'giveUpSegments'; readonly segments: readonly SegmentId[]; readonly areCorrupt: boolean }
  | ({ readonly do: 'advanceStart'; readonly offset: Offset } & Versioned)
  | ({ readonly do: 'dropSegments'; readonly through: SegmentId } & Versioned)
  | ({ readonly do: 'configure'; readonly config: ReplicationConfig } & Versioned)

/** A partition without a segment; `openFirst` gives it one. */
export function createPartition(config: ReplicationConfig, assignment: readonly NodeId[] = []): Partition {
  return {
    version: 0,
    nextEpoch: 0,
    leaderEpoch: 0 as LeaderEpoch,
    logStartOffset: 0 as Offset,
    chain: [],
    config,
    assignment,
    movedFrom: [],
  }
}

/** Applies a command to the partition's record; the record that comes out has the next version. */
export function changePartition(
  partition: Partition,
  change: PartitionChange,
  context: ChangeContext,
): Changed | Refused {
  const isStale = 'version' in change && change.version !== partition.version
  if (isStale) return refused('STALE', `the partition is at version ${partition.version}, not ${change.version}`)
  const changed = perform(partition, change, context)
  if (!changed.ok || changed.partition === partition) return changed
  return { ...changed, partition: { ...withArrival(changed.partition, context), version: partition.version + 1 } }
}

function perform(partition: Partition, change: PartitionChange, context: ChangeContext): Changed | Refused {
  switch (change.do) {
    case 'openFirst':
      return openFirst(partition, change.next, context)
    case 'sealAndOpen':
      return sealAndOpen(partition, change, context)
    case 'beginRecovery':
      return beginRecovery(partition, change)
    case 'completeRecovery':
      return completeRecovery(partition, change, context)
    case 'addReplica':
      return addReplica(partition, change, context)
    case 'removeReplica':
      return removeReplica(partition, change, context)
    case 'markIncomplete':
      return changeSegment(partition, change.segment, segment => withIncomplete(segment, change.replica, context))
    case 'setChecksum':
      return setChecksum(partition, change)
    case 'removeSurplus':
      return removeSurplus(partition, change, context)
    case 'replaceSealed':
      return replaceSealed(partition, change, context)
    case 'setArchived':
      return changeSegment(partition, change.segment, segment => withArchive(segment, change.archive))
    case 'releaseCopies':
      return changeSegment(partition, change.segment, withoutCopies)
    case 'forgetArchive':
      return changeSegment(partition, change.segment, segment =>
        withoutArchive(segment, completeCopies(segment, context)),
      )
    case 'giveUpSegments':
      return giveUpSegments(partition, change.segments, change.areCorrupt, context)
    case 'advanceStart':
      return advanceStart(partition, change.offset, context)
    case 'dropSegments':
      return dropSegments(partition, change.through)
    case 'configure':
      return changed({ ...partition, config: change.config })
    default:
      return unreachable(change)
  }
}

const changed = (partition: Partition, value = 0): Changed => ({ ok: true, partition, value, takesSegmentId: false })

// ── the unsealed segment

/** Or the next one of a partition that was restored from its archive: it goes on where that ends, as another leader's. */
function openFirst(partition: Partition, next: Placement, context: ChangeContext): Changed | Refused {
  if (unsealed(partition) !== null) return refused('STALE', 'the chain has its first segment')
  const { chain, nextEpoch, logStartOffset } = partition
  const isNew = chain.length === 0 && nextEpoch === 0
  const base = isNew ? 0 : Math.max(chain.at(-1)?.end ?? 0, logStartOffset)
  const leaderEpoch = isNew ? partition.leaderEpoch : nextLeaderEpoch(partition)
  return (
    whyNotPlaced(partition.config, next, context) ??
    open(partition, { base: base as Offset, leaderEpoch, next }, context)
  )
}

/** The writer ends its segment and opens the next. */
function sealAndOpen(partition: Partition, change: ChangeOf<'sealAndOpen'>, context: ChangeContext): Changed | Refused {
  const segment = unsealed(partition)
  if (segment?.id !== change.segment) return refused('STALE', 'it is not the segment that takes records')
  if (segment.state !== 'open') return refused('STALE', 'the segment is being recovered')
  if (segment.writeEpoch !== change.epoch) return refused('STALE', `the segment’s epoch is ${segment.writeEpoch}`)
  // Its writer would carry into the next one what it has stamped with that life's leader epoch.
  if (isOfEarlierLife(partition, segment))
    return refused('STALE', 'the segment is of an earlier life, and is recovered')
  const isSameWriter =
    segment.writer === change.next.writer && segment.writerIncarnation === change.next.writerIncarnation
  return (
    whyNotEnd(partition, segment, change.end) ??
    whyNotComplete(segment, change.end, change.complete) ??
    whyNotPlaced(partition.config, change.next, context) ??
    sealThenOpen(partition, {
      sealed: { ...seal(segment, change), complete: [...change.complete], sealReason: change.reason },
      leaderEpoch: isSameWriter ? partition.leaderEpoch : nextLeaderEpoch(partition),
      next: change.next,
      context,
    })
  )
}

/**
 * The node that has the only copy of the open segment has started again, and goes on in it. Nobody else can have seen anything of it
 * that this disk lacks, so readers see the same leader. The epoch is new: a seal or a recovery that was asked for before the
 * restart knows nothing of what is written after it. What the replica's incarnation says stays true: when the copy was made.
 */
export function resumeAfterRestart(partition: Partition, { nodeId, diskId, incarnation }: Replica): Partition {
  const segment = unsealed(partition)
  const copy = segment?.replicas[0]
  if (segment?.state !== 'open' || segment.replicas.length !== 1) return partition
  if (copy?.nodeId !== nodeId || copy.diskId !== diskId || writesToCache(segment)) return partition
  if (isStored(segment)) return partition
  const nextEpoch = partition.nextEpoch + 1
  const resumed: Segment = { ...segment, writer: nodeId, writerIncarnation: incarnation, writeEpoch: nextEpoch }
  const version = partition.version + 1
  return { ...partition, version, nextEpoch, chain: withLast(partition, resumed) }
}

/** From here on commands of the writer, and of recoverers before this one, are refused. */
function beginRecovery(partition: Partition, change: ChangeOf<'beginRecovery'>): Changed | Refused {
  const segment = unsealed(partition)
  if (segment?.id !== change.segment) return refused('STALE', 'it is not the segment that takes records')
  if (segment.writeEpoch !== change.epoch) return refused('STALE', `the segment’s epoch is ${segment.writeEpoch}`)
  if (isStored(segment)) return refused('INVALID', 'a stored segment ends when its journal is taken in')
  const recoveryEpoch = partition.nextEpoch + 1
  const sealing: Segment = { ...segment, state: 'sealing', recoveryEpoch }
  return changed({ ...partition, nextEpoch: recoveryEpoch, chain: withLast(partition, sealing) }, recoveryEpoch)
}

/** The recoverer ends the segment of a writer that is gone, and opens the next. */
function completeRecovery(
  partition: Partition,
  change: ChangeOf<'completeRecovery'>,
  context: ChangeContext,
): Changed | Refused {
  const segment = unsealed(partition)
  if (segment?.id !== change.segment) return refused('STALE', 'it is not the segment that takes records')
  if (segment.state !== 'sealing') return refused('STALE', 'no recovery has begun')
  if (segment.recoveryEpoch !== change.epoch)
    return refused('STALE', `recovery ${segment.recoveryEpoch} has begun since`)
  const complete = change.complete.map(replica => replica.nodeId)
  const replicas = change.complete.reduce(withReplica, segment.replicas)
  const isUnclean = isUncleanSeal(partition.config, segment, change)
  // With flush: relaxed the only copy may have lost records that were there when the log start advanced.
  const mayLack = partition.config.flush === 'relaxed' && segment.replicas.length === 1
  const sealReason = segment.sealReason === 'forced recovery' ? segment.sealReason : 'recovery'
  const least = mayLack ? cutStart(partition, change.end) : partition
  return (
    (isUnclean ? null : whyNotEnd(least, segment, change.end)) ??
    (isUnclean ? null : whyNotComplete({ ...segment, replicas }, change.end, complete)) ??
    whyNotSameBoot(change.complete, context) ??
    whyNotPlaced(partition.config, change.next, context) ??
    sealThenOpen(cutStart(partition, change.end), {
      sealed: { ...seal(segment, change), replicas, complete, sealReason },
      leaderEpoch: nextLeaderEpoch(partition),
      next: change.next,
      context,
    })
  )
}

/**
 * Nobody who answers can vouch for the only copy, and the topic would rather lose it than wait: what Raft knows of the segment
 * is its base, and what the archive has.
 */
function isUncleanSeal(config: ReplicationConfig, segment: Segment, change: ChangeOf<'completeRecovery'>): boolean {
  return (
    config.uncleanSeal &&
    segment.replicas.length === 1 &&
    change.complete.length === 0 &&
    change.end === archivedEnd(segment)
  )
}

/** Only where something was lost does a segment end below the log start. */
function cutStart(partition: Partition, end: Offset): Partition {
  return end < partition.logStartOffset ? { ...partition, logStartOffset: end } : partition
}

function seal(
  segment: Segment,
  facts: { readonly end: Offset; readonly bytes: number; readonly maxTimestamp: number; readonly checksum: number },
): Segment {
  const { end, bytes, maxTimestamp, checksum } = facts
  return { ...segment, state: 'sealed', end, bytes, maxTimestamp, checksum }
}

function sealThenOpen(
  partition: Partition,
  parts: {
    readonly sealed: Segment
    readonly leaderEpoch: LeaderEpoch
    readonly next: Placement
    readonly context: ChangeContext
  },
): Changed {
  const { sealed, leaderEpoch, next, context } = parts
  return open(withSealed(partition, sealed), { base: sealed.end as Offset, leaderEpoch, next }, context)
}

/** An empty segment leaves nothing to keep: the next takes its place, so that a flapping node does not lengthen the chain. */
export function withSealed(partition: Partition, sealed: Segment): Partition {
  const before = partition.chain.slice(0, -1)
  const chain = sealed.end === sealed.base ? before : [...before, sealed]
  return withoutGone(withExpired({ ...partition, chain }, chain.at(-1)))
}

/**
 * What lies wholly below the log start is to be deleted. But where another node may write next, the newest sealed segment stays
 * until the next one is sealed: its copies are where the producers' state at the base of the unsealed one is kept, and without it a
 * retry would be taken for something new, and a writer that has begun to ask for it would wait in vain.
 */
function withExpired(partition: Partition, kept: Segment | undefined): Partition {
  const { chain, logStartOffset } = partition
  const isExpired = (segment: Segment) =>
    segment.state === 'sealed' && segment !== kept && segment.end !== null && segment.end <= logStartOffset
  if (!chain.some(isExpired)) return partition
  return {
    ...partition,
    chain: chain.map(segment => (isExpired(segment) ? ({ ...segment, state: 'deleting' } as const) : segment)),
  }
}

function open(
  partition: Partition,
  parts: { readonly base: Offset; readonly leaderEpoch: LeaderEpoch; readonly next: Placement },
  { nextSegmentId, nowMs, journalOf }: ChangeContext,
): Changed {
  const { base, leaderEpoch, next } = parts
  const writeEpoch = partition.nextEpoch + 1
  const segment = openSegment({ id: nextSegmentId, base, leaderEpoch, writeEpoch, next, nowMs })
  const journal = partition.config.flush === 'store' ? journalOf?.(next, nextSegmentId) : undefined
  const chain = [...partition.chain, journal === undefined ? segment : { ...segment, journal }]
  return {
    ok: true,
    partition: { ...partition, nextEpoch: writeEpoch, leaderEpoch, chain },
    value: segment.id,
    takesSegmentId: true,
  }
}

/** The record of a segment that has nothing in it yet. */
export function openSegment(parts: {
  readonly id: SegmentId
  readonly base: Offset
  readonly leaderEpoch: LeaderEpoch
  readonly writeEpoch: number
  readonly next: Placement
  readonly nowMs: number
}): Segment {
  const { id, base, leaderEpoch, writeEpoch, next, nowMs } = parts
  return {
    id,
    base,
    end: null,
    state: 'open',
    writer: next.writer,
    writerIncarnation: next.writerIncarnation,
    writeEpoch,
    recoveryEpoch: null,
    leaderEpoch,
    replicas: next.replicas,
    complete: null,
    ackQuorum: next.ackQuorum,
    bytes: 0,
    maxTimestamp: -1,
    checksum: 0,
    archive: [],
    createdAtMs: nowMs,
    sealReason: 'none' satisfies SealReason,
  }
}

const nextLeaderEpoch = ({ leaderEpoch }: Partition) => (leaderEpoch + 1) as LeaderEpoch

function withLast({ chain }: Partition, segment: Segment): readonly Segment[] {
  return chain.with(-1, segment)
}

// ── conditions

function whyNotEnd(partition: Partition, segment: Segment, end: Offset): Refused | null {
  if (end < segment.base) return refused('INVALID', 'a segment does not end before it begins')
  if (end < archivedEnd(segment)) return refused('INVALID', 'only what is committed was archived')
  if (end < partition.logStartOffset) return refused('INVALID', 'records that were committed are missing')
  return null
}

/** What a sealed segment holds is committed: on an acknowledgement quorum of its copies, or in the archive. */
function whyNotComplete(segment: Segment, end: Offset, complete: readonly NodeId[]): Refused | null {
  if (new Set(complete).size !== complete.length) return refused('INVALID', 'a copy counts once')
  const isCopy = (nodeId: NodeId) => segment.replicas.some(replica => replica.nodeId === nodeId)
  if (!complete.every(isCopy)) return refused('INVALID', 'only a replica can be complete')
  const isKept = end === archivedEnd(segment)
  if (!isKept && complete.length < segment.ackQuorum) return refused('INVALID', 'fewer complete copies than the quorum')
  return null
}

/** A node that has started again since it answered may have lost what it answered for. */
export function whyNotSameBoot(replicas: readonly Replica[], { nodes }: Pick<ChangeContext, 'nodes'>): Refused | null {
  for (const { nodeId, diskId, incarnation } of replicas) {
    const node = nodes.get(nodeId)
    if (node?.diskId !== diskId) return refused('STALE', `node ${nodeId} is on another disk`)
    if (node.incarnation !== incarnation) return refused('STALE', `node ${nodeId} has started again`)
    if (node.role === 'broker') return refused('INVALID', `node ${nodeId} holds no replicas`)
  }
  return null
}

function whyNotPlaced(wanted: ReplicationConfig, next: Placement, { nodes }: ChangeContext): Refused | null {
  const config = wantedOfOpen(wanted)
  const { replicas, writer } = next
  const copies = replicas.length
  if (new Set(replicas.map(replica => replica.nodeId)).size !== copies) return refused('INVALID', 'a node has one copy')
  const misfit = config.flush === 'store' ? whyNotStored(next, nodes) : whyNotRoles(next, nodes)
  if (misfit !== null) return misfit
  if (copies > config.replicas) return refused('INVALID', `the topic wants ${config.replicas} copies`)
  if (copies < config.minInsync) return refused('INVALID', `the topic wants at least ${config.minInsync} copies`)
  if (next.ackQuorum !== ackQuorumOf(copies, config.minInsync)) return refused('INVALID', 'another quorum follows')
  if (nodes.get(writer)?.incarnation !== next.writerIncarnation) return refused('STALE', 'the writer has started again')
  const stranger = replicas.find(({ nodeId, diskId }) => nodes.get(nodeId)?.diskId !== diskId)
  if (stranger !== undefined) return refused('STALE', `node ${stranger.nodeId} is on another disk, or gone`)
  return null
}

/** Only where some node has a single role may the writer lack a replica: below feature level 10 that is refused. */
function whyNotRoles(next: Placement, nodes: ChangeContext['nodes']): Refused | null {
  const writer = nodes.get(next.writer)?.role
  const replicas = next.replicas.map(({ nodeId }) => nodes.get(nodeId)?.role)
  if (writer === 'storage' || replicas.includes('broker')) return refused('STALE', 'a node has another role')
  const mayCache = writer === 'broker' || replicas.includes('storage')
  return writesToCache(next) && !mayCache ? refused('INVALID', 'the writer has a copy') : null
}

function whyNotStored(next: Placement, nodes: ChangeContext['nodes']): Refused | null {
  if (nodes.get(next.writer)?.role === 'storage') return refused('STALE', 'a node has another role')
  return writesToCache(next) ? refused('INVALID', 'the writer is the only replica of a stored segment') : null
}

// ── copies of sealed segments

/** A copy was made, or completed; it stands for the node's earlier one on another disk. */
function addReplica(partition: Partition, change: ChangeOf<'addReplica'>, context: ChangeContext): Changed | Refused {
  const { segment: id, replica } = change
  const segment = segmentOf(partition, id)
  if (segment === undefined) return refused('UNKNOWN', 'there is no such segment')
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  // A copy that was begun before comes too late: else all the others would be made again.
  if (needsNoReplica(segment) || isStored(segment)) return refused('STALE', 'no node has to keep the segment any more')
  const refusal = whyNotSameBoot([replica], context)
  if (refusal !== null) return refusal
  const replicas = withReplica(segment.replicas, replica)
  const complete = segment.complete ?? []
  if (replicas === segment.replicas && complete.includes(replica.nodeId)) return changed(partition, partition.version)
  const others = complete.filter(nodeId => nodeId !== replica.nodeId)
  const added = withSegment(partition, { ...segment, replicas, complete: [...others, replica.nodeId] })
  return changed(added, partition.version + 1)
}

/** The last complete replica stays so: it serves what it has, and a segment without one could be given up whole. */
function withIncomplete(segment: Segment, replica: Replica, context: ChangeContext): Segment | Refused {
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  const refusal = whyNotSameBoot([replica], context)
  if (refusal !== null || segment.complete?.includes(replica.nodeId) !== true) return refusal ?? segment
  const rest = { ...segment, complete: segment.complete.filter(nodeId => nodeId !== replica.nodeId) }
  return completeCopies(rest, context) === 0 ? refused('INVALID', 'it is the last complete replica') : rest
}

/** Before that no copy can be made, as none could be checked. */
function setChecksum(partition: Partition, { segment: id, checksum }: ChangeOf<'setChecksum'>): Changed | Refused {
  const segment = segmentOf(partition, id)
  if (segment === undefined) return refused('UNKNOWN', 'there is no such segment')
  if (segment.end === null) return refused('STALE', 'the segment is not sealed')
  if (segment.checksum === checksum) return changed(partition)
  if (hasChecksum(segment)) return refused('INVALID', 'the segment has another checksum')
  return changed(withSegment(partition, { ...segment, checksum }))
}

/** A copy is given up, or gone. */
function removeReplica(
  partition: Partition,
  change: ChangeOf<'removeReplica'>,
  context: ChangeContext,
): Changed | Refused {
  const segment = segmentOf(partition, change.segment)
  if (segment === undefined) return refused('UNKNOWN', 'there is no such segment')
  if (segment.end === null) return refused('STALE', 'copies of an unsealed segment change by sealing it')
  if (!segment.replicas.some(({ nodeId }) => nodeId === change.nodeId)) return changed(partition)
  const replicas = segment.replicas.filter(({ nodeId }) => nodeId !== change.nodeId)
  const complete = (segment.complete ?? []).filter(nodeId => nodeId !== change.nodeId)
  const rest: Segment = { ...segment, replicas, complete }
  const isLast = completeCopies(segment, context) > 0 ? completeCopies(rest, context) === 0 : replicas.length === 0
  if (segment.state === 'sealed' && isLast && !isArchived(segment)) return refused('INVALID', 'it is the last copy')
  return changed(withoutGone(withSegment(partition, rest)))
}

/** The controller takes away what is more than the topic wants. The versions tell two controllers apart. */
function removeSurplus(
  partition: Partition,
  change: Extract<PartitionChange, { readonly do: 'removeSurplus' }>,
  context: ChangeContext,
): Changed | Refused {
  const { segment: id, nodeId } = change
  const removed = removeReplica(partition, { do: 'removeReplica', segment: id, nodeId }, context)
  if (!removed.ok) return removed
  const [segment, rest] = [segmentOf(partition, id), segmentOf(removed.partition, id)]
  if (segment?.state !== 'sealed' || rest === undefined) return removed
  const left = completeCopies(rest, context)
  const isLess = left < completeCopies(segment, context)
  if (isLess && left < partition.config.replicas) return refused('INVALID', 'it is no more than the topic wants')
  return removed
}

/** Complete copies on disks that are still there. */
export function completeCopies(segment: Segment, { nodes }: Pick<ChangeContext, 'nodes'>): number {
  const isThere = ({ nodeId, diskId }: Replica) => nodes.get(nodeId)?.diskId === diskId
  return segment.replicas.filter(replica => segment.complete?.includes(replica.nodeId) && isThere(replica)).length
}

/** Sealed, with no complete replica on a disk that still exists, and not whole in the archive. A node that is down still has its disk. */
export function isLost(segment: Segment, context: Pick<ChangeContext, 'nodes'>): boolean {
  if (segment.state !== 'sealed' || isGivenUp(segment) || isArchived(segment) || isStored(segment)) return false
  return completeCopies(segment, context) === 0
}

/** One copy per node: the same disk's is replaced by what is known of it now, another disk's is gone. */
function withReplica(replicas: readonly Replica[], replica: Replica): readonly Replica[] {
  const at = replicas.findIndex(({ nodeId }) => nodeId === replica.nodeId)
  const known = replicas[at]
  if (known === undefined) return [...replicas, replica]
  const isSame = known.diskId === replica.diskId && known.incarnation === replica.incarnation
  return isSame ? replicas : replicas.with(at, replica)
}

// ── what becomes of sealed segments

/** Compaction: a new segment for a run of sealed ones. Consumers see the same offsets, some without a record. */
function replaceSealed(
  partition: Partition,
  change: Extract<PartitionChange, { readonly do: 'replaceSealed' }>,
  context: ChangeContext,
): Changed | Refused {
  const { old, compacted } = change
  const first = partition.chain.findIndex(segment => segment.id === old[0])
  const run = partition.chain.slice(first, first + old.length)
  const [oldest, newest] = [run[0], run.at(-1)]
  const isRun = run.length === old.length && run.every((segment, i) => segment.id === old[i])
  if (oldest === undefined || newest === undefined || first < 0 || !isRun) {
    return refused('UNKNOWN', 'these segments do not follow each other')
  }
  if (run.some(segment => segment.state !== 'sealed')) return refused('INVALID', 'only sealed segments are compacted')
  if (run.some(isGivenUp)) return refused('INVALID', 'a segment that was given up is not compacted')
  if (run.some(isStored)) return refused('INVALID', 'a stored segment is not compacted')
  // The chain is the memory of which leader epoch began where.
  if (oldest.leaderEpoch !== newest.leaderEpoch) return refused('INVALID', 'a segment has one leader epoch')
  const { replicas, id = 0 as SegmentId } = compacted
  if (id < 0 || id >= context.nextSegmentId || partition.chain.some(segment => segment.id === id)) {
    return refused('INVALID', 'a segment has an id of its own')
  }
  if (new Set(replicas.map(({ nodeId }) => nodeId)).size !== replicas.length) {
    return refused('INVALID', 'a node has one copy')
  }
  const refusal = whyNotSameBoot(replicas, context)
  if (refusal !== null) return refusal
  const whole: Segment = {
    ...newest,
    ...compacted,
    id: id === 0 ? context.nextSegmentId : id,
    base: oldest.base,
    complete: replicas.map(({ nodeId }) => nodeId),
    archive: [],
    createdAtMs: oldest.createdAtMs,
    sealReason: 'compaction',
  }
  const segment = withArchive(whole, compacted.archive ?? [])
  if ('ok' in segment) return segment
  if (replicas.length < newest.ackQuorum && !isArchived(segment))
    return refused('INVALID', 'fewer complete copies than the quorum')
  const chain = partition.chain.toSpliced(first, run.length, segment)
  return { ok: true, partition: { ...partition, chain }, value: segment.id, takesSegmentId: id === 0 }
}

/**
 * All or none. Each keeps its offsets, its leader epoch and what the archive has of it. The condition is on the segments and not on the
 * partition's version: one that has got a replica again since the operator looked is not given up. Corrupt ones still have replicas, and
 * only the proposer knows that none of them is valid.
 */
function giveUpSegments(
  partition: Partition,
  ids: readonly SegmentId[],
  areCorrupt: boolean,
  context: ChangeContext,
): Changed | Refused {
  const named = new Set(ids)
  // Retention may have taken some meanwhile.
  const isDue = (segment: Segment) => named.has(segment.id) && segment.state !== 'deleting' && !isGivenUp(segment)
  const due = partition.chain.filter(isDue)
  const kept = due.find(one => (areCorrupt ? one.state !== 'sealed' || isArchived(one) : !isLost(one, context)))
  const why = areCorrupt ? 'is open or in the object store' : 'is not lost'
  if (kept !== undefined) return refused('INVALID', `segment ${kept.id} ${why}`)
  if (due.length === 0) return changed(partition)
  const chain = partition.chain.map(segment => (isDue(segment) ? givenUp(segment) : segment))
  return changed({ ...partition, chain }, due.length)
}

export function givenUp(segment: Segment): Segment {
  return { ...segment, replicas: [], complete: [], bytes: archivedBytes(segment), sealReason: 'given up' }
}

function changeSegment(
  partition: Partition,
  id: SegmentId,
  change: (segment: Segment) => Segment | Refused,
): Changed | Refused {
  const segment = segmentOf(partition, id)
  if (segment === undefined) return refused('UNKNOWN', 'there is no such segment')
  const after = change(segment)
  if ('ok' in after) return after
  return changed(after === segment ? partition : withSegment(partition, after))
}

/** Retention, or a client that deletes records: what lies wholly below the log start is to be deleted. */
function advanceStart(partition: Partition, offset: Offset, { nodes }: ChangeContext): Changed | Refused {
  if (offset < partition.logStartOffset) return refused('INVALID', 'the log start does not go back')
  const newest = partition.chain.findLast(({ end }) => end !== null)
  const mayMove = partition.config.replicas > 1 || nodes.size > 1 || partition.chain.slice(-2).some(isStored)
  const kept = mayMove ? newest : undefined
  return changed(withoutGone(withExpired({ ...partition, logStartOffset: offset }, kept)))
}

/** The copies of the oldest segments are gone. */
function dropSegments(partition: Partition, through: SegmentId): Changed | Refused {
  const index = partition.chain.findIndex(segment => segment.id === through)
  if (index < 0) return refused('UNKNOWN', 'there is no such segment')
  if (partition.chain.slice(0, index + 1).some(segment => segment.state !== 'deleting')) {
    return refused('INVALID', 'only segments below the log start are dropped')
  }
  return changed({ ...partition, chain: partition.chain.slice(index + 1) })
}

/** A deleted segment is forgotten with its last copy, or at once where only the archive had it; from the front, so that the chain has no gap. */
export function withoutGone(partition: Partition): Partition {
  const isGone = ({ state, replicas }: Segment) => state === 'deleting' && replicas.length === 0
  const first = partition.chain.findIndex(segment => !isGone(segment))
  return first <= 0 ? partition : { ...partition, chain: partition.chain.slice(first) }
}

function segmentOf({ chain }: Partition, id: SegmentId): Segment | undefined {
  return chain.find(segment => segment.id === id)
}

export function withSegment(partition: Partition, segment: Segment): Partition {
  const at = partition.chain.findIndex(({ id }) => id === segment.id)
  return { ...partition, chain: partition.chain.with(at, segment) }
}
