/** Simulated consumers. Some follow the end of the log, and others read from random offsets. */
import type { Prng } from '../../src/base/prng.ts'
import type { PartitionApi } from '../../src/engine/api/storage.ts'
import type { Partition, Workload } from './workload.ts'
import type { Process } from './world.ts'

/** Longer than the notification of any change may take. */
const pollMs = 1000

/** Follows a partition from its current high watermark, and wakes up when new records arrive. */
export async function tailReader(workload: Workload, prng: Prng): Promise<void> {
  while (!workload.stopping) {
    const process = await workload.admitted()
    const partition = workload.pickPartition(prng)
    const log = partition === null ? null : workload.log(process, partition)
    if (partition === null || log === null) {
      await workload.world.sleep(50)
      continue
    }
    await followTail(workload, prng, process, partition, log)
  }
}

async function followTail(
  workload: Workload,
  prng: Prng,
  process: Process,
  partition: Partition,
  log: PartitionApi,
): Promise<void> {
  let position: number = log.highWatermark
  while (!workload.stopping && workload.acceptsClients && process.alive && workload.partitions.includes(partition)) {
    if (!(await somethingNew(workload, log, position, process))) continue
    const result = await workload.read(process, partition, {
      from: position,
      bytesMax: prng.pick([1, 500, 4000, 100_000]),
      minOne: true,
      lingerMs: prng.chance(0.3) ? 20 * prng.float() : 0,
    })
    if (result === null) return
    if (result.error === 'OFFSET_OUT_OF_RANGE') position = Math.max(result.marks.logStartOffset, position)
    else if (result.error !== 'NONE') await workload.world.sleep(20)
    position = result.batches.at(-1)?.end ?? position
    if (prng.chance(0.01)) return
  }
}

/**
 * Waits for the partition's change notification, and returns whether there are new records. New records without a
 * notification are an anomaly.
 */
async function somethingNew(
  workload: Workload,
  log: PartitionApi,
  position: number,
  process: Process,
): Promise<boolean> {
  if (log.highWatermark > position) return true
  let off = () => {}
  const told = await Promise.race([
    new Promise<boolean>(resolve => {
      off = log.onChange(() => resolve(true))
    }),
    workload.world.sleep(pollMs).then(() => false),
  ])
  off()
  if (!told && process.alive && log.highWatermark > position) {
    workload.world.broken('lost wake-up', `nobody was told that ${position} can be read`)
  }
  return log.highWatermark > position
}

/** Repeatedly reads a range of records from a random offset. */
export async function catchUpReader(workload: Workload, prng: Prng): Promise<void> {
  while (!workload.stopping) {
    await workload.world.sleep(prng.between(1, 60))
    const process = await workload.admitted()
    const partition = workload.pickPartition(prng)
    const log = partition === null ? null : workload.log(process, partition)
    if (partition === null || log === null) continue
    let position = prng.between(log.logStartOffset, log.highWatermark + 1)
    if (prng.chance(0.02)) position = prng.pick([log.highWatermark + 5, Math.max(log.logStartOffset - 1, 0)])
    for (let steps = prng.between(1, 10); steps > 0 && workload.acceptsClients && !workload.stopping; steps--) {
      const result = await workload.read(process, partition, {
        from: position,
        bytesMax: workload.profile.steadyReadBytes ?? prng.pick([0, 300, 3000, 30_000]),
        minOne: prng.chance(0.8),
        lingerMs: prng.chance(0.2) ? 30 * prng.float() : 0,
        forgets: prng.chance(0.1),
      })
      const end = result?.batches.at(-1)?.end
      if (end === undefined) break
      // Sometimes continues in the middle of a batch.
      position = prng.chance(0.2) ? Math.max(end - 1, position) : end
    }
  }
}
