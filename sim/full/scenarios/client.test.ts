import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runNodes } from '../run.ts'
import { runUntil } from '../testing/seeds.ts'
import { clientScenarios, exactlyOnceScenarios, newGroupScenarios } from './client.ts'

test('the Kafka client keeps its promises while connections fail, reproducibly by seed', async () => {
  const scenario = clientScenarios.find(({ name }) => name === 'client-connections')!
  const first = await runUntil(scenario, [
    ...['faults: resets', 'faults: lost responses', 'network: chunks cut', 'client: dead letters'],
    ...['client: records unknown: TIMED_OUT', 'client: records not stored: TOO_LARGE', 'client: commits accepted'],
  ])
  const second = await runNodes({ seed: first.seed, scenario })
  assert.equal(second.hash, first.hash)
})

test('transactional consumers give each input one result while programs crash and live on, reproducibly by seed', async () => {
  const scenario = exactlyOnceScenarios.find(({ name }) => name === 'client-once-zombies')!
  const first = await runUntil(scenario, [
    ...['faults: crashes', 'client: fenced by a successor', 'client: transactions aborted: thrown'],
    ...['client: outputs', 'client: dead letters'],
  ])
  const second = await runNodes({ seed: first.seed, scenario })
  assert.equal(second.hash, first.hash)
})

test('a group with both protocols handles no record twice while its members are replaced', async () => {
  await runUntil(newGroupScenarios.find(({ name }) => name === 'client-calm-both')!, [
    ...['client: members with the classic protocol', 'client: members with the consumer protocol'],
    ...['faults: graceful stops', 'client: commits accepted', 'client: revocations that keep other partitions'],
  ])
})
