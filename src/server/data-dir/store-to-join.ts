/**
 * A joining node compares its `--store` with the cluster's before it registers. A registered node that cannot start
 * would leave the cluster degraded.
 */
import { TidelogError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { isStoreError, type ObjectStore } from '../../io/object-store.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import { type StoreLocation, storeText } from '../../platform/store/location.ts'
import { openStore } from '../../platform/store/open.ts'
import type { Admitted } from '../../wire/peer-join.ts'

/**
 * The most attempts to find the cluster's data in the store. A cluster records its store's URL shortly before it
 * uploads its first snapshot.
 */
const attemptsMax = 4
const pauseMs = 1000

/**
 * Throws `CONFIG` unless the node uses the cluster's store. A different URL may name the same store, such as a volume
 * that is mounted at another path.
 */
export async function mustShareStore(place: StoreLocation | null, admitted: Admitted, clock: Clock): Promise<void> {
  const { clusterId, storeUrl = '' } = admitted
  if (storeUrl === '') return
  const refusal = (advice: string) =>
    new TidelogError('CONFIG', `this node cannot join the cluster: it uses the object store ${storeUrl}${advice}`)
  if (place === null) throw refusal(`; add --store '${storeUrl}', or --store off if it no longer does`)
  if (storeText(place) === storeUrl) return
  const store = await openStore(place, process.env, { isKnown: true })
  if (store === null) return
  try {
    for (let attempt = 1; await lacksCluster(store, clusterId); attempt++) {
      if (attempt === attemptsMax) throw refusal(`, and ${storeText(place)} has none of its data; correct --store`)
      await sleep(clock, pauseMs)
    }
  } finally {
    await store.close()
  }
}

/**
 * Whether the store has no metadata snapshot of the cluster. Returns false if the store is unreachable, which the store
 * check at the node's first start reports.
 */
async function lacksCluster(store: ObjectStore, clusterId: string): Promise<boolean> {
  try {
    return (await listMetadata(store, clusterId)).snapshots.length === 0
  } catch (error) {
    if (!isStoreError(error)) throw error
    return error.code === 'STORE_UNFIT'
  }
}
