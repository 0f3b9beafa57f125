/** The sums of a group's lag when a part of them is unknown, and the counts of replicas beside those of Metadata. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { MemoryStore } from '../../engine/tiering/testing/tiering.ts'
import { apis } from '../../wire/api-keys.ts'
import { exporterMetrics } from './exporter-metrics.ts'
import { linesOf } from './metric.ts'
import { takeSnapshot } from './snapshot.ts'
import type { Snapshot } from './snapshot-types.ts'
import type { NodeAccess } from './subject.ts'

const metric = exporterMetrics.find(({ name }) => name === 'kafka_consumergroup_lag_sum') ?? assert.fail()
const onlyA = ['kafka_consumergroup_lag_sum{consumergroup="g",topic="a"} 3\n']
const known = [
  { topic: 'a', lag: 1 },
  { topic: 'a', lag: 2 },
  { topic: 'b', lag: 5 },
]

function sumsOf(offsets: readonly object[], leftOut: number): string[] {
  const snapshot = { groups: [{ described: { groupId: 'g' }, offsets, leftOut }] } as unknown as Snapshot
  return [...linesOf(metric, snapshot)].slice(2)
}

it("a node leaves out a topic's sum of lag if the lag of one partition is unknown", () => {
  assert.deepEqual(sumsOf([...known, { topic: 'b', lag: 0, unknown: true }], 0), onlyA)
})

it("a node leaves out a topic's sum of lag if the series limit has cut off some of its offsets", () => {
  assert.deepEqual(sumsOf(known, 1), onlyA)
})

/** What its leader exports for the only partition of the topic `t`. */
async function exported(all: EngineCluster, name: string): Promise<number[]> {
  const leaderAt = (id: number) => all.node(id).engine.topicByName('t')?.partitions[0]?.leader ?? -1
  await all.until('the leader knows that it leads', () => leaderAt(1) > 0 && leaderAt(leaderAt(1)) === leaderAt(1))
  const { engine, broker } = all.node(leaderAt(1))
  const snapshot = await takeSnapshot({ engine: () => engine, broker: () => broker, clock: machineClock } as NodeAccess)
  const lines = [...linesOf(exporterMetrics.find(each => each.name === name) ?? assert.fail(), snapshot)]
  return lines.filter(line => line.includes('topic="t"')).map(line => Number(line.split(' ')[1]))
}

it('a node counts the replicas and the ISR of a diskless partition as Kafka clients see them', async () => {
  await using all = await EngineCluster.start(3, { store: new MemoryStore() })
  const configs = [{ name: 'tidelog.flush', value: 'store' }]
  const topics = [{ name: 't', numPartitions: 1, replicationFactor: 3, assignments: [], configs }]
  await all.node(1).ask(apis.createTopics, 7, { topics, timeoutMs: 30_000 })
  assert.deepEqual(await exported(all, 'kafka_topic_partition_replicas'), [3])
  assert.deepEqual(await exported(all, 'kafka_topic_partition_in_sync_replica'), [3])
})

it('a node counts a substitute in place of the assigned replica that is away', async () => {
  await using all = await EngineCluster.start(3)
  const assignments = [{ partitionIndex: 0, brokerIds: [2, 1] }]
  const topics = [{ name: 't', numPartitions: -1, replicationFactor: -1, assignments, configs: [] }]
  const { ask, engine } = all.node(1)
  await ask(apis.createTopics, 7, { topics, timeoutMs: 30_000 })
  await all.stop(2)
  await all.until('node 3 stands in', () => engine.topicByName('t')?.partitions[0]?.replicas.length === 3)
  await all.until('node 1 leads', () => engine.topicByName('t')?.partitions[0]?.leader === 1)
  await all.until('a controller is elected', () => [1, 3].includes(engine.quorum().leaderId))
  assert.deepEqual(await exported(all, 'kafka_topic_partition_replicas'), [2])
})
