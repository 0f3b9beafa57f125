import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runNodes } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { clientScenarios } from './client.ts'

test('the Kafka client keeps its promises while connections fail, reproducibly by seed', async () => {
  const scenario = clientScenarios.find(({ name }) => name === 'client-connections')!
  const first = await runUntil(scenario, [
    ...['faults: resets', 'faults: lost responses', 'network: chunks cut', 'client: dead letters'],
    ...['client: records unknown: TIMED_OUT', 'client: records not stored: TOO_LARGE', 'client: commits accepted'],
  ])
  const second = await runNodes({ seed: first.seed, scenario })
  assert.equal(second.hash, first.hash)
})
