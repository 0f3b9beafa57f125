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
  /** In the place of clear text. */
  readonly transport?: PeerTransport | undefined
  /** The data directory, which is this process's already. */
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly log: Logger
  /** For people, at each change: what has to happen before the node can go on. Null: nothing any more. */
  readonly onWait: (until: string | null) => void
  /** The process is to end: nobody waits for others then. */
  readonly signal: AbortSignal
  /** A directory that has lost state may go on (`lost-state.ts`). */
  readonly acceptDataLoss?: boolean
  /** With `--stateless`: decides what becomes of the data directory. */
  readonly stateless?: StatelessEntry | undefined
  /** Rejects where a new node must not become a member after all. Until it registers, the cluster has only reserved its id. */
  readonly checkAdmission?: (admitted: Admitted) => Promise<void>
}

/** `StatelessNode` implements it. */
export interface StatelessEntry {
  enter(nodeId: NodeId, neighbors: Neighbors | null): Promise<Entry>
}
