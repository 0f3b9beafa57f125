/** Erasure of the trimmed part of a segment, on whole nodes in virtual time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import type { Offset } from '../base/ids.ts'
import type { TimedCluster } from '../broker/testing/timed-cluster.ts'
import { isReleased, isUploaded } from '../chain/segment.ts'
import { brokerConfigs } from '../config/configs.ts'
import { compress } from '../platform/compute/compress.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { codecOfBatch, readBatchHeader } from '../wire/record-batch.ts'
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
import { tieredBytesOf } from './tiering/tiered-bytes.ts'

const trim = (world: TimedCluster, before: number) => world.partition(world.leader()).deleteRecords(before as Offset)
const objectsWith = ({ objects }: MemoryStore, text: string) =>
  [...objects].flatMap(([key, bytes]) => (bytes.includes(text) ? key : []))

/** Writes one batch of three records, and trims the first. Resolves to the time of the trim. */
async function trimInsideBatch(world: TimedCluster): Promise<number> {
  const records = [secret, 'old', 'new'].map(value => ({ key: 'k', value }))
  await world.write(buildBatch(records, { baseTimestamp: world.time.nowMs() }))
  await trim(world, 1)
  return world.time.nowMs()
}

const untilMetricsPass = (world: TimedCluster, ms: number) =>
  world.until(
    'the metrics pass the trim',
    () =>
      world.cluster.running
        .flatMap(id => Object.values(world.cluster.node(id).engine.figures().erasedThrough))
        .every(throughMs => (throughMs ?? 0) > ms),
    withinMs,
  )

test('the erased-through metric passes a DeleteRecords call only once the record is gone from disk', async () => {
  await using world = await erasing(1)
  await world.create(1)
  await world.append('a', secret)
  await trim(world, 1)
  const trimmedMs = world.time.nowMs()
  await world.wait(withinMs / 16)
  await world.append('b', 'later')
  await untilMetricsPass(world, trimmedMs)
  assert.deepEqual(filesWith(world, secret), [])
  assert.deepEqual(await world.read(), ['b=later'])
})

for (const [kind, configs] of Object.entries({
  tiered: { 'remote.storage.enable': 'true' },
  released: { 'remote.storage.enable': 'true', 'local.retention.bytes': '1' },
  diskless: { 'tidelog.flush': 'store' },
})) {
  test(`deleted records at the start of a ${kind} segment are erased from disks and object store`, async () => {
    const store = new MemoryStore()
    await using world = await erasing(3, { store, set: tiered })
    await world.create(3, configs)
    await world.write(
      buildBatch([secret, 'old', 'new'].map(value => ({ key: 'k', value, timestampMs: world.time.nowMs() }))),
    )
    await world.seal()
    await world.append('b', 'later')
    await world.seal()
    const first = () => world.chain()[0]!
    await world.until('it is uploaded', () => (kind === 'released' ? isReleased : isUploaded)(first()))
    await trim(world, 1)
    const trimmedMs = world.time.nowMs()
    await world.until('it is rewritten', () => first().sealReason === 'compaction', withinMs)
    assert.deepEqual([isUploaded(first()), first().replicas.length], [true, kind === 'tiered' ? 3 : 0])
    await untilMetricsPass(world, trimmedMs)
    assert.deepEqual([filesWith(world, secret), objectsWith(store, secret)], [[], []])
    assert.deepEqual(await world.read(), ['k=old', 'k=new', 'b=later'])
  })
}

test('erasing the first record of a batch keeps its codec, tombstones and repeated keys', async () => {
  await using world = await erasing(1)
  await world.create(1)
  const records = [secret, 'old', null, 'new'].map(value => ({ key: 'k', value }))
  const compression = { codec: 'gzip', compress: (bytes: Buffer) => compress('gzip', null, bytes) } as const
  await world.write(buildBatch(records, { baseTimestamp: world.time.nowMs(), compression }))
  await trim(world, 1)
  await untilMetricsPass(world, world.time.nowMs())
  const read = await world.partition(1).read({ from: 1 as Offset, bytesMax: 1000, minOne: true })
  const header = readBatchHeader(Buffer.concat(read.records.chunks))
  assert.deepEqual([codecOfBatch(header), header.baseOffset, header.recordCount], ['gzip', 0, 3])
  assert.deepEqual(await world.read(), ['k=old', 'k=null', 'k=new'])
})

test('erasing deleted records keeps producer state and aborted transactions, also in a repaired replica', async () => {
  await using world = await erasing(3)
  await world.create(3)
  const batchOf = (producerId: number, baseSequence: number, value: string) =>
    buildBatch([{ value }], {
      producerId,
      producerEpoch: 0,
      baseSequence,
      transactional: producerId !== 7,
      baseTimestamp: world.time.nowMs(),
    })
  const abort = (producerId: number) =>
    world.partition(world.leader()).appendMarker({ producerId, producerEpoch: 0, coordinatorEpoch: 0, isCommit: false })
  const retried = batchOf(7, 0, secret)
  for (const batch of [retried, batchOf(8, 0, secret), batchOf(9, 0, secret)]) await world.write(batch)
  await abort(9)
  await world.write(batchOf(8, 1, 'aborted'))
  await abort(8)
  await trim(world, 4)
  await mustBeErased(world)
  const follower = world.cluster.running.find(id => id !== world.leader()) as number
  await world.cluster.stop(follower)
  await world.cluster.replaceDisk(follower)
  const replicaAt = (id: number) => world.partition(id)?.log.replicas.find(one => one.id === world.chain()[0]!.id)
  await world.until('it is repaired', () => replicaAt(follower)?.isFlushed === true)
  for (const id of world.cluster.running) {
    const { producers, aborted } = (await replicaAt(id)!.seal()).body
    assert.deepEqual(producers.map(({ producerId }) => producerId).sort(), [7, 8, 9])
    assert.deepEqual(
      aborted.map(one => `${one.producerId}: ${one.firstOffset} to ${one.lastOffset}`),
      ['9: 2 to 3', '8: 1 to 5'],
    )
  }
  await world.cluster.stop(world.leader())
  await world.until('another node leads', () => world.leader() > 0)
  await world.write(retried)
  assert.equal(world.partition(world.leader()).highWatermark, 6, 'the retry is a duplicate')
})

test('a partly erased segment keeps its original expiry time, and lookups by time find the rest', async () => {
  await using world = await erasing(1)
  await world.create(1, { 'retention.ms': `${2 * withinMs}` })
  const nowMs = world.time.nowMs()
  await world.append('a', secret)
  await world.write(buildBatch([{ key: 'b', value: 'older' }], { baseTimestamp: nowMs - 4 * withinMs }))
  await trim(world, 1)
  await mustBeErased(world)
  await world.wait(withinMs - 500)
  assert.deepEqual(await world.read(), ['b=older'])
  assert.deepEqual(
    [(await world.partition(1).findByTime(0))?.offset, await world.partition(1).findByTime(nowMs)],
    [1, null],
  )
  await world.until('it has expired', async () => (await world.read()).length === 0, 1500)
})

test('a partly erased segment is uploaded if tiering is enabled later', async () => {
  const store = new MemoryStore()
  await using world = await erasing(1, { store, set: tiered })
  await world.create(1)
  await untilMetricsPass(world, await trimInsideBatch(world))
  const { engine } = world.cluster.node(1)
  const { id, version } = engine.node.metadata.topicNamed('t')!
  await engine.configureTopic(id, version, new Map([['remote.storage.enable', 'true']]))
  assert.ok(tieredBytesOf(engine.node.metadata.partition(world.partition(1))!).waitingBytes > 0)
  await world.until('it is uploaded', () => isUploaded(world.chain()[0]!), withinMs)
  assert.deepEqual(objectsWith(store, secret), [])
})

test('deleted records are also erased from a compacted segment', async () => {
  await using world = await erasing(1)
  await world.create(1, { 'cleanup.policy': 'compact,delete', 'max.compaction.lag.ms': '500' })
  const records = [secret, 'x', 'y'].map((value, i) => ({ key: `${Math.min(i, 1)}`, value }))
  await world.write(buildBatch(records, { baseTimestamp: world.time.nowMs() }))
  await world.until('it is compacted', () => world.chain()[0]!.sealReason === 'compaction')
  await trim(world, 1)
  await untilMetricsPass(world, world.time.nowMs())
  assert.deepEqual([filesWith(world, secret), await world.read()], [[], ['1=y']])
})

test('constant DeleteRecords calls rewrite a segment less than twice per tidelog.erase.within.ms', async () => {
  await using world = await erasing(1)
  await world.create(1)
  const records = Array.from({ length: 200 }, (_, i) => ({ value: `<${i}>` }))
  await world.write(buildBatch(records, { baseTimestamp: world.time.nowMs() }))
  await world.seal()
  // A trim before the eraser's first scan has no known age, and is erased at once.
  await world.wait(withinMs / 16)
  const versions = new Set<number>()
  for (let start = 1; start <= 160; start++) {
    await trim(world, start)
    await world.wait(withinMs / 80)
    versions.add(world.chain()[0]!.id)
    if (start > 80 && start % 16 === 0)
      assert.deepEqual([filesWith(world, `<${start - 81}>`), lateNotes(world, 1)], [[], []])
  }
  assert.ok(versions.size - 1 >= 2 && versions.size - 1 < 4, `${versions.size - 1} rewrites`)
  await untilMetricsPass(world, world.time.nowMs())
  const { id } = world.chain()[0]!
  await restart(world, 1)
  await untilMetricsPass(world, world.time.nowMs())
  assert.deepEqual([world.chain()[0]!.id, (await world.read()).length], [id, 40])
})

test('a node that was down while deleted records were erased erases its own replica when it returns', async () => {
  await using world = await erasing(3)
  await world.create([1, 2, 3])
  const trimmedMs = await trimInsideBatch(world)
  await world.cluster.stop(3)
  await untilMetricsPass(world, trimmedMs)
  await world.cluster.restart(3)
  await untilMetricsPass(world, trimmedMs)
  assert.deepEqual(filesWith(world, secret), [])
})

test('deleted records in a batch that cannot be decoded are not erased, and health reports that', async () => {
  await using world = await erasing(3)
  await world.create(3)
  const records = [{ value: secret }, { value: 'stays' }]
  const compression = {
    codec: 'gzip',
    compress: (bytes: Buffer) => compress('gzip', 0, bytes).subarray(0, -8),
  } as const
  await world.write(buildBatch(records, { baseTimestamp: world.time.nowMs(), compression, logAppendTime: true }))
  await trim(world, 1)
  const trimmedMs = world.time.nowMs()
  await world.wait(withinMs + 500)
  for (const id of world.cluster.running) {
    assert.match(`${lateNotes(world, id)}`, /the trimmed part of a segment of t-0/)
    assert.ok((erasedThrough(world, id) ?? 0) <= trimmedMs)
  }
  const failures = world.events.flatMap(one => (one.event === 'compaction failed' ? one.why : []))
  assert.deepEqual(failures, Array(3).fill('trimmed records were not erased: the batch at offset 0 cannot be decoded'))
  await trim(world, 2)
  await mustBeErased(world)
  assert.deepEqual(lateNotes(world, 1), [])
})

test('deleted records in a segment of a tiered topic are not erased before its upload', async () => {
  const store = new MemoryStore()
  await using world = await erasing(1, { store, set: tiered })
  await world.create(1, { 'remote.storage.enable': 'true' })
  store.before = (request, key) => {
    if (request === 'put' && key.includes('/p/')) throw new TidelogError('STORE_BUSY', 'not now')
  }
  const trimmedMs = await trimInsideBatch(world)
  await world.wait(withinMs + 500)
  assert.notEqual(world.chain()[0]!.sealReason, 'compaction')
  assert.equal(lateNotes(world, 1).filter(note => note.includes('a segment of t-0')).length, 2)
  store.before = () => {}
  await world.until('it is uploaded', () => isUploaded(world.chain()[0]!))
  await untilMetricsPass(world, trimmedMs)
  assert.deepEqual([filesWith(world, secret), objectsWith(store, secret)], [[], []])
})

test('no segment is rewritten to erase deleted records during a backup of a node, or just after it', async () => {
  await using world = await erasing(3)
  await world.create([1])
  await trimInsideBatch(world)
  await world.seal()
  const { id } = world.chain()[0]!
  const { backups } = world.cluster.node(1).engine
  const backup = await backups.begin()
  assert.ok('files' in backup)
  await world.wait(withinMs / 2)
  await backups.end(backup.id)
  const endedMs = world.time.monotonicMs()
  assert.equal(world.chain()[0]!.id, id)
  await world.until('it is rewritten', () => world.chain()[0]!.id !== id, withinMs)
  assert.ok(world.time.monotonicMs() - endedMs >= withinMs / 96)
})

test('deleted records are erased within a day if no config is set', async () => {
  const { erasure } = brokerConfigs().settings
  await using world = await erasing(1, { erasure: { ...erasure, withinMs } })
  await world.create(1)
  await trimInsideBatch(world)
  await mustBeErased(world)
  assert.equal(erasure.withinMs, 86_400_000)
})

test('a topic whose consumer trims what it has read, as Kafka Streams does, is rolled but not rewritten', async () => {
  await using world = await erasing(1)
  await world.create(1)
  const lag = 12
  for (let n = 0; n < 80; n++) {
    await world.append('k', `<${n}>`)
    await trim(world, Math.max(n - lag, 0))
    await world.wait(withinMs / 40)
    assert.ok(world.chain().every(({ sealReason }) => sealReason !== 'compaction'))
  }
  assert.deepEqual([filesWith(world, `<${80 - 40 - lag - 2}>`), lateNotes(world, 1)], [[], []])
})
