/** `topic config --replication-factor` and `--unassign` leave a topic to the balancer. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { NodeId } from '../../src/base/ids.ts'
import { startCluster, type TestCluster } from '../../src/embed/cluster/cluster.ts'
import { viewCluster } from '../../src/engine/health/cluster-view.ts'
import { Cli } from '../support/cli.ts'
import { eventually } from '../support/waiting.ts'

const words = (line: string) => line.split(' ')

function ordersIn(cluster: TestCluster) {
  const topic = cluster.broker(1).engine.topicByName('orders')
  assert.ok(topic !== undefined)
  return topic
}

const viewOf = (cluster: TestCluster) => {
  const { engine } = cluster.broker(1)
  return viewCluster(engine, engine.topics(), 10)
}

const isHealthy = (cluster: TestCluster) =>
  ordersIn(cluster).replicationFactor === 3 && viewOf(cluster).status === 'healthy'

const notesOf = (cluster: TestCluster) =>
  viewOf(cluster)
    .notes.map(({ code, message }) => `${code}: ${message}`)
    .join('\n')

const hasShare = (cluster: TestCluster, nodeId: number) =>
  ordersIn(cluster).partitions.filter(({ leader }) => leader === nodeId).length >= 2

it("a topic's replication factor can be raised and lowered, and a node that joins gets a share of its replicas", async () => {
  await using cluster = await startCluster({ brokers: 3 })
  const cli = new Cli(cluster.bootstrap)
  await cli.text(words('topic create orders --partitions 12 --replication-factor 1'))
  await cluster.broker(await cluster.writerOf('orders', 0)).produce('orders', { value: 'one' }, { partition: 0 })
  await cli.text(words('topic config orders --replication-factor 3'))
  await eventually(30_000, 'three replicas', () => isHealthy(cluster))
  assert.ok(ordersIn(cluster).partitions.every(({ replicas }) => replicas.length === 3))

  const added = await cluster.add()
  await eventually(30_000, 'the share of the new node', () => hasShare(cluster, added))

  await cli.text(words('topic config orders --replication-factor 2'))
  const chains = () => cluster.broker(1).engine.node.metadata.topics.get(ordersIn(cluster).id)?.partitions ?? []
  await eventually(30_000, 'two replicas of each segment', () =>
    chains().every(({ chain }) => chain.every(({ replicas }) => replicas.length === 2)),
  )
  assert.equal(await cli.text(words('consume orders')), 'one\n')
})

it('health reports manual replica assignments that leave a node unused, and `--unassign` removes them', async () => {
  await using cluster = await startCluster({ brokers: 4 })
  const cli = new Cli(cluster.bootstrap)
  await cluster.createTopic('orders', { partitions: 12 })
  const replicas = [1, 2, 3] as NodeId[]
  const { id, partitions } = ordersIn(cluster)
  await cluster.broker(1).engine.reassign(
    id,
    partitions.map(({ index }) => ({ partition: index, replicas })),
  )
  await eventually(30_000, 'the reassignment', () => ordersIn(cluster).partitions.every(({ move }) => move === null))
  assert.match(notesOf(cluster), /^UNEVEN_ASSIGNMENTS: 1 topic has assignments .*\(orders\).*--unassign/m)

  const same = await cli.run(words('topic config orders --replication-factor 3'))
  assert.match(same.stderr, /3 replicas already.*\n.*12 partitions .*--unassign/)
  assert.equal(hasShare(cluster, 4), false)

  const freed = await cli.run(words('topic config orders --unassign'))
  assert.deepEqual(
    [freed.code, freed.stderr],
    [0, 'topic orders: removed the assignments of 12 partitions; the cluster now chooses their nodes\n'],
  )
  await eventually(30_000, 'the share of node 4', () => hasShare(cluster, 4))
  assert.doesNotMatch(notesOf(cluster), /assignments/)
})
