import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { GroupShard } from '../../coordinator/groups/shard.ts'
import { apis } from '../../wire/api-keys.ts'
import { resourceTypes } from '../admin/config-resources.ts'
import { errorIn, settle, type TestBroker, type TestClient, testBroker } from '../testing/test-broker.ts'

const namesOf = (count: number) => Array.from({ length: count }, (_, i) => `t${i}`)

const creation = (names: readonly string[], numPartitions = 1) => ({
  topics: names.map(name => ({ name, numPartitions, replicationFactor: 1, assignments: [], configs: [] })),
  timeoutMs: 60_000,
})

function configure({ ask }: TestClient, names: readonly string[], value: string) {
  const configs = [{ name: 'retention.ms', configOperation: 0, value }]
  const resources = names.map(resourceName => ({ resourceType: resourceTypes.topic, resourceName, configs }))
  return ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
}

/** Fires the timers without a delay, on which long work waits between its turns. */
async function inTurns<T>({ clock }: TestBroker, work: Promise<T>): Promise<T> {
  let isDone = false
  const done = work.finally(() => (isDone = true))
  while (!isDone) await clock.run(0)
  return done
}

test('an admin request about 200 topics has at most 64 metadata changes in flight at a time', async () => {
  const broker = await testBroker()
  const { metadata } = broker.storage
  const { node } = broker.storage.real as unknown as { node: { propose(...all: unknown[]): Promise<unknown> } }
  const propose = node.propose.bind(node)
  let inFlight = 0
  let most = 0
  node.propose = (...all) => {
    most = Math.max(most, ++inFlight)
    return propose(...all).finally(() => inFlight--)
  }
  const names = namesOf(200)
  const growth = {
    topics: names.map(name => ({ name, count: 2, assignments: null })),
    timeoutMs: 60_000,
    validateOnly: false,
  }
  for (const request of [
    async () => (await broker.ask(apis.createTopics, 7, creation(names))).topics,
    async () => (await broker.ask(apis.createPartitions, 3, growth)).results,
    async () => (await configure(broker, names, '1000')).responses,
    async () => (await broker.ask(apis.deleteTopics, 5, { topicNames: names, timeoutMs: 60_000 })).responses,
  ]) {
    most = 0
    const results = await inTurns<readonly { errorCode: number }[]>(broker, request())
    assert.deepEqual(results.map(errorIn), Array(200).fill('NONE'))
    assert.equal(most, 64)
  }
  assert.equal(metadata.current?.byName.size, 0)
})

test('CreateTopics creates fewer topics concurrently when each has many partitions', async () => {
  const broker = await testBroker()
  broker.storage.stallDisk()
  void broker.ask(apis.createTopics, 7, creation(namesOf(20), 250))
  await settle()
  assert.equal(broker.storage.created.length, 2)
})

test('a small CreateTopics does not wait for a large one from another connection to finish', async () => {
  const broker = await testBroker()
  const large = broker.ask(apis.createTopics, 7, creation(namesOf(200)))
  const small = broker.ask(apis.createTopics, 7, creation(['small']), {})
  await inTurns(broker, Promise.all([large, small]))
  const place = broker.storage.created.findIndex(({ name }) => name === 'small')
  assert.equal(place, 65)
})

test('a config change is applied after an earlier change to 100 topics from the same connection', async () => {
  const broker = await testBroker()
  const names = namesOf(100)
  for (const name of names) await broker.storage.add(name)
  await inTurns(broker, Promise.all([configure(broker, names, '1000'), configure(broker, ['t99'], '2000')]))
  assert.equal(broker.storage.topicByName('t99')?.settings.retentionMs, 2000)
})

test("Metadata does not auto-create a topic that the connection's pending CreateTopics includes", async () => {
  const broker = await testBroker()
  const large = broker.ask(apis.createTopics, 7, creation(namesOf(100), 2))
  const asked = broker.ask(apis.metadata, 4, { topics: [{ name: 't99' }], allowAutoTopicCreation: true })
  await inTurns(broker, Promise.all([large, asked]))
  assert.equal(broker.storage.topicByName('t99')?.partitions.length, 2)
})

test("a large CreateTopics returns at the client's timeout, and starts no more creations after that", async () => {
  const broker = await testBroker()
  const resume = broker.storage.stallDisk()
  let isAnswered = false
  const asked = broker.ask(apis.createTopics, 7, creation(namesOf(100))).finally(() => (isAnswered = true))
  await broker.clock.run(59_999)
  assert.equal(isAnswered, false)
  await broker.clock.run(1)
  assert.deepEqual((await asked).topics.map(errorIn), Array(100).fill('REQUEST_TIMED_OUT'))
  resume()
  const { topics } = await inTurns(broker, broker.ask(apis.createTopics, 7, creation(['next'])))
  assert.deepEqual(topics.map(errorIn), ['NONE'])
  assert.equal(broker.storage.created.length, 65)
})

test('a CreateTopics with a timeout of 0 goes on creating its topics after it has responded', async () => {
  const broker = await testBroker()
  const resume = broker.storage.stallDisk()
  const asked = broker.ask(apis.createTopics, 7, { ...creation(namesOf(100)), timeoutMs: 0 })
  await broker.clock.run(5_000)
  await asked
  resume()
  await inTurns(broker, broker.ask(apis.createTopics, 7, creation(['next'])))
  assert.equal(broker.storage.topics().length, 101)
})

test('a metadata change that times out in CreateTopics fails only its own topic', async () => {
  const broker = await testBroker()
  const create = broker.storage.createTopic.bind(broker.storage)
  broker.storage.createTopic = spec =>
    spec.name === 't1' ? Promise.reject(new TidelogError('TIMED_OUT', 'no quorum')) : create(spec)
  const { topics } = await broker.ask(apis.createTopics, 7, creation(namesOf(3)))
  assert.deepEqual(topics.map(errorIn), ['NONE', 'REQUEST_TIMED_OUT', 'NONE'])
})

test('deleting 100 topics removes their committed offsets without scanning the groups once per topic', async t => {
  const broker = await testBroker()
  const names = namesOf(100)
  await inTurns(broker, broker.ask(apis.createTopics, 7, creation([...names, 'kept'])))
  const commit = async (groupId: string, name: string) => {
    const topics = [{ name, partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }] }]
    const response = await inTurns(broker, broker.ask(apis.offsetCommit, 7, { groupId, memberId: '', topics }))
    assert.equal(response.topics[0]!.partitions[0]!.errorCode, 0)
  }
  for (const name of ['t0', 't99', 'kept']) await commit(`of-${name}`, name)
  const steps = t.mock.method(GroupShard.prototype, 'tell')
  await inTurns(broker, broker.ask(apis.deleteTopics, 5, { topicNames: names, timeoutMs: 60_000 }))
  await broker.clock.run(2000)
  const { groups } = await inTurns(broker, broker.ask(apis.listGroups, 2, {}))
  assert.deepEqual([groups.map(({ groupId }) => groupId), steps.mock.callCount() <= 3], [['of-kept'], true])
})
