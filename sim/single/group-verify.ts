/** Checks of all consumer groups, which run while their clients are paused. */
import type { Offset } from '../../src/base/ids.ts'
import { offsetsTopicName } from '../../src/config/topic-names.ts'
import type { PartitionApi } from '../../src/engine/api/storage.ts'
import { type GroupWorkload, noMember } from './group-workload.ts'
import type { NodeTuning } from './tuning.ts'
import type { Process } from './world.ts'

/** Longer than the delay before a rejected rewrite is retried. */
const rewriteRetryMs = 10_500
const probeLimitMs = 20_000
const roundsMax = 200
const rewriteBytesMinMax = 10_000

/** Fetches the offsets of every group that the run has used. */
export async function verifyGroups(groups: GroupWorkload): Promise<void> {
  const logs = groups.world.process?.node.storage.topicByName(offsetsTopicName)?.partitions ?? []
  groups.world.count('logs of groups seen rewritten', logs.filter(({ logStartOffset }) => logStartOffset > 0).length)
  for (const group of groups.groups) {
    const { process } = groups.world
    if (process === null) return
    // Retries, because a group shard that is not yet loaded returns an error while faults are active.
    for (let attempt = 0; process.alive && attempt < 3; attempt++) {
      if ((await groups.fetch(process, group)) !== null) break
    }
    await groups.describe(process, group)
  }
}

/**
 * Checks that, after the faults have ended, every group accepts a commit again within a time limit and without
 * intervention.
 */
export async function probeGroups(groups: GroupWorkload): Promise<void> {
  const { world } = groups
  const untilMs = world.scheduler.nowMs + probeLimitMs
  for (const group of [...groups.groups]) {
    for (;;) {
      const { process } = world
      if (process === null) return
      const error = await commitWithoutMember(groups, process, group)
      if (error === 'NONE' || !process.alive) break
      if (world.scheduler.nowMs > untilMs) {
        if (!world.damaged) world.broken('stuck', `${group} takes no commit: ${error}`)
        return
      }
      await world.sleep(100)
    }
  }
}

/** Commits as a non-member. This fails while former members still count as alive, but their sessions expire soon. */
function commitWithoutMember(groups: GroupWorkload, process: Process, group: string) {
  return groups.commit(process, group, noMember, [0], '')
}

/** Checks that, after enough commits, the offsets log is at most a few times the size of its live records. */
export async function checkGrowth(groups: GroupWorkload, tuning: NodeTuning): Promise<void> {
  const { world } = groups
  const { process } = world
  // Skips runs with a high rewrite threshold, because filling that log would take longer than the rest of the run.
  if (process === null || world.damaged || tuning.offsetsRewriteBytesMin > rewriteBytesMinMax) return
  const logs = process.node.storage.topicByName(offsetsTopicName)?.partitions ?? []
  await world.sleep(rewriteRetryMs)
  // With an object store, the log start advances only once the rewrite is uploaded. After a store fault, the upload is
  // retried within a minute.
  const hasTiering = world.bucket !== null
  if (hasTiering) await world.sleep(uploadMsMax)
  for (let round = 0; round < roundsMax; round++) {
    for (const group of groups.groups) await commitWithoutMember(groups, process, group)
    if (round * groups.groups.size * recordBytes > 3 * tuning.offsetsRewriteBytesMin) break
  }
  if (hasTiering) {
    await world.sleep(uploadMsMax)
    for (const group of groups.groups) await commitWithoutMember(groups, process, group)
    await world.sleep(uploadMsMax)
  }
  await world.sleep(100)
  for (const log of logs) {
    if (!process.alive) return
    const { bytes, liveBytes } = await measure(log)
    const bound = 2 * Math.max(tuning.offsetsRewriteBytesMin, 5 * liveBytes) + slackBytes
    if (bytes > bound) {
      const what = `${offsetsTopicName}-${log.index} has ${bytes} bytes from its log start on`
      world.broken('unbounded growth', `${what}; with ${liveBytes} that hold it may have ${bound}`)
    }
  }
}

const recordBytes = 100
const uploadMsMax = 70_000
const slackBytes = 4000

/** Measures the bytes of all batches, and the uncompressed bytes of the newest record of each key. */
async function measure(log: PartitionApi): Promise<{ readonly bytes: number; readonly liveBytes: number }> {
  const newest = new Map<string, number>()
  let bytes = 0
  for (let at: number = log.logStartOffset; at < log.highWatermark; ) {
    const { records, error } = await log.read({ from: at as Offset, bytesMax: 1 << 30, minOne: true })
    if (error !== 'NONE' || records.length === 0) break
    const all = Buffer.concat(records.chunks as Buffer[])
    for (let from = 0; from < all.length; ) {
      const batch = all.subarray(from, from + all.readInt32BE(from + 8) + 12)
      for (const [key, size] of keysOf(batch)) newest.set(key, size)
      at = Number(batch.readBigInt64BE(0)) + batch.readInt32BE(23) + 1
      from += batch.length
      bytes += batch.length
    }
  }
  return { bytes, liveBytes: [...newest.values()].reduce((sum, size) => sum + size, 0) }
}

/**
 * Yields each record's key and length, with length 0 for a tombstone. Like all of the simulator, it parses the batch
 * with its own code.
 */
function* keysOf(batch: Buffer): Generator<readonly [string, number]> {
  let at = 61
  const varint = () => {
    let value = 0
    for (let shift = 0; ; shift += 7) {
      const byte = batch.readUInt8(at++)
      value += (byte & 0x7f) * 2 ** shift
      if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2
    }
  }
  while (at < batch.length) {
    const length = varint()
    const end = at + length
    at += 1
    varint()
    varint()
    const keyBytes = varint()
    const key = batch.toString('hex', at, at + keyBytes)
    at += keyBytes
    yield [key, varint() < 0 ? 0 : length]
    at = end
  }
}
