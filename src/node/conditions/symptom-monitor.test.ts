import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Chain } from '../../chain/core.ts'
import { SymptomMonitor, sampleMs } from './symptom-monitor.ts'

/** What node 1 reports after node 2 has stayed behind it for five seconds. */
function reported({ isStarved = false, isLeaving = false, bytesPerSample = 1000 }): string[] {
  const monitor = new SymptomMonitor()
  const samples = Array.from({ length: 10 }, (_, at) => {
    const replicas = [100 + at, at].map((durableEnd, i) => ({
      nodeId: i + 1,
      state: 'live',
      durableEnd,
      durableBytes: durableEnd * bytesPerSample,
    }))
    const chain = {
      self: { nodeId: 1 },
      full: [],
      durableWrite: 0,
      nextWrite: 1,
      watched: [7],
      writers: new Map([[7, { replicas }]]),
    }
    return monitor.sample(chain as unknown as Chain, at * sampleMs, isStarved, () => isLeaving)
  })
  return samples.at(-1)!.map(({ kind, peerId }) => `${kind} ${peerId}`)
}

test('a lag counts, unless the observer is starved, or the peer is saturated or shutting down', () => {
  assert.deepEqual(reported({}), ['lag 2'])
  assert.deepEqual(reported({ isStarved: true }), ['cpu 1'])
  assert.deepEqual(reported({ bytesPerSample: 10 << 20 }), [])
  assert.deepEqual(reported({ isLeaving: true }), [])
})
