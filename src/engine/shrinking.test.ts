/** The internal topics follow the number of nodes that a drain leaves. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import { replicationFactorDefault } from '../broker/request/replica-placement.ts'
import { errorIn } from '../broker/testing/test-broker.ts'
import { offsetsTopicName, transactionTopicName } from '../cluster/commands.ts'
import { brokerConfigs } from '../config/configs.ts'
import { apis } from '../wire/api-keys.ts'
import { OperatedCluster } from './testing/health.ts'

async function withInternalTopics(count: number, set: Record<string, string> = {}) {
  const world = await OperatedCluster.start(count, set)
  for (const keyType of [0, 1]) await world.any.ask(apis.findCoordinator, 4, { keyType, coordinatorKeys: ['k'] })
  await world.untilHealthy()
  const { engine } = world.any
  /** Replicas and min.insync.replicas. */
  const replication = (name: string) => {
    const { replicas, minInsync } = engine.node.metadata.topics.get(world.topic(name).id)?.replication ?? {}
    return `${minInsync} of ${replicas}`
  }
  return Object.assign(world, {
    change: (nodeId: number, action: 'drain' | 'undrain' | 'remove') =>
      engine.health.departures.change({ nodeId: nodeId as NodeId, action }),
    untilBoth: (expected: string) =>
      world.until(expected, () => [offsetsTopicName, transactionTopicName].map(replication).join() === expected),
  })
}

test('draining nodes lowers the replication of the internal topics, and undraining raises it again', async () => {
  await using world = await withInternalTopics(3)
  await world.untilBoth('2 of 3,2 of 3')
  assert.equal((await world.change(3, 'drain')).message, null)
  await world.untilBoth('1 of 2,2 of 2')
  assert.equal((await world.change(2, 'drain')).message, null)
  await world.untilBoth('1 of 1,1 of 1')
  await world.untilHealthy()
  assert.equal(replicationFactorDefault({ configs: brokerConfigs({}), storage: world.any.engine }), 1)
  for (const nodeId of [2, 3]) await world.change(nodeId, 'undrain')
  await world.untilBoth('2 of 3,2 of 3')
})

test('the configs of a topic can still be changed after the removal of a node that had no replica of it', async () => {
  await using world = await withInternalTopics(3)
  await world.create('t', [1])
  await world.write('t', ['one'])
  await world.cluster.stop(3)
  await world.until('the removal', async () => (await world.change(3, 'remove')).error === 'NONE')
  const { id, version, configs } = world.topic('t')
  assert.equal(await world.any.engine.configureTopic(id, version, new Map(configs).set('retention.ms', '9000')), 'NONE')
})

test('a drain is refused for the replication factor of a topic, but not for that of the internal topics', async () => {
  await using world = await withInternalTopics(4)
  await world.change(4, 'drain')
  await world.create('t', 3)
  assert.match((await world.change(3, 'drain')).message ?? '', /replicas of t; .* NAME --replication-factor 2$/)
  await world.any.engine.replicate(world.topic('t').id, 2)
  assert.equal((await world.change(3, 'drain')).message, null)
})

test('a drain is refused while the brokers’ min.insync.replicas would stop offset commits', async () => {
  await using world = await withInternalTopics(2, { 'min.insync.replicas': '2' })
  assert.match((await world.change(2, 'drain')).message ?? '', /min\.insync\.replicas of __consumer_offsets; .*=1$/)
  const { id, version, configs } = world.topic(offsetsTopicName)
  await world.any.engine.configureTopic(id, version, new Map(configs).set('min.insync.replicas', '1'))
  assert.equal((await world.change(2, 'drain')).message, null)
  await world.untilBoth('1 of 1,1 of 1')
  await world.untilHealthy()
})

test('a reassignment of an internal topic to fewer replicas is refused', async () => {
  await using world = await withInternalTopics(2)
  const topics = [{ name: offsetsTopicName, partitions: [{ partitionIndex: 0, replicas: [2] }] }]
  const { responses } = await world.any.ask(apis.alterPartitionReassignments, 0, { timeoutMs: 5000, topics })
  assert.equal(errorIn(responses[0]?.partitions[0]), 'INVALID_REPLICATION_FACTOR')
})
