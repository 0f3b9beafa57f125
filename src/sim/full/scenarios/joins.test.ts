import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../../base/ids.ts'
import { Joiner } from '../joiner.ts'
import { NodesRun } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { joinScenarios } from './joins.ts'

test('nodes join under faults, and are found at new addresses', async () => {
  const wanted: Record<string, string[]> = {
    'nodes-joins': ['nodes added', 'joins cut'],
    'nodes-new-addresses': ['nodes moved'],
  }
  for (const scenario of joinScenarios) await runUntil(scenario, wanted[scenario.name]!)
})

test('the id of a running node is refused, and that changes nothing', async () => {
  const run = new NodesRun(1, { isUnhurried: true })
  await run.begin(true)
  const joiner = new Joiner(run, 2 as NodeId)
  joiner.start()
  await run.until(() => joiner.refusal !== null, 10_000)
  assert.match(joiner.refusal ?? '', /node 2 is running/)
  assert.deepEqual([run.metadata?.featureLevel, run.metadata?.peers.size, run.anomalies], [1, 0, []])
  run.end()
})
