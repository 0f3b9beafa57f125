/**
 * A scenario in which the object store of a running stateless cluster is copied, and the cluster restarts from the
 * copy.
 */
import { TidelogError } from '../../../src/base/errors.ts'
import type { NodeId } from '../../../src/base/ids.ts'
import { flattenRope, ropeOf } from '../../../src/base/rope.ts'
import type { ObjectEntry } from '../../../src/io/object-store.ts'
import type { SimulatedBucket, StoredObject } from '../../../src/io/testing/object-store.ts'
import { copyPointInTime } from '../../../src/restore/backup/point-in-time.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../../src/wire/record-batch.ts'
import { startLimitMs } from '../cluster.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { storedTuning } from './diskless.ts'

const topic = 'relay-race'
const copyLimitMs = 300_000

/**
 * One client writes round-robin to one partition on each node, and waits for each acknowledgement. A point-in-time copy
 * must hold a prefix of that sequence, and no record that was sent after its moment.
 */
export const storeBackup: NodesScenario = {
  name: 'stateless-backup',
  title:
    'a slow backup of the object store is a consistent snapshot, although the cluster writes, trims, merges and deletes meanwhile',
  isStateless: true,
  isUnhurried: true,
  hasOwnClients: true,
  tuning: prng => {
    const { tiering, ...rest } = storedTuning(prng)
    return { ...rest, ...(tiering && { tiering: { ...tiering, sharedMs: prng.pick([3000, 6000]) } }) }
  },
  run: async run => {
    const { prng, nodeIds } = run
    const bucket = run.bucket as SimulatedBucket
    // Short segments are merged and deleted during the copy. Only long ones stay open, and can end too late in it.
    const records = prng.pick(['10', '1000'])
    const configs = new Map(Object.entries({ 'tidelog.segment.records': records, 'file.delete.delay.ms': '0' }))
    const assignments = nodeIds.map(nodeId => [nodeId as NodeId])
    const spec = { name: topic, partitions: nodeIds.length, replicationFactor: 1, configs, assignments }
    await run.complete(Promise.resolve(run.engines[0]?.createTopic(spec)), startLimitMs)
    let acknowledged = 0
    const sentMs: number[] = []
    let isWriting = true
    run.spawn(async () => {
      while (isWriting) {
        const bytes = buildBatch([{ value: 'x' }])
        const batch = { header: readBatchHeader(bytes), bytes: ropeOf(bytes) }
        sentMs[acknowledged] ??= run.scheduler.wallMs
        const outcome = await leaderOf(run, acknowledged % nodeIds.length)?.append(batch, -1)
        if (outcome?.error === 'NONE') acknowledged++
        else await run.sleep(50)
      }
    })
    await run.pass(2000 + 6000 * prng.float())

    const before = acknowledged
    const stopWriting = () => {
      isWriting = false
    }
    const copy = await copyOf(run, bucket, stopWriting)
    stopWriting()
    if (copy === null) return
    await startFromCopy(run, bucket, copy.objects)
    if (!(await run.until(() => nodeIds.every((_, index) => leaderOf(run, index) !== undefined), startLimitMs)))
      return run.broken('no start', 'the cluster does not start from the copy')
    const ends = nodeIds.map((_, index) => leaderOf(run, index)?.highWatermark ?? 0)
    const total = ends.reduce((sum: number, end) => sum + end, 0)
    if (total < before) run.broken('lost', `${before} records were acknowledged before the copy, which has ${total}`)
    const sent = sentMs.filter(ms => ms < copy.atMs).length
    if (total > sent) run.broken('no point in time', `${sent} records were sent before the copy, which has ${total}`)
    if (ends.some((end, index) => end !== Math.ceil((total - index) / ends.length)))
      run.broken('no point in time', `the partitions end at ${ends}`)
    await run.mustBeHealthy(1)
  },
}

export async function startFromCopy(
  run: NodesRun,
  bucket: SimulatedBucket,
  objects: ReadonlyMap<string, StoredObject>,
): Promise<void> {
  for (const nodeId of run.nodeIds) run.wipe(nodeId)
  // Lets the dead nodes' in-flight requests finish.
  await run.pass(2000)
  bucket.restore(objects)
  run.forgetMetadata()
  run.offsetReuse.forget()
  for (const nodeId of run.nodeIds) run.start(nodeId)
}

/**
 * The cluster trims its journals far more often than by default, so a copy from a slow store may give up. Its error
 * advises to run it again under less load, which `reduceLoad` arranges.
 */
export async function copyOf(
  run: NodesRun,
  bucket: SimulatedBucket,
  reduceLoad: (() => void) | null,
): Promise<{ readonly atMs: number; readonly objects: ReadonlyMap<string, StoredObject> } | null> {
  const direct = bucket.connect()
  const prng = run.prng.fork()
  const slowly = <T>(ask: () => Promise<T>) => run.sleep(prng.pick([5, 5, 400]) * prng.float()).then(ask)
  const store: Pick<typeof direct, 'list' | 'get'> = {
    list: (...request) => slowly(() => direct.list(...request)),
    get: (...request) => direct.get(...request),
  }
  const objects = new Map<string, StoredObject>()
  const copy = async ({ key, size, changedMs }: ObjectEntry) => {
    const { bytes } = await slowly(() => store.get(key, { from: 0, length: size }))
    objects.set(key, { bytes: flattenRope(bytes), changedMs })
  }
  const clock = run.scheduler.clock(() => true)
  const clusterId = run.engines[0]?.identity.clusterId ?? ''
  const copying = copyPointInTime({ store, clock, copy }, clusterId).catch(error => {
    if (reduceLoad === null || !(error instanceof TidelogError) || error.code !== 'TIMED_OUT') throw error
    reduceLoad()
    return null
  })
  const done = await run.complete(copying, copyLimitMs)
  if (done?.value === null) return copyOf(run, bucket, null)
  if (done === null || done.value.missing.length > 0) {
    run.broken('no backup', `the copy ${done === null ? 'does not end' : `lacks ${done.value.missing}`}`)
    return null
  }
  run.count('objects copied in vain', objects.size - done.value.keys.length)
  const { atMs, keys } = done.value
  return { atMs, objects: new Map(keys.map(key => [key, objects.get(key) as StoredObject])) }
}

const leaderOf = (run: NodesRun, index: number) =>
  run.engines.map(engine => engine.topicByName(topic)?.partitions[index]).find(one => one?.isReady)
