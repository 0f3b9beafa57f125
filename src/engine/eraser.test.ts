/** Erasure on whole nodes, in virtual time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { Offset } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import type { TimedCluster } from '../broker/testing/timed-cluster.ts'
import { isEmptied } from '../cluster/rewrites.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { readBatchHeader } from '../wire/record-batch.ts'
import { TombstoneSchedule } from './compaction/tombstone-schedule.ts'
import {
  erasedThrough,
  erasing,
  filesWith,
  lateNotes,
  mustBeErased,
  restart,
  secret,
  tiered,
  withinMs,
} from './testing/erasure.ts'
import { MemoryStore } from './tiering/testing/tiering.ts'

const trim = (world: TimedCluster) => world.partition(world.leader()).deleteRecords(-1 as Offset)

test('erasing the deleted records of the newest sealed segment keeps producer state and leader epoch', async () => {
  await using world = await erasing(3)
  await world.create(3)
  const batch = buildBatch([{ value: secret }], { producerId: 7, producerEpoch: 0, baseSequence: 0 })
  await world.write(batch)
  const { leaderEpoch } = world.chain()[0]!
  await trim(world)
  await mustBeErased(world)
  const [emptied] = world.chain()
  assert.ok(emptied !== undefined && isEmptied(emptied))
  assert.equal(emptied.leaderEpoch, leaderEpoch)
  // A new disk gets the segment by a repair, which computes the producer state anew.
  const follower = world.cluster.running.find(id => id !== world.leader()) as number
  await world.cluster.stop(follower)
  await world.cluster.replaceDisk(follower)
  const replicaAt = (id: number) => world.partition(id)?.log.replicas.find(one => one.id === emptied.id)
  await world.until('it is repaired', () => replicaAt(follower)?.isFlushed === true)
  for (const id of world.cluster.running) {
    const { body } = await replicaAt(id)!.seal()
    assert.deepEqual(
      body.producers.map(({ producerId }) => producerId),
      [7],
    )
  }
  await world.cluster.stop(world.leader())
  await world.until('another node leads', () => world.leader() > 0)
  await world.write(batch)
  assert.equal(world.partition(world.leader()).highWatermark, 1, 'the retry is a duplicate')
})

test('a returning node erases its replicas that were moved to other nodes while it was down', async () => {
  await using world = await erasing(4, { set: { 'tidelog.cluster.absence.ms': '1000' } })
  await world.create(3)
  await world.append('a', secret)
  await world.seal()
  const { id, replicas } = world.chain()[0]!
  const away = replicas.find(({ nodeId }) => nodeId !== world.leader())!.nodeId
  await world.cluster.stop(away)
  await world.until('it is replaced', () => world.chain()[0]!.replicas.every(({ nodeId }) => nodeId !== away))
  await world.append('a', 'later')
  await world.seal()
  await trim(world)
  await world.until('the segment is gone', () => world.chain().every(one => one.id !== id))
  await world.cluster.restart(away)
  await world.wait(withinMs / 2)
  assert.deepEqual(filesWith(world, secret), [])
})

test('a node erases a topic that was deleted and created again while it was down', async () => {
  await using world = await erasing(3)
  await world.create(3)
  await world.append('a', secret)
  await world.seal()
  await world.cluster.stop(3)
  const { engine } = world.cluster.node(1)
  await engine.deleteTopic(engine.topicByName('t')!.id)
  await world.create(2)
  await world.cluster.restart(3)
  await mustBeErased(world)
})

test('neither frequent restarts nor a future timestamp postpone the erasure of deleted records', async () => {
  await using world = await erasing(1)
  await world.create(1, { 'message.timestamp.after.max.ms': '999999999999' })
  await world.write(buildBatch([{ value: secret }], { baseTimestamp: world.time.nowMs() + 1e11 }))
  await trim(world)
  for (let i = 0; i < 5; i++) {
    await world.wait(withinMs / 5)
    await restart(world, 1)
  }
  assert.deepEqual(filesWith(world, secret), [])
})

test('a node with nothing to erase writes nothing, also after a restart', async () => {
  await using world = await erasing(1)
  await world.create(1, {
    'cleanup.policy': 'compact,delete',
    'max.compaction.lag.ms': '500',
    'delete.retention.ms': '0',
  })
  // The batch keeps its delete horizon after the tombstone is gone.
  await world.write(
    buildBatch(
      [
        { key: secret, value: null },
        { key: 'a', value: '1' },
      ],
      { baseTimestamp: world.time.nowMs() },
    ),
  )
  await world.append('b', '2')
  await world.wait(2 * withinMs)
  assert.deepEqual(filesWith(world, secret), [])
  for (const _ of ['as it ran', 'after a restart']) {
    const { disk, engine } = world.cluster.node(1)
    const contents = () => disk.files.walk().map(path => [path, crc32c(disk.files.peek(path))])
    const before = contents()
    await world.wait(2 * withinMs)
    assert.deepEqual(contents(), before)
    assert.ok(world.time.nowMs() - (engine.figures().erasedThrough.disk ?? 0) < withinMs / 8)
    await restart(world, 1)
    await world.wait(200)
  }
})

test('constant DeleteRecords calls cause at most four segment rolls per tidelog.erase.within.ms', async () => {
  await using world = await erasing(1)
  await world.create(1)
  const { engine } = world.cluster.node(1)
  const opened = new Set<number>()
  const generation = () => world.partition(1).log.logManager.files.live.at(-1)!.seq
  const first = generation()
  for (let ms = 0; ms < 2 * withinMs; ms += 100) {
    await world.append('a', secret)
    await trim(world)
    opened.add(world.chain().at(-1)!.id)
    await world.wait(100)
  }
  assert.ok(opened.size > 4 && opened.size <= 9, `${opened.size} segments`)
  assert.ok(generation() - first <= 9, `${generation() - first} journal files`)
  await mustBeErased(world)
  assert.equal(world.chain().length, 1)
  assert.ok(engine.figures().journal.files <= 2)
})

for (const isRestarted of [false, true]) {
  test(`an idle topic's tombstone is erased when it is due${isRestarted ? ', also after a restart' : ''}`, async () => {
    await using world = await erasing(1)
    await world.create(1, {
      'cleanup.policy': 'compact',
      'max.compaction.lag.ms': '500',
      'delete.retention.ms': '5000',
    })
    await world.append(secret, 'value')
    await world.append(secret, null)
    await world.append('last', null)
    await world.until('it is compacted', async () => (await world.read()).length === 2)
    const compactedMs = world.time.monotonicMs()
    if (isRestarted) await restart(world, 1)
    await world.until('it is gone', async () => (await world.read()).length === 1, 5600)
    assert.ok(world.time.monotonicMs() - compactedMs > 4900, 'not before delete.retention.ms')
    await mustBeErased(world)
    assert.deepEqual(await world.read(), ['last=null'])
  })
}

test('a running backup delays the erasure of deleted records, and health warns of the missed deadline', async () => {
  await using world = await erasing(1)
  await world.create(1)
  await world.append('a', secret)
  const { backups } = world.cluster.node(1).engine
  const backup = await backups.begin()
  assert.ok('files' in backup)
  await trim(world)
  await world.wait(withinMs + 1000)
  assert.match(`${lateNotes(world, 1)}`, /a running backup/)
  const file = backup.files.findIndex(({ path }) => path.startsWith('journal/'))
  const pieces = await backups.read(backup.id, [{ file, position: 0 }])
  assert.ok(!('refusal' in pieces) && pieces[0]?.bytes.includes(secret))
  await backups.end(backup.id)
  await mustBeErased(world)
  assert.deepEqual(lateNotes(world, 1), [])
})

test('on a full disk, the erasure of deleted records waits for space, and produces still succeed', async () => {
  await using world = await erasing(1)
  await world.create(1)
  await world.append('a', secret)
  const { disk, engine } = world.cluster.node(1)
  await world.until('the spares are made', () => world.partition(1).log.logManager.files.sparesBeyondLast > 0)
  await engine.deleteTopic(engine.topicByName('t')!.id)
  await world.create(1)
  await world.append('a', secret)
  disk.files.capacityBytes = disk.files.usedBytes
  await world.until('it is noticed', () => world.partition(1).log.logManager.spaceMonitor.space?.freeBytes === 0)
  await trim(world)
  for (let ms = 0; ms <= withinMs + 1000; ms += 500) {
    await world.wait(500)
    assert.equal(engine.figures().isDiskFull, false)
  }
  await world.append('a', 'more')
  assert.match(`${lateNotes(world, 1)}`, /for disk space/)
  assert.deepEqual(await world.read(), ['a=more'])
  disk.files.capacityBytes = Number.MAX_SAFE_INTEGER
  await world.until('it is noticed', () => world.partition(1).log.logManager.spaceMonitor.space?.freeBytes !== 0)
  await trim(world)
  await mustBeErased(world)
  assert.deepEqual(lateNotes(world, 1), [])
})

test('on a full copy-on-write file system, unused journal files are not overwritten with zeros', async () => {
  await using world = await erasing(1)
  await world.create(1)
  const { disk, engine } = world.cluster.node(1)
  const { files, room } = world.partition(1).log.logManager
  await world.until('the spares are made', () => files.sparesBeyondLast > 0)
  await world.wait(withinMs / 4)
  const spare = [...files.sizes.keys()].findLast(name => files.isSpare(name)) as string
  disk.files.write(disk.files.file(spare), Buffer.from(secret), 4096)
  let freeBytes = 1 << 20
  disk.space = async () => ({ path: 'memory', totalBytes: 1 << 30, freeBytes, copiesOnWrite: true })
  await world.append('a', 'other')
  await engine.deleteTopic(engine.topicByName('t')!.id)
  await world.wait(withinMs)
  assert.deepEqual(filesWith(world, secret), [`1: ${spare}`])
  freeBytes = 1 << 30
  await world.until('the node sees the free space', () => !room.isFull)
  await mustBeErased(world)
})

test('health and the erased-through metric show the delay while the object store refuses to delete', async () => {
  const store = new MemoryStore()
  await using world = await erasing(1, { store, set: tiered })
  await world.create(1, { 'remote.storage.enable': 'true' })
  await world.append('a', secret)
  await world.seal()
  await world.until('it is uploaded', () => world.chain()[0]!.archive.length > 0)
  const remove = store.remove
  store.remove = () => Promise.reject(new TidelogError('STORE_BUSY', 'not now'))
  const trimmedMs = world.time.nowMs()
  await trim(world)
  await mustBeErased(world)
  await world.wait(1000)
  const erased = () => world.cluster.node(1).engine.figures().erasedThrough
  assert.match(`${lateNotes(world, 1)}`, /^the object store still has records/)
  assert.ok((erased().store ?? 0) <= trimmedMs && (erased().disk ?? 0) > trimmedMs)
  store.remove = remove
  await world.until('it is deleted', () => (erased().store ?? 0) > trimmedMs, withinMs)
  assert.deepEqual(lateNotes(world, 1), [])
})

test('the erased-through time of the object store passes a topic deletion only once its objects are gone', async () => {
  const store = new MemoryStore()
  await using world = await erasing(1, { store, set: tiered })
  await world.create(1, { 'remote.storage.enable': 'true' })
  await world.append('a', secret)
  await world.seal()
  await world.until('it is uploaded', () => world.chain()[0]!.archive.length > 0)
  const { engine } = world.cluster.node(1)
  const { id } = engine.topicByName('t')!
  await world.until('the metric is there', () => erasedThrough(world, 1, 'store') != null)
  await engine.deleteTopic(id)
  const deletedMs = world.time.nowMs()
  await world.wait(withinMs / 8)
  assert.ok(engine.node.metadata.topics.get(id)?.isDeleting, 'its objects are not listed for deletion yet')
  assert.ok((erasedThrough(world, 1, 'store') ?? 0) <= deletedMs)
  await world.until('the metric passes', () => (erasedThrough(world, 1, 'store') ?? 0) > deletedMs)
  assert.ok(![...store.objects.values()].some(bytes => bytes.includes(secret)))
})

test('after a restart, the compactor does not rescan all partitions for each idle one that it reads', async t => {
  await using world = await erasing(1)
  const configs = new Map(Object.entries({ 'cleanup.policy': 'compact', 'max.compaction.lag.ms': '500' }))
  const engine = () => world.cluster.node(1).engine
  await engine().createTopic({ name: 't', partitions: 40, replicationFactor: 1, configs })
  const partitions = () => engine().topicByName('t')!.partitions
  await world.until('all have a leader', () => partitions().every(one => one.isReady))
  for (const partition of partitions()) {
    const bytes = buildBatch([{ key: 'a', value: '1' }], { baseTimestamp: world.time.nowMs() })
    await partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
  }
  await world.until('all are compacted', () => engine().compactor.counts.rounds >= 40)
  await restart(world, 1)
  await world.wait(withinMs / 8)
  const scans = t.mock.method(engine().compactor.backlog, 'beginScan')
  const reads = t.mock.method(TombstoneSchedule.prototype, 'noteRead')
  await world.until('all are read', () => reads.mock.callCount() === 40)
  assert.ok(scans.mock.callCount() < 20, `${scans.mock.callCount()} scans`)
})
