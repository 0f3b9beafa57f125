import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../../src/base/ids.ts'
import { readInOrder, wantedFrom } from '../../../src/broker/records/fetch-read.ts'
import type { Segment } from '../../../src/chain/segment.ts'
import type { PartitionApi } from '../../../src/engine/api/storage.ts'
import { loadParts } from '../../../src/objects/directory.ts'
import { parsePartitionKey } from '../../../src/objects/keys.ts'
import { leftOverFolder } from '../../../src/restore/rejoin/take-back.ts'
import { allServe, recoverPartitions } from '../scenarios/losses.ts'
import { rejoinRefused } from '../scenarios/refused-disks.ts'
import { Cluster, inTransaction, of } from './testing/one-partition.ts'
import { restore } from './testing/steps.ts'

const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' }

const isClean = ({ cleanedTo, end }: Segment) => cleanedTo === end

test('a diskless topic is compacted, and a tombstone keeps its expiry time across the loss of every disk', async () => {
  using cluster = new Cluster(true)
  await cluster.begin({
    ...compacted,
    'tidelog.flush': 'store',
    'delete.retention.ms': '20000',
    'max.compaction.lag.ms': '500',
  })
  await cluster.write('a', '1')
  await cluster.write('b', '1')
  await cluster.write('a', 'aborted', inTransaction(1))
  await cluster.seal()
  await cluster.write('c', '1', inTransaction(2))
  await cluster.end(1, false)
  await cluster.end(2, true)
  await cluster.write('b', null)
  const offset = await cluster.write('d', '1', of(3))
  await cluster.seal()
  await cluster.until('all is clean', () => cluster.sealed.every(isClean))
  const cleanedMs = cluster.run.scheduler.nowMs
  assert.equal(await cluster.committed(), 'a=1 c=1 b=null d=1')
  const before = cluster.sealed
  await cluster.loseAllDisks()
  assert.equal(await cluster.write('d', '1', of(3)), offset, 'a retry is known as one')
  await cluster.run.pass(1000)
  assert.deepEqual(cluster.sealed, before)
  for (const [value, expected] of [
    ['2', 'c=1 b=null d=1 a=2'],
    ['3', 'c=1 d=1 a=3'],
  ] as const) {
    await cluster.write('a', value)
    await cluster.seal()
    await cluster.until('it is clean again', () => cluster.sealed.every(isClean))
    assert.equal(await cluster.committed(), expected)
    await cluster.run.pass(Math.max(cleanedMs + 20_000 - cluster.run.scheduler.nowMs, 0))
  }
  const named = cluster.sealed.flatMap(({ archive }) => archive.map(({ object }) => object)).sort()
  await cluster.until('the replaced objects are gone', () => String(cluster.objects) === String(named))
})

test('a fetch that races with compaction does not return aborted records as committed', async () => {
  using cluster = new Cluster(false)
  const configs = { 'tidelog.flush': 'store', 'segment.bytes': '300', 'min.compaction.lag.ms': '1000000' }
  await cluster.begin({ ...compacted, ...configs })
  await cluster.write('a', 'x'.repeat(200), inTransaction(1))
  await cluster.write('a', 'x'.repeat(200), inTransaction(1, 1))
  await cluster.end(1, false)
  await cluster.write('b', '1')
  await cluster.seal()
  const { partition } = cluster
  const abortedIn = async (from: Offset, to: Offset) => {
    while (cluster.sealed[0]?.sealReason !== 'compaction') await cluster.run.sleep(50)
    return partition.abortedIn(from, to)
  }
  const slow = new Proxy(partition, {
    get: (_, name: keyof PartitionApi) => {
      const member = name === 'abortedIn' ? abortedIn : partition[name]
      return typeof member === 'function' ? member.bind(partition) : member
    },
  })
  const want = wantedFrom(slow, 0 as Offset, 1 << 20, { isCommitted: true })
  const fetching = readInOrder([want], 1 << 20, new Set([0]))
  await cluster.configure({ 'min.compaction.lag.ms': '0' })
  const [found] = await cluster.finish(fetching)
  assert.deepEqual([found?.error, found?.records.length, found?.isLate], ['NONE', 0, true])
  assert.equal(await cluster.committed(), 'b=1')
})

test('merging small diskless segments preserves transactions, producer state and leader epochs', async () => {
  using cluster = new Cluster(false)
  await cluster.begin({ 'tidelog.flush': 'store' })
  for (let i = 0; i < 16; i++) {
    await cluster.write('k', String(i), inTransaction(1, i))
    if (i % 3 === 2) await cluster.end(1, i % 2 === 0)
    await cluster.seal()
  }
  await cluster.until(
    'all are uploaded',
    () => cluster.objects.length === 16 && cluster.sealed.every(({ archive }) => archive.length > 0),
  )
  const requests: string[] = []
  cluster.bucket.intercept = ({ kind, key }) => {
    if (parsePartitionKey(key) !== null) requests.push(kind)
    return null
  }
  await cluster.end(1, false)
  await cluster.seal()
  await cluster.until('16 have become one', () => cluster.sealed.length === 2)
  // The upload and the merge each put an object and read it back.
  assert.deepEqual(
    ['put', 'get'].map(kind => requests.filter(one => one === kind).length),
    [2, 16 + 2],
  )
  const offset = await cluster.write('last', '1', of(2))
  const { leader, leaderEpoch, highWatermark } = cluster.partition
  const shown = 'k=0 k=1 k=2 k=6 k=7 k=8 k=12 k=13 k=14 last=1'
  assert.equal(await cluster.committed(), shown)
  cluster.run.kill(leader)
  const hasShared = () => [...cluster.bucket.objects.keys()].some(key => key.includes('/b/'))
  await cluster.until('it is taken over', () => cluster.sealed.at(-1)?.end === highWatermark)
  await cluster.until('no shared object is left', () => !hasShared())
  cluster.run.start(leader)
  await cluster.run.pass(2000)
  cluster.run.kill(cluster.partition.leader)
  await cluster.until('a third node leads', () => true)
  assert.equal(await cluster.write('last', '1', of(2)), offset, 'a retry is known as one')
  assert.equal(await cluster.committed(), shown)
  assert.deepEqual(cluster.partition.endOfEpoch(leaderEpoch), { epoch: leaderEpoch, endOffset: highWatermark })
})

test('a compacted topic moves to the object store when tiered storage is enabled, and back when it is disabled', async () => {
  using cluster = new Cluster(false)
  await cluster.begin(compacted)
  for (const key of ['a', 'b', 'b']) {
    await cluster.write(key, '1')
    await cluster.seal()
  }
  await cluster.until('it is compacted on the disks', () => cluster.sealed[0]?.sealReason === 'compaction')
  await cluster.configure({ 'remote.storage.enable': 'true' })
  await cluster.write('c', '1')
  await cluster.seal()
  await cluster.until('it is compacted in the store', () => cluster.sealed.slice(0, -1).every(isClean))
  assert.deepEqual(cluster.sealed[0]?.replicas, [])
  assert.equal(await cluster.committed(), 'a=1 b=1 c=1')
  await cluster.configure({ 'remote.storage.enable': 'false' })
  await cluster.until('the store has nothing of it', () => cluster.objects.length === 0)
  assert.deepEqual(new Set(cluster.sealed.map(({ complete }) => complete?.length)), new Set([3]))
  assert.equal(await cluster.committed(), 'a=1 b=1 c=1')
})

const tiered = { 'remote.storage.enable': 'true', 'retention.ms': '-1' }

/** Seals 17 segments with transactions across their borders, and returns what is committed. */
async function writeSlowly(cluster: Cluster, beforeMergeIsDue = async () => {}): Promise<string> {
  for (let i = 0; i < 17; i++) {
    if (i === 12) await beforeMergeIsDue()
    await cluster.write('k', String(i), inTransaction(1, i))
    if (i % 3 === 2 || i === 16) await cluster.end(1, i % 6 === 2)
    await cluster.seal()
  }
  return 'k=0 k=1 k=2 k=6 k=7 k=8 k=12 k=13 k=14'
}

test('merged segments of a tiered topic keep their replicas, so disabling tiered storage loses nothing', async () => {
  using cluster = new Cluster(false)
  await cluster.begin(tiered)
  const offset = await cluster.write('first', '1', of(2))
  const shown = `first=1 ${await writeSlowly(cluster)}`
  await cluster.until('16 have become one', () => cluster.sealed.length === 2 && cluster.isTidy)
  assert.deepEqual([cluster.objects.length, cluster.sealed[0]?.complete?.length], [2, 3])
  await cluster.configure({ 'remote.storage.enable': 'false' })
  await cluster.until('the store has nothing of it', () => cluster.objects.length === 0)
  for (const nodeId of cluster.run.nodeIds) cluster.run.losePower(nodeId)
  for (const nodeId of cluster.run.nodeIds) cluster.run.start(nodeId)
  await cluster.until('all are back', () => cluster.run.engines.length === 3 && cluster.isTidy)
  assert.equal(await cluster.write('first', '1', of(2)), offset, 'a retry is known as one')
  assert.equal(await cluster.committed(), shown)
})

test('segments without local replicas are merged in the object store, even while a node is down', async () => {
  using cluster = new Cluster(false)
  await cluster.begin(tiered)
  const absent = (cluster.partition.leader % 3) + 1
  const shown = await writeSlowly(cluster, async () => {
    await cluster.run.pass(1000)
    cluster.run.kill(absent)
    await cluster.run.pass(5000)
    await cluster.configure({ 'local.retention.ms': '0' })
    await cluster.until('the first is only in the store', () => cluster.sealed[0]?.complete?.length === 0)
  })
  await cluster.until('16 have become one', () => cluster.sealed.length === 2)
  assert.deepEqual(cluster.sealed[0]?.replicas, [])
  cluster.run.start(absent)
  await cluster.until('nothing is left over', () => cluster.run.engines.length === 3 && cluster.isTidy)
  assert.equal(await cluster.committed(), shown)
})

test('raising segment.ms merges old segments, and a restore finds their records and open transactions', async () => {
  using cluster = new Cluster(false)
  await cluster.begin({ ...tiered, 'segment.ms': '3000' })
  await cluster.write('early', 'aborted', inTransaction(2))
  await cluster.moveLeader()
  for (const value of '123') {
    await cluster.write('k', value)
    await cluster.run.pass(2000)
    await cluster.seal()
  }
  await cluster.moveLeader()
  await cluster.end(2, false)
  await cluster.seal()
  await cluster.run.pass(2000)
  assert.equal(cluster.sealed.length, 5)
  await cluster.configure({ 'segment.ms': '100000' })
  await cluster.until('each leader epoch has one', () => cluster.sealed.length === 3 && cluster.isTidy)
  // Were the next segment a hole, only this list would show that the early record may be aborted.
  const range = cluster.sealed[1]!.archive[0]!
  const key = [...cluster.bucket.objects.keys()].find(one => parsePartitionKey(one)?.object === range.object)
  const [part] = await cluster.finish(loadParts(cluster.bucket.connect(), String(key), range))
  assert.deepEqual(part?.open, [{ producerId: 2, firstOffset: 0 }])
  await (await restore(cluster)).start()
  await cluster.until('it is restored', () => cluster.partition.lastStableOffset !== null)
  assert.equal(await cluster.committed(), 'k=1 k=2 k=3')
})

for (const [place, configs] of Object.entries({ 'on disks': {}, 'in the store': tiered })) {
  test(`leader changes leave no empty segments in a compacted topic ${place}`, async () => {
    using cluster = new Cluster(false)
    await cluster.begin({ ...compacted, ...configs })
    const epochs: number[] = []
    for (const key of 'akkkkbkkkkkk') {
      await cluster.write(key, String(epochs.length))
      epochs.push(cluster.partition.leaderEpoch)
      await cluster.moveLeader()
      await cluster.until('it is compacted', () =>
        cluster.sealed.slice(0, -1).every(one => one.sealReason === 'compaction'),
      )
    }
    assert.deepEqual(
      cluster.sealed.map(({ base }) => base),
      [0, 5, 9, 10, 11],
    )
    assert.equal(await cluster.committed(), 'a=0 b=5 k=10 k=11')
    for (const at of [0, 5, 10, 11]) assert.equal(cluster.partition.epochOf(at as Offset), epochs[at])
    // No consumer is told of a truncation, and no epoch ends behind a record of a later one.
    const ends = epochs.map(epoch => cluster.partition.endOfEpoch(epoch).endOffset)
    assert.deepEqual(ends, [5, 5, 5, 5, 5, 9, 9, 9, 9, 10, 11, 12])
  })
}

test('a low-traffic topic is compacted when it has many segments, even below its dirty ratio', async () => {
  using cluster = new Cluster(false)
  await cluster.begin({ ...compacted, 'min.cleanable.dirty.ratio': '1' })
  for (let i = 0; i < 101; i++) {
    await cluster.write('k', String(i))
    await cluster.seal()
  }
  await cluster.until('it is compacted', () => cluster.sealed.length === 2)
})

for (const [kind, local] of Object.entries({ with: '-2', without: '0' })) {
  test(`a lost object does not block the merging of later segments ${kind} local replicas`, async () => {
    using cluster = new Cluster(false)
    await cluster.begin({ ...tiered, 'local.retention.ms': local, 'tidelog.segment.records': '1' })
    for (const value of '12345') {
      await cluster.write('k', value)
      await cluster.seal()
    }
    await cluster.run.pass(3000)
    cluster.bucket.lose(String([...cluster.bucket.objects.keys()].find(key => parsePartitionKey(key)?.base === 0)))
    await cluster.configure({ 'tidelog.segment.records': '2' })
    await cluster.until('the second pair is merged', () => String(cluster.sealed.map(({ base }) => base)) === '0,1,2,4')
  })
}

for (const [kind, local] of Object.entries({ with: '-2', without: '0' })) {
  test(`merging segments ${kind} local replicas preserves the log start offset and lookups by timestamp`, async () => {
    using cluster = new Cluster(false)
    await cluster.begin({ ...tiered, 'local.retention.ms': local, 'tidelog.segment.records': '2' })
    const times: number[] = []
    for (let i = 0; i < 8; i++) {
      times.push(cluster.run.scheduler.wallMs)
      await cluster.write('k', String(i))
      await cluster.run.pass(10)
      if (i % 2 === 1) await cluster.seal()
    }
    await cluster.finish(cluster.partition.deleteRecords(1 as Offset))
    await cluster.run.pass(3000)
    await cluster.configure({ 'tidelog.segment.records': '6' })
    await cluster.until('three have become one', () => cluster.sealed.length === 2 && cluster.isTidy)
    await cluster.moveLeader()
    const offsets = []
    for (const ms of times) offsets.push((await cluster.finish(cluster.partition.findByTime(ms)))?.offset)
    assert.deepEqual([cluster.partition.logStartOffset, offsets], [1, [1, 1, 2, 3, 4, 5, 6, 7]])
  })
}

test('an old disk that rejoins after segment merges saves only records whose offsets were reused to left-over/', async () => {
  using cluster = new Cluster(false)
  const { run } = cluster
  await cluster.begin({ ...tiered, 'tidelog.segment.records': '2' }, 1)
  const sealEach = async (values: string) => {
    for (const value of values) {
      await cluster.write('k', value)
      await cluster.seal()
    }
    await run.pass(3000)
  }
  await sealEach('01')
  await cluster.write('k', 'lost')
  const { nodeId, files } = run.machine(cluster.partition.leader)
  run.kill(nodeId)
  await run.format(nodeId, 'joins')
  run.start(nodeId)
  await allServe(run)
  await recoverPartitions(run, run.nodeIds)
  await cluster.until('it has a leader again', () => true)
  await sealEach('234')
  await cluster.configure({ 'local.retention.ms': '0' })
  await cluster.until('two pairs are merged', () => String(cluster.sealed.map(({ base }) => base)) === '0,2,4')
  run.kill(nodeId)
  await rejoinRefused(run, nodeId, files)
  assert.match(String(files.walk(leftOverFolder)), /^left-over\/t-0\.2\.\d+\.log$/)
  assert.deepEqual(run.anomalies, [])
})

test('an old disk that rejoins after deleted records were erased saves its conflicting records to left-over/', async () => {
  using cluster = new Cluster(false, 4000)
  const { run } = cluster
  await cluster.begin({}, 1)
  for (const value of ['lost', 'lost too']) await cluster.write('k', value)
  const { nodeId, files } = run.machine(cluster.partition.leader)
  run.kill(nodeId)
  await run.format(nodeId, 'joins')
  run.start(nodeId)
  await allServe(run)
  await recoverPartitions(run, run.nodeIds)
  await cluster.until('it has a leader again', () => true)
  for (const value of '012') await cluster.write('k', value)
  await cluster.finish(cluster.partition.deleteRecords(1 as Offset))
  await cluster.until('the trimmed record is erased', () => cluster.sealed[0]?.sealReason === 'compaction')
  run.kill(nodeId)
  await rejoinRefused(run, nodeId, files)
  assert.match(String(files.walk(leftOverFolder)), /^left-over\/t-0\.0\.\d+\.log$/)
  assert.deepEqual(run.anomalies, [])
})
