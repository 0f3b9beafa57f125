import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { startNode } from '../../broker/testing/engine-broker.ts'
import { batchOf, settle, testBroker } from '../../broker/testing/test-broker.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { Gateway } from './gateway.ts'

const text = (value: string) => ({ value: Buffer.from(value) })
const at = (n: number) => offset(n)

test("the gateway (for HTTP, text and embedded clients) reads its own and Kafka clients' records in order", async () => {
  const { broker, ask } = await testBroker()
  const gateway = broker.gateway('User:a')
  const made = await gateway.createTopic('t', { partitions: 2, configs: { 'retention.ms': '1000' } })
  assert.ok(made.error === 'NONE')
  assert.equal(made.topic.partitions.length, 2)
  assert.equal(made.topic.configs.get('retention.ms'), '1000')

  const headers = [['h', Buffer.from('1')]] as const
  const produced = await gateway.produce('t', 1, [{ key: Buffer.from('k'), ...text('one'), headers }, text('two')])
  assert.deepEqual(produced, { error: 'NONE', partition: 1, baseOffset: 0, logAppendTimeMs: -1 })
  const partitions = [{ index: 1, records: batchOf(['three']) }]
  await ask(apis.produce, 9, { acks: -1, timeoutMs: 1000, topicData: [{ name: 't', partitionData: partitions }] })

  const read = await gateway.read({ topic: 't', partition: 1, from: at(0) })
  assert.ok(read.error === 'NONE')
  assert.deepEqual(
    read.records.map(({ offset, key, value }) => [offset, key?.toString() ?? null, value?.toString()]),
    [
      [0, 'k', 'one'],
      [1, null, 'two'],
      [2, null, 'three'],
    ],
  )
  assert.deepEqual(read.records[0]?.headers, [{ key: 'h', value: Buffer.from('1') }])
  assert.equal(read.next, 3)
  const one = await gateway.read({ topic: 't', partition: 1, from: at(1), recordsMax: 1 })
  assert.ok(one.error === 'NONE')
  assert.deepEqual([one.records.map(({ offset }) => offset), one.next], [[1], 2])
})

test('records without a key are spread round-robin, and records with the same key go to one partition', async () => {
  const { broker } = await testBroker()
  const gateway = broker.gateway('User:a')
  await gateway.createTopic('t', { partitions: 3 })
  const partitions = []
  for (let i = 0; i < 4; i++) partitions.push(await gateway.produce('t', null, [text('x')]))
  assert.deepEqual(
    partitions.map(done => done.error === 'NONE' && done.partition),
    [0, 1, 2, 0],
  )
  const keyed = []
  for (let i = 0; i < 3; i++) keyed.push(await gateway.produce('t', null, [{ key: Buffer.from('abc'), value: null }]))
  assert.equal(new Set(keyed.map(done => done.error === 'NONE' && done.partition)).size, 1)
})

test('a read waits for a slow object store, but fails after a timeout', async () => {
  const { broker, clock, storage } = await testBroker()
  const gateway = broker.gateway('User:a')
  await gateway.createTopic('t')
  await gateway.produce('t', 0, [text('old')])
  const partition = storage.topicByName('t')!.partitions[0]!
  partition.lateReads = 3
  const reading = gateway.read({ topic: 't', partition: 0, from: at(0) })
  await clock.run(100)
  const read = await reading
  assert.equal(read.error === 'NONE' && read.records[0]?.value?.toString(), 'old')
  partition.lateReads = Number.POSITIVE_INFINITY
  const refused = gateway.read({ topic: 't', partition: 0, from: at(0) })
  await clock.run(11_000)
  assert.equal((await refused).error, 'KAFKA_STORAGE_ERROR')
})

test('a long-polling read returns the next record, or no records when `waitMs` has passed', async () => {
  const { broker, clock } = await testBroker()
  const gateway = broker.gateway('User:a')
  await gateway.createTopic('t')
  const reading = gateway.read({ topic: 't', partition: 0, from: at(0), waitMs: 1000 })
  await settle()
  await gateway.produce('t', 0, [text('late')])
  const read = await reading
  assert.equal(read.error === 'NONE' && read.records[0]?.value?.toString(), 'late')

  const idle = gateway.read({ topic: 't', partition: 0, from: at(1), waitMs: 1000 })
  await settle()
  clock.advance(1000)
  const nothing = await idle
  assert.deepEqual(nothing.error === 'NONE' && [nothing.records, nothing.next], [[], 1])
})

test('the gateway looks up offsets by time, and commits and fetches the offsets of a group', async () => {
  await using node = await startNode(new MemoryDisk())
  const gateway = node.broker.gateway('User:a')
  await gateway.createTopic('t', { partitions: 2 })
  await gateway.produce('t', 0, [
    { ...text('a'), timestampMs: Date.now() - 1000 },
    { ...text('b'), timestampMs: Date.now() },
  ])
  const offsets = []
  for (const when of ['earliest', 'latest', Date.now() - 500, Date.now() + 60_000] as const) {
    const done = await gateway.offsetAt('t', 0, when)
    offsets.push(done.error === 'NONE' ? done.offset : done.error)
  }
  assert.deepEqual(offsets, [0, 2, 1, null])

  assert.deepEqual(await gateway.committed('g', 't'), { error: 'NONE', offsets: [null, null] })
  assert.deepEqual(await gateway.commit('g', 't', 0, at(2)), { error: 'NONE' })
  assert.deepEqual(await gateway.committed('g', 't'), { error: 'NONE', offsets: [2, null] })
})

test('the gateway refuses each invalid call with a Kafka error code and a message', async () => {
  const { broker, ask } = await testBroker({ 'message.max.bytes': '1000', 'delete.topic.enable': 'false' })
  const gateway = broker.gateway('User:a')
  await gateway.createTopic('t')
  const refusals = await Promise.all([
    gateway.createTopic('t'),
    gateway.createTopic('no/name'),
    gateway.createTopic('u', { partitions: 0 }),
    gateway.createTopic('u', { configs: { 'no.such': '1' } }),
    gateway.deleteTopic('t'),
    gateway.produce('none', 0, [text('x')]),
    gateway.produce('t', 1, [text('x')]),
    gateway.produce('t', 0, []),
    gateway.produce('t', 0, [text('x'.repeat(1000))]),
    gateway.read({ topic: 'none', partition: 0, from: at(0) }),
    gateway.read({ topic: 't', partition: 0, from: at(1) }),
    gateway.commit('g', 't', 1, at(0)),
    gateway.offsetAt('none', 0, 'earliest'),
  ])
  const told = refusals.map(done => (done.error === 'NONE' ? ['NONE'] : [done.error, done.message.length > 10]))
  assert.deepEqual(
    told,
    [
      'TOPIC_ALREADY_EXISTS',
      'INVALID_TOPIC_EXCEPTION',
      'INVALID_PARTITIONS',
      'INVALID_CONFIG',
      'TOPIC_DELETION_DISABLED',
      'UNKNOWN_TOPIC_OR_PARTITION',
      'UNKNOWN_TOPIC_OR_PARTITION',
      'INVALID_RECORD',
      'MESSAGE_TOO_LARGE',
      'UNKNOWN_TOPIC_OR_PARTITION',
      'OFFSET_OUT_OF_RANGE',
      'UNKNOWN_TOPIC_OR_PARTITION',
      'UNKNOWN_TOPIC_OR_PARTITION',
    ].map(error => [error, true]),
  )
  const metadata = await ask(apis.metadata, 9, { topics: null })
  assert.equal(metadata.topics.length, 1, 'nothing was made on the way')
})

test('the gateway refuses every operation that the principal is not authorized for', async () => {
  const { broker } = await testBroker({}, { check: () => false })
  const gateway = broker.gateway('User:nobody')
  const refusals = await Promise.all([
    gateway.createTopic('t'),
    gateway.deleteTopic('t'),
    gateway.produce('t', 0, [text('x')]),
    gateway.read({ topic: 't', partition: 0, from: at(0) }),
    gateway.offsetAt('t', 0, 'latest'),
    gateway.committed('g', 't'),
    gateway.commit('g', 't', 0, at(0)),
  ])
  const expected = ['TOPIC', 'TOPIC', 'TOPIC', 'TOPIC', 'TOPIC', 'GROUP', 'GROUP']
  assert.deepEqual(
    refusals.map(({ error }) => error),
    expected.map(what => `${what}_AUTHORIZATION_FAILED`),
  )
  assert.equal(gateway.topic('t').error, 'TOPIC_AUTHORIZATION_FAILED')
  assert.deepEqual(gateway.topics(), [])
})

test('a read of undecodable records returns CORRUPT_MESSAGE and the offset after them', async () => {
  const { broker, storage, ask } = await testBroker()
  const gateway = broker.gateway('User:a')
  await gateway.createTopic('t')
  const bad = buildBatch([{ value: 'x' }, { value: 'y' }], {
    baseTimestamp: Date.UTC(2026, 0, 1),
    // A key that is longer than its record: when it comes it is stepped over.
    compression: { codec: 'none', compress: records => records.fill(0x7e, 4, 5) },
  })
  const partitions = [
    { index: 0, records: ropeOf(bad) },
    { index: 0, records: batchOf(['good']) },
  ]
  const topicData = [{ name: 't', partitionData: partitions }]
  const answer = await ask(apis.produce, 9, { acks: -1, timeoutMs: 1000, topicData })
  const errors = answer.responses[0]?.partitionResponses.map(({ errorCode }) => kafkaErrorName(errorCode))
  assert.deepEqual(errors, ['NONE', 'NONE'])
  const read = await gateway.read({ topic: 't', partition: 0, from: at(0) })
  assert.equal(read.error, 'CORRUPT_MESSAGE')
  assert.ok('next' in read && read.next === 2)
  const behind = await gateway.read({ topic: 't', partition: 0, from: read.next })
  assert.equal(behind.error === 'NONE' && behind.records[0]?.value?.toString(), 'good')
  assert.equal(storage.topics().length, 1)
})

test('an unexpected exception in the gateway returns UNKNOWN_SERVER_ERROR and is reported as an internal error', async () => {
  const { broker, storage, faults } = await testBroker()
  const gateway = broker.gateway('User:a')
  assert.ok(gateway instanceof Gateway)
  await gateway.createTopic('t')
  storage.createTopic = () => Promise.reject(new Error('a bug'))
  assert.equal((await gateway.createTopic('u')).error, 'UNKNOWN_SERVER_ERROR')
  assert.equal(faults[0]?.request.api, 'createTopic')
})
