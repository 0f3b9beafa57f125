import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { type TimedCluster, timedCluster } from '../../broker/testing/timed-cluster.ts'
import { clusterHistory } from './history.ts'
import { slotMs } from './ring.ts'

function record({ cluster }: TimedCluster, id: number): void {
  const { broker, engine } = cluster.node(id)
  broker.activity.start(engine, { version: () => '1', memoryBytes: () => 1 })
}

function historyAt({ cluster, time }: TimedCluster, id: number, maySeeGroup = (_: string) => true) {
  const { broker, engine } = cluster.node(id)
  return clusterHistory(broker.activity, { nodes: engine.nodes(), nowMs: time.nowMs(), topicIds: null, maySeeGroup })
}

const intoNextSlot = ({ time, wait }: TimedCluster) => wait(slotMs - (time.nowMs() % slotMs) + 100)

test('every node reports the history of throughput and lag for the whole cluster, and marks gaps from restarts', async t => {
  await using world = await timedCluster(3, { set: { 'offsets.topic.num.partitions': '1' } })
  const { cluster, until } = world
  for (const id of cluster.running) record(world, id)
  await world.create([1])
  await world.append('k', 'first')
  const gateway = cluster.node(1).broker.ownGateway('User:test')
  await until('the commit', async () => (await gateway.commit('g', 't', 0, 1 as Offset)).error === 'NONE')
  const coordinator = cluster.node(1).engine.topicByName('__consumer_offsets')?.partitions[0]?.leader
  assert.notEqual(coordinator, 1, 'the coordinator must ask another node where the partition ends')
  await intoNextSlot(world)
  for (let i = 0; i < 20; i++) await world.append('k', 'v')
  await intoNextSlot(world)
  for (const id of cluster.running) {
    const { points, missing } = await historyAt(world, id)
    assert.deepEqual([points.at(-1)?.recordsIn, points.at(-1)?.lag, missing], [2, 20, []])
    assert.ok(Number.isNaN(points[0]?.recordsIn), 'the time before the start is a gap')
  }
  assert.equal((await historyAt(world, 3, () => false)).points.at(-1)?.lag, 0)
  const topic = cluster.node(3).engine.topicByName('t')
  assert.ok(topic !== undefined)
  const activityAt3 = async () => (await cluster.node(3).broker.activity.ofTopics([topic])).get(topic.id)
  assert.equal((await activityAt3())?.recordsInPerSecond?.toFixed(1), '2.0')

  await world.wait(9 * slotMs)
  const members = cluster.running.map(id => cluster.node(id))
  const work = members.flatMap(({ engine, broker }) => [
    t.mock.method(engine, 'topics'),
    t.mock.method(broker, 'handlePeer'),
  ])
  await world.wait(2 * slotMs)
  assert.deepEqual(
    work.map(({ mock }) => mock.callCount()),
    [0, 0, 0, 0, 0, 0],
  )
  t.mock.restoreAll()
  const idle = (await historyAt(world, 2)).points.at(-1)
  assert.deepEqual([idle?.recordsIn, idle?.lag, (await activityAt3())?.recordsInPerSecond], [0, 20, 0])
  const writtenMs = world.time.nowMs()
  await world.append('k', 'after the pause')
  await intoNextSlot(world)
  assert.equal((await activityAt3())?.lastWriteMs, writtenMs)
  assert.equal((await historyAt(world, 2)).points.at(-1)?.lag, 21)
  await world.until(
    'the trim',
    async () =>
      (
        await cluster
          .node(1)
          .engine.topicByName('t')
          ?.partitions[0]?.deleteRecords(20 as Offset)
      )?.error === 'NONE',
  )
  await intoNextSlot(world)
  assert.equal((await historyAt(world, 2)).points.at(-1)?.lag, 2, 'deleted records are no lag')

  cluster.refusesCalls = true
  assert.equal((await activityAt3())?.recordsInPerSecond, null)
  assert.equal((await historyAt(world, 3)).current, null)
  cluster.refusesCalls = false

  await cluster.stop(3)
  await until('node 3 is down', () => cluster.node(1).engine.nodes()[2]?.isUp === false)
  const downMs = world.time.nowMs()
  await world.wait(2 * slotMs)
  await cluster.restart(3)
  record(world, 3)
  await intoNextSlot(world)
  const { missing, current } = await historyAt(world, 1)
  assert.deepEqual(
    missing.map(({ nodeId, toMs }) => [nodeId, toMs]),
    [[3, Math.ceil(downMs / slotMs) * slotMs]],
  )
  assert.notEqual(current, null)
})
