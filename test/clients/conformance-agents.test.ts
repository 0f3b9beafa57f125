/** The JavaScript agents of the conformance programs write and report each record once, also when a leader moves meanwhile. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Agent } from '../../conformance/harness/agent.ts'
import { runningBroker } from '../../conformance/harness/broker.ts'
import { loadLanguage } from '../../conformance/harness/prepare.ts'
import { committedRecords, storedIn } from '../../conformance/scenarios/stored.ts'
import type { NodeId } from '../../src/base/ids.ts'
import { startBroker } from '../../src/embed/broker.ts'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { eventually } from '../support/waiting.ts'

const { language, folders } = await loadLanguage('javascript')
const count = 10_000
const place = { topic: 'many', partitions: 1 }

for (const program of language.agents(folders)) {
  it(`the ${program.client} test client counts each record once when a fetch gets NOT_LEADER_OR_FOLLOWER`, async () => {
    await using broker = await startBroker()
    await broker.createTopic(place.topic)
    await using agent = await Agent.start(program, folders.source, broker.bootstrap)
    const produce = (count: number) =>
      agent.ask('produceMany', { ...place, count, valueBytes: 150, codec: 'none', idempotent: false })
    // These seven are in the log twice, and must be counted twice.
    await produce(7)
    await produce(count)

    broker.faults.once('Fetch', { delayMs: 1 })
    const refused = broker.faults.once('Fetch', { error: 'NOT_LEADER_OR_FOLLOWER' })
    const counted = await agent.ask('countAll', { ...place, expected: count, timeoutMs: 30_000 })
    assert.deepEqual(counted, { received: count + 7, distinct: count })
    // @platformatic/kafka reads everything in one fetch.
    if (program.client !== '@platformatic/kafka') assert.equal(refused.met, 1)
  })
}

const topic = 'moving'
const waitMsMax = 30_000
const records = [0, 1, 2].map(partition => ({ partition, value: 'x' }))

/** Each writes one record to each partition. */
const waysToProduce: Record<string, (agent: Agent) => Promise<unknown>> = {
  produce: agent => agent.ask('produce', { topic, records, codec: 'none', acks: -1, idempotent: false }),
  produceMany: agent =>
    agent.ask('produceMany', { topic, partitions: 3, count: 3, valueBytes: 10, codec: 'none', idempotent: false }),
  async writeInTransaction(agent) {
    await agent.ask('initTransactions', { transactionalId: 'moving' })
    await agent.ask('writeInTransaction', { topic, records })
    await agent.ask('endTransaction', { commit: true })
  },
}

for (const program of language.agents(folders)) {
  for (const [verb, produce] of Object.entries(waysToProduce)) {
    // That client has no transactions.
    if (program.client === 'tidelog/kafka' && verb === 'writeInTransaction') continue
    it(`the ${program.client} test client's "${verb}" stores each record once while a partition moves`, async () => {
      await using cluster = await startCluster({ brokers: 3 })
      const { engine, faults, bootstrap } = cluster.broker(1)
      const spec = { name: topic, partitions: 3, replicationFactor: 1, configs: new Map() }
      assert.equal((await engine.createTopic({ ...spec, assignments: [[1], [1], [2]] as NodeId[][] })).error, 'NONE')
      for (const { partition } of records) await cluster.writerOf(topic, partition)
      await using agent = await Agent.start(program, folders.source, bootstrap)

      const held = faults.once('Produce', { delayMs: waitMsMax })
      const move = async () => {
        await eventually(waitMsMax, 'a Produce request at broker 1', () => held.met === 1)
        await engine.reassign(engine.topicByName(topic)!.id, [{ partition: 1, replicas: [2] as NodeId[] }])
        await eventually(waitMsMax, 'the move', async () => (await cluster.writerOf(topic, 1)) === 2)
        faults.clear()
      }
      await Promise.all([produce(agent), move()])

      for (const { partition } of records) {
        const stored = () => committedRecords(runningBroker(bootstrap), topic, partition)
        // A transaction's markers are written after its commit has been acknowledged.
        await eventually(waitMsMax, `a record in partition ${partition}`, async () => (await stored()).length > 0)
        assert.equal((await stored()).length, 1)
      }
    })
  }
}

it('the conformance harness retries a fetch that gets NOT_LEADER_OR_FOLLOWER', async () => {
  await using broker = await startBroker()
  await broker.createTopic(topic)
  const running = runningBroker(broker.bootstrap)
  await using client = await KafkaClient.connect(running.port)
  assert.equal((await client.produce(topic, 0, buildBatch([{ value: 'x' }]))).error, 'NONE')
  for (const read of [storedIn, committedRecords]) {
    const refused = broker.faults.once('Fetch', { error: 'NOT_LEADER_OR_FOLLOWER' })
    assert.equal((await read(running, topic, 0)).length, 1)
    assert.equal(refused.met, 1)
  }
})
