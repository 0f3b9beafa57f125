import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type LeaderEpoch, type NodeId, noTopicId, type TopicId } from '../../base/ids.ts'
import { apis } from '../../wire/api-keys.ts'
import { type MetadataRequest, operationsNotAsked } from '../../wire/messages/metadata.ts'
import { versionsOf } from '../../wire/messages/schema.ts'
import { answerTo } from '../testing/group-client.ts'
import { apart, errorIn, type TestBroker, testBroker } from '../testing/test-broker.ts'

const api = apis.metadata
const named = (...names: string[]) => names.map(name => ({ name }))

async function topicsOf({ ask }: TestBroker, version: number, topics: { name: string }[] | null) {
  return (await ask(api, version, { topics })).topics
}

for (const version of versionsOf(api.request)) {
  test(`Metadata ${version} returns the broker, the cluster id and a topic with its partitions`, async () => {
    const { ask, storage } = await testBroker({ 'broker.rack': 'cellar' })
    const { id, partitions } = await storage.add('t', 2)
    partitions[1]!.leaderEpoch = 4 as LeaderEpoch
    const answer = await ask(api, version, { topics: named('t') })
    const rack = version >= 1 ? 'cellar' : null
    assert.deepEqual(answer.brokers, [{ nodeId: 1, host: 'broker.example', port: 19092, rack }])
    assert.equal(answer.clusterId, version >= 2 ? storage.clusterId : null)
    assert.equal(answer.controllerId, version >= 1 ? 1 : -1)
    assert.equal(answer.errorCode, 0)
    const partition = { errorCode: 0, leaderId: 1, replicaNodes: [1], isrNodes: [1], offlineReplicas: [] }
    const epoch = (leaderEpoch: number) => (version >= 7 ? leaderEpoch : -1)
    assert.deepEqual(answer.topics, [
      {
        errorCode: 0,
        name: 't',
        topicId: version >= 10 ? id : noTopicId,
        isInternal: false,
        partitions: [
          { partitionIndex: 0, leaderEpoch: epoch(0), ...partition },
          { partitionIndex: 1, leaderEpoch: epoch(4), ...partition },
        ],
        topicAuthorizedOperations: operationsNotAsked,
      },
    ])
  })

  test(`Metadata ${version} returns all topics for a null topic list (in version 0, for an empty one)`, async () => {
    const broker = await testBroker()
    await broker.storage.add('b')
    await broker.storage.add('a')
    const none = (await topicsOf(broker, version, [])).map(({ name }) => name)
    assert.deepEqual(none, version === 0 ? ['a', 'b'] : [])
    if (version === 0) return
    const all = (await topicsOf(broker, version, null)).map(({ name }) => name)
    assert.deepEqual(all, ['a', 'b'])
  })

  test(`Metadata ${version} auto-creates a topic and returns its leaders`, async () => {
    const { ask, storage } = await testBroker({ 'num.partitions': '3' })
    const answer = await ask(api, version, { topics: named('new') })
    assert.equal(errorIn(answer.topics[0]), 'NONE')
    assert.deepEqual(
      answer.topics[0]?.partitions.map(({ leaderId }) => leaderId),
      [1, 1, 1],
    )
    assert.equal(storage.topicByName('new')?.partitions.length, 3)
    assert.deepEqual(storage.created, [{ name: 'new', partitions: 3, replicationFactor: 1, configs: new Map() }])
  })

  test(`Metadata ${version} looks up topics by id only if the version is 12 or later`, async () => {
    const { ask, storage } = await testBroker()
    const { id } = await storage.add('t')
    if (version < 10) {
      // These versions have no field for the id, so the name alone selects the topic.
      await storage.add('other')
      const { topics } = await ask(api, version, { topics: [{ topicId: id, name: 'other' }] })
      assert.deepEqual(
        topics.map(topic => [errorIn(topic), topic.name, topic.topicId]),
        [['NONE', 'other', noTopicId]],
      )
      return
    }
    const unknown = 'b'.repeat(32) as TopicId
    const answer = await ask(api, version, {
      topics: [
        { topicId: id, name: null },
        { topicId: unknown, name: null },
      ],
    })
    const told = answer.topics.map(topic => [errorIn(topic), topic.name, topic.topicId])
    if (version < 12) {
      assert.deepEqual(told, [
        ['INVALID_REQUEST', '', id],
        ['INVALID_REQUEST', '', unknown],
      ])
    } else {
      assert.deepEqual(told, [
        ['NONE', 't', id],
        ['UNKNOWN_TOPIC_ID', null, unknown],
      ])
    }
    const nameless = await ask(api, version, { topics: [{ name: null }] })
    assert.equal(errorIn(nameless.topics[0]), 'INVALID_REQUEST')
  })
}

test('a topic is auto-created only if both the client and the broker allow it', async () => {
  const ask = async (set: Record<string, string>, allowAutoTopicCreation: boolean) => {
    const broker = await testBroker(set)
    const answer = await broker.ask(api, 12, { topics: named('new'), allowAutoTopicCreation })
    return [errorIn(answer.topics[0]), broker.storage.created.length]
  }
  assert.deepEqual(await ask({}, true), ['NONE', 1])
  assert.deepEqual(await ask({}, false), ['UNKNOWN_TOPIC_OR_PARTITION', 0])
  assert.deepEqual(await ask({ 'auto.create.topics.enable': 'false' }, true), ['UNKNOWN_TOPIC_OR_PARTITION', 0])
})

test('an invalid topic name is refused and never auto-created', async () => {
  const broker = await testBroker()
  await broker.storage.add('a_b')
  const bad = ['', '.', '..', '../../etc/passwd', 'a/b', '%2e', 'nul\0', 'x'.repeat(250), 'a.b', '__cluster_metadata']
  for (const topic of await topicsOf(broker, 12, named(...bad))) {
    assert.equal(errorIn(topic), 'INVALID_TOPIC_EXCEPTION', String(topic.name))
  }
  const two = await topicsOf(broker, 12, named('c.d', 'c_d'))
  assert.deepEqual(two.map(errorIn), ['NONE', 'INVALID_TOPIC_EXCEPTION'])
  assert.deepEqual(
    broker.storage.created.map(({ name }) => name),
    ['c.d'],
  )
})

test('concurrent requests that auto-create a topic get the same topic', async () => {
  const broker = apart(await testBroker())
  const { promise, resolve } = Promise.withResolvers<void>()
  broker.storage.creating = promise
  const answers = [topicsOf(broker, 12, named('new')), topicsOf(broker, 12, named('new'))]
  await broker.clock.run(100)
  resolve()
  const [first, second] = await Promise.all(answers)
  assert.equal(errorIn(first?.[0]), 'NONE')
  assert.deepEqual(first, second)
  assert.equal(broker.storage.created.length, 1)
})

test('a topic that is not auto-created in time is reported as unknown, so that clients retry', async () => {
  const broker = await testBroker()
  const timers = broker.clock.pendingTimers
  const { promise, resolve } = Promise.withResolvers<void>()
  broker.storage.creating = promise
  const answer = topicsOf(broker, 12, named('new'))
  await broker.clock.run(5_000)
  assert.equal(errorIn((await answer)[0]), 'UNKNOWN_TOPIC_OR_PARTITION')
  resolve()
  await broker.clock.run(0)
  assert.equal(errorIn((await topicsOf(broker, 12, named('new')))[0]), 'NONE')
  assert.equal(broker.clock.pendingTimers, timers)
})

test('Metadata returns the existing topic if another node wins the race to auto-create it', async () => {
  const broker = await testBroker()
  const { promise, resolve } = Promise.withResolvers<void>()
  broker.storage.creating = promise
  const answer = topicsOf(broker, 12, named('new'))
  await broker.clock.run(1)
  await broker.storage.add('new', 7)
  resolve()
  assert.equal((await answer)[0]?.partitions.length, 7)
})

test('Metadata returns a permanent auto-creation error as it is, and a transient one as an unknown topic', async () => {
  const broker = await testBroker()
  broker.storage.createRefusal = { error: 'INVALID_REPLICATION_FACTOR', message: 'too many' }
  assert.equal(errorIn((await topicsOf(broker, 12, named('new')))[0]), 'INVALID_REPLICATION_FACTOR')
  broker.storage.createRefusal = { error: 'KAFKA_STORAGE_ERROR', message: 'disk full' }
  assert.equal(errorIn((await topicsOf(broker, 12, named('new')))[0]), 'UNKNOWN_TOPIC_OR_PARTITION')
})

test('Metadata returns a topic once even if the request names it twice', async () => {
  const broker = await testBroker()
  const topics = await topicsOf(broker, 12, named('a', 'b', 'a'))
  assert.deepEqual(
    topics.map(({ name }) => name),
    ['a', 'b'],
  )
})

test('one Metadata request auto-creates at most 1,000 topics, and reports the rest as unknown', async () => {
  const broker = await testBroker()
  const names = Array.from({ length: 1_002 }, (_, i) => `t${i}`)
  const topics = await topicsOf(broker, 12, named(...names))
  assert.equal(topics.filter(topic => errorIn(topic) === 'NONE').length, 1_000)
  assert.equal(errorIn(topics[1_001]), 'UNKNOWN_TOPIC_OR_PARTITION')
})

test('Metadata returns the authorized operations on request', async () => {
  const { ask, storage } = await testBroker()
  await storage.add('t')
  const request: Partial<MetadataRequest> = { includeTopicAuthorizedOperations: true }
  // Of a topic that does not exist, too, and of one that never can.
  const more = { ...request, allowAutoTopicCreation: false, includeClusterAuthorizedOperations: true }
  const answer = await ask(api, 8, { ...more, topics: named('t', 'nothing', 'a/b') })
  const operations = answer.topics.map(topic => topic.topicAuthorizedOperations)
  assert.deepEqual(operations, Array(3).fill(0b1101_1111_1000))
  assert.equal(answer.clusterAuthorizedOperations, 0b1_1111_1010_0000)
})

test('a partition without a leader is reported with LEADER_NOT_AVAILABLE', async () => {
  const { ask, storage } = await testBroker()
  ;(await storage.add('t')).partitions[0]!.leader = -1 as NodeId
  const answer = await ask(api, 12, { topics: named('t') })
  assert.equal(errorIn(answer.topics[0]?.partitions[0]), 'LEADER_NOT_AVAILABLE')
})

for (const [name, config] of [
  ['__consumer_offsets', 'offsets.topic.num.partitions'],
  ['__transaction_state', 'transaction.state.log.num.partitions'],
] as const) {
  test(`Metadata auto-creates ${name} with its configured partition count`, async () => {
    const broker = await testBroker({ [config]: '7' })
    const ask = async (allowAutoTopicCreation: boolean) => {
      const { topics } = await answerTo(broker, broker.ask(api, 12, { topics: named(name), allowAutoTopicCreation }))
      return topics.map(topic => [errorIn(topic), topic.isInternal, topic.partitions.length])
    }
    assert.deepEqual(await ask(false), [['UNKNOWN_TOPIC_OR_PARTITION', true, 0]])
    assert.deepEqual(await ask(true), [['NONE', true, 7]])
  })
}
