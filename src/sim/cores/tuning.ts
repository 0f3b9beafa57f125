/** The sizes and times of a simulated cluster: small, so that everything that happens once a day happens every second. */
import type { SegmentLimits } from '../../chain/events.ts'
import type { ChainSettings } from '../../chain/settings.ts'
import type { LivenessSettings } from '../../cluster/control/liveness.ts'
import type { ControllerSettings } from '../../cluster/control/round.ts'
import type { NodeRole } from '../../cluster/record-tables.ts'
import type { RaftSettings } from '../../raft/events.ts'

export interface ClusterTuning {
  readonly nodes: number
  /** Of each node, from node 1 on. Left out where all have both roles. */
  readonly roles?: readonly NodeRole[]
  /** The first members of Raft: all nodes, or one that lets the others in. */
  readonly founders: 'all' | 'one'
  readonly partitions: number
  readonly replicas: number
  readonly minInsync: number
  /** `tidelog.segment.writer=rotate`: each segment has another writer. */
  readonly rotates: boolean
  /** As a topic's configs give them. Left out for none but `chain.rollRecords`. */
  readonly segmentLimits?: SegmentLimits
  /** Nodes do not confirm their metadata now and then, which tests those reads and keeps them busy. */
  readonly isIdle?: boolean
  readonly tickMs: number
  readonly raftTickMs: number
  readonly controlMs: number
  readonly proposeTimeoutMs: number
  /** Entries of the metadata log between snapshots. */
  readonly snapshotEntries: number
  readonly raft: RaftSettings
  readonly chain: ChainSettings
  readonly liveness: LivenessSettings
  readonly controller: ControllerSettings
}
