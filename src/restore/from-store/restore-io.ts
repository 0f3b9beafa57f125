/** The dependencies of a restore, and the types that its steps share. */
import type { Offset } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Disk } from '../../io/disk.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import type { Random } from '../../io/random.ts'
import type { MountedVolume } from '../../io/volume.ts'
import type { KnownOutcomes, TransactionOutcomes } from '../../objects/holes.ts'
import type { ClusterId, ObjectName } from '../../objects/keys.ts'

export interface RestoreIo {
  /** A store that retries requests when that may help. */
  readonly store: Pick<ObjectStore, 'put' | 'get' | 'list'>
  /** The volume mounted at `--journal-store`. */
  readonly volume?: MountedVolume | null
  readonly disk: Disk
  readonly random: Random
  readonly nowMs: number
  /**
   * Collects transaction outcomes from the coordinators' logs in the store, if the restore needs them. If absent, no
   * transaction's outcome is known.
   */
  readonly outcomes?: TransactionOutcomes
  /** Continue even if a part of the metadata log is missing. */
  readonly acceptDataLoss?: boolean
  /**
   * True if the data directory is for a node with `--stateless`. Otherwise the restored cluster is an ordinary one,
   * even if it was stateless before.
   */
  readonly isStateless?: boolean
  /** Called when the restore has claimed a new era, and with it ownership of the object store. */
  readonly onClaimed?: (era: number) => void
  /** Warns the operator of data that could not be used. */
  readonly warn: (message: string) => void
}

export interface RestoreContext extends RestoreIo {
  readonly clusterId: ClusterId
  readonly nextName: () => ObjectName
  /** Returns the transaction outcomes from the coordinators' logs. */
  readonly knownOutcomes: () => Promise<KnownOutcomes>
}

/** The keys of a partition's objects, by base offset. */
export type FoundObjects = ReadonlyMap<Offset, readonly string[]>

export const nameOf = (state: Metadata, { topicId }: PartitionId) => state.topics.get(topicId)?.name
