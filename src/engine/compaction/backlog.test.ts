import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { CompactionBacklog } from './backlog.ts'

const mib = 1 << 20

/** Partitions that each have an open segment, and 320 MiB in sealed segments that are not clean. */
function setUp(count: number) {
  const clock = new ManualClock()
  const conditions = { isStrained: false }
  const openMib = Array.from({ length: count }, () => 0)
  const partitions = openMib.map(() => ({}) as never)
  const partition = ({ index }: { index: number }) => ({ chain: [{ id: index, base: 10, state: 'open' }] })
  const backlog = new CompactionBacklog(clock, {
    node: () => ({ metadata: { partition }, conditions }) as never,
    replicas: { find: (id: number) => ({ replica: { bytes: openMib[id]! * mib } }) } as never,
  })
  const scan = (...states: ('ready' | 'blocked' | 'failed' | 'not due' | 'gone')[]) => {
    backlog.beginScan()
    for (const [index, state] of states.entries()) {
      const uncompacted = { sealedBytes: 320 * mib, from: 10 as Offset, isDue: state !== 'not due' }
      if (state === 'failed') backlog.keep(partitions[index]!)
      else if (state !== 'gone') backlog.note(partitions[index]!, { index } as never, uncompacted, state === 'ready')
    }
    backlog.endScan()
  }
  const slackAfter = (index: number, moreMib: number) => {
    openMib[index]! += moreMib
    clock.advance(100)
    return backlog.slack()
  }
  return { backlog, conditions, scan, slackAfter }
}

test('compaction shortens its pauses as its backlog grows, and restores them when nothing is due', () => {
  const { scan, slackAfter } = setUp(1)
  scan('ready')
  assert.deepEqual([slackAfter(0, 10), slackAfter(0, 15)], [1, 0.5])
  scan('ready')
  assert.deepEqual([slackAfter(0, 0), slackAfter(0, 15)], [0.5, 0])
  scan('not due')
  assert.equal(slackAfter(0, 0), 1)
})

test('compaction stops pausing if one partition grows while another is being compacted', () => {
  const { scan, slackAfter } = setUp(2)
  scan('ready', 'not due')
  assert.equal(slackAfter(1, 80), 0)
})

test('a partition that cannot be compacted counts as backlog, but does not make compaction pause less', () => {
  for (const state of ['blocked', 'failed'] as const) {
    const { backlog, scan, slackAfter } = setUp(2)
    scan('not due', 'ready')
    scan('ready', state)
    assert.deepEqual([slackAfter(1, 360), backlog.bytes / mib], [1, 1000])
    scan('not due', 'gone')
    assert.equal(backlog.bytes, 0)
  }
})

test('a node that is close to being marked as slow keeps its compaction pauses despite a backlog', () => {
  const { conditions, scan, slackAfter } = setUp(1)
  scan('ready')
  assert.equal(slackAfter(0, 100), 0)
  conditions.isStrained = true
  assert.equal(slackAfter(0, 0), 1)
})
