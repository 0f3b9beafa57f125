/**
 * The sizes and timeouts of a simulated cluster. They are small, so that an event that happens daily in production
 * happens every second.
 */
import type { SegmentLimits } from '../../src/chain/events.ts'
import type { ChainSettings } from '../../src/chain/settings.ts'
import type { LivenessSettings } from '../../src/cluster/control/liveness.ts'
import type { ControllerSettings } from '../../src/cluster/control/round.ts'
import type { NodeRole } from '../../src/cluster/state/record-schemas.ts'
import type { NodeSettings } from '../../src/node/ports.ts'
import type { RaftSettings } from '../../src/raft/events.ts'

export interface ClusterTuning {
  readonly nodes: number
  /** The role of each node, starting with node 1. Omitted if all nodes have both roles. */
  readonly roles?: readonly NodeRole[]
  /** Gives each node a rack of its own. */
  readonly hasRacks?: boolean
  /** The initial Raft members: all nodes, or a single node that the others join. */
  readonly founders: 'all' | 'one'
  readonly partitions: number
  readonly replicas: number
  readonly minInsync: number
  /** `tidelog.segment.writer=rotate`: each segment has another writer. */
  readonly rotates: boolean
  /** The limits that a topic's configs would set. If omitted, only `chain.rollRecords` limits a segment. */
  readonly segmentLimits?: SegmentLimits
  /**
   * Disables the nodes' periodic linearizable metadata reads, which otherwise test that path and keep the nodes busy.
   */
  readonly isIdle?: boolean
  readonly tickMs: number
  readonly raftTickMs: number
  readonly controlMs: number
  readonly proposeTimeoutMs: number
  /** Entries of the metadata log between snapshots. */
  readonly snapshotEntries: number
  readonly appliedAtOnceMax?: number
  readonly raft: RaftSettings
  readonly chain: ChainSettings
  readonly liveness: LivenessSettings
  readonly controller: ControllerSettings
  readonly slowdown?: NodeSettings['slowdown']
}
