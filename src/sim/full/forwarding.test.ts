import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runNodes } from './run.ts'
import { forwardingScenarios } from './scenarios/forwarding.ts'

for (const scenario of forwardingScenarios) {
  test(`${scenario.name}: ${scenario.title}`, async () => {
    const { anomalies, counts } = await runNodes({ seed: 1, scenario })
    assert.deepEqual(anomalies, [])
    assert.ok(counts.get('batches forwarded'))
  })
}
