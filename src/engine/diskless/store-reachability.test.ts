import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import type { DisklessDeps } from './deps.ts'
import { StoreReachability } from './store-reachability.ts'

// The failure of such a request would be an unhandled rejection, which ends the process in the middle of its shutdown.
test('a node that stops while it checks the object store asks no other node to check it', async () => {
  const clock = new ManualClock()
  const lifetime = new ServiceLifetime(clock)
  const nodes = new Map([[2, { nodeId: 2, isUp: true, state: 'active', role: 'broker' }]])
  const node = {
    metadata: { nodes, journals: { openOf: () => undefined } },
    peer: { incarnation: 1 },
    stored: { through: 0 },
    others: [2],
    isStaying: () => true,
    lacksStore: () => false,
  }
  let probes = 0
  const probeAt = async () => {
    probes++
    return false
  }
  const deps = { clock, lifetime, nodeId: 1, node: () => node, storeCheck: { isPassed: false }, probeAt }
  const watching = new StoreReachability(deps as unknown as DisklessDeps, () => true).watch(() => true)
  const ended = assert.rejects(watching, { code: 'CLOSED' })
  await clock.run(10_000)
  assert.equal(probes, 1, 'the first probe has failed, and the second is under way')
  lifetime.end()
  await ended
  assert.equal(probes, 1)
})
