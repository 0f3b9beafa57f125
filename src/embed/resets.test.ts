/** Clients that are started once, with their default settings, and run through resets. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Consumer } from '@platformatic/kafka'
import kafkajs from 'kafkajs'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { eventually } from '../../test/support/waiting.ts'
import { connect } from '../clients/queue/connection.ts'
import { queuesOf } from '../services/queues/service.ts'
import { apis } from '../wire/api-keys.ts'
import { encodeConsumerAssignment } from '../wire/groups/consumer-protocol.ts'
import { kafkaErrorName } from '../wire/kafka-errors.ts'
import { type EmbeddedBroker, startBroker } from './broker.ts'

async function withKafkajs({ bootstrap }: EmbeddedBroker, fromBeginning = false, groupId = 'app') {
  const got: string[] = []
  const consumer = new kafkajs.Kafka({ brokers: [bootstrap], logLevel: kafkajs.logLevel.NOTHING }).consumer({ groupId })
  await consumer.subscribe({ topic: 't', fromBeginning })
  await consumer.run({ eachMessage: async ({ message }) => void got.push(String(message.value)) })
  return { got, consumer, [Symbol.asyncDispose]: () => consumer.disconnect() }
}

async function withPlatformatic({ bootstrap }: EmbeddedBroker, options = {}) {
  const got: string[] = []
  const consumer = new Consumer({ clientId: 'app', groupId: 'app', bootstrapBrokers: [bootstrap], ...options })
  const stream = await consumer.consume({ topics: ['t'] })
  stream.on('data', ({ value }) => got.push(String(value)))
  consumer.on('client:performWithRetry:retry' as never, () => got.push('a retry'))
  return { got, [Symbol.asyncDispose]: () => consumer.close(true) }
}

const until = (got: readonly unknown[], count: number) =>
  eventually(20_000, `${count} values`, () => got.length >= count)

async function stored(broker: EmbeddedBroker, topic = 't'): Promise<string[]> {
  const values = []
  for await (const { value } of broker.read(topic)) values.push(String(value))
  return values
}

describe('a consumer that runs while an embedded broker is reset', { concurrency: true }, () => {
  const clients = {
    kafkajs: withKafkajs,
    '@platformatic/kafka': withPlatformatic,
    'the protocol of KIP-848': (broker: EmbeddedBroker) => withPlatformatic(broker, { groupProtocol: 'consumer' }),
  }
  for (const [name, start] of Object.entries(clients)) {
    for (const place of start === withPlatformatic ? ['memory', 'a directory'] : ['memory']) {
      it(`gets each new record once, without rejoining (${name}, data in ${place})`, async () => {
        await using dir = await tempDir()
        await using broker = await startBroker({ storage: place === 'memory' ? place : { dir: dir.path } })
        const empty = await broker.snapshot()
        await broker.createTopic('t', { partitions: 2 })
        await broker.produce('t', { value: 'seed' })
        const seeded = await broker.snapshot()
        await using app = await start(broker)
        await broker.reset(seeded)
        const joined = await broker.snapshot()
        const sent: string[] = []
        for (const snapshot of [joined, joined, undefined, seeded, empty, undefined]) {
          await broker.reset(snapshot)
          assert.deepEqual(await stored(broker), snapshot === joined || snapshot === seeded ? ['seed'] : [])
          for (const partition of [0, 1, 1]) {
            const value = String(sent.length)
            await broker.produce('t', { value }, { partition })
            await until(app.got, sent.push(value))
          }
          await broker.waitForLag('app')
          assert.ok(broker.calls.every(({ api }) => api !== 'JoinGroup'))
        }
        assert.deepEqual(app.got, sent)
      })
    }
  }

  it('gets the first record after the reset, even if it had only just joined', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t')
    broker.faults.once('OffsetFetch', { delayMs: 60_000 })
    await using app = await withKafkajs(broker)
    await eventually(20_000, 'the lookup', () => broker.calls.some(({ api }) => api === 'OffsetFetch'))
    await broker.reset()
    await broker.produce('t', { value: 'first' })
    await until(app.got, 1)
  })

  it('never gets the records that the reset removed, even after a dropped connection', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t', { partitions: 2 })
    await using app = await withKafkajs(broker)
    await broker.reset()
    broker.faults.always('Fetch', { drop: true })
    broker.faults.dropConnections()
    for (const partition of [0, 0, 1]) await broker.produce('t', { value: 'removed' }, { partition })
    await broker.reset()
    await using late = await withKafkajs(broker, true, 'late')
    assert.deepEqual(await broker.produce('t', { value: 'new' }, { partition: 0 }), [{ partition: 0, offset: 2 }])
    for (const group of ['app', 'late']) await broker.waitForLag(group, 0, { timeoutMs: 60_000 })
    assert.deepEqual([app.got, late.got], [['new'], ['new']])
  })

  it('keeps its topic in existence, but a test may still call createTopic() once after each reset', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t', { partitions: 2 })
    await using app = await withKafkajs(broker)
    await broker.reset()
    await assert.rejects(broker.createTopic('t', { partitions: 1 }), { code: 'REFUSED', message: /keeps its 2/ })
    await assert.rejects(broker.createTopic('t', { configs: { wrong: 1 } }), { code: 'REFUSED' })
    await broker.createTopic('t', { partitions: 2, configs: { 'max.message.bytes': 200 } })
    await assert.rejects(broker.createTopic('t'), { code: 'ALREADY_EXISTS' })
    await assert.rejects(broker.produce('t', { value: 'x'.repeat(200) }), { code: 'TOO_LARGE' })
    await broker.produce('t', { value: 'x' })
    await until(app.got, 1)
    await broker.reset()
    await broker.createTopic('t')
    await broker.produce('t', { value: 'x'.repeat(200) })
    await until(app.got, 2)
    await app.consumer.disconnect()
    await broker.reset()
    assert.deepEqual(broker.engine.topics(), [])
  })

  it('does not keep its topic in existence if it has disconnected without leaving its group', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t')
    {
      await using client = await KafkaClient.connect(Number(broker.bootstrap.split(':')[1]))
      const protocols = [{ name: 'range', metadata: Buffer.alloc(0) }]
      const join = { groupId: 'app', sessionTimeoutMs: 600_000, memberId: '', protocolType: 'consumer', protocols }
      const { memberId, generationId } = await client.call(apis.joinGroup, 2, { ...join, rebalanceTimeoutMs: 600_000 })
      const assignments = [{ memberId, assignment: encodeConsumerAssignment([{ topic: 't', partitions: [0] }]) }]
      await client.call(apis.syncGroup, 1, { groupId: 'app', memberId, generationId, assignments })
    }
    await broker.reset()
    assert.deepEqual(broker.engine.topics(), [])
  })
})

it('a transactional producer keeps working across resets of an embedded broker', async () => {
  await using broker = await startBroker({ configs: { 'transaction.state.log.num.partitions': 1 } })
  const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
  const producer = kafka.producer({ transactionalId: 'app' })
  await using _ = { [Symbol.asyncDispose]: () => producer.disconnect() }
  await producer.connect()
  const connected = await broker.snapshot()
  for (const snapshot of [undefined, undefined, connected]) {
    await broker.reset(snapshot)
    await broker.createTopic('t')
    const transaction = await producer.transaction()
    await transaction.send({ topic: 't', messages: [{ value: 'x' }] })
    await transaction.commit()
    assert.deepEqual(await stored(broker), ['x'])
  }
})

it('an open queue applies its topic settings again after a reset to a snapshot that lacks them', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t')
  const snapshot = await broker.snapshot()
  const queue = await broker.queue('t')
  await broker.reset(snapshot)
  await queue.add({ value: 1, delayMs: 60_000 })
  assert.deepEqual(await queue.take(), [])
})

it('a consumer keeps working when the test clock advances between resets of an embedded broker', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t')
  await using app = await withKafkajs(broker)
  for (const value of ['1', '2', '3']) {
    await broker.reset()
    await broker.clock.advance(30 * 86_400_000)
    await broker.produce('t', { value })
    await broker.waitForLag('app')
  }
  assert.deepEqual(app.got, ['1', '2', '3'])
})

it('a share consumer gets a record that was produced between a broker reset and its rejoin', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t')
  const topicId = broker.engine.topicByName('t')!.id
  await using client = await KafkaClient.connect(Number(broker.bootstrap.split(':')[1]))
  const member = { groupId: 'app', memberId: 'AAAAAAAAAAAAAAAAAAAAAQ' }
  const join = () =>
    client.call(apis.shareGroupHeartbeat, 1, { ...member, memberEpoch: 0, subscribedTopicNames: ['t'] })
  await join()
  await broker.produce('t', { value: 'removed' })
  await broker.reset()
  await broker.produce('t', { value: 'new' })
  await join()
  const topics = [{ topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches: [] }] }]
  const limits = { maxWaitMs: 10_000, minBytes: 1, maxBytes: 1000, maxRecords: 10, batchSize: 10 }
  const { responses } = await client.call(apis.shareFetch, 1, {
    ...member,
    ...limits,
    shareSessionEpoch: 0,
    topics,
    forgottenTopicsData: [],
  })
  assert.equal(responses[0]?.partitions[0]?.acquiredRecords.at(-1)?.lastOffset, 1)
})

it('an HTTP request that waits for a job outlasts a broker reset, and gets the next job', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('t')
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{"topic":"t","waitMs":30000}',
  }
  const taking = fetch(`http://${broker.http}/api/v1/groups/app/take`, request)
  await eventually(20_000, 'the take', async () => {
    const info = await broker.withGateway(gateway => queuesOf(gateway).info('app', { topic: 't' }))
    return info.error === 'NONE' && info.hasBegun
  })
  await broker.reset()
  await broker.produce('t', { value: 'new' })
  assert.match(await (await taking).text(), /"value":"new"/)
})

for (const way of ['in the process', 'over frames', 'over plain HTTP']) {
  describe(`an open queue of an embedded broker (${way})`, () => {
    async function start() {
      const broker = await startBroker({ http: true, now: new Date('2030-01-01') })
      const host =
        way === 'in the process' ? broker : connect(broker.http as string, { upgrade: way === 'over frames' })
      return { broker, queue: host.queue, [Symbol.asyncDispose]: () => host.close().then(() => broker.close()) }
    }

    it('keeps its worker and its settings across a reset, but forgets job ids and is no longer paused', async () => {
      await using site = await start()
      const { broker } = site
      const empty = await broker.snapshot()
      const got: unknown[] = []
      const queue = await site.queue('t', { partitions: 2, attempts: 1, deadLetters: 'dlq.t' })
      const opened = await broker.snapshot()
      queue.work(job => Promise.reject(new Error(`job ${job.value}`)), {
        onError: error => void got.push(String(error)),
      })
      const resets = [undefined, opened, empty]
      for (const [value, snapshot] of resets.entries()) {
        await queue.pause()
        await broker.reset(snapshot)
        await broker.reset(snapshot)
        assert.equal(broker.engine.topicByName('t')?.partitions.length, 2)
        await queue.add({ value, id: 'same' })
        await eventually(20_000, 'the dead letter', async () => (await queue.info()).dead === 1)
        assert.deepEqual(await stored(broker, 'dlq.t'), [String(value)])
      }
      assert.deepEqual(
        got,
        resets.map((_, value) => `Error: job ${value}`),
      )
    })

    it('reports no error when a reset happens while a handler runs', async () => {
      await using site = await start()
      const errors: unknown[] = []
      let handled = Promise.withResolvers<unknown>()
      const queue = await site.queue('t', { partitions: 1, onError: error => void errors.push(error) })
      queue.work(job => handled.resolve(job.value))
      for (const value of [1, 2, 3]) {
        handled = Promise.withResolvers()
        await site.broker.produce('t', { value: String(value) })
        assert.equal(await handled.promise, value)
        await site.broker.reset()
      }
      assert.deepEqual(errors, [])
    })

    it('delivers a record that is produced after a reset, although its worker was busy during the reset', async () => {
      await using site = await start()
      const slow = Promise.withResolvers<void>()
      const got = [] as unknown[]
      const queue = await site.queue('t', { partitions: 1, onError: () => {} })
      queue.work(job => got.push(job.value) && slow.promise)
      await queue.add({ value: 1 })
      await until(got, 1)
      await site.broker.reset()
      await site.broker.produce('t', { value: '2' }).finally(slow.resolve)
      await queue.idle({ timeoutMs: 20_000 })
      assert.deepEqual(got, [1, 2])
    })

    it('without a worker is not recreated after a reset until the program uses it', async () => {
      await using site = await start()
      const queue = await site.queue('t', { partitions: 3 })
      const other = await site.queue('t', { group: 'other' })
      await site.broker.reset()
      await site.broker.reset()
      assert.deepEqual(site.broker.engine.topics(), [])
      await Promise.all([queue.add({ value: 1 }), other.add({ value: 2 })])
      assert.deepEqual([(await queue.info()).ready, (await other.info()).ready], [2, 2])
      await site.broker.reset()
      await site.queue('t', { partitions: 1 })
      assert.equal(site.broker.engine.topicByName('t')?.partitions.length, 1)
      await site.broker.deleteTopic('t')
      await assert.rejects(queue.add({ value: 1 }), { code: 'NOT_FOUND' })
    })

    it('refuses to accept a job from before a reset, although a new job has the same offset', async () => {
      await using site = await start()
      const queue = await site.queue('t', { partitions: 1 })
      const take = async () => {
        await site.broker.reset()
        await queue.add({ value: 1 })
        return (await queue.take({ waitMs: 20_000 }))[0]!
      }
      const old = await take()
      const current = await take()
      await assert.rejects(old.accept(), { code: 'LOCK_LOST' })
      await current.accept()
    })
  })
}

describe('a topic after a reset of an embedded broker', () => {
  const clientOf = ({ bootstrap }: EmbeddedBroker) => KafkaClient.connect(Number(bootstrap.split(':')[1]))
  const idOf = (broker: EmbeddedBroker, name = 't') => broker.engine.topicByName(name)?.id

  it('is gone, and gets its former topic id when it is created again', async () => {
    await using broker = await startBroker()
    await using client = await clientOf(broker)
    await broker.createTopic('t')
    const id = idOf(broker)
    const creations = [
      () => broker.createTopic('t'),
      () => client.createTopic('t'),
      () => client.call(apis.metadata, 9, { topics: [{ name: 't' }], allowAutoTopicCreation: true }),
    ]
    for (const create of creations) {
      await broker.reset()
      await broker.reset()
      assert.equal(idOf(broker), undefined)
      await create()
      assert.deepEqual([idOf(broker), await broker.produce('t', { value: 'x' })], [id, [{ partition: 0, offset: 0 }]])
    }
    await broker.deleteTopic('t')
    await broker.createTopic('t')
    assert.notEqual(idOf(broker), id)
  })

  it('is kept with its offsets if a client reads its replies there without a group', async () => {
    await using broker = await startBroker()
    await using client = await clientOf(broker)
    for (const topic of ['t', 'read.reply', 'unread.reply']) {
      await broker.createTopic(topic)
      await broker.produce(topic, { value: 'x' })
    }
    const partitions = [{ partition: 0, fetchOffset: 1, partitionMaxBytes: 1000 }]
    const topics = ['t', 'read.reply'].map(topic => ({ topic, partitions }))
    await client.call(apis.fetch, 12, { maxWaitMs: 0, minBytes: 0, topics })
    await broker.reset()
    assert.deepEqual([idOf(broker), idOf(broker, 'unread.reply')], [undefined, undefined])
    assert.deepEqual(await broker.produce('read.reply', { value: 'y' }), [{ partition: 0, offset: 1 }])
  })

  for (const mayCreate of [true, false]) {
    it(`is ${mayCreate ? '' : 'not '}created for a transaction if auto.create.topics.enable is ${mayCreate}`, async () => {
      const configs = { 'transaction.state.log.num.partitions': 1, 'auto.create.topics.enable': mayCreate }
      await using broker = await startBroker({ configs })
      await using client = await clientOf(broker)
      await broker.createTopic('t', { partitions: 2 })
      await client.call(apis.findCoordinator, 2, { key: 'app', keyType: 1 })
      const init = { transactionalId: 'app', transactionTimeoutMs: 60_000 }
      let producer = { errorCode: -1, producerId: -1, producerEpoch: -1 }
      while (producer.errorCode !== 0) producer = await client.call(apis.initProducerId, 2, init)
      await broker.reset()
      const { resultsByTopicV3AndBelow: results } = await client.call(apis.addPartitionsToTxn, 2, {
        v3AndBelowTransactionalId: 'app',
        v3AndBelowProducerId: producer.producerId,
        v3AndBelowProducerEpoch: producer.producerEpoch,
        v3AndBelowTopics: [{ name: 't', partitions: [1] }],
      })
      assert.equal(results[0]?.resultsByPartition[0]?.partitionErrorCode, mayCreate ? 0 : 3)
      await broker.createTopic('t', { partitions: 2 })
    })
  }

  it('can be created once more with CreateTopics, although it was kept for a running consumer', async () => {
    await using broker = await startBroker()
    await using client = await clientOf(broker)
    const create = async (numPartitions: number, configs: Record<string, string> = {}, validateOnly = false) => {
      const given = Object.entries(configs).map(([name, value]) => ({ name, value }))
      const topics = [{ name: 't', numPartitions, replicationFactor: -1, configs: given, assignments: [] }]
      const response = await client.call(apis.createTopics, 7, { topics, timeoutMs: 10_000, validateOnly })
      return kafkaErrorName(response.topics[0]?.errorCode ?? -1)
    }
    await create(2, { 'max.message.bytes': '200' })
    await using _ = await withKafkajs(broker)
    await broker.reset()
    assert.deepEqual(
      [await create(1), await create(2, { wrong: '1' }), await create(2, {}, true), await create(3), await create(3)],
      ['TOPIC_ALREADY_EXISTS', 'INVALID_CONFIG', 'NONE', 'NONE', 'TOPIC_ALREADY_EXISTS'],
    )
    await broker.produce('t', { value: 'x'.repeat(300) }, { partition: 2 })
  })
})
