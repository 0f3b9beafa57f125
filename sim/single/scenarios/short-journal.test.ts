import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openEngine } from '../node.ts'
import { runScenario } from '../simulation.ts'
import { shortJournal } from './short-journal.ts'

test('a full journal does not deadlock when batches that were meant to bypass it must be written to it', async () => {
  const { anomalies } = await runScenario({ seed: 1798740328, scenario: shortJournal, openWith: openEngine })
  assert.deepEqual(anomalies, [])
})
