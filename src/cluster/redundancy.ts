/**
 * Counts how many replicas a partition really has, across all of its retained segments. A replica counts if its node is
 * up and is registered with the replica's disk, and, for a sealed segment, if it is complete. A fully uploaded segment
 * needs no replicas.
 *
 * Health, the ISR and the metrics are all derived from this. Acknowledgements are not: they depend only on the open
 * segment.
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import {
  isDiskless,
  type Partition,
  type Replica,
  type SealReason,
  type Segment,
  unsealed,
  uploadedEnd,
  wantedOfOpen,
} from '../chain/segment.ts'
import { moveOf } from './assignment.ts'
import { isLost } from './chain-changes.ts'
import { storageNodeIds } from './eligibility.ts'
import { groupsOf, haveSameReplicas, needsReplicas } from './segment-groups.ts'
import type { RegisteredNode } from './state/nodes.ts'

export type NodeStates = ReadonlyMap<NodeId, RegisteredNode & { readonly isUp: boolean }>

/** Offsets that neither a running node nor the object store can serve. */
export interface UnreadableRange {
  readonly base: Offset
  /** Null for the open segment, which is a range of its own. */
  readonly end: Offset | null
  readonly bytes: number
  readonly segments: readonly SegmentId[]
  /** The nodes that have the range but are down. If empty, the range is lost. */
  readonly holders: readonly NodeId[]
}

export const isWithin = ({ base, end }: UnreadableRange, offset: Offset) =>
  base <= offset && (end === null || offset < end)

export interface Redundancy {
  /** The replication factor of this partition. */
  readonly wanted: number
  /** The nodes that can acknowledge writes: the open segment's replicas that are up and still have the same disk. */
  readonly acknowledging: readonly NodeId[]
  /**
   * The ISR: the live replicas of the open segment that lack no sealed segment. Never larger than the replica count of
   * the worst replicated segment.
   */
  readonly inSync: readonly NodeId[]
  /** Nodes that should have sealed segments and do not, with the bytes that each lacks. */
  readonly lacking: ReadonlyMap<NodeId, number>
  /**
   * The number of missing replicas that cannot be attributed to a particular node, for the sealed segment that has the
   * most.
   */
  readonly unplaced: number
  /** The bytes to copy until every sealed segment has all its replicas. */
  readonly missingBytes: number
  /** The bytes to copy until the nodes that a reassignment adds have every sealed segment. */
  readonly movingBytes: number
  /** Sorted by offset. */
  readonly unreadable: readonly UnreadableRange[]
  /** The result is valid until this wall-clock time, unless the metadata of the partition or of a node changes. */
  readonly untilMs: number
}

/**
 * A writer seals a segment as soon as a quorum has all its records, and the remaining replica is marked complete a
 * moment later. For this long after a roll, that replica still counts as in sync. Otherwise every roll under load would
 * shrink the ISR.
 */
export const sealSettlesMs = 5000
const plannedRolls: ReadonlySet<SealReason> = new Set(['size', 'age', 'rotation'])

const noLacking: ReadonlyMap<NodeId, number> = new Map()

/** The redundancy of a partition whose sealed segments have all their replicas. */
export function wholeHistory(wanted: number, acknowledging: readonly NodeId[]): Redundancy {
  return {
    wanted,
    acknowledging,
    inSync: acknowledging,
    lacking: noLacking,
    unplaced: 0,
    missingBytes: 0,
    movingBytes: 0,
    unreadable: [],
    untilMs: Number.POSITIVE_INFINITY,
  }
}

/**
 * Whether the partition is under-replicated. Pass `wanted` if the desired replication factor is higher than the one in
 * the partition's metadata.
 */
export function lacksReplicas(redundancy: Redundancy, wanted = redundancy.wanted): boolean {
  const { acknowledging, lacking, unplaced, unreadable } = redundancy
  return acknowledging.length < wanted || lacking.size + unplaced + unreadable.length > 0
}

/**
 * Computes a partition's ISR and missing replicas. The first call after its metadata has changed scans all its
 * segments, so callers cache the result.
 */
export function redundancyOf(record: Partition, nodes: NodeStates, nowMs: number): Redundancy {
  const { chain, logStartOffset } = record
  const tally = new MissingReplicaCounter(record, nodes, nowMs)
  const count = (segment: Segment, bytes: number, sealedAtMs: number) => {
    // A segment below the log start offset counts only if it is lost. The newest such segment is kept because the next
    // writer needs its producer state.
    const isExpired = (segment.end as Offset) <= logStartOffset
    if (!isExpired || isLost(segment, { nodes })) tally.count(segment, bytes, sealedAtMs)
  }
  // For speed, count segments that have the same replicas together. If a segment was just sealed or is unreadable,
  // count the segments one by one.
  const grouped = groupsOf(record)
  const isSettled = grouped !== null && nowMs - grouped.sealedToMs >= sealSettlesMs
  if (isSettled && grouped.groups.every(({ first }) => tally.isReadable(first))) {
    for (const { first, bytes } of grouped.groups) count(first, bytes, grouped.sealedToMs)
  } else {
    for (const [at, segment] of chain.entries()) {
      if (needsReplicas(segment)) count(segment, segment.bytes, chain[at + 1]?.createdAtMs ?? 0)
    }
  }
  return tally.result()
}

interface GrowingRange extends UnreadableRange {
  end: Offset | null
  bytes: number
  readonly segments: SegmentId[]
}

interface Verdict {
  readonly segment: Segment
  readonly holders: readonly NodeId[]
  /**
   * The nodes that lack the segment. Null if the segment is lost: there is no source to copy from, so no node counts as
   * behind.
   */
  readonly lacking: readonly NodeId[] | null
}

class MissingReplicaCounter {
  readonly #record: Partition
  readonly #nodes: NodeStates
  readonly #nowMs: number
  readonly #adding: readonly NodeId[]
  readonly #lacking = new Map<NodeId, number>()
  /** Nodes that a reassignment adds and that lack a segment. */
  readonly #arriving = new Set<NodeId>()
  readonly #unreadable: GrowingRange[] = []
  #last: Verdict | null = null
  #fewest = Number.POSITIVE_INFINITY
  #unplaced = 0
  #missingBytes = 0
  #movingBytes = 0
  #untilMs = Number.POSITIVE_INFINITY

  constructor(record: Partition, nodes: NodeStates, nowMs: number) {
    this.#record = record
    this.#nodes = nodes
    this.#nowMs = nowMs
    this.#adding = moveOf(record)?.adding ?? []
  }

  isReadable(segment: Segment): boolean {
    return segment.replicas.some(replica => this.#isComplete(segment, replica))
  }

  /**
   * Adds the missing replicas of one segment to the totals. The segment may stand for several with the same replicas,
   * and `bytes` is the size of all of them.
   */
  count(segment: Segment, bytes: number, sealedAtMs: number): void {
    const wanted = this.#record.config.replicas
    let complete = 0
    for (const replica of segment.replicas) if (this.#isComplete(segment, replica)) complete++
    if (complete >= wanted && this.#adding.length === 0) return
    // Just after a roll, an incomplete replica still counts as in sync, but only if a quorum is complete, so that the
    // segment survives the loss of any one node.
    const isRecent = Math.abs(this.#nowMs - sealedAtMs) < sealSettlesMs
    const isSettling = isRecent && plannedRolls.has(segment.sealReason) && complete >= Math.max(segment.ackQuorum, 2)
    if (isSettling) this.#untilMs = Math.min(this.#untilMs, sealedAtMs + sealSettlesMs)
    const { holders, lacking } = isSettling ? this.#judge(segment, true) : this.#judgeAsBefore(segment)
    const missing = Math.max(wanted - holders.length, 0)
    if (missing > 0) this.#fewest = Math.min(this.#fewest, holders.length)
    if (holders.length === 0) this.#noteUnreadable(segment)
    if (lacking === null) return
    for (const nodeId of this.#adding) {
      if (holders.includes(nodeId)) continue
      this.#arriving.add(nodeId)
      this.#movingBytes += bytes
    }
    for (const nodeId of lacking) this.#lacking.set(nodeId, (this.#lacking.get(nodeId) ?? 0) + bytes)
    this.#unplaced = Math.max(this.#unplaced, missing - lacking.length)
    this.#missingBytes += missing * bytes
  }

  result(): Redundancy {
    const open = unsealed(this.#record)
    if (open !== null && !isDiskless(open) && !open.replicas.some(replica => this.#exists(replica)))
      this.#noteUnreadable(open)
    const last = this.#record.chain.at(-1)
    const acknowledging = (last?.replicas ?? []).filter(replica => this.#counts(replica)).map(({ nodeId }) => nodeId)
    const whole = wholeHistory(wantedOfOpen(this.#record.config).replicas, acknowledging)
    const isWhole = this.#fewest === Number.POSITIVE_INFINITY && this.#arriving.size + this.#unreadable.length === 0
    if (isWhole) return { ...whole, untilMs: this.#untilMs }
    return {
      ...whole,
      inSync: this.#inSync(acknowledging),
      lacking: this.#lacking,
      unplaced: this.#unplaced,
      missingBytes: this.#missingBytes,
      movingBytes: this.#movingBytes,
      unreadable: this.#unreadable,
      untilMs: this.#untilMs,
    }
  }

  #exists({ nodeId, diskId }: Replica): boolean {
    return this.#nodes.get(nodeId)?.diskId === diskId
  }

  #counts({ nodeId, diskId }: Replica): boolean {
    const node = this.#nodes.get(nodeId)
    return node?.isUp === true && node.diskId === diskId
  }

  #isComplete({ complete }: Segment, replica: Replica): boolean {
    return complete?.includes(replica.nodeId) === true && this.#counts(replica)
  }

  /**
   * Returns which nodes have and lack the segment. Reuses the previous segment's result if the replicas are the same,
   * as they mostly are. Speed matters: when a node fails, every segment lacks a replica, and clients request metadata
   * at that very moment.
   */
  #judgeAsBefore(segment: Segment): Verdict {
    if (this.#last === null || !haveSameReplicas(this.#last.segment, segment)) this.#last = this.#judge(segment, false)
    return this.#last
  }

  #judge(segment: Segment, isSettling: boolean): Verdict {
    const follows = (replica: Replica) =>
      isSettling && this.#counts(replica) && this.#nodes.get(replica.nodeId)?.incarnation === replica.incarnation
    const holders = segment.replicas
      .filter(replica => this.#isComplete(segment, replica) || follows(replica))
      .map(({ nodeId }) => nodeId)
    if (holders.length === 0 && isLost(segment, { nodes: this.#nodes })) return { segment, holders, lacking: null }
    const missing = Math.max(this.#record.config.replicas - holders.length, 0)
    return { segment, holders, lacking: this.#whoLacks(segment, holders, missing) }
  }

  /**
   * Attributes the missing replicas to nodes: first assigned nodes and former replicas, then nodes that are down. If
   * all other storage nodes are needed, returns all of them.
   */
  #whoLacks({ replicas }: Segment, holders: readonly NodeId[], missing: number): NodeId[] {
    const others = storageNodeIds(this.#nodes).filter(nodeId => !holders.includes(nodeId))
    if (others.length <= missing) return others
    const down = others.filter(nodeId => this.#nodes.get(nodeId)?.isUp === false)
    const meant = new Set([...this.#record.assignment, ...replicas.map(({ nodeId }) => nodeId), ...down])
    return [...meant].filter(nodeId => others.includes(nodeId)).slice(0, missing)
  }

  #noteUnreadable(segment: Segment): void {
    const { id, end, bytes, replicas, complete } = segment
    const { logStartOffset } = this.#record
    const from = uploadedEnd(segment)
    const base = (end === null || end > logStartOffset ? Math.max(from, logStartOffset) : from) as Offset
    const holders = replicas
      .filter(replica => complete?.includes(replica.nodeId) === true && this.#exists(replica))
      .map(({ nodeId }) => nodeId)
      .sort((a, b) => a - b)
    const before = this.#unreadable.at(-1)
    if (end === null || before?.end !== base || before.holders.join() !== holders.join()) {
      this.#unreadable.push({ base, end, bytes, segments: end === null ? [] : [id], holders })
      return
    }
    before.end = end
    before.bytes += bytes
    before.segments.push(id)
  }

  /** As in Kafka, a node that a reassignment removes stays in the ISR until the node that replaces it has everything. */
  #inSync(acknowledging: readonly NodeId[]): NodeId[] {
    const hasAll = (nodeId: NodeId) => !this.#lacking.has(nodeId) && !this.#arriving.has(nodeId)
    const leaving = (moveOf(this.#record)?.removing ?? []).filter(
      nodeId => this.#nodes.get(nodeId)?.isUp === true && !acknowledging.includes(nodeId),
    )
    const standIns = leaving.slice(0, acknowledging.filter(nodeId => this.#arriving.has(nodeId)).length)
    return [...acknowledging, ...standIns].filter(hasAll).slice(0, this.#fewest)
  }
}
