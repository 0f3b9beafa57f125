/** Counts each node's unsealed segments, updated as partitions change. Placement balances these counts. */
import type { NodeId } from '../base/ids.ts'
import { type Partition, type Placement, unsealed } from '../chain/segment.ts'

export interface NodeLoad {
  /** The number of unsealed segments that the node writes. */
  readonly writers: number
  /** The number of unsealed segments of which the node has a replica. */
  readonly copies: number
}

export type LoadByNode = Map<NodeId, NodeLoad>

const none: NodeLoad = { writers: 0, copies: 0 }

export function loadOf(loads: ReadonlyMap<NodeId, NodeLoad>, nodeId: NodeId): NodeLoad {
  return loads.get(nodeId) ?? none
}

export function addLoad(loads: LoadByNode, nodeId: NodeId, writers: number, copies: number): void {
  const load = loadOf(loads, nodeId)
  const sum = { writers: load.writers + writers, copies: load.copies + copies }
  if (sum.writers === 0 && sum.copies === 0) loads.delete(nodeId)
  else loads.set(nodeId, sum)
}

/** `sign` is -1 to remove the placement from the loads. */
export function addPlacement(
  loads: LoadByNode,
  { replicas, writer }: Pick<Placement, 'replicas' | 'writer'>,
  sign: 1 | -1 = 1,
): void {
  for (const { nodeId } of replicas) addLoad(loads, nodeId, 0, sign)
  addLoad(loads, writer, sign, 0)
}

/** Updates the nodes' loads for the partition's unsealed segment: `sign` is 1 to add it and -1 to remove it. */
export function countPartition(loads: LoadByNode, partition: Partition | null, sign: 1 | -1): void {
  const segment = partition === null ? null : unsealed(partition)
  if (segment !== null) addPlacement(loads, segment, sign)
}
