/** Every story of a cluster, with a few seeds: it gets to its point, and nothing breaks on the way or afterwards. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type ClusterScenario, runCluster } from '../run.ts'
import { degradedStories } from './degraded.ts'
import { clusterScenarios } from './index.ts'

const seedsMax = 40
const stories = clusterScenarios.filter(scenario => scenario.run !== undefined)

describe('the cluster scenarios', () => {
  for (const scenario of stories) {
    it(`${scenario.name}: ${scenario.title}`, () => {
      // A degraded cluster runs for minutes, ten times as long as the others.
      const seedsMin = degradedStories.includes(scenario) ? 1 : 4
      let isReached = false
      for (let seed = 1; seed <= (isReached ? seedsMin : seedsMax); seed++) {
        const { anomalies, counts } = runCluster({ seed, scenario })
        const sentences = anomalies.map(({ kind, text, atMs }) => `seed ${seed}, ${atMs.toFixed(3)} ${kind}: ${text}`)
        assert.deepEqual(sentences, [])
        isReached ||= (counts.get(`reached: ${scenario.name}`) ?? 0) > 0
      }
      assert.ok(isReached, 'the story never gets to its point')
    })
  }

  it('still acknowledge writes with a seed whose random network faults would prevent every election', () => {
    const scenario = clusterScenarios.find(({ name }) => name === 'archived') as ClusterScenario
    const { anomalies, counts } = runCluster({ seed: 1491, scenario })
    assert.deepEqual(anomalies, [])
    assert.ok((counts.get('clients: acknowledged batches') ?? 0) > 0)
  })

  it('have unique names', () => {
    assert.equal(new Set(clusterScenarios.map(({ name }) => name)).size, clusterScenarios.length)
  })
})
