/**
 * Java's producer has five requests in flight for each connection. After a leader move, it can therefore have batches
 * at the former leader, which has stored them or forwards them, and later ones at the new leader.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Rope, ropeOf } from '../../base/rope.ts'
import { MemoryStore } from '../../engine/tiering/testing/tiering.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { transactionalBatch } from '../testing/committed-reader.ts'
import { startNode } from '../testing/engine-broker.ts'
import { EngineCluster } from '../testing/engine-cluster.ts'
import { errorIn, type TestClient } from '../testing/test-broker.ts'

type Client = Pick<TestClient, 'ask'>

async function createTopic({ ask }: Client, brokerIds: number[], set: Record<string, string> = {}): Promise<void> {
  const configs = Object.entries(set).map(([name, value]) => ({ name, value }))
  const assignments = [{ partitionIndex: 0, brokerIds }]
  const topics = [{ name: 't', numPartitions: -1, replicationFactor: -1, assignments, configs }]
  assert.equal(errorIn((await ask(apis.createTopics, 7, { topics, timeoutMs: 30_000 })).topics[0]), 'NONE')
}

/** Returns the batch's offset, or its error. */
async function produce({ ask }: Client, records: Rope, transactionalId: string | null = null) {
  const topicData = [{ name: 't', partitionData: [{ index: 0, records }] }]
  const { responses } = await ask(apis.produce, 12, { transactionalId, acks: -1, timeoutMs: 30_000, topicData })
  const told = responses[0]?.partitionResponses[0]
  return errorIn(told) === 'NONE' ? told?.baseOffset : errorIn(told)
}

const sentMs = Date.now()
const send = (client: Client, sequences: number[], value = 'x', timestampMs = sentMs) =>
  Promise.all(
    sequences.map(baseSequence =>
      produce(client, ropeOf(buildBatch([{ value, timestampMs }], { producerId: 7, producerEpoch: 0, baseSequence }))),
    ),
  )

const outOfOrder = 'OUT_OF_ORDER_SEQUENCE_NUMBER'
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)

const topicConfigs = [
  {},
  { 'message.timestamp.type': 'LogAppendTime' },
  { 'compression.type': 'gzip' },
  { 'tidelog.flush': 'store' },
]
for (const set of topicConfigs) {
  test(`the next leader deduplicates only identical retries of forwarded batches: ${JSON.stringify(set)}`, async () => {
    await using all = await EngineCluster.start(3, 'tidelog.flush' in set ? { store: new MemoryStore() } : {})
    await Promise.all([1, 2, 3].map(id => all.node(id).engine.whenAllVote()))
    await createTopic(all.node(1), [2, 1, 3], set)
    const partitionAt = (id: number) => all.node(id).engine.topicByName('t')?.partitions[0]
    await all.until('node 2 leads', () => partitionAt(2)?.isReady === true)
    assert.deepEqual(await send(all.node(1), range(0, 5)), range(0, 5))
    assert.deepEqual(await send(all.node(3), range(5, 40)), range(5, 40))
    assert.deepEqual(await send(all.node(2), range(40, 50)), range(40, 50))
    const check = async (node: Client) => {
      assert.deepEqual(await send(node, [1], 'y'), [outOfOrder], 'other records')
      assert.deepEqual(await send(node, [1], 'x', sentMs + 1), [outOfOrder], 'another timestamp')
      assert.deepEqual(await send(node, [34]), [outOfOrder], 'before the last five of its relay')
      assert.deepEqual(await send(node, [44]), [outOfOrder], 'before the last five of its leader')
      const retries = [...range(0, 5), ...range(35, 40), ...range(45, 50)]
      assert.deepEqual(await send(node, retries), retries)
    }
    await check(all.node(2))
    await all.stop(2)
    await all.until('another node leads', () => [1, 3].some(id => partitionAt(id)?.isReady))
    for (const id of [1, 3]) await check(all.node(id))
    assert.deepEqual(await send(all.node(1), [50]), [50])
  })

  test(`a new leader deduplicates only exact retries of earlier batches: ${JSON.stringify(set)}`, async () => {
    await using all = await EngineCluster.start(3, 'tidelog.flush' in set ? { store: new MemoryStore() } : {})
    await Promise.all([1, 2, 3].map(id => all.node(id).engine.whenAllVote()))
    await createTopic(all.node(1), [2, 1, 3], set)
    const leads = (id: number) => all.node(id).engine.topicByName('t')?.partitions[0]?.isReady === true
    await all.until('node 2 leads', () => leads(2))
    assert.deepEqual(await send(all.node(2), range(0, 8)), range(0, 8))
    await all.stop(2)
    await all.until('another node leads', () => [1, 3].some(leads))
    const next = all.node(leads(1) ? 1 : 3)
    assert.deepEqual(await send(next, range(8, 40)), range(8, 40))
    assert.deepEqual(await send(next, [4], 'y'), [outOfOrder], 'other records')
    assert.deepEqual(await send(next, [4], 'x', sentMs + 1), [outOfOrder], 'another timestamp')
    assert.deepEqual(await send(next, [2]), [outOfOrder], 'before the last five of the former leader')
    assert.deepEqual(await send(next, [...range(3, 8), 40]), [...range(3, 8), 40])
  })
}

test('a broker that is marked as unhealthy returns NOT_LEADER_OR_FOLLOWER instead of forwarding a batch', async t => {
  await using all = await EngineCluster.start(3)
  await createTopic(all.node(1), [2, 1, 3])
  assert.deepEqual(await send(all.node(1), [0]), [0])
  t.mock.method(all.node(1).engine.node, 'isSick', (nodeId: number) => nodeId === 1)
  assert.deepEqual(await send(all.node(1), [1]), ['NOT_LEADER_OR_FOLLOWER'])
})

test("a standalone broker deduplicates only a producer's last five batches, as Kafka does", async () => {
  await using node = await startNode(new MemoryDisk())
  await createTopic(node, [1])
  await send(node, range(0, 8))
  for (const value of ['y', 'x']) assert.deepEqual(await send(node, [1, 2, 0], value), Array(3).fill(outOfOrder))
})

test('a transactional batch that arrives before its forwarded predecessor gets a retriable error', async () => {
  await using all = await EngineCluster.start(3)
  await createTopic(all.node(1), [2, 1, 3])
  const init = { transactionalId: 'sink', transactionTimeoutMs: 60_000 }
  let producerId = -1
  await all.node(1).ask(apis.findCoordinator, 4, { keyType: 1, coordinatorKeys: ['sink'] })
  for (let tries = 0; producerId < 0; tries++) {
    assert.ok(tries < 3000, 'a node becomes the coordinator')
    producerId = (await all.node(1 + (tries % 3)).ask(apis.initProducerId, 4, init)).producerId
    await new Promise(resolve => setTimeout(resolve, 5))
  }
  await Promise.all([1, 2].map(id => all.node(id).engine.catchUp()))
  const sendTo = (id: number, baseSequence: number) =>
    produce(all.node(id), transactionalBatch({ producerId, baseSequence, values: ['x'] }).bytes, 'sink')
  assert.equal(await sendTo(2, 1), 'NOT_ENOUGH_REPLICAS')
  assert.deepEqual([await sendTo(1, 0), await sendTo(2, 1)], [0, 1])
  assert.deepEqual([await sendTo(2, 3), await sendTo(2, 3)], ['NOT_ENOUGH_REPLICAS', outOfOrder])
  for (const sequence of range(2, 8)) assert.equal(await sendTo(2, sequence), sequence)
  assert.equal(await sendTo(3, 1), outOfOrder, 'a late copy has overtaken nothing')
})
