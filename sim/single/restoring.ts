/**
 * Restores a lost disk from the object store as an operator would with `--restore`, retrying as needed. An empty store
 * means that this is a first start.
 */

import { loadIdentity } from '../../src/cluster/identity.ts'
import { StoredTransactionOutcomes } from '../../src/coordinator/transactions/stored-outcomes.ts'
import { type Clock, sleep } from '../../src/io/clock.ts'
import type { Disk } from '../../src/io/disk.ts'
import type { ObjectStore } from '../../src/io/object-store.ts'
import type { Random } from '../../src/io/random.ts'
import { clustersIn } from '../../src/objects/metadata-folder.ts'
import { retryingStore } from '../../src/objects/retry.ts'
import { restoreDisk } from '../../src/restore/from-store/restoring.ts'

interface RestoreDeps {
  readonly store: ObjectStore
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
}

const pauseMs = 100

export async function restoreEmptyDisk({ store, disk, clock, random }: RestoreDeps): Promise<void> {
  if ((await loadIdentity(disk)) !== null || (await disk.list('journal')).length > 0) return
  const retrying = retryingStore(store, () => sleep(clock, pauseMs))
  const [clusterId] = await clustersIn(retrying)
  if (clusterId === undefined) return
  const io = {
    store: retrying,
    disk,
    random,
    nowMs: clock.nowMs(),
    outcomes: new StoredTransactionOutcomes(),
    warn: () => {},
  }
  await restoreDisk(io, clusterId, null)
}
