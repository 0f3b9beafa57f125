import assert from 'node:assert/strict'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import type { Offset } from '../../base/ids.ts'
import { groupId, numbered, ok, QueueWorld, topic, valuesOf, watched } from '../../broker/queues/testing/queue-world.ts'
import { noNextRecord } from '../../engine/partition/next-record-time.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { delayHeader } from '../../wire/queue-frames.ts'

const gzip = { compression: { codec: 'gzip', compress: gzipSync } } as const
const withDelays = { topicConfigs: { 'tidelog.share.delay.enable': 'true' } }
const after = (value: string, time: number | string) => ({ value, headers: [[delayHeader, String(time)] as const] })

test('a record is delivered to one worker, and an accepted record is not redelivered after a restart', async () => {
  await using world = await QueueWorld.start()
  await world.add([{ key: 'k', value: 'a', headers: [['h', 'v']] }, 'b', 'c'])
  const [a] = await world.take({ recordsMax: 1 })
  assert.deepEqual(
    { ...a, receipt: '' },
    {
      partition: 0,
      offset: 0,
      timestampMs: world.partition().batches[0]?.header.baseTimestamp,
      key: Buffer.from('k'),
      value: Buffer.from('a'),
      headers: [{ key: 'h', value: Buffer.from('v') }],
      deliveryCount: 1,
      attempts: 5,
      isSuspect: false,
      lockMs: 30_000,
      receipt: '',
    },
  )
  const [b, c] = await world.take()
  assert.deepEqual(await world.take(), [])
  assert.deepEqual(await world.acknowledge([b!, b!]), ['NONE', 'INVALID_RECORD_STATE'])
  assert.deepEqual(await world.acknowledge([c!], 'release'), ['NONE'])
  await world.restart()
  // The lock of `a` is inherited, and its end is no failed delivery.
  assert.equal((await world.counts()).locked, 1)
  await world.clock.run(30_000)
  const again = await world.take()
  assert.deepEqual(
    again.map(({ value, deliveryCount }) => `${value} ${deliveryCount}`),
    ['a 1', 'c 2'],
  )
  assert.deepEqual(await world.acknowledge([a!]), ['INVALID_RECORD_STATE'])
  assert.equal(world.partition().lent, 0)
})

test('an acknowledgement is confirmed only once it is durable, and concurrent acknowledgements share a write', async () => {
  await using world = await QueueWorld.start({ partitions: 4 })
  for (let index = 0; index < 4; index++) await world.add(numbered(25), index)
  const takes = await Promise.all(Array.from({ length: 100 }, () => world.take({ recordsMax: 1 })))
  assert.deepEqual(
    takes.slice(0, 8).map(([record]) => record?.partition),
    [0, 1, 2, 3, 0, 1, 2, 3],
  )
  assert.deepEqual(
    [0, 1, 2, 3].map(index => world.partition(index).reads.length),
    [1, 1, 1, 1],
  )
  const before = world.stateLog.batches.length
  world.stateLog.hold()
  const accepting = []
  for (const records of takes) {
    accepting.push(world.queues().acknowledge(groupId, topic, [{ receipt: records[0]!.receipt, type: 'accept' }]))
    await world.clock.run(0)
  }
  const first = watched(Promise.race(accepting))
  await world.clock.run(100)
  assert.equal(first.isOver, false)
  world.stateLog.release()
  for (const outcome of await world.until(Promise.all(accepting))) assert.equal(ok(outcome).results[0]?.error, 'NONE')
  assert.equal(world.stateLog.batches.length - before, 2)
})

test("`take` waits until a record arrives, another worker's lock expires, or `waitMs` has passed", async () => {
  await using world = await QueueWorld.start({ group: { 'share.record.lock.duration.ms': 1000 } })
  const waiting = world.queues().take({ groupId, topic, waitMs: 5000 })
  await world.clock.run(2000)
  await world.add(['a'])
  const [a] = ok(await waiting).records
  await world.clock.run(900)
  const renewed = await world.queues().acknowledge(groupId, topic, [{ receipt: a!.receipt, type: 'renew' }])
  assert.deepEqual(ok(renewed).results, [{ error: 'NONE', lockMs: 1000 }])
  assert.deepEqual(await world.take({ waitMs: 700 }), [])
  assert.equal((await world.take({ waitMs: 5000 }))[0]?.deliveryCount, 2)
  assert.deepEqual(await world.acknowledge([a!]), ['INVALID_RECORD_STATE'])
})

test('a record that was acquired but never reached a worker is released without counting as a delivery', async () => {
  await using world = await QueueWorld.start()
  await world.add(['a'])
  ok(await world.until(world.queues().take({ groupId, topic }))).releaseUndelivered()
  assert.deepEqual(await world.acknowledge(await world.take(), 'giveBack'), ['NONE'])
  // The signal aborts at every point of a take.
  for (let steps = 0; steps < 60; steps++) {
    const aborter = new AbortController()
    const taking = world.queues().take({ groupId, topic, waitMs: 1000, signal: aborter.signal })
    for (let i = 0; i < steps; i++) await null
    aborter.abort()
    ok(await taking).releaseUndelivered()
    await world.clock.run(0)
  }
  assert.equal((await world.take())[0]?.deliveryCount, 1)
})

test('`take` respects `bytesMax`, and decompresses a batch only once for all its records', async () => {
  await using world = await QueueWorld.start()
  await world.add(Array(10).fill('x'.repeat(1000)), 0, gzip)
  assert.equal((await world.take({ bytesMax: 3500 })).length, 3)
  assert.equal((await world.take({ bytesMax: 1 })).length, 1)
  assert.equal((await world.take()).length, 6)
  assert.equal(world.decompressions, 1)
})

test('a delayed record is not delivered early and blocks no other record, even after a restart', async () => {
  await using world = await QueueWorld.start(withDelays)
  const dueMs = world.clock.nowMs() + 20_000
  await world.add([after('late', dueMs), after('bad', 'soon'), 'now'])
  const first = await world.take()
  assert.deepEqual(valuesOf(first), ['bad', 'now'])
  await world.acknowledge(first)
  assert.partialDeepStrictEqual(await world.counts(), { ready: 0, delayed: 1, badDelayHeaders: 1, oldestAgeMs: 0 })
  await world.restart()
  const reads = world.partition().reads.length
  assert.deepEqual(await world.take({ waitMs: 15_000 }), [])
  assert.equal(world.partition().reads.length, reads)
  const [late] = await world.take({ waitMs: 15_000 })
  assert.equal(String(late?.value), 'late')
  assert.ok(world.clock.nowMs() >= dueMs)
  await world.queues().acknowledge(groupId, topic, [{ receipt: late!.receipt, type: 'release', delayMs: 3000 }])
  assert.deepEqual(await world.take({ waitMs: 2500 }), [])
  assert.deepEqual(valuesOf(await world.take({ waitMs: 1000 })), ['late'])
})

test('`take` finds a ready record behind 10,000 delayed ones, even without `waitMs`', async () => {
  await using world = await QueueWorld.start(withDelays)
  const delayed = Array(1000).fill(after('late', world.clock.nowMs() + 60_000))
  for (let i = 0; i < 10; i++) await world.add(delayed)
  await world.add(['now'])
  assert.deepEqual(valuesOf(await world.take()), ['now'])
})

test('with tidelog.share.order=key, only one record per key is delivered at a time, also after a restart', async () => {
  await using world = await QueueWorld.start({ group: { 'tidelog.share.order': 'key' } })
  await world.add(
    ['a1', 'a2', 'b1', 'a3'].map(value => ({ key: value[0]!, value })),
    0,
    gzip,
  )
  const first = await world.take()
  assert.deepEqual(valuesOf(first), ['a1', 'b1'])
  await world.acknowledge(first)
  await world.restart()
  assert.partialDeepStrictEqual(await world.counts(), { ready: 1, blocked: 1 })
  const second = await world.take()
  assert.deepEqual(valuesOf(second), ['a2'])
  const waiting = world.queues().take({ groupId, topic, waitMs: 1000 })
  await world.acknowledge(second)
  assert.deepEqual(valuesOf(ok(await waiting).records), ['a3'])
})

test('transaction markers are never delivered, and aborted records only to a read_uncommitted group', async () => {
  await using world = await QueueWorld.start({ group: { 'share.isolation.level': 'read_committed' } })
  const producer = { producerId: 7, producerEpoch: 0 }
  const end = (isCommit: boolean) => world.partition().appendMarker({ ...producer, coordinatorEpoch: 0, isCommit })
  await world.add(['aborted'], 0, { ...producer, transactional: true })
  await end(false)
  await world.add(['committed'], 0, { ...producer, transactional: true })
  assert.deepEqual(await world.take(), [])
  const waiting = world.queues().take({ groupId, topic, recordsMax: 10, waitMs: 1000 })
  await world.clock.run(10)
  await end(true)
  const { records } = ok(await waiting)
  assert.deepEqual(valuesOf(records), ['committed'])
  await world.acknowledge(records)
  assert.partialDeepStrictEqual(await world.counts(), { startOffset: 4, ready: 0 })
  await world.configure({ 'share.isolation.level': 'read_uncommitted' }, 'other')
  assert.deepEqual(valuesOf(await world.take({ groupId: 'other' })), ['aborted', 'committed'])
})

test('a queue counts offsets removed by compaction as finished, and those deleted by retention as expired', async () => {
  await using world = await QueueWorld.start()
  await world.add(['old', 'older'])
  await world.acknowledge(await world.take(), 'release')
  await world.add(['unread'])
  await world.partition().deleteRecords(3 as Offset)
  // Compaction leaves such a batch: five offsets, of which one still has a record.
  await world.addBatch(buildBatch([{ value: 'kept', offsetDelta: 2 }], { lastOffsetDelta: 4 }))
  const records = await world.take()
  assert.deepEqual(valuesOf(records), ['kept'])
  await world.acknowledge(records)
  assert.partialDeepStrictEqual(await world.counts(), { startOffset: 8, ready: 0, expired: 3, dead: 0 })
})

test('a queue counts undecodable records as failed deliveries, and finally marks them as dead', async () => {
  await using world = await QueueWorld.start(withDelays)
  await world.add(['a', 'b'], 0, { compression: { codec: 'gzip', compress: () => Buffer.from('no gzip') } })
  await world.add(['good'])
  assert.deepEqual(valuesOf(await world.take()), ['good'])
  assert.deepEqual(await world.take(), [])
  assert.partialDeepStrictEqual(await world.counts(), { ready: 0, locked: 1, dead: 2 })
})

test('`take` waits for a slow read, and returns an error instead of an empty result if the read fails', async () => {
  await using world = await QueueWorld.start()
  await world.add(['a'])
  world.partition().lateReads = 20
  assert.deepEqual(valuesOf(await world.take()), ['a'])
  await world.add(['b'])
  world.partition().readError = 'KAFKA_STORAGE_ERROR'
  const reads = world.partition().reads.length
  assert.equal((await world.until(world.queues().take({ groupId, topic, waitMs: 3000 }))).error, 'KAFKA_STORAGE_ERROR')
  assert.ok(world.partition().reads.length - reads < 15)
  world.partition().readError = 'NONE'
  assert.deepEqual(valuesOf(await world.take({ waitMs: 2000 })), ['b'])
})

test("a queue reports the age of its oldest job as unknown, not 0, if the job's timestamp cannot be found", async () => {
  await using world = await QueueWorld.start()
  await world.add(['a'])
  await world.take()
  Object.defineProperty(world.partition(), 'timeOf', { value: async () => noNextRecord })
  assert.partialDeepStrictEqual(await world.counts(), { locked: 1, oldestAgeMs: null })
})

test('share.auto.offset.reset decides where a new group begins, if it is set', async () => {
  await using world = await QueueWorld.start()
  await world.add(['old'])
  await world.clock.run(120_000)
  await world.add(['recent'])
  await world.configure({ 'share.auto.offset.reset': 'by_duration:PT1M' }, 'timed')
  await world.configure({ 'share.auto.offset.reset': 'latest' }, 'latest')
  assert.partialDeepStrictEqual(await world.counts(), { ready: 2, oldestAgeMs: 120_000 })
  assert.deepEqual(valuesOf(await world.take()), ['old', 'recent'])
  assert.deepEqual(valuesOf(await world.take({ groupId: 'timed' })), ['recent'])
  assert.deepEqual(valuesOf(await world.take({ groupId: 'latest' })), [])
})

test('at its memory limit a queue delivers no new records, but still accepts acknowledgements', async () => {
  await using world = await QueueWorld.start({ queueBytesMax: 50_000 })
  await world.configure({ 'share.partition.max.record.locks': 100_000, 'tidelog.share.order': 'key' })
  for (let i = 0; i < 40; i++) await world.add(numbered(100, 100 * i).map(key => ({ key })))
  const held = []
  for (let records = await world.take(); records.length > 0; records = await world.take()) held.push(...records)
  assert.ok(held.length > 0 && held.length < 4000, `${held.length} records were given out`)
  assert.deepEqual(new Set(await world.acknowledge(held)), new Set(['NONE']))
  assert.equal((await world.take({ waitMs: 2000 }))[0]?.offset, held.length)
})

test('an unused queue is unloaded from memory, but not while one of its records is locked', async () => {
  await using world = await QueueWorld.start({ group: { 'share.record.lock.duration.ms': 3_600_000 } })
  const { loaded } = world.broker().queues
  const timers = world.clock.pendingTimers
  await world.add(['a', 'b'])
  const records = await world.take({ recordsMax: 1 })
  world.clock.advance(400_000)
  assert.deepEqual(await world.acknowledge(records), ['NONE'])
  world.clock.advance(400_000)
  await world.clock.run(0)
  assert.deepEqual([loaded.size, loaded.memoryBytes, world.partition().listeners], [0, 0, 0])
  assert.ok(world.clock.pendingTimers <= timers + 1, "only the coordinator's timer for the group is new")
  assert.partialDeepStrictEqual(await world.counts(), { startOffset: 1, ready: 1, locked: 0 })
})

test('a deleted share group starts again from the beginning, and deleting the topic ends a waiting `take`', async () => {
  await using world = await QueueWorld.start()
  await world.add(['a', 'b'])
  const [a, b] = await world.take()
  await world.acknowledge([a!])
  assert.equal((await world.until(world.broker().groups.deleteGroup(groupId))).error, 'NONE')
  assert.deepEqual(valuesOf(await world.take({ waitMs: 10_000 })), ['a', 'b'])
  assert.deepEqual(await world.acknowledge([b!]), ['INVALID_RECORD_STATE'])
  const waiting = world.queues().take({ groupId, topic, waitMs: 600_000 })
  await world.clock.run(10)
  await world.cluster.node(1).deleteTopic(world.partition().topicId)
  assert.equal((await world.until(waiting)).error, 'UNKNOWN_TOPIC_OR_PARTITION')
})

test('a queue refuses invalid arguments, and an invalid acknowledgement does not fail the valid ones sent with it', async () => {
  await using world = await QueueWorld.start({ group: { 'share.renew.acknowledge.enable': false } })
  await world.add(['a'])
  const queues = world.queues()
  const errorOf = async (request: object) => (await world.until(queues.take({ groupId, topic, ...request }))).error
  for (const request of [{ recordsMax: 0 }, { bytesMax: Number.NaN }, { waitMs: -1 }])
    assert.equal(await errorOf(request), 'INVALID_REQUEST')
  for (const groupId of ['', 'x'.repeat(40_000), '__retry.workers'])
    assert.equal(await errorOf({ groupId }), 'INVALID_GROUP_ID')
  assert.equal(await errorOf({ topic: 'none' }), 'UNKNOWN_TOPIC_OR_PARTITION')
  ok(
    await world.until(
      world
        .broker()
        .ownGateway('User:ada')
        .commit('classic', topic, 0, 0 as Offset),
    ),
  )
  assert.equal(await errorOf({ groupId: 'classic', waitMs: 600_000 }), 'GROUP_ID_NOT_FOUND')
  assert.equal((await world.until(queues.describe('nobody'))).error, 'GROUP_ID_NOT_FOUND')

  const { receipt } = (await world.take())[0]!
  const { results } = ok(
    await queues.acknowledge(groupId, topic, [
      { receipt: 'nonsense', type: 'accept' },
      { receipt: `9${receipt}`, type: 'accept' },
      { receipt: '0-9999999999999999-1-1', type: 'accept' },
      { receipt, type: 'finish' as never },
      { receipt, type: 'release', delayMs: Number.POSITIVE_INFINITY },
      { receipt, type: 'renew' },
      { receipt: `${receipt}0`, type: 'accept' },
      { receipt, type: 'accept' },
    ]),
  )
  assert.deepEqual(
    results.map(({ error }) => error),
    [...Array(6).fill('INVALID_REQUEST'), 'INVALID_RECORD_STATE', 'NONE'],
  )
})

test('every queue call checks the ACLs of the group and the topic, and `take` checks them again after waiting', async () => {
  const denied = new Set<string>()
  await using world = await QueueWorld.start({ access: { check: (_, __, name) => !denied.has(name) } })
  const queues = world.queues()
  const waiting = queues.take({ groupId, topic, waitMs: 1000 })
  await world.clock.run(10)
  const errors = async () => {
    const calls = [
      queues.take({ groupId, topic }),
      queues.acknowledge(groupId, topic, []),
      queues.describe(groupId, topic),
    ]
    return new Set((await world.until(Promise.all(calls))).map(({ error }) => error))
  }
  denied.add(topic)
  await world.add(['secret'])
  assert.equal((await world.until(waiting)).error, 'TOPIC_AUTHORIZATION_FAILED')
  assert.deepEqual(await errors(), new Set(['TOPIC_AUTHORIZATION_FAILED']))
  assert.deepEqual(ok(await world.until(queues.describe(groupId))).partitions, [])
  denied.add(groupId)
  assert.deepEqual(await errors(), new Set(['GROUP_AUTHORIZATION_FAILED']))
  assert.equal((await queues.retry(groupId)).error, 'GROUP_AUTHORIZATION_FAILED')
  denied.clear()
  assert.equal((await world.take())[0]?.deliveryCount, 1)
})
