import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setMemoryLimit } from '../../base/memory-budget.ts'
import { sleep } from '../../io/clock.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { backgroundIoOf, pieceBytes } from '../disk/background-throttle.ts'
import type { LogManager } from '../log-manager.ts'
import { CompactionPace } from './pace.ts'

/** Writes ten pieces beside producers. Each is listed with its size in KiB and the pause before it. */
async function write(slack: number, pieceMs: number, beside?: (logManager: LogManager) => Promise<void>) {
  const clock = new ManualClock()
  const stats = { groups: 0 }
  const logManager = { io: { clock }, journal: { stats } } as unknown as LogManager
  const pace = new CompactionPace(logManager, () => slack)
  const pieces: { kib: number; pauseMs: number }[] = []
  const writing = async () => {
    while (pieces.length < 10) {
      const askedMs = clock.monotonicMs()
      // As from the page cache.
      await pace.read(2 * pace.readPieceBytes, async () => {})
      const bytes = pace.pieceBytes
      await pace.write(bytes, () => {
        stats.groups++
        pieces.push({ kib: bytes >> 10, pauseMs: clock.monotonicMs() - askedMs })
        return sleep(clock, (pieceMs * bytes) / pieceBytes)
      })
    }
  }
  await Promise.all([writing(), beside?.(logManager), clock.run(10_000)])
  return pieces.at(-1)
}

test('compaction uses larger writes and shorter pauses the further it falls behind', async () => {
  assert.deepEqual(await write(1, 2), { kib: 256, pauseMs: 6 })
  assert.deepEqual(await write(0.25, 2), { kib: 1024, pauseMs: 6 })
  assert.deepEqual(await write(0, 2), { kib: 2048, pauseMs: 0 })
})

test('on a slow disk, compaction limits its write size so that a journal sync waits at most 100 ms', async () => {
  assert.equal((await write(0, 20))?.kib, 1024)
  assert.equal((await write(0, 60))?.kib, 256)
})

test('compaction uses smaller writes with a memory limit than without one', async t => {
  t.after(() => setMemoryLimit(0))
  setMemoryLimit(256 << 20)
  assert.equal((await write(0, 2))?.kib, 1024)
})

test('other background work waits for at most one write of a compaction that has fallen behind', async () => {
  const waitsMs: number[] = []
  await write(0, 2, async logManager => {
    const { clock } = logManager.io
    for (let turn = 0; turn < 6; turn++) {
      const askedMs = clock.monotonicMs()
      await backgroundIoOf(logManager).take(async () => void waitsMs.push(clock.monotonicMs() - askedMs))
    }
  })
  assert.deepEqual(waitsMs, [0, 2, 0, 4, 0, 8])
})
