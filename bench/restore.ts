/**
 * How long a restore takes of a cluster with very much in its object store, how large its metadata are, and what they cost each later start. Run:
 * `node bench/restore.ts [--terabytes N] [--starts N]`.
 *
 * The store is simulated, and answers every request after 100 ms. The metadata describes objects of 64 MiB in 100 partitions. A restore lists them
 * and reads the producers from each partition's last one, so the others are empty here. The later starts are those of the real program, in turns with one whose store has nothing.
 */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { crc32c } from '../src/base/crc32c.ts'
import type { NodeId } from '../src/base/ids.ts'
import { Prng } from '../src/base/prng.ts'
import { ropeOf } from '../src/base/rope.ts'
import type { Segment, UploadedRange } from '../src/chain/segment.ts'
import { MemoryDisk } from '../src/io/testing/disk.ts'
import { type ObjectName, parsePartitionRef, partitionObjectKey, partitionRef } from '../src/objects/keys.ts'
import { PartitionObjectWriter } from '../src/objects/object-format.ts'
import { clusterId, MemoryStore, StoredCluster } from '../src/objects/testing/stored-cluster.ts'
import { nodeClock } from '../src/platform/clock.ts'
import { FolderStore } from '../src/platform/store/folder.ts'
import { defaultTimeLimits } from '../src/platform/store/time-limit.ts'
import { restoreDisk } from '../src/restore/from-store/restoring.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../test/support/tidelog.ts'
import { eventually } from '../test/support/waiting.ts'
import { median, printMachine } from './machine.ts'
import { exactCpuMs } from './process.ts'

const { values } = parseArgs({
  options: { terabytes: { type: 'string', default: '1' }, starts: { type: 'string', default: '15' } },
})
const partitions = 100
const objectBytes = 64 << 20
const objects = Math.ceil((Number(values.terabytes) * 1e12) / objectBytes / partitions)
const latencyMs = 100

/** A cluster whose partitions have so many objects each. */
function storedCluster(objectsEach: number): StoredCluster {
  const lost = new StoredCluster(new MemoryStore(), 1, partitions)
  lost.store.pageKeys = 1000
  for (let index = 0; index < partitions; index++) {
    const partition = { topicId: lost.topicId, index }
    for (let number = 0; number < objectsEach; number++) {
      const { id: segment, base } = lost.cluster.last(partition)
      lost.cluster.roll(partition)
      const { version, chain } = lost.cluster.partition(partition)
      const end = chain.at(-1)?.base ?? base
      const object = partitionRef({ nodeId: 1 as NodeId, incarnation: 1, number: index * objectsEach + number })
      const archive = [{ object, position: 64, length: objectBytes, base, end, crc: number, etag: '' }]
      lost.store.objects.set(partitionObjectKey({ clusterId, partition, base, object }), Buffer.alloc(0))
      lost.cluster.apply({ do: 'setArchived', topicId: lost.topicId, partition: index, version, segment, archive })
    }
  }
  return lost
}

/** Without records. */
async function putLastObjects({ cluster, store, topicId }: StoredCluster): Promise<void> {
  for (let index = 0; index < partitions; index++) {
    const partition = { topicId, index }
    const { id, leaderEpoch, archive } = cluster.partition(partition).chain.at(-2) as Segment
    const { object, base, end } = archive.at(-1) as UploadedRange
    const name = parsePartitionRef(object) as ObjectName
    const writer = new PartitionObjectWriter(clusterId, name, { partition, id, leaderEpoch, base })
    writer.skip(end)
    const { body, crc32c } = writer.finish({ producers: [], isAll: true }, true)
    await store.put(partitionObjectKey({ clusterId, partition, base, object }), body, crc32c, false)
  }
}

async function restored({ store }: StoredCluster) {
  const warn = (what: string) => assert.fail(what)
  const io = { store, disk: new MemoryDisk(), random: new Prng(1), nowMs: Date.now(), warn }
  return (await restoreDisk(io, clusterId, null)).topics
}

const retention = { 'log.retention.ms': -1 }

/** A broker with the store in a folder and a disk that was restored from it, whose partitions have all gone on, and sealed a segment since. */
async function brokerWith({ store }: StoredCluster, path: string): Promise<TidelogOptions> {
  const place = join(path, 'store')
  const folder = await FolderStore.open(place, nodeClock, defaultTimeLimits)
  await folder.found()
  for (const [key, bytes] of store.objects) await folder.put(key, ropeOf(bytes), crc32c(bytes), false)
  const options = { dataDir: join(path, 'data'), set: retention, flags: ['--store', place] }
  const quickly = { ...retention, 'log.roll.ms': 500, 'log.retention.check.interval.ms': 500 }
  const flags = [...options.flags, '--restore', '--take-over']
  await using tidelog = await Tidelog.start({ ...options, set: quickly, flags })
  await using client = await KafkaClient.connect(tidelog.port)
  const batch = buildBatch([{ value: 'x', timestampMs: Date.now() }])
  for (let index = 0; index < partitions; index++) await client.produce('topic-7', index, batch)
  const files = () => readdirSync(join(options.dataDir, 'topics'), { recursive: true, encoding: 'utf8' })
  const areSealed = async () => files().filter(name => name.endsWith('.seal')).length >= partitions
  await eventually(60_000, 'a sealed segment of each partition', areSealed, 200)
  await tidelog.stop()
  return options
}

type Start = readonly [readyMs: number, cpuMs: number]

/** Until clients are served; and the CPU time of all threads by then. */
async function startOf(options: TidelogOptions): Promise<Start> {
  const beganMs = performance.now()
  await using tidelog = await Tidelog.start(options)
  const took = [performance.now() - beganMs, exactCpuMs(tidelog.pid)] as const
  await tidelog.stop()
  return took
}

printMachine()
const lost = storedCluster(objects)
const key = await lost.copy(objects * 10)
await putLastObjects(lost)
const bytes = lost.store.objects.get(key)?.length ?? 0
console.log(`${partitions * objects} objects; a copy of the metadata has ${(bytes / 1e6).toFixed(1)} MB`)

const requests = new Map<string, number>()
lost.store.before = async request => {
  requests.set(request, (requests.get(request) ?? 0) + 1)
  await sleep(latencyMs)
}
const beganMs = performance.now()
const topics = await restored(lost)
const took = ((performance.now() - beganMs) / 1000).toFixed(1)
const asked = [...requests].map(([request, count]) => `${count} × ${request}`).join(', ')
console.log(`restored in ${took} s: ${topics.reduce((sum, { restored }) => sum + restored, 0)} records, ${asked}`)

lost.store.before = () => {}
const empty = storedCluster(0)
await empty.copy(0)
await using dir = await tempDir()
const full = await brokerWith(lost, join(dir.path, 'full'))
const none = await brokerWith(empty, join(dir.path, 'empty'))
const starts: { readonly full: Start; readonly none: Start }[] = []
for (let round = 0; round < Number(values.starts); round++) {
  // Whoever is first finds what the other left.
  if (round % 2 === 0) starts.push({ full: await startOf(full), none: await startOf(none) })
  else {
    const before = await startOf(none)
    starts.push({ full: await startOf(full), none: before })
  }
}
for (const [at, what] of ['ready after', 'CPU time until then'].entries()) {
  const ofFull = starts.map(one => one.full[at] as number)
  const ofNone = starts.map(one => one.none[at] as number)
  const more = median(ofFull.map((ms, i) => ms - (ofNone[i] as number)))
  console.log(
    `a later start, ${what}: ${median(ofFull).toFixed(0)} ms, with nothing in the store ${median(ofNone).toFixed(0)} ms; in pairs ${more.toFixed(0)} ms more`,
  )
}
