import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noTopicId, offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { flattenRope, type Rope } from '../../base/rope.ts'
import { apis } from '../../wire/api-keys.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { readBatchHeaderOfRope } from '../../wire/record-batch.ts'
import { batchOf, clientOf, errorIn, otherNode, settle, type TestBroker, testBroker } from '../testing/test-broker.ts'
import type { TestPartition, TestTopic } from '../testing/test-storage.ts'
import { measureBatches } from './fetch-read.ts'
import { fullScanMs } from './idle-partitions.ts'

type Response = Body<typeof apis.fetch.response>

interface Position {
  readonly topic: TestTopic
  readonly partition: number
  fetchOffset: number
  currentLeaderEpoch: number
}

interface Limits {
  readonly maxWaitMs?: number
  readonly minBytes?: number
  readonly maxBytes?: number
  readonly isolationLevel?: number
}

/** On a connection of its own. One with a rack could be sent to a follower, so the broker looks at all its partitions. */
function consumerOf({ broker }: TestBroker, version: number, hasSession: boolean, rackId = '') {
  const { ask } = clientOf(broker)
  const named = ({ name, id }: TestTopic) =>
    version >= 13 ? { topic: '', topicId: id } : { topic: name, topicId: noTopicId }
  let sent = new Map<Position, string>()
  let session = { sessionId: 0, sessionEpoch: hasSession ? 0 : -1 }
  return async (positions: readonly Position[], limits: Limits = {}): Promise<Response> => {
    const before = session.sessionId === 0 ? new Map<Position, string>() : sent
    sent = new Map(positions.map(one => [one, `${one.fetchOffset} ${one.currentLeaderEpoch}`]))
    const topics = positions
      .filter(one => before.get(one) !== sent.get(one))
      .map(({ topic, ...asked }) => ({ ...named(topic), partitions: [{ ...asked, partitionMaxBytes: 1_000 }] }))
    const forgottenTopicsData = [...before.keys()]
      .filter(one => !sent.has(one))
      .map(({ topic, partition }) => ({ ...named(topic), partitions: [partition] }))
    const request = { maxWaitMs: 0, minBytes: 1, ...limits, ...session, topics, forgottenTopicsData, rackId }
    const response = await ask(apis.fetch, version, request)
    const { sessionId } = response
    if (hasSession) session = { sessionId, sessionEpoch: sessionId === 0 ? 0 : session.sessionEpoch + 1 }
    return response
  }
}

const positionsIn = (topic: TestTopic): Position[] =>
  topic.partitions.map(({ index }) => ({ topic, partition: index, fetchOffset: 0, currentLeaderEpoch: -1 }))

function append(partition: TestPartition, producerId = -1): Promise<unknown> {
  const baseSequence = (partition.producers().find(one => one.producerId === producerId)?.lastSequence ?? -1) + 1
  const transaction = { producerId, producerEpoch: 0, baseSequence, transactional: true }
  const bytes = batchOf(['a'], producerId < 0 ? {} : transaction)
  return partition.append({ header: readBatchHeaderOfRope(bytes)!, bytes }, 1)
}

/** Counts how often the broker asks any of the partitions for anything. */
function countLooks(topic: TestTopic): { count: number } {
  const checks = { count: 0 }
  const partitions = topic.partitions as TestPartition[]
  for (const [index, partition] of partitions.entries()) {
    partitions[index] = new Proxy(partition, {
      get(target, name) {
        checks.count++
        const value = Reflect.get(target, name)
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
  }
  return checks
}

async function looksPerRecord(partitions: number, hasSession: boolean, rackId = ''): Promise<number> {
  const broker = await testBroker()
  const topic = await broker.storage.add('t', partitions)
  const busy = topic.partitions[3]!
  const checks = countLooks(topic)
  const positions = positionsIn(topic)
  const fetch = consumerOf(broker, 17, hasSession, rackId)
  for (let round = 0; round < 3; round++) {
    checks.count = 0
    const waiting = fetch(positions, { maxWaitMs: 500 })
    await settle()
    await append(busy)
    const told = (await waiting).responses.flatMap(one => one.partitions).filter(one => one.records!.length > 0)
    assert.deepEqual(
      told.map(one => [one.partitionIndex, one.highWatermark]),
      [[3, round + 1]],
    )
    positions[3]!.fetchOffset++
  }
  return checks.count
}

test('a fetch with one changed partition does the same work for 1,000 partitions as for 10', async () => {
  for (const hasSession of [true, false]) {
    const few = await looksPerRecord(10, hasSession)
    assert.ok(few > 0 && few < 60, `${few} looks`)
    assert.equal(await looksPerRecord(1_000, hasSession), few)
  }
  assert.ok(
    (await looksPerRecord(100, true, 'far')) > 1_000,
    'the consumer that others are compared with has all looked at',
  )
})

function summary({ errorCode, responses }: Response) {
  const partitions = responses.flatMap(({ topic, topicId, partitions }) =>
    partitions.map(one => ({
      ...one,
      name: `${topic}${topicId}`,
      // A fetch that is waiting when its topic is deleted may be told either.
      errorCode: errorIn(one).replace('UNKNOWN_TOPIC_ID', 'UNKNOWN_TOPIC_OR_PARTITION'),
      records: flattenRope(one.records as Rope).toString('hex'),
    })),
  )
  return { errorCode, partitions }
}

const anyone = { principal: 'User:ANONYMOUS', host: '*', resourceType: 2, patternType: 3, operation: 3 } as const

for (const hasSession of [true, false]) {
  test(`skipping idle partitions changes no response to ${hasSession ? 'a session' : 'a repeated fetch'}`, async () => {
    const firstSeed = Number(process.env['TEST_SEED'] ?? 1)
    const seen = new Set<string>()
    for (let seed = firstSeed; seed < firstSeed + 8; seed++) await compare(seed, hasSession, seen)
    for (const expected of [
      'records',
      'woken',
      'OFFSET_OUT_OF_RANGE',
      'NOT_LEADER_OR_FOLLOWER',
      'TOPIC_AUTHORIZATION_FAILED',
    ])
      assert.ok(seen.has(expected), `${expected} among ${[...seen]}`)
  })
}

async function compare(seed: number, hasSession: boolean, seen: Set<string>): Promise<void> {
  const random = new Prng(seed)
  const pick = <T>(items: readonly T[]) => items[random.between(0, items.length - 1)] as T
  const broker = await testBroker({
    'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'allow.everyone.if.no.acl.found': 'true',
  })
  const { storage, clock } = broker
  const topics = await Promise.all(['a', 'b', 'c'].map(name => storage.add(name, 4)))
  const all = topics.flatMap(positionsIn)
  const version = pick([11, 12, 17])
  const consumers = ['', 'far'].map(rack => consumerOf(broker, version, hasSession, rack))
  const marker = { producerId: 1, producerEpoch: 0, coordinatorEpoch: 0 }
  const change = async () => {
    const topic = pick(topics)
    const partition = pick(topic.partitions)
    const dice = random.float()
    if (dice < 0.55) await append(partition)
    else if (dice < 0.68) await append(partition, 1)
    else if (dice < 0.84) await partition.appendMarker({ ...marker, isCommit: random.chance(0.5) })
    else if (dice < 0.94) await partition.deleteRecords(offset(random.between(0, partition.highWatermark)))
    else if (dice < 0.995) partition.moveTo(random.chance(0.5) ? otherNode : storage.nodeId)
    else await storage.deleteTopic(topic.id)
  }
  let wanted = all
  let isolationLevel = seed % 2
  for (let step = 0; step < 60; step++) {
    const what = `seed ${seed}, step ${step}`
    while (random.chance(0.4)) await change()
    if (random.chance(0.05)) isolationLevel = 1 - isolationLevel
    if (random.chance(0.15)) wanted = all.filter(() => random.chance(0.85))
    // As librdkafka does.
    wanted = [...wanted.slice(1), ...wanted.slice(0, 1)]
    if (random.chance(0.1)) pick(all).fetchOffset = random.between(0, 4)
    if (random.chance(0.05)) pick(all).currentLeaderEpoch = random.between(-1, 1)
    const denials = topics.map(({ name }) => ({ ...anyone, resourceName: name, permission: 2 }))
    const additions = random.chance(0.06) ? [pick(denials)] : []
    if (additions.length > 0 || storage.security.state.acls.size > 0)
      await storage.security.change({ do: 'changeAcls', removals: denials, additions })

    const limits = {
      maxWaitMs: pick([0, 100, 100]),
      minBytes: pick([1, 1, 150]),
      maxBytes: pick([80, 10_000]),
      isolationLevel,
    }
    const responses: Response[] = []
    for (const [i, fetch] of consumers.entries()) void fetch(wanted, limits).then(response => (responses[i] = response))
    for (let waits = 0; ; waits++) {
      await settle()
      assert.equal(responses[0] === undefined, responses[1] === undefined, `${what}: only one has a response`)
      if (responses[0] !== undefined) {
        if (waits > 0) seen.add('woken')
        break
      }
      await (random.chance(0.8) ? change() : clock.run(100))
    }
    assert.deepEqual(summary(responses[0]), summary(responses[1]!), what)

    for (const { topic, topicId, partitions } of responses[0].responses) {
      for (const told of partitions) {
        const isTopic = ({ name, id }: TestTopic) => name === topic || id === topicId
        const position = all.find(one => isTopic(one.topic) && one.partition === told.partitionIndex)!
        const error = errorIn(told)
        seen.add(told.records!.length > 0 ? 'records' : error)
        position.fetchOffset = measureBatches(told.records!).end ?? position.fetchOffset
        if (error === 'OFFSET_OUT_OF_RANGE') position.fetchOffset = told.logStartOffset
        else if (error.includes('EPOCH')) position.currentLeaderEpoch = -1
        else if (error !== 'NONE' && !error.includes('AUTHORIZATION')) wanted = wanted.filter(one => one !== position)
      }
    }
  }
  for (const { lent } of topics.flatMap(topic => topic.partitions)) assert.equal(lent, 0)
  assert.deepEqual(broker.faults, [])
}

/** A consumer at the end of ten partitions, which are idle by now. */
async function atRest(hasSession: boolean) {
  const broker = await testBroker()
  const topic = await broker.storage.add('t', 10)
  const positions = positionsIn(topic)
  const fetch = consumerOf(broker, 17, hasSession)
  const errors = async (limits?: Limits) =>
    (await fetch(positions, limits)).responses.flatMap(one => one.partitions.map(errorIn)).filter(one => one !== 'NONE')
  for (let i = 0; i < 2; i++) assert.deepEqual(await errors(), [])
  assert.ok(topic.partitions.every(({ listeners }) => listeners === 1))
  return { ...broker, topic, positions, errors }
}

for (const hasSession of [true, false]) {
  const who = hasSession ? 'a session' : 'a repeated fetch'

  test(`${who} notices leadership changes even in partitions that it skips as unchanged`, async () => {
    const { topic, errors, clock } = await atRest(hasSession)
    topic.partitions[5]!.isReady = false
    await clock.run(fullScanMs)
    assert.deepEqual(await errors(), ['OFFSET_NOT_AVAILABLE'])
    for (const partition of topic.partitions) partition.leader = otherNode
    assert.deepEqual(await errors(), Array(10).fill('NOT_LEADER_OR_FOLLOWER'))
  })

  test(`${who} gets an error for a wrong offset or leader epoch, even in a partition without new records`, async () => {
    const { positions, errors } = await atRest(hasSession)
    positions[2]!.fetchOffset = 9
    positions[4]!.currentLeaderEpoch = 9
    assert.deepEqual(await errors(), ['OFFSET_OUT_OF_RANGE', 'UNKNOWN_LEADER_EPOCH'])
  })

  test(`${who} gets NOT_LEADER_OR_FOLLOWER if the leader's lease expires during the wait`, async () => {
    const { storage, topic, errors, clock } = await atRest(hasSession)
    // A standalone broker needs no lease, because no other node can take over.
    for (const partition of topic.partitions) Object.assign(partition, { isIrreplaceable: false })
    const waiting = errors({ maxWaitMs: 100 })
    await settle()
    Object.assign(storage, { isLeased: false, catchUp: async () => false })
    await clock.run(100)
    assert.deepEqual(await waiting, Array(10).fill('NOT_LEADER_OR_FOLLOWER'))
    assert.deepEqual(await errors(), Array(10).fill('NOT_LEADER_OR_FOLLOWER'))
  })

  test(`${who} that waits is woken by a new record even after a later fetch has overtaken it`, async () => {
    const { topic, errors } = await atRest(hasSession)
    const waiting = errors({ maxWaitMs: 100 })
    await settle()
    await errors()
    await append(topic.partitions[7]!)
    assert.deepEqual(await waiting, [])
    assert.equal(topic.partitions[7]!.reads.length, 1)
  })
}

test("the broker stops watching a consumer's partitions when its session ends or it disconnects", async () => {
  const { broker, storage, ask } = await testBroker()
  const topic = await storage.add('t', 10)
  const listeners = () => topic.partitions.reduce((sum, one) => sum + one.listeners, 0)
  const partitions = topic.partitions.map(({ index }) => ({ partition: index, fetchOffset: 0, partitionMaxBytes: 9 }))
  const request = { maxWaitMs: 0, minBytes: 1, topics: [{ topic: 't', partitions }] }
  const { sessionId } = await ask(apis.fetch, 12, { ...request, sessionEpoch: 0 })
  await ask(apis.fetch, 12, { ...request, sessionId, sessionEpoch: 1 })
  assert.equal(listeners(), 10)
  await ask(apis.fetch, 12, { ...request, topics: [], sessionId, sessionEpoch: -1 })
  assert.equal(listeners(), 0)
  const closing = new AbortController()
  await clientOf(broker).ask(apis.fetch, 12, request, { signal: closing.signal })
  assert.equal(listeners(), 10)
  closing.abort()
  assert.equal(listeners(), 0)
})
