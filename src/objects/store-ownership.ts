/**
 * Decides from a cluster's metadata folder (`m/`) in the object store whether a node may use that store. Every restore,
 * and every node that continues from an older state of its disk, first writes a claim on a higher era there. So among
 * several instances of one cluster, exactly one owns the store, and all others find out that they are fenced. This
 * needs no clock and no atomic request.
 */
import type { DiskId, NodeId } from '../base/ids.ts'
import type { ObjectEntry } from '../io/object-store.ts'
import { type MetadataSnapshotName, parseMetadataKey } from './keys.ts'

export interface SnapshotKey extends MetadataSnapshotName {
  readonly key: string
  /** In bytes. */
  readonly size: number
}

export interface ClaimKey {
  readonly era: number
  readonly diskId: DiskId
}

/** The snapshots and era claims in a cluster's metadata folder (`m/`), as a listing shows them. */
export interface MetadataListing {
  /** The metadata snapshots, oldest first. */
  readonly snapshots: readonly SnapshotKey[]
  readonly claims: readonly ClaimKey[]
}

/** Parses a listing that is sorted by key. Names that tidelog did not write are skipped. */
export function parseMetadataListing(entries: readonly Pick<ObjectEntry, 'key' | 'size'>[]): MetadataListing {
  const snapshots: SnapshotKey[] = []
  const claims: ClaimKey[] = []
  for (const { key, size } of entries) {
    const said = parseMetadataKey(key)
    if (said?.kind === 'claim') claims.push(said)
    else if (said !== null) snapshots.push({ ...said, key, size })
  }
  return { snapshots, claims }
}

/** The highest era that has a snapshot or a claim. */
export function newestEra({ snapshots, claims }: MetadataListing): number {
  return [...snapshots, ...claims].reduce((most, { era }) => Math.max(most, era), 0)
}

/**
 * Whether a disk outside this cluster has claimed this era or a later one. This node must then give up its own claim.
 */
export function isContested({ claims }: MetadataListing, era: number, isOurs: (diskId: DiskId) => boolean): boolean {
  return claims.some(claim => claim.era >= era && !isOurs(claim.diskId))
}

/** The state of the node that checks its ownership of the store. */
export interface OwnState {
  readonly era: number
  readonly nodeId: NodeId
  readonly incarnation: number
  /**
   * Whether a disk belongs to the cluster, as far as this node knows. After a restore, the cluster has only the one new
   * disk.
   */
  readonly isOurs: (diskId: DiskId) => boolean
  /**
   * The number of applied commands, if this node has applied everything that its cluster has committed. Null for a
   * follower, which cannot know that.
   */
  readonly applied: number | null
  /** True if an earlier incarnation found the data directory to be stale. */
  readonly isOlder: boolean
  /** True if this incarnation has not uploaded a snapshot yet. */
  readonly isFirst: boolean
  /** True if the metadata references any objects. */
  readonly hasObjects: boolean
  /** True for a `--stateless` node, whose data directory holds nothing that an operator should keep. */
  readonly isStateless?: boolean
}

export type StoreOwnership =
  | { readonly kind: 'sound' }
  /** One of this cluster's disks has claimed a new era, which the metadata does not record yet. */
  | { readonly kind: 'claimed'; readonly era: number }
  | Stopped

/** The node must not use the store. */
export interface Stopped {
  readonly kind: 'stopped'
  /** The reason and the remedy, worded for the operator. */
  readonly why: string
  readonly isOlder?: boolean
  readonly isEmptied?: boolean
}

/**
 * Advice to the operator. Every node needs the flag, because any node that becomes the controller also stops using the
 * store until it is restarted.
 */
const onEveryNode = 'in a cluster, restart every node with that flag, one at a time'

/** The result of the ownership check for a stale data directory, such as a backup. */
export const olderDirectory: Stopped = {
  kind: 'stopped',
  isOlder: true,
  why: `the object store has a newer state of this cluster than the data directory, which is an outdated copy; start with the newer directory, or continue from this one with --accept-data-loss (${onEveryNode})`,
}

const emptiedStore: Stopped = {
  kind: 'stopped',
  isEmptied: true,
  why: `the object store has no data of this cluster, although topics have records there: it is another bucket or prefix, or was emptied; correct --store, or continue without those records with --accept-data-loss (${onEveryNode})`,
}

export function storeOwnershipOf(found: MetadataListing, own: OwnState): StoreOwnership {
  const era = newestEra(found)
  if (era > own.era) {
    const isOwn = !isContested(found, era, own.isOurs) && !found.snapshots.some(snapshot => snapshot.era === era)
    if (isOwn) return { kind: 'claimed', era }
    return stopped(
      own.isStateless === true ? restartedText(era, own.era) : `${restoredElsewhere(era, own.era)}; ${advice}`,
    )
  }
  if (own.isOlder || (own.isFirst && found.snapshots.some(snapshot => isLater(snapshot, own)))) return olderDirectory
  if (found.snapshots.length === 0 && own.hasObjects && own.applied !== null) return emptiedStore
  return { kind: 'sound' }
}

/**
 * Whether a snapshot of the same era is newer than this node's state: it is from an incarnation of this node that the
 * data directory does not know, or has more applied commands.
 */
function isLater(snapshot: MetadataSnapshotName, { era, nodeId, incarnation, applied }: OwnState): boolean {
  if (snapshot.era !== era) return false
  return (
    (snapshot.nodeId === nodeId && snapshot.incarnation >= incarnation) ||
    (applied !== null && snapshot.applied > applied)
  )
}

const stopped = (why: string): StoreOwnership => ({ kind: 'stopped', why })

const restoredElsewhere = (era: number, own: number) =>
  `this cluster was restored from its object store elsewhere, or tidelog cluster recover was run after this data directory was backed up or stopped (era ${era}, and this is era ${own})`

const restartedText = (era: number, own: number) =>
  `other nodes have restarted this cluster from its object store (era ${era}, and this is era ${own}); they have every record that this node acknowledged`

const advice =
  'nothing is uploaded from here any more, so keep this data directory: it may have records that the restored or recovered cluster lacks. ' +
  `Restart with --take-over to continue here (${onEveryNode}), and that cluster stops using the store; ` +
  'or copy the missing records to that cluster, and move the clients there'
