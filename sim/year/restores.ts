/**
 * Takes backups in the last weeks of the simulated year, and restores each at its end, the newest first. Merges and
 * retention have deleted objects of them by then. Only the records that retention has removed may be lost.
 */
import type { Offset } from '../../src/base/ids.ts'
import { giveUpApi } from '../../src/broker/internal/messages.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { endOf } from '../../src/log/segments/scan.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { startLimitMs } from '../full/cluster.ts'
import type { NodesRun } from '../full/run.ts'
import { allServe, mustHeal } from '../full/scenarios/losses.ts'
import { backUpAll, restoreDisks, startTakingOver } from '../full/scenarios/old-backups.ts'
import { copyOf, startFromCopy } from '../full/scenarios/store-backup.ts'
import { RetryingClient } from './client.ts'

/** A slow topic whose older records only the object store has. It is written in the last `coldDays`. */
const coldTopic = 'cold'
export const coldDays = 24
/** With this retention, a merge takes three segments. The topic gets two a day. */
const coldRetentionMs = 22 * 86_400_000
/** The ages of the backups at the end. Each meets another stage of a merge. */
export const backupAgesDays = [15, 10, 5]
const retryMs = 50

export interface OldBackup {
  /** The batches of the cold topic, by offset. */
  readonly batches: ReadonlyMap<number, Buffer>
  readonly restore: () => Promise<void>
}

export async function writeCold(run: NodesRun): Promise<void> {
  const client = new RetryingClient(run)
  const retention = { 'retention.ms': String(coldRetentionMs), 'local.retention.bytes': '1' }
  await client.createTopic(coldTopic, { 'remote.storage.enable': 'true', ...retention })
  await client.produce(coldTopic, { value: 'v' })
}

export async function backUp(run: NodesRun): Promise<OldBackup> {
  const batches = await readCold(run)
  const bucket = run.bucket as SimulatedBucket
  if (run.plan.wishes.isStateless === true) {
    const copy = await copyOf(run, bucket, null)
    return { batches, restore: () => startFromCopy(run, bucket, copy?.objects ?? new Map()).then(() => allServe(run)) }
  }
  const backups = await backUpAll(run)
  return { batches, restore: () => restoreDisks(run, backups).then(() => startTakingOver(run)) }
}

export async function restoreEach(run: NodesRun, backups: readonly OldBackup[]): Promise<void> {
  const client = new RetryingClient(run)
  for (const { batches, restore } of backups.toReversed()) {
    await restore()
    if (run.isBroken) return
    const givingUp = client.ask(giveUpApi, 0, { topic: null, partition: -1, acceptsLoss: true })
    run.count('ranges given up', (await run.complete(givingUp, startLimitMs))?.value.ranges.length ?? 0)
    await mustHeal(run)
    const found = await readCold(run)
    const retainedMs = run.scheduler.wallMs - coldRetentionMs
    const due = [...batches].filter(([, batch]) => readBatchHeader(batch).maxTimestamp > retainedMs)
    const lost = due.filter(([offset, batch]) => found.get(offset)?.equals(batch) !== true)
    if (run.isBroken) return
    if (due.length === 0 || lost.length > 0)
      return run.broken('lost', `a restored backup lacks offsets [${lost.map(([offset]) => offset)}] of ${due.length}`)
    run.count('records of old backups', due.length)
  }
}

async function readCold(run: NodesRun): Promise<Map<number, Buffer>> {
  const leader = () => run.engines.map(one => one.topicByName(coldTopic)?.partitions[0]).find(one => one?.isReady)
  const batches = new Map<number, Buffer>()
  const read = async () => {
    for (let from = 0 as Offset; from < (leader()?.highWatermark ?? Number.POSITIVE_INFINITY); ) {
      from = Math.max(from, leader()?.logStartOffset ?? 0) as Offset
      const outcome = await leader()?.read({ from, bytesMax: 1, minOne: true })
      if (outcome?.error === 'CORRUPT_MESSAGE') return run.broken('unreadable', `offset ${from} of ${coldTopic}`)
      const batch = Buffer.concat(outcome?.records.chunks ?? [])
      outcome?.release?.()
      if (batch.length === 0) await run.sleep(retryMs)
      else {
        const header = readBatchHeader(batch)
        batches.set(header.baseOffset, batch.subarray(0, header.bytes))
        from = endOf(header)
      }
    }
  }
  if ((await run.complete(read(), startLimitMs)) === null && !run.isBroken) run.broken('unreadable', coldTopic)
  return batches
}
