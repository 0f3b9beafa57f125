import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import { apis } from '../../wire/api-keys.ts'
import { ScriptedBrokers } from '../testing/scripted-brokers.ts'
import { batchOf, clientOf, errorIn, settle, type TestClient, testBroker } from '../testing/test-broker.ts'
import { peerConnection } from './context.ts'
import { type Overlap, overlaps, RequestOrder, RequestOrders } from './request-order.ts'

const produceRequest = (value: string, acks = -1) => ({
  transactionalId: null,
  acks,
  timeoutMs: 30_000,
  topicData: [{ name: 't', partitionData: [{ index: 0, records: batchOf([value]) }] }],
})
const produce = async ({ ask }: TestClient, value: string) =>
  errorIn((await ask(apis.produce, 9, produceRequest(value))).responses[0]?.partitionResponses[0])
const metadata = ({ ask }: TestClient) => ask(apis.metadata, 12, { topics: [] })

test('the requests of a connection start in order, and run concurrently only if their APIs allow it', async () => {
  const overlap = fc.constantFrom<Overlap>('ordered', 'pipelined', 'reads', 'waits', 'polls')
  const request = fc.record({ overlap, arrives: fc.nat(6), takes: fc.nat(12), news: fc.option(fc.nat(12)) })
  const waitsFor = {
    ordered: ['ordered', 'pipelined', 'reads'],
    pipelined: ['ordered', 'reads'],
    reads: ['ordered', 'pipelined'],
    waits: ['ordered', 'pipelined', 'reads'],
    polls: ['ordered', 'reads'],
  }
  const steps = async (count: number) => {
    for (let i = 0; i < count; i++) await null
  }
  await fc.assert(
    fc.asyncProperty(fc.array(request, { maxLength: 12 }), async requests => {
      const order = new RequestOrder()
      const running = new Map<number, Overlap>()
      const started: number[] = []
      const overlapping: number[] = []
      const run = async (number: number, { overlap, takes, news }: (typeof requests)[number]) => {
        const fails = news === 0
        const turn = order.enter(overlap, news === null ? null : fails ? Promise.reject(new Error()) : steps(news))
        try {
          if (turn !== null) await turn
        } catch {
          assert.ok(fails)
        }
        started.push(number)
        if ([...running.values()].some(other => waitsFor[overlap].includes(other))) overlapping.push(number)
        running.set(number, overlap)
        // A join or a long poll may wait for ever.
        if (overlap === 'waits' || overlap === 'polls') return
        if (takes > 0) await steps(takes)
        running.delete(number)
        order.end(overlap)
      }
      for (const [number, one] of requests.entries()) {
        if (one.arrives > 0) await steps(one.arrives)
        void run(number, one)
      }
      await settle()
      assert.deepEqual([started, overlapping], [[...requests.keys()], []])
    }),
  )
})

test('the table of APIs whose requests may run concurrently names only APIs that the broker serves', async () => {
  const { broker } = await testBroker()
  const served = [...Object.values(apis), ...broker.internalHandlers.map(({ api }) => api)].map(({ name }) => name)
  for (const name of overlaps.keys()) assert.ok(served.includes(name), name)
  assert.equal(new RequestOrders().of(peerConnection), null)
})

test('pipelined requests delete, recreate and reconfigure a topic in order', async () => {
  const { ask, storage } = await testBroker()
  const { id } = await storage.add('t')
  const retain = (value: string) =>
    ask(apis.incrementalAlterConfigs, 1, {
      resources: [
        { resourceType: 2, resourceName: 't', configs: [{ name: 'retention.ms', configOperation: 0, value }] },
      ],
      validateOnly: false,
    })
  const topics = [{ name: 't', numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }]
  const [, created] = await Promise.all([
    ask(apis.deleteTopics, 5, { topicNames: ['t'], timeoutMs: 30_000 }),
    ask(apis.createTopics, 7, { topics, timeoutMs: 30_000 }),
    ...['1001', '1002', '1003'].map(retain),
  ])
  assert.equal(errorIn(created.topics[0]), 'NONE')
  assert.notEqual(storage.topicByName('t')?.id, id)
  assert.equal(storage.topicByName('t')?.configs.get('retention.ms'), '1003')
})

test('a share consumer that pipelines a join and a leave is not a member afterwards', async () => {
  const { ask, storage } = await testBroker({ 'offsets.topic.num.partitions': '1' })
  await storage.add('t')
  const member = { groupId: 'g', memberId: 'ada' }
  await Promise.all([
    ask(apis.shareGroupHeartbeat, 1, { ...member, memberEpoch: 0, subscribedTopicNames: ['t'] }),
    ask(apis.shareGroupHeartbeat, 1, { ...member, memberEpoch: -1 }),
  ])
  const [group] = (await ask(apis.shareGroupDescribe, 1, { groupIds: ['g'] })).groups
  assert.deepEqual([errorIn(group), group?.members], ['NONE', []])
})

test("a connection's produces and fetches run concurrently, but ListOffsets waits for the produces", async () => {
  const broker = await testBroker()
  const partition = (await broker.storage.add('t')).partitions[0]!
  partition.hold()
  const topics = [{ topic: 't', partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1000 }] }]
  const pipelined = [produce(broker, 'a'), produce(broker, 'b')]
  await broker.ask(apis.fetch, 12, { maxWaitMs: 0, minBytes: 1, maxBytes: 1 << 20, topics })
  void broker.ask(apis.fetch, 12, { maxWaitMs: 60_000, minBytes: 1 << 20, maxBytes: 1 << 20, topics })
  const latest = [{ name: 't', partitions: [{ partitionIndex: 0, timestamp: -1 }] }]
  const listed = broker.ask(apis.listOffsets, 5, { replicaId: -1, topics: latest })
  const later = produce(broker, 'c')
  await metadata(clientOf(broker.broker))
  await settle()
  assert.equal(partition.acks.length, 2)
  partition.release()
  assert.equal((await listed).topics[0]?.partitions[0]?.offset, 2)
  assert.deepEqual(await Promise.all([...pipelined, later]), ['NONE', 'NONE', 'NONE'])
})

test("a connection's lookups wait for the quorum together, and a later produce waits for them", async t => {
  const all = await ScriptedBrokers.open(3)
  const node = all.node(1)
  const { ask, storage } = node
  const assignments = [{ partitionIndex: 0, brokerIds: [1, 2, 3] }]
  const topics = [{ name: 't', numPartitions: -1, replicationFactor: -1, assignments, configs: [] }]
  await ask(apis.createTopics, 7, { topics, timeoutMs: 30_000 })
  const round = Promise.withResolvers<boolean>()
  const catchUps = t.mock.method(storage, 'catchUp', () => round.promise).mock
  const latest = [{ name: 't', partitions: [{ partitionIndex: 0, timestamp: -1 }] }]
  const lookups = Array.from({ length: 40 }, () => ({
    listed: ask(apis.listOffsets, 5, { replicaId: -1, topics: latest }),
    end: ask(apis.offsetForLeaderEpoch, 4, {
      topics: [{ topic: 't', partitions: [{ partition: 0, leaderEpoch: 0 }] }],
    }),
    committed: ask(apis.offsetFetch, 7, { groupId: 'g', topics: [{ name: 't', partitionIndexes: [0] }] }),
  }))
  const later = produce(node, 'a')
  await settle()
  assert.equal(catchUps.callCount(), 120)
  round.resolve(true)
  assert.equal(await later, 'NONE')
  for (const { listed, end, committed } of lookups) {
    assert.equal((await listed).topics[0]?.partitions[0]?.offset, 0)
    assert.equal((await end).topics[0]?.partitions[0]?.endOffset, 0)
    await committed
  }
})

test("a connection's overlapping requests search at most 16 partitions by time at once", async t => {
  const { ask, storage } = await testBroker()
  await storage.add('t')
  const found = Promise.withResolvers<null>()
  const searches = t.mock.method(storage.topicByName('t')!.partitions[0]!, 'findByTime', () => found.promise).mock
  const topics = [{ name: 't', partitions: [{ partitionIndex: 0, timestamp: 1 }] }]
  const listing = Array.from({ length: 40 }, () => ask(apis.listOffsets, 5, { replicaId: -1, topics }))
  await settle()
  assert.equal(searches.callCount(), 16)
  found.resolve(null)
  await Promise.all(listing)
  assert.equal(searches.callCount(), 40)
})

test('a pipelined batch is refused if an earlier batch for its partition got a retriable error', async () => {
  const broker = await testBroker()
  const partition = (await broker.storage.add('t')).partitions[0]!
  partition.appendRefusal = { error: 'KAFKA_STORAGE_ERROR', message: 'the disk is full' }
  const refused = produce(broker, 'a')
  partition.appendRefusal = null
  void metadata(broker)
  const request = produceRequest('b')
  const records = batchOf(['b'], { baseTimestamp: 7 })
  const topicData = [{ name: 't', partitionData: [{ index: 0, records }] }]
  const later = broker.ask(apis.produce, 9, { ...request, topicData })
  await broker.clock.run(1000)
  assert.equal(await refused, 'KAFKA_STORAGE_ERROR')
  assert.equal(errorIn((await later).responses[0]?.partitionResponses[0]), 'KAFKA_STORAGE_ERROR')
  assert.equal(await produce(broker, 'a'), 'NONE')
})

test('a pipelined batch does not overtake a refused one, even after waiting ten seconds', async () => {
  const broker = await testBroker()
  const [partition, slow] = (await broker.storage.add('t', 2)).partitions
  const send = async (index: number, baseTimestamp: number) => {
    const topicData = [{ name: 't', partitionData: [{ index, records: batchOf(['v'], { baseTimestamp }) }] }]
    const { responses } = await broker.ask(apis.produce, 9, { ...produceRequest(''), topicData })
    return errorIn(responses[0]?.partitionResponses[0])
  }
  partition!.appendRefusal = { error: 'KAFKA_STORAGE_ERROR', message: 'the disk is full' }
  slow!.hold()
  const first = [send(0, 1), send(1, 2), metadata(broker)]
  const last = send(0, 3)
  partition!.appendRefusal = null
  await broker.clock.run(10_000)
  slow!.release()
  await broker.clock.run(1000)
  assert.deepEqual([await first[0], await last], ['KAFKA_STORAGE_ERROR', 'KAFKA_STORAGE_ERROR'])
})

for (const [waitMs, stored] of [
  [0, 3],
  [2000, 2],
] as const) {
  test(`${stored} of 3 pipelined produces are stored if the client disconnects after ${waitMs} ms`, async () => {
    const broker = await testBroker()
    const partition = (await broker.storage.add('t')).partitions[0]!
    const closed = new AbortController()
    const client = clientOf(broker.broker, { signal: closed.signal })
    partition.hold()
    const all = [produce(client, 'a'), metadata(client), produce(client, 'b')]
    const unanswered = client.tell(apis.produce, 9, produceRequest('c', 0))
    await broker.clock.run(waitMs)
    closed.abort()
    partition.release()
    await Promise.all([...all, unanswered])
    assert.equal(partition.batches.length, stored)
  })
}
