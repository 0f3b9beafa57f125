import assert from 'node:assert/strict'
import { it } from 'node:test'
import { runNodes } from '../run.ts'
import { refusedDiskScenarios } from './refused-disks.ts'

for (const scenario of refusedDiskScenarios.filter(({ hasOwnClients }) => hasOwnClients === true)) {
  it(scenario.title, async () => {
    const { anomalies, counts } = await runNodes({ seed: 1, scenario })
    assert.deepEqual(anomalies, [])
    assert.equal(counts.get('disks rejoined'), 1)
  })
}
