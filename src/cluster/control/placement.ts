/**
 * Chooses the writer and the replicas of a partition's next segment. Pure: the same metadata and liveness give the same
 * result.
 *
 * - Only live nodes are used, and never one in `avoid`. A node with a full disk is used only if there would otherwise
 *   be too few.
 * - The segment gets the topic's replication factor, or fewer replicas with a matching quorum if nodes are lacking, but
 *   never fewer than `min.insync.replicas`.
 * - An assigned partition uses its assigned nodes. Other nodes substitute for those that are down.
 * - Only a node with the broker role writes, and only one with the storage role gets a replica. The writer gets a
 *   replica if it may.
 * - The writer stays as long as it can, so that clients need not find a new leader. A rotation moves it to the node
 *   that writes the fewest partitions, or that is first in the assignment. A sick node becomes the writer only if
 *   it is preferred, or no other can. A new writer must reach the replicas that have the producer state.
 * - A relapsing node gets no replica, unless fewer disks or racks would then have to confirm a write.
 * - The other replicas are spread over racks, then over machines, and then go to the least loaded nodes. On a tie they
 *   stay where they are.
 */
import type { NodeId } from '../../base/ids.ts'
import {
  ackQuorumOf,
  type Partition,
  type PartitionId,
  type Placement,
  partitionKey,
  type Replica,
  type ReplicationConfig,
  type SealReason,
  type Segment,
} from '../../chain/segment.ts'
import { hasBrokerRole, mayStore, mayWrite } from '../eligibility.ts'
import { type Metadata, machineOf } from '../metadata.ts'
import { addPlacement, type LoadByNode, loadOf, type NodeLoad } from '../node-load.ts'
import { type FreeSpace, withMostFreeSpace } from './free-space.ts'
import { withoutSick } from './sickness.ts'

/** A node that could become the writer or a replica. */
interface Candidate extends Replica, NodeLoad {
  readonly rack: string
  readonly machine: string
  readonly mayWrite: boolean
  readonly mayStore: boolean
  /** Whether the node has a replica of the previous segment. */
  readonly isCurrent: boolean
  /** The node's position in the partition's assignment. For a node that is not assigned, the assignment's length. */
  readonly rank: number
  /** A hash of the partition and the node id, which breaks ties between nodes differently for each partition. */
  readonly lot: number
}

/** The metadata, and the state of the nodes that the metadata does not record. */
export interface PlacementView {
  readonly metadata: Metadata
  readonly isLive: (nodeId: NodeId) => boolean
  /** A node's free disk space. If absent, all nodes have space. */
  readonly freeSpaceOf?: (nodeId: NodeId) => FreeSpace
  /** Whether a node cannot reach the object store. If absent, all nodes can. */
  readonly lacksStore?: ((nodeId: NodeId) => boolean) | undefined
  readonly isSick?: ((nodeId: NodeId) => boolean) | undefined
  /** Whether a node keeps dropping out. */
  readonly isRelapsing?: ((nodeId: NodeId) => boolean) | undefined
  /** The live nodes that a node cannot reach. */
  readonly cutPeersOf?: ((nodeId: NodeId) => readonly NodeId[]) | undefined
  /**
   * Each node's count of led partitions and replicas. Overrides the metadata's counts, to include placements that are
   * not committed yet.
   */
  readonly loads?: ReadonlyMap<NodeId, NodeLoad>
}

export interface PlacementRequest extends PlacementView {
  readonly partition: PartitionId
  readonly avoid: readonly NodeId[]
  readonly reason: SealReason
  /** The node that should be the writer if it is eligible. */
  readonly preferred?: NodeId
}

/**
 * Chooses the writer and replicas of the partition's next segment. Returns null if fewer eligible nodes are live than
 * `min.insync.replicas`.
 */
export function placeNext(wish: PlacementRequest): Placement | null {
  const record = wish.metadata.partition(wish.partition)
  if (record === null) return null
  return place(wish, record, record.chain.at(-1) ?? null)
}

/** The desired replication of a partition, which need not exist yet. */
type Wanted = Pick<Partition, 'config' | 'assignment'>

/** Places the first segments of a topic's new partitions. Those for which there are not enough nodes are left out. */
export function placeTopic(
  view: PlacementView,
  topic: Pick<PartitionId, 'topicId'> & {
    /** The first new partition of a topic that grows. */
    readonly first?: number
    readonly partitions: number
    readonly replication: ReplicationConfig
    /** The assigned nodes of each new partition. Absent if the cluster chooses them. */
    readonly assignments?: readonly (readonly NodeId[])[]
  },
): { readonly partition: number; readonly next: Placement }[] {
  const { topicId, first = 0 } = topic
  const loads: LoadByNode = new Map(view.loads ?? view.metadata.loads)
  const placeOne = (index: number, wish?: { preferred: NodeId }) => {
    const wanted = { config: topic.replication, assignment: topic.assignments?.[index - first] ?? [] }
    return place({ ...view, ...wish, loads, partition: { topicId, index }, avoid: [], reason: 'none' }, wanted, null)
  }
  const placements: { partition: number; next: Placement }[] = []
  for (let index = first; index < topic.partitions; index++) {
    const next = placeOne(index)
    if (next === null) break
    addPlacement(loads, next)
    placements.push({ partition: index, next })
  }
  // A writer gets a replica however many it has, so the last writers can unbalance the counts. One more round evens them.
  const copiesOn = ({ replicas }: Placement) => replicas.reduce((sum, one) => sum + loadOf(loads, one.nodeId).copies, 0)
  for (const placed of placements.slice(-view.metadata.nodes.size)) {
    addPlacement(loads, placed.next, -1)
    const other = placeOne(placed.partition, { preferred: placed.next.writer })
    if (other !== null && copiesOn(other) < copiesOn(placed.next)) placed.next = other
    addPlacement(loads, placed.next)
  }
  return placements
}

function place(wish: PlacementRequest, { config, assignment }: Wanted, current: Segment | null): Placement | null {
  const live = candidatesOf(wish, assignment, current)
  if (config.flush === 'store') return placeStored(wish, live, assignment, current)
  const candidates = ableOf(
    wish,
    live.filter(one => one.mayStore),
    config.minInsync,
  )
  const writers = writersOf(wish, live, candidates)
  const replicaCount = Math.min(config.replicas, candidates.length)
  if (replicaCount < config.minInsync || replicaCount === 0 || writers.length === 0) return null
  const writer = chooseWriter(withinReachOfLog(wish, writers, current), wish, assignment, current)
  // If only storage nodes are assigned, the writer is a broker outside the assignment. It gets no replica, because it
  // would permanently displace an assigned node.
  const isForStorageNodes = assignment.length > 0 && assignment.every(id => isStorageOnly(wish.metadata, id))
  const isAssignedEnough = isForStorageNodes && candidates.some(({ rank }) => rank < assignment.length)
  const mayCache = !writer.mayStore || isAssignedEnough
  const chosen = chooseSteadyReplicas(wish, candidates, mayCache ? [] : [writer], config)
  return {
    writer: writer.nodeId,
    writerIncarnation: writer.incarnation,
    replicas: chosen.map(({ nodeId, diskId, incarnation }) => ({ nodeId, diskId, incarnation })),
    ackQuorum: ackQuorumOf(chosen.length, config.minInsync),
  }
}

/** A diskless segment has only a writer, which is listed as its single replica. */
function placeStored(
  wish: PlacementRequest,
  live: Candidate[],
  assignment: readonly NodeId[],
  current: Segment | null,
): Placement | null {
  const all = live.filter(one => one.mayWrite)
  const reaching = all.filter(({ nodeId }) => wish.lacksStore?.(nodeId) !== true)
  const writers = ableOf(wish, reaching.length > 0 ? reaching : all, 1)
  if (writers.length === 0) return null
  const { nodeId, diskId, incarnation } = chooseWriter(writers, wish, assignment, current)
  return { writer: nodeId, writerIncarnation: incarnation, replicas: [{ nodeId, diskId, incarnation }], ackQuorum: 1 }
}

/** Prefers nodes with free disk space, because a replica on a full disk would stall acknowledgements. */
function ableOf({ freeSpaceOf }: PlacementView, live: Candidate[], needed: number): readonly Candidate[] {
  return withMostFreeSpace(live, ({ nodeId }) => freeSpaceOf?.(nodeId) ?? 'lasting', Math.max(1, needed))
}

/**
 * The nodes that may become the writer. A node with both the broker and the storage role qualifies only if it could
 * also hold a replica.
 */
function writersOf(view: PlacementView, live: Candidate[], storing: readonly Candidate[]): readonly Candidate[] {
  const all = live.filter(one => one.mayWrite)
  const brokers = ableOf(view, all, 1).filter(one => !one.mayStore)
  const able = [...storing.filter(one => one.mayWrite), ...brokers]
  return able.length > 0 ? able : all
}

/**
 * Leaves out the writers that cannot reach the producer state, unless no other is left. A recovery is exempt, because
 * the recovering node needs no other node for that state.
 */
function withinReachOfLog(wish: PlacementRequest, writers: readonly Candidate[], current: Segment | null) {
  if (current === null || wish.reason === 'recovery') return writers
  return withoutSick(
    writers,
    ({ nodeId }) => nodeId !== current.writer && isCutOffFromLog(wish, wish.partition, nodeId),
  )
}

/**
 * Whether the node is cut off from the partition's producer state, without which a new writer appends nothing. That
 * state comes from a replica of the open segment, or of the one before it if the open one is empty.
 */
export function isCutOffFromLog(
  { cutPeersOf, metadata }: PlacementView,
  partition: PartitionId,
  nodeId: NodeId,
): boolean {
  const cut = cutPeersOf?.(nodeId) ?? []
  if (cut.length === 0) return false
  return (metadata.partition(partition)?.chain.slice(-2) ?? []).some(({ complete, replicas }) => {
    const sources = (complete ?? replicas.map(one => one.nodeId)).filter(id => metadata.nodes.get(id)?.isUp)
    return sources.length > 0 && sources.every(source => cut.includes(source))
  })
}

const isStorageOnly = ({ nodes }: Metadata, nodeId: NodeId) => nodes.has(nodeId) && !hasBrokerRole(nodes.get(nodeId))

function candidatesOf(wish: PlacementRequest, assignment: readonly NodeId[], current: Segment | null): Candidate[] {
  const { metadata, isLive, avoid, partition } = wish
  const loads = wish.loads ?? metadata.loads
  const seed = seedOf(partitionKey(partition))
  const found: Candidate[] = []
  for (const [nodeId, registered] of metadata.nodes) {
    const { diskId, incarnation, rack } = registered
    if (!isLive(nodeId) || avoid.includes(nodeId)) continue
    const isCurrent = current?.replicas.some(replica => replica.nodeId === nodeId) ?? false
    const { writers, copies: replicaCount } = loadOf(loads, nodeId)
    // Leave this partition's open segment out of the node's load, because the new placement replaces it.
    const isOpen = current?.end === null
    const at = assignment.indexOf(nodeId)
    found.push({
      nodeId,
      diskId,
      incarnation,
      rack,
      machine: machineOf(registered, metadata.nodes.values()),
      mayWrite: mayWrite(registered),
      mayStore: mayStore(registered),
      writers: isOpen && current?.writer === nodeId ? writers - 1 : writers,
      copies: isOpen && isCurrent ? replicaCount - 1 : replicaCount,
      isCurrent,
      rank: at < 0 ? assignment.length : at,
      lot: lotOf(seed, nodeId),
    })
  }
  return found
}

function chooseWriter(
  candidates: readonly Candidate[],
  wish: PlacementRequest,
  assignment: readonly NodeId[],
  current: Segment | null,
): Candidate {
  const { preferred, reason } = wish
  const assigned = candidates.filter(({ rank }) => rank < assignment.length)
  const able = assigned.length > 0 ? assigned : candidates
  const wanted = candidates.find(({ nodeId }) => nodeId === preferred)
  if (wanted !== undefined) {
    // A roll by size or age prefers a node only if the topic rotates its writers, and that rotation must stay among the
    // assigned nodes. For any other reason, use the preferred node.
    const isTurn = reason === 'size' || reason === 'age'
    return isTurn && !able.includes(wanted) ? nextInTurn(able, wanted) : wanted
  }
  const before = able.find(({ nodeId }) => nodeId === current?.writer)
  if (before !== undefined && reason !== 'rotation') return before
  const others = able.filter(candidate => candidate !== before)
  const sickness = ({ nodeId }: Candidate) => Number(wish.isSick?.(nodeId) === true)
  return least(
    others.length > 0 ? others : able,
    (a, b) => sickness(a) - sickness(b) || a.rank - b.rank || byWriters(a, b),
  )
}

function nextInTurn(able: readonly Candidate[], { nodeId }: Candidate): Candidate {
  return least(able, (a, b) => +(a.nodeId < nodeId) - +(b.nodeId < nodeId) || a.nodeId - b.nodeId)
}

/** Adds replicas to `first`. Skips a relapsing node unless fewer disks or racks would then confirm a write. */
function chooseSteadyReplicas(
  { isRelapsing }: PlacementView,
  candidates: readonly Candidate[],
  first: readonly Candidate[],
  { replicas, minInsync }: ReplicationConfig,
): readonly Candidate[] {
  const chooseAmong = (nodes: readonly Candidate[]) => {
    const chosen = [...first]
    while (chosen.length < Math.min(replicas, nodes.length)) chosen.push(chooseReplica(nodes, chosen))
    return chosen
  }
  let left = candidates
  let chosen = chooseAmong(candidates)
  for (const relapsing of candidates.filter(one => isRelapsing?.(one.nodeId) && !first.includes(one))) {
    const others = left.filter(one => one !== relapsing)
    const without = chooseAmong(others)
    const quorum = ackQuorumOf(chosen.length, minInsync)
    const hasDisks = without.length >= quorum && ackQuorumOf(without.length, minInsync) === quorum
    if (hasDisks && fewestRacks(without, quorum) >= fewestRacks(chosen, quorum)) {
      left = others
      chosen = without
    }
  }
  return chosen
}

/** The smallest number of racks that hold `count` of the replicas. */
function fewestRacks(replicas: readonly Candidate[], count: number): number {
  const sizeOf = ({ rack }: Candidate) => replicas.filter(one => one.rack === rack).length
  const crowded = replicas.toSorted((a, b) => sizeOf(b) - sizeOf(a) || +(a.rack > b.rack) - +(a.rack < b.rack))
  return new Set(crowded.slice(0, count).map(({ rack }) => rack)).size
}

function chooseReplica(candidates: readonly Candidate[], chosen: readonly Candidate[]): Candidate {
  const sharing = (domain: 'rack' | 'machine', { [domain]: where }: Candidate) =>
    chosen.filter(one => one[domain] === where).length
  return least(
    candidates.filter(candidate => !chosen.includes(candidate)),
    (a, b) =>
      a.rank - b.rank ||
      sharing('rack', a) - sharing('rack', b) ||
      sharing('machine', a) - sharing('machine', b) ||
      byReplicaCount(a, b),
  )
}

type Order = (a: Candidate, b: Candidate) => number

const byLot: Order = (a, b) => a.lot - b.lot || a.nodeId - b.nodeId
const byStay: Order = (a, b) => +b.isCurrent - +a.isCurrent
const byReplicaCount: Order = (a, b) => a.copies - b.copies || byStay(a, b) || byLot(a, b)
const byWriters: Order = (a, b) => a.writers - b.writers || byStay(a, b) || a.copies - b.copies || byLot(a, b)

function least(candidates: readonly Candidate[], order: Order): Candidate {
  return candidates.reduce((best, candidate) => (order(candidate, best) < 0 ? candidate : best))
}

/** Hashes the text with FNV-1a. */
function seedOf(text: string): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  return hash
}

function lotOf(seed: number, nodeId: NodeId): number {
  const mixed = Math.imul(seed ^ Math.imul(nodeId, 0x9e3779b1), 0x85ebca6b)
  return (mixed ^ (mixed >>> 15)) >>> 0
}
