/** The object store operations that a stateless node needs before it has a cluster. */
import { TidelogError } from '../../base/errors.ts'
import { releaseLevel } from '../../base/feature-levels.ts'
import type { LogIndex, NodeId, Term } from '../../base/ids.ts'
import { Metadata } from '../../cluster/metadata.ts'
import { encodeMetadata, toFile } from '../../cluster/snapshot.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { kindOf, nameOf, severalClusters } from '../../objects/cluster-kinds.ts'
import { type ClusterId, metadataSnapshotKey } from '../../objects/keys.ts'
import { clustersIn, listMetadata } from '../../objects/metadata-folder.ts'
import { encodeClusterSnapshot } from '../../objects/metadata-snapshot.ts'
import { newestEra } from '../../objects/store-ownership.ts'
import type { StoredCluster } from './decision.ts'

/**
 * Finds the cluster in the store; null if the store is empty. Among several it picks the one that the operator has
 * `named`, that of a running `neighbor`, or the only stateless one.
 */
export async function findCluster(
  store: ObjectStore,
  named: string | null,
  neighbor: ClusterId | null,
): Promise<ClusterId | null> {
  const all = await clustersIn(store)
  if (named !== null) {
    const found = all.find(id => id === named || nameOf(id) === named)
    if (found !== undefined) return found
    throw new TidelogError('CONFIG', `the object store has no cluster ${named}; correct --restore or --store`)
  }
  if (neighbor !== null && all.includes(neighbor)) return neighbor
  if (all.length < 2) return all[0] ?? null
  const kinds = await Promise.all(all.map(id => kindOf(store, id)))
  // A start without `--stateless` may have founded an ordinary cluster in the same store. A cluster without a valid
  // snapshot may be stateless, so it counts as a candidate.
  const [only, ...more] = kinds.filter(({ snapshot }) => snapshot?.isStateless !== false)
  if (only?.snapshot != null && more.length === 0) return only.clusterId
  throw await severalClusters(store, kinds)
}

export async function storedCluster(store: ObjectStore, clusterId: ClusterId): Promise<StoredCluster> {
  const found = await listMetadata(store, clusterId)
  if (found.snapshots.length > 0) return { clusterId, era: newestEra(found) }
  throw new TidelogError(
    'CONFIG',
    `the object store has no metadata of cluster ${nameOf(clusterId)}: it is another bucket or prefix, is not mounted, or was emptied; correct --store, or begin a new cluster with an empty data directory and an empty store`,
  )
}

/**
 * Throws unless the cluster is stateless. Claiming an era would fence an ordinary cluster, and lose the records that
 * only its disks have.
 */
export async function mustBeStateless(store: ObjectStore, clusterId: ClusterId): Promise<void> {
  if ((await kindOf(store, clusterId)).snapshot?.isStateless === true) return
  throw new TidelogError(
    'CONFIG',
    `cluster ${nameOf(clusterId)} in the object store is not stateless, or has no valid snapshot; choose another --store, or restore it with --restore and without --stateless`,
  )
}

/** Uploads the metadata snapshot of an empty cluster. */
export async function foundCluster(store: ObjectStore, clusterId: ClusterId, nodeId: NodeId): Promise<void> {
  const metadata = new Metadata()
  metadata.featureLevel = releaseLevel
  metadata.isStateless = true
  const term = 0 as Term
  const snapshot = { index: 0 as LogIndex, term, membership: [], data: encodeMetadata(metadata), checksum: 0 }
  const { body, crc32c } = encodeClusterSnapshot(clusterId, toFile(snapshot, { term, votedFor: null }), [])
  await store.put(
    metadataSnapshotKey(clusterId, { era: 0, applied: 0, nodeId, incarnation: 0, number: 0 }),
    body,
    crc32c,
    false,
  )
}
