import assert from 'node:assert/strict'
import { test } from 'node:test'
import { emptyRope, sliceRope } from '../../base/rope.ts'
import { queuesOf } from '../../services/queues/service.ts'
import { TextService } from '../../services/text/text-service.ts'
import { apis } from '../../wire/api-keys.ts'
import { encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { batchOf, errorIn, testBroker, testConnection } from '../testing/test-broker.ts'
import { ClientQuotas } from './client-quotas.ts'

type Entity = Partial<Record<'user' | 'client-id' | 'ip', string | null>>

const window = { samples: 11, sampleMs: 1000 }

async function world() {
  const made = await testBroker()
  const { ask, storage, clock, broker } = made
  const set = async (entity: Entity, value: number | null, key = 'producer_byte_rate') => {
    const named = Object.entries(entity).map(([entityType, entityName]) => ({ entityType, entityName }))
    const ops = [{ key, value: value ?? 0, remove: value === null }]
    const { entries } = await ask(apis.alterClientQuotas, 1, { entries: [{ entity: named, ops }], validateOnly: false })
    return errorIn(entries[0])
  }
  const describe = async (
    components: { entityType: string; matchType: number; match: string | null }[],
    strict = false,
  ) => {
    const { entries } = await ask(apis.describeClientQuotas, 1, { components, strict })
    return (entries ?? []).map(({ entity, values }) => [
      ...entity.map(({ entityType, entityName }) => `${entityType}=${entityName}`),
      ...values.map(({ value }) => value),
    ])
  }
  const quotas = new ClientQuotas(storage.security, clock, { rates: window, changes: window })
  const charge = (principal: string, clientId: string, amount: number) =>
    quotas.charge('producer_byte_rate', { principal: `User:${principal}`, clientId }, amount)
  return { ...made, broker, quotas, set, describe, charge }
}

test('quotas are set, listed by filters and removed', async () => {
  const { set, describe } = await world()
  assert.equal(await set({ user: 'a', 'client-id': 'c' }, 1), 'NONE')
  assert.equal(await set({ user: 'a' }, 2), 'NONE')
  assert.equal(await set({ 'client-id': null }, 3), 'NONE')
  assert.deepEqual(await describe([]), [
    ['user=a', 'client-id=c', 1],
    ['user=a', 2],
    ['client-id=null', 3],
  ])
  const ofA = { entityType: 'user', matchType: 0, match: 'a' }
  assert.deepEqual(await describe([ofA], true), [['user=a', 2]])
  assert.deepEqual(await describe([{ entityType: 'client-id', matchType: 1, match: null }]), [['client-id=null', 3]])
  assert.equal((await describe([{ entityType: 'client-id', matchType: 2, match: null }])).length, 2)
  assert.equal(await set({ user: 'a' }, null), 'NONE')
  assert.deepEqual(await describe([ofA], true), [])
})

test('a quota with an invalid entity, key or value is refused', async () => {
  const { set } = await world()
  assert.equal(await set({}, 1), 'INVALID_REQUEST')
  assert.equal(await set({ user: 'a' }, 0), 'INVALID_REQUEST')
  assert.equal(await set({ user: 'a' }, 1.5), 'INVALID_REQUEST')
  assert.equal(await set({ user: 'a' }, 1, 'nonsense'), 'INVALID_REQUEST')
  assert.equal(await set({ user: 'a' }, null, 'nonsense'), 'NONE')
  assert.equal(await set({ user: 'a' }, 1, 'connection_creation_rate'), 'INVALID_REQUEST')
  assert.equal(await set({ ip: '192.0.2.1' }, 1, 'controller_mutation_rate'), 'INVALID_REQUEST')
  assert.equal(await set({ ip: 'somewhere' }, 1, 'connection_creation_rate'), 'INVALID_REQUEST')
  assert.equal(await set({ ip: '0:0:0:0:0:0:0:1' }, 1, 'connection_creation_rate'), 'INVALID_REQUEST')
  assert.equal(await set({ ip: '::1' }, 1, 'connection_creation_rate'), 'NONE')
  assert.equal(await set({ user: 'a' }, 0.5, 'controller_mutation_rate'), 'NONE')
})

test('the most specific quota applies, and a default quota is counted separately for each user', async () => {
  const { set, charge } = await world()
  await set({ user: null }, 100)
  await set({ user: 'a' }, 1_000)
  await set({ user: 'a', 'client-id': 'quick' }, 1_000_000)
  // Ten seconds are allowed at once: 1000 bytes of the default.
  assert.deepEqual([charge('b', 'x', 1_100), charge('c', 'x', 1_000)], [1_000, 0])
  assert.deepEqual([charge('a', 'x', 11_000), charge('a', 'y', 1_000), charge('a', 'quick', 11_000)], [1_000, 2_000, 0])
})

test('a client that waits out its throttle time is no longer throttled', async () => {
  const { set, charge, clock } = await world()
  await set({ user: 'a' }, 100)
  assert.equal(charge('a', '', 2_000), 10_000)
  await clock.run(11_000)
  assert.equal(charge('a', '', 100), 0)
})

test('a producer over its quota gets a response, and its connection is muted', async () => {
  const { ask, broker, storage, set } = await world()
  await storage.add('orders')
  const produce = async (acks: number) => {
    const topicData = [{ name: 'orders', partitionData: [{ index: 0, records: batchOf(['x'.repeat(2_000)]) }] }]
    const request = { transactionalId: null, acks, timeoutMs: 100, topicData }
    const whole = encodeRequest(apis.produce, 9, { correlationId: 1, clientId: 'c' }, request)
    return broker.handle(sliceRope(whole, frameLengthBytes, whole.length), testConnection)
  }
  assert.equal((await produce(1))?.throttleMs, undefined)
  await set({ 'client-id': 'c' }, 100)
  const { throttleMs = 0 } = (await produce(1)) ?? {}
  assert.ok(throttleMs > 10_000 && throttleMs < 15_000, String(throttleMs))
  const fetched = await ask(apis.fetch, 12, { maxWaitMs: 0, minBytes: 0, topics: [] })
  assert.equal(fetched.throttleTimeMs, 0, 'a producer may still read')
  await set({ 'client-id': 'a client' }, 1, 'consumer_byte_rate')
  assert.ok((await ask(apis.fetch, 12, { maxWaitMs: 0, minBytes: 0, topics: [] })).throttleTimeMs > 0)
  const silent = await produce(0)
  assert.deepEqual([silent?.length, silent?.throttleMs], [emptyRope.length, 30_000])
})

test('a text protocol client over its quota waits before its next command', async () => {
  const { broker, storage, clock, set } = await world()
  await storage.add('orders')
  await set({ user: 'a' }, 100)
  const deps = {
    clock,
    nodeId: storage.nodeId,
    clusterId: storage.clusterId,
    raft: () => ({}) as never,
    address: () => '',
  }
  const text = new TextService({ gateway: broker.ownGateway('User:cursors'), ...deps })
  const client = broker.gateway('User:a')
  const put = (payload: string) => text.run({ do: 'put', topic: 'orders', payload }, client)
  assert.equal((await put('x'.repeat(1_500))).text, 'OK')
  let isAnswered = false
  const second = put('y').then(() => {
    isAnswered = true
  })
  await clock.run(4_900)
  assert.equal(isAnswered, false)
  await clock.run(100)
  await second
  await text.close()
})

test('a client over its controller_mutation_rate is refused, or only throttled in old API versions', async () => {
  const { ask, clock, set } = await world()
  await set({ user: 'ANONYMOUS' }, 1, 'controller_mutation_rate')
  const create = async (name: string, version: number, partitions = 10) => {
    const topic = { name, numPartitions: partitions, replicationFactor: -1, assignments: [], configs: [] }
    const { topics, throttleTimeMs } = await ask(apis.createTopics, version, { topics: [topic], timeoutMs: 1_000 })
    return [errorIn(topics[0]), throttleTimeMs]
  }
  const remove = async (name: string, version: number) => {
    const named = version < 6 ? { topicNames: [name] } : { topics: [{ name }] }
    const { responses, throttleTimeMs } = await ask(apis.deleteTopics, version, { ...named, timeoutMs: 1_000 })
    return [errorIn(responses[0]), throttleTimeMs]
  }
  // Eleven are saved up, and the second request may overdraw them.
  assert.deepEqual(await create('a', 7), ['NONE', 0])
  assert.deepEqual(await create('b', 7), ['NONE', 0])
  assert.deepEqual(await create('c', 7), ['THROTTLING_QUOTA_EXCEEDED', 9_000])
  assert.deepEqual(await remove('a', 6), ['THROTTLING_QUOTA_EXCEEDED', 9_000])
  assert.deepEqual(await create('d', 5, 1), ['NONE', 10_000])
  const growth = { topics: [{ name: 'a', count: 12, assignments: null }], timeoutMs: 1_000, validateOnly: false }
  const { results } = await ask(apis.createPartitions, 3, growth)
  assert.equal(errorIn(results[0]), 'THROTTLING_QUOTA_EXCEEDED')
  await clock.run(10_000)
  assert.deepEqual(await remove('a', 6), ['NONE', 0])
  // Made by being asked for.
  const asked = await ask(apis.metadata, 9, { topics: [{ name: 'e' }], allowAutoTopicCreation: true })
  assert.deepEqual([errorIn(asked.topics[0]), asked.throttleTimeMs], ['NONE', 11_000])
})

test('connection_creation_rate limits the new connections of each IP address separately', async () => {
  const { set, quotas, clock } = await world()
  await set({ ip: null }, 1, 'connection_creation_rate')
  await set({ ip: '192.0.2.9' }, 100, 'connection_creation_rate')
  const open = (address: string, count: number) =>
    Array.from({ length: count }, () => quotas.holdMs(address)).filter(holdMs => holdMs === 0).length
  assert.deepEqual([open('192.0.2.1', 50), open('192.0.2.2', 5), open('192.0.2.9', 50)], [10, 5, 50])
  assert.equal(quotas.holdMs('192.0.2.1'), 1_000)
  await clock.run(11_000)
  assert.equal(open('192.0.2.1', 50), 10)
})

test('a produce quota that is used up over the Kafka protocol also throttles writes over other protocols', async () => {
  const { set, ask, broker, clock } = await world()
  await ask(apis.createTopics, 7, {
    topics: [{ name: 't', numPartitions: 1, replicationFactor: -1, assignments: [], configs: [] }],
    timeoutMs: 1_000,
  })
  await set({ user: 'ANONYMOUS' }, 1_000)
  const gateway = () => broker.gateway('User:ANONYMOUS')
  const writing = () => gateway().owedMs(['producer_byte_rate', 'request_percentage'])
  assert.equal(writing(), 0)
  await ask(apis.produce, 9, {
    transactionalId: null,
    acks: -1,
    timeoutMs: 1_000,
    topicData: [{ name: 't', partitionData: [{ index: 0, records: batchOf(['x'.repeat(14_000)]) }] }],
  })
  const owedMs = writing()
  assert.ok(owedMs > 4_000 && owedMs < 5_000, `${owedMs}`)
  assert.equal(broker.gateway('User:another').owedMs(['producer_byte_rate']), 0)
  // So whoever reads metrics, as the same nobody, is not kept waiting by what others write.
  assert.equal(gateway().owedMs(['consumer_byte_rate', 'request_percentage']), 0)
  assert.equal(gateway().quiet(['consumer_byte_rate', 'request_percentage']), null)
  await clock.run(11_000)
  assert.equal(writing(), 0)
  // Of the event loop.
  await set({ user: 'ANONYMOUS' }, 1, 'request_percentage')
  gateway().charge('request_percentage', 200)
  assert.equal(writing(), 10_000)
})

test("a quota for an alternative spelling of a certificate's principal overrides the default quota", async () => {
  const { set, ask, broker, storage } = await world()
  await storage.add('t')
  await set({ user: null }, 1e9)
  await set({ user: 'emailAddress=a@b' }, 1)
  const throttleOf = async (alias?: string) => {
    const topicData = [{ name: 't', partitionData: [{ index: 0, records: batchOf(['x'.repeat(100)]) }] }]
    const response = await ask(apis.produce, 9, { acks: 1, timeoutMs: 1000, topicData }, { principal: 'User:a', alias })
    return response.throttleTimeMs
  }
  assert.equal(await throttleOf(), 0)
  assert.ok((await throttleOf('User:emailAddress=a@b')) > 0)
  assert.equal(broker.gateway('User:a').owedMs(['producer_byte_rate']), 0)
  assert.ok(broker.gateway('User:a', '', { alias: 'User:emailAddress=a@b' }).owedMs(['producer_byte_rate']) > 0)
})

test("taking jobs from a queue counts toward the client's consumer_byte_rate quota", async () => {
  const { set, storage, broker } = await world()
  await storage.add('jobs')
  await set({ user: 'ada' }, 1_000, 'consumer_byte_rate')
  const gateway = broker.gateway('User:ada')
  const take = async () => {
    const taken = await queuesOf(gateway).take({ groupId: 'workers', topic: 'jobs' })
    return [taken.error === 'NONE' && taken.records.length, Math.round(gateway.owedMs(['consumer_byte_rate']) / 1000)]
  }
  assert.deepEqual(await take(), [0, 0])
  await gateway.produce('jobs', 0, [{ value: Buffer.alloc(14_000) }])
  assert.deepEqual(await take(), [1, 4])
  assert.equal(broker.gateway('User:another').owedMs(['consumer_byte_rate']), 0)
})

test('DescribeClientQuotas returns UNSUPPORTED_VERSION for an unknown entity type, as Kafka does', async () => {
  const { ask } = await testBroker()
  const components = [{ entityType: 'team', matchType: 0, match: 'shop' }]
  assert.equal(errorIn(await ask(apis.describeClientQuotas, 1, { components, strict: false })), 'UNSUPPORTED_VERSION')
})
