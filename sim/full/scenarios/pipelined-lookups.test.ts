import { test } from 'node:test'
import { runUntil } from '../testing/seeds.ts'
import { pipelinedLookupScenarios } from './pipelined-lookups.ts'

for (const scenario of pipelinedLookupScenarios) {
  test(`${scenario.name}: ${scenario.title}`, async () => {
    const lookups = ['latest offset', 'end of epoch', 'committed offset'].map(kind => `lookups: ${kind}`)
    await runUntil(scenario, [...lookups, 'bursts with an old leader epoch'])
  })
}
