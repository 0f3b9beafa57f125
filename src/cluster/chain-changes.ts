/**
 * The commands that change one partition's metadata, each as a pure function of the partition's metadata object.
 *
 * A command from the replication state machine (chain/events.ts) is conditional on a segment id, that segment's state
 * and an epoch. It is therefore safe from any sender and at any delay: two concurrent recoveries, a zombie writer, or a
 * retry that was already applied. Commands of the controller and of the writer's housekeeping are conditional on the
 * partition's version instead.
 *
 *     createPartition → openFirst → sealAndOpen … (beginRecovery → completeRecovery) …
 *     sealed segments: addReplica, removeReplica, removeSurplus, setArchived → releaseCopies or forgetArchive, replaceSealed
 *                      giveUpSegments, advanceStart → deleting → gone
 *
 * A refused command leaves the metadata unchanged. A command whose effect is already present succeeds and changes
 * nothing.
 */

import type { LeaderEpoch, NodeId, Offset, SegmentId } from '../base/ids.ts'
import { unreachable } from '../base/invariant.ts'
import { withCutDecided } from '../chain/cuts.ts'
import type { ChainCommand } from '../chain/events.ts'
import {
  hasChecksum,
  isDiskless,
  isGivenUp,
  isOfEarlierGeneration,
  isUploaded,
  keptForProducers,
  needsNoReplica,
  type Partition,
  type Placement,
  type Replica,
  type ReplicationConfig,
  type SealReason,
  type Segment,
  type UploadedRange,
  unsealed,
  uploadedBytes,
  uploadedEnd,
  writesToCache,
} from '../chain/segment.ts'
import { withReassignmentFinished } from './assignment.ts'
import { whyNotPlaced, whyNotSameIncarnation } from './eligibility.ts'
import { type Refused, refused } from './outcome.ts'
import type { RegisteredNode } from './state/nodes.ts'
import { withoutReplicas, withoutUploadedRanges, withUploadedRanges } from './uploaded-segments.ts'

/** The inputs of a partition change, other than the partition's own metadata. */
export interface ChangeContext {
  readonly nodes: ReadonlyMap<NodeId, RegisteredNode>
  /** The time at which the command was proposed. Used for display and for retention. */
  readonly nowMs: number
  /** The id for a segment that the change creates. It is consumed if `Changed.takesSegmentId` is true. */
  readonly nextSegmentId: SegmentId
  /**
   * Returns the id of the writer's journal in the object store, or `fresh` if it has none yet. Absent if no topic is
   * diskless.
   */
  readonly journalOf?: (next: Placement, fresh: SegmentId) => number
}

export interface Changed {
  readonly ok: true
  /** The same object that was passed in, if nothing had to change. */
  readonly partition: Partition
  /**
   * The command's result:
   * - `beginRecovery`: the recovery epoch.
   * - A command that opens or creates a segment: the segment's id.
   * - `addReplica`: the version of the partition's metadata that includes the replica.
   * - `giveUpSegments`: the number of segments given up as lost.
   * - Otherwise 0.
   */
  readonly value: number
  readonly takesSegmentId: boolean
}

type Bare<Command> = Command extends unknown ? Omit<Command, 'partition'> : never
type ChainChange = Bare<ChainCommand>
type ChangeOf<Name extends ChainCommand['do']> = Extract<ChainChange, { readonly do: Name }>

/** The compacted segment that replaces consecutive sealed segments. It covers the same offsets with fewer bytes. */
export interface Compacted {
  readonly bytes: number
  readonly maxTimestamp: number
  readonly checksum: number
  /** All of these replicas are complete. */
  readonly replicas: readonly Replica[]
  /** The offset ranges that are in the object store. If they cover the whole segment, no replicas are needed. */
  readonly archive?: readonly UploadedRange[] | undefined
  /** A segment id that was reserved earlier. If 0 or absent, the next free id is used. */
  readonly id?: SegmentId | undefined
}

interface Versioned {
  /**
   * The version of the partition's metadata on which the command is based. The command is refused if that version has
   * changed.
   */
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
      readonly archive: readonly UploadedRange[]
    } & Versioned)
  | ({ readonly do: 'releaseCopies' | 'forgetArchive'; readonly segment: SegmentId } & Versioned)
  | { readonly do: 'giveUpSegments'; readonly segments: readonly SegmentId[]; readonly areCorrupt: boolean }
  | ({ readonly do: 'advanceStart'; readonly offset: Offset } & Versioned)
  | ({ readonly do: 'dropSegments'; readonly through: SegmentId } & Versioned)
  | ({ readonly do: 'configure'; readonly config: ReplicationConfig } & Versioned)

/** Creates a partition without segments. `openFirst` opens the first one. */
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

/**
 * Applies a command to the partition's metadata. If that changes anything, the partition's version increases by one.
 */
export function changePartition(
  partition: Partition,
  change: PartitionChange,
  context: ChangeContext,
): Changed | Refused {
  const isStale = 'version' in change && change.version !== partition.version
  if (isStale) return refused('STALE', `the partition is at version ${partition.version}, not ${change.version}`)
  const changed = perform(partition, change, context)
  if (!changed.ok || changed.partition === partition) return changed
  return {
    ...changed,
    partition: { ...withReassignmentFinished(changed.partition, context), version: partition.version + 1 },
  }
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
      return changeSegment(partition, change.segment, segment => withUploadedRanges(segment, change.archive))
    case 'releaseCopies':
      return changeSegment(partition, change.segment, withoutReplicas)
    case 'forgetArchive':
      return changeSegment(partition, change.segment, segment =>
        withoutUploadedRanges(segment, completeReplicas(segment, context)),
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

/**
 * Opens a partition's first segment. Also opens the next segment of a partition that was restored from the object
 * store: it starts where the restored log ends, under a new leader epoch.
 */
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

/** A roll: the writer seals its segment and opens the next. */
function sealAndOpen(partition: Partition, change: ChangeOf<'sealAndOpen'>, context: ChangeContext): Changed | Refused {
  const segment = unsealed(partition)
  if (segment?.id !== change.segment) return refused('STALE', 'it is not the segment that takes records')
  if (segment.state !== 'open') return refused('STALE', 'the segment is being recovered')
  if (segment.writeEpoch !== change.epoch) return refused('STALE', `the segment’s epoch is ${segment.writeEpoch}`)
  // The cluster has continued from an older state since this segment was opened. A roll would carry batches with the
  // outdated leader epoch into the next segment.
  if (isOfEarlierGeneration(partition, segment))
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
 * Lets a restarted node resume the open segment of which it has the only replica.
 *
 * The leader epoch stays the same, because no consumer can have read a record that this disk lacks. The write epoch is
 * raised, because a seal or recovery that was proposed before the restart does not account for later records. The entry
 * in `replicas` keeps the node's old incarnation, which shows when the replica was created.
 */
export function resumeAfterRestart(partition: Partition, { nodeId, diskId, incarnation }: Replica): Partition {
  const segment = unsealed(partition)
  const replica = segment?.replicas[0]
  if (segment?.state !== 'open' || segment.replicas.length !== 1) return partition
  if (replica?.nodeId !== nodeId || replica.diskId !== diskId || writesToCache(segment)) return partition
  if (isDiskless(segment)) return partition
  const nextEpoch = partition.nextEpoch + 1
  const resumed: Segment = { ...segment, writer: nodeId, writerIncarnation: incarnation, writeEpoch: nextEpoch }
  const version = partition.version + 1
  return { ...partition, version, nextEpoch, chain: withLast(partition, resumed) }
}

/**
 * Starts the recovery of a failed writer's segment. From now on, commands of that writer and of earlier recovery
 * attempts are refused.
 */
function beginRecovery(partition: Partition, change: ChangeOf<'beginRecovery'>): Changed | Refused {
  const segment = unsealed(partition)
  if (segment?.id !== change.segment) return refused('STALE', 'it is not the segment that takes records')
  if (segment.writeEpoch !== change.epoch) return refused('STALE', `the segment’s epoch is ${segment.writeEpoch}`)
  if (isDiskless(segment)) return refused('INVALID', 'a stored segment ends when its journal is taken in')
  const recoveryEpoch = partition.nextEpoch + 1
  const sealing: Segment = { ...segment, state: 'sealing', recoveryEpoch }
  return changed({ ...partition, nextEpoch: recoveryEpoch, chain: withLast(partition, sealing) }, recoveryEpoch)
}

/** Ends a failover: the recovering node seals the segment of the failed writer and opens the next. */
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
  // With `flush: relaxed`, a sole replica may have lost unsynced records in a crash, so the segment may end below the
  // log start offset.
  const mayLack = partition.config.flush === 'relaxed' && segment.replicas.length === 1
  const sealReason = segment.sealReason === 'forced recovery' ? segment.sealReason : 'recovery'
  const least = mayLack ? cutStart(partition, change.end) : partition
  return (
    (isUnclean ? null : whyNotEnd(least, segment, change.end)) ??
    (isUnclean ? null : whyNotComplete({ ...segment, replicas }, change.end, complete)) ??
    whyNotSameIncarnation(change.complete, context) ??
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
 * Whether this is an unclean seal: the segment's only replica is unavailable or cannot be trusted, and the topic
 * prefers losing records to waiting. The segment then ends at the last offset that the metadata can vouch for: its base
 * offset, or the end of its uploaded ranges.
 */
function isUncleanSeal(config: ReplicationConfig, segment: Segment, change: ChangeOf<'completeRecovery'>): boolean {
  return (
    config.uncleanSeal &&
    segment.replicas.length === 1 &&
    change.complete.length === 0 &&
    change.end === uploadedEnd(segment)
  )
}

/** Lowers the log start offset to `end`. A segment ends below the log start offset only after data loss. */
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

/**
 * Replaces the last segment with its sealed form. An empty segment is dropped instead, so that a flapping node does not
 * lengthen the segment chain.
 */
export function withSealed(partition: Partition, sealed: Segment): Partition {
  const before = partition.chain.slice(0, -1)
  const chain = sealed.end === sealed.base ? before : [...before, sealed]
  return withoutGone(withExpired({ ...partition, chain }, chain.at(-1)))
}

/**
 * Marks sealed segments that lie wholly below the log start offset as `deleting`, except `kept`.
 *
 * If another node may become the writer, the newest sealed segment is kept until the next one is sealed. Its replicas
 * hold the producer state at the open segment's base offset. Without that state a producer's retry would not be
 * recognized as a duplicate, and a new writer that has already requested the state would wait in vain.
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
    partition: withCutDecided({ ...partition, nextEpoch: writeEpoch, leaderEpoch, chain }),
    value: segment.id,
    takesSegmentId: true,
  }
}

/** Creates the metadata object of a new, empty segment. */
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

// ── preconditions for sealing a segment

function whyNotEnd(partition: Partition, segment: Segment, end: Offset): Refused | null {
  if (end < segment.base) return refused('INVALID', 'a segment does not end before it begins')
  if (end < uploadedEnd(segment)) return refused('INVALID', 'only what is committed was archived')
  if (end < partition.logStartOffset) return refused('INVALID', 'records that were committed are missing')
  return null
}

/**
 * Checks that a sealed segment's records are committed: complete on an acknowledgement quorum of its replicas, or
 * uploaded.
 */
function whyNotComplete(segment: Segment, end: Offset, complete: readonly NodeId[]): Refused | null {
  if (new Set(complete).size !== complete.length) return refused('INVALID', 'a copy counts once')
  const isReplicaNode = (nodeId: NodeId) => segment.replicas.some(replica => replica.nodeId === nodeId)
  if (!complete.every(isReplicaNode)) return refused('INVALID', 'only a replica can be complete')
  const isKept = end === uploadedEnd(segment)
  if (!isKept && complete.length < segment.ackQuorum) return refused('INVALID', 'fewer complete copies than the quorum')
  return null
}

// ── replicas of sealed segments

/** Records that a replica was created or completed. It replaces an earlier replica of the same node on another disk. */
function addReplica(partition: Partition, change: ChangeOf<'addReplica'>, context: ChangeContext): Changed | Refused {
  const { segment: id, replica } = change
  const segment = segmentOf(partition, id)
  if (segment === undefined) return refused('UNKNOWN', 'there is no such segment')
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  // Refuse the replica if the segment no longer needs any, for example because it is now kept only in the object store.
  // Otherwise the controller would see an under-replicated segment and recreate the other replicas.
  if (needsNoReplica(segment) || isDiskless(segment))
    return refused('STALE', 'no node has to keep the segment any more')
  const refusal = whyNotSameIncarnation([replica], context)
  if (refusal !== null) return refusal
  const replicas = withReplica(segment.replicas, replica)
  const complete = segment.complete ?? []
  if (replicas === segment.replicas && complete.includes(replica.nodeId)) return changed(partition, partition.version)
  const others = complete.filter(nodeId => nodeId !== replica.nodeId)
  const added = withSegment(partition, { ...segment, replicas, complete: [...others, replica.nodeId] })
  return changed(added, partition.version + 1)
}

/**
 * Marks a corrupt replica as incomplete, unless it is the last complete one. The last one keeps serving its intact
 * records, whereas a segment without any complete replica could be declared lost entirely.
 */
function withIncomplete(segment: Segment, replica: Replica, context: ChangeContext): Segment | Refused {
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  const refusal = whyNotSameIncarnation([replica], context)
  if (refusal !== null || segment.complete?.includes(replica.nodeId) !== true) return refusal ?? segment
  const rest = { ...segment, complete: segment.complete.filter(nodeId => nodeId !== replica.nodeId) }
  return completeReplicas(rest, context) === 0 ? refused('INVALID', 'it is the last complete replica') : rest
}

/**
 * Records the checksum of a segment that was sealed without one. Until then no new replica can be created, because the
 * copied bytes could not be verified.
 */
function setChecksum(partition: Partition, { segment: id, checksum }: ChangeOf<'setChecksum'>): Changed | Refused {
  const segment = segmentOf(partition, id)
  if (segment === undefined) return refused('UNKNOWN', 'there is no such segment')
  if (segment.end === null) return refused('STALE', 'the segment is not sealed')
  if (segment.checksum === checksum) return changed(partition)
  if (hasChecksum(segment)) return refused('INVALID', 'the segment has another checksum')
  return changed(withSegment(partition, { ...segment, checksum }))
}

/** Removes a replica that its node has given up or lost. */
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
  const isLast = completeReplicas(segment, context) > 0 ? completeReplicas(rest, context) === 0 : replicas.length === 0
  if (segment.state === 'sealed' && isLast && !isUploaded(segment)) return refused('INVALID', 'it is the last copy')
  return changed(withoutGone(withSegment(partition, rest)))
}

/**
 * Removes a replica that exceeds the replication factor, on behalf of the controller. The check of the partition's
 * version keeps an old and a new controller from each removing one.
 */
function removeSurplus(
  partition: Partition,
  change: Extract<PartitionChange, { readonly do: 'removeSurplus' }>,
  context: ChangeContext,
): Changed | Refused {
  const { segment: id, nodeId } = change
  const removed = removeReplica(partition, { do: 'removeReplica', segment: id, nodeId }, context)
  if (!removed.ok) return removed
  const segment = segmentOf(partition, id)
  const rest = segmentOf(removed.partition, id)
  if (segment?.state !== 'sealed' || rest === undefined) return removed
  const left = completeReplicas(rest, context)
  const isLess = left < completeReplicas(segment, context)
  if (isLess && left < partition.config.replicas) return refused('INVALID', 'it is no more than the topic wants')
  return removed
}

/** Counts the complete replicas on disks that are still registered. */
export function completeReplicas(segment: Segment, { nodes }: Pick<ChangeContext, 'nodes'>): number {
  const isThere = ({ nodeId, diskId }: Replica) => nodes.get(nodeId)?.diskId === diskId
  return segment.replicas.filter(replica => segment.complete?.includes(replica.nodeId) && isThere(replica)).length
}

/**
 * Whether a sealed segment is lost: it has no complete replica on a registered disk and is not fully uploaded. The disk
 * of a node that is merely down still counts.
 */
export function isLost(segment: Segment, context: Pick<ChangeContext, 'nodes'>): boolean {
  if (segment.state !== 'sealed' || isGivenUp(segment) || isUploaded(segment) || isDiskless(segment)) return false
  return completeReplicas(segment, context) === 0
}

/**
 * Adds or updates a node's replica in a segment's replica list. A node has at most one, so the new entry replaces an
 * earlier one, even on another disk.
 */
function withReplica(replicas: readonly Replica[], replica: Replica): readonly Replica[] {
  const at = replicas.findIndex(({ nodeId }) => nodeId === replica.nodeId)
  const known = replicas[at]
  if (known === undefined) return [...replicas, replica]
  const isSame = known.diskId === replica.diskId && known.incarnation === replica.incarnation
  return isSame ? replicas : replicas.with(at, replica)
}

// ── compaction, loss and retention of sealed segments

/**
 * Compaction: replaces consecutive sealed segments with one new segment. Offsets stay the same, but some no longer have
 * a record.
 */
function replaceSealed(
  partition: Partition,
  change: Extract<PartitionChange, { readonly do: 'replaceSealed' }>,
  context: ChangeContext,
): Changed | Refused {
  const { old, compacted } = change
  const first = partition.chain.findIndex(segment => segment.id === old[0])
  const run = partition.chain.slice(first, first + old.length)
  const oldest = run[0]
  const newest = run.at(-1)
  const isRun = run.length === old.length && run.every((segment, i) => segment.id === old[i])
  if (oldest === undefined || newest === undefined || first < 0 || !isRun) {
    return refused('UNKNOWN', 'these segments do not follow each other')
  }
  if (run.some(segment => segment.state !== 'sealed')) return refused('INVALID', 'only sealed segments are compacted')
  if (run.some(isGivenUp)) return refused('INVALID', 'a segment that was given up is not compacted')
  if (run.some(isDiskless)) return refused('INVALID', 'a stored segment is not compacted')
  // Never merge across leader epochs, because the segment boundaries record at which offset each leader epoch began.
  if (oldest.leaderEpoch !== newest.leaderEpoch) return refused('INVALID', 'a segment has one leader epoch')
  const { replicas, id = 0 as SegmentId } = compacted
  if (id < 0 || id >= context.nextSegmentId || partition.chain.some(segment => segment.id === id)) {
    return refused('INVALID', 'a segment has an id of its own')
  }
  if (new Set(replicas.map(({ nodeId }) => nodeId)).size !== replicas.length) {
    return refused('INVALID', 'a node has one copy')
  }
  const refusal = whyNotSameIncarnation(replicas, context)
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
  const segment = withUploadedRanges(whole, compacted.archive ?? [])
  if ('ok' in segment) return segment
  if (replicas.length < newest.ackQuorum && !isUploaded(segment))
    return refused('INVALID', 'fewer complete copies than the quorum')
  const chain = partition.chain.toSpliced(first, run.length, segment)
  return { ok: true, partition: { ...partition, chain }, value: segment.id, takesSegmentId: id === 0 }
}

/**
 * Accepts the loss of all the named segments, or of none. Each keeps its offsets, its leader epoch and its uploaded
 * ranges.
 *
 * The command is conditional on the segments, not on the partition's version: it is refused if a segment has regained a
 * replica since the operator listed it. With `areCorrupt` that check is skipped, because the segments still have
 * replicas and only the proposing node knows that all are corrupt.
 */
function giveUpSegments(
  partition: Partition,
  ids: readonly SegmentId[],
  areCorrupt: boolean,
  context: ChangeContext,
): Changed | Refused {
  const named = new Set(ids)
  // Retention may have deleted some of the segments meanwhile.
  const isDue = (segment: Segment) => named.has(segment.id) && segment.state !== 'deleting' && !isGivenUp(segment)
  const due = partition.chain.filter(isDue)
  const kept = due.find(one => (areCorrupt ? one.state !== 'sealed' || isUploaded(one) : !isLost(one, context)))
  const why = areCorrupt ? 'is open or in the object store' : 'is not lost'
  if (kept !== undefined) return refused('INVALID', `segment ${kept.id} ${why}`)
  if (due.length === 0) return changed(partition)
  const chain = partition.chain.map(segment => (isDue(segment) ? givenUp(segment) : segment))
  return changed({ ...partition, chain }, due.length)
}

export function givenUp(segment: Segment): Segment {
  return { ...segment, replicas: [], complete: [], bytes: uploadedBytes(segment), sealReason: 'given up' }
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

/** Advances the log start offset, for retention or DeleteRecords. Segments wholly below it are marked for deletion. */
function advanceStart(partition: Partition, offset: Offset, { nodes }: ChangeContext): Changed | Refused {
  if (offset < partition.logStartOffset) return refused('INVALID', 'the log start does not go back')
  const kept = keptForProducers(partition, nodes.size)
  return changed(withoutGone(withExpired({ ...partition, logStartOffset: offset }, kept)))
}

/** Removes the oldest segments from the segment chain after their replicas have been deleted. */
function dropSegments(partition: Partition, through: SegmentId): Changed | Refused {
  const index = partition.chain.findIndex(segment => segment.id === through)
  if (index < 0) return refused('UNKNOWN', 'there is no such segment')
  if (partition.chain.slice(0, index + 1).some(segment => segment.state !== 'deleting')) {
    return refused('INVALID', 'only segments below the log start are dropped')
  }
  return changed({ ...partition, chain: partition.chain.slice(index + 1) })
}

/**
 * Drops `deleting` segments that have no replica left, including those that were only in the object store. Drops only
 * the oldest ones, so that the segment chain has no gap.
 */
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
