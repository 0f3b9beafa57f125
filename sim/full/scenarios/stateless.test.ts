import { test } from 'node:test'
import type { NodesScenario } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { statelessScenarios } from './stateless.ts'

test('a stateless cluster keeps its records, transactions and group offsets when all disks are lost', async () => {
  const scenario = statelessScenarios.find(({ name }) => name === 'stateless-all-disks') as NodesScenario
  const wanted = ['restarts timed', 'clients: acknowledged batches', 'groups: commit: NONE']
  await runUntil(scenario, wanted, 3)
})
