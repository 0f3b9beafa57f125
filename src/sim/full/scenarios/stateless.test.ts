import { test } from 'node:test'
import type { NodesScenario } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { statelessScenarios } from './stateless.ts'

test('all disks are lost under transactions and groups, and the cluster comes back with everything', async () => {
  const scenario = statelessScenarios.find(({ name }) => name === 'stateless-all-disks') as NodesScenario
  const wanted = ['restarts timed', 'clients: acknowledged batches', 'groups: commit: NONE']
  await runUntil(scenario, wanted, 3)
})
