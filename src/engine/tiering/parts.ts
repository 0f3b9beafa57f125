/** What the pieces of the archive have in common: the store, the node, the logs on its disk. */

import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Command } from '../../cluster/commands.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { ArchiveSettings } from '../../config/tiering-settings.ts'
import type { Clock } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import type { Random } from '../../io/random.ts'
import type { LogStore } from '../../log/log-store.ts'
import type { Node } from '../../node/node.ts'
import type { StoredCopies } from '../../node/stored-copies.ts'
import type { ClusterId, ObjectName } from '../../objects/keys.ts'
import { isUndecided } from '../api/faults.ts'
import type { OtherCopies, Topic } from '../api/storage.ts'
import type { Lifetime } from './lifetime.ts'
import type { StoreUse } from './request-gate.ts'

/** What a person should hear of; `problem` asks for one who does something. */
export interface ArchiveEvent {
  readonly event: 'archive' | 'archive problem'
  readonly what: string
}

export interface ArchiveParts {
  /** Requests are counted by what they are for. They end with `CLOSED` when the archive ends. */
  readonly storeFor: (use: StoreUse) => ObjectStore
  /** For journals: acknowledgements wait for these requests, so one that takes unusually long is sent again. */
  readonly urgentStore: ObjectStore
  readonly life: Lifetime
  readonly clock: Clock
  readonly random: Random
  readonly settings: ArchiveSettings
  readonly clusterId: ClusterId
  readonly nodeId: NodeId
  readonly node: () => Node
  /** Raises the cluster's feature level where the command needs that. */
  readonly propose: (command: Command) => Promise<Outcome>
  readonly copies: StoredCopies
  readonly compute: Pick<Compute, 'fileSum'>
  readonly logs: LogStore
  readonly topics: () => readonly Topic[]
  /** Null where there are no other nodes. */
  readonly others: () => OtherCopies | null
  /** Never given before. The node is registered. */
  readonly nextName: () => ObjectName
  /** For what takes the place of something damaged. */
  readonly nextMendingName: () => ObjectName
  readonly report: (event: ArchiveEvent) => void
}

/** Nobody has changed the topic's configs, or deleted it, since it was read: who decides by them asks before each step. */
export function isAsBefore({ node }: Pick<ArchiveParts, 'node'>, { id, configs }: Topic): boolean {
  return node().metadata.topics.get(id)?.configs === configs
}

/** What the cluster made of a command; null where nobody knows: whoever looks at the metadata later does. */
export async function decided({ propose, life }: Pick<ArchiveParts, 'propose' | 'life'>, command: Command) {
  try {
    return await life.within(() => propose(command))
  } catch (error) {
    if (isUndecided(error)) return null
    throw error
  }
}

/** A piece of work that is looked for now and then. One look at a time; a look that fails is told, and the next one comes. */
export interface ArchiveTask {
  readonly name: string
  look(): Promise<void>
}

/** What the copies of the metadata in the store say. */
export interface MetadataCopiesView {
  /** Something may be uploaded, released or deleted now. */
  readonly isOpen: boolean
  /** The newest copy that was read back has that segment archived whole. */
  saysArchived(partition: PartitionId, segment: SegmentId): boolean
  /** For whoever runs the node; null when all is well. */
  readonly problem: string | null
}
