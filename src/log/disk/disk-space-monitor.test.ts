import assert from 'node:assert/strict'
import { test } from 'node:test'
import { systemCode } from '../../base/errors.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { FileSystem } from '../../io/testing/file-system.ts'
import { rest } from '../testing/journal.ts'
import { DiskSpaceMonitor } from './disk-space-monitor.ts'

const gib = 2 ** 30

test('the disk space monitor reports a deleted data directory once, and ignores other errors', async () => {
  const disk = new MemoryDisk({ files: new FileSystem() })
  const clock = new ManualClock()
  const gone = [] as unknown[]
  const codes = ['EIO', 'ENOENT', 'ENOENT']
  disk.space = () => Promise.reject(Object.assign(new Error(), { code: codes.shift() }))
  const onGone = (error: unknown) => void gone.push(systemCode(error))
  new DiskSpaceMonitor({ disk, clock, journalFileBytes: 1000, onLittle: () => assert.fail(), onGone }).start()
  for (let checks = 0; checks < 3; checks++) {
    await rest()
    await clock.run(10_000)
  }
  assert.deepEqual(gone, ['ENOENT'])
})

test('low disk space is reported once, and again only after it has clearly recovered', async () => {
  const files = new FileSystem()
  const clock = new ManualClock()
  const told: number[] = []
  const watch = new DiskSpaceMonitor({
    disk: new MemoryDisk({ files }),
    clock,
    journalFileBytes: 1000,
    onLittle: ({ freeBytes }) => void told.push(freeBytes),
    onGone: () => assert.fail(),
  })
  // An empty disk: its size is its room. Below two journal files it is little, whatever share that is.
  const at = async (bytes: number) => {
    files.capacityBytes = bytes
    await clock.run(10_000)
    await rest()
  }
  watch.start()
  await at(gib)
  for (const bytes of [2000, 1999, 1500, 2100, 1998, 2500, 1997]) await at(bytes)
  assert.deepEqual(told, [1999, 1997])
  watch.stop()
  await at(100)
  assert.equal(clock.pendingTimers, 0)
  assert.equal(told.length, 2)
})
