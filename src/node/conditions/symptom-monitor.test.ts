import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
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

/** What node 1 reports when its connection with node 2 has broken once, and `next` happens ten seconds later. */
function afterBreak(next: (monitor: SymptomMonitor, nowMs: number) => void): string[] {
  const monitor = new SymptomMonitor()
  const chain = { self: { nodeId: 1 }, full: [], durableWrite: 0, nextWrite: 1, watched: [] } as unknown as Chain
  monitor.noteBreak(2 as NodeId, 0)
  monitor.sample(chain, sampleMs, false, () => false)
  next(monitor, 10_000)
  return monitor.sample(chain, 10_000 + sampleMs, false, () => false).map(({ kind }) => kind)
}

test('a second break or silence counts, unless a stall of this node explains it', () => {
  for (const kind of ['breaks', 'silences'] as const) {
    const withStall = (agoMs: number) =>
      afterBreak((monitor, nowMs) => {
        monitor.noteBreak(2 as NodeId, nowMs, kind)
        monitor.stalls.note(2000, nowMs - agoMs)
      })
    assert.deepEqual([5000, 10, -10].map(withStall), [[kind], [], []])
  }
})
