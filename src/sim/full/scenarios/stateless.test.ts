import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type NodesScenario, runNodes } from '../run.ts'
import { statelessScenarios } from './stateless.ts'

test('all disks are lost under transactions and groups, and the cluster comes back with everything', async () => {
  const scenario = statelessScenarios.find(({ name }) => name === 'stateless-all-disks') as NodesScenario
  const { anomalies, counts } = await runNodes({ seed: 3, scenario })
  assert.deepEqual(anomalies, [])
  const wanted = ['restarts timed', 'clients: acknowledged batches', 'groups: commit: NONE']
  assert.deepEqual(
    wanted.filter(what => !counts.has(what)),
    [],
  )
})
