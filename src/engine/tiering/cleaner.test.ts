import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { isUploaded } from '../../chain/segment.ts'
import { sleep } from '../../io/clock.ts'
import { parsePartitionKey } from '../../objects/keys.ts'
import { ObjectCleaner } from './cleaner.ts'
import { MemoryStore, startTiered, type TieredNode } from './testing/tiering.ts'
import { SegmentUploader } from './uploader.ts'

const objectsIn = (store: MemoryStore) => [...store.objects.keys()].filter(key => parsePartitionKey(key) !== null)

/** Sealed and uploaded, one record and one object each. */
async function history(node: TieredNode, segments = 3): Promise<void> {
  for (let i = 0; i < segments; i++) {
    await node.write(`${i}`)
    await node.engine.seal(node.partition.topicId, 0)
  }
  await node.until(chain => chain.filter(isUploaded).length === segments)
}

/** Nobody is told when the list changes. */
async function whenClean(node: TieredNode): Promise<void> {
  while (node.engine.node.metadata.condemned.size > 0) await sleep(machineClock, 1)
}

describe('the cleanup of the object store', () => {
  it('deletes the objects below the log start, and no others', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store, undefined, { topic: { 'file.delete.delay.ms': '0' } })
    await history(node)
    assert.equal(objectsIn(store).length, 3)
    await node.partition.deleteRecords(2 as Offset)
    await node.until(chain => chain.length <= 2)
    await whenClean(node)
    const kept = node.chain().flatMap(({ archive }) => archive.map(({ object }) => object))
    assert.deepEqual(
      objectsIn(store).map(key => parsePartitionKey(key)?.object),
      kept,
    )
    assert.equal(kept.length, 1)
    assert.deepEqual(node.problems, [])
  })

  it('deletes all objects of a deleted topic, also those that the metadata never recorded', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store)
    await history(node, 2)
    const [key] = objectsIn(store) as [string]
    store.objects.set(key.replace(/\d+$/, '999'), Buffer.from('put, and not noted'))
    await node.engine.deleteTopic(node.partition.topicId)
    await node.until(() => node.engine.node.metadata.topics.size === 0)
    await whenClean(node)
    assert.deepEqual(objectsIn(store), [])
  })

  it('keeps objects that another program put under the prefix of a deleted topic', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store)
    await history(node, 2)
    const [key] = objectsIn(store) as [string]
    const folder = key.slice(0, key.lastIndexOf('/') + 1)
    const foreign = [folder, `${folder}${'9'.repeat(20)}.1-1-1`, `${folder}notes.txt`, `${folder}é &<`]
    for (const one of foreign) store.objects.set(one, Buffer.alloc(0))
    await node.engine.deleteTopic(node.partition.topicId)
    await node.until(() => node.engine.node.metadata.topics.size === 0)
    await whenClean(node)
    assert.deepEqual(
      [...store.objects.keys()].filter(one => one.startsWith(folder)),
      foreign,
    )
  })

  it('keeps objects that a metadata snapshot may still need, and retries failed deletes', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store, undefined, {
      set: { 'remote.log.manager.task.interval.ms': '3600000' },
    })
    const deps = node.engine.tiering?.deps
    assert.ok(deps)
    for (let i = 0; i < 3; i++) {
      await node.write(`${i}`)
      await node.engine.seal(node.partition.topicId, 0)
    }
    const log = deps.replicas.logOf({ topicId: node.partition.topicId, index: 0 })
    while (log.flush.awaitsSeal) await sleep(machineClock, 1)
    await new SegmentUploader(deps, { isOpen: () => true }).check()
    await node.partition.deleteRecords(2 as Offset)
    const { condemned } = node.engine.node.metadata
    await node.until(() => condemned.size === 2)

    const snapshots = { isOpen: true, hasAll: false, isOurs: false, lists: 0 }
    const cleaner = new ObjectCleaner(deps, {
      get isOpen() {
        return snapshots.isOpen
      },
      hasCommands: () => snapshots.hasAll,
      checkAgain: async () => {
        snapshots.lists++
        return snapshots.isOurs
      },
    })
    const check = async () => {
      await cleaner.check()
      return [snapshots.lists, objectsIn(store).length, condemned.size]
    }
    assert.deepEqual(await check(), [0, 3, 2], 'a copy names it')
    snapshots.hasAll = true
    assert.deepEqual(await check(), [1, 3, 2], 'the list says that this cluster does not count')
    snapshots.isOurs = true
    snapshots.isOpen = false
    assert.deepEqual(await check(), [1, 3, 2])
    snapshots.isOpen = true
    const { remove } = store
    store.remove = async keys => {
      await remove(keys.slice(1))
      return keys.slice(0, 1)
    }
    assert.deepEqual(await check(), [2, 2, 1], 'one of two is left')
    for (let i = 0; i < 8; i++) await check()
    assert.deepEqual(node.problems, [])
    await check()
    assert.match(node.problems.join(), /the object store does not delete .*p\/.*; it stays there/)
    store.remove = remove
    assert.deepEqual((await check()).slice(1), [2, 1], 'nobody is held up by it')
    store.before = () => {
      throw new TidelogError('STORE_BUSY', 'away')
    }
    const next = new ObjectCleaner(deps, { isOpen: true, hasCommands: () => true, checkAgain: async () => true })
    await next.check()
    assert.equal(condemned.size, 1)
    store.before = () => {}
    await next.check()
    assert.deepEqual([objectsIn(store).length, condemned.size], [1, 0], 'another life tries again')
  })

  it('lists the topics once per pass, however many objects are to be deleted', async () => {
    await using node = await startTiered(new MemoryStore(), undefined, {
      set: { 'remote.log.manager.task.interval.ms': '3600000' },
    })
    const deps = node.engine.tiering?.deps ?? assert.fail('there is an archive')
    const { metadata } = node.engine.node
    for (let i = 0; i < 10_000; i++) metadata.condemn(`p/${node.partition.topicId}-0/${i}.1-1-${i}`, 0)
    let lookups = 0
    const topics = () => {
      lookups++
      return deps.topics()
    }
    const snapshots = { isOpen: true, hasCommands: () => true, checkAgain: async () => true }
    await new ObjectCleaner({ ...deps, topics }, snapshots).check()
    assert.deepEqual([metadata.condemned.size, lookups], [0, 1])
  })
})
