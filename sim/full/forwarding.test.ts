import { test } from 'node:test'
import { forwardingScenarios } from './scenarios/forwarding.ts'
import { runUntil } from './testing/seeds.ts'

for (const scenario of forwardingScenarios) {
  test(`${scenario.name}: ${scenario.title}`, async () => {
    await runUntil(scenario, [scenario.name.includes('late') ? 'requests delivered late' : 'batches forwarded'])
  })
}
