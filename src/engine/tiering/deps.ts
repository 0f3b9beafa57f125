/** The dependencies that the components of tiered storage share: the object store, the node and its local logs. */

import { isUndecided } from '../../base/faults.ts'
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Command } from '../../cluster/commands.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { TieringSettings } from '../../config/tiering-settings.ts'
import type { Clock } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import type { Random } from '../../io/random.ts'
import type { LogManager } from '../../log/log-manager.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import type { ClusterId, ObjectName } from '../../objects/keys.ts'
import type { RemoteReplicas, Topic } from '../api/storage.ts'
import type { StoreUse } from './request-limiter.ts'

/** An event for the broker log. An `archive problem` needs action from the operator. */
export interface TieringEvent {
  readonly event: 'archive' | 'archive problem'
  readonly what: string
}

export interface TieringDeps {
  /**
   * Returns a view of the store that counts requests under the given purpose. Requests fail with `CLOSED` when tiered
   * storage shuts down.
   */
  readonly storeFor: (use: StoreUse) => ObjectStore
  /**
   * The object store for diskless journals. Acknowledgements wait for these requests, so one that takes unusually long
   * is sent again.
   */
  readonly urgentStore: ObjectStore
  readonly lifetime: ServiceLifetime
  readonly clock: Clock
  readonly random: Random
  readonly settings: TieringSettings
  readonly clusterId: ClusterId
  readonly nodeId: NodeId
  readonly node: () => Node
  /** Proposes a metadata command, and first raises the cluster's feature level if the command needs that. */
  readonly propose: (command: Command) => Promise<Outcome>
  readonly replicas: LocalReplicas
  readonly compute: Pick<Compute, 'fileSum' | 'compress' | 'decompress'>
  readonly logs: LogManager
  readonly topics: () => readonly Topic[]
  /** Access to the replicas on other nodes. Returns null if there are no other nodes. */
  readonly others: () => RemoteReplicas | null
  /** Returns an object name that was never used before. The node must be registered. */
  readonly nextName: () => ObjectName
  /** Returns a name for an object that replaces a corrupt one. */
  readonly nextRepairName: () => ObjectName
  readonly report: (event: TieringEvent) => void
}

/**
 * Whether the topic still exists with the configs that it had when it was read. Code that acts on those configs checks
 * this before each step.
 */
export function isTopicUnchanged({ node }: Pick<TieringDeps, 'node'>, { id, configs }: Topic): boolean {
  return node().metadata.topics.get(id)?.configs === configs
}

/**
 * Proposes a command and returns its outcome. Returns null if the outcome is unknown; a later read of the metadata
 * shows it.
 */
export async function proposeOrNull(
  { propose, lifetime }: Pick<TieringDeps, 'propose' | 'lifetime'>,
  command: Command,
) {
  try {
    return await lifetime.within(() => propose(command))
  } catch (error) {
    if (isUndecided(error)) return null
    throw error
  }
}

/**
 * A periodic background task. Only one `check` runs at a time. A failed run is reported, and the next run still takes
 * place.
 */
export interface TieringTask {
  readonly name: string
  check(): Promise<void>
}

/** A read-only view of the metadata snapshots in the store. */
export interface MetadataSnapshotsView {
  /** Whether this node may now upload, delete local replicas of uploaded segments, and delete objects. */
  readonly isOpen: boolean
  /** Whether the newest metadata snapshot that was read back from the store lists the segment as fully uploaded. */
  saysUploaded(partition: PartitionId, segment: SegmentId): boolean
  /** A problem to show to the operator, or null if there is none. */
  readonly problem: string | null
}

/**
 * Brings this node's metadata up to date, and resolves to whether a quorum has confirmed it. Call it before reporting
 * an object as lost: while this node was paused or cut off, the cluster may have released and deleted the object.
 */
export async function confirmMetadata({ node }: Pick<TieringDeps, 'node'>): Promise<boolean> {
  return node().isAlone || node().catchUp()
}
