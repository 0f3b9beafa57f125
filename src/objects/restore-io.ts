/** What a restore works with, and what its steps tell each other. */
import { TidelogError } from '../base/errors.ts'
import type { Offset } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Disk } from '../io/disk.ts'
import type { ObjectStore } from '../io/object-store.ts'
import type { Random } from '../io/random.ts'
import type { MountedVolume } from '../io/volume.ts'
import type { KnownOutcomes, TransactionOutcomes } from './holes.ts'
import type { ClusterId, ObjectName } from './keys.ts'

export interface RestoreIo {
  /** Asks again by itself where that may help. */
  readonly store: Pick<ObjectStore, 'put' | 'get' | 'list'>
  /** What is at `--journal-store`. */
  readonly volume?: MountedVolume | null
  readonly disk: Disk
  readonly random: Random
  readonly nowMs: number
  /** Filled with what coordinators of transactions have in the store, where that is needed. Left out: nobody knows how one ended. */
  readonly outcomes?: TransactionOutcomes
  /** Go on where a part of the metadata log is missing. */
  readonly acceptDataLoss?: boolean
  /** The directory is for a node with `--stateless`. Otherwise an ordinary cluster comes back, whatever it was before. */
  readonly isStateless?: boolean
  /** Called when the restore has claimed its era. */
  readonly onClaimed?: (era: number) => void
  /** For people: what could not be used. */
  readonly warn: (message: string) => void
}

export interface Taking extends RestoreIo {
  readonly clusterId: ClusterId
  readonly nextName: () => ObjectName
  /** With all that the logs of coordinators say. */
  readonly knownOutcomes: () => Promise<KnownOutcomes>
}

/** Keys of a partition's objects, by where they begin. */
export type FoundObjects = ReadonlyMap<Offset, readonly string[]>

/** An object that is damaged or gone: a restore goes on without it. */
export const isLost = (error: unknown): error is TidelogError =>
  error instanceof TidelogError && ['CORRUPT', 'STORE_MISSING'].includes(error.code)

export const nameOf = (state: Metadata, { topicId }: PartitionId) => state.topics.get(topicId)?.name
