/**
 * What the folder `m/` of a cluster says about a node that uses its store. Each restore, and whoever goes on from an older state of a
 * disk, claims a higher era first. So of several lives of one cluster the store has one that counts, and all others find out that they
 * are not it, without a clock and without a request that has to be atomic.
 */
import type { DiskId, NodeId } from '../base/ids.ts'
import type { ObjectEntry } from '../io/object-store.ts'
import { type MetadataCopyName, parseMetadataKey } from './keys.ts'

export interface CopyKey extends MetadataCopyName {
  readonly key: string
  /** In bytes. */
  readonly size: number
}

export interface ClaimKey {
  readonly era: number
  readonly diskId: DiskId
}

/** What a list of the folder shows. */
export interface Found {
  /** The oldest first. */
  readonly copies: readonly CopyKey[]
  readonly claims: readonly ClaimKey[]
}

/** Of entries in the order of their keys. Names that are not ours are passed over. */
export function foundIn(entries: readonly Pick<ObjectEntry, 'key' | 'size'>[]): Found {
  const copies: CopyKey[] = []
  const claims: ClaimKey[] = []
  for (const { key, size } of entries) {
    const said = parseMetadataKey(key)
    if (said?.kind === 'claim') claims.push(said)
    else if (said !== null) copies.push({ ...said, key, size })
  }
  return { copies, claims }
}

/** The highest that anybody has begun. */
export function newestEra({ copies, claims }: Found): number {
  return [...copies, ...claims].reduce((most, { era }) => Math.max(most, era), 0)
}

/** Somebody else wants this era, or a later one: whoever claimed it gives up. */
export function isContested({ claims }: Found, era: number, isOurs: (diskId: DiskId) => boolean): boolean {
  return claims.some(claim => claim.era >= era && !isOurs(claim.diskId))
}

/** Who looks. */
export interface Own {
  readonly era: number
  readonly nodeId: NodeId
  readonly incarnation: number
  /** Whether a disk belongs to the cluster as this node knows it. A restore makes it one of a single new disk. */
  readonly isOurs: (diskId: DiskId) => boolean
  /** It knows everything that its cluster has agreed on: how many commands that is. Null for a follower, who cannot judge. */
  readonly applied: number | null
  /** That was found out in a life before. */
  readonly isOlder: boolean
  /** No copy was made in this life yet. */
  readonly isFirst: boolean
  /** The metadata names objects. */
  readonly hasObjects: boolean
  /** Its data directory holds nothing that an operator should keep. */
  readonly isStateless?: boolean
}

export type Standing =
  | { readonly kind: 'sound' }
  /** One of its disks has claimed an era, and the metadata does not say so yet. */
  | { readonly kind: 'claimed'; readonly era: number }
  | Stopped

/** It must not touch the store. */
export interface Stopped {
  readonly kind: 'stopped'
  /** For people, with what to do. */
  readonly why: string
  readonly isOlder?: boolean
  readonly isEmptied?: boolean
}

/** Whichever node becomes the controller comes to the same verdict, and keeps it until it is restarted. */
const onEveryNode = 'in a cluster, restart every node with that flag, one at a time'

/** For a directory that is an older copy of itself, as a backup is. */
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

export function standingOf(found: Found, own: Own): Standing {
  const era = newestEra(found)
  if (era > own.era) {
    const isOwn = !isContested(found, era, own.isOurs) && !found.copies.some(copy => copy.era === era)
    if (isOwn) return { kind: 'claimed', era }
    return stopped(
      own.isStateless === true ? restartedText(era, own.era) : `${restoredElsewhere(era, own.era)}; ${advice}`,
    )
  }
  if (own.isOlder || (own.isFirst && found.copies.some(copy => isLater(copy, own)))) return olderDirectory
  if (found.copies.length === 0 && own.hasObjects && own.applied !== null) return emptiedStore
  return { kind: 'sound' }
}

/** Of the same era, by a life of this node that its directory does not know, or by a cluster that had agreed on more. */
function isLater(copy: MetadataCopyName, { era, nodeId, incarnation, applied }: Own): boolean {
  if (copy.era !== era) return false
  return (copy.nodeId === nodeId && copy.incarnation >= incarnation) || (applied !== null && copy.applied > applied)
}

const stopped = (why: string): Standing => ({ kind: 'stopped', why })

const restoredElsewhere = (era: number, own: number) =>
  `this cluster was restored from its object store elsewhere, or tidelog cluster recover was run after this data directory was backed up or stopped (era ${era}, and this is era ${own})`

const restartedText = (era: number, own: number) =>
  `other nodes have restarted this cluster from its object store (era ${era}, and this is era ${own}); they have every record that this node acknowledged`

const advice =
  'nothing is uploaded from here any more, so keep this data directory: it may have records that the restored or recovered cluster lacks. ' +
  `Restart with --take-over to continue here (${onEveryNode}), and that cluster stops using the store; ` +
  'or copy the missing records to that cluster, and move the clients there'
