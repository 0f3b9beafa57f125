import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../../src/base/ids.ts'
import { Joiner } from '../joiner.ts'
import { NodesRun } from '../run.ts'
import { finisherOf } from '../testing/finish.ts'
import { runUntil } from '../testing/seeds.ts'
import { joinScenarios } from './joins.ts'
import { allServe } from './losses.ts'

test('nodes join a cluster under faults, and are found again after their addresses change', async () => {
  const wanted: Record<string, string[]> = {
    'nodes-joins': ['nodes added', 'joins cut'],
    'nodes-new-addresses': ['nodes moved'],
  }
  for (const scenario of joinScenarios) await runUntil(scenario, wanted[scenario.name]!)
})

test('a join with the id of a running node is refused, and changes no metadata', async () => {
  const run = new NodesRun(1, { isUnhurried: true })
  await run.begin(true)
  await run.pass(2000)
  const peers = [...run.metadata!.peers]
  const joiner = new Joiner(run, 2 as NodeId)
  joiner.start()
  await run.until(() => joiner.refusal !== null, 10_000)
  assert.match(joiner.refusal ?? '', /node 2 is running/)
  assert.deepEqual([[...run.metadata!.peers], run.anomalies], [peers, []])
  run.end()
})

test('a node with a new disk serves no client before it knows the topics and ACLs', async () => {
  const resource = { resourceType: 2, patternType: 3, resourceName: 't' }
  const acl = { ...resource, principal: 'User:ann', host: '*', operation: 3, permission: 3 }
  for (const nodeId of [1, 2, 3]) {
    const run = new NodesRun(nodeId, { isUnhurried: true })
    await run.begin(true)
    const finish = finisherOf(run)
    await finish(run.engines[0]!.createTopic({ name: 't', partitions: 1, replicationFactor: 3, configs: new Map() }))
    const granted = await finish(run.engines[0]!.security.change({ do: 'changeAcls', removals: [], additions: [acl] }))
    assert.equal(granted.error, 'NONE')
    run.kill(nodeId)
    await run.format(nodeId, 'joins')
    run.start(nodeId)
    await allServe(run)
    const knowing = run.engines.filter(
      engine => engine.topicByName('t') !== undefined && engine.security.state.acls.size === 1,
    )
    assert.deepEqual([nodeId, knowing.length, run.anomalies], [nodeId, 3, []])
    run.end()
  }
})
