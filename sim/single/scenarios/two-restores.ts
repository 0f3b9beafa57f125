import { TidelogError } from '../../../src/base/errors.ts'
import { Prng } from '../../../src/base/prng.ts'
import { loadIdentity } from '../../../src/cluster/identity.ts'
import type { Metadata } from '../../../src/cluster/metadata.ts'
import { decodeMetadata, fromFile, metadataFile } from '../../../src/cluster/snapshot.ts'
import { MemoryDisk } from '../../../src/io/testing/disk.ts'
import { loadWhole } from '../../../src/log/disk/whole-file.ts'
import { type OwnState, parseMetadataListing, storeOwnershipOf } from '../../../src/objects/store-ownership.ts'
import { restoreEmptyDisk } from '../restoring.ts'
import type { Scenario, Simulation } from '../simulation.ts'
import { loseDisks, lostDisk } from './lost-disk.ts'

export const twoRestores: Scenario = {
  ...lostDisk,
  name: 'two-restores',
  title:
    'Two nodes restore the same lost disk at the same time: one takes over, and the other detects that it is fenced.',
  run: simulation => loseDisks(simulation, () => beginRival(simulation)),
}

/**
 * Starts a second restore of the same cluster onto another disk. Returns the check to run when both restores have
 * ended.
 */
function beginRival(simulation: Simulation): () => Promise<void> {
  const { world } = simulation
  const restoring = restoreOnOtherDisk(simulation)
  return async () => {
    const rival = await simulation.until(restoring, 120_000)
    if (rival === undefined) world.broken('stuck', 'a second restore does not end')
    const era = world.process?.node.metadata().era
    if (rival == null || era === undefined) return
    world.count('restores beside another')
    if (rival.era === era) world.broken('two truths', `two disks were restored as era ${era}`)
    else judgeOlder(simulation, Math.min(rival.era, era))
  }
}

/**
 * After a short delay, restores the cluster onto a disk that no simulated process uses. Resolves to the restored
 * metadata, or to null if the restore gives up.
 */
export function restoreOnOtherDisk({ world, prng }: Simulation): Promise<Metadata | null> {
  const disk = new MemoryDisk()
  const clock = world.scheduler.clock(() => true)
  const random = new Prng(prng.uint32())
  const { promise, resolve } = Promise.withResolvers<Metadata | null>()
  world.scheduler.after(prng.between(0, prng.pick([20, 500])), () => {
    const { bucket } = world
    if (bucket === null) return resolve(null)
    restoreEmptyDisk({ store: bucket.connect(), disk, clock, random }).then(
      () => resolve(metadataOn(disk)),
      error => {
        if (error instanceof TidelogError && error.code === 'REFUSED') world.count('restores that gave up')
        else world.broken('not restored', String(error))
        resolve(null)
      },
    )
  })
  return promise
}

async function metadataOn(disk: MemoryDisk): Promise<Metadata | null> {
  const identity = await loadIdentity(disk)
  const file = await loadWhole(disk, 'metadata', metadataFile)
  return identity === null || file === null ? null : decodeMetadata(fromFile(file).state)
}

/** Checks that the node with the lower era would find, at its next check, that it must not touch the store. */
function judgeOlder({ world }: Simulation, era: number): void {
  const keys = [...(world.bucket?.objects.keys() ?? [])].filter(key => key.includes('/m/')).sort()
  const found = parseMetadataListing(keys.map(key => ({ key, size: 0 })))
  const claim = found.claims.find(one => one.era === era)
  const own = {
    era,
    isOurs: diskId => diskId === claim?.diskId,
    applied: null,
    isOlder: false,
    isFirst: false,
  } as const satisfies Partial<OwnState>
  const ownership = storeOwnershipOf(found, {
    ...own,
    hasObjects: true,
    nodeId: 1 as OwnState['nodeId'],
    incarnation: 1,
  })
  if (ownership.kind !== 'stopped') world.broken('two truths', `era ${era} goes on beside a later one`)
}
