import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { BacklogMonitor } from './backlogs.ts'

const mib = 1 << 20

/** Each backlog in MiB, as a function of the minute. */
type Backlogs = Partial<Record<'compaction' | 'repair' | 'flush', (minute: number) => number>>

async function notesAfter(minutes: number, backlogs: Backlogs, isLeader = true): Promise<string[]> {
  const clock = new ManualClock()
  const now = (name: keyof Backlogs) => backlogs[name]?.(clock.monotonicMs() / 60_000) ?? 0
  const monitor = new BacklogMonitor({
    clock,
    replicas: {
      get isFlusherBehind() {
        return now('flush') > 0
      },
    },
    node: () => ({ peer: { nodeId: 2 }, isLeader }) as never,
    topics: () => [{ partitions: [{ redundancy: { missingBytes: now('repair') * mib } }] }] as never,
    compactionBytes: () => now('compaction') * mib,
    fail: error => assert.fail(error as Error),
  })
  monitor.start()
  await clock.run(minutes * 60_000)
  monitor.stop()
  return monitor.notes().map(({ message }) => message)
}

test('health reports a backlog that has grown for ten minutes, for as long as it keeps growing', async () => {
  const compaction = (minute: number) => 10 * minute
  assert.deepEqual(await notesAfter(9, { compaction }), [])
  assert.deepEqual(await notesAfter(10, { compaction }), [
    'the backlog of compaction on node 2 has grown for 10 minutes, to 100 MiB',
  ])
  assert.equal((await notesAfter(100, { compaction })).length, 1)
  assert.equal((await notesAfter(20, { compaction: minute => 10 * minute + 50 * (minute % 2) })).length, 1)
  assert.deepEqual(await notesAfter(30, { compaction: minute => 10 * Math.min(minute, 20) }), [])
  assert.deepEqual(await notesAfter(21, { compaction: minute => (minute < 20 ? 10 * minute : 0) }), [])
})

test('health does not report a backlog that is large but stable, jumps once or grows slowly', async () => {
  const shapes = [
    () => 10_000,
    (minute: number) => (minute < 15 ? 100 : 10_000),
    (minute: number) => 100 + 100 * (minute % 3),
    (minute: number) => 10_000 + 10 * minute,
    (minute: number) => minute,
  ]
  for (const shape of shapes) assert.deepEqual(await notesAfter(20, { compaction: shape, repair: shape }), [])
})

test('only the controller reports the repair backlog', async () => {
  const repair = (minute: number) => 10 * minute
  assert.deepEqual(await notesAfter(10, { repair }), ['the backlog of repair has grown for 10 minutes, to 100 MiB'])
  assert.deepEqual(await notesAfter(10, { repair }, false), [])
})

test('health reports flushing that stays behind, but not flushing that catches up in between', async () => {
  assert.deepEqual(await notesAfter(10, { flush: () => 1 }), [
    'flushing on node 2 has been behind for 10 minutes: its disk is too slow or full',
  ])
  assert.deepEqual(await notesAfter(20, { flush: minute => (minute === 15 ? 0 : 1) }), [])
})
