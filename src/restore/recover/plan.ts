/**
 * Plans a disaster recovery: which records are kept and which are lost when partitions continue with the surviving
 * nodes' data. This file is pure.
 */

import type { NodeId, SegmentId } from '../../base/ids.ts'
import {
  fenceQuorumOf,
  isDiskless,
  isReplica,
  type Partition,
  type PartitionId,
  partitionKey,
  type Segment,
  unsealed,
  uploadedEnd,
  writesToCache,
} from '../../chain/segment.ts'
import { isLost } from '../../cluster/chain-changes.ts'
import type { Remnant } from '../../cluster/losses.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Survey } from '../requests.ts'

export interface Loss {
  readonly topic: string
  readonly partition: number
  /**
   * The kind of loss:
   * - `truncated`: the log ends at `from`, and later records may have been acknowledged (`to` is -1).
   * - `lost`: no surviving node has the offsets from `from` up to `to`. If `to` is -1, everything written from `from`
   *   on is lost.
   * - `unusable`: a surviving node has the records, but in a segment that the surviving metadata does not know.
   */
  readonly kind: 'truncated' | 'lost' | 'unusable'
  readonly from: number
  readonly to: number
}

export interface PartitionPlan {
  readonly id: PartitionId
  readonly remnants: readonly Remnant[]
  readonly losses: readonly Loss[]
}

type Member = Pick<Survey, 'nodeId' | 'diskId'>

/**
 * Returns the survey response of the node with the most up-to-date metadata log, by Raft's election rule. That log has
 * every entry that the other nodes know to be committed.
 */
export function newestLog(surveys: readonly Survey[]): Survey {
  const [newest] = surveys.toSorted(
    (a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex || a.nodeId - b.nodeId,
  )
  return newest as Survey
}

/** The segments for which the surviving nodes must report their replicas. */
export function segmentsInDoubt(
  metadata: Metadata,
  ids: readonly PartitionId[],
  survivors: readonly Member[],
): SegmentId[] {
  const context = contextOf(survivors)
  const chains = ids.flatMap(id => metadata.partition(id)?.chain ?? [])
  return chains.filter(segment => segment.end === null || isLost(segment, context)).map(({ id }) => id)
}

/** Whether too few of the open segment's replicas are on these nodes to determine its end offset. */
export function lacksFenceQuorum(partition: Partition, nodes: readonly Member[]): boolean {
  const open = unsealed(partition)
  // A diskless segment is sealed by the takeover of its journal instead.
  if (open === null || isDiskless(open)) return false
  // With `tidelog.flush=relaxed`, a failover after crashes needs every replica, so one that has begun may wait forever.
  if (open.state === 'sealing' && partition.config.flush === 'relaxed') return true
  return nodes.filter(node => isReplica(open, node)).length < fenceQuorumOf(open)
}

export class RecoveryPlanner {
  readonly #metadata: Metadata
  readonly #survivors: readonly Survey[]
  readonly #context: ReturnType<typeof contextOf>
  readonly #held: ReadonlyMap<SegmentId, readonly (Survey['replicas'][number] & Member)[]>
  /**
   * Replicas of segments that the surviving metadata does not list, because they were opened in the lost part of the
   * metadata log.
   */
  readonly #unknown: ReadonlyMap<string, readonly Survey['replicas'][number][]>
  readonly #corrupt: ReadonlySet<string>

  constructor(metadata: Metadata, survivors: readonly Survey[]) {
    this.#metadata = metadata
    this.#survivors = survivors
    this.#context = contextOf(survivors)
    const all = survivors.flatMap(({ nodeId, diskId, replicas }) => replicas.map(one => ({ ...one, nodeId, diskId })))
    this.#held = Map.groupBy(all, ({ segment }) => segment)
    const unknown = all.filter(({ segment, base, end }) => segment >= metadata.nextSegmentId && end > base)
    this.#unknown = Map.groupBy(unknown, ({ topicId, partition }) => partitionKey({ topicId, index: partition }))
    this.#corrupt = new Set(survivors.flatMap(({ nodeId, corrupt }) => corrupt.map(id => `${nodeId} ${id}`)))
  }

  /** Whether an ordinary failover cannot seal the partition's open segment. */
  isStuck(partition: Partition): boolean {
    return lacksFenceQuorum(partition, this.#soundFor(unsealed(partition)))
  }

  /** The surviving nodes, except those with a corrupt replica of the segment. */
  #soundFor(segment: Segment | null): Survey[] {
    return this.#survivors.filter(({ nodeId }) => !this.#corrupt.has(`${nodeId} ${segment?.id}`))
  }

  /** Plans one partition. With `mustEnd`, the open segment is sealed at the end of its longest replica. */
  plan(id: PartitionId, mustEnd: boolean): PartitionPlan {
    const partition = this.#metadata.partition(id) as Partition
    const where = { topic: this.#metadata.topics.get(id.topicId)?.name ?? '', partition: id.index }
    const remnants: Remnant[] = []
    const losses: Loss[] = []
    for (const segment of partition.chain) {
      if (segment.end === null ? !mustEnd || isDiskless(segment) : !isLost(segment, this.#context)) continue
      const remnant = this.#longestOf(segment)
      const from = Math.max(remnant.end, uploadedEnd(segment))
      if (segment.end === null) {
        // Keep only one replica, because a sole replica is trusted even after a crash with `tidelog.flush=relaxed`.
        remnants.push({ ...remnant, nodes: remnant.nodes.slice(0, 1) })
        const hasReplica =
          remnant.nodes.length > 0 || this.#soundFor(segment).some(survivor => isReplica(segment, survivor))
        losses.push({ ...where, kind: hasReplica ? 'truncated' : 'lost', from, to: -1 })
        continue
      }
      if (remnant.nodes.length > 0) remnants.push(remnant)
      if (from >= segment.end) continue
      const adjoins = losses.at(-1)?.to === from
      losses.push({ ...where, kind: 'lost', from: adjoins ? (losses.pop() as Loss).from : from, to: segment.end })
    }
    const unknown = this.#unknown.get(partitionKey(id)) ?? []
    if (unknown.length > 0) {
      const from = unknown.reduce<number>((least, { base }) => Math.min(least, base), Number.POSITIVE_INFINITY)
      losses.push({ ...where, kind: 'unusable', from, to: unknown.reduce((most, { end }) => Math.max(most, end), 0) })
    }
    return { id, remnants, losses }
  }

  /**
   * Finds the segment's longest surviving replicas. A replica may extend beyond a sealed segment's end offset, so all
   * replicas that reach that offset count as equally long.
   */
  #longestOf(segment: Segment): Remnant {
    // A disk that has rejoined is not a listed replica, but may have the most records of an open segment. A cache copy
    // does not count, because it is not valid after its process ends.
    const mayHaveRejoined = segment.end === null
    const isCache = ({ nodeId }: Member) => nodeId === segment.writer && writesToCache(segment)
    const counts = (one: Member) => isReplica(segment, one) || (mayHaveRejoined && !isCache(one))
    const held = (this.#held.get(segment.id) ?? []).filter(counts)
    const reach = ({ end }: { readonly end: number }) => Math.min(end, segment.end ?? end)
    const [longest] = held.toSorted((a, b) => reach(b) - reach(a))
    if (longest === undefined) return { segment: segment.id, end: segment.base, bytes: 0, nodes: [] }
    const nodes = held.filter(one => reach(one) === reach(longest)).map(({ nodeId }) => nodeId)
    return { segment: segment.id, end: longest.end, bytes: longest.bytes, nodes }
  }
}

function contextOf(survivors: readonly Member[]) {
  return { nodes: new Map(survivors.map(({ nodeId, diskId }) => [nodeId as NodeId, { diskId, incarnation: 0 }])) }
}
