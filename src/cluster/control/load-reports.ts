/** What nodes and the controller tell each other about load, once a second, with a lease renewal and its grant. None of it is stored. */
import type { NodeId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'

/** Bytes a second that clients produce to, and fetch from, the partitions that a node writes. */
export interface Throughput {
  readonly bytesIn: number
  readonly bytesOut: number
}

/** What a partition has counted since its node started. */
export interface TrafficCounters extends Throughput {
  /** Bytes produced by clients with a zone, where the partition is diskless. */
  readonly fromZones?: ReadonlyMap<string, number> | null
}

export interface BusyPartition {
  readonly partition: PartitionId
  readonly bytes: number
  /** The zone that most of its records come from; empty for none. */
  readonly zone: string
}

export interface LoadReport extends Throughput {
  /** The partitions with the most bytes a second, in and out together. */
  readonly busiest: readonly BusyPartition[]
}

export const reportMs = 1000
export const busiestMax = 64

export interface BalanceStatus {
  /** Nodes without traffic are left out. */
  readonly loads: readonly (Throughput & { readonly nodeId: NodeId })[]
  /** Rolls under way, by the writer before and after. They are the same node if only replicas move. */
  readonly moves: readonly { readonly partition: PartitionId; readonly from: NodeId; readonly to: NodeId }[]
  /** The balancer has taken the node that is told this into account, and has nothing left to do. */
  readonly isSettled: boolean
}
