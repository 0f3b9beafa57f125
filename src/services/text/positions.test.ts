/** The positions of `FETCH` on whole nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { parseCommand } from './commands.ts'
import { TextService } from './text-service.ts'

test('a position of FETCH has the same record at every node, after a merge and after a failover', async () => {
  await using cluster = await EngineCluster.start(3, { set: { 'log.cleaner.backoff.ms': '20' } })
  const gatewayAt = (id: number) => cluster.node(id).broker.ownGateway('User:a')
  const say = async (id: number, command: string) => {
    const { nodeId, clusterId, raft } = cluster.node(id).engine
    const deps = { clock: machineClock, nodeId, clusterId, raft: () => raft, address: () => '' }
    return (await new TextService({ gateway: gatewayAt(id), ...deps }).run(parseCommand(command))).text
  }
  const configs = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' }
  const created = await gatewayAt(1).createTopic('t', { configs })
  assert.ok(created.error === 'NONE')
  const { id } = created.topic
  const partitionAt = (nodeId: number) => cluster.node(nodeId).engine.topicById(id)?.partitions[0] ?? assert.fail()
  const put = async (nodeId: number, text: string) => {
    const record = { key: Buffer.from(text), value: Buffer.from(text) }
    assert.equal((await gatewayAt(nodeId).produce('t', 0, [record], () => true)).error, 'NONE')
  }
  assert.equal(await say(1, 'FETCH t 1 0'), 'EMPTY')
  const { leader } = partitionAt(1)
  for (const segment of ['ab', 'cd', 'ef']) {
    for (const text of segment) await put(leader, text)
    await cluster.node(leader).engine.seal(id, 0)
  }
  await put(leader, 'g')
  await cluster.until('a merge', () => partitionAt(leader).segments().length < 4)
  await cluster.stop(leader)
  await put(cluster.running[0] as number, 'h')

  const expected = {
    '1 1': 'OK 2 b',
    '1 2': 'EMPTY',
    '2 0': 'OK 1 c',
    '3 1': 'OK 2 f',
    '4 0': 'OK 1 g',
    '5 0': 'OK 1 h',
  }
  for (const nodeId of cluster.running) {
    for (const [at, reply] of Object.entries(expected)) assert.equal(await say(nodeId, `FETCH t ${at}`), reply, at)
    assert.deepEqual(JSON.parse(await say(nodeId, 'STATE t')).sealed_segments, { 1: 2, 2: 2, 3: 2, 4: 1 })
  }
})
