import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodesScenario } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { leavingScenarios } from './leaving.ts'

async function countsOf(name: string, ...wanted: string[]): Promise<(what: string) => number> {
  const scenario = leavingScenarios.find(one => one.name === name) as NodesScenario
  const { counts } = await runUntil(scenario, wanted)
  return what => counts.get(what) ?? 0
}

test('a drain copies each replica once', async () => {
  const count = await countsOf('nodes-drain-cost', 'bytes on draining nodes')
  assert.equal(count('bytes copied'), count('bytes on draining nodes'))
})

test('a cluster of three nodes shrinks to one node', async () => {
  assert.equal((await countsOf('nodes-shrink-to-one'))('nodes removed'), 2)
})

test('nodes are drained and removed while all features are in use', async () => {
  await countsOf('nodes-drain', 'nodes removed')
})
