import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ropeOf } from '../../../src/base/rope.ts'
import { transactionTopicName } from '../../../src/cluster/commands.ts'
import type { Partition } from '../../../src/engine/partition/partition.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../../src/wire/record-batch.ts'
import { startLimitMs } from '../cluster.ts'
import { NodesRun } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { Transactions } from '../transactions.ts'
import { relaxedCrashes } from './relaxed.ts'

test('transactions stay atomic when power losses drop the last records of tidelog.flush=relaxed topics', async () => {
  await runUntil(relaxedCrashes, ['ledger: records lost', 'changes to tidelog.flush=sync'], 15)
})

test('the transaction log is synced even if the default of tidelog.flush is relaxed', async () => {
  const run = new NodesRun(1, relaxedCrashes)
  await run.begin(true)
  await new Transactions(run).begin()
  const engine = run.engines[0]!
  const topic = () => engine.node.metadata.topicNamed(transactionTopicName)
  assert.ok(await run.until(() => topic()?.replication.flush === 'relaxed', startLimitMs))
  const partition = engine.topicByName(transactionTopicName)?.partitions[0] as Partition
  assert.equal(partition.log.isRelaxed, false)
  run.end()
})

test('after a power loss of all three replicas of a tidelog.flush=relaxed topic, failover waits for all three', async () => {
  const run = new NodesRun(1, { ...relaxedCrashes, fiveShare: 0 })
  await run.begin(true)
  // Only a node with a relaxed topic records a graceful shutdown.
  await run.createTopic('other', 1, {})
  await run.createTopic('t', 1, {})
  const topic = run.metadata?.topicNamed('t') ?? assert.fail()
  const first = () => run.metadata?.partition({ topicId: topic.id, index: 0 })?.chain[0]
  await run.pass(1000)
  const bytes = buildBatch([{ value: 'a' }], { baseTimestamp: run.scheduler.wallMs })
  const leader = run.machine(first()!.writer).incarnation!.engine!.topicByName('t')!.partitions[0]!
  void leader.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
  await run.pass(1000)
  const startTwo = async () => {
    for (const nodeId of [1, 2]) run.start(nodeId)
    await run.pass(10_000)
    assert.equal(first()?.state, 'sealing')
  }

  for (const nodeId of run.nodeIds) run.losePower(nodeId)
  await startTwo()
  const configs = new Map([['tidelog.flush', 'sync']])
  await run.complete(run.engines[0]!.configureTopic(topic.id, topic.version, configs), startLimitMs)
  assert.equal(run.metadata?.topicNamed('t')?.replication.flush, 'sync')
  for (const nodeId of [1, 2]) await run.stop(nodeId)
  assert.equal(run.counts.get('clean stops'), 2)
  await startTwo()

  run.start(3)
  assert.ok(await run.until(() => first()?.end === 1, startLimitMs))
  run.end()
  assert.deepEqual(run.anomalies, [])
})
