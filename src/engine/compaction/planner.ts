/**
 * Decides for one partition whether a round of compaction is due and can begin, and arranges its preconditions. It
 * rolls the open segment when that reaches `max.compaction.lag.ms`, and fetches the segments that this node lacks.
 */

import type { Offset } from '../../base/ids.ts'
import {
  isDiskless,
  isGivenUp,
  isReleased,
  isSurelyCompacted,
  isUploaded,
  leaderEpochsPerGeneration,
  type PartitionId,
  type Partition as PartitionRecord,
  type Segment,
  uploadedBytes,
  writesToCache,
} from '../../chain/segment.ts'
import { compactingNode } from '../../cluster/compacting-node.ts'
import { isEmptied } from '../../cluster/rewrites.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { type Clock, mayDeleteByAge } from '../../io/clock.ts'
import { type Place, type Plan, planOf, type SealedSegment, tombstonePlanOf } from '../../log/compaction/plan.ts'
import { sealOf } from '../../log/compaction/round.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import { type HoldList, heldBy } from '../api/holds.ts'
import type { PartitionApi, Topic } from '../api/storage.ts'
import type { Uncompacted } from './backlog.ts'
import { type Pressure, rulesUnder, segmentsUnder } from './tenant-pressure.ts'
import type { TombstoneSchedule } from './tombstone-schedule.ts'

export interface PlannerDeps {
  readonly clock: Clock
  readonly node: Node
  readonly replicas: LocalReplicas
  /** Whether this node may write to the object store. */
  readonly isStoreOpen: boolean
  readonly holds: HoldList
  readonly isRetentionPaused?: boolean
  readonly tombstones: TombstoneSchedule
}

export interface LedPartition {
  readonly topic: Topic
  readonly partition: PartitionApi
  readonly id: PartitionId
}

export interface Prospect {
  /** The plan of a compaction round that is due and can begin; otherwise null. */
  readonly plan: Plan | null
  /** A message for the operator on why a compaction round is due but cannot begin. */
  readonly obstacle: string | null
  /** The delay after which compaction may become due even without new records. */
  readonly againMs: number
  /** Absent if this node does not compact the partition now. */
  readonly uncompacted?: Uncompacted
}

/** The maximum number of missing segments of one partition that are fetched at a time. */
const fetchesMax = 4
const spareSegmentsMax = 100
const urgentRollMs = 5000
const never = Number.POSITIVE_INFINITY

/** Whether this node is assigned to compact the partition and has the producer state that compaction needs. */
export function compactsHere({ node, replicas }: PlannerDeps, partition: PartitionApi, id: PartitionId): boolean {
  const record = node.metadata.partition(id)
  const open = record?.chain.at(-1)
  if (record === null || open === undefined) return false
  if (!writesToCache(open)) return partition.isReady
  const knowsProducers = open.state === 'open' && replicas.find(open.id)?.replica.producers != null
  return knowsProducers && node.chain?.isCurrent === true && compactingNode(node.metadata, record) === node.peer.nodeId
}

/**
 * Whether this node compacts the partition, and its leader has the producer state. A new leader requests that state by
 * the id of the newest sealed segment, so the segment must not be replaced until then.
 */
export const knowsProducers = (deps: PlannerDeps, partition: PartitionApi, id: PartitionId): boolean =>
  compactsHere(deps, partition, id) && partition.lastStableOffset !== null

export async function prospectOf(
  deps: PlannerDeps,
  topic: Topic,
  partition: PartitionApi,
  id: PartitionId,
  pressure: Pressure,
): Promise<Prospect> {
  const { clock, node } = deps
  const { settings } = topic
  const { minDirtyRatio, minCompactionLagMs: minLagMs, maxCompactionLagMs: maxLagMs } = settings
  const record = node.metadata.partition(id)
  const { lastStableOffset } = partition
  const nothing = { plan: null, obstacle: null }
  if (record === null || lastStableOffset === null) return { ...nothing, againMs: maxLagMs }
  // A full tenant's tombstones free space only from a sealed segment. The roll waits for the round after the last one,
  // so that segments do not pile up while compaction is held back.
  const isUrgent = (pressure === 'full' || pressure === 'stuck') && record.chain.at(-2)?.sealReason === 'compaction'
  const rollMs = rollInTime(deps, id, record, isUrgent ? Math.min(maxLagMs, urgentRollMs) : maxLagMs)
  // A leader without a replica only rolls the segment; another node compacts.
  if (!compactsHere(deps, partition, id)) return { ...nothing, againMs: rollMs }
  // `min.compaction.lag.ms` protects records by their age, so it needs a clock that can be trusted.
  if (minLagMs > 0 && !mayDeleteByAge(clock)) return { ...nothing, againMs: rollMs }
  // Skip lost segments. The operator has accepted that their records are gone, so no tombstone has anything to delete
  // there.
  const segments = record.chain.filter(segment => segment.state === 'sealed' && !isGivenUp(segment) && !isHole(segment))
  const sealed: SealedSegment[] = []
  for (const segment of segments) {
    const facts = await factsOf(deps, record, segment, placeOf(segment, settings))
    const arrivalMs = clock.calendar?.arrivalMs(id, facts.end - 1)
    sealed.push(arrivalMs == null ? facts : { ...facts, maxTimestamp: arrivalMs })
  }
  // A segment that belongs in the object store is compacted only after its upload.
  const awaited = segments.find((one, i) => sealed[i]?.place !== 'disk' && !(isUploaded(one) && deps.isStoreOpen))
  const usableEnd = Math.min(lastStableOffset, awaited?.base ?? never)
  const nowMs = clock.nowMs()
  const rules = rulesUnder(pressure, {
    minDirtyRatio: isFragmented(sealed, settings, nowMs - minLagMs) ? 0 : minDirtyRatio,
    minLagMs,
    maxLagMs,
  })
  const duePlanBelow = (end: number) => {
    const dirty = planOf(segmentsUnder(pressure, sealed), end as Offset, rules, nowMs)
    if (dirty?.isDue === true) return dirty
    if (deps.isRetentionPaused === true) return null
    const clean = tombstonePlanOf(sealed, end as Offset, rules, nowMs)
    return clean !== null && deps.tombstones.isDue(partition, clean) ? clean : null
  }
  let plan = duePlanBelow(usableEnd)
  if (plan !== null && settings.table !== null) {
    const sealedAtMs = new Map(record.chain.map(({ id }, i) => [id, record.chain[i + 1]?.createdAtMs ?? nowMs]))
    const due = plan.segments.map(({ id, end }) => ({ end, sinceMs: (sealedAtMs.get(id) ?? nowMs) + minLagMs }))
    plan = duePlanBelow(Math.min(usableEnd, await heldBy(deps.holds, topic)(partition, due)))
  }
  const uncompacted = {
    sealedBytes: sealed.reduce((sum, one) => sum + (one.cleanedTo < one.end ? one.bytes : 0), 0),
    from: sealed.at(-1)?.end ?? (0 as Offset),
    isDue: plan !== null,
  }
  if (plan === null) {
    // A test's clock waits for the upload that a round needs.
    const isWaitedFor = awaited !== undefined && deps.isStoreOpen && clock.calendar?.isMoved() === true
    if (isWaitedFor && planOf(sealed, lastStableOffset, rules, nowMs)?.isDue) return { ...nothing, againMs: 0 }
    const dirty = sealed.find(({ cleanedTo, end }) => cleanedTo < end)
    const overdueMs = dirty === undefined ? never : dirty.createdAtMs + maxLagMs - nowMs
    return { ...nothing, uncompacted, againMs: overdueMs < 0 ? rollMs : Math.min(rollMs, overdueMs + 1) }
  }
  const needed = segments.filter((_, i) => plan.segments[i]?.place === 'disk')
  const { isAtHand, obstacle } = gather(deps, id, record, needed)
  return { plan: isAtHand ? plan : null, obstacle, uncompacted, againMs: 0 }
}

/** Whether this node can rewrite these segments now. It starts fetching those that it lacks. */
export function gather(deps: PlannerDeps, id: PartitionId, record: PartitionRecord, needed: readonly Segment[]) {
  const obstacle = whyTooFew(deps, needed) ?? fetchLacking(deps, id, record, needed)
  // The flusher has yet to write a segment that was just sealed or fetched.
  return { isAtHand: obstacle === null && !deps.replicas.logOf(id).flush.awaitsSeal, obstacle }
}

/** Whether a slow topic has gathered many more dirty segments than its bytes need. It may never reach its dirty ratio. */
function isFragmented(sealed: readonly SealedSegment[], { segmentBytes }: TopicSettings, oldMs: number): boolean {
  // Segments that `min.compaction.lag.ms` holds back do not count, or each of them would later get a round of its own.
  const dirty = sealed.filter(one => one.cleanedTo < one.end && one.maxTimestamp <= oldMs)
  const needed = (2 * sealed.reduce((sum, { bytes }) => sum + bytes, 0)) / segmentBytes
  return dirty.length > spareSegmentsMax + needed
}

export function placeOf(segment: Segment, { flush, isTiered, isCopyingOff }: TopicSettings): Place {
  if (isDiskless(segment)) return 'stored'
  if (flush === 'store' || (isTiered && (!isCopyingOff || isUploaded(segment)))) return 'tiered'
  return isReleased(segment) ? 'returning' : 'disk'
}

/** Whether a restore found no data of this segment. */
const isHole = (segment: Segment) => isReleased(segment) && uploadedBytes(segment) === 0

/**
 * Rolls the open segment if it is older than `maxLagMs`, and returns the delay until the next check. An empty segment
 * is checked again too, because it may get its first record at any moment.
 */
function rollInTime(
  { clock, node, replicas }: PlannerDeps,
  id: PartitionId,
  { chain }: PartitionRecord,
  maxLagMs: number,
) {
  const open = chain.at(-1)
  const replica = open === undefined ? undefined : replicas.find(open.id)?.replica
  if (open === undefined || replica === undefined || replica.progress.suspect) return never
  const leftMs = open.createdAtMs + maxLagMs - clock.nowMs()
  if (leftMs >= 0) return leftMs + 1
  if (replica.isEmpty) return maxLagMs
  node.partitions.roll(id, 'age')
  return 0
}

async function factsOf(
  { replicas }: PlannerDeps,
  record: PartitionRecord,
  segment: Segment,
  place: Place,
): Promise<SealedSegment> {
  const { id, base, bytes, maxTimestamp, leaderEpoch, createdAtMs } = segment
  const end = segment.end as Offset
  const replica = replicas.find(id)?.replica
  let cleanedTo: number = base
  // A compacted segment that is not on this disk counts as clean; it is not fetched just to read its `cleanedTo`
  // offset. A replica copied from another node has a `cleanedTo` of -1 in its seal file.
  const absentTo = isSurelyCompacted(record, segment) ? end : base
  if (segment.sealReason === 'compaction' && place === 'disk')
    cleanedTo = replica?.isFlushed ? ((await sealOf(replica))?.cleanedTo ?? base) : absentTo
  // A segment that was compacted on disk and uploaded afterwards is compacted once more.
  if (place === 'stored' || place === 'tiered') cleanedTo = segment.cleanedTo ?? base
  // Each leader change would otherwise leave a segment for ever. The boundaries of cluster generations stay, because
  // they show where a restore ended.
  const mayJoin = isEmptied(segment) && place !== 'returning'
  return {
    ...(mayJoin ? { joinsEpochsFrom: leaderEpoch - leaderEpochsPerGeneration / 4 } : null),
    id,
    base,
    end,
    bytes,
    maxTimestamp,
    leaderEpoch,
    createdAtMs,
    place,
    cleanedTo: Math.max(cleanedTo, base) as Offset,
  }
}

/**
 * Returns why the segments to compact have too few usable replicas, or null. The compacted segment goes to the nodes
 * that have the old ones, so without enough such nodes the work would be wasted.
 */
function whyTooFew({ node, replicas }: PlannerDeps, segments: readonly Segment[]): string | null {
  for (const { id, complete, ackQuorum } of segments) {
    if (replicas.checks?.isAvoided(id) === true) return `this node's replica of segment ${id} is being repaired`
    const { length } = (complete ?? []).filter(nodeId => nodeId === node.peer.nodeId || node.isLive(nodeId))
    if (length < ackQuorum) return `segment ${id} has ${length} of the ${ackQuorum} replicas that compaction needs`
  }
  return null
}

/**
 * Starts fetching the segments that this node lacks, and returns why compaction cannot begin yet. Null if none is
 * missing. Compaction needs the log from its start, or a tombstone could be removed before the record that it deletes.
 */
function fetchLacking(
  { node, replicas }: PlannerDeps,
  partition: PartitionId,
  { assignment }: PartitionRecord,
  segments: readonly Segment[],
): string | null {
  const { nodeId } = node.peer
  const lacking = segments.filter(({ id }) => replicas.find(id)?.replica.end == null)
  if (lacking.length === 0) return null
  // This node is not an assigned replica, so the controller would immediately remove the fetched replicas.
  if (assignment.length > 0 && !assignment.includes(nodeId))
    return 'this node lacks segments of the partition, and leads it only in place of an assigned replica'
  if (node.freeSpaceOf(nodeId) !== 'lasting')
    return 'this node lacks segments of the partition, and has no space for them'
  for (const { id: segment, complete } of lacking.slice(0, fetchesMax))
    node.partitions.order({ type: 'repair', partition, segment, sources: complete ?? [] })
  return 'this node is fetching segments of the partition that it lacks'
}
