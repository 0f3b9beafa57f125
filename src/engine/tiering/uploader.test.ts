import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { isUploaded, type Segment } from '../../chain/segment.ts'
import type { MemoryDisk } from '../../io/testing/disk.ts'
import { loadDirectory } from '../../objects/directory.ts'
import { parsePartitionKey, partitionObjectKey } from '../../objects/keys.ts'
import { MemoryStore, startTiered, type TieredNode } from './testing/tiering.ts'

const sealed = (chain: readonly Segment[]) => chain.filter(({ end }) => end !== null)
const allUploaded = (segments: number) => (chain: readonly Segment[]) =>
  sealed(chain).length >= segments && sealed(chain).every(isUploaded)

async function writeSegments(node: TieredNode, segments: number, batches = 3): Promise<void> {
  for (let i = 0; i < segments; i++) {
    for (let j = 0; j < batches; j++) await node.write(`${i} ${j}`, 1000)
    await node.engine.seal(node.partition.topicId, 0)
  }
}

/** The log's bytes as the objects have them that the metadata names. */
function storedBytes(node: TieredNode, store: MemoryStore): Buffer {
  const { clusterId } = node.engine.identity
  const partition = { topicId: node.partition.topicId, index: 0 }
  const ranges = node.chain().flatMap(({ archive }) => archive)
  return Buffer.concat(
    ranges.map(({ base, object, position, length }) => {
      const bytes = store.objects.get(partitionObjectKey({ clusterId, partition, base, object }))
      assert.ok(bytes, `${object} is in the store`)
      return bytes.subarray(position, position + length)
    }),
  )
}

describe('uploads to tiered storage', () => {
  it('copy every sealed segment to the object store, byte for byte', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store)
    await writeSegments(node, 3)
    await node.write('open')
    await node.until(allUploaded(3))
    const all = await node.readAll()
    const stored = storedBytes(node, store)
    assert.ok(stored.length > 9000 && all.subarray(0, stored.length).equals(stored))
    assert.deepEqual(node.problems, [])
  })

  it('split a large segment into several objects, each with its own index', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store, undefined, { set: { 'tidelog.store.object.bytes': '1048576' } })
    for (let i = 0; i < 5; i++) await node.write(`${i}`, 500_000)
    await node.engine.seal(node.partition.topicId, 0)
    await node.until(allUploaded(1))
    const [segment] = node.chain()
    assert.deepEqual(
      segment?.archive.map(({ base, end }) => [base, end]),
      [
        [0, 2],
        [2, 4],
        [4, 5],
      ],
    )
    assert.ok((await node.readAll()).equals(storedBytes(node, store)))
    const keys = [...store.objects.keys()].filter(key => parsePartitionKey(key) !== null).sort()
    const parts = await Promise.all(keys.map(async key => (await loadDirectory(store, key)).parts[0]))
    assert.deepEqual(
      parts.map(part => [part?.base, part?.end, part?.knowsProducers]),
      [
        [0, 2, false],
        [2, 4, false],
        [4, 5, true],
      ],
    )
  })

  it('handle batches that are larger than the size of one disk read', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store, undefined, { topic: { 'max.message.bytes': '4000000' } })
    for (const bytes of [10, 2_500_000, 10, 3_000_000, 2_500_000]) await node.write('long', bytes)
    await node.engine.seal(node.partition.topicId, 0)
    await node.until(allUploaded(1))
    assert.deepEqual(
      node.chain()[0]?.archive.map(({ base, end }) => [base, end]),
      [[0, 5]],
    )
    assert.ok((await node.readAll()).equals(storedBytes(node, store)))
  })

  it('skip a topic without tiering, and include it once tiering is enabled', async () => {
    const store = new MemoryStore()
    await using node = await startTiered(store, undefined, { topic: { 'remote.storage.enable': 'false' } })
    await writeSegments(node, 2)
    const other = {
      name: 'other',
      partitions: 1,
      replicationFactor: 1,
      configs: new Map([['remote.storage.enable', 'true']]),
    }
    const made = await node.engine.createTopic(other)
    assert.ok(made.error === 'NONE')
    await node.write('x', 0, made.topic.partitions[0])
    await node.engine.seal(made.topic.id, 0)
    const othersChain = () => node.engine.node.metadata.topics.get(made.topic.id)?.partitions[0]?.chain ?? []
    await node.until(() => allUploaded(1)(othersChain()))
    assert.ok(node.chain().every(({ archive }) => archive.length === 0))
    await node.configure({ 'remote.storage.enable': 'true' })
    await node.until(allUploaded(2))
  })

  it('seal a segment after tidelog.store.roll.ms, so that a quiet topic is uploaded too', async () => {
    await using node = await startTiered(new MemoryStore(), undefined, { set: { 'tidelog.store.roll.ms': '50' } })
    await node.write('alone')
    await node.until(allUploaded(1))
  })

  it('are retried when the store is busy, times out or loses its response', async () => {
    const store = new MemoryStore()
    const faults = ['STORE_BUSY', 'STORE_UNKNOWN', 'STORE_BUSY', 'STORE_DENIED'] as const
    let puts = 0
    const isUpload = (request: string, key: string) => request === 'put' && parsePartitionKey(key) !== null
    store.before = (request, key) => {
      if (isUpload(request, key) && puts < 3) throw new TidelogError(faults[puts++] ?? 'STORE_BUSY', 'not now')
    }
    // Done, and the answer is lost.
    store.after = (request, key) => {
      if (isUpload(request, key) && puts++ === 3) throw new TidelogError('STORE_UNKNOWN', 'no answer')
    }
    await using node = await startTiered(store)
    await writeSegments(node, 2)
    await node.until(allUploaded(2))
    assert.ok((await node.readAll()).equals(storedBytes(node, store)))
  })

  it('are reported and not recorded in the metadata if the object differs when it is read back', async () => {
    const store = new MemoryStore()
    const get = store.get
    // Another length each time, as of a store that cuts bodies off.
    store.get = async (key, range) => {
      const found = await get(key, range)
      return parsePartitionKey(key) === null ? found : { ...found, size: found.size - 1 }
    }
    const told = Promise.withResolvers<void>()
    await using node = await startTiered(store, undefined, { onProblem: () => told.resolve() })
    await writeSegments(node, 1)
    await told.promise
    assert.match(node.problems.join(), /segment 1 of t-0 differs when it is read back from the object store/)
    assert.deepEqual(node.chain()[0]?.archive, [])
  })

  it('do not delay a shutdown, however long the store takes', async () => {
    const store = new MemoryStore()
    const asked = Promise.withResolvers<void>()
    store.before = (request, key) => {
      if (request !== 'put' || parsePartitionKey(key) === null) return
      asked.resolve()
      return new Promise(() => {})
    }
    const node = await startTiered(store)
    await writeSegments(node, 1)
    await asked.promise
    await node.engine.close()
    assert.deepEqual(node.problems, [])
  })

  /** Where a process can be killed, by the request to the store that it happens at; the metadata comes after the last of them. */
  const places = {
    'before the put': ['before', 'put', 1],
    'after the put, before its response': ['after', 'put', 1],
    'while it is read back': ['before', 'get', 1],
    'when it was read back': ['after', 'get', 1],
    'at the second object': ['after', 'put', 2],
  } as const

  for (const [place, [when, request, number]] of Object.entries(places)) {
    it(`resume from the metadata after a kill ${place}`, async () => {
      const store = new MemoryStore()
      const set = { 'tidelog.store.object.bytes': '1048576' }
      const first = await startTiered(store, undefined, { set })
      const killed = Promise.withResolvers<MemoryDisk>()
      let count = 0
      store[when] = (one, key) => {
        if (one === request && parsePartitionKey(key) !== null && ++count === number) killed.resolve(first.kill())
      }
      for (let i = 0; i < 5; i++) await first.write(`${i}`, 500_000)
      void first.engine.seal(first.partition.topicId, 0)
      const disk = await killed.promise
      await using node = await startTiered(store, disk, { set })
      await node.engine.seal(node.partition.topicId, 0)
      await node.until(allUploaded(1))
      const all = await node.readAll()
      assert.ok(all.length > 2_500_000 && all.equals(storedBytes(node, store)))
      assert.deepEqual(node.problems, [])
    })
  }

  it('resume after a kill between two segments', async () => {
    const store = new MemoryStore()
    const first = await startTiered(store)
    await writeSegments(first, 2)
    await first.until(chain => chain.some(isUploaded))
    await using node = await startTiered(store, first.kill())
    await node.until(allUploaded(2))
    assert.ok((await node.readAll()).equals(storedBytes(node, store)))
  })
})
