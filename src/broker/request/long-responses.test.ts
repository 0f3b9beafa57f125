import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LeaderEpoch, NodeId } from '../../base/ids.ts'
import { turnItemsMax } from '../../io/turns.ts'
import { apis } from '../../wire/api-keys.ts'
import { versionsOf } from '../../wire/messages/schema.ts'
import { batchOf, errorIn, settle, type TestBroker, testBroker } from '../testing/test-broker.ts'

const range = (length: number) => Array.from({ length }, (_, at) => at)
const names = range(30).map(at => `${at < 20 ? 'a' : 'b'}.${String(at).padStart(2, '0')}`)
const partitions = range(100)
const all = { topics: null }
const admin = { principal: 'User:admin' }
const secured = {
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users': 'User:admin',
}

/** A broker with 3,000 partitions, which counts how often their leaders are looked up. */
async function large(configs: Record<string, string> = {}) {
  const broker = await testBroker(configs)
  const counts = { lookups: 0 }
  for (const name of names) {
    for (const partition of (await broker.storage.add(name, partitions.length)).partitions) {
      const get = () => {
        counts.lookups++
        return 1
      }
      Object.defineProperty(partition, 'leader', { get, configurable: true })
    }
  }
  return { ...broker, counts }
}

/** Grants turns until the work has ended, and returns its result and how many it needed. */
async function inTurns<T>({ clock }: TestBroker, work: Promise<T>, afterTurn = () => {}) {
  let isDone = false
  const end = () => {
    isDone = true
  }
  void work.then(end, end)
  for (let turns = 0; turns < 10_000; turns++) {
    await settle()
    afterTurn()
    if (isDone) return { result: await work, turns }
    clock.advance(0)
  }
  return assert.fail('the work did not end')
}

const acl = (resourceName: string, principal: string, operation = 8, resourcePatternType = 3) => {
  return { resourceType: 2, resourceName, resourcePatternType, principal, host: '*', operation, permissionType: 3 }
}

test('fifty concurrent Metadata requests for all topics share their work and do not block the event loop', async () => {
  const broker = await large()
  const asking = Promise.all(range(50).map(() => broker.ask(apis.metadata, 12, all, {})))
  const { result, turns } = await inTurns(broker, asking)
  assert.ok(turns >= 2)
  // Each arrival describes its first few topics again.
  assert.ok(broker.counts.lookups <= 3_000 + 50 * 300, `${broker.counts.lookups} lookups`)
  for (const { topics } of result) assert.deepEqual(topics, result[0]?.topics)
})

test('a Metadata response for all topics equals the combined single-topic responses, in every version', async () => {
  const broker = await large()
  const versions = versionsOf(apis.metadata.request)
  const asking = versions.map(version => broker.ask(apis.metadata, version, version === 0 ? { topics: [] } : all, {}))
  const { result } = await inTurns(broker, Promise.all(asking))
  for (const [at, version] of versions.entries()) {
    const short = await Promise.all(names.map(name => broker.ask(apis.metadata, version, { topics: [{ name }] })))
    assert.deepEqual(result[at], { ...short[0], topics: short.flatMap(({ topics }) => topics) })
  }
})

test('a large Metadata response reflects every change that was made before its request arrived', async () => {
  const broker = await large()
  const first = broker.ask(apis.metadata, 12, all, {})
  const named = broker.ask(apis.metadata, 12, { topics: names.map(name => ({ name })) }, {})
  await settle()
  broker.storage.topicByName('a.00')!.partitions[0]!.leaderEpoch = 9 as LeaderEpoch
  await broker.storage.deleteTopic(broker.storage.topicByName('b.29')!.id)
  const { result } = await inTurns(broker, Promise.all([first, broker.ask(apis.metadata, 12, all, {}), named]))
  assert.deepEqual(
    result.map(({ topics }) => topics[0]?.partitions[0]?.leaderEpoch),
    // The request that names its topics has spent its first turn on finding them.
    [0, 9, 9],
  )
  assert.deepEqual(
    result.map(({ topics }) => topics.length),
    [29, 29, 30],
  )
  assert.equal(errorIn(result[2].topics[29]), 'UNKNOWN_TOPIC_OR_PARTITION')
})

test('concurrent Metadata requests show each client only what its ACLs and its tenant allow', async () => {
  const broker = await large(secured)
  const tenant = { do: 'changeTenant', name: 'b', action: 'add', limits: [], adopts: true } as const
  assert.equal((await broker.storage.security.change(tenant)).error, 'NONE')
  await broker.ask(apis.createAcls, 3, { creations: [acl('a.1', 'User:ann', 3, 4), acl('*', 'User:b/bob')] }, admin)
  const ask = (principal: string) =>
    broker.ask(apis.metadata, 12, { ...all, includeTopicAuthorizedOperations: true }, { principal })
  const { result } = await inTurns(broker, Promise.all(['User:ann', 'User:b/bob', 'User:eve', 'User:admin'].map(ask)))
  assert.deepEqual(
    result.map(({ topics }) => topics.map(({ name }) => name)),
    [names.slice(10, 20), names.slice(20), [], names],
  )
  const operations = result.map(({ topics }) => [...new Set(topics.map(one => one.topicAuthorizedOperations))])
  assert.deepEqual(operations, [[(1 << 3) | (1 << 8)], [1 << 8], [], [3576]])
})

test('request metrics count a partition error once for each of several concurrent Metadata responses', async () => {
  const broker = await large()
  Object.defineProperty(broker.storage.topicByName('b.25')!.partitions[3], 'leader', { value: -1 as NodeId })
  await inTurns(broker, Promise.all(range(3).map(() => broker.ask(apis.metadata, 12, all, {}))))
  assert.deepEqual([...broker.broker.requests.all()[0]!.errors], [['LEADER_NOT_AVAILABLE', 3]])
})

test('the time that a request uses after yielding the event loop counts toward request_percentage', async () => {
  const broker = await large()
  const entity = [{ entityType: 'client-id', entityName: 'a client' }]
  const ops = [{ key: 'request_percentage', value: 1, remove: false }]
  await broker.ask(apis.alterClientQuotas, 1, { entries: [{ entity, ops }], validateOnly: false })
  const now = broker.clock.monotonicMs.bind(broker.clock)
  // Only the partitions after the first turn take time.
  broker.clock.monotonicMs = () => now() + Math.max(broker.counts.lookups - 2_500, 0)
  const { result } = await inTurns(broker, broker.ask(apis.metadata, 12, all))
  assert.ok(result.throttleTimeMs > 0)
})

test('DescribeConfigs for 500 resources yields the event loop, and matches 500 single responses', async () => {
  const broker = await testBroker()
  const resources = range(500).map(at => ({ resourceType: 32, resourceName: `g${at}`, configurationKeys: null }))
  const ask = (some: typeof resources) =>
    broker.ask(apis.describeConfigs, 4, { resources: some, includeSynonyms: true })
  const { result, turns } = await inTurns(broker, ask(resources))
  assert.ok(turns >= 4)
  const short = await Promise.all(resources.map(one => ask([one])))
  assert.deepEqual(
    result.results,
    short.flatMap(({ results }) => results),
  )
})

test("DeleteAcls with 500 filters yields the event loop, but the connection's next request waits for it", async () => {
  const broker = await testBroker({ ...secured, 'super.users': 'User:ANONYMOUS' })
  const creations = range(5_000).map(at => acl(`t${at}`, 'User:a'))
  await broker.ask(apis.createAcls, 3, { creations })
  const anyAcl = { resourceTypeFilter: 1, resourceNameFilter: null, principalFilter: null, hostFilter: null }
  const filter = { ...anyAcl, patternTypeFilter: 1, operation: 1, permissionType: 1 }
  const filters = range(500).map(at => ({ ...filter, resourceNameFilter: `t${at}` }))
  const deleting = broker.ask(apis.deleteAcls, 3, { filters })
  const creating = broker.ask(apis.createAcls, 3, { creations: creations.slice(0, 1) })
  const { result, turns } = await inTurns(broker, Promise.all([deleting, creating]))
  assert.ok(turns >= 1)
  assert.deepEqual(
    result[0].filterResults.map(({ matchingAcls }) => matchingAcls.map(({ resourceName }) => resourceName)),
    filters.map(({ resourceNameFilter }) => [resourceNameFilter]),
  )
  const { resources } = (await inTurns(broker, broker.ask(apis.describeAcls, 3, filter))).result
  assert.equal(resources.length, 4_501)
  assert.equal(resources.at(-1)?.resourceName, 't0')
})

test('ListOffsets and other per-partition APIs yield the event loop when asked about 3,000 partitions', async () => {
  const broker = await large()
  const { ask } = broker
  const each = <T>(of: (index: number) => T) =>
    names.map(name => ({ name, topic: name, partitions: partitions.map(of) }))
  const requests: Record<string, () => Promise<unknown>> = {
    listOffsets: () =>
      ask(apis.listOffsets, 5, { replicaId: -1, topics: each(partitionIndex => ({ partitionIndex, timestamp: -1 })) }),
    epochs: () => ask(apis.offsetForLeaderEpoch, 3, { topics: each(partition => ({ partition, leaderEpoch: 0 })) }),
    producers: () =>
      ask(apis.describeProducers, 0, { topics: names.map(name => ({ name, partitionIndexes: partitions })) }),
    logDirs: () => ask(apis.describeLogDirs, 2, all),
    reassignments: () => ask(apis.listPartitionReassignments, 0, { ...all, timeoutMs: 1_000 }),
    elect: () => ask(apis.electLeaders, 2, { topicPartitions: null, timeoutMs: 1_000 }),
    reassign: () =>
      ask(apis.alterPartitionReassignments, 0, {
        timeoutMs: 1_000,
        topics: each(partitionIndex => ({ partitionIndex, replicas: [1] })),
      }),
    deleteRecords: () =>
      ask(apis.deleteRecords, 2, { timeoutMs: 1_000, topics: each(partitionIndex => ({ partitionIndex, offset: 0 })) }),
  }
  for (const [name, request] of Object.entries(requests)) {
    assert.ok((await inTurns(broker, request())).turns >= 1, name)
    await broker.clock.run(0)
  }
  assert.deepEqual(broker.faults, [])
})

test('the responses to 2,000 fetches that one record wakes are spread over event loop iterations', async () => {
  const broker = await testBroker()
  await broker.storage.add('t')
  const topics = [{ topic: 't', partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }] }]
  let answered = 0
  let before = 0
  const fetching = range(2_000).map(async () => {
    const { responses } = await broker.ask(apis.fetch, 6, { maxWaitMs: 10_000, minBytes: 1, topics }, {})
    answered++
    assert.ok((responses[0]?.partitions[0]?.records?.length ?? 0) > 0)
  })
  await settle()
  const topicData = [{ name: 't', partitionData: [{ index: 0, records: batchOf(['v']) }] }]
  const producing = broker.ask(apis.produce, 7, { acks: -1, timeoutMs: 1_000, topicData })
  await inTurns(broker, Promise.all([...fetching, producing]), () => {
    assert.ok(answered - before <= turnItemsMax / 5, `${answered - before} responses in one turn`)
    before = answered
  })
})
