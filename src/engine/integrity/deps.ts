/** The dependencies of the detection and repair of corrupt replicas. */
import type { PartitionId } from '../../chain/segment.ts'
import type { Command } from '../../cluster/commands.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { ScrubSettings } from '../../config/compaction-settings.ts'
import type { Compute } from '../../io/compute.ts'
import type { LogManager } from '../../log/log-manager.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import type { BrokerEvent } from '../api/events.ts'
import type { RemoteReplicas } from '../api/storage.ts'
import type { TieredReads } from '../tiering/tiered-reads.ts'

export interface IntegrityDeps {
  readonly logManager: LogManager
  readonly replicas: LocalReplicas
  readonly compute: Compute
  /** Undefined disables scrubbing. */
  readonly scrub: ScrubSettings | undefined
  readonly node: () => Node
  /** Returns null if there are no other nodes. */
  readonly others: () => RemoteReplicas | null
  /** Null without an object store. */
  readonly tieredReads: (partition: PartitionId) => TieredReads | null
  /** Proposes a command, after raising the cluster's feature level if the command needs that. */
  readonly propose: (command: Command) => Promise<Outcome>
  readonly onEvent: (event: BrokerEvent) => void
  readonly fail: (error: unknown) => void
}

/** Counts are since the node's start. */
export interface IntegrityFigures {
  /** Replicas that are known to be corrupt or missing now. */
  readonly corrupt: number
  readonly found: number
  readonly repaired: number
  readonly scrubbedBytes: number
  readonly scrubPasses: number
}
