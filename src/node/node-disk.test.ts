import assert from 'node:assert/strict'
import { it } from 'node:test'
import { MemoryDisk } from '../io/testing/disk.ts'
import { openLogManager, smallManager } from '../log/testing/log.ts'
import { NodeDisk } from './node-disk.ts'

it('a disk is reported as full when it has no space, not when a file cannot be opened', async () => {
  const { logManager } = await openLogManager(new MemoryDisk({}), smallManager)
  Object.defineProperty(logManager.flusher, 'blocked', { get: () => true })
  const disk = new NodeDisk({ logManager, identity: {} } as unknown as ConstructorParameters<typeof NodeDisk>[0])
  assert.equal(logManager.isDiskFull, true)
  assert.equal(disk.isFull, false)
  logManager.room.refuse('segments', new Error('ENOSPC'))
  assert.equal(disk.isFull, true)
  logManager.room.give('segments')
  assert.equal(disk.isFull, false)
  await logManager.close()
})
