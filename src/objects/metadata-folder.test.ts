import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import type { ObjectPage, ObjectStore } from '../io/object-store.ts'
import { metadataSnapshotKey } from './keys.ts'
import { clustersIn, listMetadata } from './metadata-folder.ts'
import { clusterId, MemoryStore } from './testing/stored-cluster.ts'

const keyOf = (applied: number) =>
  metadataSnapshotKey(clusterId, { era: 0, applied, nodeId: 1 as NodeId, incarnation: 1, number: applied })

/** Responds with `page(0)`, `page(1)` and so on. */
function storeOf(page: (number: number) => Omit<ObjectPage, 'storeTimeMs'>): Pick<ObjectStore, 'list'> {
  let requests = 0
  return { list: async () => ({ ...page(requests++), storeTimeMs: 0 }) }
}

describe('the metadata folder in the object store', () => {
  it('is found after hundreds of empty LIST pages, which delete markers can cause', async () => {
    const store = new MemoryStore()
    store.emptyPages = 300
    store.objects.set(keyOf(1), Buffer.alloc(1))
    assert.deepEqual(await clustersIn(store), [clusterId])
    assert.equal((await listMetadata(store, clusterId)).snapshots.length, 1)
  })

  it('is distinguished from the folders and keys of other programs', async () => {
    const store = new MemoryStore()
    const emptied = '1'.repeat(32)
    const other = 'e'.repeat(32)
    const markers = [clusterId, `${clusterId}/`, `${clusterId}/m/`, `${emptied}/`, `${emptied}/m/`, `${emptied}/m`]
    const foreign = [`${clusterId}/README`, `${other}/photo.jpg`, 'docs/été.txt', 'docs/über.txt', 'a b']
    const nearlyOwn = [`${keyOf(2)} (1)`, `${keyOf(2)}.bak`, keyOf(2).replace(/\/\d{16}/, `/${'9'.repeat(16)}`)]
    for (const key of [keyOf(1), ...markers, ...foreign, ...nearlyOwn]) store.objects.set(key, Buffer.alloc(0))
    let requests = 0
    const list: ObjectStore['list'] = (...page) => (++requests > 100 ? assert.fail('it goes on') : store.list(...page))
    assert.deepEqual(await clustersIn({ list }), [clusterId])
    assert.deepEqual(
      (await listMetadata(store, clusterId)).snapshots.map(({ key }) => key),
      [keyOf(1)],
    )
  })

  it('lists its oldest and newest snapshots in bounded memory, however many there are', async () => {
    const store = storeOf(page => ({
      entries: Array.from({ length: 100 }, (_, i) => ({ key: keyOf(page * 100 + i), size: 1, changedMs: 0 })),
      isAll: page === 119,
    }))
    const applied = (await listMetadata(store, clusterId)).snapshots.map(snapshot => snapshot.applied)
    assert.deepEqual([applied[0], applied[1000], applied.at(-2), applied.at(-1)], [0, 1000, 11_998, 11_999])
    assert.ok(applied.length <= 4000)
  })

  it('cannot be listed (STORE_UNFIT) if the pagination of the store makes no progress', async () => {
    const entries = [{ key: keyOf(1), size: 1, changedMs: 0 }]
    for (const page of [
      () => ({ entries: [], isAll: false }),
      () => ({ entries, isAll: false }),
      () => ({ entries: [], isAll: false, next: { token: 'same' } }),
      (number: number) => ({ entries: [], isAll: false, next: { token: String(number % 2) } }),
    ]) {
      await assert.rejects(listMetadata(storeOf(page), clusterId), {
        code: 'STORE_UNFIT',
        message: /makes no progress/,
      })
    }
  })
})
