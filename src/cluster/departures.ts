/**
 * The command by which a node leaves the cluster (decision 46).
 *
 *     active ⇄ draining ──► removed        when other nodes have all that it holds
 *     any, while it is down ──► lost ──► removed
 *
 * The conditions are checked here, when the command is applied, so they also hold if two operators act at the same
 * time.
 */

import { shrinking } from '../base/feature-levels.ts'
import type { NodeId } from '../base/ids.ts'
import {
  isDiskless,
  needsNoReplica,
  type Partition,
  type PartitionId,
  type Segment,
  unsealed,
} from '../chain/segment.ts'
import { withReassignmentFinished } from './assignment.ts'
import { givenUp } from './chain-changes.ts'
import { type CommandOf, internalTopicNames } from './commands.ts'
import { mayStore, mayVote, mayWrite } from './eligibility.ts'
import { dependsOn, holdingsOf, neededCount, type SoleRange, soleRanges } from './holdings.ts'
import { recoverPartition } from './losses.ts'
import type { MetadataState } from './metadata-state.ts'
import { done, type Outcome, type Refused, refused } from './outcome.ts'
import { noDisk } from './peer-records.ts'
import type { Node } from './state/nodes.ts'

type Change = CommandOf<'setNodeState'>

/** How many items an error message lists. */
const namedMax = 5

export function setNodeState(metadata: MetadataState, change: Change): Outcome {
  const refusal = whyNotState(metadata, change)
  if (refusal !== null) return refusal
  const { nodeId, state, nowMs = 0 } = change
  const node = metadata.nodes.get(nodeId) as Node
  if (state === 'active' || state === 'draining') metadata.nodes.set(nodeId, { ...node, state })
  else if (state === 'lost') lose(metadata, nodeId, node, nowMs)
  else remove(metadata, nodeId, node)
  if (state !== 'active') replaceInAssignments(metadata, nodeId)
  return done()
}

/** Returns why a node's state change would be refused, or null. */
export function whyNotState(metadata: MetadataState, { nodeId, state, acceptsDataLoss }: Change): Refused | null {
  const node = metadata.nodes.get(nodeId)
  if (node === undefined) {
    return refused('UNKNOWN', hasLeft(metadata, nodeId) ? `node ${nodeId} was removed` : `there is no node ${nodeId}`)
  }
  switch (state) {
    case 'active':
    case 'draining':
      if (node.state === 'lost') return refused('INVALID', `node ${nodeId} is lost: remove it, or start a replacement`)
      return state === node.state || state === 'active' ? null : whyTooFew(metadata, nodeId)
    case 'lost':
      if (node.isUp) return refused('INVALID', `node ${nodeId} is up: drain it, or stop it first`)
      return acceptsDataLoss === true ? null : whyNotExpendable(metadata, nodeId)
    case 'removed': {
      const needed = neededCount(holdingsOf(metadata, nodeId))
      if (needed > 0)
        return refused(
          'INVALID',
          `${needed === 1 ? '1 segment still needs' : `${needed} segments still need`} node ${nodeId}`,
        )
      return node.state === 'active' ? refused('INVALID', `node ${nodeId} is not draining`) : null
    }
    default:
      return refused('INVALID', `a node cannot become ${state}`)
  }
}

/**
 * Whether an operator has removed the node. `removedNodes` alone does not show that, because it also lists the nodes
 * that are expected back after a restore.
 */
export const hasLeft = ({ departedNodes }: MetadataState, nodeId: NodeId): boolean => departedNodes.has(nodeId)

/**
 * The number of disks that `cluster recover` has declared lost. Disks of nodes that an operator has removed do not
 * count.
 */
export const disksLostInRecoveries = ({ lostDisks, retiredDisks }: MetadataState): number =>
  lostDisks.size - retiredDisks

export const lowerFactorAdvice = 'add a node, or lower the replication factor'

function whyTooFew({ nodes, topics, featureLevel }: MetadataState, nodeId: NodeId): Refused | null {
  const others = [...nodes].filter(([other]) => other !== nodeId).map(([, node]) => node)
  const leaving = [...nodes].filter(([, { state }]) => state === 'draining').map(([other]) => other)
  const without = `without node ${nodeId}${leaving.map(other => ` and draining node ${other}`).join('')}`
  if (!others.some(mayWrite) || !others.some(mayVote)) return refused('INVALID', `${without} no broker is left`)
  const left = others.filter(mayStore).length
  if (left === 0) return refused('INVALID', `${without} no node is left to store replicas`)
  const names = [...topics.values()]
    .filter(({ isDeleting, partitions }) => !isDeleting && partitions.some(one => nodesNeeded(one) > left))
    .map(({ name }) => name)
    .filter(name => featureLevel < shrinking || !internalTopicNames.has(name))
    .sort()
  if (names.length === 0) return null
  const nodesLeft = left === 1 ? '1 node is' : `${left} nodes are`
  return refused(
    'INVALID',
    `${without} only ${nodesLeft} left for the replicas of ${someOf(names)}; ${lowerFactorAdvice}`,
  )
}

/**
 * How many nodes a partition needs for its replicas. A diskless one needs only one node, unless it still has replicated
 * segments from before it became diskless.
 */
function nodesNeeded({ config, chain }: Partition): number {
  const isReplicated = (one: Segment) => one.state !== 'deleting' && !isDiskless(one) && !needsNoReplica(one)
  return config.flush !== 'store' || chain.some(isReplicated) ? config.replicas : 1
}

function whyNotExpendable(metadata: MetadataState, nodeId: NodeId): Refused | null {
  const ranges = soleRanges(metadata, nodeId)
  if (ranges.length === 0) return null
  const text = ({ topic, partition, base, end }: SoleRange) =>
    `offsets ${end === null ? `from ${base} on` : `${base} to ${end - 1}`} of ${topic}-${partition}`
  return refused('INVALID', `only node ${nodeId} has ${someOf(ranges.map(text))}; --accept-data-loss gives them up`)
}

export const someOf = (items: readonly string[]) =>
  `${items.slice(0, namedMax).join(', ')}${items.length > namedMax ? ` and ${items.length - namedMax} more` : ''}`

/** Bars the node's disk from ever joining the cluster again, whatever it holds. */
function retireDisk(metadata: MetadataState, { diskId }: Node): void {
  if (diskId === noDisk || metadata.lostDisks.has(diskId)) return
  metadata.lostDisks.add(diskId)
  metadata.retiredDisks++
}

/**
 * Marks a node as lost, and accepts the loss of those segments of which no other disk has any part. An incomplete
 * replica on another node may turn out to be complete, so such segments are left to `cluster give-up` and `cluster
 * recover --topic`.
 */
function lose(metadata: MetadataState, nodeId: NodeId, node: Node, nowMs: number): void {
  const { nodes } = metadata
  const isOnlyHere = (segment: Segment) =>
    dependsOn(nodes, segment, nodeId) &&
    segment.replicas.every(other => other.nodeId === nodeId || nodes.get(other.nodeId)?.diskId !== other.diskId)
  metadata.changeAllPartitions((partition, id) => {
    if (!partition.chain.some(isOnlyHere)) return partition
    const chain = partition.chain.map(one => (one.end !== null && isOnlyHere(one) ? givenUp(one) : one))
    const open = unsealed(partition)
    if (open === null || !isOnlyHere(open)) return { ...partition, chain }
    const ended = withoutOpenSegment(metadata, id, { ...partition, chain: [open] }, open, nowMs)
    return { ...ended, chain: [...chain.slice(0, -1), ...ended.chain] }
  })
  retireDisk(metadata, node)
  nodes.set(nodeId, { ...node, state: 'lost', diskId: noDisk })
}

function withoutOpenSegment(
  metadata: MetadataState,
  { topicId, index }: PartitionId,
  partition: Partition,
  open: Segment,
  nowMs: number,
): Partition {
  const remnants = [{ segment: open.id, end: open.base, bytes: 0, nodes: [] }]
  const about = { do: 'recoverPartition', topicId, partition: index, version: partition.version } as const
  const recovered = recoverPartition(metadata, partition, { ...about, survivors: [], remnants, nowMs })
  return recovered.ok ? recovered.partition : partition
}

/**
 * Removes a drained node's remaining replicas from the metadata. They are surplus, being deleted, or belong to uploaded
 * segments.
 */
export function dropReplicas(metadata: MetadataState, nodeId: NodeId): void {
  const isNamed = ({ replicas }: Segment) => replicas.some(replica => replica.nodeId === nodeId)
  const without = (segment: Segment): Segment => ({
    ...segment,
    replicas: segment.replicas.filter(replica => replica.nodeId !== nodeId),
    complete: (segment.complete ?? []).filter(other => other !== nodeId),
  })
  metadata.changeAllPartitions(partition => {
    if (!partition.chain.some(isNamed)) return partition
    const chain = partition.chain.map(segment => (isNamed(segment) ? without(segment) : segment))
    // Drop the oldest segments if they are being deleted and have just lost their last replica.
    const first = chain.findIndex(({ state, replicas }) => state !== 'deleting' || replicas.length > 0)
    return withReassignmentFinished({ ...partition, chain: chain.slice(Math.max(first, 0)) }, metadata)
  })
}

function remove(metadata: MetadataState, nodeId: NodeId, node: Node): void {
  dropReplicas(metadata, nodeId)
  retireDisk(metadata, node)
  metadata.nodes.delete(nodeId)
  metadata.removedNodes.set(nodeId, node.incarnation)
  metadata.departedNodes.add(nodeId)
}

/**
 * Replaces a departing node in all replica assignments. The substitute is preferably up, in a rack that the partition
 * lacks, and has the fewest assigned replicas. If there is no substitute, the assignment stays until the node is
 * removed, and is then dropped.
 */
function replaceInAssignments(metadata: MetadataState, nodeId: NodeId): void {
  const { nodes, topics } = metadata
  const all = [...topics.values()].flatMap(({ isDeleting, partitions }) => (isDeleting ? [] : partitions))
  const isNamed = ({ assignment, movedFrom }: Partition) => assignment.includes(nodeId) || movedFrom.includes(nodeId)
  if (!all.some(isNamed)) return
  const counts = new Map([...nodes].filter(([, node]) => mayStore(node)).map(([other]) => [other, 0]))
  const count = (other: NodeId) => counts.has(other) && counts.set(other, (counts.get(other) as number) + 1)
  for (const { assignment } of all) assignment.forEach(count)
  const replaced = (list: readonly NodeId[]): readonly NodeId[] | null => {
    if (!list.includes(nodeId)) return list
    const racks = new Set(list.filter(other => other !== nodeId).map(other => nodes.get(other)?.rack))
    const rank = (other: NodeId) => 2 * +!nodes.get(other)?.isUp + +racks.has(nodes.get(other)?.rack)
    const [best] = [...counts]
      .filter(([other]) => !list.includes(other))
      .sort(([a, ofA], [b, ofB]) => rank(a) - rank(b) || ofA - ofB || a - b)
    if (best === undefined) return nodes.has(nodeId) ? list : null
    count(best[0])
    return list.with(list.indexOf(nodeId), best[0])
  }
  metadata.changeAllPartitions(partition => {
    if (!isNamed(partition)) return partition
    const assignment = replaced(partition.assignment)
    const movedFrom = assignment === null ? null : replaced(partition.movedFrom)
    return withReassignmentFinished(
      { ...partition, assignment: assignment ?? [], movedFrom: movedFrom ?? [] },
      metadata,
    )
  })
}
