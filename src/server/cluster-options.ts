/** What a node needs to enter its cluster. */

import type { NodeId } from '../base/ids.ts'
import type { Clock } from '../io/clock.ts'
import type { Disk } from '../io/disk.ts'
import type { Neighbors } from '../io/network.ts'
import type { Random } from '../io/random.ts'
import type { Entry } from '../restore/stateless/entry.ts'
import type { Secret } from '../wire/peer-handshake.ts'
import type { Admitted } from '../wire/peer-join.ts'
import type { Logger } from './logging/log.ts'
import type { PeerTransport } from './peers/transport.ts'
import type { ClusterSettings } from './settings/cluster-settings.ts'

export interface ClusterOptions {
  readonly settings: ClusterSettings
  /** The transport for connections between nodes. Undefined for plaintext. */
  readonly transport?: PeerTransport | undefined
  /** Replaces the fixed secret of `settings`. */
  readonly rotatingSecret?: Secret | undefined
  /** The data directory, which this process has already locked. */
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly log: Logger
  /**
   * Called with a description for the operator whenever startup begins to wait for something else. Called with null
   * when the wait is over.
   */
  readonly onWait: (until: string | null) => void
  /** Aborted when the process shuts down, which ends any wait for other nodes. */
  readonly signal: AbortSignal
  /** Lets the node start although its data directory has lost data (`lost-state.ts`). */
  readonly acceptDataLoss?: boolean
  /** The name that `--rolled-back` gives (`rolled-back.ts`). */
  readonly rolledBack?: string | undefined
  /** `tidelog.dns.wait.ms`. */
  readonly dnsWaitMs?: number
  /** Set with `--stateless`. Decides how the node enters its cluster, and what happens to the data directory. */
  readonly stateless?: StatelessEntry | undefined
  /**
   * Called after the cluster has admitted a new node, which so far only reserves the node's id. Rejects if the node
   * must not join.
   */
  readonly checkAdmission?: (admitted: Admitted) => Promise<void>
}

/** Determines how a `--stateless` node enters its cluster. `StatelessNodeLifecycle` implements it. */
export interface StatelessEntry {
  enter(nodeId: NodeId, neighbors: Neighbors | null): Promise<Entry>
}
