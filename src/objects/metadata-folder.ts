/** The folder `m/` of a cluster: its metadata snapshots, and which disk claimed which era. */
import { firstEntry, type ObjectStore, pagesOf } from '../io/object-store.ts'
import { type ClusterId, isClusterKey, metadataFolder } from './keys.ts'
import { type ClaimKey, type MetadataListing, parseMetadataListing, type SnapshotKey } from './store-ownership.ts'

/**
 * A listing keeps this many of the oldest and of the newest metadata snapshots. There are normally three, but any
 * number if deletes fail. A restore needs the newest, and pruning the oldest. The limit exceeds what one request
 * deletes, so the oldest snapshot that remains after pruning is still known.
 */
const snapshotsPerEnd = 2000

export async function listMetadata(store: Pick<ObjectStore, 'list'>, clusterId: ClusterId): Promise<MetadataListing> {
  const snapshots: SnapshotKey[] = []
  const claims: ClaimKey[] = []
  for await (const { entries } of pagesOf(store, metadataFolder(clusterId))) {
    const found = parseMetadataListing(entries)
    claims.push(...found.claims)
    snapshots.push(...found.snapshots)
    snapshots.splice(snapshotsPerEnd, Math.max(0, snapshots.length - 2 * snapshotsPerEnd))
  }
  return { snapshots, claims }
}

const hexDigits = [...'0123456789abcdef']

/**
 * Lists the clusters that have data in the store. Other keys are skipped a whole top-level folder at a time; there are
 * 256 such folders for partitions, and one for each cluster.
 */
export async function clustersIn(store: Pick<ObjectStore, 'list'>): Promise<readonly ClusterId[]> {
  const found = await Promise.all(hexDigits.map(digit => clustersFrom(store, digit)))
  return found.flat()
}

async function clustersFrom(store: Pick<ObjectStore, 'list'>, digit: string): Promise<ClusterId[]> {
  const found: ClusterId[] = []
  for (let after = ''; ; ) {
    const entry = await firstEntry(store, digit, after, () => true)
    if (entry === null) return found
    const folder = entry.key.split('/', 1)[0] as string
    // Another program's folder may have such a name too, and a folder marker may have outlasted a cluster's objects.
    const isCluster =
      /^[0-9a-f]{32}$/.test(folder) &&
      (isClusterKey(entry.key) || (await firstEntry(store, `${folder}/`, '', isClusterKey)) !== null)
    if (isCluster && !found.includes(folder)) found.push(folder)
    // The first sorts after every plain key in that folder, and the second after any key in it.
    after = entry.key < `${folder}/~` ? `${folder}/~` : `${folder}0`
  }
}
