import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type NodesScenario, runNodes } from '../run.ts'
import { leavingScenarios } from './leaving.ts'

async function countsOf(name: string, seed: number): Promise<(what: string) => number> {
  const scenario = leavingScenarios.find(one => one.name === name) as NodesScenario
  const { anomalies, counts } = await runNodes({ seed, scenario })
  assert.deepEqual(anomalies, [])
  return what => counts.get(what) ?? 0
}

test('a drain copies each replica once', async () => {
  const count = await countsOf('nodes-drain-cost', 1)
  assert.ok(count('bytes copied') > 0)
  assert.equal(count('bytes copied'), count('bytes on draining nodes'))
})

test('three nodes shrink to one', async () => {
  assert.equal((await countsOf('nodes-shrink-to-one', 1))('nodes removed'), 2)
})

test('nodes are drained and removed under all features', async () => {
  assert.ok((await countsOf('nodes-drain', 1))('nodes removed') > 0)
})
