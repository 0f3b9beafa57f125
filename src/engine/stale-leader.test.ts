/**
 * A leader that another node may have replaced states no end, because clients would see the end go back. Nor does it
 * blame a producer, whose earlier batches may be at its successor.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { machineClock, startNode } from '../broker/testing/engine-broker.ts'
import { EngineCluster } from '../broker/testing/engine-cluster.ts'
import { ScriptedBrokers } from '../broker/testing/scripted-brokers.ts'
import { batchOf, errorIn, type TestClient } from '../broker/testing/test-broker.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { apis } from '../wire/api-keys.ts'

type Client = Pick<TestClient, 'ask'>

async function createTopic({ ask }: Client, brokerIds: number[]): Promise<void> {
  const assignments = [{ partitionIndex: 0, brokerIds }]
  const topics = [{ name: 't', numPartitions: -1, replicationFactor: -1, assignments, configs: [] }]
  assert.equal(errorIn((await ask(apis.createTopics, 7, { topics, timeoutMs: 30_000 })).topics[0]), 'NONE')
}

async function errorOfProduce({ ask }: Client, baseSequence?: number): Promise<string> {
  const records = batchOf(['x'], baseSequence === undefined ? {} : { producerId: 7, producerEpoch: 0, baseSequence })
  const topicData = [{ name: 't', partitionData: [{ index: 0, records }] }]
  const { responses } = await ask(apis.produce, 9, { acks: -1, timeoutMs: 30_000, topicData })
  return errorIn(responses[0]?.partitionResponses[0])
}

const produce = async (client: Client) => assert.equal(await errorOfProduce(client), 'NONE')

async function fetch({ ask }: Client, fetchOffset: number) {
  const topics = [{ topic: 't', partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 1000 }] }]
  const told = (await ask(apis.fetch, 11, { maxWaitMs: 0, minBytes: 1, topics })).responses[0]?.partitions[0]
  return [errorIn(told), told?.highWatermark, told?.lastStableOffset, told?.records?.length !== 0]
}

/** The errors of ListOffsets, OffsetForLeaderEpoch and DescribeProducers. */
async function errorsOfEnds({ ask }: Client): Promise<string[]> {
  const latest = [{ partitionIndex: 0, timestamp: -1 }]
  const epoch = [{ partition: 0, leaderEpoch: 0 }]
  const answers = await Promise.all([
    ask(apis.listOffsets, 7, { replicaId: -1, topics: [{ name: 't', partitions: latest }] }),
    ask(apis.offsetForLeaderEpoch, 4, { topics: [{ topic: 't', partitions: epoch }] }),
    ask(apis.describeProducers, 0, { topics: [{ name: 't', partitionIndexes: [0] }] }),
  ])
  return answers.map(({ topics }) => errorIn(topics[0]?.partitions[0]))
}

const notLeader = 'NOT_LEADER_OR_FOLLOWER'

test('an isolated leader reports no end offsets, and returns no records once its lease has expired', async () => {
  await using all = await EngineCluster.start(3)
  await Promise.all([1, 2, 3].map(id => all.node(id).engine.whenAllVote()))
  await createTopic(all.node(1), [3, 1, 2])
  const old = all.node(3)
  await all.until('node 3 leads', () => old.engine.topicByName('t')?.partitions[0]?.isReady === true)
  await produce(old)
  assert.deepEqual(await errorsOfEnds(old), ['NONE', 'NONE', 'NONE'])
  assert.deepEqual(await fetch(old, 0), ['NONE', 1, 1, true])

  // The controller replaces a leader whose connection broke at once, so a lease that still runs proves nothing here.
  all.silent.add(3)
  const [ends, beyond] = await Promise.all([errorsOfEnds(old), fetch(old, 2)])
  assert.deepEqual(ends, [notLeader, notLeader, notLeader])
  assert.deepEqual(beyond, [notLeader, -1, -1, false], 'OFFSET_OUT_OF_RANGE would reset the consumer')

  await all.until('its lease is over', () => !old.engine.isLeased)
  const gateway = old.broker.gateway('User:me')
  const topic = old.engine.topicByName('t')!
  assert.equal(gateway.marksHere(topic, topic.partitions[0]!), null)
  const [records, atEnd, latest, read] = await Promise.all([
    fetch(old, 0),
    fetch(old, 1),
    gateway.offsetAt('t', 0, 'latest'),
    gateway.read({ topic: 't', partition: 0, from: 1 as Offset }),
  ])
  assert.deepEqual(records, [notLeader, -1, -1, false])
  assert.deepEqual(atEnd, [notLeader, -1, -1, false])
  assert.deepEqual([latest.error, read.error], [notLeader, notLeader])
  all.silent.clear()
})

test('an isolated leader does not return OUT_OF_ORDER_SEQUENCE_NUMBER, which is fatal in librdkafka', async () => {
  await using all = await EngineCluster.start(3)
  await createTopic(all.node(1), [3, 1, 2])
  const old = all.node(3)
  await all.until('node 3 leads', () => old.engine.topicByName('t')?.partitions[0]?.isReady === true)
  assert.equal(await errorOfProduce(old, 0), 'NONE')
  assert.equal(await errorOfProduce(old, 2), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  all.silent.add(3)
  assert.equal(await errorOfProduce(old, 3), notLeader)
  all.silent.clear()
})

test('an isolated leader makes the Java client refresh its metadata, and gives other clients no error', async () => {
  await using all = await EngineCluster.start(3)
  await createTopic(all.node(1), [3, 1, 2])
  const { ask, engine } = all.node(3)
  await all.until('node 3 leads', () => engine.isLeased && engine.topicByName('t')?.partitions[0]?.isReady === true)
  async function toldTo(clientSoftwareName: string) {
    await ask(apis.apiVersions, 3, { clientSoftwareName, clientSoftwareVersion: '1' })
    const partition = (await ask(apis.metadata, 12, { topics: [{ name: 't' }] })).topics[0]?.partitions[0]
    return [errorIn(partition), partition?.leaderId]
  }
  assert.deepEqual(await toldTo('apache-kafka-java'), ['NONE', 3])
  all.silent.add(3)
  await all.until('its lease is over', () => !engine.isLeased)
  assert.deepEqual(await toldTo('apache-kafka-java'), ['REPLICA_NOT_AVAILABLE', 3])
  assert.deepEqual(await toldTo('librdkafka'), ['NONE', 3])
  all.silent.clear()
})

test('the leader of the only replica still reports its end offsets without a quorum', async () => {
  await using all = await EngineCluster.start(2)
  await Promise.all([1, 2].map(id => all.node(id).engine.whenAllVote()))
  await createTopic(all.node(1), [2])
  const left = all.node(2)
  await all.until('node 2 leads', () => left.engine.topicByName('t')?.partitions[0]?.isReady === true)
  all.silent.add(1)
  await all.until('its lease is over', () => !left.engine.isLeased)
  assert.equal(await errorOfProduce(left, 0), 'NONE')
  assert.equal(await errorOfProduce(left, 2), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  assert.deepEqual(await errorsOfEnds(left), ['NONE', 'NONE', 'NONE'])
  assert.deepEqual(await fetch(left, 0), ['NONE', 1, 1, true])
  assert.equal((await fetch(left, 2))[0], 'OFFSET_OUT_OF_RANGE')
  assert.deepEqual(await left.broker.gateway('User:me').offsetAt('t', 0, 'latest'), { error: 'NONE', offset: 1 })
  all.silent.clear()
})

test('a coordinator that cannot confirm its leadership returns no committed offsets', async () => {
  const all = await ScriptedBrokers.open(3)
  await createTopic(all.node(1), [1, 2, 3])
  const found = await all.node(1).ask(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: ['g'] })
  const { ask, storage } = all.node(found.coordinators[0]!.nodeId)
  const groups = [{ groupId: 'g', topics: [{ name: 't', partitionIndexes: [0] }] }]
  assert.equal(errorIn((await ask(apis.offsetFetch, 8, { groups })).groups[0]), 'NONE')
  storage.isCutOff = true
  assert.equal(errorIn((await ask(apis.offsetFetch, 8, { groups })).groups[0]), 'COORDINATOR_NOT_AVAILABLE')
})

test('a standalone broker reports its end offsets, even right after an hour of suspension', async () => {
  let suspendedMs = 0
  const clock = { ...machineClock, monotonicMs: () => machineClock.monotonicMs() + suspendedMs }
  await using node = await startNode(new MemoryDisk(), { clock })
  await createTopic(node, [1])
  await produce(node)
  suspendedMs = 3_600_000
  assert.deepEqual(await errorsOfEnds(node), ['NONE', 'NONE', 'NONE'])
  assert.deepEqual(await fetch(node, 0), ['NONE', 1, 1, true])
  assert.equal((await fetch(node, 2))[0], 'OFFSET_OUT_OF_RANGE')
})

test('a node tells the controller of a topic without a leader only when a client names that topic', async () => {
  await using all = await EngineCluster.start(3)
  await createTopic(all.node(1), [3])
  await all.stop(3)
  const controller = () => all.running.find(id => all.node(id).engine.node.isLeader)
  await all.until('there is a controller', () => controller() !== undefined)
  const follower = all.node(all.running.find(id => id !== controller()) as number)
  const renewals: (readonly string[])[] = []
  all.drops = (_, message) => {
    if (message.type === 'renew') renewals.push(message.awaited)
    return false
  }
  const awaitedAfter = async (topics: { name: string }[] | null) => {
    renewals.length = 0
    await follower.ask(apis.metadata, 12, { topics, allowAutoTopicCreation: false })
    await all.until('it has renewed its lease', () => renewals.length >= 3)
    return renewals.flat()
  }
  assert.deepEqual(await awaitedAfter(null), [])
  assert.deepEqual(await awaitedAfter([{ name: 't' }]), [follower.engine.topicByName('t')?.id])
})
