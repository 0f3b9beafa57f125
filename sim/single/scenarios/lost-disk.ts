import { partitionKey, uploadedEnd } from '../../../src/chain/segment.ts'
import type { Metadata } from '../../../src/cluster/metadata.ts'
import { fairWeather } from '../../../src/io/testing/object-store.ts'
import { readBatches, type StoredBatch } from '../batches.ts'
import { logStarts } from '../leftovers.ts'
import type { Scenario, Simulation } from '../simulation.ts'
import { TieringOracle } from '../tiering-oracle.ts'
import type { Partition } from '../workload.ts'
import { injectStoreFaults, withStore } from './tiering.ts'

/** The contents of a partition at the time of one read. */
interface Contents {
  readonly partition: Partition
  readonly batches: readonly StoredBatch[]
  /** Retention has deleted the records below this offset. */
  readonly logStart: number
}

export const lostDisk: Scenario = {
  name: 'lost-disk',
  title: 'The disk is lost repeatedly: each restore brings back every record of the object store once, at its offset.',
  overrides: prng => ({ ...withStore(prng), clientMix: { groups: null, admin: null } }),
  run: simulation => loseDisks(simulation, null),
}

/** `meanwhile` is called when each restore begins. The function that it returns is called once the node runs again. */
export async function loseDisks(simulation: Simulation, meanwhile: (() => () => Promise<void>) | null): Promise<void> {
  const { world, workload, prng } = simulation
  world.useObservable()
  const oracle = new TieringOracle(world)
  oracle.watch(20)
  await simulation.startForSure()
  workload.acceptClients(true)
  await simulation.populate()
  injectStoreFaults(simulation)
  await world.run(prng.between(100, 3000))
  simulation.heal()
  await simulation.rest()
  // Turns off the history checks. From here on, restores are compared with the log's contents, not with what was
  // acknowledged.
  for (const { key } of workload.partitions) world.record({ type: 'deleting', partition: key })
  const incarnations: Contents[][] = []
  for (let losses = prng.between(1, 4); losses > 0; losses--)
    await loseDisk(simulation, oracle, incarnations, meanwhile)
  await simulation.probe()
  await simulation.stop()
}

/** Loses the disk once and checks the restore. `incarnations` holds the contents before each earlier loss. */
async function loseDisk(
  simulation: Simulation,
  oracle: TieringOracle,
  incarnations: Contents[][],
  meanwhile: (() => () => Promise<void>) | null,
): Promise<void> {
  const { world, workload, prng } = simulation
  if (world.process === null) await simulation.startForSure()
  workload.acceptClients(true)
  await world.run(prng.pick([0, 100, 2000]))
  const before = await simulation.until(contents(simulation), 120_000)
  if (before === undefined) return
  injectStoreFaults(simulation)
  await world.run(prng.pick([0, 10, 500]))
  const { process } = world
  if (process === null) return
  const metadata = process.node.metadata()
  const ends = uploadedEnds(metadata)
  const starts = logStarts(workload, process)
  // Topics created after the newest metadata snapshot are lost with the disk.
  const copy = oracle.newestSnapshot()
  const copied = new Set((copy?.allPartitions() ?? []).map(({ topicId }) => topicId))
  const copiedEnds = copy === null ? new Map<string, number>() : uploadedEnds(copy)
  // If the last cluster generation uploaded no metadata snapshot, the restore starts from an earlier generation's. It
  // may then find uploads that came too late for the last restore.
  const earlier = copy !== null && copy.era < metadata.era ? incarnations.flat() : []
  incarnations.push(before)
  world.kill()
  world.replaceDisk()
  const { partitions } = workload
  partitions.splice(0, partitions.length, ...partitions.filter(({ topicId }) => copied.has(topicId)))
  simulation.heal()
  if (world.bucket !== null && prng.chance(0.5))
    world.bucket.weather = { ...fairWeather, busy: 0.1, answerLost: 0.02, late: 0.02 }
  // Sometimes kills the restore itself.
  const cutOff = world.scheduler.after(prng.between(1, prng.pick([100, 1000])), () => {
    if (world.process === null) world.kill()
  })
  if (prng.chance(0.5)) cutOff.cancel()
  const end = meanwhile?.()
  await simulation.startForSure()
  cutOff.cancel()
  oracle.restored()
  await end?.()
  simulation.heal()
  workload.acceptClients(true)
  const after = await simulation.until(contents(simulation), 120_000)
  if (after === undefined) return world.broken('stuck', 'a restored log cannot be read')
  for (const { partition, batches } of before) {
    const wanted = ends.get(partition.key) ?? 0
    const start = starts.get(partition.key) ?? 0
    // Skips the partition if retention deleted records that the snapshot does not show as uploaded. Later uploads are
    // then separated from it by a gap.
    if ((copiedEnds.get(partition.key) ?? 0) < start) continue
    const kept = batches.filter(batch => batch.base >= start)
    const found = after.find(one => one.partition === partition)
    const same = earlier.filter(one => one.partition === partition)
    const compared = { before: kept, earlier: same, uploadedEnd: wanted, metadata }
    if (found !== undefined) compare(simulation, { ...compared, after: found })
    else if (copied.has(partition.topicId)) world.broken('not restored', `${partition.key} is gone`)
  }
}

interface Compared {
  readonly before: readonly StoredBatch[]
  /**
   * The contents in earlier cluster generations, if the store may now hold more of them than the last restore found.
   */
  readonly earlier: readonly Contents[]
  readonly after: Contents
  readonly uploadedEnd: number
  /** The metadata when the disk was lost. */
  readonly metadata: Metadata
}

/**
 * A7: every batch below the uploaded end is restored, once and at its offset. No restored batch differs from what the
 * partition once had at that offset.
 */
export function compare({ world }: Simulation, { before, earlier, after, uploadedEnd, metadata }: Compared): void {
  const { key } = after.partition
  world.count('restored partitions')
  world.count('restored batches', after.batches.length)
  const had = new Map(before.map(batch => [batch.base, batch]))
  // The metadata snapshot may predate the latest retention, so batches below this offset may reappear.
  const first = before[0]?.base ?? Number.POSITIVE_INFINITY
  for (const batch of after.batches) {
    if (batch.base < first || had.get(batch.base)?.fingerprint === batch.fingerprint) continue
    // An upload that came too late for the last restore is behind what that restore found, or in a hole that it recorded.
    const wasMissed = batch.base >= uploadedEnd || toldHole(metadata, after.partition, batch.base) !== null
    if (wasMissed && earlier.some(incarnation => hadOrPassed(incarnation, batch))) world.count('late uploads taken in')
    else world.broken('not restored', `${key} has something else at ${batch.base}`)
  }
  const has = new Set(after.batches.map(({ base }) => base))
  const lost = before.find(batch => batch.end <= uploadedEnd && batch.base >= after.logStart && !has.has(batch.base))
  if (lost !== undefined)
    world.broken('not restored', `${key} lacks ${lost.base}, though the store had all up to ${uploadedEnd}`)
}

/** Whether these contents had the batch, or retention may have deleted it before they were read. */
function hadOrPassed({ batches, logStart }: Contents, { base, fingerprint }: StoredBatch): boolean {
  return base < logStart || batches.some(batch => batch.base === base && batch.fingerprint === fingerprint)
}

async function contents({ world, workload }: Simulation): Promise<Contents[]> {
  const process = await workload.admitted()
  const found: Contents[] = []
  for (const partition of workload.partitions) {
    const log = process.node.storage.topicById(partition.topicId)?.partitions[partition.index]
    if (log === undefined) continue
    const batches: StoredBatch[] = []
    for (let at: number = log.logStartOffset; at < log.highWatermark; ) {
      const read = await log.read({ from: at as typeof log.logStartOffset, bytesMax: 100_000, minOne: true })
      const hole = read.error === 'CORRUPT_MESSAGE' ? toldHole(process.node.metadata(), partition, at) : null
      if (hole !== null) {
        at = hole
        continue
      }
      const some = readBatches(Buffer.concat(read.records.chunks as Buffer[]), partition.plan.rules)
      read.release?.()
      if (typeof some === 'string') world.broken('not restored', some)
      if (read.error === 'CORRUPT_MESSAGE') world.broken('not restored', `${partition.key} is damaged at ${at}`)
      if (typeof some === 'string' || read.error === 'CORRUPT_MESSAGE') break
      if (some.length === 0) await world.sleep(50)
      batches.push(...some)
      // Retention may advance the log start offset during the read.
      at = Math.max(some.at(-1)?.end ?? at, log.logStartOffset)
    }
    found.push({ partition, batches, logStart: log.logStartOffset })
  }
  return found
}

/**
 * If the restore recorded a hole at `at` (missing records with later ones present), returns the hole's end. Otherwise
 * returns null.
 */
function toldHole(metadata: Metadata, { topicId, index }: Contents['partition'], at: number): number | null {
  const ranges = metadata.partition({ topicId, index })?.chain.flatMap(({ archive }) => archive) ?? []
  return ranges.find(({ base, end, length }) => length === 0 && base <= at && at < end)?.end ?? null
}

/** For each partition, the offset up to which it is uploaded without a gap. */
function uploadedEnds(metadata: Metadata): Map<string, number> {
  return new Map(
    metadata.allPartitions().map(id => {
      const chain = metadata.partition(id)?.chain ?? []
      const open = chain.find(segment => uploadedEnd(segment) !== segment.end)
      return [partitionKey(id), open === undefined ? (chain.at(-1)?.end ?? 0) : uploadedEnd(open)]
    }),
  )
}
