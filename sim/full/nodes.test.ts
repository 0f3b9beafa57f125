import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset, TopicId } from '../../src/base/ids.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { NodesRun, type NodesScenario, runNodes } from './run.ts'
import { nodesScenarios } from './scenarios/index.ts'
import { runUntil } from './testing/seeds.ts'

test('simulated nodes keep acknowledged records under kills and network partitions, reproducibly by seed', async () => {
  for (const scenario of nodesScenarios.filter(({ name }) => /kills|partitions/.test(name))) {
    const first = await runUntil(scenario, ['clients: acknowledged batches'])
    const second = await runNodes({ seed: first.seed, scenario })
    assert.equal(second.hash, first.hash, scenario.name)
  }
})

test('transactions, groups and compaction work together while disks are replaced, reproducibly by seed', async () => {
  const scenario = nodesScenarios.find(({ name }) => name === 'nodes-grow') as NodesScenario
  const wanted = ['disks replaced', 'healthy answers judged', 'transactions aborted', 'groups: commit: NONE']
  const first = await runUntil(scenario, [...wanted, 'compaction: looks'], 4)
  const second = await runNodes({ seed: first.seed, scenario })
  assert.equal(second.hash, first.hash)
})

test('the simulator reports a cluster that claims to be healthy after two disks have silently lost their segments', async () => {
  // With some seeds a node happens to open or rename one of the files first: then the loss was noticed.
  let found: string | undefined = 'false corruption'
  for (let seed = 1; seed <= 20 && found === 'false corruption'; seed++) {
    const run = new NodesRun(seed, { hasEverything: true })
    await run.begin()
    await run.pass(1500)
    await run.mustBeHealthy(1)
    assert.equal(run.anomalies.length, 0)
    // The nodes go on with the files that they have open.
    for (const { files } of [run.machine(2), run.machine(3)]) {
      for (const path of [...files.walk('topics'), ...files.walk('journal')]) files.remove(path)
    }
    await run.complete(run.health.isHealthyAt(1), 1000)
    await run.pass(1000)
    const { kind, text = '' } = run.anomalies[0] ?? {}
    found = kind === 'node failed' && text.includes('ENOENT') ? 'false corruption' : kind
    run.end()
  }
  assert.equal(found, 'healthy, and no node may be lost')
})

test('segments that a node has deleted since its last metadata snapshot are not reported as lost', async () => {
  const run = new NodesRun(1)
  await run.begin()
  const engineOf = (nodeId: number) => run.machine(nodeId).incarnation?.engine
  const wait = async (what: string, isTrue: () => boolean) => {
    const isSo = await run.until(isTrue, 60_000)
    assert.deepEqual([what, isSo, run.anomalies], [what, true, []])
  }
  const configs = new Map(Object.entries({ 'file.delete.delay.ms': '0', 'retention.ms': '-1' }))
  engineOf(1)?.createTopic({ name: 'of one copy', partitions: 1, replicationFactor: 1, configs })
  const partitionAt = (nodeId: number) => engineOf(nodeId)?.topicByName('of one copy')?.partitions[0]
  const isLeader = (nodeId: number) => partitionAt(nodeId)?.isReady === true
  await wait('somebody writes it', () => run.nodeIds.some(isLeader))
  const leader = run.nodeIds.find(isLeader) as number
  const topicId = engineOf(leader)?.topicByName('of one copy')?.id as TopicId
  const bytes = buildBatch([{ value: 'there' }])
  for (let end = 1; end <= 3; end++) {
    partitionAt(leader)?.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    await wait('it has one more record', () => partitionAt(leader)?.highWatermark === end)
    engineOf(leader)?.seal(topicId, 0)
    await wait('a segment is sealed', () => partitionAt(leader)?.segments().length === end + 1)
  }
  // They outlive the process.
  const files = run.machine(leader).incarnation?.disk.files
  const countFiles = () => files?.list(`topics/${topicId}-0`).length ?? 0
  await wait('each has its two files', () => countFiles() === 6)
  engineOf(leader)?.saveMetadata()
  await run.pass(1000)
  partitionAt(leader)?.deleteRecords(2 as Offset)
  await wait('those of the first two are gone', () => countFiles() === 2)
  run.kill(leader)
  run.start(leader)
  await wait('it is written again', () => run.nodeIds.some(isLeader))
  run.end()
})
