import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runCluster } from '../cores/run.ts'
import { clusterScenarios } from '../cores/scenarios/index.ts'
import { openEngine } from './node.ts'
import { scenarios } from './scenarios/index.ts'
import { runScenario } from './simulation.ts'

test('the same seed repeats a single-node simulation event by event', async () => {
  const hashes = new Set<string>()
  for (let seed = 1; seed <= 8; seed++) {
    const scenario = scenarios[seed % scenarios.length]
    assert.ok(scenario !== undefined)
    const first = await runScenario({ seed, scenario, openWith: openEngine })
    const second = await runScenario({ seed, scenario, openWith: openEngine })
    assert.equal(second.hash, first.hash, `seed ${seed} ${scenario.name}`)
    assert.equal(second.events, first.events)
    hashes.add(first.hash)
  }
  assert.equal(hashes.size, 8, 'different seeds are different runs')
})

test('the same seed repeats a cluster simulation event by event', () => {
  const hashes = new Set<string>()
  for (const scenario of clusterScenarios.filter(({ name }) =>
    ['storm', 'close', 'zombie-own-seal-in-flight'].includes(name),
  )) {
    const first = runCluster({ seed: 3, scenario })
    const second = runCluster({ seed: 3, scenario })
    assert.equal(second.hash, first.hash, scenario.name)
    assert.deepEqual(second.counts, first.counts)
    hashes.add(first.hash)
  }
  assert.equal(hashes.size, 3)
})
