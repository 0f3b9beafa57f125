import assert from 'node:assert/strict'
import { it } from 'node:test'
import { MemoryDisk } from '../io/testing/disk.ts'
import { openStore, smallStore } from '../log/testing/log.ts'
import { DiskBackedNodeStore } from './node-disk.ts'

it('a disk is reported as full when it has no space, not when a file cannot be opened', async () => {
  const { store } = await openStore(new MemoryDisk({}), smallStore)
  Object.defineProperty(store.flusher, 'blocked', { get: () => true })
  const disk = new DiskBackedNodeStore({ store, identity: {} } as unknown as ConstructorParameters<
    typeof DiskBackedNodeStore
  >[0])
  assert.equal(store.isDiskFull, true)
  assert.equal(disk.isFull, false)
  store.room.refuse('segments', new Error('ENOSPC'))
  assert.equal(disk.isFull, true)
  store.room.give('segments')
  assert.equal(disk.isFull, false)
  await store.close()
})
