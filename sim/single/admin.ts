/** The simulated administrator, and the verification of all partitions that runs while the clients are paused. */

import type { Prng } from '../../src/base/prng.ts'
import type { StoredBatch } from './batches.ts'
import { haveMoved, type Marks } from './history.ts'
import type { Partition, TopicPlan, Workload } from './workload.ts'
import type { Process } from './world.ts'

export interface AdminOptions {
  readonly trims: boolean
  readonly deletesTopics: boolean
  /** Whether it adds partitions to topics, and changes topic configs that do not affect the checker. */
  readonly changesTopics: boolean
  readonly clockJumpsMs: number
}

export async function administrator(workload: Workload, prng: Prng, habits: AdminOptions): Promise<void> {
  while (!workload.stopping) {
    await workload.world.sleep(prng.between(20, 300))
    const process = await workload.admitted()
    const partition = workload.pickPartition(prng)
    if (partition === null || workload.stopping) continue
    workload.noteMarks(process, partition)
    if (habits.trims && prng.chance(0.2)) await trimSome(workload, prng, process, partition)
    if (habits.deletesTopics && prng.chance(0.05)) await replaceTopic(workload, prng, partition)
    if (habits.changesTopics && prng.chance(0.3)) await changeTopic(workload, prng, process, partition)
    if (habits.clockJumpsMs > 0 && prng.chance(0.1)) {
      const byMs = prng.between(0, habits.clockJumpsMs)
      workload.world.jumpClock(prng.chance(0.8) ? byMs : -byMs)
    }
  }
}

async function trimSome(workload: Workload, prng: Prng, process: Process, partition: Partition): Promise<void> {
  const log = workload.log(process, partition)
  if (log === null) return
  const { logStartOffset, highWatermark } = log
  const before = prng.chance(0.1) ? highWatermark : prng.between(logStartOffset, highWatermark + 1)
  await workload.trim(process, partition, before)
}

/** A topic stops growing once it has this many partitions. */
const partitionsMax = 12

async function changeTopic(workload: Workload, prng: Prng, process: Process, partition: Partition): Promise<void> {
  const partitions = process.node.storage.topicById(partition.topicId)?.partitions.length ?? 0
  if (partitions < partitionsMax && prng.chance(0.3)) await workload.growTopic(process, partition, prng.between(1, 4))
  else {
    const changes: [string, string][] = [
      ['segment.ms', String(prng.pick([50, 500, 604_800_000]))],
      ['tidelog.segment.records', String(prng.pick([0, 3, 25]))],
      ['file.delete.delay.ms', String(prng.pick([0, 100]))],
    ]
    await workload.configureTopic(process, partition, [prng.pick(changes)])
  }
}

async function replaceTopic(workload: Workload, prng: Prng, partition: Partition): Promise<void> {
  await workload.deleteTopic(partition.topicId)
  if (prng.chance(0.3)) await workload.world.sleep(100)
  const fresh: TopicPlan = partition.plan
  await workload.createTopic(fresh)
}

/**
 * Reads all records and runs timestamp lookups. Returns false if the process ended meanwhile. No other client may be
 * active. Retention may advance the log start offset, and a batch with `acks=0` the high watermark. That partition is
 * then read again.
 */
export async function verifyAll(workload: Workload, prng: Prng): Promise<boolean> {
  for (const partition of [...workload.partitions]) {
    const { process } = workload.world
    if (process === null) return false
    const topic = process.node.storage.topicById(partition.topicId)
    if (topic !== undefined) workload.checkConfigs(topic, partition.plan)
    const marks = await drain(workload, process, partition)
    if (!process.alive) return false
    const { damaged, bucket } = workload.world
    if (marks === null || damaged || (bucket?.lost.size ?? 0) > 0) continue
    for (const timestampMs of timesToAsk(workload, prng)) {
      await workload.findByTime(process, partition, timestampMs, marks)
    }
  }
  return workload.world.process !== null
}

function timesToAsk(workload: Workload, prng: Prng): (number | null)[] {
  const nowMs = workload.world.scheduler.wallMs
  const ranMs = Math.ceil(workload.world.scheduler.nowMs)
  return [null, 0, nowMs + 10_000, nowMs - prng.between(0, ranMs + 1), nowMs - prng.between(0, ranMs + 1)]
}

/**
 * Reads a partition to its end, and returns the offsets between which it read. Returns null if the partition is
 * missing or cannot be read.
 */
async function drain(workload: Workload, process: Process, partition: Partition): Promise<Marks | null> {
  const { world } = workload
  for (let attempt = 0; attempt < 20; attempt++) {
    const log = workload.log(process, partition)
    if (log === null || !process.alive) return null
    workload.noteMarks(process, partition)
    const marks = { highWatermark: log.highWatermark, logStartOffset: log.logStartOffset }
    const drained = await readThrough(workload, process, partition, marks.logStartOffset, marks.highWatermark)
    if (drained === null || haveMoved(marks, log)) continue
    world.record({ type: 'drained', partition: partition.key, marks, ...drained })
    return marks
  }
  if (process.alive) world.broken('stuck', `${partition.key} cannot be read to its end`)
  return null
}

interface Drained {
  readonly batches: StoredBatch[]
  readonly damaged: [number, number][]
}

/** How long reads are retried, because the object store may be slow or temporarily unavailable. */
const storeMsMax = 60_000

/** Reads the offsets from `start` to `end`. Returns null if the caller must retry. */
async function readThrough(
  workload: Workload,
  process: Process,
  partition: Partition,
  start: number,
  end: number,
): Promise<Drained | null> {
  const batches: StoredBatch[] = []
  const damaged: [number, number][] = []
  const untilMs = workload.world.scheduler.nowMs + storeMsMax
  for (let at = start; at < end; ) {
    const spec = { from: at, bytesMax: 16_384, minOne: true, lingerMs: 0 }
    const result = await workload.read(process, partition, spec)
    if (result === null) return null
    const { error, batches: found } = result
    if (
      error === 'KAFKA_STORAGE_ERROR' &&
      workload.world.bucket !== null &&
      process.alive &&
      untilMs > workload.world.scheduler.nowMs
    ) {
      await workload.world.sleep(50)
    } else if (error === 'CORRUPT_MESSAGE') {
      const last = damaged.at(-1)
      if (last?.[1] === at) last[1] = at + 1
      else damaged.push([at, at + 1])
      at += 1
    } else if (error !== 'NONE') {
      await workload.world.sleep(20)
      return null
    } else {
      const next = found.at(-1)?.end
      // The read made no progress, which the checker has already recorded. Continuing would loop forever.
      if (next === undefined || next <= at) return { batches, damaged: [...damaged, [at, end]] }
      // After a corrupt range, a read may return a whole batch that began earlier and was already collected.
      for (const batch of found) if (batch.base !== batches.at(-1)?.base) batches.push(batch)
      at = next
    }
  }
  return { batches, damaged }
}
