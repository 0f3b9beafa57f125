/**
 * The load information that nodes and the controller exchange once a second, piggybacked on a lease renewal and its
 * grant. None of it is persisted.
 */
import type { NodeId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'

/** The bytes per second that clients produce to, and fetch from, the partitions that a node leads. */
export interface Throughput {
  readonly bytesIn: number
  readonly bytesOut: number
}

/** A partition's byte totals since its node started. */
export interface TrafficCounters extends Throughput {
  /** For a diskless partition, the bytes produced from each client zone. */
  readonly fromZones?: ReadonlyMap<string, number> | null
}

export interface BusyPartition {
  readonly partition: PartitionId
  readonly bytes: number
  /** The zone from which most of the partition's records are produced. Empty if there is none. */
  readonly zone: string
}

export interface LoadReport extends Throughput {
  /** The partitions with the most bytes per second, produced plus fetched. */
  readonly busiest: readonly BusyPartition[]
}

export const reportMs = 1000
export const busiestMax = 64

export interface BalanceStatus {
  /** The throughput of each node. Nodes without traffic are left out. */
  readonly loads: readonly (Throughput & { readonly nodeId: NodeId })[]
  /** The rolls in progress, with the old and the new writer. These are the same node if only replicas move. */
  readonly moves: readonly { readonly partition: PartitionId; readonly from: NodeId; readonly to: NodeId }[]
  /** Whether the balancer has taken the node that receives this status into account, and has nothing left to move. */
  readonly isSettled: boolean
}
