import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runNodes } from './run.ts'
import { lossScenarios } from './scenarios/losses.ts'

for (const scenario of lossScenarios) {
  test(scenario.title, async () => {
    const { anomalies, counts } = await runNodes({ seed: 2, scenario })
    assert.deepEqual(anomalies, [])
    assert.ok((counts.get('ledger: records kept') ?? 0) > 0)
  })
}
