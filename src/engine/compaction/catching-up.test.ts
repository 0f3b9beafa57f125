/** Compaction beside a producer that keeps overwriting its keys, on a disk as slow as a cloud volume. In virtual time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { timedCluster } from '../../broker/testing/timed-cluster.ts'
import type { Clock } from '../../io/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { buildBatch } from '../../wire/build-batch.ts'

const mb = 1e6

/** Each read, write and sync takes 2 ms, after the transfers before it. There is no page cache. */
function slowDisk(clock: Clock, bytesPerMs: number): MemoryDisk {
  let busyToMs = 0
  return new MemoryDisk({
    schedule({ kind, bytes }, _stallMs, task) {
      if (!['read', 'write', 'writeSynced', 'sync'].includes(kind)) return void clock.setTimer(0, task)
      busyToMs = Math.max(busyToMs, clock.monotonicMs()) + bytes / bytesPerMs
      clock.setTimer(busyToMs + 2 - clock.monotonicMs(), task)
    },
  })
}

test('compaction keeps up with 15 MB/s of overwrites, and delays the producer by less than 100 ms', async () => {
  const set = { 'log.cleaner.backoff.ms': '100' }
  await using world = await timedCluster(1, { set, diskOf: clock => slowDisk(clock, 125_000) })
  await world.create(1, { 'cleanup.policy': 'compact', 'segment.bytes': `${2 << 20}`, 'file.delete.delay.ms': '0' })
  const value = Buffer.alloc(200_000)
  const most = { storedMb: 0, backlogMb: 0, waitMs: 0 }
  const writes: Promise<void>[] = []
  for (let sent = 0; sent < 600; sent++) {
    const sentMs = world.time.monotonicMs()
    const note = () => {
      most.waitMs = Math.max(most.waitMs, world.time.monotonicMs() - sentMs)
      most.storedMb = Math.max(most.storedMb, world.chain().reduce((sum, { bytes }) => sum + bytes, 0) / mb)
      most.backlogMb = Math.max(most.backlogMb, world.cluster.node(1).engine.figures().compactionBacklogBytes / mb)
    }
    writes.push(world.write(buildBatch([{ key: `${sent % 50}`, value }])).then(note))
    await world.wait(value.length / 15_000)
  }
  await Promise.all(writes)
  // With fixed pauses, the topic reaches 88 MB in these eight seconds.
  // The peak is the state plus what arrives during two rounds and the cleaner's sleeps: 40 MB, in every run, because
  // time and random numbers are simulated. It would be 32 MB if reads and writes shared one piece size.
  assert.ok(most.storedMb < 45 && most.backlogMb > 10 && most.waitMs < 100, JSON.stringify(most))
  await world.until('the backlog is gone', () => world.cluster.node(1).engine.figures().compactionBacklogBytes === 0)
})
