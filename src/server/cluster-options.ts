/** What a node needs to enter its cluster. */

import type { NodeId } from '../base/ids.ts'
import type { Entry } from '../engine/stateless/entry.ts'
import type { Clock } from '../io/clock.ts'
import type { Disk } from '../io/disk.ts'
import type { Neighbors } from '../io/network.ts'
import type { Random } from '../io/random.ts'
import type { Admitted } from '../wire/peer-join.ts'
import type { Logger } from './logging/log.ts'
import type { PeerTransport } from './peers/transport.ts'
import type { ClusterSettings } from './settings/cluster-settings.ts'

export interface ClusterOptions {
  readonly settings: ClusterSettings
  /** The transport to use instead of plaintext. */
  readonly transport?: PeerTransport | undefined
  /** The data directory, which this process has already locked. */
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly log: Logger
  /**
   * Called whenever the reason for waiting changes, with a description for the operator. Called with null when the wait
   * is over.
   */
  readonly onWait: (until: string | null) => void
  /** Aborted when the process shuts down, which ends any wait for other nodes. */
  readonly signal: AbortSignal
  /** Allows a data directory that has lost state to continue (`lost-state.ts`). */
  readonly acceptDataLoss?: boolean
  /** With `--stateless`: decides what becomes of the data directory. */
  readonly stateless?: StatelessEntry | undefined
  /** Rejects if a new node must not join after all. Until the node registers, the cluster has only reserved its id. */
  readonly checkAdmission?: (admitted: Admitted) => Promise<void>
}

/** `StatelessNode` implements it. */
export interface StatelessEntry {
  enter(nodeId: NodeId, neighbors: Neighbors | null): Promise<Entry>
}
