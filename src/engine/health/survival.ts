/**
 * Computes how many more nodes, machines or racks the cluster can lose at once, in the worst case. The metadata
 * survives while a majority of its voters runs. The records survive while each one that was acknowledged with acks=all
 * is on a running node or in the object store.
 */
import type { NodeId } from '../../base/ids.ts'
import { isDiskless, type Partition, type Replica, type Segment, unsealed } from '../../chain/segment.ts'
import { hasRacks, type Metadata, machineOf, namedMachineOf } from '../../cluster/metadata.ts'
import { groupsOf, needsReplicas } from '../../cluster/segment-groups.ts'
import { runSteps, type Steps, WorkSliceCounter } from '../../io/steps.ts'
import type { Node } from '../../node/node.ts'
import { majorityOf } from '../../raft/membership.ts'
import { type ClusterNote, nodesText } from '../../wire/internal/cluster-findings.ts'

export interface Tolerance {
  readonly nodes: number
  readonly machines: number
  /** The number of racks that can be lost. Null if no node has a rack configured. */
  readonly racks: number | null
}

export interface Survival {
  readonly metadata: Tolerance
  /** The number of failures that the least protected segment survives. Null if no record depends on a node's disk. */
  readonly records: Tolerance | null
}

/** A set of nodes that holds some data. The data does not survive the loss of any `fatal` of them. */
interface Exposure {
  readonly nodeIds: readonly NodeId[]
  readonly fatal: number
}

type Disk = Pick<Replica, 'nodeId' | 'diskId'>
type Running = (disks: readonly Disk[]) => NodeId[]

export async function survivalOf(
  node: Pick<Node, 'metadata' | 'raft' | 'leader' | 'isLive' | 'ports' | 'peer' | 'connectedPeers'>,
): Promise<Survival> {
  const { metadata } = node
  const isRunning = ({ nodeId, diskId }: Disk) => node.isLive(nodeId) && metadata.nodes.get(nodeId)?.diskId === diskId
  const running: Running = disks => disks.filter(isRunning).map(({ nodeId }) => nodeId)
  const ofRecords = await runSteps(node.ports.clock, exposuresOfRecords(metadata, running))
  const { membership } = node.raft
  // Count only the voters that this node reaches: one that reaches only the controller cannot elect the next one.
  const reached = new Set([node.peer, ...node.connectedPeers].map(({ nodeId }) => nodeId))
  const voters =
    node.leader === null
      ? []
      : running(membership.filter(({ role, nodeId }) => role === 'voter' && reached.has(nodeId)))
  return {
    metadata: toleranceOf(metadata, [{ nodeIds: voters, fatal: voters.length - majorityOf(membership) + 1 }]),
    records: ofRecords.length === 0 ? null : toleranceOf(metadata, ofRecords),
  }
}

/** Names each machine of `--machine` that has several voters, and without which the others are no majority. */
export function sharedMachineNotes({ metadata, raft: { membership } }: Pick<Node, 'metadata' | 'raft'>): ClusterNote[] {
  const voters = membership.flatMap(({ role, nodeId }) => (role === 'voter' ? nodeId : [])).sort((a, b) => a - b)
  const machines = Map.groupBy(voters, nodeId => namedMachineOf(metadata.nodes.get(nodeId) ?? { addresses: [] }))
  return [...machines].flatMap(([machine, nodeIds]) => {
    if (machine === undefined || nodeIds.length < 2 || voters.length - nodeIds.length >= majorityOf(membership))
      return []
    const risk = 'its loss stops the cluster, and may lose the newest records'
    return { code: 'SHARED_MACHINE', message: `${nodesText(nodeIds)} share the machine ${machine}: ${risk}` }
  })
}

/**
 * For all retained segments, the distinct sets of running nodes that hold them, each with the number of node failures
 * that would lose records.
 */
function* exposuresOfRecords({ topics }: Metadata, running: Running): Steps<Exposure[]> {
  const meter = new WorkSliceCounter()
  const found = new Map<string, Exposure>()
  const add = (nodeIds: NodeId[], fatal: number) => found.set(`${fatal} of ${nodeIds.sort()}`, { nodeIds, fatal })
  for (const { isDeleting, partitions } of [...topics.values()]) {
    for (const partition of isDeleting ? [] : partitions) {
      const open = unsealed(partition)
      if (open !== null && !isDiskless(open)) {
        const nodeIds = running(open.replicas)
        // The newest record may be on any quorum of the replicas, including those that are down.
        add(nodeIds, open.ackQuorum - (open.replicas.length - nodeIds.length))
      }
      for (const { replicas, complete } of retainedKinds(partition)) {
        const nodeIds = running(replicas.filter(({ nodeId }) => complete?.includes(nodeId)))
        add(nodeIds, nodeIds.length)
      }
      if (meter.isFullWith(1 + partition.chain.length)) yield
    }
  }
  return [...found.values()]
}

/**
 * Returns one segment from each group of sealed segments with the same replicas. Covers only segments whose records
 * exist only on disks.
 */
function retainedKinds(partition: Partition): Segment[] {
  const sealed = groupsOf(partition)?.groups.map(({ first }) => first) ?? partition.chain.filter(needsReplicas)
  return sealed.filter(({ end }) => (end as number) > partition.logStartOffset)
}

function toleranceOf({ nodes }: Metadata, exposures: readonly Exposure[]): Tolerance {
  // If any node has `--machine`, use only those names, because hosts then do not identify machines.
  const placeOf = [...nodes.values()].some(namedMachineOf) ? namedMachineOf : machineOf
  const machines = new Map([...nodes].map(([nodeId, node]) => [nodeId, placeOf(node, nodes.values())]))
  const least = (domainOf: (nodeId: NodeId) => string | null) =>
    exposures.reduce((count, one) => Math.min(count, domainsSurvived(one, domainOf)), Number.POSITIVE_INFINITY)
  return {
    nodes: least(String),
    machines: least(nodeId => machines.get(nodeId) ?? null),
    racks: hasRacks(nodes) ? least(nodeId => nodes.get(nodeId)?.rack || null) : null,
  }
}

/**
 * How many failure domains (nodes, machines or racks) can be lost without losing the data, if the largest fail first. A
 * node whose domain is unknown is assumed to fail with the first domain.
 */
function domainsSurvived({ nodeIds, fatal }: Exposure, domainOf: (nodeId: NodeId) => string | null): number {
  const domains = Map.groupBy(nodeIds, domainOf)
  let lost = domains.get(null)?.length ?? 0
  domains.delete(null)
  let survived = 0
  for (const { length } of [...domains.values()].sort((a, b) => b.length - a.length)) {
    lost += length
    if (lost < fatal) survived++
  }
  return survived
}
