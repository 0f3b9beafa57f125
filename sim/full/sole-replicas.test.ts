/** A cluster node starts from a metadata snapshot that lists an open segment with one replica, which its journal lacks. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ropeOf } from '../../src/base/rope.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { startLimitMs } from './cluster.ts'
import { NodesRun } from './run.ts'

async function begin() {
  const run = new NodesRun(1, { fiveShare: 0, storeShare: 0 })
  await run.begin(true)
  const topic = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map() }
  await run.complete(run.engines[0]!.createTopic(topic), startLimitMs)
  await run.pass(500)
  const { leader } = run.engines[0]!.topicByName('t')!.partitions[0]!
  const engine = () => run.machine(leader).incarnation?.engine
  const partition = () => engine()?.topicByName('t')?.partitions[0]
  const { node } = engine()!
  const roll = () => {
    node.partitions.roll({ topicId: partition()!.topicId, index: 0 }, 'size')
    return run.pass(3000)
  }
  const snapshot = () => {
    void engine()?.saveMetadata()
    return run.pass(500)
  }
  const restart = async () => {
    run.kill(leader)
    run.start(leader)
    await run.until(() => partition()?.isReady === true, startLimitMs)
    const { leaderEpoch, logEndOffset } = partition() ?? {}
    run.end()
    assert.deepEqual(run.anomalies, [])
    return { leaderEpoch, logEndOffset }
  }
  return { run, node, partition, roll, snapshot, restart }
}

test('a node restarts with the same leader epoch if its metadata snapshot lists a segment that was replaced since', async () => {
  const { run, partition, roll, snapshot, restart } = await begin()
  await snapshot()
  await roll()
  const bytes = buildBatch([{ value: 'a' }], { baseTimestamp: run.scheduler.wallMs })
  await run.complete(partition()!.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1), startLimitMs)
  await roll()
  assert.deepEqual(await restart(), { leaderEpoch: 0, logEndOffset: 1 })
})

test('a node that has lost the only replica of an open segment restarts with a new leader epoch', async t => {
  const { node, roll, snapshot, restart } = await begin()
  t.mock.method(node.ports.storage, 'write', () => {})
  await roll()
  await snapshot()
  assert.equal((await restart()).leaderEpoch, 1)
})
