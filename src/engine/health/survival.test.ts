/** What a cluster says that it survives, and whether it does. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type TimedCluster, timedCluster } from '../../broker/testing/timed-cluster.ts'
import { survivalOf } from './survival.ts'

/** Nodes, machines and racks: of the metadata, and of the records. */
async function survived({ cluster }: TimedCluster) {
  const { metadata, records } = await survivalOf(cluster.node(cluster.running[0] as number).engine.node)
  return [Object.values(metadata), records && Object.values(records)]
}

const untilSurvives = (all: TimedCluster, ...expected: unknown[]) =>
  all.until(JSON.stringify(expected), async () => JSON.stringify(await survived(all)) === JSON.stringify(expected))

test('a cluster with three of five nodes in one rack reports that it survives losing that rack, and does', async () => {
  await using all = await timedCluster(5, { racks: ['a', 'b', 'c', 'a', 'a'] })
  await all.create(3)
  await all.append('k', 'before')
  await untilSurvives(all, [1, 1, 1], [1, 1, 1])
  for (const nodeId of [1, 4, 5]) all.cluster.silent.add(nodeId)
  const leader = () => [2, 3].find(nodeId => all.partition(nodeId).isReady) ?? 0
  await all.until('another rack leads', () => leader() > 0)
  assert.deepEqual(await all.read(leader()), ['k=before'])
  assert.equal((await survivalOf(all.cluster.node(2).engine.node)).metadata.nodes, 0)
})

test('with two of three nodes on one machine, health reports that only the loss of one node is tolerated', async () => {
  await using all = await timedCluster(3, { racks: ['a', 'a', 'b'], hostOf: nodeId => (nodeId < 3 ? 'a' : 'b') })
  await all.create(3)
  assert.deepEqual(await survived(all), [
    [1, 0, 0],
    [1, 0, 0],
  ])
})

test('the reported fault tolerance assumes that a node without a rack may be in any rack', async () => {
  await using all = await timedCluster(3, { racks: ['a', 'b', ''] })
  assert.deepEqual(await survived(all), [[1, 1, 0], null])
})

test('the reported fault tolerance groups containers by their machine, not by their host name', async () => {
  const expected = { abc: [1], aba: [0, 'nodes 1 and 3 share the machine a'], ab: [0] }
  for (const [machines, [count, ...notes]] of Object.entries(expected)) {
    await using all = await timedCluster(3, { hostOf: String, machines: [...machines] })
    await all.create(3)
    await untilSurvives(all, [1, count, null], [1, count, null])
    const found = all.cluster.node(2).engine.health.findings().notes
    assert.deepEqual(
      found.map(({ message }) => message.split(':')[0]),
      notes,
    )
  }
})

test('replicas are spread over machines, even if several containers share one machine', async () => {
  await using all = await timedCluster(6, { hostOf: String, machines: [...'aaaabc'] })
  await all.create(3)
  await untilSurvives(all, [1, 1, null], [1, 1, null])
})

test('the reported fault tolerance is that of the least replicated segment, even a sealed one', async () => {
  await using all = await timedCluster(3, { hostOf: String })
  await all.create(1)
  await all.append('k', 'v')
  await all.seal()
  all.cluster.drops = (_to, message) => message.type === 'chain' && message.message.type === 'read'
  await all.cluster.node(1).engine.replicate(all.partition(1).topicId, 3)
  await all.until('the open segment has three replicas', () => all.chain().at(-1)?.replicas.length === 3)
  await untilSurvives(all, [1, 1, null], [0, 0, null])
  all.cluster.drops = () => false
  await untilSurvives(all, [1, 1, null], [1, 1, null])
})
