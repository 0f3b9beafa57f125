/** Rules as handlers feel them. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Acl, operations, patternTypes, permissions, resourceTypes } from '../../security/acl.ts'
import { apis } from '../../wire/api-keys.ts'
import { type Asker, batchOf, errorIn, testBroker } from '../testing/test-broker.ts'

const authorizer = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'

async function world(configs: Record<string, string> = {}) {
  const made = await testBroker({ 'authorizer.class.name': authorizer, 'super.users': 'User:root', ...configs })
  const change = async (acl: Partial<Acl>, removes = false) => {
    const { TOPIC } = resourceTypes
    const rule = {
      resourceType: TOPIC,
      patternType: patternTypes.LITERAL,
      resourceName: 'orders',
      principal: 'User:a',
      host: '*',
      operation: operations.READ,
      permission: permissions.ALLOW,
      ...acl,
    }
    await made.storage.security.change({
      do: 'changeAcls',
      removals: removes ? [rule] : [],
      additions: removes ? [] : [rule],
    })
  }
  const from: Asker = { principal: 'User:a' }
  const names = async (asker = from) => {
    const { topics } = await made.ask(apis.metadata, 9, { topics: null }, asker)
    return topics.map(({ name }) => name)
  }
  return { ...made, change, from, names }
}

test('an ACL change applies to the next request of every connection', async () => {
  const { storage, change, names } = await world()
  await storage.add('orders')
  await storage.add('other')
  assert.deepEqual(await names(), [])
  await change({ operation: operations.WRITE })
  assert.deepEqual(await names(), ['orders'])
  await change({ operation: operations.WRITE }, true)
  assert.deepEqual(await names(), [])
  assert.deepEqual(await names({ principal: 'User:root' }), ['orders', 'other'])
})

test('an ACL can be limited to one client address', async () => {
  const { storage, change, names } = await world()
  await storage.add('orders')
  await change({ host: '192.0.2.1' })
  assert.deepEqual(await names({ principal: 'User:a', clientHost: '/192.0.2.1' }), ['orders'])
  assert.deepEqual(await names({ principal: 'User:a', clientHost: '/192.0.2.2' }), [])
})

test('allow.everyone.if.no.acl.found opens only the topics that have no ACL', async () => {
  const { storage, change, names } = await world({ 'allow.everyone.if.no.acl.found': 'true' })
  await storage.add('orders')
  await storage.add('other')
  await change({ principal: 'User:b' })
  assert.deepEqual(await names(), ['other'])
})

test('creating the first user turns on ACL checks', async () => {
  const { storage, names } = await world({ 'authorizer.class.name': '' })
  await storage.add('orders')
  assert.deepEqual(await names(), ['orders'])
  const keys = { salt: Buffer.alloc(8), iterations: 4096, storedKey: Buffer.alloc(32), serverKey: Buffer.alloc(32) }
  const credentials = [{ user: 'first', mechanism: 1, ...keys }]
  await storage.security.change({ do: 'changeUsers', removals: [], credentials, isFirst: false })
  assert.deepEqual(await names(), [])
  assert.deepEqual(await names({ principal: 'User:first' }), ['orders'])
})

test('the Write permission on any topic lets a client get an idempotent producer id', async () => {
  const { ask, change, from } = await world()
  const request = { transactionalId: null, transactionTimeoutMs: 0 }
  const init = async () => errorIn(await ask(apis.initProducerId, 4, request, from))
  assert.equal(await init(), 'CLUSTER_AUTHORIZATION_FAILED')
  await change({ operation: operations.WRITE })
  assert.equal(await init(), 'NONE')
  await change({ operation: operations.ALL, resourceName: '*', permission: permissions.DENY })
  assert.equal(await init(), 'CLUSTER_AUTHORIZATION_FAILED')
})

test('a transactional batch needs an ACL on the transactional id as well as on the topic', async () => {
  const { ask, storage, change, from } = await world()
  await storage.add('orders')
  await change({ operation: operations.WRITE })
  const records = batchOf(['x'], { producerId: 1, producerEpoch: 0, baseSequence: 0, transactional: true })
  const topicData = [{ name: 'orders', partitionData: [{ index: 0, records }] }]
  const request = { transactionalId: 't', acks: -1, timeoutMs: 100, topicData }
  const answer = await ask(apis.produce, 9, request, from)
  assert.equal(errorIn(answer.responses[0]?.partitionResponses[0]), 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED')
})

test('creating a topic needs the Create permission on the cluster or on the topic name', async () => {
  const { ask, change, from } = await world()
  const make = async (name: string) => {
    const topics = [{ name, numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }]
    return errorIn((await ask(apis.createTopics, 5, { topics, timeoutMs: 100 }, from)).topics[0])
  }
  const may = { operation: operations.CREATE }
  assert.equal(await make('orders-1'), 'TOPIC_AUTHORIZATION_FAILED')
  await change({ ...may, patternType: patternTypes.PREFIXED, resourceName: 'orders-' })
  assert.deepEqual([await make('orders-1'), await make('other')], ['NONE', 'TOPIC_AUTHORIZATION_FAILED'])
  await change({ ...may, resourceType: resourceTypes.CLUSTER, resourceName: 'kafka-cluster' })
  assert.equal(await make('other'), 'NONE')
})

test('tidelog.http.address is the only broker config that a client can describe without an ACL', async () => {
  const { ask, storage, from } = await world()
  const describe = async (configurationKeys: string[] | null) => {
    const resources = [{ resourceType: 4, resourceName: String(storage.nodeId), configurationKeys }]
    const [result] = (await ask(apis.describeConfigs, 1, { resources }, from)).results
    return [errorIn(result), ...(result?.configs ?? []).map(({ name }) => name)]
  }
  assert.deepEqual(await describe(['tidelog.http.address']), ['NONE', 'tidelog.http.address'])
  for (const keys of [null, [], ['super.users'], ['tidelog.http.address', 'super.users']]) {
    assert.deepEqual(await describe(keys), ['CLUSTER_AUTHORIZATION_FAILED'])
  }
})

const onCluster = { resourceType: resourceTypes.CLUSTER, resourceName: 'kafka-cluster' }

test('the Create permission on the cluster lets a producer auto-create its topic', async () => {
  const { ask, change, from } = await world()
  const errorOfTopic = async () => {
    const request = { topics: [{ name: 'orders' }], allowAutoTopicCreation: true }
    return errorIn((await ask(apis.metadata, 9, request, from)).topics[0])
  }
  await change({ operation: operations.WRITE })
  assert.equal(await errorOfTopic(), 'TOPIC_AUTHORIZATION_FAILED')
  await change({ ...onCluster, operation: operations.CREATE })
  assert.equal(await errorOfTopic(), 'NONE')
})

test('the ClusterAction permission allows OffsetForLeaderEpoch without an ACL on the topic', async () => {
  const { ask, storage, change, from } = await world()
  await storage.add('orders')
  const topics = [{ topic: 'orders', partitions: [{ partition: 0, currentLeaderEpoch: -1, leaderEpoch: 0 }] }]
  const endOfEpoch = async () =>
    errorIn((await ask(apis.offsetForLeaderEpoch, 4, { topics }, from)).topics[0]?.partitions[0])
  assert.equal(await endOfEpoch(), 'TOPIC_AUTHORIZATION_FAILED')
  await change({ ...onCluster, operation: operations.CLUSTER_ACTION })
  assert.equal(await endOfEpoch(), 'NONE')
})

test('DeleteTopics reports a missing topic as unknown to a client that has only the Describe permission', async () => {
  const { ask, storage, change, from } = await world()
  const remove = async () =>
    errorIn((await ask(apis.deleteTopics, 4, { topicNames: ['orders'], timeoutMs: 100 }, from)).responses[0])
  assert.equal(await remove(), 'TOPIC_AUTHORIZATION_FAILED')
  await change({ operation: operations.DESCRIBE })
  assert.equal(await remove(), 'UNKNOWN_TOPIC_OR_PARTITION')
  await storage.add('orders')
  assert.equal(await remove(), 'TOPIC_AUTHORIZATION_FAILED')
})
