import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openEngine } from '../node.ts'
import { runScenario } from '../simulation.ts'
import { shortJournal } from './short-journal.ts'

test('batches that fall back from the journal bypass to a full journal do not block the batches that fill it', async () => {
  const { anomalies } = await runScenario({ seed: 1798740328, scenario: shortJournal, openWith: openEngine })
  assert.deepEqual(anomalies, [])
})
