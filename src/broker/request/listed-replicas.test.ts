import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ropeOf } from '../../base/rope.ts'
import { MemoryStore } from '../../engine/tiering/testing/tiering.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { EngineCluster } from '../testing/engine-cluster.ts'
import { errorIn } from '../testing/test-broker.ts'

const diskless = [{ name: 'tidelog.flush', value: 'store' }]
const assignedTo = (...brokerIds: number[]) => ({
  numPartitions: -1,
  replicationFactor: -1,
  assignments: [{ partitionIndex: 0, brokerIds }],
})

/** Creates the topic `t`, and asks node 1 about its first partition. */
async function withTopic(all: EngineCluster, spec: object) {
  const { ask, engine } = all.node(1)
  const topics = [{ name: 't', numPartitions: 1, replicationFactor: 3, assignments: [], configs: [], ...spec }]
  assert.equal(errorIn((await ask(apis.createTopics, 7, { topics, timeoutMs: 30_000 })).topics[0]), 'NONE')
  return {
    partition: () => engine.topicByName('t')!.partitions[0]!,
    async told(at = 1) {
      const { topics } = await all.node(at).ask(apis.metadata, 12, { topics: [{ name: 't' }] })
      const { leaderId, replicaNodes, isrNodes, offlineReplicas } = topics[0]!.partitions[0]!
      return { leaderId, replicas: replicaNodes, isr: isrNodes.toSorted(), offline: offlineReplicas }
    },
    async produce() {
      const topicData = [{ name: 't', partitionData: [{ index: 0, records: ropeOf(buildBatch([{ value: 'x' }])) }] }]
      const { responses } = await ask(apis.produce, 12, { acks: -1, timeoutMs: 30_000, topicData })
      assert.equal(errorIn(responses[0]?.partitionResponses[0]), 'NONE')
    },
  }
}

const untilDown = (all: EngineCluster, id: number, at = 1) =>
  all.until(`node ${id} is down`, () =>
    all
      .node(at)
      .engine.nodes()
      .some(node => node.nodeId === id && !node.isUp),
  )

test('a diskless partition lists as many replicas as CreateTopics accepted, also while a node is down', async () => {
  await using all = await EngineCluster.start(3, { store: new MemoryStore() })
  const { told, produce } = await withTopic(all, { configs: diskless })
  const { leaderId, replicas, isr } = await told()
  assert.deepEqual([replicas[0], replicas.toSorted(), isr], [leaderId, [1, 2, 3], [1, 2, 3]])
  await produce()
  const [stopped, other] = leaderId === 3 ? [2, 3] : [3, 2]
  await all.stop(stopped)
  await untilDown(all, stopped)
  const after = await told()
  assert.deepEqual([after.replicas.toSorted(), after.isr, after.offline], [[1, 2, 3], [1, other], [stopped]])
})

test('the ISR of a diskless partition is not full while a segment from before the change lacks a replica', async () => {
  await using all = await EngineCluster.start(3, { store: new MemoryStore() })
  const { told, produce, partition } = await withTopic(all, { replicationFactor: 2 })
  await produce()
  const holders = partition().replicas
  const configs = diskless.map(config => ({ ...config, configOperation: 0 }))
  const resources = [{ resourceType: 2, resourceName: 't', configs }]
  const { responses } = await all.node(1).ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
  assert.equal(errorIn(responses[0]), 'NONE')
  await all.until('the partition is diskless', () => partition().isStored && partition().redundancy.missingBytes === 0)
  const { leaderId, isr } = await told()
  assert.equal(isr.length, 2)
  const stopped = holders.find(nodeId => nodeId !== leaderId)!
  await all.stop(stopped)
  await untilDown(all, stopped, leaderId)
  const after = await told(leaderId)
  assert.deepEqual([after.replicas.length, after.offline, after.isr], [2, [], [leaderId]])
})

test('the list of an assigned partition keeps its length while a substitute stands in for a node', async () => {
  await using all = await EngineCluster.start(3)
  const { told, produce, partition } = await withTopic(all, assignedTo(2, 1))
  await produce()
  await all.stop(2)
  await all.until('node 3 stands in', () => partition().redundancy.acknowledging.some(nodeId => nodeId === 3))
  const { leaderId, replicas, isr } = await told()
  assert.deepEqual([replicas, replicas.includes(leaderId)], [[1, 3], true])
  assert.deepEqual(isr, [1], 'the first segment has one replica')
  await untilDown(all, 2)
  assert.deepEqual(await told(), { leaderId, replicas: [1, 3], isr: [1], offline: [] })
  await all.restart(2)
  await all.until('node 2 is back', () => partition().replicas.length === 2 && partition().inSyncReplicas.length === 2)
  assert.deepEqual((await told()).replicas, [2, 1])
})
