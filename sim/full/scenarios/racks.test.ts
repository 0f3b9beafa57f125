import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runNodes } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { rackScenarios } from './racks.ts'

const [calm, faulty] = rackScenarios

test('with three racks, less than 1 % of the fetched bytes cross racks', async () => {
  const { anomalies, counts } = await runNodes({ seed: 1, scenario: calm! })
  assert.deepEqual(anomalies, [])
  const [within = 0, across = 0] = ['within a rack', 'across racks'].map(where => counts.get(`racks: bytes ${where}`))
  assert.ok(across < within / 100, `${across} bytes across racks, ${within} within`)
})

test('under faults, followers serve the same records as the leader, and redirect consumers back to it', async () => {
  const wanted = ['records from followers', 'committed records from followers', 'sent back']
  await runUntil(
    faulty!,
    wanted.map(what => `racks: ${what}`),
  )
})
