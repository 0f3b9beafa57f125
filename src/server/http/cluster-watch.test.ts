import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from '../../engine/testing/health.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { watchCluster } from './cluster-watch.ts'
import { NodeReadiness } from './health.ts'

test('a node reports that it is not ready as soon as it loses the controller, without a cached result', async () => {
  await using world = await OperatedCluster.start(3)
  const { engine } = world.cluster.node(1)
  const health = new NodeReadiness()
  health.ready()
  // This clock stands still, so that no view expires by age.
  watchCluster(health, engine, new ManualClock())
  await Promise.all([2, 3].map(id => world.cluster.stop(id)))
  await world.until('node 1 has no controller', () => {
    if (engine.quorum().leaderId < 0) return true
    assert.equal(health.verdict().status, 'ready')
    return false
  })
  assert.deepEqual(
    health.verdict().reasons?.map(({ code }) => code),
    ['NO_QUORUM'],
  )
})
